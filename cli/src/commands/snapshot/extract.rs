//! `lictor snapshot extract`: prints keys of a file of Lictor or Consul in the format of `kv export`. Sends no request to an agent.

use std::{io, process::ExitCode};

use anyhow::{anyhow, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use lictor_registry::state::Record;

use super::{read, source::SourceFlags};
use crate::commands::kv::export_format::{self, Exported};

const EXAMPLES: &str = "\
Example:
  Bring the keys below web/ back from a backup, and leave everything else as it is:
    lictor snapshot extract -kv=web/ backup.snap | lictor kv import -";

/// Flags of `snapshot extract`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ExtractFlags {
    /// Prefix of the keys; -kv= selects all
    #[arg(long, value_name = "PREFIX", required = true)]
    kv: String,
    #[command(flatten)]
    source: SourceFlags,
}

/// Verifies the file, and then prints the keys.
///
/// # Errors
/// The file is not a valid snapshot or has no such key, or `out` cannot be written to.
pub async fn run(flags: &ExtractFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let local = flags.source.fetch().await?;
    let prefix = flags.kv.trim_prefix('/');
    let file = &flags.source;

    let mut keys = Vec::new();
    let verified = read(local.path(), |entry| {
        keys.extend(entry.records.iter().filter_map(|record| match record {
            Record::Key(row) if row.key.starts_with(prefix) => {
                Some(Exported { key: row.key.to_string(), flags: row.flags, value: BASE64_STANDARD.encode(&row.value) })
            }
            _ => None,
        }));
    });
    verified.map_err(|error| anyhow!("Error reading snapshot: {file} {error}"))?;
    ensure!(
        !keys.is_empty(),
        "{file} has no key with the prefix {prefix:?}; `lictor snapshot inspect -kvdetails` lists its prefixes"
    );

    keys.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    write!(out, "{}", export_format::write(&keys)?)?;
    Ok(ExitCode::SUCCESS)
}
