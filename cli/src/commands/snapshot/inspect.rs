//! `lictor snapshot inspect`: verifies a file of Lictor or Consul and summarizes its content. Sends no request to an
//! agent.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::anyhow;
use clap::Args;
use lictor_archive::{Manifest, consul::mesh::Import};
use lictor_registry::state::Record;
use lictor_terminal::{
    format::{FormatFlags, json},
    table,
    warning::warn,
};
use serde::Serialize;

use super::{read, source::SourceFlags};

const EXAMPLES: &str = "\
For a snapshot of Consul, warnings name what will not work in Lictor's service mesh.

Examples:
  Summary of a file:
    lictor snapshot inspect backup.snap
  Size of the keys, by the first segment of their names:
    lictor snapshot inspect -kvdetails -kvdepth=1 backup.snap";

/// Flags of `snapshot inspect`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct InspectFlags {
    #[command(flatten)]
    source: SourceFlags,
    /// Also print the size of the keys by prefix
    #[arg(long)]
    kvdetails: bool,
    /// With -kvdetails: number of path segments in a prefix
    #[arg(long, value_name = "N", default_value_t = 2)]
    kvdepth: usize,
    /// With -kvdetails: only keys with this prefix
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    kvfilter: String,
    #[command(flatten)]
    format: FormatFlags,
}

/// The output, with Consul's field names.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    meta: Meta,
    stats: Vec<Stats>,
    #[serde(rename = "StatsKV")]
    stats_kv: Option<Vec<Stats>>,
    total_size: usize,
    #[serde(rename = "TotalSizeKV")]
    total_size_kv: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    #[serde(rename = "ID")]
    id: String,
    size: u64,
    index: u64,
    term: u64,
    version: u32,
    /// Missing in Consul's archives.
    #[serde(skip_serializing_if = "String::is_empty")]
    datacenter: String,
}

/// The records of one kind, or the keys below one prefix.
#[derive(Clone, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Stats {
    name: String,
    /// The total size, in bytes.
    sum: usize,
    count: usize,
}

/// Counts and sizes by name.
#[derive(Default)]
struct Tally(BTreeMap<String, Stats>);

impl Tally {
    fn add(&mut self, name: &str, bytes: usize) {
        let new = || Stats { name: name.into(), sum: 0, count: 0 };
        let stats = self.0.entry(name.into()).or_insert_with(new);
        stats.sum += bytes;
        stats.count += 1;
    }

    /// The entries, sorted by decreasing size.
    fn sorted(self) -> Vec<Stats> {
        let mut stats: Vec<Stats> = self.0.into_values().collect();
        stats.sort_by(|one, other| other.sum.cmp(&one.sum).then_with(|| one.name.cmp(&other.name)));
        stats
    }
}

/// Verifies the file and prints the summary.
///
/// # Errors
/// The file is not a valid snapshot.
pub async fn run(flags: &InspectFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let local = flags.source.fetch().await?;
    let mut kinds = Tally::default();
    let mut keys = Tally::default();
    let mut mesh = Import::default();
    let manifest = read(local.path(), |entry| {
        entry.records.iter().for_each(|record| mesh.add(record));
        kinds.add(&entry.kind, entry.bytes);
        if let [Record::Key(row)] = &entry.records[..]
            && flags.kvdetails
            && row.key.starts_with(&flags.kvfilter)
        {
            keys.add(prefix(&row.key, flags.kvdepth), entry.bytes);
        }
    });
    let manifest = manifest.map_err(|error| anyhow!("Error reading snapshot: {} {error}", flags.source))?;

    let is_consul = manifest.is_consul();
    let report = Report::new(manifest, kinds.sorted(), keys.sorted());
    if flags.format.is_json() {
        write!(out, "{}", json(&report)?)?;
    } else {
        write!(out, "{}", text(&report))?;
    }
    if is_consul {
        out.flush()?;
        warn_about(mesh);
    }
    Ok(ExitCode::SUCCESS)
}

/// Tells what will not work after a move from Consul, on standard error.
fn warn_about(mesh: Import) {
    match mesh.finish() {
        Ok(imported) => imported.losses.iter().for_each(|loss| warn(&format!("Warning: {loss}"))),
        Err(error) => warn(&format!("Warning: a cluster with a mesh refuses this snapshot, because it {error}")),
    }
}

/// The first `depth` segments of a key.
fn prefix(key: &str, depth: usize) -> &str {
    if depth == 0 {
        return "";
    }
    let end = key.match_indices('/').nth(depth - 1).map_or(key.len(), |(slash, _)| slash);
    &key[..end]
}

impl Report {
    fn new(manifest: Manifest, stats: Vec<Stats>, keys: Vec<Stats>) -> Self {
        let total = |stats: &[Stats]| stats.iter().map(|stats| stats.sum).sum();
        let total_size = total(&stats);
        let total_size_kv = total(&keys);
        let stats_kv = (!keys.is_empty()).then_some(keys);
        let Manifest { id, size, index, term, version, datacenter, .. } = manifest;
        let meta = Meta { id, size, index, term, version, datacenter };
        Self { meta, stats, stats_kv, total_size, total_size_kv }
    }
}

fn text(report: &Report) -> String {
    let meta = &report.meta;
    let rows = [
        ("ID", meta.id.clone()),
        ("Size", meta.size.to_string()),
        ("Index", meta.index.to_string()),
        ("Term", meta.term.to_string()),
        ("Version", meta.version.to_string()),
        ("Datacenter", meta.datacenter.clone()),
    ];
    let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
    let rows: Vec<Vec<String>> = rows.map(|(name, value)| vec![format!(" {name}"), value]).collect();
    let mut text = format!("{}\n{}", table::lines(&rows, "   "), stats_table("Type", &report.stats, report.total_size));
    if let Some(keys) = &report.stats_kv {
        text.push_str(&format!("\n{}", stats_table("Key Name", keys, report.total_size_kv)));
    }
    text
}

fn stats_table(title: &str, stats: &[Stats], total_size: usize) -> String {
    let line = |name: &str, count: &str, size: &str| vec![format!(" {name}"), count.to_string(), size.to_string()];
    let rule = || line("----", "----", "----");
    let rows = stats.iter().map(|stats| line(&stats.name, &stats.count.to_string(), &size(stats.sum)));
    let total = [rule(), line("Total", "", &size(total_size))];
    let rows: Vec<Vec<String>> = [line(title, "Count", "Size"), rule()].into_iter().chain(rows).chain(total).collect();
    table::lines(&rows, "   ")
}

/// Formats a size with one decimal, in the largest suitable unit.
pub(super) fn size(bytes: usize) -> String {
    let mut unit = "B";
    #[allow(clippy::cast_precision_loss, reason = "one decimal is shown")]
    let mut value = bytes as f64;
    for larger in ["KB", "MB", "GB", "TB"] {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = larger;
    }
    let text = format!("{value:.1}");
    format!("{}{unit}", text.trim_suffix(".0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_prefix_of_a_depth() {
        for (key, depth, expected) in [
            ("a/b/c", 2, "a/b"),
            ("a/b/c", 9, "a/b/c"),
            ("a", 1, "a"),
            ("a/", 2, "a/"),
            ("a/b", 0, ""),
            ("/a/b", 2, "/a"),
        ] {
            assert_eq!(prefix(key, depth), expected, "{key} {depth}");
        }
    }

    #[test]
    fn sizes_are_for_people() {
        for (bytes, text) in [(0, "0B"), (1023, "1023B"), (1024, "1KB"), (2500, "2.4KB"), (5 << 30, "5GB")] {
            assert_eq!(size(bytes), text);
        }
    }
}
