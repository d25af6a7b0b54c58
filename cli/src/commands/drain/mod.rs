//! `lictor drain` and `lictor undrain`: take instances of a service out of traffic from any host, and bring them back.
//!
//! A drain of the servers concerns one service and has one weight. `host` and `share` compose several of them.

mod host;
mod instances;
mod proxies;
mod share;

use std::{io, process::ExitCode};

use anyhow::bail;
use clap::Args;
use lictor_api_client::{
    client::{Agent, ClientError},
    history::Author,
    own_endpoints,
    permission_advice::explain_empty_list,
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

use self::share::Share;
use crate::consul_syntax::Selector;

const EXAMPLES: &str = "\
A drain also applies to instances that are registered later, and ends by itself. The same selectors replace an earlier drain.

Examples:
  Take the instances of web on one host out of traffic:
    lictor drain web -node=host-1 -for=2h -reason='new disk'
  The same for all services that the host has now:
    lictor drain -node=host-1 -reason='kernel update'
  Give one instance a twentieth of the traffic:
    lictor drain web -id=web-3 -share=5% -for=1d -reason=canary
  Show all drains, and end one early:
    lictor drain -list
    lictor undrain web -node=host-1";

const DRAINS: &str = "/v1/lictor/drains";

/// Selects instances.
#[derive(Args, Debug)]
struct Selectors {
    /// The name of the service
    #[arg(value_name = "SERVICE", conflicts_with = "service")]
    name: Option<Selector>,
    /// The same as SERVICE
    #[arg(long, value_name = "NAME")]
    service: Option<Selector>,
    /// Only the instances with this ID
    #[arg(long, value_name = "ID")]
    id: Option<Selector>,
    /// Only the instances on this node; without a service, those of all its services
    #[arg(long, value_name = "NODE")]
    node: Option<Selector>,
}

/// Flags of `drain`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DrainFlags {
    #[command(flatten)]
    selectors: Selectors,
    /// Why, for those who find the drain; required
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// How long the drain lasts [default: 30m]
    #[arg(long = "for", value_name = "DURATION")]
    duration: Option<String>,
    /// Give the instances this weight, instead of taking them out of traffic
    #[arg(long, value_name = "NUMBER")]
    weight: Option<String>,
    /// Give the instances about this part of the traffic, such as 5%, by raising the weight of the others
    #[arg(long, value_name = "PERCENT", conflicts_with = "weight")]
    share: Option<Share>,
    /// Drain even the last healthy instances of a service or of a role, or instances that are not registered yet
    #[arg(long)]
    force: bool,
    /// List the drains: all, or those that name the given service, node and ID
    #[arg(long, conflicts_with_all = ["reason", "duration", "weight", "share"])]
    list: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `undrain`.
#[derive(Args, Debug)]
#[command(
    after_long_help = "It ends all drains that name the given service, node and ID. A wider drain stays.\n\nExample:\n  lictor undrain web -node=host-1"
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
    super::force::name_flag(own_endpoints::explain(error))
}

/// What a command changes.
enum Scope<'a> {
    Service(&'a str),
    Host(&'a str),
}

impl Selectors {
    fn service(&self) -> Option<&str> {
        self.name.as_deref().or(self.service.as_deref())
    }

    fn is_empty(&self) -> bool {
        self.service().is_none() && self.node.is_none() && self.id.is_none()
    }

    fn scope(&self, http: &HttpFlags) -> anyhow::Result<Scope<'_>> {
        match (self.service(), &self.node, &self.id) {
            (Some(service), ..) => Ok(Scope::Service(service)),
            (None, Some(node), None) => Ok(Scope::Host(node)),
            _ => bail!(
                "-service is missing: name the service, or only a -node, or see: {}",
                http.command_line("drain -list")
            ),
        }
    }

    /// The path of the drain of a service's selected instances.
    fn query(&self, service: &str) -> Query {
        Query::of(DRAINS, service).maybe("node", self.node.as_deref()).maybe("id", self.id.as_deref())
    }

    /// Compares the node and the ID of a drain or an instance. Without `unset_matches_any`, an unset selector matches only an
    /// empty field.
    fn select(&self, node: &str, id: &str, unset_matches_any: bool) -> bool {
        let matches = |wanted: &Option<Selector>, actual: &str| match wanted {
            Some(wanted) => wanted.to_lowercase() == actual.to_lowercase(),
            None => unset_matches_any || actual.is_empty(),
        };
        matches(&self.node, node) && matches(&self.id, id)
    }

    /// The drains of the service, or all, each with its JSON.
    async fn drains(&self, agent: &Agent, http: &HttpFlags) -> anyhow::Result<Vec<(Drain, Value)>> {
        let service = self.service().unwrap_or_default();
        let rows: Vec<Value> = agent.get(Query::of(DRAINS, service).read(http).as_str()).await.map_err(explain)?;
        rows.into_iter().map(|row| Ok((Drain::deserialize(&row)?, row))).collect()
    }
}

impl DrainFlags {
    /// Begins the drain at a path.
    async fn put(&self, agent: &Agent, path: Query, weight: Option<&str>) -> anyhow::Result<()> {
        let query = path
            .in_datacenter(&self.http)
            .maybe("for", self.duration.as_deref())
            .maybe("reason", self.reason.as_deref())
            .maybe("weight", weight);
        agent.put(super::force::add(query, self.force).as_str(), "").await.map(drop).map_err(explain)
    }

    async fn begin(&self, agent: &Agent) -> anyhow::Result<()> {
        let scope = self.selectors.scope(&self.http)?;
        if self.reason.is_none() {
            bail!("-reason is missing: say why, for those who find the drain");
        }
        match (scope, self.share) {
            (Scope::Host(_), Some(_)) => bail!("-share is a part of one service's traffic: name the service"),
            (Scope::Host(node), None) => host::begin(agent, node, self).await,
            (Scope::Service(service), Some(share)) => {
                share::begin(agent, service, share, self).await?;
                proxies::warn_of_limits(agent, service, self).await;
                Ok(())
            }
            (Scope::Service(service), None) => {
                self.put(agent, self.selectors.query(service), self.weight.as_deref()).await?;
                share::warn_of_ineffective_weight(agent, service, self).await;
                proxies::warn_of_limits(agent, service, self).await;
                Ok(())
            }
        }
    }

    /// Prints a remark, unless the output is JSON.
    fn remark(&self, text: &str) {
        if !self.format.is_json() {
            warn(text);
        }
    }
}

impl UndrainFlags {
    async fn delete(&self, agent: &Agent, service: &str) -> anyhow::Result<()> {
        let query = self.selectors.query(service).in_datacenter(&self.http);
        agent.delete(query.as_str()).await.map(drop).map_err(explain)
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
        flags.begin(&agent).await?;
    }

    let mut drains = match selectors.drains(&agent, &flags.http).await {
        Err(error) if !flags.list => {
            warn(&format!("The drain has begun, but cannot be shown: {error:#}"));
            return Ok(ExitCode::SUCCESS);
        }
        drains => drains?,
    };
    drains.retain(|(drain, _)| flags.share.is_some() || selectors.select(&drain.node, &drain.id, flags.list));

    if flags.format.is_json() {
        write!(out, "{}", format::json(&drains.iter().map(|(_, row)| row).collect::<Vec<_>>())?)?;
    } else if drains.is_empty() {
        if selectors.is_empty() {
            warn("There are no drains of services and nodes that you may read");
        } else {
            warn(&format!(
                "There are no drains with these selectors that you may read. To see all: {}",
                flags.http.command_line("drain -list")
            ));
        }
        explain_empty_list(&agent);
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
    match flags.selectors.scope(&flags.http)? {
        Scope::Service(service) => flags.delete(&agent, service).await?,
        Scope::Host(node) => return host::end(&agent, node, &flags, out).await.map(|()| ExitCode::SUCCESS),
    }

    // The drain has ended even if this fails.
    let remaining = flags.selectors.drains(&agent, &flags.http).await.unwrap_or_default();
    match remaining.is_empty() {
        true => writeln!(out, "The drain has ended")?,
        false => write!(out, "The drain has ended. These remain:\n{}", table(&remaining))?,
    }
    Ok(ExitCode::SUCCESS)
}
