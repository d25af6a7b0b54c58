//! A lock: one key that a session acquires.

use std::time::Duration;

use anyhow::bail;
use lictor_api_client::keys::Entry;

use super::store::{LockStatus, Store};

/// The flags that mark a key as a lock, as in Consul's client library.
const FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// Time between two attempts to acquire a lock that is free but still in its lock delay.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A lock, held or not.
pub struct Mutex {
    store: Store,
    key: String,
    session: String,
}

impl Mutex {
    /// The lock below `prefix`, for this session.
    pub fn new(store: Store, prefix: &str, session: &str) -> Self {
        Self { store, key: format!("{prefix}/.lock"), session: session.into() }
    }

    /// Waits until the lock is acquired.
    ///
    /// # Errors
    /// A request fails, or the key is used for another purpose.
    pub async fn acquire(&self) -> anyhow::Result<()> {
        let mut index = 0;
        loop {
            let response = self.store.key(&self.key, index).await?;
            let row = response.rows.first();
            if row.is_some_and(|row| row.flags != FLAGS) {
                bail!("Existing key does not match lock use");
            }
            match holder(row) {
                Some(holder) if holder == self.session => return Ok(()),
                Some(_) => index = response.index,
                None if self.try_acquire().await? => return Ok(()),
                None => {
                    // Another session was faster, or the lock delay has not passed.
                    let response = self.store.key(&self.key, 0).await?;
                    if holder(response.rows.first()).is_none() {
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                    index = 0;
                }
            }
        }
    }

    async fn try_acquire(&self) -> anyhow::Result<bool> {
        self.store.put(&self.key, &[("acquire", &self.session), ("flags", &FLAGS.to_string())], Vec::new()).await
    }

    /// Waits for a change after `index`, and checks whether the lock is still held.
    pub async fn still_held(&self, index: u64) -> anyhow::Result<LockStatus> {
        let response = self.store.key(&self.key, index).await?;
        let held = holder(response.rows.first()).is_some_and(|holder| holder == self.session);
        Ok(if held {
            LockStatus::Held { index: response.index }
        } else {
            LockStatus::Lost { reason: "another session holds it, or it is free" }
        })
    }

    /// Releases the lock.
    pub async fn release(&self) -> anyhow::Result<()> {
        let parameters = [("release", self.session.as_str()), ("flags", &FLAGS.to_string())];
        self.store.put(&self.key, &parameters, Vec::new()).await.map(drop)
    }

    /// Deletes the key if the lock is free.
    pub async fn clean_up(&self) -> anyhow::Result<()> {
        let response = self.store.key(&self.key, 0).await?;
        match response.rows.first() {
            Some(row) if row.flags == FLAGS && holder(Some(row)).is_none() => self.store.delete(row).await.map(drop),
            _ => Ok(()),
        }
    }
}

/// The session that holds a key.
pub fn holder(row: Option<&Entry>) -> Option<&str> {
    row?.session.as_deref().filter(|session| !session.is_empty())
}
