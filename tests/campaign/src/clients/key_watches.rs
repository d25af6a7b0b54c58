//! Watchers of keys at every agent, which apply the messages of `WatchKeys` and resume after each break. No step may end
//! with half a transaction, and in a calm period each watcher must have what the leader gives its token.
//!
//! The folder consists of groups of keys. A transaction replaces one group, and marks each of its keys with its own
//! number and with the size of the group.

use std::{
    collections::BTreeMap,
    error::Error,
    mem,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
    thread,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_proto::v1::{
    KeyValue, Position, WatchKeysRequest, WatchKeysResponse, registry_client::RegistryClient, watch_keys_request,
    watch_keys_response::Event,
};
use rand::RngExt;
use serde_json::{Value, json};

use super::{
    Shared, Workload,
    caller::Caller,
    locked,
    observers::{RECONNECT_PAUSE, with_token},
};
use crate::{
    installation::{GRPC_PORT, Installation, Node, tokens},
    oracles::{Oracle, Violation, leader},
    timeline::{Timeline, clock, now},
};

const FOLDER: &str = "watched/";
const GROUPS: usize = 4;
const MAX_GROUP_SIZE: usize = 4;
/// The folder that this workload writes, and one of which the token may read a part only at times.
const SUBJECTS: [Subject; 2] = [(FOLDER, tokens::WRITER), ("shared/", tokens::PROMOTED)];

/// A prefix and a token.
type Subject = (&'static str, &'static str);
type Content = BTreeMap<String, KeyValue>;

#[derive(Default)]
pub struct KeyWatches {
    attached: Mutex<Vec<Attached>>,
}

struct Attached {
    agent: usize,
    subject: Subject,
    watcher: Arc<Mutex<Watcher>>,
}

#[derive(Default)]
struct Watcher {
    content: Content,
    position: Option<Position>,
    /// The parts of an incomplete set or delta.
    upserted: Vec<KeyValue>,
    removed: Vec<String>,
    /// Whether the open stream has sent or confirmed the content.
    is_current: bool,
    /// Why the last stream has ended.
    ended: String,
    /// The number of steps since the last calm period.
    steps: usize,
    /// The first message since then that broke the protocol.
    protocol_error: Option<String>,
    /// The first step since then that ended with half a transaction.
    half_transaction: Option<String>,
}

impl Workload for KeyWatches {
    fn attach(&self, shared: &Arc<Shared>, agent: usize) {
        for subject in SUBJECTS {
            let shared = shared.clone();
            let watcher = Arc::<Mutex<Watcher>>::default();
            locked(&self.attached).push(Attached { agent, subject, watcher: watcher.clone() });
            thread::spawn(move || {
                loop {
                    let address = shared.timeline().members[agent].address;
                    let ended = address.and_then(|address| follow(address, subject, &watcher).err());
                    locked(&watcher).disconnect(ended.map(|error| error.to_string()).unwrap_or_default());
                    thread::sleep(RECONNECT_PAUSE);
                }
            });
        }
    }

    fn write(&self, caller: &mut Caller) {
        let group = format!("{FOLDER}{}/", caller.random.random_range(0..GROUPS));
        let size = caller.random.random_range(0..=MAX_GROUP_SIZE);
        if size == 0 {
            caller.demand("DELETE", &format!("/v1/kv/{group}?recurse"), "", &[200]);
            return;
        }

        let number = caller.unique();
        let value = BASE64_STANDARD.encode(size.to_string());
        let operations = (0..MAX_GROUP_SIZE).map(|member| {
            let verb = if member < size { "set" } else { "delete" };
            json!({"KV": {"Verb": verb, "Key": format!("{group}{member}"), "Flags": number, "Value": value}})
        });
        caller.demand("PUT", "/v1/txn", &Value::from_iter(operations).to_string(), &[200]);
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        for Attached { agent, subject, watcher } in locked(&self.attached).iter() {
            let node = &installation.nodes[*agent];
            if node.has_left {
                continue;
            }

            let expected = read(leader(installation, node.datacenter)?, *subject)?;
            let watcher = locked(watcher);
            let wrong = if watcher.is_current {
                difference(&watcher.content, &expected)
            } else {
                Some("has no current content".into())
            };
            if let Some(wrong) = wrong {
                let who = format!("the watcher of {} at {}", subject.0, node.name);
                return Err(
                    Oracle::Watches.violated(format!("{who} (last disconnected by {:?}) {wrong}", watcher.ended))
                );
            }
        }
        Ok(())
    }

    fn judge(&self, installation: &Installation, _: &Timeline) -> Result<usize, Violation> {
        let mut steps = 0;
        for Attached { agent, subject: (prefix, _), watcher } in locked(&self.attached).iter() {
            let mut watcher = locked(watcher);
            steps += mem::take(&mut watcher.steps);
            // A mirror copies lost keys back one by one.
            let half_transaction = watcher.half_transaction.take().filter(|_| installation.mirror.is_none());
            if let Some(wrong) = watcher.protocol_error.take().or(half_transaction) {
                let name = &installation.nodes[*agent].name;
                return Err(Oracle::Watches.violated(format!("the watcher of {prefix} at {name} {wrong}")));
            }
        }
        Ok(steps)
    }
}

/// Gives the watcher every message, until the connection ends.
fn follow(address: Ipv4Addr, (prefix, token): Subject, watcher: &Mutex<Watcher>) -> Result<(), Box<dyn Error>> {
    let subject = Some(watch_keys_request::Subject::Prefix(prefix.into()));
    let request = WatchKeysRequest { subject, resume: locked(watcher).position, ..Default::default() };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut client = RegistryClient::connect(format!("http://{address}:{GRPC_PORT}")).await?;
        let mut stream = client.watch_keys(with_token(request, token)).await?.into_inner();
        while let Some(message) = stream.message().await? {
            locked(watcher).take(message);
        }
        Ok(())
    })
}

impl Watcher {
    fn take(&mut self, message: WatchKeysResponse) {
        match message.event {
            Some(Event::Whole(part)) => {
                self.upserted.extend(part.keys);
                if part.complete {
                    self.content.clear();
                    self.finish_step();
                }
            }
            Some(Event::Delta(part)) => {
                if !self.is_current {
                    self.protocol_error.get_or_insert(format!("got a delta before the whole set at {}", clock(now())));
                }
                self.upserted.extend(part.upserted);
                self.removed.extend(part.removed);
                if part.complete {
                    self.finish_step();
                }
            }
            Some(Event::Resumed(_)) => self.is_current = true,
            Some(Event::Heartbeat(_)) | None => {}
        }
        if let Some(position) = message.position.filter(|position| position.digest != 0) {
            self.position = Some(position);
        }
    }

    fn finish_step(&mut self) {
        for key in self.removed.drain(..) {
            self.content.remove(&key);
        }
        self.content.extend(self.upserted.drain(..).map(|entry| (entry.key.clone(), entry)));
        self.is_current = true;
        self.steps += 1;

        if let Some(group) = broken_group(&self.content) {
            self.half_transaction.get_or_insert(format!("had half a transaction at {}: {group:?}", clock(now())));
        }
    }

    fn disconnect(&mut self, reason: String) {
        self.upserted.clear();
        self.removed.clear();
        self.is_current = false;
        self.ended = reason;
    }
}

/// The keys of a group that no single transaction has left so.
fn broken_group(content: &Content) -> Option<Vec<&KeyValue>> {
    let members = |group| {
        let prefix = format!("{FOLDER}{group}/");
        content.values().filter(|entry| entry.key.starts_with(&prefix)).collect::<Vec<_>>()
    };
    (0..GROUPS).map(members).find(|members| {
        let size = members.len().to_string();
        members.iter().any(|entry| entry.flags != members[0].flags || entry.value != size)
    })
}

/// The keys that a token reads by HTTP.
fn read(leader: &Node, (prefix, token): Subject) -> Result<Content, Violation> {
    let answer = leader.http().showing(Some(token)).get(&format!("/v1/kv/{prefix}?recurse"))?;
    let rows: Vec<Value> = match (answer.status, serde_json::from_slice(&answer.body)) {
        (404, _) => Vec::new(),
        (200, Ok(rows)) => rows,
        (status, _) => {
            return Err(Oracle::Availability.violated(format!("{prefix} at the leader: {status} {}", answer.text())));
        }
    };

    let entries = rows.iter().map(|row| {
        let text = |field: &str| row[field].as_str().unwrap_or_default().to_owned();
        let number = |field: &str| row[field].as_u64().unwrap_or_default();
        KeyValue {
            key: text("Key"),
            value: BASE64_STANDARD.decode(text("Value")).unwrap_or_default().into(),
            flags: number("Flags"),
            session: text("Session"),
            lock_index: number("LockIndex"),
            create_index: number("CreateIndex"),
            modify_index: number("ModifyIndex"),
        }
    });
    Ok(entries.map(|entry| (entry.key.clone(), entry)).collect())
}

fn difference(found: &Content, expected: &Content) -> Option<String> {
    let key = found.keys().chain(expected.keys()).find(|key| found.get(*key) != expected.get(*key))?;
    Some(format!("has {:?}, the leader has {:?}", found.get(key), expected.get(key)))
}

#[cfg(test)]
mod tests {
    use lictor_proto::v1::{Keys, KeysDelta};

    use super::*;

    /// A member of the first group, as the transaction with this number writes it.
    fn member(member: usize, number: u64, size: usize) -> KeyValue {
        let key = format!("{FOLDER}0/{member}");
        KeyValue { key, flags: number, value: size.to_string().into(), ..KeyValue::default() }
    }

    #[test]
    fn a_step_with_half_a_transaction_is_noticed() {
        let second = || vec![format!("{FOLDER}0/1")];
        for (upserted, removed, complete, is_half) in [
            (vec![member(0, 2, 2), member(1, 2, 2)], Vec::new(), true, false),
            (vec![member(0, 2, 1)], second(), true, false),
            (vec![member(0, 2, 2)], Vec::new(), false, false),
            (vec![member(0, 2, 2)], Vec::new(), true, true),
            (vec![member(0, 2, 1)], Vec::new(), true, true),
            (Vec::new(), second(), true, true),
        ] {
            let whole = Event::Whole(Keys { keys: vec![member(0, 1, 2), member(1, 1, 2)], complete: true });
            let delta = Event::Delta(KeysDelta { upserted, removed, complete });
            let mut watcher = Watcher::default();
            for event in [whole, delta.clone()] {
                watcher.take(WatchKeysResponse { position: None, event: Some(event) });
            }
            assert_eq!(watcher.half_transaction.is_some(), is_half, "{delta:?}");
        }
    }
}
