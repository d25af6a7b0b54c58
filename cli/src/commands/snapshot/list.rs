//! `lictor snapshot list`: the backups of all servers, or those in one directory or bucket.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, anyhow};
use clap::Args;
use lictor_api_client::{
    own_endpoints,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_http::json::backups::{BackupListRow, BackupRow};
use lictor_net::outbound::without_passwords;
use lictor_server::backups::listing::Place;
use lictor_terminal::{
    age::relative,
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
    warning::warn,
};

use super::{inspect::size, source::BucketFlags};

const EXAMPLES: &str = "\
The oldest backup comes first. The exit code is 2 if a server or a place could not be listed.

Examples:
  The backups on all servers, and in their bucket:
    lictor snapshot list
  Those in a bucket or a directory, without any agent:
    lictor snapshot list s3://company-backups/lictor";

/// Flags of `snapshot list`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ListFlags {
    /// List this directory or s3://BUCKET/FOLDER, instead of asking the servers
    #[arg(value_name = "PLACE")]
    place: Option<PathBuf>,
    #[command(flatten)]
    bucket: BucketFlags,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn run(flags: &ListFlags, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let list = match &flags.place {
        Some(place) => {
            let failed = || format!("Error listing {}", without_passwords(&place.to_string_lossy()));
            in_place(place, &flags.bucket).await.with_context(failed)?
        }
        None => of_servers(&flags.http).await?,
    };

    if flags.format.is_json() {
        write!(out, "{}", format::json(&list)?)?;
    } else if !list.backups.is_empty() {
        write!(out, "{}", aligned(&["Time", "Age", "Size", "Server", "File"], list.backups.iter().map(row)))?;
    } else if flags.place.is_some() {
        warn("No backups found. If they are in a folder below this one, name that folder");
    } else if list.problems.is_empty() {
        warn("No backups found. The leader saves them if the servers have the setting backup.interval");
    }

    for problem in &list.problems {
        warn(&one_line(problem));
    }
    Ok(if list.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(2) })
}

async fn of_servers(http: &HttpFlags) -> anyhow::Result<BackupListRow> {
    let query = Query::new("/v1/lictor/backups").in_datacenter(http);
    let list = target::agent(http)?.get(query.as_str()).await;
    list.map_err(own_endpoints::explain)
}

async fn in_place(place: &Path, bucket: &BucketFlags) -> anyhow::Result<BackupListRow> {
    let place = match place.to_str().filter(|text| text.starts_with("s3://")) {
        Some(url) => Place::bucket(bucket.open(url.to_owned())?, url),
        None => {
            // A server takes a missing directory for an empty one, but here it is a typing error.
            fs::metadata(place)?;
            Place::directory(place.to_owned())
        }
    };
    Ok(place.list().await.map_err(|reason| anyhow!(reason))?.into())
}

fn row(backup: &BackupRow) -> Vec<String> {
    let servers = if backup.servers.is_empty() { "-".into() } else { backup.servers.join(",") };
    let remark = if backup.other_cluster { " (of another cluster)" } else { "" };
    vec![
        backup.time.clone(),
        relative(&backup.time),
        size(usize::try_from(backup.bytes).unwrap_or(usize::MAX)),
        one_line(&servers),
        one_line(&backup.location) + remark,
    ]
}
