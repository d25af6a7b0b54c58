//! The bytes that processes send by TCP, from `ss`. Unlike the counters of an interface, these leave out other programs.

use std::{collections::HashMap, process::Command};

use lictor_tests::command::succeeded;

use crate::{processor::Processes, supervise};

/// The payload sent so far on each open connection, by its two addresses.
#[derive(Debug, PartialEq, Eq)]
pub struct Sent(HashMap<String, u64>);

impl Sent {
    /// # Panics
    /// `ss` fails, or shows no connection of these processes.
    pub fn by(processes: &Processes) -> Self {
        let mut ss = Command::new(supervise::program("ss").unwrap_or_else(|| "ss".into()));
        ss.args(["--tcp", "--info", "--processes", "--numeric", "--oneline", "--no-header"]);
        let sent = Self::parse(&succeeded(&mut ss), &processes.ids());
        assert!(!sent.0.is_empty(), "ss shows no connection of {processes:?} with bytes_sent");
        sent
    }

    fn parse(table: &str, ids: &[u32]) -> Self {
        let is_owned = |line: &&str| ids.iter().any(|id| line.contains(&format!(",pid={id},")));
        let connections = table.lines().filter(is_owned).filter_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let bytes = fields.iter().find_map(|field| field.strip_prefix("bytes_sent:"))?.parse().ok()?;
            // The addresses follow the state and the lengths of two queues.
            Some((fields.get(3..5)?.join(" "), bytes))
        });
        Self(connections.collect())
    }

    /// The bytes sent since `earlier`, without those of connections that were closed in between.
    pub fn since(&self, earlier: &Self) -> u64 {
        self.0.iter().map(|(addresses, bytes)| bytes.saturating_sub(*earlier.0.get(addresses).unwrap_or(&0))).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(port: u16, id: u32, bytes: u64) -> String {
        format!(
            "ESTAB 0 0 127.0.0.1:{port} 127.0.0.1:9 users:((\"lictor\",pid={id},fd=3)) cubic bytes_sent:{bytes} segs_out:4\n"
        )
    }

    #[test]
    fn only_new_bytes_of_these_processes_count() {
        let earlier = Sent::parse(&[line(1, 7, 100), line(2, 77, 100)].concat(), &[7]);
        let later = Sent::parse(&[line(1, 7, 130), line(2, 77, 900), line(3, 7, 5)].concat(), &[7]);
        assert_eq!(later.since(&earlier), 35);
    }
}
