//! The names of backups: `DATACENTER-TIME-CLUSTER.snap`, such as `dc1-20270131T120000Z-5ca1ab1e.snap`.
//!
//! A cluster counts and removes only files with its own ID. So an empty cluster that replaces a lost one never displaces the backups
//! that are about to be restored.

use lictor_base::{
    cluster::ClusterId,
    time::{Time, moment, parse_moment},
};

/// The names of one cluster's backups.
pub struct Names {
    /// What all of them begin with.
    pub start: String,
    end: String,
}

impl Names {
    pub fn new(datacenter: &str, cluster: ClusterId) -> Self {
        Self { start: format!("{datacenter}-"), end: format!("-{:08x}.snap", cluster.0.as_fields().0) }
    }

    pub fn of(&self, time: Time) -> String {
        format!("{}{}{}", self.start, moment(time).replace(['-', ':'], ""), self.end)
    }

    /// The times of the cluster's backups among these files, the oldest first. A time after `now` comes from a wrong clock, and is left out:
    /// it must neither delay the next backup nor displace a good one.
    pub fn times(&self, files: &[String], now: Time) -> Vec<Time> {
        let mut times: Vec<Time> =
            files.iter().filter_map(|file| self.time(file)).filter(|time| *time <= now).collect();
        times.sort_unstable();
        times
    }

    fn time(&self, file: &str) -> Option<Time> {
        let mut text = file.strip_prefix(&self.start)?.strip_suffix(&self.end)?.to_owned();
        if text.len() != "20270131T120000Z".len() || !text.is_ascii() {
            return None;
        }
        [(13, ':'), (11, ':'), (6, '-'), (4, '-')].into_iter().for_each(|(at, mark)| text.insert(at, mark));
        parse_moment(&text).filter(|time| self.of(*time) == file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_past_backups_of_this_cluster_count() {
        let names = Names::new("dc1", "5ca1ab1e-0000-4000-8000-000000000001".parse().unwrap());
        let files = [
            "dc1-20270131T120000Z-5ca1ab1e.snap",
            "dc1-20270130T235959Z-5ca1ab1e.snap",
            "dc1-20270131T120001Z-5ca1ab1e.snap",
            "dc1-20270131T110000Z-0badcafe.snap",
            "dc1-b-20270131T110000Z-5ca1ab1e.snap",
            "dc1-20270131t110000z-5ca1ab1e.snap",
            "dc1-202é131T110000Z-5ca1ab1e.snap",
            "dc1-20270131T110000Z-5ca1ab1e.snap.keep",
            "dc1-5ca1ab1e.snap",
        ];
        let times = names.times(&files.map(String::from), parse_moment("2027-01-31T12:00:00Z").unwrap());
        assert_eq!(times.into_iter().map(|time| names.of(time)).collect::<Vec<_>>(), [files[1], files[0]]);
    }
}
