//! `lictor snapshot decode`: prints the rows of a file of Lictor or Consul as JSON. Sends no request to an agent.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Write},
    process::ExitCode,
};

use anyhow::anyhow;
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use lictor_consul_json::{
    kv::KeyRow,
    rows::{CheckRow, NodeRow, ServiceRow},
};
use lictor_registry::state::Record;
use serde_json::{Value, json};

use super::{read, source::SourceFlags};

const EXAMPLES: &str = "\
Each line is an object with Type and Data. The output contains values of keys, and may contain secrets.

Example:
  The names of all keys:
    lictor snapshot decode backup.snap | jq -r 'select(.Type == \"KVS\") | .Data.Key'";

/// Flags of `snapshot decode`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DecodeFlags {
    #[command(flatten)]
    source: SourceFlags,
}

/// Verifies the file, and then prints its rows.
///
/// # Errors
/// The file is not a valid snapshot, or `out` cannot be written to.
pub async fn run(flags: &DecodeFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let local = flags.source.fetch().await?;
    let unreadable = |error| anyhow!("Error reading snapshot: {} {error}", flags.source);
    let manifest = read(local.path(), |_| {}).map_err(unreadable)?;
    let datacenter = manifest.origin().unwrap_or_default();

    let mut out = BufWriter::new(out);
    let mut written = writeln!(out, "{}", json!({"Type": "SnapshotHeader", "Data": {"LastIndex": manifest.index}}));
    let printed = lictor_archive::read(BufReader::new(File::open(local.path())?), |entry| {
        for record in &entry.records {
            if written.is_ok() {
                written = writeln!(out, "{}", json!({"Type": entry.kind, "Data": data(record, datacenter)}));
            }
        }
        Ok(())
    });
    printed.map_err(unreadable)?;
    written.and_then(|()| out.flush())?;
    Ok(ExitCode::SUCCESS)
}

/// Keys and the catalog have the fields of the HTTP interface, and other rows those in which they are stored.
fn data(record: &Record, datacenter: &str) -> Value {
    match record {
        Record::Key(row) => json!(KeyRow::new(row)),
        Record::Node(node, _) => json!(NodeRow::new(node, datacenter)),
        Record::Service(service) => json!({"Node": service.node, "Service": ServiceRow::new(service)}),
        Record::Check(check) => json!({"Node": check.node, "Check": CheckRow::new(check, &[])}),
        Record::Consul(unused) => json!({"MessagePack": BASE64_STANDARD.encode(&unused.value)}),
        other => json!(other),
    }
}
