//! Writes the differences between the inventory and the catalog, and finds those that others have caused.
//!
//! After an error the outcome of a write is unknown, so the caller begins with a new writer.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use anyhow::{Context, bail};
use hyper::StatusCode;
use lictor_api_client::client::{Agent, ClientError};
use lictor_registry::{lineage::Lineage, model::Index};
use serde_json::Value;
use tokio::time::Instant;

use super::{
    Catalog,
    lock::Session,
    node, owners,
    stored::{Change, Stored},
};
use crate::{
    mapping::{
        instances::{Instance, Instances, Scope},
        rows::NAMESPACE_KEY,
    },
    source::inventory::Inventory,
};

/// A transaction is sent when it reaches either size. Agents accept 128 operations and 512 KiB by default.
const BATCH_OPERATIONS: usize = 120;
const BATCH_BYTES: usize = 256 << 10;
/// The pause between two audits grows with the instances, so that their cost per second does not.
const AUDIT_PAUSE_PER_INSTANCE: Duration = Duration::from_millis(10);
const MIN_AUDIT_PAUSE: Duration = Duration::from_secs(5);

pub struct Writer<'a> {
    catalog: &'a Catalog,
    session: &'a Session,
    cluster_id: &'a str,
    inventory: &'a RefCell<Inventory>,
    stored: Stored,
    /// The node's index when `stored` was read; `None` after a write.
    stored_index: Option<u64>,
    /// Without its index, so it changes only with an election or a restore.
    lineage: Option<Lineage>,
    next_audit: Instant,
    /// Why the catalog refuses instances of a service. Each audit tries them again.
    pub refusals: BTreeMap<String, String>,
}

impl<'a> Writer<'a> {
    /// Makes the catalog equal to the inventory.
    pub async fn start(
        catalog: &'a Catalog,
        session: &'a Session,
        cluster_id: &'a str,
        inventory: &'a RefCell<Inventory>,
    ) -> anyhow::Result<Self> {
        let mut writer = Self {
            catalog,
            session,
            cluster_id,
            inventory,
            stored: Stored::default(),
            stored_index: None,
            lineage: None,
            next_audit: Instant::now(),
            refusals: BTreeMap::new(),
        };
        writer.audit_if_due().await?;
        Ok(writer)
    }

    pub fn instance_count(&self) -> usize {
        self.stored.instance_count()
    }

    /// Writes what has changed in Kubernetes.
    pub async fn write_changes(&mut self) -> anyhow::Result<()> {
        let scopes = self.inventory.borrow_mut().take_changes();
        self.write(scopes).await
    }

    /// Repairs the catalog: at once after a restore, and otherwise from time to time.
    pub async fn audit_if_due(&mut self) -> anyhow::Result<()> {
        let lineage =
            self.catalog.agent()?.get("/v1/status/cluster").await.context("cannot read the servers' lineage")?;
        let lineage = Some(Lineage { index: Index(0), ..lineage });
        if lineage != self.lineage {
            self.lineage = lineage;
            self.stored_index = None;
        } else if Instant::now() < self.next_audit {
            return Ok(());
        }

        // A registration without `SkipNodeUpdate` clears the node's metadata.
        let node = node::read(self.catalog).await?.context("the node is gone, or the token may not read it")?;
        node.mark(self.catalog, self.session, self.cluster_id).await?;

        let mut services: Vec<_> = self.refusals.keys().cloned().collect();
        let index = node.content_index;
        if index.is_none() || index != self.stored_index {
            self.stored = node::read_instances(self.catalog).await.context("cannot read the instances")?;
            self.stored_index = index;
            services.extend(self.stored.service_names().chain(self.inventory.borrow().service_names()).cloned());
        }
        self.write(services.into_iter().map(|service| (service, Scope::All)).collect()).await?;

        let pause = AUDIT_PAUSE_PER_INSTANCE.mul_f64(self.instance_count() as f64);
        self.next_audit = Instant::now() + pause.max(MIN_AUDIT_PAUSE);
        Ok(())
    }

    async fn write(&mut self, scopes: BTreeMap<String, Scope>) -> anyhow::Result<()> {
        let mut batch = Batch::default();
        let mut agent = None;
        for (service, scope) in scopes {
            if matches!(scope, Scope::All) {
                self.refusals.remove(&service);
            }
            let wanted = self.permitted_instances(&service, &scope, &mut agent).await?;
            for change in self.stored.changes(&service, &scope, wanted) {
                batch.push(self.stored.operations(&change, &self.catalog.node), change);
                if batch.operations >= BATCH_OPERATIONS || batch.bytes >= BATCH_BYTES {
                    self.send(std::mem::take(&mut batch)).await?;
                }
            }
        }
        self.send(batch).await
    }

    /// The wanted instances, without those of a namespace that would join a service of others. Whoever has instances keeps
    /// them, so a host that registers the name later removes no pod. All reads of one pass share `agent`.
    async fn permitted_instances(
        &mut self,
        service: &str,
        scope: &Scope,
        agent: &mut Option<Agent>,
    ) -> anyhow::Result<Instances> {
        let mut wanted = self.inventory.borrow().instances(service, scope);
        let Some(namespace) = self.inventory.borrow().untrusted_owner(service) else { return Ok(wanted) };
        let is_its_own = |instance: &Instance| instance.row.meta.get(NAMESPACE_KEY) == Some(&namespace);
        if self.stored.has_namespace(service, &namespace) || !wanted.values().any(is_its_own) {
            return Ok(wanted);
        }

        let agent = match agent {
            Some(agent) => agent,
            None => agent.insert(self.catalog.agent()?),
        };
        if let Some(reason) = owners::refusal(agent, &self.catalog.node, service, &namespace).await? {
            self.refusals.insert(service.into(), reason);
            wanted.retain(|_, instance| !is_its_own(instance));
        }
        Ok(wanted)
    }

    /// Writes all changes of a batch that the catalog accepts.
    async fn send(&mut self, batch: Batch) -> anyhow::Result<()> {
        let mut parts = vec![batch.changes];
        while let Some(mut part) = parts.pop() {
            if part.is_empty() {
                continue;
            }
            match self.execute(&part).await? {
                Outcome::Committed => {
                    self.stored_index = None;
                    part.iter().for_each(|(_, change)| self.stored.apply(change));
                }
                Outcome::Refused(reasons) => {
                    for (position, reason) in reasons.into_iter().rev() {
                        self.refusals.insert(part.remove(position).1.service().into(), reason);
                    }
                    parts.push(part);
                }
                Outcome::NeedsSplit => parts.extend([part.split_off(part.len() / 2), part]),
            }
        }
        Ok(())
    }

    async fn execute(&self, changes: &[(Vec<Value>, Change)]) -> anyhow::Result<Outcome> {
        let mut operations = vec![self.session.fence(self.catalog)];
        // The change that each operation belongs to.
        let mut positions = vec![None];
        for (position, (own, _)) in changes.iter().enumerate() {
            operations.extend_from_slice(own);
            positions.resize(operations.len(), Some(position));
        }

        let errors = match self.catalog.execute(&operations).await {
            Ok(transaction) => transaction.errors.unwrap_or_default(),
            Err(error) if !is_about_content(&error) => return Err(error.context("cannot write instances")),
            Err(_) if changes.len() > 1 => return Ok(Outcome::NeedsSplit),
            Err(error) => return Ok(Outcome::Refused([(0, error.to_string())].into())),
        };

        let mut reasons = BTreeMap::new();
        for error in errors {
            let Some(Some(position)) = positions.get(error.op_index) else {
                bail!("cannot write instances: {}", error.what)
            };
            reasons.entry(*position).or_insert(error.what);
        }
        Ok(if reasons.is_empty() { Outcome::Committed } else { Outcome::Refused(reasons) })
    }
}

#[derive(Default)]
struct Batch {
    changes: Vec<(Vec<Value>, Change)>,
    operations: usize,
    bytes: usize,
}

impl Batch {
    fn push(&mut self, operations: Vec<Value>, change: Change) {
        self.operations += operations.len();
        self.bytes += operations.iter().map(|operation| operation.to_string().len()).sum::<usize>();
        self.changes.push((operations, change));
    }
}

enum Outcome {
    Committed,
    /// Nothing was written, because of the changes at these positions.
    Refused(BTreeMap<usize, String>),
    /// Nothing was written, and the response names no operation.
    NeedsSplit,
}

fn is_about_content(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(ClientError::Status { status: StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE, .. })
    )
}
