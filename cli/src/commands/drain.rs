//! `lictor drain` and `lictor undrain`: take instances of a service out of traffic from any host, and bring them back.

use std::{io, process::ExitCode};

use anyhow::bail;
use clap::Args;
use lictor_api_client::{
    client::{Agent, ClientError},
    history::Author,
    own_endpoints,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::error_phrases::{FORCE_EMPTY_DRAIN, FORCE_LAST_DRAIN};
use lictor_terminal::{
    age::relative,
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
    warning::warn,
};
use serde::Deserialize;
use serde_json::Value;

use crate::consul_syntax::Selector;

const EXAMPLES: &str = "\
A drain also applies to instances that are registered later, and ends by itself. The same selectors replace an earlier drain.

Examples:
  Take the instances of web on one host out of traffic:
    lictor drain -service=web -node=host-1 -for=2h -reason='kernel update'
  Give one instance a smaller share:
    lictor drain -service=web -id=web-3 -weight=1 -reason=canary
  Show all drains, and end one early:
    lictor drain -list
    lictor undrain -service=web -node=host-1";

/// Selects instances.
#[derive(Args, Debug)]
struct Selectors {
    /// The name of the service
    #[arg(long, value_name = "NAME")]
    service: Option<Selector>,
    /// Only the instances with this ID
    #[arg(long, value_name = "ID")]
    id: Option<Selector>,
    /// Only the instances on this node
    #[arg(long, value_name = "NODE")]
    node: Option<Selector>,
}

/// Flags of `drain`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DrainFlags {
    #[command(flatten)]
    selectors: Selectors,
    /// Why, for those who find the drain
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// How long the drain lasts [default: 30m]
    #[arg(long = "for", value_name = "DURATION")]
    duration: Option<String>,
    /// Give the instances this weight, instead of taking them out of traffic
    #[arg(long, value_name = "NUMBER")]
    weight: Option<String>,
    /// Drain even the last healthy instances, or instances that are not registered yet
    #[arg(long)]
    force: bool,
    /// List the drains: all, or those that name the given service, node and ID
    #[arg(long, conflicts_with_all = ["reason", "duration", "weight"])]
    list: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `undrain`.
#[derive(Args, Debug)]
#[command(
    after_long_help = "It ends all drains that name the given service, node and ID. A wider drain stays.\n\nExample:\n  lictor undrain -service=web -node=host-1"
)]
pub struct UndrainFlags {
    #[command(flatten)]
    selectors: Selectors,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Drain {
    service: String,
    node: String,
    #[serde(rename = "ID")]
    id: String,
    weight: Option<u32>,
    reason: String,
    until: String,
    author: Author,
    instance_count: usize,
}

fn explain(error: ClientError) -> anyhow::Error {
    let error = own_endpoints::explain(error, "have no drains");
    let can_be_forced = [FORCE_EMPTY_DRAIN, FORCE_LAST_DRAIN].iter().any(|remedy| remedy.is_in(&error.to_string()));
    if can_be_forced { anyhow::anyhow!("{error} (-force)") } else { error }
}

impl Selectors {
    fn query(&self, http: &HttpFlags) -> anyhow::Result<Query> {
        let Some(service) = &self.service else {
            bail!("-service is missing: name the service, or see: lictor drain -list")
        };
        let query = Query::of("/v1/lictor/drains", service).maybe("node", self.node.as_deref());
        Ok(query.maybe("id", self.id.as_deref()).in_datacenter(http))
    }

    /// Compares the node and the ID of a drain. Without `unset_matches_any`, an unset selector matches only an
    /// empty field.
    fn select(&self, drain: &Drain, unset_matches_any: bool) -> bool {
        let matches = |wanted: &Option<Selector>, actual: &str| match wanted {
            Some(wanted) => wanted.to_lowercase() == actual.to_lowercase(),
            None => unset_matches_any || actual.is_empty(),
        };
        matches(&self.node, &drain.node) && matches(&self.id, &drain.id)
    }

    /// The drains of the service, or all, each with its JSON.
    async fn drains(&self, agent: &Agent, http: &HttpFlags) -> anyhow::Result<Vec<(Drain, Value)>> {
        let query = Query::of("/v1/lictor/drains", self.service.as_deref().unwrap_or_default()).read(http);
        let rows: Vec<Value> = agent.get(query.as_str()).await.map_err(explain)?;
        rows.into_iter().map(|row| Ok((Drain::deserialize(&row)?, row))).collect()
    }
}

fn table(drains: &[(Drain, Value)]) -> String {
    let any = |name: &str| if name.is_empty() { "any".to_owned() } else { name.to_owned() };
    let row = |(drain, _): &(Drain, Value)| {
        let effect = drain.weight.map_or("no traffic".into(), |weight| format!("weight {weight}"));
        let until = format!("{} ({})", drain.until, relative(&drain.until));
        let instances = drain.instance_count.to_string();
        let fields = [
            &drain.service,
            &any(&drain.node),
            &any(&drain.id),
            &instances,
            &effect,
            &until,
            &drain.reason,
            &drain.author.to_string(),
        ];
        fields.map(|field| one_line(field)).to_vec()
    };
    aligned(&["Service", "Node", "ID", "Instances", "Effect", "Until", "Reason", "Author"], drains.iter().map(row))
}

/// Begins a drain and prints it, or lists drains.
///
/// # Errors
/// A flag is missing, the drain is refused, a request fails, or `out` cannot be written to.
pub async fn drain(flags: DrainFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let selectors = &flags.selectors;
    if !flags.list {
        let query = selectors.query(&flags.http)?.maybe("for", flags.duration.as_deref());
        let Some(reason) = &flags.reason else { bail!("-reason is missing: say why, for those who find the drain") };
        let query = query
            .pair("reason", reason)
            .maybe("weight", flags.weight.as_deref())
            .maybe("force", flags.force.then_some(""));
        agent.put(query.as_str(), "").await.map_err(explain)?;
    }

    let mut drains = match selectors.drains(&agent, &flags.http).await {
        Err(error) if !flags.list => {
            warn(&format!("The drain has begun, but cannot be shown: {error:#}"));
            return Ok(ExitCode::SUCCESS);
        }
        drains => drains?,
    };
    drains.retain(|(drain, _)| selectors.select(drain, flags.list));

    if flags.format.is_json() {
        write!(out, "{}", format::json(&drains.iter().map(|(_, row)| row).collect::<Vec<_>>())?)?;
    } else if drains.is_empty() {
        warn("There are no drains of services and nodes that you may read");
    } else {
        write!(out, "{}", table(&drains))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Ends drains, and prints those of the service that remain.
///
/// # Errors
/// There is no such drain, a request fails, or `out` cannot be written to.
pub async fn undrain(flags: UndrainFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    agent.delete(flags.selectors.query(&flags.http)?.as_str()).await.map_err(explain)?;
    // The drain has ended even if this fails.
    let remaining = flags.selectors.drains(&agent, &flags.http).await.unwrap_or_default();
    match remaining.is_empty() {
        true => writeln!(out, "The drain has ended")?,
        false => write!(out, "The drain has ended. These remain:\n{}", table(&remaining))?,
    }
    Ok(ExitCode::SUCCESS)
}
