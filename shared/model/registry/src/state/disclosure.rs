//! What a sidecar's host and an archive may hold. Whole states are filtered here. Changes and parts lose only check
//! definitions here: their secrets are removed where their rows are made (`access::commands`, `queries`, `parts`).
//!
//! `tables` defines which tables they get. Of these, a host gets no secrets of tokens and queries, and only the
//! definitions of its own checks: they may contain credentials. An archive gets no secrets of tokens.

use std::sync::Arc;

use super::{AccessRow, Change, Instance, Part, Record, Row, State, StateWithKeys, Table, tables::Sidecars};
use crate::{
    command::{OperationResult, Outcome, Written},
    model::{Check, Key},
};

impl AccessRow {
    /// The row as sidecars get it; `None` if they do not.
    pub fn for_sidecars(&self) -> Option<Self> {
        match self {
            Self::Token(token) => Some(Self::Token(token.without_secret())),
            Self::TokenGone(_)
            | Self::Policy(_)
            | Self::PolicyGone(_)
            | Self::Role(_)
            | Self::RoleGone(_)
            | Self::Bootstrapped(_) => Some(self.clone()),
            Self::AuthMethod(_)
            | Self::AuthMethodGone(_)
            | Self::BindingRule(_)
            | Self::BindingRuleGone(_)
            | Self::Servers(_) => None,
        }
    }
}

/// Whether a check has a definition that the host of `node` must not get. No host has the empty name.
fn is_private(check: &Check, node: &Key) -> bool {
    check.runs.is_some() && check.node.key() != *node
}

fn check_for(check: &Arc<Check>, node: &Key) -> Arc<Check> {
    if is_private(check, node) { Arc::new(Check { runs: None, ..Check::clone(check) }) } else { check.clone() }
}

impl StateWithKeys {
    /// The records for an archive.
    pub fn saved_records(&self) -> impl Iterator<Item = Record> {
        self.records_of(Table::is_archived).filter_map(|record| match record {
            Record::Access(row) => row.without_secret().map(Record::Access),
            Record::Consul(foreign) if foreign.may_have_secrets() => None,
            other => Some(other),
        })
    }
}

impl State {
    /// The records for the host of `node`, or without any check definitions if `node` is empty.
    pub fn records_for<'a>(&'a self, node: &'a Key) -> impl Iterator<Item = Record> + 'a {
        self.records_of(|table| !matches!(table.sidecars(), Sidecars::None)).filter_map(|record| match record {
            Record::Check(check) => Some(Record::Check(check_for(&check, node))),
            Record::Query(query) => Some(Record::Query(query.without_secret())),
            Record::Access(row) => row.for_sidecars().map(Record::Access),
            Record::Node(..)
            | Record::Service(_)
            | Record::ServiceIndex(..)
            | Record::Coordinate(_)
            | Record::Autopilot(_)
            | Record::Mesh(_)
            | Record::Indexes(_)
            | Record::Lineage(_) => Some(record),
            Record::Key(_)
            | Record::KeyGone(..)
            | Record::LockDelay(..)
            | Record::Session(_)
            | Record::CoordinationIndexes(_)
            | Record::Consul(_)
            | Record::Level(_)
            | Record::Restoring(..)
            | Record::Staged(_)
            | Record::LastWrite(_)
            | Record::WritesForgotten(_)
            | Record::TimelineHead(_)
            | Record::Timeline(_)
            | Record::Purge(..)
            | Record::Drain(_)
            | Record::Host(_)
            | Record::Revocation(_)
            | Record::CaKey(_)
            | Record::Series(..) => None,
        })
    }

    /// The checks whose own host gets more than the others, by node.
    pub fn private_checks(&self) -> impl Iterator<Item = &Arc<Check>> {
        self.checks.iter().filter(|check| check.runs.is_some())
    }
}

impl Written {
    /// The result for another node: a transaction returns its checks without their definitions.
    #[must_use]
    pub fn for_any_host(mut self) -> Self {
        if let Outcome::Committed(results) = &mut self.outcome {
            for result in results {
                if let OperationResult::Check(check) = result {
                    check.runs = None;
                }
            }
        }
        self
    }
}

impl Change {
    /// The nodes whose hosts get more of this change than the others.
    pub fn private_nodes(&self) -> impl Iterator<Item = Key> {
        self.rows.iter().filter_map(|row| match row {
            Row::Check(check) => check.runs.as_ref().map(|_| check.node.key()),
            _ => None,
        })
    }

    /// The change for the host of `node`, or without any check definitions if `node` is empty.
    pub fn for_host(&self, node: &Key) -> Self {
        let row =
            |row: &Row| if let Row::Check(check) = row { Row::Check(check_for(check, node)) } else { row.clone() };
        Self { position: self.position, rows: self.rows.iter().map(row).collect() }
    }
}

impl Part {
    /// The part for the host of `node`, or without any check definitions if `node` is empty. A host reads its
    /// definitions from its node's part.
    #[must_use]
    pub fn for_host(mut self, node: &Key) -> Self {
        match &mut self {
            Self::Service(part) => {
                let any_host = Key::default();
                let private = |instance: &&mut Arc<Instance>| instance.checks.iter().any(|c| is_private(c, &any_host));
                for instance in part.instances.iter_mut().filter(private) {
                    let checks = instance.checks.iter().map(|check| check_for(check, &any_host)).collect();
                    *instance = Arc::new(Instance { checks, ..Instance::clone(instance) });
                }
            }
            Self::Node(part) => part.checks.iter_mut().for_each(|check| *check = check_for(check, node)),
            Self::Proxies(_) | Self::Common(_) => {}
        }
        self
    }
}
