//! `lictor mirror move-locks`: makes this cluster the home of locks ([`crate::locks`]).
//!
//! For each lock that the mirror holds here: wait until no client holds it in Consul, acquire it there, wait until
//! everything that the last holder wrote is copied, and only then release it here. If this is interrupted in between, no
//! client can acquire the lock until the command runs again.

use std::{io, process::ExitCode, time::Duration};

use anyhow::{Context, bail};
use futures_util::future::try_join_all;
use lictor_api_client::{
    keys::{Entry, path},
    query::Query,
};
use lictor_base::{duration, path_names::fits_in_path};
use lictor_terminal::{text::field, warning::warn_line};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::status;
use crate::{
    arguments::MoveLocksFlags,
    domain::Domain,
    item::Item,
    keys::Keys,
    locks, node, permissions,
    registry::Registry,
    side::{Pair, Side},
};

/// How often to try again while a lock delay applies.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The beginning of the names of the keys that [`catch_up`] writes.
const PROBE: &str = "lictor/probe-";

/// Moves the locks and prints their names.
///
/// # Errors
/// Invalid flags, a failed request, or a lock that is not free in time.
pub async fn run(flags: MoveLocksFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    lictor_terminal::input::check_duration("timeout", flags.timeout.as_deref())?;
    let limit = flags.timeout.as_deref().and_then(|text| duration::parse(text).ok()).unwrap_or(Duration::MAX);
    let registries = flags.consul.registries(&flags.http)?;
    for side in Side::BOTH {
        permissions::check(&registries[side], true).await?;
    }

    let mut held = Keys::locked_by_mirror(&registries.lictor).await?;
    held.retain(|key, _| key.starts_with(&flags.prefix));
    if held.is_empty() {
        bail!("the mirror holds no locks that begin with {:?}", flags.prefix);
    }

    status::check_report(&node::state(&registries.lictor).await?.unwrap_or_default())?;
    node::register(&registries.consul).await?;
    let session = match locks::sessions(&registries.consul).await?.pop_first() {
        Some(session) => session,
        None => locks::create_session(&registries.consul).await?,
    };

    let moves = try_join_all(held.iter().map(|(key, copy)| move_lock(&registries, &session, key, copy)));
    timeout(limit, moves).await.context("not all locks were free in time; run this again")??;
    for key in held.keys() {
        writeln!(out, "{}", field(key))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Moves one lock. `session` is a session of the mirror in Consul.
async fn move_lock(registries: &Pair<Registry>, session: &str, key: &str, copy: &Item) -> anyhow::Result<()> {
    let last = acquire(&registries.consul, session, key, copy).await?;
    catch_up(registries).await?;
    release(&registries.lictor, key, last).await
}

/// Releases the lock, with the content that its last holder in Consul left.
async fn release(registry: &Registry, key: &str, last: Option<Entry>) -> anyhow::Result<()> {
    let held = registry.key(key).await?;
    // Some clients delete a lock that is in their way, as Patroni does with that of its member's former session.
    let Some(session) = locks::own_holder(registry, held.as_ref()).await? else { return Ok(()) };

    let release = match last {
        Some(row) => json!({"KV": {
            "Verb": "unlock", "Key": key, "Value": row.encoded(), "Flags": row.flags, "Session": session,
        }}),
        // The last holder has deleted it.
        None => json!({"KV": {"Verb": "delete", "Key": key}}),
    };
    let is_held = json!({"KV": {"Verb": "check-session", "Key": key, "Session": session}});
    let released = registry.transact(&[is_held, release]).await?;
    let Some(reason) = released.failure() else { return Ok(()) };

    // A client can have deleted the lock since it was read.
    let row = registry.key(key).await?;
    if row.is_some_and(|row| row.session.as_deref() == Some(session)) {
        bail!("{key}: {reason}");
    }
    Ok(())
}

/// Waits until the mirror has copied all keys that are in Consul now.
///
/// A pass of the mirror that copies a new key has read all earlier changes, too. The next pass begins when it has written
/// them all. So when the key's deletion is copied, everything from before the key is.
async fn catch_up(registries: &Pair<Registry>) -> anyhow::Result<()> {
    let key = format!("{PROBE}{:x}", rand::random::<u64>());
    registries.consul.put_bytes(path(&key), Vec::new()).await?;
    wait_for(&registries.lictor, &key, true).await?;
    registries.consul.send(hyper::Method::DELETE, path(&key), &Value::Null).await?;
    wait_for(&registries.lictor, &key, false).await
}

async fn wait_for(registry: &Registry, key: &str, exists: bool) -> anyhow::Result<()> {
    let query = path(key);
    loop {
        let index = registry.changed(query.as_str(), 0).await?;
        if registry.read::<Value>(query.clone()).await?.is_some() == exists {
            return Ok(());
        }
        registry.changed(query.as_str(), index).await?;
    }
}

/// Acquires the lock when it is free. Returns the key as it was before; `None` if it did not exist.
async fn acquire(registry: &Registry, session: &str, key: &str, copy: &Item) -> anyhow::Result<Option<Entry>> {
    let query = if fits_in_path(key) { path(key) } else { Query::new(Keys::WATCHED) };
    let mut is_announced = false;
    loop {
        let index = registry.changed(query.as_str(), 0).await?;
        let row = registry.key(key).await?;
        if locks::own_holder(registry, row.as_ref()).await?.is_some() {
            return Ok(row.filter(|row| !row.encoded().is_empty()));
        }
        let is_free = row.as_ref().and_then(|row| row.session.as_deref()).is_none_or(str::is_empty);
        if is_free && try_to_acquire(registry, session, key, row.as_ref(), copy).await? {
            return Ok(row);
        }

        if !is_announced {
            warn_line(&format!("{key}: waits until it is free in Consul"));
            is_announced = true;
        }
        tokio::select! {
            changed = registry.changed(query.as_str(), index) => drop(changed?),
            () = sleep(RETRY_EVERY) => {}
        }
    }
}

async fn try_to_acquire(
    registry: &Registry,
    session: &str,
    key: &str,
    row: Option<&Entry>,
    copy: &Item,
) -> anyhow::Result<bool> {
    let content: Value = match row {
        Some(row) => json!({"Value": row.encoded(), "Flags": row.flags}),
        None => serde_json::from_str(&locks::without_value(Some(copy)))?,
    };
    let index = row.map_or(0, |row| row.modify_index);
    // The first operation fails if the key has changed since it was read.
    let unchanged = json!({"KV": {
        "Verb": "cas", "Key": key, "Value": content["Value"], "Flags": content["Flags"], "Index": index,
    }});
    let lock = locks::acquire(key, &content, session, false);
    let operations: Vec<Value> = std::iter::once(unchanged).chain(lock).collect();
    Ok(registry.transact(&operations).await?.failure().is_none())
}
