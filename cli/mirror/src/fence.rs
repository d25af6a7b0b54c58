//! Records which batches of keys a registry has executed, and excludes a second mirror.
//!
//! Each transaction also writes the key [`KEY`]: the ID of this mirror and the number of the batch. So the mirror finds
//! out after a crash or a timeout whether the batch was executed. The key is written with check-and-set, and
//! [`Fence::claim`] changes it. So an old transaction that is still on its way fails, as do those of another mirror.

use anyhow::{Context, bail};
use lictor_api_client::{keys::Entry, transaction::Transaction};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{registry::Registry, side::Pair};

/// The keys that the mirror uses itself. They are not mirrored.
pub const OWN_KEYS: &str = "lictor/mirror/";
/// The key with the number of the last batch.
const KEY: &str = "lictor/mirror/writer";

/// Another mirror has begun to write to the same registry.
#[derive(Debug, thiserror::Error)]
#[error("another mirror now writes to {0}: only one can run")]
pub struct Replaced(String);

/// The state of the key in both registries.
#[derive(Debug)]
pub struct Fence {
    /// The ID of this mirror.
    owner: String,
    claims: Pair<Mutex<Option<Claim>>>,
}

/// The key as this mirror has written it.
#[derive(Clone, Copy, Debug)]
struct Claim {
    /// The key's index.
    index: u64,
    /// The number of the last sent batch.
    sent: u64,
}

/// The content of the key when a mirror claimed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Previous {
    /// This mirror has written it. All batches up to this number were executed, and no later ones.
    Own(u64),
    /// Another mirror has written it, or it does not exist.
    Foreign,
}

#[derive(Deserialize)]
struct Written {
    #[serde(rename = "KV")]
    key: Index,
}

#[derive(Deserialize)]
struct Index {
    #[serde(rename = "ModifyIndex")]
    modify_index: u64,
}

impl Fence {
    /// Creates the state for the mirror with this ID.
    pub fn new(owner: String) -> Self {
        Self { owner, claims: Pair::default() }
    }

    /// Whether the key was claimed and its state is known.
    pub fn is_claimed(&self, registry: &Registry) -> bool {
        self.current_claim(registry).is_some()
    }

    fn current_claim(&self, registry: &Registry) -> Option<Claim> {
        *self.claims[registry.side].lock()
    }

    fn set_claim(&self, registry: &Registry, claim: Option<Claim>) {
        *self.claims[registry.side].lock() = claim;
    }

    /// Claims the key. Earlier transactions can then no longer be executed.
    ///
    /// # Errors
    /// A request fails, or another client writes the key at the same time.
    pub async fn claim(&self, registry: &Registry) -> anyhow::Result<Previous> {
        let row = registry.key(KEY).await?;
        let value = row.as_ref().map(Entry::value).transpose()?.unwrap_or_default();
        let previous = self.previous(&String::from_utf8_lossy(&value));
        let executed = if let Previous::Own(number) = previous { number } else { 0 };

        let index = row.map_or(0, |row| row.modify_index);
        let operation = self.operation_with(index, executed);
        let written = index_of(&registry.transact(&[operation]).await?);
        let index = written.with_context(|| format!("{}: another client writes {KEY}", registry.side))?;
        self.set_claim(registry, Some(Claim { index, sent: executed }));
        Ok(previous)
    }

    /// Forgets the state of the key, which an election or a restore may have changed. The next pass claims it again.
    ///
    /// # Errors
    /// As [`Fence::check_owner`].
    pub async fn release(&self, registry: &Registry) -> anyhow::Result<()> {
        if self.is_claimed(registry) {
            self.check_owner(registry).await?;
            self.set_claim(registry, None);
        }
        Ok(())
    }

    fn previous(&self, value: &str) -> Previous {
        let mut words = value.split(' ');
        match (words.next(), words.next().and_then(|number| number.parse().ok())) {
            (Some(owner), Some(number)) if owner == self.owner => Previous::Own(number),
            _ => Previous::Foreign,
        }
    }

    fn operation_with(&self, index: u64, number: u64) -> Value {
        use base64::{Engine, prelude::BASE64_STANDARD};
        // Consul does not write a key whose value stays the same.
        let value = BASE64_STANDARD.encode(format!("{} {number} {:x}", self.owner, rand::random::<u64>()));
        json!({"KV": {"Verb": "cas", "Key": KEY, "Value": value, "Index": index}})
    }

    /// The number for the next batch.
    pub fn next(&self, registry: &Registry) -> u64 {
        let Some(claim) = self.current_claim(registry) else { return 0 };
        let sent = claim.sent + 1;
        self.set_claim(registry, Some(Claim { sent, ..claim }));
        sent
    }

    /// Executes a batch of operations together with the operation that notes its number.
    ///
    /// # Errors
    /// The request fails, with an unknown result. Or another mirror has replaced this one ([`Replaced`]).
    pub async fn transact(
        &self,
        registry: &Registry,
        number: u64,
        operations: Vec<Value>,
    ) -> anyhow::Result<Transaction> {
        let claim = self.current_claim(registry).with_context(|| format!("{}: {KEY} is not claimed", registry.side))?;
        // Until the result is known, the state of the key is not.
        self.set_claim(registry, None);

        let operations: Vec<Value> =
            std::iter::once(self.operation_with(claim.index, number)).chain(operations).collect();
        let answer = registry.transact(&operations).await?;
        if answer.errors.iter().flatten().any(|error| error.op_index == 0) {
            self.check_owner(registry).await?;
            bail!("{}: {KEY} was changed", registry.side);
        }

        let claim = match index_of(&answer) {
            Some(index) => Claim { index, sent: number },
            None => claim,
        };
        self.set_claim(registry, Some(claim));
        Ok(answer)
    }

    /// Checks whether another mirror has claimed the key.
    ///
    /// # Errors
    /// [`Replaced`], or a failed request.
    pub async fn check_owner(&self, registry: &Registry) -> anyhow::Result<()> {
        let Some(row) = registry.key(KEY).await? else { return Ok(()) };
        let value = row.value()?;
        if value.is_empty() || self.previous(&String::from_utf8_lossy(&value)) != Previous::Foreign {
            return Ok(());
        }

        // A snapshot can have the key of an earlier mirror.
        let is_restored = registry.lineage().await?.is_some_and(|lineage| row.modify_index < lineage.restored.0);
        if is_restored { Ok(()) } else { Err(Replaced(registry.url()).into()) }
    }

    /// Whether this mirror was the last to write to the registry, and did so after this index.
    pub async fn has_written_since(&self, registry: &Registry, index: u64) -> anyhow::Result<bool> {
        let is_newer = registry.key(KEY).await?.is_some_and(|row| row.modify_index > index);
        Ok(is_newer && self.is_own(registry).await?)
    }

    /// Whether no other mirror has written to the registry since this one.
    pub async fn is_own(&self, registry: &Registry) -> anyhow::Result<bool> {
        let value = registry.key(KEY).await?.map(|row| row.value()).transpose()?.unwrap_or_default();
        Ok(self.previous(&String::from_utf8_lossy(&value)) != Previous::Foreign)
    }
}

/// The index at which a transaction was executed.
fn index_of(transaction: &Transaction) -> Option<u64> {
    let first = transaction.results.as_ref()?.first()?;
    Some(Written::deserialize(first).ok()?.key.modify_index)
}
