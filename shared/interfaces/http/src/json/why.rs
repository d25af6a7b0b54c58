//! The explanation of a DNS answer in words: each reason with its remedy.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use lictor_agentless::{PING_CHECK, PROBE_KEY};
use lictor_base::{
    duration,
    text::shell_word,
    time::{Time, moment},
};
use lictor_doctor::kubernetes::{CLUSTER_META, READINESS, silent_sync};
use lictor_reads::{
    Candidate, ServiceSettings, Standing, ViewFault,
    explanation::{Explanation, Finding},
};
use lictor_registry::{
    model::{AGENTLESS_NODE, Check, Key, Node, SERF_HEALTH, Service, Status},
    state::{Hint, Instance, PREFER, Vicinity, WHEN_UNHEALTHY},
    view::{Age, Contact},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::handlers::agentless::AgentlessCheckRow;

/// What the agent knows besides the facts from DNS.
pub struct AgentFacts<'a> {
    pub node: &'a Node,
    pub instances: Vec<LocalInstance>,
    /// The checks that no agent runs.
    pub idle_checks: Vec<AgentlessCheckRow>,
    /// The nodes whose agents do not report to the leader, or whose sync is silent.
    pub silent_nodes: BTreeSet<String>,
    pub contact: Contact,
    pub has_dns_port: bool,
    pub has_zone: bool,
}

/// An instance of the service that is registered at this agent.
pub struct LocalInstance {
    pub service: Arc<Service>,
    /// Why the servers refuse its registration, if they do.
    pub rejection: Option<String>,
}

/// Why a name has an answer at this agent, or not.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Why", rename_all = "PascalCase")]
pub struct WhyRow {
    /// The DNS name.
    pub name: String,
    /// Empty unless the name is that of a service.
    pub service: String,
    /// The node of the agent that answers.
    pub agent: String,
    /// Whether DNS returns records that the caller may read.
    pub has_answer: bool,
    /// The response code, such as `NXDOMAIN`; empty if no query was made, or the caller may not know it.
    pub code: String,
    pub known_leader: bool,
    /// The age of the agent's copy.
    pub last_contact_ms: u64,
    /// What concerns the name as a whole.
    pub findings: Vec<Reason>,
    /// Existing names that an unknown one may mean.
    pub similar: Vec<String>,
    pub instances: Vec<InstanceReasons>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "WhyInstance", rename_all = "PascalCase")]
pub struct InstanceReasons {
    pub node: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub address: String,
    pub port: u16,
    /// Whether DNS selects it. A response that is limited in size has a random part of these.
    pub served: bool,
    /// Its weight in SRV records.
    pub weight: u32,
    pub reasons: Vec<Reason>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "WhyReason", rename_all = "PascalCase")]
pub struct Reason {
    /// A word for scripts, such as `check`, `drain` or `dns-token`.
    pub kind: String,
    pub summary: String,
    /// Of a check.
    pub output: String,
    /// Since when a check has its status, if that is known.
    pub since: Option<String>,
    /// Empty if nothing needs to be done.
    pub remedy: String,
}

fn reason(kind: &str, summary: impl Into<String>, remedy: impl Into<String>) -> Reason {
    Reason { kind: kind.into(), summary: summary.into(), remedy: remedy.into(), ..Reason::default() }
}

const SERVERS: &str = "Look at the servers: lictor members";
const DNS_TOKEN: &str = "Give this agent a token for DNS that may read services and nodes (acl.tokens.dns)";
const PROXY_TOKEN: &str =
    "If the proxy should call it, set service_proxy.token to a token that may read the service and its nodes";

impl WhyRow {
    pub fn new(facts: Explanation, agent: &AgentFacts<'_>) -> Self {
        let blocks = |finding: &Finding| matches!(finding, Finding::View(fault) if *fault != ViewFault::Withheld);
        let can_serve = agent.has_dns_port && !facts.findings.iter().any(blocks);
        let rows = facts.instances.iter().map(|candidate @ Candidate { instance, standing }| InstanceReasons {
            served: can_serve && standing.is_served(),
            weight: candidate.weight(),
            reasons: reasons(instance, *standing, &facts),
            ..InstanceReasons::of(&instance.node, &instance.service, facts.port.as_deref())
        });
        let mut instances: Vec<_> = rows.collect();
        add_idle_checks(&mut instances, &agent.idle_checks);
        for (row, Candidate { instance, .. }) in instances.iter_mut().zip(&facts.instances) {
            if agent.silent_nodes.contains(&row.node) {
                row.reasons.push(silence_reason(&instance.node));
            }
        }
        let lacks_catalog = facts
            .findings
            .iter()
            .any(|own| matches!(own, Finding::View(ViewFault::Unfilled) | Finding::Unavailable(_)));
        for LocalInstance { service, rejection } in &agent.instances {
            add_local_instance(&mut instances, agent.node, service, rejection.as_deref(), lacks_catalog);
        }
        let findings =
            facts.findings.iter().map(|finding| describe(finding, &facts)).chain(remarks(&facts, agent)).collect();
        Self {
            name: facts.name,
            service: facts.service.into(),
            agent: agent.node.name.to_string(),
            has_answer: facts.has_answer && agent.has_dns_port,
            code: facts.code.into(),
            known_leader: agent.contact.known_leader,
            last_contact_ms: agent.contact.age.reported_ms(),
            findings,
            similar: facts.similar,
            instances,
        }
    }
}

impl InstanceReasons {
    /// An instance that is not served, without reasons.
    fn of(node: &Node, service: &Service, port: Option<&str>) -> Self {
        let address = if service.address.is_empty() { &node.address } else { &service.address }.to_string();
        Self {
            node: node.name.to_string(),
            id: service.id.to_string(),
            address,
            port: service.port_named(port).unwrap_or(service.port),
            served: false,
            weight: 0,
            reasons: Vec::new(),
        }
    }
}

fn add_idle_checks(instances: &mut [InstanceReasons], checks: &[AgentlessCheckRow]) {
    let mut by_subject: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for check in checks {
        by_subject.entry((Key::new(&check.node), Key::new(&check.service_id))).or_default().push(check);
    }
    for instance in instances {
        let subjects = ["", &instance.id].map(|id| (Key::new(&instance.node), Key::new(id)));
        for check in subjects.iter().filter_map(|subject| by_subject.get(subject)).flatten() {
            let AgentlessCheckRow { check_id, problem, .. } = check;
            let summary = if check_id == PROBE_KEY {
                format!("Nothing probes its node: {problem}")
            } else if check.runners.is_empty() {
                format!("No agent runs its check {check_id:?}, so its status stays: {problem}")
            } else {
                format!("The status of its check {check_id:?} may be outdated: {problem}")
            };
            instance.reasons.push(reason("unchecked", summary, &check.remedy));
        }
    }
}

fn silence_reason(node: &Node) -> Reason {
    if let Some(cluster) = node.meta.get(CLUSTER_META) {
        let symptom = silent_sync(cluster, &node.name);
        return reason("silent", symptom.summary, symptom.remedy);
    }
    let remedy = format!("Check that {} reaches the servers' RPC port, and has a token for its node", node.name);
    reason("silent", "Its agent does not report to the leader, so its status may be outdated", remedy)
}

fn describe_age(age: Age) -> String {
    match age {
        Age::Known(age) => format!("{} old", duration::show(Duration::from_secs(age.as_secs()))),
        Age::Assumed(_) | Age::Unknown => "of unknown age".into(),
    }
}

/// Adds what this agent knows about an instance registered here.
fn add_local_instance(
    instances: &mut Vec<InstanceReasons>,
    node: &Node,
    service: &Service,
    rejection: Option<&str>,
    lacks_catalog: bool,
) {
    let refused = rejection.map(|why| {
        reason(
            "refused",
            format!("The servers refuse its registration: {why}"),
            "Remove that cause; the agent keeps trying",
        )
    });
    let is_same = |row: &&mut InstanceReasons| {
        Key::compare(&row.node, &node.name).then(Key::compare(&row.id, &service.id)).is_eq()
    };
    if let Some(row) = instances.iter_mut().find(is_same) {
        return row.reasons.extend(refused);
    }
    let elsewhere = if lacks_catalog { "which cannot read the catalog" } else { "and not yet at the servers" };
    let unsent = || reason("unsent", format!("It is registered at this agent, {elsewhere}"), SERVERS);
    instances.push(InstanceReasons {
        reasons: vec![refused.unwrap_or_else(unsent)],
        ..InstanceReasons::of(node, service, None)
    });
}

/// Why DNS selects or skips an instance, apart from its checks.
fn selection_reason(instance: &Instance, standing: Standing, facts: &Explanation) -> Option<Reason> {
    let service = &instance.service;
    let listed = |names: Vec<&str>| if names.is_empty() { "none".into() } else { names.join(", ") };
    match standing {
        Standing::Hidden => {
            Some(reason("dns-token", "The agent's token for DNS may not read this service or its node", DNS_TOKEN))
        }
        Standing::LacksTag => {
            let tag = facts.tag.as_deref().unwrap_or_default();
            if instance.checks.iter().filter_map(|check| check.tag.as_ref()).any(|own| own.is(tag)) {
                // The reason about that check says more.
                return None;
            }
            let tags = listed(service.tags.iter().map(AsRef::as_ref).collect());
            Some(reason(
                "tag",
                format!("It lacks the tag {tag:?} (its tags: {tags})"),
                "Ask without the tag, or register it with that tag",
            ))
        }
        Standing::LacksPort => {
            let port = facts.port.as_deref().unwrap_or_default();
            let ports = listed(service.ports.iter().map(|own| &*own.name).collect());
            Some(reason(
                "port",
                format!("It has no port named {port:?} (its named ports: {ports})"),
                "Ask for another port, or register it with that one",
            ))
        }
        Standing::InvalidAddress => {
            let summary = format!("Its address {:?} is neither an IP address nor a host name", instance.address());
            Some(reason("address", summary, "Register it with a valid address"))
        }
        Standing::Distant => {
            let near =
                if facts.policies.prefer == Some(Vicinity::Node) { "on this node" } else { "in this agent's zone" };
            Some(reason(
                "distant",
                format!("Enough instances {near} are healthy, and the service prefers them ({PREFER})"),
                "",
            ))
        }
        Standing::LastResort => Some(reason(
            "last-resort",
            format!("No instance is healthy, so it is served nevertheless ({WHEN_UNHEALTHY})"),
            "",
        )),
        Standing::Protected => Some(reason(
            "protected",
            "Many nodes have vanished together, so it is served nevertheless (protection)",
            "",
        )),
        Standing::Served | Standing::Unhealthy | Standing::Filtered => None,
    }
}

/// How gossip contradicts the servers about an instance.
fn hint_reason(instance: &Instance, standing: Standing) -> Option<Reason> {
    let node = &instance.node.name;
    let (fact, remedy) = match instance.hint? {
        Hint::HostGone => (
            "Its host has failed or left, or is not at its address",
            format!("Start the agent on {node}, or repair its network"),
        ),
        Hint::Reported => (
            "Its agent reports it as critical or deregistered",
            format!("On {node}: lictor why {}", shell_word(&instance.service.name)),
        ),
        Hint::Reachable => {
            let summary = "The servers have its host as failed, but this agent still reaches it (gossip)";
            return Some(reason("reachable", summary, ""));
        }
        Hint::Role => {
            let summary = "Its roles are those that its host reports, which the servers have not confirmed (gossip)";
            return Some(reason("hint", summary, ""));
        }
    };
    let exception = if standing.is_served() { ". It is served because no other instance would remain" } else { "" };
    Some(reason("hint", format!("{fact}, which the servers have not confirmed (gossip){exception}"), remedy))
}

fn reasons(instance: &Instance, standing: Standing, facts: &Explanation) -> Vec<Reason> {
    let service = &instance.service;
    let selection = selection_reason(instance, standing, facts);
    let failing = instance.checks.iter().filter(|check| check.status != Status::Passing);
    let weight = service.drain_weight.map(|weight| {
        let summary = match service.weights.passing {
            registered if registered == weight => format!("A drain holds its weight at {weight}"),
            registered => format!("A drain has changed its weight from {registered} to {weight}"),
        };
        reason("weight", summary, undrain(facts))
    });
    let metadata = ServiceSettings::invalid(&service.meta).map(|invalid| {
        reason("proxy-metadata", format!("Its metadata {invalid} has no effect"), format!("Use {}", invalid.expected))
    });
    let tags = instance.checks.iter().filter_map(|check| tag_reason(check, service));
    let checks = failing.map(|check| check_reason(check, instance, facts)).chain(tags);
    selection.into_iter().chain(hint_reason(instance, standing)).chain(checks).chain(weight).chain(metadata).collect()
}

/// The flags that select the service in another command.
fn selector_flags(facts: &Explanation) -> String {
    let datacenter = facts.datacenter.as_ref().map_or_default(|name| format!(" -datacenter={}", shell_word(name)));
    format!("-service={}{datacenter}", shell_word(&facts.service))
}

/// Only the servers know the selectors of a drain.
fn undrain(facts: &Explanation) -> String {
    format!("`lictor drain -list {0}` shows the drains. To end them all: lictor undrain {0}", selector_flags(facts))
}

fn check_reason(check: &Check, instance: &Instance, facts: &Explanation) -> Reason {
    let is_of_cluster = instance.node.name.as_str() == AGENTLESS_NODE;
    let node = if is_of_cluster { instance.address() } else { &instance.node.name };
    let agent = if is_of_cluster { "an agent with agentless.registrations" } else { node };
    let name = name_of(check);
    let of = if check.service_id.is_empty() { "Its node's" } else { "Its" };
    let notes = &check.notes;
    let found = match check.status {
        _ if check.is_drain() => reason("drain", format!("It is drained: {notes}"), undrain(facts)),
        _ if check.is_maintenance() && check.service_id.is_empty() => reason(
            "maintenance",
            format!("Its node is in maintenance mode: {notes}"),
            format!("On {node}: lictor maint -disable"),
        ),
        _ if check.is_maintenance() => {
            let remedy = format!("On {agent}: lictor maint -disable -service={}", shell_word(&check.service_id));
            reason("maintenance", format!("It is in maintenance mode: {notes}"), remedy)
        }
        Status::Critical if check.id.as_str() == SERF_HEALTH => reason(
            "node",
            "The agent of its node does not respond",
            format!("Start the agent on {node}, or repair its network"),
        ),
        Status::Warning if !facts.only_passing => reason("warning", format!("{of} check {name:?} warns"), ""),
        Status::Warning => {
            let summary = format!("{of} check {name:?} warns, and this agent has dns_config.only_passing");
            reason("warning", summary, format!("On {node}, fix the cause, or correct the check"))
        }
        _ if check.id.as_str() == PING_CHECK => {
            let remedy = format!("If consul-esm runs, let {node} answer its pings. Otherwise, remove the check");
            reason("check", format!("{of} check {name:?} is critical"), remedy)
        }
        _ if check.kind == READINESS => reason(
            "check",
            "Kubernetes reports it as not ready",
            "Look at the pods of its Service: kubectl describe pods",
        ),
        _ if check.kind == "ttl" => {
            let remedy = format!(
                "Let the application on {node} report the check {:?} as passing, and in time",
                check.id.as_str()
            );
            reason("check", format!("{of} check {name:?} is critical"), remedy)
        }
        _ if check.output.is_empty()
            && !check.kind.is_empty()
            && (check.runs.is_some() || instance.node.is_external()) =>
        {
            let causes = "it may not have run yet, or not have reached its threshold";
            reason("check", format!("{of} check {name:?} is critical and has no output: {causes}"), "")
        }
        _ => reason(
            "check",
            format!("{of} check {name:?} is critical"),
            format!("On {node}, fix the cause, or correct the check"),
        ),
    };
    with_result(found, check)
}

/// What a check has decided about its tag, if it has one.
fn tag_reason(check: &Check, service: &Service) -> Option<Reason> {
    let tag = check.tag.as_ref()?;
    let verb = if service.tags.iter().any(|own| tag.is(own)) { "has" } else { "lacks" };
    let result = match tag.result {
        Some(Status::Passing) => "passes",
        Some(_) => "does not pass",
        None => "has not run yet",
    };
    let summary = format!("It {verb} the tag {:?}: its check {:?} {result}", tag.name.as_str(), name_of(check));
    Some(with_result(reason("tag", summary, ""), check))
}

fn name_of(check: &Check) -> &str {
    if check.name.is_empty() { &check.id } else { &check.name }
}

fn with_result(reason: Reason, check: &Check) -> Reason {
    Reason { output: check.output.to_string(), since: (check.since > Time(0)).then(|| moment(check.since)), ..reason }
}

fn describe(finding: &Finding, facts: &Explanation) -> Reason {
    let servers = format!("{SERVERS}{}", if facts.datacenter.is_some() { " -wan" } else { "" });
    let scope = if facts.sees_all { "" } else { " on the nodes that your token may read" };
    let forms = |domain: &str| {
        format!(
            "Use the name of a service, [TAG.]NAME.service.{0}, NAME.node.{0} or NAME.query.{0}",
            domain.trim_end_matches('.')
        )
    };
    match finding {
        Finding::InvalidName => {
            reason("name", "This is no DNS name", "Use labels of 1 to 63 characters, separated by dots")
        }
        Finding::Elsewhere(domain) => {
            reason("name", "The name is outside this agent's domain, so only its recursors can answer", forms(domain))
        }
        Finding::NoSuchForm(domain) => {
            reason("name", "The name refers to no service, node or prepared query", forms(domain))
        }
        Finding::UnspeakableName => reason(
            "name",
            "The service is registered, but its name is no single DNS label",
            "Register it under a name without dots, of up to 63 characters",
        ),
        Finding::View(ViewFault::Unfilled) => reason(
            "no-state",
            "This agent has not received the catalog yet",
            "Check that it reaches the servers (-retry-join)",
        ),
        Finding::View(ViewFault::AwaitsRestore) => reason(
            "no-state",
            "The servers have formed a new cluster, which answers no lookup before a restore",
            "Run `lictor snapshot restore`. To continue without the data, remove expected_cluster_id",
        ),
        Finding::View(ViewFault::TooOld) => {
            reason("too-old", "This agent's copy is older than discovery_max_stale, so it does not answer", servers)
        }
        Finding::View(ViewFault::Withheld) => reason(
            "withheld",
            "The servers do not send the catalog to this agent, so it asks them for every lookup",
            "Give it a token that may write its node (acl.tokens.agent)",
        ),
        Finding::UnknownDnsToken => reason(
            "dns-token",
            "The agent's token for DNS does not exist",
            format!("{DNS_TOKEN}. An invited host may have been removed, and needs `lictor invite -node=NAME`"),
        ),
        Finding::DnsTokenLacks(kind, name) => {
            reason("dns-token", format!("The agent's token for DNS may not read the {kind} {name:?}"), DNS_TOKEN)
        }
        Finding::UnknownProxyToken => reason("proxy-token", "The proxy's token does not exist", PROXY_TOKEN),
        Finding::ProxyTokenLacks(kind, name) => {
            reason("proxy-token", format!("The proxy's token may not read the {kind} {name:?}"), PROXY_TOKEN)
        }
        Finding::ForwardedPort(address) => {
            reason("proxy-forward", format!("The proxy forwards {address} to it"), "Check service_proxy.forward")
        }
        Finding::Unavailable(error) => {
            reason("unavailable", format!("This agent lacks the data, and cannot get it: {error}"), servers)
        }
        Finding::StaleCopy(datacenter, age) => {
            let summary =
                format!("No leader of {datacenter:?} updates this agent's copy, which is {}", describe_age(*age));
            reason("stale", summary, format!("{SERVERS} -wan"))
        }
        Finding::NoDatacenter(name) => {
            reason("datacenter", format!("No datacenter {name:?} is known"), "See: lictor catalog datacenters")
        }
        Finding::Unknown(kind @ "service", name) => reason(
            "unknown",
            format!("No {kind} {name:?} is registered{scope}"),
            format!(
                "`lictor history {}` shows whether it was removed. If its host should register it, run `lictor why` there. \
                 For a container or a pod: lictor doctor",
                selector_flags(facts)
            ),
        ),
        Finding::Unknown(kind, name) => reason("unknown", format!("There is no {kind} {name:?}"), "Check the name"),
        Finding::Query(service) => {
            let summary =
                format!("The prepared query selects among the instances of {service:?}, by its own conditions");
            reason("query", summary, format!("See: lictor why {}", shell_word(service)))
        }
        Finding::Mesh(service) => reason(
            "mesh",
            "The name asks for mesh proxies",
            format!("For the instances themselves: lictor why {}", shell_word(service)),
        ),
    }
}

/// Findings about the agent, the service's policies and the caller's token.
fn remarks(facts: &Explanation, agent: &AgentFacts<'_>) -> impl Iterator<Item = Reason> {
    let is_stale = !agent.contact.is_current() && !facts.findings.contains(&Finding::View(ViewFault::Unfilled));
    let stale = is_stale.then(|| {
        let age = describe_age(agent.contact.age);
        if agent.contact.lags() {
            return reason(
                "stale",
                format!("This agent lags behind the leader: its copy is {age}"),
                "Run lictor doctor",
            );
        }
        let remedy = format!("{SERVERS}. If they are alive, they may refuse this agent: run lictor doctor on a server");
        reason("stale", format!("No leader is known: this agent's copy is {age}"), remedy)
    });
    let no_port = (!agent.has_dns_port).then(|| reason("no-dns", "This agent has no DNS port", "Set ports.dns"));
    let invalid = facts.policies.invalid.as_ref().map(|(key, value)| {
        let values = if *key == PREFER { r#""zone" or "node""# } else { r#""all""# };
        reason("policy", format!("The metadata {key} = {value:?} has no effect"), format!("Use {values}"))
    });
    let lacks_zone = facts.policies.prefer == Some(Vicinity::Zone) && !agent.has_zone && facts.datacenter.is_none();
    let no_zone = lacks_zone.then(|| {
        reason("policy", "The service prefers its caller's zone, and this agent has none", "Set locality.zone")
    });
    let hidden = (!facts.sees_all && !facts.service.is_empty()).then(|| {
        reason(
            "rights",
            "Your token may not read all nodes, so instances on the others are left out here",
            "Use a token with node:read for all",
        )
    });
    [no_port, stale, invalid, no_zone, hidden].into_iter().flatten()
}
