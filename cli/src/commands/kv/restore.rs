//! `lictor kv restore`: brings a key or a prefix back to an earlier point. A server makes the writes, one page for each request.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::{
    client::Agent,
    history::{self, Mark, Page},
    own_endpoints,
    permission_advice::explain_empty_list,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::text::shell_word;
use lictor_terminal::{age::relative, text::one_line, warning::warn};
use serde::Deserialize;

use super::{history::Change, history_path, is_empty_prefix, recursion_hint, required_prefix};

const EXAMPLES: &str = "\
A POINT is an index, a date, a time such as 2026-01-31T14:00:00Z, or a duration before now such as 10m or 2d.
Keys that were created since are deleted. A key that is locked, purged, excluded or written meanwhile is
skipped; the exit code is then 2. The restore consists of ordinary writes, so it can be undone too.

Examples:
  What would bring a prefix back to ten minutes ago:
    lictor kv restore -recurse -to=10m -dry-run web/
  Undo the last change of a key:
    lictor kv restore -undo web/limit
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
    /// The point to go back to: an index, a date, a time in RFC 3339, or a duration such as 10m
    #[arg(long, value_name = "POINT", required_unless_present = "undo")]
    to: Option<String>,
    /// Go back to just before the last change
    #[arg(long, conflicts_with = "to")]
    undo: bool,
    /// Only print what would change
    #[arg(long)]
    dry_run: bool,
    /// With -recurse, accept an empty prefix or /, which select all keys
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Write {
    key: String,
    operation: String,
}

/// The numbers of written keys.
#[derive(Default)]
struct Tally {
    created: usize,
    changed: usize,
    deleted: usize,
}

impl Tally {
    fn count(&mut self, write: &Write) {
        match write.operation.as_str() {
            "create" => self.created += 1,
            "delete" => self.deleted += 1,
            _ => self.changed += 1,
        }
    }
}

/// Restores the keys, and prints a line for each. A summary goes to standard error.
///
/// # Errors
/// The key is missing, the history does not reach back that far, or a request fails.
pub async fn run(flags: RestoreFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    if flags.recurse && !flags.dry_run {
        required_prefix(&flags.key, flags.force)?;
    }
    let agent = target::agent(&flags.http)?;
    let query = history_path("restore", &flags.key, flags.recurse)?.in_datacenter(&flags.http);

    let changes = history_path("keys", &flags.key, flags.recurse)?.in_datacenter(&flags.http).pair("limit", "1");
    let latest: Page<Change> = history::page(&agent, &changes).await?;
    let to = match (&flags.to, latest.entries.first()) {
        (Some(to), _) => to.clone(),
        (None, Some(change)) if flags.recurse && change.author.is_key_restore() => {
            bail!(
                "The last change is part of a restore, which has many indexes: use the command that it printed, or -to"
            )
        }
        (None, Some(change)) => change.at.index.saturating_sub(1).to_string(),
        (None, None) => {
            explain_empty_list(&agent);
            bail!("The history shows no change at {:?}{}", flags.key, recursion_hint(&flags.key, flags.recurse))
        }
    };

    // A duration moves with the clock. With its index, all pages and a repetition mean the same point.
    let first = query.clone().pair("to", &to).pair("limit", "1").pair("dry-run", "");
    let index = post(&agent, &first).await?.index;
    let query =
        query.pair("to", &index.to_string()).pair("limit", PAGE_KEYS).maybe("dry-run", flags.dry_run.then_some(""));

    let mut after = String::new();
    let mut tally = Tally::default();
    let mut skipped = 0;
    loop {
        let page = post(&agent, &query.clone().pair("after", &after)).await;
        let page =
            page.with_context(|| format!("The restore is incomplete; to continue, repeat it with -to={index}"))?;
        page.entries.iter().try_for_each(|write| writeln!(out, "{} {}", write.operation, one_line(&write.key)))?;
        page.gaps.iter().for_each(|gap| warn(&format!("Skipped {gap}")));
        page.entries.iter().for_each(|write| tally.count(write));
        skipped += page.gaps.len();
        after = page.next;
        if after.is_empty() {
            break;
        }
    }

    let Tally { created, changed, deleted } = tally;
    let written = created + changed + deleted;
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
    if written > 0 {
        warn(&format!(
            "{created} created, {changed} changed, {deleted} deleted{}",
            describe_point(&agent, changes, index).await
        ));
    }
    if written > 0 && !flags.dry_run {
        warn(&format!("To undo this: {}", undo_command(&flags, latest.index)));
    }
    Ok(if skipped == 0 { ExitCode::SUCCESS } else { ExitCode::from(SKIPPED) })
}

/// Dates an index by the last change before it. Empty if that cannot be read, because the restore has succeeded anyway.
async fn describe_point(agent: &Agent, changes: Query, index: u64) -> String {
    let query = changes.pair("before", &format!("{index}.{}", u32::MAX));
    let Ok(page) = history::page::<Mark>(agent, &query).await else { return String::new() };
    match page.entries.first() {
        Some(change) => format!(", to the state of {} ({})", change.seconds(), relative(&change.time)),
        None => format!(", to the state before all changes since {}", page.complete_since.seconds()),
    }
}

fn undo_command(flags: &RestoreFlags, index: u64) -> String {
    // At another agent, the same index may belong to another datacenter.
    let mut words = vec![flags.http.command_line("kv restore")];
    words.extend(flags.recurse.then(|| "-recurse".into()));
    words.extend((flags.recurse && is_empty_prefix(&flags.key)).then(|| "-force".into()));
    words.push(format!("-to={index}"));
    words.extend(flags.key.starts_with('-').then(|| "--".into()));
    words.push(shell_word(&flags.key));
    words.join(" ")
}

async fn post(agent: &Agent, query: &Query) -> anyhow::Result<Page<Write>> {
    let body = agent.post(query.as_str()).await.map_err(own_endpoints::explain)?;
    Ok(agent.decode(query.as_str(), &body)?)
}
