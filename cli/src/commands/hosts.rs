//! `lictor hosts`: lists, shows and removes the hosts that invitations and introductions have admitted.

use std::{io, process::ExitCode};

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use hyper::StatusCode;
use lictor_api_client::{
    client::ClientError,
    own_endpoints,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    age::relative,
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
    warning::warn,
};
use serde::Deserialize;
use serde_json::Value;

const PATH: &str = "/v1/lictor/hosts";
const REMOVE_EXAMPLES: &str = "\
The host may be running. Only an invitation that is created afterwards admits it again.

Examples:
  Exclude a host, and see what is left to do:
    lictor hosts remove web-7";

/// Subcommands of `hosts`.
#[derive(Subcommand, Debug)]
pub enum HostsCommand {
    /// List the hosts that have tokens, also those that are switched off
    List(ListFlags),
    /// Show a host with its tokens, and the invitation and address that admitted it
    Show(HostFlags),
    /// Exclude a host: end its tokens, its node and the invitations for its name
    #[command(after_long_help = REMOVE_EXAMPLES)]
    Remove(HostFlags),
}

/// Flags of `hosts list`.
#[derive(Args, Debug)]
pub struct ListFlags {
    /// Also list the hosts that were removed or replaced
    #[arg(long)]
    all: bool,
    /// List only the hosts that the invitation with this ID has admitted
    #[arg(long, value_name = "ID")]
    invitation: Option<String>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `hosts show` and `hosts remove`.
#[derive(Args, Debug)]
pub struct HostFlags {
    /// Name of the host's node
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Host {
    node: String,
    #[serde(rename = "NodeID")]
    node_id: String,
    status: String,
    since: String,
    address: String,
    admitted: String,
    admitted_from: String,
    invitation: String,
    tokens: Vec<Token>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Token {
    #[serde(rename = "AccessorID")]
    accessor: String,
    purpose: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Removal {
    node: String,
    tokens: Vec<Token>,
    invitations: Vec<String>,
    deregistered: bool,
    services: Vec<String>,
    remaining: Vec<String>,
}

/// Runs a subcommand.
///
/// # Errors
/// The request is refused or fails, no host has the name, or `out` cannot be written to.
pub async fn run(command: HostsCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let (answer, format) = match &command {
        HostsCommand::List(flags) => (list(flags).await?, &flags.format),
        HostsCommand::Show(flags) => {
            let query = Query::of(PATH, &flags.name).read(&flags.http);
            (target::agent(&flags.http)?.get(query.as_str()).await.map_err(explain)?, &flags.format)
        }
        HostsCommand::Remove(flags) => {
            let agent = target::agent(&flags.http)?;
            let body = agent.delete(Query::of(PATH, &flags.name).in_datacenter(&flags.http).as_str()).await;
            (agent.decode(PATH, &body.map_err(explain)?)?, &flags.format)
        }
    };

    match command {
        _ if format.is_json() => write!(out, "{}", format::json(&answer)?)?,
        HostsCommand::List(_) => match Vec::<Host>::deserialize(&answer)?.as_slice() {
            [] => warn("No hosts found"),
            hosts => write!(out, "{}", table(hosts))?,
        },
        HostsCommand::Show(_) => Host::deserialize(&answer)?.print(out)?,
        HostsCommand::Remove(_) => Removal::deserialize(&answer)?.print(out)?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(flags: &ListFlags) -> anyhow::Result<Value> {
    // An invitation's text must appear in no URL and no message.
    let is_id = flags.invitation.iter().all(|id| uuid::Uuid::try_parse(id).is_ok());
    anyhow::ensure!(is_id, "-invitation: not an ID (see: lictor invite -list)");
    let query =
        Query::new(PATH).maybe("all", flags.all.then_some("1")).maybe("invitation", flags.invitation.as_deref());
    target::agent(&flags.http)?.get(query.read(&flags.http).as_str()).await.map_err(explain)
}

/// Prints the hosts that a revoked invitation has admitted.
pub(super) async fn print_admitted(id: uuid::Uuid, http: &HttpFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let mut hosts: Vec<Host> = target::agent(http)?.get(PATH).await.map_err(explain)?;
    let unrecorded = hosts.iter().filter(|host| host.invitation.is_empty() && host.admitted_from.is_empty()).count();
    hosts.retain(|host| host.invitation == id.to_string());

    if !hosts.is_empty() {
        write!(out, "\n{}\nTo exclude one: lictor hosts remove NAME\n", table(&hosts))?;
    }
    if unrecorded > 0 {
        warn(&format!(
            "It may have admitted any of the hosts from before 0.4.0 ({unrecorded}): see `lictor hosts list`"
        ));
    }
    Ok(())
}

fn explain(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Status { status: StatusCode::UNAUTHORIZED, .. } => {
            anyhow::anyhow!("Access control is disabled here, so hosts have no tokens: see `lictor members`")
        }
        error => own_endpoints::explain(error),
    }
}

fn table(hosts: &[Host]) -> String {
    let row = |host: &Host| {
        [&host.node, &host.status, &host.address, &host.admitted, &host.admitted_from, &host.invitation]
            .map(|text| cell(text))
            .into()
    };
    aligned(&["Node", "Status", "Address", "Admitted", "From", "Invitation"], hosts.iter().map(row))
}

fn cell(text: &str) -> String {
    if text.is_empty() { "-".into() } else { one_line(text) }
}

impl Host {
    fn print(&self, out: &mut impl io::Write) -> io::Result<()> {
        let since = if self.since.is_empty() { String::new() } else { format!(" since {}", self.since) };
        writeln!(out, "Node:        {}", cell(&self.node))?;
        writeln!(out, "Node ID:     {}", cell(&self.node_id))?;
        writeln!(out, "Status:      {}{since}", self.status)?;
        writeln!(out, "Address:     {}", cell(&self.address))?;
        writeln!(out, "Admitted:    {} ({})", self.admitted, relative(&self.admitted))?;
        writeln!(out, "From:        {}", cell(&self.admitted_from))?;
        writeln!(out, "Invitation:  {}", cell(&self.invitation))?;
        self.tokens.iter().try_for_each(|token| writeln!(out, "Token:       {} ({})", token.accessor, token.purpose))
    }
}

impl Removal {
    fn print(&self, out: &mut impl io::Write) -> io::Result<()> {
        let node = one_line(&self.node);
        if self.tokens.is_empty() && self.invitations.is_empty() {
            writeln!(out, "The host {node} had already been removed or replaced, and has no tokens.")?;
        } else {
            writeln!(out, "Removed the host {node}. These have ended:")?;
        }
        for token in &self.tokens {
            writeln!(out, "  token {} ({})", token.accessor, token.purpose)?;
        }
        for invitation in &self.invitations {
            writeln!(out, "  invitation {invitation}")?;
        }
        if self.deregistered {
            writeln!(out, "  node {node}")?;
        }
        for service in &self.services {
            writeln!(out, "  instance {}", one_line(service))?;
        }

        writeln!(out, "\nLeft to do, if you do not trust the host:")?;
        (1..).zip(&self.remaining).try_for_each(|(number, step)| writeln!(out, "  {number}. {step}"))
    }
}
