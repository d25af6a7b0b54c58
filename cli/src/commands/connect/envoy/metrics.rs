//! The tags of Envoy's metrics, and where it sends them. The names of the tags are Consul's, because dashboards select by them.

use std::{collections::BTreeMap, env};

use anyhow::{Context, bail};
use serde_json::{Value, json};

use super::bootstrap::{Bootstrap, socket_address, tcp_address, typed};

/// The parts of the name of an upstream's cluster, with the tag for each.
const CLUSTER_PARTS: [(&str, &str); 5] = [
    ("consul.destination.service", ".+"),
    ("consul.destination.namespace", "default"),
    ("consul.destination.datacenter", "[^.]+"),
    ("consul.destination.routing_type", "internal|query"),
    ("consul.destination.trust_domain", "[^.]+"),
];
/// The same for the metrics of its port.
const LISTENER_PARTS: [(&str, &str); 4] = [
    ("consul.upstream.service", ".+"),
    ("consul.upstream.namespace", "default"),
    ("consul.upstream.partition", "default"),
    ("consul.upstream.datacenter", "[^.]+"),
];

/// The bootstrap's `stats_config`.
pub fn tags(bootstrap: &Bootstrap) -> anyhow::Result<Value> {
    if let Some(given) = bootstrap.objects("envoy_stats_config_json")?.pop() {
        return Ok(given);
    }

    let mut fixed = BTreeMap::from([
        ("local_cluster", bootstrap.service.as_str()),
        ("consul.source.service", &bootstrap.service),
        ("consul.source.namespace", "default"),
        ("consul.source.partition", "default"),
        ("consul.source.datacenter", &bootstrap.datacenter),
    ]);
    let given = match bootstrap.config.get("envoy_stats_tags") {
        None | Some(Value::Null) => &[],
        Some(Value::Array(tags)) => tags.as_slice(),
        Some(single) => std::slice::from_ref(single),
    };
    for tag in given {
        let tag = tag.as_str().with_context(|| format!("envoy_stats_tags has {tag} (give NAME=VALUE)"))?;
        fixed.extend([tag.split_once('=').unwrap_or((tag, "1"))]);
    }

    let extracted = extractors(r"cluster\.", &CLUSTER_PARTS, r"consul\.").chain(extractors(
        r"tcp\.upstream\.",
        &LISTENER_PARTS,
        "",
    ));
    // Envoy refuses a name that occurs twice.
    let extracted = extracted.filter(|(name, _)| !fixed.contains_key(name));
    let mut tags: Vec<_> = extracted.map(|(name, regex)| json!({"tag_name": name, "regex": regex})).collect();
    tags.extend(fixed.iter().map(|(name, value)| json!({"tag_name": name, "fixed_value": value})));
    Ok(json!({"stats_tags": tags, "use_all_default_tags": true}))
}

/// An expression for each part. Envoy removes its first group from the name of a metric, and the second one is the value.
fn extractors(
    start: &'static str,
    parts: &'static [(&str, &str)],
    end: &'static str,
) -> impl Iterator<Item = (&'static str, String)> {
    parts.iter().map(move |(name, _)| {
        let group = |(own, pattern): &(&str, &str)| {
            if own == name { format!(r"({pattern})\.") } else { format!(r"(?:{pattern})\.") }
        };
        (*name, format!("^{start}({}{end})", String::from_iter(parts.iter().map(group))))
    })
}

/// The bootstrap's `stats_sinks`.
pub fn sinks(bootstrap: &Bootstrap) -> anyhow::Result<Vec<Value>> {
    let mut sinks = bootstrap.objects("envoy_extra_stats_sinks_json")?;
    for (key, name, message) in
        [("envoy_statsd_url", "statsd", "StatsdSink"), ("envoy_dogstatsd_url", "dog_statsd", "DogStatsdSink")]
    {
        let Some(url) = bootstrap.text(key)? else { continue };
        let url = expand(url);
        let address = match url.split_once("://") {
            Some(("udp", address)) => tcp_address(socket_address(key, address)?),
            Some(("unix", path)) => json!({"pipe": {"path": path}}),
            _ => bail!("{key} is {url:?} (give udp://IP:PORT or unix://PATH)"),
        };
        let sink = typed(&format!("envoy.config.metrics.v3.{message}"), json!({"address": address}));
        sinks.push(json!({"name": format!("envoy.stat_sinks.{name}"), "typed_config": sink}));
    }
    Ok(sinks)
}

/// As in Consul, the whole address may be `$VARIABLE`, and a part of it `${HOST_IP}`.
fn expand(url: &str) -> String {
    match url.strip_prefix('$') {
        Some(name) => env::var(name).unwrap_or_default(),
        None => url.replace("${HOST_IP}", &env::var("HOST_IP").unwrap_or_default()),
    }
}
