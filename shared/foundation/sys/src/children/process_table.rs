//! The running processes, from Linux's `/proc`.

use std::{fs, io};

use rustix::process::{Pid, getpgrp};

pub(super) struct Entry {
    id: Pid,
    parent: Option<Pid>,
    group: Pid,
}

impl Entry {
    /// Returns `None` for a zombie.
    fn parse(stat: &str) -> Option<Self> {
        let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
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
