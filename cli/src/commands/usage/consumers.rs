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
    consumers::{Consumer, Consumers, Missing, ProxyTraffic, Unused},
};
use serde_json::Value;

use super::{abbreviated_list, get, rate, silent_agents};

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
    /// The same as SERVICE
    #[arg(long = "service", value_name = "NAME", group = "question", conflicts_with = "since")]
    service_flag: Option<String>,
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
pub async fn run(flags: ConsumersFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let service = flags.service.as_ref().or(flags.service_flag.as_ref());
    let query = match service {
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

    let mut proxies = Vec::new();
    let Listing { header, rows, if_empty, remark, coverage } = match service {
        Some(service) => {
            let found: Consumers = get(&agent, &query).await?;
            proxies.extend(found.proxies.iter().map(proxy_row));
            consumers(service, found)
        }
        None if flags.missing => missing(get(&agent, &query).await?),
        None => unused(get(&agent, &query).await?),
    };
    if rows.is_empty() {
        warn(&one_line(&if_empty));
    } else {
        write!(out, "{}", aligned(header, rows.iter().map(|row| row.iter().map(|field| one_line(field)).collect())))?;
    }
    if !proxies.is_empty() {
        write!(out, "\n{}", aligned(&["Proxy on", "Requests/s", "Errors/s", "Mean latency"], proxies.into_iter()))?;
    }

    let since = format!("Lookups are known since {} ({})", coverage.since, relative(&coverage.since));
    [remark, Some(since), silent_agents(&coverage)].into_iter().flatten().for_each(|message| warn(&one_line(&message)));
    Ok(ExitCode::SUCCESS)
}

fn consumers(service: &str, Consumers { coverage, exists, consumers, .. }: Consumers) -> Listing {
    let row = |entry: Consumer| {
        let interface =
            format!("{}{}", entry.interface.as_str(), if entry.follows_all { " (all services)" } else { "" });
        let token = entry.accessor_id.map(|accessor| format!("{accessor} {}", entry.description).trim_end().to_owned());
        let services = if entry.services.is_empty() {
            "-".into()
        } else {
            abbreviated_list(&entry.services, entry.services.len())
        };
        let token = token.unwrap_or("-".into());
        vec![
            entry.node,
            services,
            interface,
            rate(entry.rate),
            entry.watches.to_string(),
            relative(&entry.last_use),
            token,
        ]
    };
    Listing {
        header: &["Node", "Services there", "Interface", "Per second", "Watches", "Last use", "Token"],
        rows: consumers.into_iter().map(row).collect(),
        if_empty: format!("No lookup of {service:?} is known"),
        remark: (!exists).then(|| format!("No service {service:?} is registered")),
        coverage,
    }
}

fn proxy_row(ProxyTraffic { node, traffic }: &ProxyTraffic) -> Vec<String> {
    vec![one_line(node), rate(traffic.requests), rate(traffic.errors), format!("{:.1} ms", traffic.latency_ms)]
}

fn unused(Unused { coverage, services }: Unused) -> Listing {
    let last = |last: Option<String>| last.map_or("none known".into(), |last| relative(&last));
    let proxies = coverage.proxies_of_all;
    Listing {
        header: &["Service", "Instances", "Last use"],
        rows: services
            .into_iter()
            .map(|entry| vec![entry.service, entry.instances.to_string(), last(entry.last_use)])
            .collect(),
        if_empty: "All services are looked up".into(),
        remark: (proxies > 0)
            .then(|| format!("Hosts with a proxy that follows all services, and may use any: {proxies}")),
        coverage,
    }
}

fn missing(Missing { coverage, total, names }: Missing) -> Listing {
    let remark = (total > names.len()).then(|| format!("These are the busiest of {total} names"));
    let rows = names.into_iter().map(|entry| {
        let interfaces: Vec<_> = entry.interfaces.iter().map(|interface| interface.as_str()).collect();
        let nodes = abbreviated_list(&entry.nodes, entry.hosts);
        let similar = entry.similar.unwrap_or("-".into());
        vec![entry.name, similar, interfaces.join(", "), rate(entry.rate), relative(&entry.last_use), nodes]
    });
    Listing {
        header: &["Name", "Similar", "Interfaces", "Per second", "Last use", "Asked by"],
        rows: rows.collect(),
        if_empty: "No lookup of a missing name is known".into(),
        remark,
        coverage,
    }
}
