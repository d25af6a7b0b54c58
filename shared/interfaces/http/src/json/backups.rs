//! The list of backups.

use lictor_backend::backups::{BackupFile, BackupList};
use lictor_base::time::moment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The backups of a datacenter.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "BackupList", rename_all = "PascalCase")]
pub struct BackupListRow {
    /// The oldest first.
    pub backups: Vec<BackupRow>,
    /// Why backups may be missing, such as a server that did not respond.
    pub problems: Vec<String>,
}

/// A snapshot that a server has saved.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Backup", rename_all = "PascalCase")]
pub struct BackupRow {
    /// A path, or `s3://BUCKET/FOLDER/FILE`.
    pub location: String,
    /// The servers that have the file at this path. Empty for a bucket.
    pub servers: Vec<String>,
    /// The time in its name, or else that of its last modification.
    pub time: String,
    pub bytes: u64,
    /// Whether its name has the ID of another cluster, such as a lost one.
    pub other_cluster: bool,
}

impl From<BackupList> for BackupListRow {
    fn from(list: BackupList) -> Self {
        let backups = list.files.into_iter().map(|file| {
            let BackupFile { location, servers, time, bytes, is_of_other_cluster } = file;
            BackupRow { location, servers, time: moment(time), bytes, other_cluster: is_of_other_cluster }
        });
        Self { backups: backups.collect(), problems: list.problems }
    }
}
