//! A server's list of its backups.

use lictor_backend::backups::{BackupFile, BackupList};
use lictor_base::time::Time;

use crate::internal;

impl From<BackupList> for internal::ListBackupsReply {
    fn from(list: BackupList) -> Self {
        let files = list.files.into_iter().map(|file| {
            let BackupFile { location, servers, time, bytes, is_of_other_cluster } = file;
            internal::BackupFile { location, servers, time_ms: time.0, bytes, is_of_other_cluster }
        });
        Self { files: files.collect(), problems: list.problems }
    }
}

impl From<internal::ListBackupsReply> for BackupList {
    fn from(reply: internal::ListBackupsReply) -> Self {
        let files = reply.files.into_iter().map(|file| {
            let internal::BackupFile { location, servers, time_ms, bytes, is_of_other_cluster } = file;
            BackupFile { location, servers, time: Time(time_ms), bytes, is_of_other_cluster }
        });
        Self { files: files.collect(), problems: reply.problems }
    }
}
