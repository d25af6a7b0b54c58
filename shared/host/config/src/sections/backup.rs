//! Settings of the backups that the leader takes.

use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

use lictor_base::duration::show;
use lictor_cloud_join::{AddressingStyle, BucketAccess, BucketSettings, Encryption};
use smol_str::SmolStr;

use crate::{error::ConfigError, host::Host, layer::Partial, resolve::Resolved};

const INTERVAL: Duration = Duration::from_hours(1);
/// The names of backups have whole seconds.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const RETAIN: usize = 48;
/// The default place, in the data directory.
const DIRECTORY: &str = "backups";

/// When and where backups are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    pub interval: Duration,
    /// The number of backups to keep; `None`: all.
    pub retain: Option<NonZeroUsize>,
    pub place: BackupPlace,
}

/// Where backups are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupPlace {
    Directory(PathBuf),
    Bucket(BucketSettings),
}

/// Resolves the settings of a server; `None` if it takes no backups.
pub(crate) fn backup(given: &Partial, dev: bool, host: Host) -> Resolved<Option<Backup>> {
    let bucket = bucket(given)?;
    let has_other_keys = given.backup_retain.is_some() || bucket != BucketSettings::default();
    let interval = given.backup_interval.or(has_other_keys.then_some(INTERVAL));
    let Some(interval) = interval.filter(|interval| !interval.is_zero()) else { return Ok(None) };
    if interval < INTERVAL_MIN {
        let problem = format!("{} is too short (give at least \"1s\", or \"0s\" for no backups)", show(interval));
        return Err(ConfigError::setting("backup.interval", problem));
    }

    let retain = NonZeroUsize::new(given.backup_retain.unwrap_or(RETAIN));
    let data_dir = given.data_dir.as_ref();
    let invalid = |problem: String| ConfigError::setting("backup.path", problem);
    let path = bucket.url.as_str();
    let place = if path.starts_with("s3://") {
        BucketAccess::open(&bucket, &host.variable)
            .map_err(|problem| ConfigError::setting("backup", problem.to_string()))?;
        BackupPlace::Bucket(bucket)
    } else if path.contains("://") {
        let path = lictor_net::outbound::without_passwords(path);
        return Err(invalid(format!("{path:?} is not supported (give a directory, or s3://BUCKET/FOLDER)")));
    } else if bucket.endpoint.is_some() {
        return Err(invalid(format!("{path:?} is not at the endpoint of backup.s3 (write s3://BUCKET/FOLDER)")));
    } else if bucket.encryption.is_some() {
        return Err(invalid(format!(
            "{path:?} is no bucket, so it has no server-side encryption (write s3://BUCKET/FOLDER)"
        )));
    } else if path.is_empty() {
        let missing = || invalid("is missing, and this server has no data directory (give a directory)".into());
        BackupPlace::Directory(data_dir.filter(|_| !dev).ok_or_else(missing)?.join(DIRECTORY))
    } else {
        BackupPlace::Directory(path.into())
    };
    Ok(Some(Backup { interval, retain, place }))
}

fn bucket(given: &Partial) -> Resolved<BucketSettings> {
    let text = |text: &Option<SmolStr>| text.as_deref().filter(|text| !text.is_empty()).map(str::to_owned);
    let style = text(&given.backup_addressing_style).map(|style| style.parse::<AddressingStyle>()).transpose();
    let style = style.map_err(|problem| ConfigError::setting("backup.s3.addressing_style", problem.to_string()))?;
    Ok(BucketSettings {
        url: text(&given.backup_path).unwrap_or_default(),
        endpoint: text(&given.backup_endpoint),
        region: text(&given.backup_region),
        addressing_style: style.unwrap_or_default(),
        encryption: encryption(text(&given.backup_encryption), text(&given.backup_kms_key_id))?,
        access_key_id: text(&given.backup_key_id),
        secret_access_key: text(&given.backup_secret_key),
    })
}

fn encryption(method: Option<String>, kms_key_id: Option<String>) -> Resolved<Option<Encryption>> {
    let Some(method) = method.or_else(|| kms_key_id.is_some().then(|| "aws:kms".into())) else { return Ok(None) };
    let problem = match method.as_str() {
        "AES256" if kms_key_id.is_some() => "uses no KMS key (write aws:kms, or remove kms_key_id)",
        "AES256" | "aws:kms" | "aws:kms:dsse" => return Ok(Some(Encryption { method, kms_key_id })),
        _ => "is unknown (write AES256, aws:kms or aws:kms:dsse)",
    };
    Err(ConfigError::setting("backup.s3.server_side_encryption", format!("{method:?} {problem}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addressing_and_encryption() {
        for (path, style, method, key, expected) in [
            ("s3://safe", "", "", "", "Path, None"),
            ("s3://safe", "virtual", "AES256", "", r#"Virtual, Some(Encryption { method: "AES256", kms_key_id: None"#),
            ("s3://safe", "", "", "a", r#"method: "aws:kms", kms_key_id: Some("a")"#),
            ("s3://safe", "host", "", "", "is unknown (write path or virtual)"),
            ("s3://safe", "", "kms", "", "is unknown (write AES256"),
            ("s3://safe", "", "AES256", "a", "uses no KMS key"),
            ("/safe", "", "AES256", "", "has no server-side encryption"),
        ] {
            let given = Partial {
                backup_path: Some(path.into()),
                backup_addressing_style: Some(style.into()),
                backup_encryption: Some(method.into()),
                backup_kms_key_id: Some(key.into()),
                ..Partial::default()
            };
            let found = format!("{:?}", backup(&given, false, Host { variable: |_| None, ..Host::THIS }));
            assert!(found.contains(expected), "{found}");
        }
    }

    #[test]
    fn settings_and_their_errors() {
        let resolve = |interval: Option<u64>, path: &str, endpoint: &str| {
            let given = Partial {
                backup_interval: interval.map(Duration::from_millis),
                backup_path: Some(path.into()),
                backup_endpoint: Some(endpoint.into()),
                data_dir: Some("/data".into()),
                ..Partial::default()
            };
            format!(
                "{:?}",
                backup(&given, false, Host { variable: |_| None, ..Host::THIS }).map_err(|error| error.to_string())
            )
        };
        for (interval, path, endpoint, expected) in [
            (None, "", "", "Ok(None)"),
            (Some(0), "/safe", "", "Ok(None)"),
            (None, "/safe", "", r#"interval: 3600s, retain: Some(48), place: Directory("/safe")"#),
            (Some(1000), "", "", r#"Directory("/data/backups")"#),
            (Some(999), "", "", "999ms is too short"),
            (None, "s3://safe/a", "http://127.0.0.1:9/", "place: Bucket"),
            (None, "s3:///a", "", "names no bucket"),
            (None, "s3://safe", "127.0.0.1:9", "is invalid (write https://HOST"),
            (None, "gs://safe", "", "is not supported"),
            (None, "/safe", "http://127.0.0.1:9", "is not at the endpoint"),
        ] {
            let found = resolve(interval, path, endpoint);
            assert!(found.contains(expected), "{found}");
        }
    }
}
