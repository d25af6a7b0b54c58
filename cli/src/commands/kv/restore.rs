//! `lictor kv restore`: brings a key or a prefix back to an earlier point. A server makes the writes, one page for each request.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    client::Agent,
    history::{self, Page},
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{text::one_line, warning::warn};
use serde::Deserialize;

use super::{history_path, recursion_hint};

const EXAMPLES: &str = "\
A POINT is an index, a time such as 2026-01-31T14:00:00Z, or a duration before now such as 10m or 2d.
Keys that were created since are deleted. A key that is locked, purged, excluded or written meanwhile is
skipped; the exit code is then 2. The restore consists of ordinary writes, so it can be undone too.

Examples:
  What would bring a prefix back to ten minutes ago:
    lictor kv restore -recurse -to=10m -dry-run web/
  Undo the change that `lictor kv history` shows with index 4711:
    lictor kv restore -to=4710 web/limit";

/// The keys of one request.
const PAGE_KEYS: &str = "5000";
/// The exit code if keys were skipped.
const SKIPPED: u8 = 2;

/// Flags of `kv restore`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct RestoreFlags {
    /// The key; with -recurse, a prefix
    #[arg(value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// All keys that start with KEY
    #[arg(long)]
    recurse: bool,
    /// The point to go back to: an index, a time in RFC 3339, or a duration such as 10m
    #[arg(long, value_name = "POINT", required = true)]
    to: String,
    /// Only print what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Write {
    key: String,
    operation: String,
}

/// Restores the keys, and prints a line for each.
///
/// # Errors
/// The key is missing, the history does not reach back that far, or a request fails.
pub async fn run(flags: RestoreFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let query = history_path("restore", &flags.key, flags.recurse)?.in_datacenter(&flags.http);

    // A duration moves with the clock. With its index, all pages and a repetition mean the same point.
    let first = query.clone().pair("to", &flags.to).pair("limit", "1").pair("dry-run", "");
    let index = post(&agent, &first).await?.index;
    let query =
        query.pair("to", &index.to_string()).pair("limit", PAGE_KEYS).maybe("dry-run", flags.dry_run.then_some(""));

    let mut after = String::new();
    let mut written = 0;
    let mut skipped = 0;
    loop {
        let page = post(&agent, &query.clone().pair("after", &after)).await;
        let page =
            page.with_context(|| format!("The restore is incomplete; to continue, repeat it with -to={index}"))?;
        page.entries.iter().try_for_each(|write| writeln!(out, "{} {}", write.operation, one_line(&write.key)))?;
        page.gaps.iter().for_each(|gap| warn(&format!("Skipped {gap}")));
        written += page.entries.len();
        skipped += page.gaps.len();
        after = page.next;
        if after.is_empty() {
            break;
        }
    }

    if written + skipped == 0 {
        warn(&format!(
            "Nothing at {:?} differs from index {index}{}",
            flags.key,
            recursion_hint(&flags.key, flags.recurse)
        ));
    }

    let keys = if written == 1 { "1 key".into() } else { format!("{written} keys") };
    let verb = if flags.dry_run { "Would restore" } else { "Restored" };
    let rest = if skipped == 0 { String::new() } else { format!("; {skipped} skipped") };
    writeln!(out, "{verb} {keys} to index {index}{rest}")?;
    Ok(if skipped == 0 { ExitCode::SUCCESS } else { ExitCode::from(SKIPPED) })
}

async fn post(agent: &Agent, query: &Query) -> anyhow::Result<Page<Write>> {
    let body = agent.post(query.as_str()).await.map_err(history::explain)?;
    Ok(agent.decode(query.as_str(), &body)?)
}
