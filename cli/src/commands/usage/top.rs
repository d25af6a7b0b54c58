//! `lictor top`: the hosts, tokens and key prefixes that cost the servers most.

use std::{
    io::{self, IsTerminal},
    process::ExitCode,
    time::Duration,
};

use clap::Args;
use lictor_api_client::{
    client::Agent,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::time::{Time, moment};
use lictor_terminal::{
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
};
use lictor_usage::{
    Cost,
    top::{Entry, Top},
};
use serde_json::Value;

use super::{get, rate, silent_agents};

const EXAMPLES: &str = "\
In a terminal, it refreshes until Ctrl-C. Rates are per second, over the last 15 to 30 seconds. For the share, a write counts as
five reads, and so do 50 kB. Lookups that a sidecar answers alone cost nothing.

Examples:
  Watch the cluster:
    lictor top
  Once, for a script:
    lictor top -format=json";

const REFRESH: Duration = Duration::from_secs(2);
/// Moves the cursor to the top left, and erases the screen.
const CLEAR: &str = "\x1b[H\x1b[J";
/// Cuts long lines, which would scroll the first ones away.
const NO_WRAP: &str = "\x1b[?7l";
const WRAP: &str = "\x1b[?7h";

/// Flags of `top`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct TopFlags {
    /// The most entries in each list [default: 5 in a terminal, or else 10]
    #[arg(long, value_name = "NUMBER")]
    limit: Option<String>,
    /// Print once, also in a terminal
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the lists, once or until Ctrl-C.
///
/// # Errors
/// The first request fails, or `out` cannot be written to.
pub async fn run(flags: TopFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let is_live = !flags.once && !flags.format.is_json() && io::stdout().is_terminal();
    let query = Query::new("/v1/lictor/usage/top").maybe("limit", flags.limit.as_deref().or(is_live.then_some("5")));
    let agent = target::agent(&flags.http)?;
    let query = query.in_datacenter(&flags.http);
    if flags.format.is_json() {
        write!(out, "{}", format::json(&get::<Value>(&agent, &query).await?)?)?;
        return Ok(ExitCode::SUCCESS);
    }

    let first = text(&get(&agent, &query).await?, is_live);
    if !is_live {
        write!(out, "{first}")?;
        return Ok(ExitCode::SUCCESS);
    }
    tokio::select! {
        failed = refresh(&agent, &query, first, out) => failed?,
        stopped = tokio::signal::ctrl_c() => stopped?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Keeps the last lists on the screen while requests fail, as they may in an incident.
async fn refresh(agent: &Agent, query: &Query, mut screen: String, out: &mut impl io::Write) -> io::Result<()> {
    let mut failure = String::new();
    loop {
        write!(out, "{CLEAR}{failure}{NO_WRAP}{screen}{WRAP}")?;
        out.flush()?;
        tokio::time::sleep(REFRESH).await;
        match get(agent, query).await {
            Ok(top) => {
                screen = text(&top, true);
                failure.clear();
            }
            Err(error) => failure = format!("Not current: {}\n", one_line(&format!("{error:#}"))),
        }
    }
}

/// With `is_narrow`, tokens are abbreviated for a screen of 80 columns.
fn text(top: &Top, is_narrow: bool) -> String {
    let rates = |cost: Cost| [cost.reads, cost.writes, cost.bytes / 1000.0].map(rate);
    let [reads, writes, kilobytes] = rates(top.total);
    let mut text = format!("{}  {reads} reads, {writes} writes and {kilobytes} kB per second\n", moment(Time::now()));
    text.extend(silent_agents(&top.coverage).map(|message| one_line(&message) + "\n"));

    for (title, entries) in [("Host", &top.hosts), ("Token", &top.tokens), ("Key prefix", &top.prefixes)] {
        let columns = if title == "Host" { 5 } else { 6 };
        let row = |entry: &Entry| {
            let name = match is_narrow && title == "Token" {
                true => format!("{:.8} {:.24}", entry.name, entry.description),
                false => format!("{} {:.30}", entry.name, entry.description),
            };
            let name = one_line(name.trim_end());
            let fields = [name, format!("{:.0}%", entry.share * 100.0)].into_iter().chain(rates(entry.cost));
            fields.chain([one_line(&entry.node)]).take(columns).collect()
        };
        if !entries.is_empty() {
            let header = [title, "Share", "Reads", "Writes", "kB", "Mostly from"];
            text = format!("{text}\n{}", aligned(&header[..columns], entries.iter().map(row)));
        }
    }
    text
}
