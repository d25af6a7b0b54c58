//! The running processes, from Linux's `/proc`.

use std::{fs, io};

use rustix::process::{Pid, getpgrp};

pub(super) struct Entry {
    id: Pid,
    parent: Option<Pid>,
    group: Pid,
}

impl Entry {
    /// Returns `None` for a zombie, and for a process that is being reaped, whose group is -1.
    fn parse(stat: &str) -> Option<Self> {
        let pid = |text: &str| text.parse().ok().filter(|id| *id > 0).and_then(Pid::from_raw);
        // The name in parentheses may contain any character.
        let (id, _) = stat.split_once(' ')?;
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        fields.next().filter(|state| *state != "Z")?;
        Some(Self { id: pid(id)?, parent: pid(fields.next()?), group: pid(fields.next()?)? })
    }
}

/// The members of a process group.
pub(super) fn group(id: Pid) -> io::Result<Vec<Entry>> {
    let processes = fs::read_dir("/proc")?.flatten().filter(|entry| !entry.path().is_symlink());
    let stats = processes.filter_map(|process| fs::read_to_string(process.path().join("stat")).ok());
    Ok(stats.filter_map(|stat| Entry::parse(&stat)).filter(|entry| entry.group == id).collect())
}

/// The descendants of `ancestor` in the group of this process. Those in `known` count even if their parent has ended.
pub(super) fn descendants_in_own_group(ancestor: Pid, known: &[Pid]) -> Vec<Pid> {
    let mut others = group(getpgrp()).unwrap_or_default();
    let mut found = Vec::new();
    while let Some(position) = others.iter().position(|entry| {
        known.contains(&entry.id) || entry.parent.is_some_and(|parent| parent == ancestor || found.contains(&parent))
    }) {
        found.push(others.swap_remove(position).id);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_process_has_an_entry() {
        let entry = Entry::parse("7 (a) b) S 0 5 5").unwrap();
        assert_eq!([Some(entry.id), entry.parent, Some(entry.group)], [7, 0, 5].map(Pid::from_raw));
        for stat in ["7 (sh) Z 1 5 5", "7 (sh) X 0 -1 -1"] {
            assert!(Entry::parse(stat).is_none(), "{stat}");
        }
    }
}
