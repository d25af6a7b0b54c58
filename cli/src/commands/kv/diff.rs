//! `lictor kv diff`: prints the differences of a key or a prefix between two points, as a unified diff.

use std::{io, process::ExitCode, time::Duration};

use anyhow::bail;
use clap::Args;
use lictor_api_client::{
    client::Agent,
    history::{self, PAGE_LIMIT, Page},
    keys::Entry,
    target::{self, HttpFlags},
};
use lictor_terminal::{text::one_line, warning::warn};
use serde::Deserialize;
use similar::TextDiff;

use super::{history::Change, history_path};

const EXAMPLES: &str = "\
A POINT is an index, a date, a time such as 2026-01-31T14:00:00Z, or a duration before now such as 10m or 2d.

Examples:
  The last change of a key:
    lictor kv diff web/limit
  All changes below a prefix in the last hour:
    lictor kv diff -recurse -from=1h web/";

/// After this time, the difference of two values is completed with more lines than necessary.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

/// Flags of `kv diff`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DiffFlags {
    /// The key; with -recurse, a prefix
    #[arg(value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// All keys that start with KEY
    #[arg(long)]
    recurse: bool,
    /// The earlier point [default: just before the last change]
    #[arg(long, value_name = "POINT")]
    from: Option<String>,
    /// The later point [default: now]
    #[arg(long, value_name = "POINT", requires = "from")]
    to: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Difference {
    key: String,
    before: Option<Entry>,
    after: Option<Entry>,
}

/// Prints the differences.
///
/// # Errors
/// The key is missing, the history does not reach back that far, or a request fails.
pub async fn run(flags: DiffFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let query =
        history_path("diff", &flags.key, flags.recurse)?.pair("limit", &PAGE_LIMIT.to_string()).read(&flags.http);
    let from = match &flags.from {
        Some(from) => from.clone(),
        None => before_last_change(&agent, &flags).await?.to_string(),
    };

    let mut next = query.clone().pair("from", &from).maybe("to", flags.to.as_deref());
    loop {
        let page: Page<Difference> = history::page(&agent, &next).await?;
        page.omissions().for_each(|message| warn(&message));
        page.entries.iter().try_for_each(|difference| print(difference, [page.index, page.to_index], out))?;
        if page.next.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        next = query.clone().pair("from", &page.index.to_string()).pair("to", &page.to_index.to_string());
        next = next.pair("after", &page.next);
    }
}

async fn before_last_change(agent: &Agent, flags: &DiffFlags) -> anyhow::Result<u64> {
    let query = history_path("keys", &flags.key, flags.recurse)?.pair("limit", "1").read(&flags.http);
    let page: Page<Change> = history::page(agent, &query).await?;
    let Some(last) = page.entries.first() else {
        page.omissions().for_each(|message| warn(&message));
        bail!("No changes of {:?} are recorded. {}", flags.key, page.coverage_notice());
    };
    Ok(last.at.index.saturating_sub(1))
}

fn print(difference: &Difference, indexes: [u64; 2], out: &mut impl io::Write) -> anyhow::Result<()> {
    let sides = [&difference.before, &difference.after];
    for ((sign, side), index) in ["---", "+++"].into_iter().zip(sides).zip(indexes) {
        let state = match side {
            None => ", absent".into(),
            Some(entry) if entry.flags != 0 => format!(", flags {}", entry.flags),
            Some(_) => String::new(),
        };
        writeln!(out, "{sign} {} (index {index}{state})", one_line(&difference.key))?;
    }

    let [before, after] = sides.map(|side| side.as_ref().map_or(Ok(Vec::new()), Entry::value));
    let before = before?;
    let after = after?;
    let (Ok(before), Ok(after)) = (str::from_utf8(&before), str::from_utf8(&after)) else {
        return Ok(writeln!(out, "Binary values of {} and {} bytes", before.len(), after.len())?);
    };

    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(before, after);
    // Most values have no line feed at their end, so that is worth a remark only if it is the difference.
    let has_hint = !before.is_empty() && !after.is_empty() && before.ends_with('\n') != after.ends_with('\n');
    for line in diff.unified_diff().missing_newline_hint(has_hint).to_string().split_terminator('\n') {
        writeln!(out, "{}", line.split('\t').map(one_line).collect::<Vec<_>>().join("\t"))?;
    }
    Ok(())
}
