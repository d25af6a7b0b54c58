//! The names of backups: `DATACENTER-TIME-CLUSTER.snap`, such as `dc1-20270131T120000Z-5ca1ab1e.snap`.
//!
//! A cluster counts and removes only files with its own ID. So an empty cluster that replaces a lost one never displaces the backups
//! that are about to be restored.

use lictor_base::{
    cluster::ClusterId,
    time::{Time, moment, parse_moment},
};

pub const SUFFIX: &str = ".snap";

/// What the name of a backup says.
pub struct Name<'a> {
    pub datacenter: &'a str,
    pub time: Time,
    /// The start of the cluster's ID.
    cluster: &'a str,
}

impl<'a> Name<'a> {
    /// Accepts only the spelling that Lictor writes. Any other file belongs to the operator.
    pub fn parse(file: &'a str) -> Option<Self> {
        let (rest, cluster) = file.strip_suffix(SUFFIX)?.rsplit_once('-')?;
        let (datacenter, written_time) = rest.rsplit_once('-')?;
        let is_id = cluster.len() == 8 && cluster.bytes().all(|digit| digit.is_ascii_hexdigit());
        if !is_id || written_time.len() != "20270131T120000Z".len() || !written_time.is_ascii() {
            return None;
        }

        let mut text = written_time.to_owned();
        [(13, ':'), (11, ':'), (6, '-'), (4, '-')].into_iter().for_each(|(at, mark)| text.insert(at, mark));
        let time = parse_moment(&text).filter(|time| compact(*time) == written_time)?;
        Some(Self { datacenter, time, cluster })
    }

    pub fn is_of(&self, cluster: ClusterId) -> bool {
        self.cluster == short_id(cluster)
    }
}

/// The names of one cluster's backups.
pub struct Names {
    /// What all of them begin with.
    pub start: String,
    cluster: ClusterId,
}

impl Names {
    pub fn new(datacenter: &str, cluster: ClusterId) -> Self {
        Self { start: format!("{datacenter}-"), cluster }
    }

    pub fn of(&self, time: Time) -> String {
        format!("{}{}-{}{SUFFIX}", self.start, compact(time), short_id(self.cluster))
    }

    /// The times of the cluster's backups among these files, the oldest first. A time after `now` comes from a wrong clock, and is left out:
    /// it must neither delay the next backup nor displace a good one.
    pub fn times(&self, files: &[String], now: Time) -> Vec<Time> {
        let mut times: Vec<Time> =
            files.iter().filter_map(|file| self.time(file)).filter(|time| *time <= now).collect();
        times.sort_unstable();
        // A file that is listed twice must not displace another one.
        times.dedup();
        times
    }

    fn time(&self, file: &str) -> Option<Time> {
        Name::parse(file).map(|name| name.time).filter(|time| self.of(*time) == file)
    }
}

fn compact(time: Time) -> String {
    moment(time).replace(['-', ':'], "")
}

fn short_id(cluster: ClusterId) -> String {
    format!("{:08x}", cluster.0.as_fields().0)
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
            "dc1-20270131T120000Z-5ca1ab1e.snap",
        ];
        let times = names.times(&files.map(String::from), parse_moment("2027-01-31T12:00:00Z").unwrap());
        assert_eq!(times.into_iter().map(|time| names.of(time)).collect::<Vec<_>>(), [files[1], files[0]]);
    }
}
