//! Instances in other datacenters.
//!
//! While a stream needs a service of another datacenter, one task follows it with consecutive blocking queries. When the
//! datacenter cannot be reached, its last instances stay.

use std::{
    collections::HashMap,
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use lictor_acl::Credential;
use lictor_backend::{Backend, Fetch};
use lictor_base::{query::encode, tasks::Tasks};
use lictor_catalog::{
    model::{Check, Index, Meta, Node, Service, Status, Weights},
    state::Instance,
};
use serde::Deserialize;
use tokio::{sync::watch, time::sleep};
use tracing::debug;

/// Duration of a blocking query, and the additional time for its response.
const WAIT: Duration = Duration::from_secs(60);
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// Pause after a query, and the longest one while queries fail.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The largest response, in bytes.
const MAX_BYTES: usize = 16 << 20;
/// The most services that one stream follows, and that all streams of an agent follow.
pub(super) const MAX_OF_STREAM: usize = 1024;
pub(super) const MAX_OF_AGENT: usize = 8192;

/// A service of another datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RemoteName {
    pub service: String,
    pub datacenter: String,
}

/// The instances of a remote service.
#[derive(Clone, Debug, Default)]
pub(super) struct RemoteInstances {
    /// Grows with each change; 0: not known yet.
    pub index: Index,
    pub instances: Arc<[Instance]>,
}

/// The services that are followed, each with the token of a caller.
#[derive(Clone, Default)]
pub(crate) struct RemoteServices {
    followed: Arc<Mutex<Followed>>,
}

type Followed = HashMap<(RemoteName, String), Arc<watch::Sender<RemoteInstances>>>;

impl RemoteServices {
    /// Follows a service until the receiver is dropped. `None` if the agent has reached [`MAX_OF_AGENT`].
    pub(super) fn follow(
        &self,
        name: RemoteName,
        token: &Credential,
        backend: &Arc<dyn Backend>,
        tasks: &Tasks,
    ) -> Option<watch::Receiver<RemoteInstances>> {
        let key = (name.clone(), token.expose().to_owned());
        let mut followed = lock(&self.followed);
        if let Some(sender) = followed.get(&key) {
            return Some(sender.subscribe());
        }
        if followed.len() >= MAX_OF_AGENT {
            return None;
        }
        let (sender, receiver) = watch::channel(RemoteInstances::default());
        let sender = Arc::new(sender);
        followed.insert(key.clone(), sender.clone());
        let (backend, token, stopping, all) = (backend.clone(), token.clone(), tasks.stopping(), self.followed.clone());
        tasks.spawn_short(async move {
            let following = follow(&name, &token, &*backend, &sender);
            tokio::pin!(following);
            loop {
                tokio::select! {
                    () = sender.closed() => {
                        let mut followed = lock(&all);
                        // Another stream may have come in the meantime.
                        if sender.receiver_count() == 0 {
                            followed.remove(&key);
                            return;
                        }
                    }
                    () = stopping.cancelled() => return,
                    _ = &mut following => return,
                }
            }
        });
        Some(receiver)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code panics between two related changes, so a poisoned lock still protects consistent data.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn follow(
    name: &RemoteName,
    token: &Credential,
    backend: &dyn Backend,
    sender: &watch::Sender<RemoteInstances>,
) -> Infallible {
    let (mut index, mut pause) = (0, PAUSE_MIN);
    loop {
        match read(name, token, backend, index).await {
            Ok((new_index, instances)) => {
                // Also for the same index: the datacenter may have another history now. Streams send only what differs.
                sender.send_modify(|kept| {
                    *kept = RemoteInstances { index: Index(kept.index.0 + 1), instances: instances.into() };
                });
                (index, pause) = (new_index, PAUSE_MIN);
            }
            Err(reason) => {
                debug!(service = name.service, datacenter = name.datacenter, reason, "remote service cannot be read");
                (index, pause) = (0, (pause * 2).min(PAUSE_MAX));
            }
        }
        sleep(pause).await;
    }
}

async fn read(
    name: &RemoteName,
    token: &Credential,
    backend: &dyn Backend,
    index: u64,
) -> Result<(u64, Vec<Instance>), String> {
    let path = format!("/v1/health/service/{}", encode(&name.service));
    let wait = WAIT.as_secs();
    let fetch = Fetch {
        method: "GET".to_owned(),
        path_and_query: format!("{path}?stale&dc={}&index={index}&wait={wait}s", encode(&name.datacenter)),
        any_server: true,
        limit: WAIT + WAIT / 16 + ANSWER_LIMIT,
        datacenter: name.datacenter.clone(),
        token: token.clone(),
        ..Fetch::default()
    };
    let fetched = backend.fetch(fetch).await.map_err(|error| error.to_string())?;
    let index = fetched.headers.get("x-consul-index").and_then(|index| index.to_str().ok()?.parse().ok());
    let status = fetched.status;
    let body = fetched.whole(MAX_BYTES).await.map_err(|error| error.to_string())?;
    if status != 200 {
        return Err(String::from_utf8_lossy(&body).into_owned());
    }
    let rows: Vec<Row> = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
    Ok((index.unwrap_or(0), rows.into_iter().map(Instance::from).collect()))
}

/// A row of the response: what endpoints are made of.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Row {
    node: NodeRow,
    service: ServiceRow,
    #[serde(default)]
    checks: Vec<CheckRow>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeRow {
    node: String,
    address: String,
    meta: Option<Meta>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceRow {
    #[serde(rename = "ID")]
    id: String,
    service: String,
    address: String,
    port: u16,
    tags: Option<Vec<String>>,
    meta: Option<Meta>,
    weights: Option<WeightsRow>,
    #[serde(default)]
    modify_index: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WeightsRow {
    passing: u32,
    warning: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CheckRow {
    status: String,
    #[serde(default, rename = "Type")]
    kind: String,
}

impl From<Row> for Instance {
    fn from(row: Row) -> Self {
        let Row { node, service, checks } = row;
        let check = |check: CheckRow| {
            let status = Status::parse(&check.status).unwrap_or_default();
            Arc::new(Check { status, kind: check.kind.into(), ..Check::default() })
        };
        let weights = service.weights.map(|weights| Weights { passing: weights.passing, warning: weights.warning });
        let service = Service {
            node: node.node.as_str().into(),
            id: service.id.into(),
            name: service.service.into(),
            tags: service.tags.unwrap_or_default().into_iter().map(Into::into).collect(),
            address: service.address.into(),
            port: service.port,
            meta: service.meta.unwrap_or_default(),
            weights: weights.unwrap_or_default(),
            modify_index: Index(service.modify_index),
            ..Service::default()
        };
        let node = Node {
            name: node.node.into(),
            address: node.address.into(),
            meta: node.meta.unwrap_or_default(),
            ..Node::default()
        };
        Self { node: Arc::new(node), service: Arc::new(service), checks: checks.into_iter().map(check).collect() }
    }
}
