//! The list of backups. Each server knows only its own files, so the lists of all servers are merged.

use std::collections::BTreeMap;

use lictor_base::time::Time;

/// The backups in some places.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupList {
    pub files: Vec<BackupFile>,
    /// Why files may be missing, as sentences for the operator.
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFile {
    /// A path, or `s3://BUCKET/FOLDER/FILE`.
    pub location: String,
    /// The servers that have the file at this path. Empty for a bucket.
    pub servers: Vec<String>,
    /// The time in its name, or else that of its last modification.
    pub time: Time,
    pub bytes: u64,
    /// Whether its name has the ID of another cluster.
    pub is_of_other_cluster: bool,
}

impl BackupList {
    pub fn failed(problem: String) -> Self {
        Self { files: Vec::new(), problems: vec![problem] }
    }

    /// The files of all lists, the oldest first. Servers may share a bucket or a directory, whose files then appear once.
    pub fn merge(lists: impl IntoIterator<Item = Self>) -> Self {
        let mut files: BTreeMap<_, BackupFile> = BTreeMap::new();
        let mut problems = Vec::new();
        for list in lists {
            problems.extend(list.problems);
            for file in list.files {
                let merged = files
                    .entry((file.time, file.location.clone(), file.bytes))
                    .or_insert_with(|| BackupFile { servers: Vec::new(), ..file.clone() });
                merged.servers.extend(file.servers);
                merged.servers.sort_unstable();
                merged.servers.dedup();
            }
        }
        Self { files: files.into_values().collect(), problems }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(location: &str, time: u64, servers: &[&str]) -> BackupFile {
        let servers = servers.iter().map(ToString::to_string).collect();
        BackupFile { location: location.into(), servers, time: Time(time), bytes: 1, is_of_other_cluster: false }
    }

    #[test]
    fn shared_files_appear_once_and_others_by_their_time() {
        let of_server = |name, time| BackupList {
            files: vec![file("s3://b/x", 4, &[]), file("/shared/y", 3, &[name]), file("/own/1.snap", time, &[name])],
            problems: Vec::new(),
        };
        let merged = BackupList::merge([of_server("b", 2), BackupList::failed("silent".into()), of_server("a", 1)]);

        let files = vec![
            file("/own/1.snap", 1, &["a"]),
            file("/own/1.snap", 2, &["b"]),
            file("/shared/y", 3, &["a", "b"]),
            file("s3://b/x", 4, &[]),
        ];
        assert_eq!(merged, BackupList { files, problems: vec!["silent".into()] });
    }
}
