//! `lictor kv history`: prints the changes of a key or a prefix, with their authors.

use std::{io, process::ExitCode};

use clap::Args;
use lictor_api_client::{
    history::{self, Author, Mark},
    keys::Entry,
    permission_advice::explain_empty_list,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    format::{self, FormatFlags},
    table,
    text::one_line,
    warning::warn,
};
use serde::Deserialize;

use super::{history_path, recursion_hint};

const EXAMPLES: &str = "\
A POINT is an index, a date, a time such as 2026-01-31T14:00:00Z, or a duration before now such as 10m or 2d.
Former values are shown only with write permission on the key.

Examples:
  The changes of a key, the newest first:
    lictor kv history web/limit
  Who deleted a prefix in the last hour:
    lictor kv history -recurse -since=1h web/";

/// The most characters of a former value in the table.
const PREVIEW_CHARACTERS: usize = 32;

/// Flags of `kv history`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct HistoryFlags {
    /// The key; with -recurse, a prefix
    #[arg(value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// All keys that start with KEY
    #[arg(long)]
    recurse: bool,
    /// Only changes after this point
    #[arg(long, value_name = "POINT")]
    since: Option<String>,
    /// The most changes, the latest ones; 0 prints all
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    limit: usize,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// A change of a key.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Change {
    #[serde(flatten)]
    pub at: Mark,
    key: String,
    operation: String,
    pub author: Author,
    former: Option<Entry>,
    former_state: String,
}

/// Prints the changes, the newest first.
///
/// # Errors
/// The key is missing, no history is kept, or the request fails.
pub async fn run(flags: HistoryFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = history_path("keys", &flags.key, flags.recurse)?.maybe("since", flags.since.as_deref());
    let agent = target::agent(&flags.http)?;
    let page = history::changes(&agent, &query.read(&flags.http), flags.limit).await?;
    if flags.format.is_json() {
        write!(out, "{}", format::json(&page)?)?;
        return Ok(ExitCode::SUCCESS);
    }

    let rows = page.entries.iter().map(|entry| row(Change::deserialize(entry)?)).collect::<anyhow::Result<Vec<_>>>()?;
    if rows.is_empty() {
        let hint = recursion_hint(&flags.key, flags.recurse);
        warn(&format!("No changes of {:?} are recorded{hint}", flags.key));
        explain_empty_list(&agent);
    } else {
        write!(out, "{}", table::aligned(&["Index", "Time", "Operation", "Key", "Former value", "By"], rows))?;
    }
    page.omissions().chain([page.coverage_notice()]).for_each(|message| warn(&message));
    Ok(ExitCode::SUCCESS)
}

fn row(change: Change) -> anyhow::Result<Vec<String>> {
    let former = match change.former {
        Some(former) => preview(&former.value()?),
        None if change.former_state == "absent" => "-".into(),
        None => format!("({})", change.former_state),
    };
    let key = one_line(&change.key);
    let author = one_line(&change.author.to_string());
    Ok(vec![change.at.index.to_string(), change.at.seconds(), change.operation, key, former, author])
}

fn preview(value: &[u8]) -> String {
    match str::from_utf8(value).map(|text| (text, text.char_indices().nth(PREVIEW_CHARACTERS))) {
        Ok((text, None)) => format!("{text:?}"),
        Ok((text, Some((end, _)))) => format!("{:?}...", &text[..end]),
        Err(_) => format!("({} bytes)", value.len()),
    }
}
