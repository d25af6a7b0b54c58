//! `lictor members`: the members that an agent knows, in Consul's table format.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    members::{Member, detailed_table, sorted, table},
    permission_advice::explain_empty_list,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::format::{FormatFlags, json};
use regex::Regex;

/// Exit code when no member matches, as in Consul.
const NO_MATCH: u8 = 2;

const EXAMPLES: &str = "\
Examples:
  All members, as this host's agent sees them:
    lictor members
  Only failed members; exits with code 2 if there are no matches:
    lictor members -status=failed
  As JSON:
    lictor members -format=json";

/// Flags of `members`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct MembersFlags {
    /// Print all tags of each member
    #[arg(long)]
    pub detailed: bool,
    /// List the servers of all datacenters (WAN pool)
    #[arg(long)]
    pub wan: bool,
    /// Only members whose status matches: alive, leaving, left, failed
    #[arg(long, value_name = "REGEX", default_value = ".*", hide_default_value = true)]
    pub status: String,
    /// Only members that match this expression, such as 'Tags.role == "consul"'
    #[arg(long, value_name = "EXPRESSION")]
    pub filter: Option<String>,
    /// Only members of this segment
    #[arg(long, value_name = "NAME", default_value = "_all", hide = true)]
    pub segment: String,
    #[command(flatten)]
    pub format: FormatFlags,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Prints the matching members.
///
/// # Errors
/// The status expression is invalid, the request fails, or `out` cannot be written to.
pub async fn run(flags: MembersFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let status = Regex::new(&flags.status)
        .map_err(|error| anyhow::anyhow!("Failed to compile status regexp: {}", last_line(&error.to_string())))?;

    let agent = target::agent(&flags.http)?;
    let query = Query::new("/v1/agent/members").pair("segment", &flags.segment);
    let query = query.maybe("wan", flags.wan.then_some("1")).maybe("filter", flags.filter.as_deref());
    let members: Option<Vec<Member>> = agent.get(query.as_str()).await.context("Error retrieving members")?;
    let mut members = members.unwrap_or_default();
    members.retain(|member| status.is_match(member.status()));
    if members.is_empty() {
        explain_empty_list(&agent);
        return Ok(ExitCode::from(NO_MATCH));
    }

    let text = match (flags.format.is_json(), flags.detailed) {
        (true, _) => json(&sorted(members))?,
        (false, true) => detailed_table(members),
        (false, false) => table(members),
    };
    write!(out, "{text}")?;
    Ok(ExitCode::SUCCESS)
}

/// The last line of a message from the regex crate, which contains the reason. The lines before it mark the position.
fn last_line(text: &str) -> &str {
    text.lines().last().map_or(text, |line| line.trim_start_matches("error: "))
}
