//! `/v1/internal/ui/changes`: a stream of the latest changes, with one line of JSON for each update. The web UI
//! displays them and uses them to refresh its data.
//!
//! Nothing is queued for slow clients: each line describes the difference between the last snapshot sent and the
//! current one. Each line has the index, the leader and the age of the view. `Touched` lists the changed
//! tables, `Nodes` and `Services` the changed objects, and `Changes` the details. If there are more than
//! [`MAX_CHANGES`], `Touched` contains `all`. The first line also has `Indexes`, the index of each table: a response
//! with a lower index may be outdated. A node with a partial view does not have the changed objects: its lines have
//! `Partial`, and `all` after each change. While lines have `Outage`, `/v1/lictor/outage` has more.
//!
//! Lines without changes are sent every [`HEARTBEAT`], so that a client notices when the agent is gone, and when the
//! leader changes. A stream counts as a blocking query of the caller.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    StreamExt,
    future::{FutureExt, select_all},
    stream,
};
use lictor_acl::{AuthenticatedCaller, Level, Resource, Rights};
use lictor_backend::Backend;
use lictor_net::limits::Lease;
use lictor_registry::{
    model::{Check, Node, Service},
    state::{Difference, State, Topic},
    view::{Reader, TopicWatch},
};
use serde::Serialize;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Context, Failure,
    answer::{Answer, encode},
    handlers::{agent::diagnostics::until_revoked, outage},
    json::health::Condition,
    route::Request,
};

/// Limit on the changes of each type that a line describes individually.
const MAX_CHANGES: usize = 100;
/// Maximum time between two lines.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Interval at which to check for a change of the leader, which causes no notification.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum time between two lines. Changes during this time are combined.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The values of `Touched`. `access` is only sent to callers with `acl:read`.
const TABLES: [(&str, Topic); 5] = [
    ("nodes", Topic::Nodes),
    ("services", Topic::Services),
    ("checks", Topic::Checks),
    ("queries", Topic::Queries),
    (ACCESS, Topic::Access),
];
const ACCESS: &str = "access";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Line<'a> {
    index: u64,
    known_leader: bool,
    /// The leader's RPC address; empty if unknown.
    leader: &'a str,
    /// The age of the view, in milliseconds.
    last_contact: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    outage: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    indexes: BTreeMap<&'static str, u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    touched: Vec<&'static str>,
    #[serde(flatten)]
    reported: VisibleChanges<'a>,
}

/// The changes that the caller may see.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct VisibleChanges<'a> {
    /// The nodes with changes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    nodes: BTreeSet<&'a str>,
    /// The services with changes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    services: BTreeSet<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changes: Vec<ChangeRow<'a>>,
    /// Whether there are more changes than listed.
    #[serde(skip)]
    is_truncated: bool,
    /// The nodes whose services were already added.
    #[serde(skip)]
    expanded_nodes: BTreeSet<&'a str>,
}

/// One change. For a check, `was` and `is` are its statuses; for a node or an instance, `registered` or `changed`. They
/// are null before it was added or after it was removed.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ChangeRow<'a> {
    kind: &'static str,
    node: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    service: &'a str,
    #[serde(rename = "ServiceID", skip_serializing_if = "str::is_empty")]
    service_id: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    check: &'a str,
    was: Option<&'static str>,
    is: Option<&'static str>,
    /// Whether the check stands for a drain or maintenance mode.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    drained: bool,
}

/// Streams changes until the client disconnects, its token becomes invalid, or this node stops.
pub(crate) async fn changes(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request).map_err(|_| {
        Failure::BadRequest(
            "Changes are available for this agent's own datacenter only; use an agent in that datacenter".into(),
        )
    })?;
    let permit = context.connection_limiter.watch(request.peer)?;
    let memory = context.memory.handler(request.claimant, &request.target, true)?;

    let reads_access = request.caller.rights.allow(Resource::Acl, Level::Read, "");
    let tables: Vec<_> = TABLES.into_iter().filter(|(name, _)| reads_access || *name != ACCESS).collect();
    let feed = ChangeFeed {
        waiting: tables.iter().map(|(_, topic)| context.reader.wait_for(topic)).collect(),
        tables,
        _permit: permit,
        _memory: memory,
        before: context.reader.load_full(),
        leader: None,
        reader: context.reader.clone(),
        backend: context.backend.clone(),
        caller: request.caller.clone(),
        stopping: request.stopping.clone(),
        is_first: true,
    };

    let lines = stream::unfold(feed, |mut feed| async move {
        let stopping = feed.stopping.clone();
        let line = stopping.run_until_cancelled(feed.next()).await?;
        Some((line, feed))
    });
    Ok(Answer::stream(lines.take_until(until_revoked(context, request))))
}

struct ChangeFeed {
    reader: Reader,
    backend: Arc<dyn Backend>,
    /// The tables that the caller may see.
    tables: Vec<(&'static str, Topic)>,
    waiting: Vec<TopicWatch>,
    _permit: Lease,
    _memory: Lease,
    /// The last snapshot sent.
    before: Arc<State>,
    /// The last leader sent.
    leader: Option<String>,
    caller: Arc<AuthenticatedCaller>,
    stopping: CancellationToken,
    is_first: bool,
}

impl ChangeFeed {
    /// Returns the next line. The first one is returned immediately.
    async fn next(&mut self) -> Bytes {
        let is_first = std::mem::take(&mut self.is_first);
        // Subscribe before reading the state, so that no change is missed.
        let woken = select_all(self.waiting.iter().map(|waiting| waiting.next().boxed()));
        if !is_first && (self.has_unsent_changes() || self.wait_for_change(woken).await) {
            tokio::time::sleep(DEBOUNCE).await;
        }

        let after = self.reader.load_full();
        let before = std::mem::replace(&mut self.before, after.clone());
        let contact = self.backend.contact();
        self.leader = leader(&*self.backend);
        let mut touched = self.touched(&before, &after);
        let reported = match before.is_partial() || after.is_partial() {
            true => VisibleChanges { is_truncated: !touched.is_empty(), ..VisibleChanges::default() },
            false => VisibleChanges::between(&before, &after, &self.caller.rights),
        };
        if reported.is_truncated {
            touched.push("all");
        }

        let indexes = self.tables.iter().map(|(name, topic)| (*name, after.index_of(topic).0));
        let indexes: BTreeMap<_, _> = indexes.collect();
        let line = Line {
            index: indexes.values().copied().max().unwrap_or(1),
            known_leader: contact.known_leader,
            leader: self.leader.as_deref().unwrap_or_default(),
            last_contact: contact.age.reported_ms(),
            partial: after.is_partial(),
            outage: outage::is_ongoing(contact, &self.reader),
            indexes: if is_first { indexes } else { BTreeMap::new() },
            touched,
            reported,
        };
        [&encode(&line, false)[..], b"\n"].concat().into()
    }

    fn has_unsent_changes(&self) -> bool {
        !self.touched(&self.before, &self.reader.load()).is_empty()
    }

    /// Waits for a change, at most for the time between heartbeats. Ends early if the leader changes.
    async fn wait_for_change(&self, mut woken: impl Future + Unpin) -> bool {
        let until = Instant::now() + HEARTBEAT;
        loop {
            let next_poll = until.min(Instant::now() + LEADER_POLL_INTERVAL);
            if tokio::time::timeout_at(next_poll, &mut woken).await.is_ok() {
                return true;
            }
            if next_poll == until || leader(&*self.backend) != self.leader {
                return false;
            }
        }
    }

    fn touched(&self, before: &State, after: &State) -> Vec<&'static str> {
        let differs = |topic: &Topic| before.index_of(topic) != after.index_of(topic);
        self.tables.iter().filter(|(_, topic)| differs(topic)).map(|(name, _)| *name).collect()
    }
}

/// The current leader, if known.
fn leader(backend: &dyn Backend) -> Option<String> {
    backend.leader().filter(|_| backend.contact().known_leader)
}

/// Returns the first [`MAX_CHANGES`] rows, and sets `is_truncated` if there are more.
fn truncated<T>(rows: impl Iterator<Item = T>, is_truncated: &mut bool) -> impl Iterator<Item = T> {
    let fits = move |(count, _): &(usize, T)| {
        *is_truncated |= *count == MAX_CHANGES;
        *count < MAX_CHANGES
    };
    rows.enumerate().take_while(fits).map(|(_, row)| row)
}

impl<'a> VisibleChanges<'a> {
    /// Determines the differences. Changes that the caller may not see count towards
    /// the limit, too, which bounds the work.
    fn between(before: &'a State, after: &'a State, rights: &Rights) -> Self {
        let mut reported = Self::default();
        let mut is_truncated = false;
        let states = [before, after];
        truncated(after.changed_nodes(before), &mut is_truncated).for_each(|row| reported.node(row, states, rights));
        truncated(after.changed_services(before), &mut is_truncated).for_each(|row| reported.service(row, rights));
        truncated(after.changed_checks(before), &mut is_truncated).for_each(|row| reported.check(row, states, rights));
        reported.is_truncated |= is_truncated;
        reported
    }

    fn node(&mut self, row: Difference<'a, Node>, states: [&'a State; 2], rights: &Rights) {
        // This list also includes nodes on which only something else has changed.
        let is_same = row.before == row.after;
        let seen = row.filter(|node| !is_same && rights.allow(Resource::Node, Level::Read, &node.name));
        let Some(row) = seen else { return };
        let node = &*row.latest().name;
        self.nodes.insert(node);
        self.services_on(node, states, rights);
        let (was, is) = presence(&row);
        self.changes.push(ChangeRow {
            kind: "node",
            node,
            service: "",
            service_id: "",
            check: "",
            was,
            is,
            drained: false,
        });
    }

    fn service(&mut self, row: Difference<'a, Service>, rights: &Rights) {
        // The service may have had another name, which other callers may see.
        let Some(row) = row.filter(|service| rights.sees_instance(&service.node, &service.name)) else { return };
        let Service { node, name: service, id: service_id, .. } = row.latest();
        self.nodes.insert(node);
        self.services.extend(row.sides().map(|service| &*service.name));
        let (was, is) = presence(&row);
        self.changes.push(ChangeRow { kind: "service", node, service, service_id, check: "", was, is, drained: false });
    }

    fn check(&mut self, row: Difference<'a, Check>, states: [&'a State; 2], rights: &Rights) {
        let Some(row) = row.filter(|check| rights.sees_check(&check.node, &check.service_name)) else { return };
        let Check { node, service_name: service, service_id, name, .. } = row.latest();
        self.nodes.insert(node);
        for check in row.sides() {
            if check.service_name.is_empty() {
                self.services_on(node, states, rights);
            } else {
                self.services.insert(&check.service_name);
            }
        }
        let status = |check: &Check| check.status.as_str();
        let was = row.before.map(status);
        let is = row.after.map(status);
        // A new output alone is not reported as a change.
        if was != is {
            let drained = Condition::of_check(row.latest()) == Condition::Drained;
            self.changes.push(ChangeRow { kind: "check", node, service, service_id, check: name, was, is, drained });
        }
    }

    /// Adds all services on a node, because responses about them include the node's data. Runs once per
    /// node, for at most [`MAX_CHANGES`] services.
    fn services_on(&mut self, node: &'a str, states: [&'a State; 2], rights: &Rights) {
        if !self.expanded_nodes.insert(node) {
            return;
        }
        for services in states.map(|state| state.node_services(node)) {
            let names = truncated(services, &mut self.is_truncated)
                .filter(|service| rights.sees_instance(&service.node, &service.name));
            self.services.extend(names.map(|service| &*service.name));
        }
    }
}

fn presence<R>(row: &Difference<'_, R>) -> (Option<&'static str>, Option<&'static str>) {
    let is = if row.before.is_some() { "changed" } else { "registered" };
    (row.before.map(|_| "registered"), row.after.map(|_| is))
}
