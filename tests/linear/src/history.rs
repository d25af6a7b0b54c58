//! Histories: operations on keys, with the times of their invocation and return.
//!
//! Every write has a unique value. The value of a read therefore identifies its index, and the checker needs no
//! indexes. [`check_indexes`] verifies that no value has two of them.

use std::{collections::HashMap, fs, io, path::Path};

use serde_json::{Value as Json, json};

/// The value of a key: a number that only one write uses.
pub type Value = u64;
/// The state of a key. `None`: the key does not exist.
pub type State = Option<Value>;

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// `GET`, by default or with `?consistent`.
    Get,
    /// `PUT`.
    Put(Value),
    /// `DELETE`.
    Delete,
    /// `PUT ?cas=`: succeeds only if the key has not changed since it was read.
    Cas(State, Value),
    /// `DELETE ?cas=`: succeeds only if the key still has this value, or does not exist (as in Consul).
    DeleteCas(Value),
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The state read.
    Read(State),
    /// `true`.
    Done,
    /// `false`.
    Refused,
    /// A timeout, closed connection or 5xx. The operation may take effect at any time after its invocation, or never.
    Unknown,
}

/// One request and its result.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The number of the client.
    pub client: usize,
    /// The number of the agent that received the request.
    pub agent: usize,
    /// The number of the key.
    pub key: u64,
    /// The requested operation.
    pub action: Action,
    /// Whether it is a read with `?stale`, which may return older data.
    pub is_stale: bool,
    /// Its result.
    pub outcome: Outcome,
    /// When the request was sent, in nanoseconds since the start.
    pub invoked: u64,
    /// When the response arrived, or the maximum if the outcome is unknown.
    pub returned: u64,
    /// The `ModifyIndex` read.
    pub index: Option<u64>,
}

impl Operation {
    /// Whether the outcome is known, so that the operation must have a place in the order.
    pub fn is_known(&self) -> bool {
        self.outcome != Outcome::Unknown
    }

    /// Whether this operation returned before `other` was invoked.
    pub fn precedes(&self, other: &Self) -> bool {
        self.is_known() && self.returned < other.invoked
    }

    fn json(&self) -> Json {
        json!({"client": self.client, "agent": self.agent, "key": self.key, "action": format!("{:?}", self.action), "stale": self.is_stale,
               "outcome": format!("{:?}", self.outcome), "invoked_ns": self.invoked,
               "returned_ns": self.is_known().then_some(self.returned), "index": self.index})
    }
}

/// Groups the operations by key, in the order of their invocation.
pub fn by_key(operations: Vec<Operation>) -> Vec<(u64, Vec<Operation>)> {
    let mut keys: HashMap<u64, Vec<Operation>> = HashMap::new();
    for operation in operations {
        keys.entry(operation.key).or_default().push(operation);
    }
    let mut keys: Vec<_> = keys.into_iter().collect();
    keys.sort_unstable_by_key(|(key, _)| *key);
    for (_, operations) in &mut keys {
        operations.sort_by_key(|operation| operation.invoked);
    }
    keys
}

/// Checks that each stale read returned a value that had been written.
///
/// # Errors
/// A sentence that names the read.
pub fn check_stale(operations: &[Operation]) -> Result<(), String> {
    let writes = operations.iter().filter_map(|operation| match operation.action {
        Action::Put(value) | Action::Cas(_, value) => Some((value, operation.invoked)),
        _ => None,
    });
    let written: HashMap<Value, u64> = writes.collect();
    for read in operations.iter().filter(|operation| operation.is_stale) {
        if let Outcome::Read(Some(value)) = read.outcome
            && written.get(&value).is_none_or(|invoked| *invoked > read.returned)
        {
            return Err(format!("value {value} was read before it was written: {read:?}"));
        }
    }
    Ok(())
}

/// Checks that each value has only one index, and that later reads do not return older indexes, except stale ones.
///
/// # Errors
/// A sentence that names the value or the read.
pub fn check_indexes(operations: &[Operation]) -> Result<(), String> {
    let mut index_of: HashMap<Value, u64> = HashMap::new();
    let read = |operation: &Operation| match operation.outcome {
        Outcome::Read(Some(value)) => operation.index.map(|index| (value, index)),
        _ => None,
    };
    for (value, index) in operations.iter().filter_map(read) {
        let known = *index_of.entry(value).or_insert(index);
        if known != index {
            return Err(format!(
                "value {value} was read with index {known} and with index {index}: it was written twice"
            ));
        }
    }
    let current = operations.iter().filter(|operation| !operation.is_stale);
    let mut reads: Vec<(&Operation, u64)> =
        current.filter_map(|operation| Some((operation, read(operation)?.1))).collect();
    reads.sort_by_key(|(operation, _)| operation.returned);
    let mut newest: Vec<(u64, u64)> = Vec::with_capacity(reads.len());
    for (operation, index) in &reads {
        let highest = newest.last().map_or(0, |&(_, highest)| highest).max(*index);
        newest.push((operation.returned, highest));
    }
    for (operation, index) in reads {
        let before = newest.partition_point(|&(returned, _)| returned < operation.invoked);
        if let Some(&(_, highest)) = before.checked_sub(1).and_then(|last| newest.get(last))
            && highest > index
        {
            return Err(format!("index {index} was read after index {highest}: {operation:?}"));
        }
    }
    Ok(())
}

/// Writes operations to a file, one JSON object per line.
///
/// # Errors
/// The file cannot be written.
pub fn write(path: &Path, operations: &[Operation]) -> io::Result<()> {
    let lines: Vec<String> = operations.iter().map(|operation| operation.json().to_string()).collect();
    fs::write(path, lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(value: Value, index: u64, invoked: u64, returned: u64) -> Operation {
        let action = Action::Get;
        let outcome = Outcome::Read(Some(value));
        let is_stale = false;
        Operation { client: 0, agent: 0, key: 0, action, is_stale, outcome, invoked, returned, index: Some(index) }
    }

    #[test]
    fn stale_reads_return_what_was_written() {
        let write = Operation { action: Action::Put(1), outcome: Outcome::Done, index: None, ..read(1, 0, 10, 20) };
        let stale = |value, returned| Operation { is_stale: true, ..read(value, 5, 0, returned) };
        check_stale(&[write.clone(), stale(1, 11), stale(1, 1000), read(2, 6, 0, 5)]).unwrap();
        assert!(check_stale(&[write.clone(), stale(1, 9)]).unwrap_err().contains("before it was written"));
        assert!(check_stale(&[write, stale(2, 11)]).unwrap_err().contains("value 2"));
        check_indexes(&[read(2, 12, 0, 1), stale(1, 30)]).unwrap();
    }

    #[test]
    fn a_value_that_was_written_twice_and_an_index_that_went_back_are_found() {
        let good = [read(1, 10, 0, 5), read(1, 10, 1, 9), read(2, 12, 2, 3), read(1, 10, 2, 8), read(2, 12, 10, 11)];
        check_indexes(&good).unwrap();
        let twice = [read(1, 10, 0, 1), read(2, 11, 2, 3), read(1, 12, 4, 5)];
        assert!(check_indexes(&twice).unwrap_err().contains("written twice"));
        let back = [read(2, 12, 2, 3), read(1, 10, 4, 5)];
        assert!(check_indexes(&back).unwrap_err().contains("index 10 was read after index 12"));
    }
}
