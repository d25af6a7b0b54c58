//! Writes nodes, services and checks. A service is written together with its checks, so that it is never found without
//! them.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use lictor_api_client::query::Query;
use lictor_base::path_names::fits_in_path;
use lictor_registry::model::MIRRORED_SERF_HEALTH;
use serde_json::{Map, Value, json};

use super::{
    MEMBER_CHECK,
    fields::{self, Layout, Target},
    node_of,
};
use crate::{
    domain::{Batch, Change, UnwrittenItem},
    item::Item,
    registry::{Registry, refusal},
    side::Side,
};

/// The number of nodes that are written at the same time.
const CONCURRENT_NODES: usize = 64;

/// Writes the changes of a batch. Returns the refused ones.
///
/// # Errors
/// The registry is unavailable.
pub(super) async fn write(batch: &Batch<'_>, target: Target) -> anyhow::Result<Vec<UnwrittenItem>> {
    let mut by_node: BTreeMap<&str, Vec<Change<'_>>> = BTreeMap::new();
    for change in batch.changes {
        by_node.entry(node_of(change.name)).or_default().push(*change);
    }
    let nodes: Vec<_> = by_node.into_iter().map(|(node, changes)| write_node(batch, target, node, changes)).collect();
    let refused: Vec<Vec<UnwrittenItem>> = stream::iter(nodes).buffer_unordered(CONCURRENT_NODES).try_collect().await?;
    Ok(refused.into_iter().flatten().collect())
}

async fn write_node(
    batch: &Batch<'_>,
    target: Target,
    node: &str,
    changes: Vec<Change<'_>>,
) -> anyhow::Result<Vec<UnwrittenItem>> {
    let mut refused = Vec::new();
    for request in requests(batch, target, node, &changes) {
        let reason = match request.write {
            Write::Postponed => None,
            Write::RemoveNode => match remove_node(batch.target(), &unescaped(node)).await? {
                None => continue,
                reason => reason,
            },
            Write::Put(path, body) => match batch.target().put(Query::new(path), &body).await {
                Ok(_) => continue,
                Err(error) => match refusal(&error) {
                    Some(reason) => Some(reason),
                    None => return Err(error.into()),
                },
            },
        };
        refused.extend(request.names.into_iter().map(|name| UnwrittenItem { name, reason: reason.clone() }));
    }
    Ok(refused)
}

/// Removes a node with everything on it, unless it has changed since it was last read: an agent may just have joined with
/// this name. Returns the reason if the node stays.
async fn remove_node(target: &Registry, name: &str) -> anyhow::Result<Option<String>> {
    let (row, checks) = read_node(target, name).await?;
    let Some(index) = row["ModifyIndex"].as_u64() else { return Ok(None) };
    if checks.iter().any(|check| check["CheckID"] == MEMBER_CHECK) {
        return Ok(Some("an agent has joined with the name of this node".into()));
    }

    let node = json!({"Node": name, "ModifyIndex": index});
    let removed = target.transact(&[json!({"Node": {"Verb": "delete-cas", "Node": node}})]).await?;
    Ok(removed.failure().map(Into::into))
}

/// The row of a node, or null, and its checks.
async fn read_node(registry: &Registry, name: &str) -> anyhow::Result<(Value, Vec<Value>)> {
    if fits_in_path(name) {
        let mut entry: Value = registry.read(Query::of("/v1/catalog/node", name)).await?.unwrap_or_default();
        let checks = registry.read(Query::of("/v1/health/node", name)).await?.unwrap_or_default();
        return Ok((entry.get_mut("Node").map_or_default(Value::take), checks));
    }

    let is_own = |row: &Value| row["Node"] == name;
    let nodes = registry.rows(Query::new("/v1/catalog/nodes")).await?;
    let mut checks = registry.rows(Query::new("/v1/health/state/any")).await?;
    checks.retain(is_own);
    Ok((nodes.into_iter().find(is_own).unwrap_or_default(), checks))
}

/// A request that writes some items.
#[derive(Debug, PartialEq)]
struct Request {
    write: Write,
    names: Vec<String>,
}

#[derive(Debug, PartialEq)]
enum Write {
    /// Send this body to this path.
    Put(&'static str, Value),
    /// Remove the node with everything on it.
    RemoveNode,
    /// The items cannot be written now.
    Postponed,
}

const REGISTER: &str = "/v1/catalog/register";
const DEREGISTER: &str = "/v1/catalog/deregister";

/// The requests for the changes of one node, in order.
fn requests(batch: &Batch<'_>, target: Target, node: &str, changes: &[Change<'_>]) -> Vec<Request> {
    let (put, deleted): (Vec<Change<'_>>, Vec<Change<'_>>) = changes.iter().partition(|change| change.wanted.is_some());
    let mut requests = deregistrations(batch, node, &deleted);

    let home = &batch.seen[batch.to.other()];
    let Some(row) = home.get(node) else { return requests };
    let mut fields = fields::NODE.written(row, batch.seen[batch.to].get(node), target);
    let meta = fields.remove("Meta");
    let mut base = Value::Object(fields);
    base["Node"] = unescaped(node).into();
    base["NodeMeta"] = meta.into();

    let (mut checks, others): (Vec<Change<'_>>, Vec<Change<'_>>) =
        put.into_iter().partition(|change| kind_and_id(change.name).0 == "check");
    for change in others {
        let (kind, id) = kind_and_id(change.name);
        let own_checks: Vec<Change<'_>> = checks.extract_if(.., |check| service_of(check) == id).collect();
        let mut body = base.clone();
        let kept = if is_renamed(&change) { unchanged_checks(batch, node, id, changes) } else { Vec::new() };
        body["Checks"] = own_checks.iter().chain(&kept).map(|change| check(change, target)).collect();
        if kind == "service" {
            body["SkipNodeUpdate"] = true.into();
            body["Service"] = service(&change, id, target);
        }
        requests.push(Request::new(Write::Put(REGISTER, body), std::iter::once(change).chain(own_checks)));
    }

    if !checks.is_empty() {
        let mut body = base;
        body["SkipNodeUpdate"] = true.into();
        body["Checks"] = checks.iter().map(|change| check(change, target)).collect();
        requests.push(Request::new(Write::Put(REGISTER, body), checks));
    }
    requests
}

/// Whether an instance gets another service name. Lictor then removes the checks that the request does not have.
fn is_renamed(change: &Change<'_>) -> bool {
    let name = |item: &Item| item.fields().remove("Service");
    change.wanted.zip(change.present).is_some_and(|(wanted, present)| name(wanted) != name(present))
}

/// The checks that an instance has in both registries, and that are not among the changes.
fn unchanged_checks<'a>(batch: &Batch<'a>, node: &str, id: &str, changes: &[Change<'_>]) -> Vec<Change<'a>> {
    let prefix = format!("{node}/check/");
    let of_node = batch.seen[batch.to].range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
    let unchanged = of_node.filter(|(name, _)| !changes.iter().any(|change| change.name == *name));
    let checks = unchanged.map(|(name, item)| Change { name, wanted: Some(item), present: Some(item), locks: false });
    checks.filter(|check| service_of(check) == id).collect()
}

fn deregistrations(batch: &Batch<'_>, node: &str, deleted: &[Change<'_>]) -> Vec<Request> {
    let name = unescaped(node);
    let deletes_node = deleted.iter().any(|change| change.name == node);
    if deletes_node {
        let prefix = format!("{node}/");
        let present = batch.seen[batch.to].range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
        let remaining = present.filter(|(name, _)| !deleted.iter().any(|change| change.name == *name)).count();
        if remaining == 0 {
            return vec![Request::new(Write::RemoveNode, deleted.iter().copied())];
        }
    }

    let request = |change: &Change<'_>| {
        let body = match kind_and_id(change.name) {
            ("service", id) => json!({"Node": name, "ServiceID": id}),
            ("check", MEMBER_CHECK) => json!({"Node": name, "CheckID": MIRRORED_SERF_HEALTH}),
            ("check", id) => json!({"Node": name, "CheckID": id}),
            // Other items are still registered on the node.
            _ => return Request::new(Write::Postponed, [*change]),
        };
        Request::new(Write::Put(DEREGISTER, body), [*change])
    };
    deleted.iter().map(request).collect()
}

impl Request {
    fn new<'a>(write: Write, changes: impl IntoIterator<Item = Change<'a>>) -> Self {
        Self { write, names: changes.into_iter().map(|change| change.name.into()).collect() }
    }
}

/// The kind and ID in an item's name; empty for a node.
fn kind_and_id(name: &str) -> (&str, &str) {
    let rest = name.split_once('/').map_or("", |(_, rest)| rest);
    rest.split_once('/').unwrap_or_default()
}

/// The ID of a check's service; empty for a check of the node.
fn service_of(check: &Change<'_>) -> String {
    let service = check.wanted.and_then(|item| item.fields().remove("ServiceID"));
    service.and_then(|id| id.as_str().map(str::to_owned)).unwrap_or_default()
}

fn row(layout: &Layout, change: &Change<'_>, target: Target) -> Map<String, Value> {
    change.wanted.map_or_default(|wanted| layout.written(wanted, change.present, target))
}

fn service(change: &Change<'_>, id: &str, target: Target) -> Value {
    let mut fields = row(&fields::SERVICE, change, target);
    fields.insert("ID".into(), id.into());
    if let Some(Value::Object(weights)) = fields.get_mut("Weights") {
        // An unset weight is 0 for Consul, and 1 for some versions if it is absent.
        weights.entry("Warning").or_insert_with(|| 0.into());
    }

    // For a Consul without named ports, `Port` stands for the default one.
    if fields.contains_key("Ports")
        && let Some(number) = fields.remove("Port")
        && let Some(Value::Array(ports)) = fields.get_mut("Ports")
    {
        let default = ports.iter().position(|port| port["Default"] == true).unwrap_or(0);
        if let Some(Value::Object(port)) = ports.get_mut(default) {
            port.insert("Port".into(), number);
        }
    }
    Value::Object(fields)
}

fn check(change: &Change<'_>, target: Target) -> Value {
    let mut fields = row(&fields::CHECK, change, target);
    if let Some(Value::Object(definition)) = fields.get_mut("Definition")
        && definition.contains_key("H2PING")
    {
        // Responses omit it if it is false, but Lictor's default is true.
        definition.entry("H2PingUseTLS").or_insert(Value::Bool(false));
    }

    let is_copy = change.wanted.is_some_and(|item| item.handle.is_empty());
    let id = match kind_and_id(change.name).1 {
        // Consul has only a copy, so the host is a member that Lictor has lost with its data. The leader must watch it again:
        // otherwise a host that never returns would stay healthy in both registries.
        MEMBER_CHECK if is_copy && target.side == Side::Lictor => MEMBER_CHECK,
        MEMBER_CHECK => MIRRORED_SERF_HEALTH,
        id => id,
    };
    fields.insert("CheckID".into(), id.into());
    Value::Object(fields)
}

/// The name of a node from the first part of an item's name.
pub(super) fn unescaped(node: &str) -> String {
    node.replace("%2F", "/").replace("%25", "%")
}
