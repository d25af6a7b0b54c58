//! `lictor history`: prints the timeline of the catalog, of access control and of the cluster.

use std::{io, process::ExitCode, time::Duration};

use clap::Args;
use lictor_api_client::{
    client::{Agent, ClientError},
    history::{self, Author, Mark},
    permission_advice::explain_empty_list,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    format::{self, FormatFlags},
    text::one_line,
    warning::warn,
};
use serde::Deserialize;
use serde_json::Value;

const EXAMPLES: &str = "\
A POINT is an index, a date, a time such as 2026-01-31T14:00:00Z, or a duration before now such as 10m or 2d.
For changes of keys, see: lictor kv history

Examples:
  What happened to a service last night:
    lictor history web -since=12h
  Who changed tokens and policies:
    lictor history -kind=token,policy
  New events as they happen:
    lictor history -follow";

/// How long one request of `-follow` waits for an event. It is below the timeout of requests.
const WAIT: &str = "30s";
/// The pause after a failed request of `-follow`.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Flags of `history`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct HistoryFlags {
    /// Only this service, and the health of its nodes
    #[arg(value_name = "SERVICE", conflicts_with = "service")]
    name: Option<String>,
    /// The same as SERVICE
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Only this node, and the services on it
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only these kinds: node, service, health, maintenance, token, policy, role, auth-method, binding-rule, leader, restore
    #[arg(long, value_name = "KIND")]
    kind: Vec<String>,
    /// Only events after this point
    #[arg(long, value_name = "POINT")]
    since: Option<String>,
    /// The most events, the latest ones; 0 prints all [default: 50, or all with -since]
    #[arg(long, value_name = "NUMBER")]
    limit: Option<usize>,
    /// Print new events until Ctrl-C; with -format=json, one object per line
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    #[serde(flatten)]
    at: Mark,
    kind: String,
    summary: String,
    detail: String,
    count: u32,
    first: Mark,
    author: Author,
}

/// Prints the events, the oldest first.
///
/// # Errors
/// The first request fails, a later one is refused, or `out` cannot be written to.
pub async fn run(flags: HistoryFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let is_json = flags.format.is_json();
    let query = Query::new("/v1/lictor/history/events").maybe("service", flags.name.or(flags.service).as_deref());
    let query = query.maybe("node", flags.node.as_deref()).each("kind", &flags.kind).read(&flags.http);
    let limit = flags.limit.unwrap_or(if flags.since.is_some() { 0 } else { 50 });
    let page = history::changes(&agent, &query.clone().maybe("since", flags.since.as_deref()), limit).await?;

    if is_json && !flags.follow {
        write!(out, "{}", format::json(&page)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    page.omissions().chain([page.coverage_notice()]).for_each(|message| warn(&message));
    if page.entries.is_empty() && !page.is_filtered {
        explain_empty_list(&agent);
    }
    print(&page.entries, is_json, out)?;

    if flags.follow {
        tokio::select! {
            ended = follow(&agent, &query, page.index, is_json, out) => ended?,
            stopped = tokio::signal::ctrl_c() => stopped?,
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the events after an index. Continues while the agent or the leader is away.
async fn follow(
    agent: &Agent,
    query: &Query,
    mut index: u64,
    is_json: bool,
    out: &mut impl io::Write,
) -> anyhow::Result<()> {
    let mut is_failing = false;
    loop {
        let since = index.to_string();
        let query = query.clone().pair("since", &since).pair("index", &since).pair("wait", WAIT);
        match history::changes(agent, &query, 0).await {
            Ok(page) => {
                if page.complete_since.index > index {
                    warn(&format!("Some events have expired unseen. {}", page.coverage_notice()));
                }
                print(&page.entries, is_json, out)?;
                index = page.index;
                is_failing = false;
            }
            Err(error) if is_temporary(&error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    warn(&format!("{error:#}; trying again"));
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(error),
        }
    }
}

fn is_temporary(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(ClientError::NoResponse { .. }) => true,
        Some(ClientError::Status { status, .. }) => status.is_server_error() || status.as_u16() == 429,
        _ => false,
    }
}

/// `events` has the newest first.
fn print(events: &[Value], is_json: bool, out: &mut impl io::Write) -> anyhow::Result<()> {
    for event in events.iter().rev() {
        if is_json {
            writeln!(out, "{event}")?;
            continue;
        }
        let Event { at, kind, summary, detail, count, first, author } = Event::deserialize(event)?;
        writeln!(out, "{}  {:>7}  {}", at.seconds(), at.index, one_line(&format!("{summary}  [{author}]")))?;
        let since = (count > 1).then(|| format!("since {}", first.seconds()));
        let has_former = ["token", "policy", "role", "binding-rule"].contains(&kind.as_str()) && !detail.is_empty();
        for line in since.as_deref().into_iter().chain(has_former.then_some("before:")).chain(detail.lines()) {
            writeln!(out, "    {}", one_line(line))?;
        }
    }
    Ok(out.flush()?)
}
