//! Transactions: a list of operations that is executed completely or not at all.
//!
//! The operations run on a clone of the state, which costs a few reference counts. The clone replaces the state only if
//! all of them succeed. For a read-only transaction the clone is discarded, so no command is needed.

use std::sync::Arc;

use lictor_base::error_phrases::{LOCK_DELAY, LOCK_HELD, STALE_INDEX};

use super::{State, StateWithKeys, apply::Changes};
use crate::{
    command::{
        CatalogName, CatalogRow, Deregistration, KeyCommand, Operation, OperationError, OperationResult, Outcome,
        Refusal,
    },
    model::{Index, KeyValue},
};

/// Limit on the bytes of keys and values in a transaction's result, so that it fits into a message.
const MAX_RESULT_BYTES: usize = 8 << 20;
/// Size counted for each key in addition to its name and value.
const ROW_BYTES: usize = 64;

impl StateWithKeys {
    /// Returns the results of a read-only transaction.
    ///
    /// # Errors
    /// The errors of the operations. The state is not changed in any case.
    pub fn read_transaction(&self, operations: &[Operation]) -> Result<Vec<OperationResult>, Vec<OperationError>> {
        self.clone().operate_all(operations, &mut Changes::at(lictor_base::time::Time(0)))
    }
}

impl State {
    /// Executes all operations, or none.
    pub(super) fn transact(&mut self, operations: &[Operation], changes: &mut Changes) -> Outcome {
        let mut next = self.clone();
        let mut made = changes.part();
        match next.operate_all(operations, &mut made) {
            Ok(results) => {
                *self = next;
                changes.add(made);
                Outcome::Committed(results)
            }
            Err(errors) => Outcome::Aborted(errors),
        }
    }

    fn operate_all(
        &mut self,
        operations: &[Operation],
        changes: &mut Changes,
    ) -> Result<Vec<OperationResult>, Vec<OperationError>> {
        let mut results = Vec::new();
        let mut errors = Vec::new();
        let mut bytes = 0;
        for (place, operation) in (0..).zip(operations) {
            match self.operate(operation, changes) {
                Ok(found) => {
                    bytes += found.iter().map(weight).sum::<usize>();
                    if bytes <= MAX_RESULT_BYTES {
                        results.extend(found);
                        continue;
                    }
                    let reason = format!("the result of the transaction exceeds {MAX_RESULT_BYTES} bytes: read less");
                    errors.push(OperationError { place, reason });
                    break;
                }
                Err(reason) => errors.push(OperationError { place, reason }),
            }
        }
        if errors.is_empty() { Ok(results) } else { Err(errors) }
    }

    fn operate(&mut self, operation: &Operation, changes: &mut Changes) -> Result<Vec<OperationResult>, String> {
        match operation {
            Operation::Key(command) => self.operate_key(command, changes),
            Operation::GetKey(key) => Ok(vec![OperationResult::Key((*self.present(key)?).clone())]),
            Operation::GetKeyOrEmpty(key) => {
                let absent = || KeyValue { key: key.clone(), ..KeyValue::default() };
                let row = self.keys.rows.get(key).map_or_else(absent, |row| (*row).clone());
                Ok(vec![OperationResult::Key(row)])
            }
            Operation::GetTree(prefix) => Ok(self.get_tree(prefix)),
            Operation::CheckIndex(key, expected) => {
                let row = self.present(key).map_err(|reason| format!("failed to check index, {reason}"))?;
                let found = row.modify_index;
                if found != *expected {
                    return Err(format!(
                        "failed index check for key {key:?}, current modify index {found} != {expected}"
                    ));
                }
                Ok(vec![without_value(&row)])
            }
            Operation::CheckSession(key, session) => {
                let row = self.present(key).map_err(|reason| format!("failed to check session, {reason}"))?;
                if row.session.unwrap_or_default() != *session {
                    let holder = row.session.map(|id| id.to_string()).unwrap_or_default();
                    let wanted = if session.is_nil() { String::new() } else { session.to_string() };
                    return Err(format!(
                        "failed session check for key {key:?}, current session {holder:?} != {wanted:?}"
                    ));
                }
                Ok(vec![without_value(&row)])
            }
            Operation::CheckAbsent(key) if self.keys.rows.get(key).is_some() => Err(format!("key {key:?} exists")),
            Operation::CheckAbsent(_) => Ok(Vec::new()),
            Operation::Put(row, expected) => self.put_row(row, *expected, changes),
            Operation::Get(name) => {
                self.find(name).map(|found| vec![found]).ok_or_else(|| format!("{name} doesn't exist"))
            }
            Operation::Remove(name, expected) => {
                if let Some(found) = self.find(name) {
                    if expected.is_some_and(|expected| expected != modify_index(&found)) {
                        return Err(format!("failed to delete {name}, {STALE_INDEX}"));
                    }
                    self.deregister(&name.deregistration(), changes);
                }
                Ok(Vec::new())
            }
            Operation::DestroySession(id) => {
                self.end_session(*id, changes);
                Ok(Vec::new())
            }
        }
    }

    /// The keys with a prefix. Ends with the first key beyond the limit of a result, with which the transaction fails.
    fn get_tree(&self, prefix: &str) -> Vec<OperationResult> {
        let mut bytes = 0;
        let found = self.keys.rows.below(prefix).map(|row| OperationResult::Key((*row).clone()));
        let within_limit = found.take_while(|row| {
            let has_room = bytes <= MAX_RESULT_BYTES;
            bytes += weight(row);
            has_room
        });
        within_limit.collect()
    }

    fn present(&self, key: &str) -> Result<Arc<KeyValue>, String> {
        self.keys.rows.get(key).ok_or_else(|| format!("key {key:?} doesn't exist"))
    }

    fn operate_key(&mut self, command: &KeyCommand, changes: &mut Changes) -> Result<Vec<OperationResult>, String> {
        let (key, failure) = match command {
            KeyCommand::Set(entry) => (Some(&entry.key), String::new()),
            KeyCommand::Cas(entry, _) => {
                (Some(&entry.key), format!("failed to set key {:?}, {STALE_INDEX}", entry.key))
            }
            KeyCommand::Acquire(entry, _) if self.is_held_back(&entry.key, changes.time) => {
                return Err(format!("failed to lock key {:?} due to {LOCK_DELAY}", entry.key));
            }
            KeyCommand::Acquire(entry, _) => {
                (Some(&entry.key), format!("failed to lock key {:?}, lock is {LOCK_HELD}", entry.key))
            }
            KeyCommand::Release(entry, _) => {
                let reason = "lock isn't held, or is held by another session";
                (Some(&entry.key), format!("failed to unlock key {:?}, {reason}", entry.key))
            }
            KeyCommand::DeleteCas(key, _) => (None, format!("failed to delete key {key:?}, {STALE_INDEX}")),
            KeyCommand::Delete(_) | KeyCommand::DeleteTree(_) => (None, String::new()),
        };
        match self.write_key(command, changes) {
            Ok(true) => {
                Ok(key.and_then(|key| self.keys.rows.get(key)).map(|row| without_value(&row)).into_iter().collect())
            }
            Ok(false) => Err(failure),
            Err(refusal) => Err(refusal.to_string()),
        }
    }

    fn put_row(
        &mut self,
        row: &CatalogRow,
        expected: Option<Index>,
        changes: &mut Changes,
    ) -> Result<Vec<OperationResult>, String> {
        let name = row.name();
        let present = self.find(&name).map_or(Index(0), |found| modify_index(&found));
        if expected.is_some_and(|expected| expected != present) {
            return Err(format!("failed to set {name}, {STALE_INDEX}"));
        }
        if name.host().is_some_and(|node| self.node(node).is_none()) {
            return Err(Refusal::MissingNode.to_string());
        }
        self.register(&row.registration(), changes).map_err(|refusal| refusal.to_string())?;
        Ok(self.find(&name).into_iter().collect())
    }

    fn find(&self, name: &CatalogName) -> Option<OperationResult> {
        match name {
            CatalogName::Node(node) => self.node(node).map(|row| OperationResult::Node(Box::new((**row).clone()))),
            CatalogName::Service(node, id) => {
                self.node_service(node, id).map(|row| OperationResult::Service(Box::new((**row).clone())))
            }
            CatalogName::Check(node, id) => {
                self.node_check(node, id).map(|row| OperationResult::Check(Box::new((**row).clone())))
            }
        }
    }
}

impl CatalogName {
    /// The node of a service or check.
    fn host(&self) -> Option<&str> {
        match self {
            Self::Node(_) => None,
            Self::Service(node, _) | Self::Check(node, _) => Some(node),
        }
    }

    fn deregistration(&self) -> Deregistration {
        match self.clone() {
            Self::Node(node) => Deregistration::Node(node),
            Self::Service(node, id) => Deregistration::Service(node, id),
            Self::Check(node, id) => Deregistration::Check(node, id),
        }
    }
}

/// The name as it appears in error messages.
impl std::fmt::Display for CatalogName {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Node(node) => write!(formatter, "node {:?}", node.as_str()),
            Self::Service(node, id) => write!(formatter, "service {:?} on node {:?}", id.as_str(), node.as_str()),
            Self::Check(node, id) => write!(formatter, "check {:?} on node {:?}", id.as_str(), node.as_str()),
        }
    }
}

fn without_value(row: &KeyValue) -> OperationResult {
    OperationResult::Key(KeyValue { value: bytes::Bytes::new(), ..row.clone() })
}

fn modify_index(found: &OperationResult) -> Index {
    match found {
        OperationResult::Key(row) => row.modify_index,
        OperationResult::Node(row) => row.modify_index,
        OperationResult::Service(row) => row.modify_index,
        OperationResult::Check(row) => row.modify_index,
    }
}

fn weight(found: &OperationResult) -> usize {
    match found {
        OperationResult::Key(row) => row.key.len() + row.value.len() + ROW_BYTES,
        // The size is limited by that of the registrations.
        _ => ROW_BYTES,
    }
}
