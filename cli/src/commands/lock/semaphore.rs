//! A semaphore with a limited number of slots. One key lists the sessions that hold a slot and is changed with
//! compare-and-set. Each contender also acquires its own key with its session, which shows the others that it is alive.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use lictor_api_client::keys::Entry;
use serde::{Deserialize, Serialize};

use super::{
    mutex::holder,
    store::{LockStatus, Store},
};

/// The flags that mark the keys of a semaphore, as in Consul's client library.
const FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

/// A slot of a semaphore, held or not.
pub struct Semaphore {
    store: Store,
    prefix: String,
    session: String,
    limit: u32,
}

/// The value of a semaphore's key.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SemaphoreValue {
    limit: u32,
    holders: BTreeMap<String, bool>,
}

impl Semaphore {
    /// A semaphore with `limit` slots below `prefix`, for this session.
    pub fn new(store: Store, prefix: &str, session: &str, limit: u32) -> Self {
        Self { store, prefix: format!("{prefix}/"), session: session.into(), limit }
    }

    fn key(&self) -> String {
        format!("{}.lock", self.prefix)
    }

    fn contender(&self) -> String {
        format!("{}{}", self.prefix, self.session)
    }

    /// Waits for a slot.
    ///
    /// # Errors
    /// A request fails, or the keys are used for another purpose or with another limit.
    pub async fn acquire(&self) -> anyhow::Result<()> {
        let parameters = [("acquire", self.session.as_str()), ("flags", &FLAGS.to_string())];
        if !self.store.put(&self.contender(), &parameters, Vec::new()).await? {
            bail!("failed to make contender entry");
        }

        let mut index = 0;
        loop {
            let response = self.store.below(&self.prefix, index).await?;
            let (mut slots, modify_index) = self.slots(&response.rows)?;
            if slots.holders.contains_key(&self.session) {
                return Ok(());
            }
            if slots.holders.len() >= self.limit as usize {
                index = response.index;
                continue;
            }
            slots.holders.insert(self.session.clone(), true);
            if self.write(&slots, modify_index).await? {
                return Ok(());
            }
            index = 0;
        }
    }

    /// The current slots without dead holders, and the index of their key.
    fn slots(&self, rows: &[Entry]) -> anyhow::Result<(SemaphoreValue, u64)> {
        let Some(row) = rows.iter().find(|row| row.key == self.key()) else {
            return Ok((SemaphoreValue { limit: self.limit, holders: BTreeMap::new() }, 0));
        };
        if row.flags != FLAGS {
            bail!("Existing key does not match semaphore use");
        }
        let mut slots: SemaphoreValue = serde_json::from_slice(&row.value()?).with_context(|| row.key.clone())?;
        if slots.limit != self.limit {
            bail!("semaphore limit conflict (lock: {}, local: {})", slots.limit, self.limit);
        }
        let alive = |session: &String| rows.iter().any(|row| holder(Some(row)) == Some(session));
        slots.holders.retain(|session, _| alive(session));
        Ok((slots, row.modify_index))
    }

    async fn write(&self, slots: &SemaphoreValue, modify_index: u64) -> anyhow::Result<bool> {
        let parameters = [("cas", modify_index.to_string()), ("flags", FLAGS.to_string())];
        let parameters = parameters.each_ref().map(|(name, value)| (*name, value.as_str()));
        self.store.put(&self.key(), &parameters, serde_json::to_vec(slots)?).await
    }

    /// Waits for a change after `index`, and checks whether the slot is still held.
    pub async fn still_held(&self, index: u64) -> anyhow::Result<LockStatus> {
        let response = self.store.below(&self.prefix, index).await?;
        let (slots, _) = self.slots(&response.rows)?;
        let held = slots.holders.contains_key(&self.session);
        Ok(if held {
            LockStatus::Held { index: response.index }
        } else {
            LockStatus::Lost { reason: "the slot was lost" }
        })
    }

    /// Releases the slot.
    pub async fn release(&self) -> anyhow::Result<()> {
        let released = self.release_slot().await;
        let own = self.store.key(&self.contender(), 0).await?;
        if let Some(row) = own.rows.first() {
            self.store.delete(row).await?;
        }
        released
    }

    async fn release_slot(&self) -> anyhow::Result<()> {
        loop {
            let response = self.store.below(&self.prefix, 0).await?;
            let (mut slots, modify_index) = self.slots(&response.rows)?;
            if slots.holders.remove(&self.session).is_none() || self.write(&slots, modify_index).await? {
                return Ok(());
            }
        }
    }

    /// Deletes the key if all slots are free.
    pub async fn clean_up(&self) -> anyhow::Result<()> {
        let response = self.store.below(&self.prefix, 0).await?;
        let (slots, _) = self.slots(&response.rows)?;
        match response.rows.iter().find(|row| row.key == self.key()) {
            Some(row) if slots.holders.is_empty() => self.store.delete(row).await.map(drop),
            _ => Ok(()),
        }
    }
}
