//! What the catalog has, in digests, and the changes that make it equal to Kubernetes. No I/O.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use lictor_doctor::kubernetes::READINESS;
use lictor_registry::model::Status;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::mapping::{
    instances::{self, Instance, Instances, Scope},
    rows::{CheckRow, ServiceRow, is_from_kubernetes},
};

/// An instance in a response. Only its digest stays in memory.
#[derive(Deserialize)]
#[serde(from = "ServiceRow")]
pub struct StoredRow {
    service: String,
    id: String,
    digest: u64,
    is_from_kubernetes: bool,
}

impl From<ServiceRow> for StoredRow {
    fn from(mut row: ServiceRow) -> Self {
        row.weights = row.registered_weights.take().unwrap_or(row.weights);
        Self {
            digest: digest(&row),
            is_from_kubernetes: is_from_kubernetes(&row.meta),
            service: row.service,
            id: row.id,
        }
    }
}

fn digest(row: &ServiceRow) -> u64 {
    let mut hasher = DefaultHasher::new();
    row.hash(&mut hasher);
    hasher.finish()
}

#[derive(Debug, PartialEq, Eq)]
struct StoredInstance {
    digest: u64,
    /// The checks of readiness, with their IDs. Others, such as those of drains, are left alone.
    checks: Vec<(String, Status)>,
}

impl StoredInstance {
    fn of(instance: &Instance) -> Self {
        Self { digest: digest(&instance.row), checks: vec![(instance.check_id.clone(), instance.status)] }
    }
}

#[derive(Debug)]
pub enum Change {
    Put(Box<Instance>),
    Remove { service: String, id: String },
}

impl Change {
    pub fn service(&self) -> &str {
        match self {
            Self::Put(instance) => &instance.row.service,
            Self::Remove { service, .. } => service,
        }
    }
}

/// By service and ID.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Stored(BTreeMap<String, BTreeMap<String, StoredInstance>>);

impl Stored {
    pub fn new(rows: Vec<StoredRow>, checks: Vec<CheckRow>) -> Self {
        let mut stored = Self::default();
        for row in rows.into_iter().filter(|row| row.is_from_kubernetes) {
            stored
                .0
                .entry(row.service)
                .or_default()
                .insert(row.id, StoredInstance { digest: row.digest, checks: Vec::new() });
        }
        for check in checks.into_iter().filter(|check| check.kind == READINESS) {
            if let Some(instance) = stored.0.get_mut(&check.service_name).and_then(|all| all.get_mut(&check.service_id))
            {
                instance.checks.push((check.id, Status::parse(&check.status).unwrap_or(Status::Critical)));
            }
        }
        stored
    }

    pub fn service_names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn instance_count(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// Whether a service has an instance from a namespace, with which the ID of its check begins.
    pub fn has_namespace(&self, service: &str, namespace: &str) -> bool {
        let mut checks = self.0.get(service).into_iter().flat_map(BTreeMap::values).flat_map(|stored| &stored.checks);
        checks.any(|(id, _)| id.split_once('/').is_some_and(|(own, _)| own == namespace))
    }

    fn get(&self, service: &str, id: &str) -> Option<&StoredInstance> {
        self.0.get(service)?.get(id)
    }

    /// The IDs that derive from an address. Merged Services may have several.
    fn ids_of(&self, service: &str, address: &str) -> Vec<String> {
        let Some(instances) = self.0.get(service) else { return Vec::new() };
        let first = instances::id(service, address);
        let following = instances.range(first.clone()..).map(|(id, _)| id);
        following.take_while(|id| id.starts_with(&first)).cloned().collect()
    }

    /// The changes after which the scope has exactly the wanted instances. Removals come last, so that no answer is empty in between.
    pub fn changes(&self, service: &str, scope: &Scope, wanted: Instances) -> Vec<Change> {
        let mut surplus: Vec<String> = match scope {
            Scope::All => self.0.get(service).into_iter().flat_map(BTreeMap::keys).cloned().collect(),
            Scope::Addresses(addresses) => addresses.iter().flat_map(|address| self.ids_of(service, address)).collect(),
        };
        surplus.retain(|id| !wanted.contains_key(id));

        let differs = |instance: &Instance| self.get(service, &instance.row.id) != Some(&StoredInstance::of(instance));
        let puts = wanted.into_values().filter(differs).map(|instance| Change::Put(instance.into()));
        puts.chain(surplus.into_iter().map(|id| Change::Remove { service: service.into(), id })).collect()
    }

    /// The operations of a change. They belong into one transaction, or an instance would be served before its check exists.
    pub fn operations(&self, change: &Change, node: &str) -> Vec<Value> {
        let Instance { status, check_id, row } = match change {
            Change::Put(instance) => &**instance,
            Change::Remove { service, id } => {
                return vec![
                    json!({"Service": {"Verb": "delete", "Node": node, "Service": {"ID": id, "Service": service}}}),
                ];
            }
        };

        let state = if *status == Status::Passing { "passing" } else { "failing" };
        let check = json!({
            "Node": node,
            "CheckID": check_id,
            "Name": "Kubernetes Readiness Check",
            "Type": READINESS,
            "ServiceID": row.id,
            "Status": status.as_str(),
            "Output": format!("Kubernetes health checks {state}"),
        });
        // The registry ignores a row that it has. Sending it anyway repairs one that somebody has removed.
        let mut operations = vec![
            json!({"Service": {"Verb": "set", "Node": node, "Service": row}}),
            json!({"Check": {"Verb": "set", "Check": check}}),
        ];

        // The ID of a check has the namespace, which changes if a pod of another one gets the address.
        let checks = self.get(&row.service, &row.id).into_iter().flat_map(|stored| &stored.checks);
        for (id, _) in checks.filter(|(id, _)| !id.eq_ignore_ascii_case(check_id)) {
            operations.push(json!({"Check": {"Verb": "delete", "Check": {"Node": node, "CheckID": id}}}));
        }
        operations
    }

    /// Records a change that the catalog has accepted.
    pub fn apply(&mut self, change: &Change) {
        let instances = self.0.entry(change.service().into()).or_default();
        match change {
            Change::Put(instance) => instances.insert(instance.row.id.clone(), StoredInstance::of(instance)),
            Change::Remove { id, .. } => instances.remove(id),
        };
        if instances.is_empty() {
            self.0.remove(change.service());
        }
    }
}
