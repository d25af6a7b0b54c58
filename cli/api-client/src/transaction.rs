//! Transactions. They have names in their body, so they also reach keys that fit in no URL.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::{client::Agent, keys::Entry, query::Query};

/// The response to a transaction.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Transaction {
    /// The rows that were read, and the written ones without their values.
    pub results: Option<Vec<Value>>,
    /// The failed operations. If there are any, none was executed.
    pub errors: Option<Vec<OperationError>>,
}

/// A failed operation of a transaction.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OperationError {
    /// The number of the operation, from 0.
    pub op_index: usize,
    /// The reason for the failure.
    pub what: String,
}

impl Transaction {
    /// The reason why nothing was executed.
    pub fn failure(&self) -> Option<&str> {
        self.errors.iter().flatten().next().map(|error| error.what.as_str())
    }
}

pub fn path() -> Query {
    Query::new("/v1/txn")
}

/// Executes a transaction. `query` is [`path`] with its parameters.
///
/// # Errors
/// The request fails. Failed operations are in the response.
pub async fn execute(agent: &Agent, query: &Query, operations: &[Value]) -> anyhow::Result<Transaction> {
    let answer = agent.put_or_conflict(query.as_str(), serde_json::to_vec(operations)?).await?;
    Ok(agent.decode(query.as_str(), &answer)?)
}

/// Executes one operation on keys, and returns its results.
///
/// # Errors
/// The request or the operation fails.
pub async fn on_keys(agent: &Agent, query: &Query, operation: Value) -> anyhow::Result<Vec<Entry>> {
    let executed = execute(agent, query, &[json!({"KV": operation})]).await?;
    if let Some(reason) = executed.failure() {
        anyhow::bail!("{reason}");
    }
    executed.results.iter().flatten().map(|result| Ok(Entry::deserialize(&result["KV"])?)).collect()
}
