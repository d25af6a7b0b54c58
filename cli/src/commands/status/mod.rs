//! `lictor status`: the services with their health, failing ones first, and the checks that fail.
//!
//! It transfers only counts and failing checks. The agent scans all instances for each of these requests.

mod outage;

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal},
    process::ExitCode,
};

use anyhow::{Context, bail};
use clap::Args;
use hyper::HeaderMap;
use lictor_api_client::{
    client::{Agent, ClientError},
    permission_advice::explain_empty_list,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::text::shell_word;
use lictor_http::json::{
    health::{Counts, Health},
    outage::{HintRow, OutageRow},
};
use lictor_registry::model::MAINTENANCE;
use lictor_terminal::{
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
    warning::warn,
};
use serde::{Deserialize, Serialize};

const EXAMPLES: &str = "\
A service is down if instances fail and none is healthy, and degraded if some fail. Instances in maintenance mode count as drained.
It is also down if a role is vacant: its checks can give a tag, such as primary, and no healthy instance has it.
Without a leader, instances that gossip doubts count as failing.
It exits with 2 if a service is down, and with 1 if the agent cannot be asked or the token may read no service.

Examples:
  All services:
    lictor status
  Only those that need attention:
    lictor status -failing
  One service, in another datacenter:
    lictor status web -datacenter=dc2";

/// The exit code if a service is down.
const DOWN: u8 = 2;
/// The most characters of a check's output in the table.
const OUTPUT_CHARACTERS: usize = 100;
/// In a terminal, the failing checks become a list if their table has a longer line.
const TABLE_CHARACTERS: usize = 120;

/// Flags of `status`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct StatusFlags {
    /// Only this service
    #[arg(value_name = "SERVICE", conflicts_with = "service")]
    name: Option<String>,
    /// The same as SERVICE
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Leave out the passing services
    #[arg(long)]
    failing: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    name: String,
    status: Health,
    #[serde(flatten)]
    instances: Counts,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    vacant_roles: Vec<String>,
    #[serde(skip)]
    nodes: Vec<String>,
}

impl Service {
    /// Whether a row about this node and service concerns it. The service is empty in a row about the node itself.
    fn is_concerned(&self, node: &String, service: &str) -> bool {
        match service {
            "" => self.nodes.contains(node),
            name => name.to_lowercase() == self.name.to_lowercase(),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    name: String,
    instance_count: usize,
    #[serde(default)]
    vacant_roles: Vec<String>,
    nodes: Vec<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    node: String,
    service_name: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    name: String,
    status: String,
    output: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    services: Vec<Service>,
    failing_checks: Vec<Check>,
    /// Without a leader, the agent reports the last state that it has received.
    known_leader: bool,
    /// Whether access control may have hidden something.
    may_be_incomplete: bool,
    /// The age of the data, if there is no leader and the age is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    age_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing_servers: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hints: Vec<HintRow>,
}

/// Prints the tables.
///
/// # Errors
/// A request fails, or the named service is not registered.
pub async fn run(flags: StatusFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let (mut services, headers) = match services(&agent, &flags.http).await {
        Ok(listed) => listed,
        Err(error) => return Err(with_missing_servers(error, &agent, &flags.http).await),
    };
    let mut failing_checks = failing_checks(&agent, &flags.http).await.context("Error listing checks")?;

    let known_leader = headers.get("x-consul-knownleader").is_none_or(|known| known != "false");
    let mut outage = OutageRow::default();
    let mut age_seconds = None;
    if !known_leader {
        outage = outage::fetch(&agent, &flags.http).await.context("Error reading the outage")?;
        age_seconds = outage::age(&headers).map(|age| age.as_secs());
    }
    for service in &mut services {
        if let Some(instances) = outage.services.get(&service.name) {
            service.instances = *instances;
            service.vacant_roles = outage.vacant_roles.remove(&service.name).unwrap_or_default();
            service.status = instances.health(!service.vacant_roles.is_empty());
        }
    }
    services.sort_by_key(|service| service.status);

    if let Some(name) = flags.name.or(flags.service) {
        services.retain(|service| service.name.to_lowercase() == name.to_lowercase());
        let Some(service) = services.first() else {
            explain_empty_list(&agent);
            let suffix = flags.http.datacenter.map_or_default(|name| format!(".service.{name}.consul"));
            bail!("No service {name:?} was found (see: lictor why {})", shell_word(&format!("{name}{suffix}")));
        };
        failing_checks.retain(|check| service.is_concerned(&check.node, &check.service_name));
        outage.hints.retain(|hint| service.is_concerned(&hint.node, &hint.service));
    }

    let totals = totals(&services);
    let code = match services.first() {
        Some(worst) if worst.status == Health::Down => ExitCode::from(DOWN),
        // A monitor that has lost its token must not report that all is well.
        None if agent.may_lack_rows() => ExitCode::FAILURE,
        _ => ExitCode::SUCCESS,
    };
    services.retain(|service| !flags.failing || service.status != Health::Passing);
    let report = Report {
        services,
        failing_checks,
        known_leader,
        may_be_incomplete: agent.may_lack_rows(),
        age_seconds,
        missing_servers: outage::missing_servers(&outage),
        hints: outage.hints,
    };
    let text = if flags.format.is_json() { format::json(&report)? } else { report.tables() + &totals };
    // A closed output must not turn the exit code into success.
    let _ = write!(out, "{text}");
    if !known_leader && !flags.format.is_json() {
        warn(&report.outage_warning());
    }
    if report.services.is_empty() && !flags.format.is_json() {
        explain_empty_list(&agent);
    }
    Ok(code)
}

/// The error for a failed list of services. An agent without a complete copy of the catalog cannot list them in an outage.
async fn with_missing_servers(error: ClientError, agent: &Agent, http: &HttpFlags) -> anyhow::Error {
    if matches!(&error, ClientError::Status { status, .. } if status.is_server_error())
        && let Ok(outage) = outage::fetch(agent, http).await
        && let Some(line) = outage::missing_line(&outage::missing_servers(&outage))
    {
        warn(&line);
    }
    anyhow::Error::from(error).context("Error listing services")
}

/// All services by name, and the headers that say how current they are.
async fn services(agent: &Agent, http: &HttpFlags) -> Result<(Vec<Service>, HeaderMap), ClientError> {
    let query = Query::new("/v1/internal/ui/services").read(http);
    let count = async |filter: String| -> Result<BTreeMap<String, usize>, ClientError> {
        let rows: Vec<Summary> = agent.get(query.clone().pair("filter", &filter).as_str()).await?;
        Ok(rows.into_iter().map(|row| (row.name, row.instance_count)).collect())
    };
    let response = agent.get_response(query.as_str()).await?;
    let all: Vec<Summary> = agent.decode(query.as_str(), &response.body)?;
    // Filters instead of `InstanceStates`, which Consul does not report.
    let drained = count(format!("Checks.Type == {MAINTENANCE}")).await?;
    let critical = count(format!("Checks.Status == critical and not Checks.Type == {MAINTENANCE}")).await?;
    let warning = count("Checks.Status == warning and not Checks.Status == critical".into()).await?;

    let service = |Summary { name, instance_count, vacant_roles, nodes }| {
        let [warning, critical, drained] =
            [&warning, &critical, &drained].map(|counts| counts.get(&name).copied().unwrap_or(0));
        // An instance may have changed between the requests.
        let passing = instance_count.saturating_sub(warning + critical + drained);
        let instances = Counts { passing, warning, critical, drained, doubted: 0 };
        Service { name, status: instances.health(!vacant_roles.is_empty()), instances, vacant_roles, nodes }
    };
    Ok((all.into_iter().map(service).collect(), response.headers))
}

async fn failing_checks(agent: &Agent, http: &HttpFlags) -> anyhow::Result<Vec<Check>> {
    let mut checks = Vec::new();
    for state in ["critical", "warning"] {
        let query = Query::of("/v1/health/state", state).pair("filter", &format!("Type != {MAINTENANCE}"));
        checks.extend(agent.get::<Vec<Check>>(query.read(http).as_str()).await?);
    }
    Ok(checks)
}

fn word(health: Health) -> String {
    format!("{health:?}").to_lowercase()
}

/// A line such as `3 services: 1 down, 2 passing`. The services are sorted by their state.
fn totals(services: &[Service]) -> String {
    let groups = services.chunk_by(|one, other| one.status == other.status);
    let parts: Vec<String> = groups.map(|group| format!("{} {}", group.len(), word(group[0].status))).collect();
    match services {
        [] => "No services\n".into(),
        [only] => format!("1 service: {}\n", word(only.status)),
        _ => format!("{} services: {}\n", services.len(), parts.join(", ")),
    }
}

impl Report {
    /// The tables that have rows, each followed by an empty line.
    fn tables(&self) -> String {
        let service_row = |service: &Service| {
            // Scripts rely on these columns, so doubted instances appear only in the table of hints.
            let Counts { passing, warning, critical, drained, doubted: _ } = service.instances;
            let counts = [passing, warning, critical, drained].map(|count| count.to_string());
            [one_line(&service.name), word(service.status)].into_iter().chain(counts).collect()
        };
        let check_row = |check: &Check| {
            let instance = if check.service_id.is_empty() { "(all)" } else { &check.service_id };
            let output = format!("{:.OUTPUT_CHARACTERS$}", check.output.trim().lines().next().unwrap_or_default());
            [&check.node, instance, &check.name, &check.status, &output].map(one_line)
        };

        let mut text = String::new();
        if !self.services.is_empty() {
            let header = ["Service", "Status", "Passing", "Warning", "Critical", "Drained"];
            text += &(aligned(&header, self.services.iter().map(service_row)) + "\n");
        }
        text += &self.role_table();
        if !self.failing_checks.is_empty() {
            let header = ["Node", "Instance", "Check", "Status", "Output"];
            let rows = || self.failing_checks.iter().map(check_row);
            let table = aligned(&header, rows().map(Vec::from));
            // Scripts always get one line for each check. IDs are never cut, because other commands need them.
            if io::stdout().is_terminal() && table.lines().any(|line| line.chars().count() > TABLE_CHARACTERS) {
                for [node, instance, name, status, output] in rows() {
                    text += &format!(
                        "{status}: {name}\n  Node      {node}\n  Instance  {instance}\n  Output    {output}\n\n"
                    );
                }
            } else {
                text += &(table + "\n");
            }
        }
        text + &self.hint_table()
    }

    /// The table of vacant roles, followed by an empty line; empty without any.
    fn role_table(&self) -> String {
        let mut rows = Vec::new();
        for service in &self.services {
            rows.extend(service.vacant_roles.iter().map(|role| vec![one_line(&service.name), one_line(role)]));
        }
        if rows.is_empty() {
            return String::new();
        }
        aligned(&["Service", "Role without a healthy instance"], rows) + "\n"
    }
}
