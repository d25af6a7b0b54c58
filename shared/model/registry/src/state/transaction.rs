//! Transactions: a list of operations that is executed completely or not at all.
//!
//! The operations run on a clone of the state, which costs a few reference counts. The clone replaces the state only if
//! all of them succeed. For a read-only transaction the clone is discarded, so no command is needed.

use lictor_base::error_phrases::{LOCK_DELAY, LOCK_HELD, STALE_INDEX};

use super::{State, StateWithKeys, apply::Changes};
use crate::{
    command::{
        CatalogName, CatalogRow, Deregistration, KeyCommand, Operation, OperationError, OperationResult, Outcome,
        Refusal,
    },
    model::{Check, Index, KeyValue, Service},
};

/// Limit on the bytes of keys and values in a transaction's result, so that it fits into a message.
const MAX_RESULT_BYTES: usize = 8 << 20;
/// Size counted for each key in addition to its name and value.
const ROW_BYTES: usize = 64;

/// Why an operation fails. [`OperationError`] stores the message, so all servers must have the same one.
#[derive(Debug, thiserror::Error)]
enum OperationFailure<'a> {
    #[error("key {0:?} doesn't exist")]
    KeyMissing(&'a str),
    #[error("key {0:?} exists")]
    KeyExists(&'a str),
    #[error("failed to check index, key {0:?} doesn't exist")]
    IndexOfMissingKey(&'a str),
    #[error("failed index check for key {key:?}, current modify index {found} != {expected}")]
    WrongIndex { key: &'a str, found: Index, expected: Index },
    #[error("failed to check session, key {0:?} doesn't exist")]
    SessionOfMissingKey(&'a str),
    #[error("failed session check for key {key:?}, current session {holder:?} != {wanted:?}")]
    WrongSession { key: &'a str, holder: String, wanted: String },
    #[error("failed to set key {0:?}, {STALE_INDEX}")]
    StaleKeyWrite(&'a str),
    #[error("failed to delete key {0:?}, {STALE_INDEX}")]
    StaleKeyDeletion(&'a str),
    #[error("failed to lock key {0:?} due to {LOCK_DELAY}")]
    LockDelay(&'a str),
    #[error("failed to lock key {0:?}, lock is {LOCK_HELD}")]
    LockHeld(&'a str),
    #[error("failed to unlock key {0:?}, lock isn't held, or is held by another session")]
    LockNotHeld(&'a str),
    #[error("{0} doesn't exist")]
    RowMissing(&'a CatalogName),
    #[error("failed to set {0}, {STALE_INDEX}")]
    StaleRowWrite(CatalogName),
    #[error("failed to delete {0}, {STALE_INDEX}")]
    StaleRowDeletion(&'a CatalogName),
    #[error("{0}")]
    Refused(Refusal),
}

impl StateWithKeys {
    /// Returns the results of a read-only transaction. Never changes the state.
    pub fn read_transaction(&self, operations: &[Operation]) -> Result<Vec<OperationResult>, Vec<OperationError>> {
        self.clone().execute_operations(operations, &mut Changes::at(lictor_base::time::Time(0)))
    }
}

impl State {
    /// Executes all operations, or none.
    pub(super) fn transact(&mut self, operations: &[Operation], changes: &mut Changes) -> Outcome {
        let mut next = self.clone();
        let mut tentative = changes.part();
        match next.execute_operations(operations, &mut tentative) {
            Ok(results) => {
                *self = next;
                changes.add(tentative);
                Outcome::Committed(results)
            }
            Err(errors) => Outcome::Aborted(errors),
        }
    }

    fn execute_operations(
        &mut self,
        operations: &[Operation],
        changes: &mut Changes,
    ) -> Result<Vec<OperationResult>, Vec<OperationError>> {
        let mut results = Vec::new();
        let mut errors = Vec::new();
        let mut bytes = 0;
        for (place, operation) in (0..).zip(operations) {
            match self.execute_operation(operation, &operations[..place as usize], changes) {
                Ok(found) => {
                    bytes += found.iter().map(result_bytes).sum::<usize>();
                    if bytes <= MAX_RESULT_BYTES {
                        results.extend(found);
                        continue;
                    }
                    let reason = format!("the result of the transaction exceeds {MAX_RESULT_BYTES} bytes: read less");
                    errors.push(OperationError { place, reason });
                    break;
                }
                Err(failure) => errors.push(OperationError { place, reason: failure.to_string() }),
            }
        }
        if errors.is_empty() { Ok(results) } else { Err(errors) }
    }

    fn execute_operation<'a>(
        &mut self,
        operation: &'a Operation,
        earlier: &[Operation],
        changes: &mut Changes,
    ) -> Result<Vec<OperationResult>, OperationFailure<'a>> {
        match operation {
            Operation::Key(command) => self.execute_key_operation(command, changes),
            Operation::GetKey(key) => {
                let row = self.keys.rows.get(key).ok_or(OperationFailure::KeyMissing(key))?;
                Ok(vec![OperationResult::Key((*row).clone())])
            }
            Operation::GetKeyOrEmpty(key) => {
                let absent = || KeyValue { key: key.clone(), ..KeyValue::default() };
                let row = self.keys.rows.get(key).map_or_else(absent, |row| (*row).clone());
                Ok(vec![OperationResult::Key(row)])
            }
            Operation::GetTree(prefix) => Ok(self.get_tree(prefix)),
            Operation::CheckIndex(key, expected) => {
                let row = self.keys.rows.get(key).ok_or(OperationFailure::IndexOfMissingKey(key))?;
                let found = row.modify_index;
                if found != *expected {
                    return Err(OperationFailure::WrongIndex { key, found, expected: *expected });
                }
                Ok(vec![without_value(&row)])
            }
            Operation::CheckSession(key, session) => {
                let row = self.keys.rows.get(key).ok_or(OperationFailure::SessionOfMissingKey(key))?;
                if row.session.unwrap_or_default() != *session {
                    let holder = row.session.map_or_default(|id| id.to_string());
                    let wanted = if session.is_nil() { String::new() } else { session.to_string() };
                    return Err(OperationFailure::WrongSession { key, holder, wanted });
                }
                Ok(vec![without_value(&row)])
            }
            Operation::CheckAbsent(key) if self.keys.rows.get(key).is_some() => Err(OperationFailure::KeyExists(key)),
            Operation::CheckAbsent(_) => Ok(Vec::new()),
            Operation::Put(row, expected) => self.put_row(row, *expected, earlier, changes),
            Operation::Get(name) => self.find(name).map(|found| vec![found]).ok_or(OperationFailure::RowMissing(name)),
            Operation::Remove(name, expected) => {
                if let Some(found) = self.find(name) {
                    if expected.is_some_and(|expected| expected != modify_index(&found)) {
                        return Err(OperationFailure::StaleRowDeletion(name));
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
            bytes += result_bytes(row);
            has_room
        });
        within_limit.collect()
    }

    fn execute_key_operation<'a>(
        &mut self,
        command: &'a KeyCommand,
        changes: &mut Changes,
    ) -> Result<Vec<OperationResult>, OperationFailure<'a>> {
        if let KeyCommand::Acquire(entry, _) = command
            && self.is_lock_delayed(&entry.key, changes.time)
        {
            return Err(OperationFailure::LockDelay(&entry.key));
        }

        let key = command.key();
        let is_done = self.write_key(command, changes).map_err(OperationFailure::Refused)?;
        match command {
            KeyCommand::Cas(..) if !is_done => Err(OperationFailure::StaleKeyWrite(key)),
            KeyCommand::Acquire(..) if !is_done => Err(OperationFailure::LockHeld(key)),
            KeyCommand::Release(..) if !is_done => Err(OperationFailure::LockNotHeld(key)),
            KeyCommand::DeleteCas(..) if !is_done => Err(OperationFailure::StaleKeyDeletion(key)),
            KeyCommand::Set(_) | KeyCommand::Cas(..) | KeyCommand::Acquire(..) | KeyCommand::Release(..) => {
                Ok(self.keys.rows.get(key).map(|row| without_value(&row)).into_iter().collect())
            }
            KeyCommand::Delete(_) | KeyCommand::DeleteCas(..) | KeyCommand::DeleteTree(_) => Ok(Vec::new()),
        }
    }

    fn put_row(
        &mut self,
        row: &CatalogRow,
        expected: Option<Index>,
        earlier: &[Operation],
        changes: &mut Changes,
    ) -> Result<Vec<OperationResult>, OperationFailure<'static>> {
        let name = row.name();
        let current = self.find(&name).map_or(Index(0), |found| modify_index(&found));
        if expected.is_some_and(|expected| expected != current) {
            return Err(OperationFailure::StaleRowWrite(name));
        }
        if name.host().is_some_and(|node| self.node(node).is_none()) {
            return Err(OperationFailure::Refused(Refusal::MissingNode));
        }

        let mut registration = row.registration();
        if let CatalogRow::Service(service) = row
            && self.takes_over_id(&service.node, service)
        {
            registration.checks = self.checks_written_for(service, earlier);
        }
        self.register(&registration, changes).map_err(OperationFailure::Refused)?;
        Ok(self.find(&name).into_iter().collect())
    }

    /// The checks that these operations have given an instance. They belong to its registration, although they come first.
    fn checks_written_for(&self, service: &Service, operations: &[Operation]) -> Vec<Check> {
        let mut checks = Vec::new();
        for operation in operations {
            if let Operation::Put(CatalogRow::Check(check), _) = operation
                && check.node.key() == service.node.key()
                && self.node_check(&check.node, &check.id).is_some_and(|row| row.service_id.key() == service.id.key())
            {
                checks.push(Check::clone(check));
            }
        }
        checks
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

fn result_bytes(found: &OperationResult) -> usize {
    match found {
        OperationResult::Key(row) => row.key.len() + row.value.len() + ROW_BYTES,
        // The size is limited by that of the registrations.
        _ => ROW_BYTES,
    }
}
