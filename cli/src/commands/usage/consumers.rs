//! `lictor consumers`: the consumers of a service, unused services, and missing names.

use std::{io, process::ExitCode};

use clap::{ArgGroup, Args, builder::NonEmptyStringValueParser};
use lictor_api_client::{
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
use lictor_usage::{
    Coverage,
    consumers::{Consumer, Consumers, Missing, Unused},
};
use serde_json::Value;

use super::{get, rate, silent_agents, some};

const EXAMPLES: &str = "\
Agents report every few seconds. Lookups are remembered for a week, in memory only.

Examples:
  Who uses a service:
    lictor consumers db
  Services that nobody has asked for today:
    lictor consumers -unused -since=24h
  Names that clients ask for in vain:
    lictor consumers -missing";

/// Flags of `consumers`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES, group = ArgGroup::new("question").required(true))]
pub struct ConsumersFlags {
    /// The name of a service
    #[arg(group = "question", value_parser = NonEmptyStringValueParser::new())]
    service: Option<String>,
    /// List the services without lookups
    #[arg(long, group = "question")]
    unused: bool,
    /// List the names that are looked up and do not exist
    #[arg(long, group = "question")]
    missing: bool,
    /// Only lookups within this time count [default: a week for -unused, 1h for -missing]
    #[arg(long, value_name = "DURATION", conflicts_with = "service")]
    since: Option<String>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// A table and its remarks.
struct Listing {
    header: &'static [&'static str],
    rows: Vec<Vec<String>>,
    /// The sentence for a list without rows.
    if_empty: String,
    remark: Option<String>,
    coverage: Coverage,
}

/// Prints a table, and on standard error how complete it is.
///
/// # Errors
/// The request fails, or `out` cannot be written to.
pub async fn run(flags: ConsumersFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = match &flags.service {
        Some(service) => Query::of("/v1/lictor/usage/consumers", service),
        None if flags.missing => Query::new("/v1/lictor/usage/missing"),
        None if flags.unused => Query::new("/v1/lictor/usage/unused"),
        None => anyhow::bail!("Name a service, or give -unused or -missing"),
    };
    let agent = target::agent(&flags.http)?;
    let query = query.maybe("since", flags.since.as_deref()).in_datacenter(&flags.http);
    if flags.format.is_json() {
        write!(out, "{}", format::json(&get::<Value>(&agent, &query).await?)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let Listing { header, rows, if_empty, remark, coverage } = match &flags.service {
        Some(service) => consumers(service, get(&agent, &query).await?),
        None if flags.missing => missing(get(&agent, &query).await?),
        None => unused(get(&agent, &query).await?),
    };
    if rows.is_empty() {
        warn(&one_line(&if_empty));
    } else {
        write!(out, "{}", aligned(header, rows.iter().map(|row| row.iter().map(|field| one_line(field)).collect())))?;
    }
    let since = format!("Lookups are known since {} ({})", coverage.since, relative(&coverage.since));
    [remark, Some(since), silent_agents(&coverage)]
        .into_iter()
        .flatten()
        .for_each(|sentence| warn(&one_line(&sentence)));
    Ok(ExitCode::SUCCESS)
}

fn consumers(service: &str, Consumers { coverage, exists, consumers }: Consumers) -> Listing {
    let row = |own: Consumer| {
        let interface = format!("{}{}", own.interface.as_str(), if own.follows_all { " (all services)" } else { "" });
        let token = own.accessor_id.map(|accessor| format!("{accessor} {}", own.description).trim_end().to_owned());
        let services = if own.services.is_empty() { "-".into() } else { some(&own.services, own.services.len()) };
        let token = token.unwrap_or("-".into());
        vec![own.node, services, interface, rate(own.rate), own.watches.to_string(), relative(&own.last_use), token]
    };
    Listing {
        header: &["Node", "Services there", "Interface", "Per second", "Watches", "Last use", "Token"],
        rows: consumers.into_iter().map(row).collect(),
        if_empty: format!("No lookup of {service:?} is known"),
        remark: (!exists).then(|| format!("No service {service:?} is registered")),
        coverage,
    }
}

fn unused(Unused { coverage, services }: Unused) -> Listing {
    let last = |last: Option<String>| last.map_or("none known".into(), |last| relative(&last));
    let proxies = coverage.proxies_of_all;
    Listing {
        header: &["Service", "Instances", "Last use"],
        rows: services
            .into_iter()
            .map(|own| vec![own.service, own.instances.to_string(), last(own.last_use)])
            .collect(),
        if_empty: "All services are looked up".into(),
        remark: (proxies > 0)
            .then(|| format!("Hosts with a proxy that follows all services, and may use any: {proxies}")),
        coverage,
    }
}

fn missing(Missing { coverage, total, names }: Missing) -> Listing {
    let remark = (total > names.len()).then(|| format!("These are the busiest of {total} names"));
    let rows = names.into_iter().map(|own| {
        let interfaces: Vec<_> = own.interfaces.iter().map(|interface| interface.as_str()).collect();
        let nodes = some(&own.nodes, own.hosts);
        let similar = own.similar.unwrap_or("-".into());
        vec![own.name, similar, interfaces.join(", "), rate(own.rate), relative(&own.last_use), nodes]
    });
    Listing {
        header: &["Name", "Similar", "Interfaces", "Per second", "Last use", "Asked by"],
        rows: rows.collect(),
        if_empty: "No lookup of a missing name is known".into(),
        remark,
        coverage,
    }
}
