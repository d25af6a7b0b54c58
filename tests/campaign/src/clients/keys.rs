//! Linearizability: all agents of a datacenter read and write the same few keys. They move to new keys every few
//! seconds, which keeps each history short enough to check.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_linear::{
    checker::{Verdict, check},
    history::{self, Action, Operation, Outcome, State},
};
use rand::{RngExt, seq::IndexedRandom};

use super::{
    Workload,
    caller::{Caller, Reply},
    locked, taken,
};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation},
    timeline::{Span, Time, Timeline, now},
};

/// Clients use this many keys for this many seconds.
const KEYS_AT_ONCE: u64 = 2;
const SECONDS_PER_KEYS: u64 = 4;
/// The consistency modes of reads, and whether they may return older data.
const MODES: [(&str, bool); 5] = [("", false), ("", false), ("consistent", false), ("stale", true), ("cached", true)];

#[derive(Default)]
pub struct Keys {
    operations: Mutex<Vec<Operation>>,
    /// What each agent has read last of each key, and its index.
    seen: Mutex<HashMap<(usize, u64), (State, u64)>>,
    /// Makes the keys after a calm period new ones, because their histories start empty.
    round: Mutex<u64>,
}

impl Keys {
    /// The last digit is the datacenter.
    fn choose_key(&self, caller: &mut Caller) -> u64 {
        let number =
            now().as_secs() / SECONDS_PER_KEYS % 100_000 * KEYS_AT_ONCE + caller.random.random_range(0..KEYS_AT_ONCE);
        (*locked(&self.round) * 1_000_000 + number) * 10 + caller.datacenter as u64
    }

    fn record(&self, caller: &Caller, (key, action, is_stale): (u64, Action, bool), reply: &Reply) {
        let (outcome, index) = understand(action, reply).unwrap_or((Outcome::Unknown, None));
        match outcome {
            Outcome::Read(state) if !is_stale => {
                locked(&self.seen).insert((caller.agent, key), (state, index.unwrap_or(0)));
            }
            // A failed read has no effect.
            Outcome::Unknown if action == Action::Get || reply.is_unsent() => return,
            _ => {}
        }
        let nanoseconds = |time: Time| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let invoked = nanoseconds(reply.span.from);
        let returned = if outcome == Outcome::Unknown { u64::MAX } else { nanoseconds(reply.span.to) };
        let client = 2 * caller.agent + usize::from(action != Action::Get);
        let agent = caller.agent;
        locked(&self.operations).push(Operation {
            client,
            agent,
            key,
            action,
            is_stale,
            outcome,
            invoked,
            returned,
            index,
        });
    }
}

impl Workload for Keys {
    fn read(&self, caller: &mut Caller) {
        let key = self.choose_key(caller);
        let (mode, is_stale) = *MODES.choose(&mut caller.random).unwrap_or(&MODES[0]);
        let path = format!("/v1/kv/linear/{key}?{mode}");
        let reply = if is_stale {
            caller.send(Some(tokens::WRITER), "GET", &path, "")
        } else {
            caller.demand("GET", &path, "", &[200, 404])
        };
        self.record(caller, (key, Action::Get, is_stale), &reply);
    }

    fn write(&self, caller: &mut Caller) {
        let key = self.choose_key(caller);
        let value = caller.unique();
        let seen = locked(&self.seen).get(&(caller.agent, key)).copied();
        let (action, method, query) = match (caller.random.random_range(0..10), seen) {
            (0, _) => (Action::Delete, "DELETE", String::new()),
            (1, Some((Some(seen), index))) => (Action::DeleteCas(seen), "DELETE", format!("?cas={index}")),
            (2..6, Some((state, index))) => (Action::Cas(state, value), "PUT", format!("?cas={index}")),
            _ => (Action::Put(value), "PUT", String::new()),
        };
        let body = if method == "PUT" { value.to_string() } else { String::new() };
        let reply = caller.demand(method, &format!("/v1/kv/linear/{key}{query}"), &body, &[200]);
        self.record(caller, (key, action, false), &reply);
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        *locked(&self.round) += 1;
        locked(&self.seen).clear();
        let mut judged = 0;
        for (key, operations) in history::by_key(taken(&self.operations)) {
            let times = || {
                operations
                    .iter()
                    .map(|operation| if operation.is_known() { operation.returned } else { operation.invoked })
            };
            let span = Span {
                from: Duration::from_nanos(operations[0].invoked),
                to: Duration::from_nanos(times().max().unwrap_or_default()),
            };
            if timeline.rollbacks_in((key % 10) as usize).any(|rollback| rollback.operation.overlaps(span)) {
                continue;
            }
            judged += check_history(&operations).map_err(|wrong| {
                let file = installation.directory.join(format!("key-{key}.jsonl"));
                let saved = history::write(&file, &operations)
                    .map_or_else(|error| error.to_string(), |()| file.display().to_string());
                Oracle::Linearizability.violated(format!("linear/{key}, used at {span}: {wrong}; its history: {saved}"))
            })?;
        }
        Ok(judged)
    }
}

/// Returns the number of operations, or 0 if the search for their order was given up.
fn check_history(operations: &[Operation]) -> Result<usize, String> {
    history::check_indexes(operations)?;
    history::check_stale(operations)?;
    let current: Vec<Operation> = operations.iter().filter(|operation| !operation.is_stale).cloned().collect();
    match check(&current) {
        Verdict::Linearizable => Ok(operations.len()),
        Verdict::Undecided => Ok(0),
        Verdict::Violation { ordered } => Err(format!("its operations have no order (only the first {ordered} or so)")),
    }
}

/// The outcome of a request and the index that it has read, if the response tells.
fn understand(action: Action, reply: &Reply) -> Option<(Outcome, Option<u64>)> {
    if action != Action::Get {
        return Some((if reply.json()?.as_bool()? { Outcome::Done } else { Outcome::Refused }, None));
    }
    if reply.with_status(404).is_some() {
        return Some((Outcome::Read(None), None));
    }
    let row = reply.json()?[0].take();
    // No write has the value 0, so the checker rejects a value that is not a number.
    let value = row["Value"]
        .as_str()
        .and_then(|text| BASE64_STANDARD.decode(text).ok())
        .and_then(|bytes| String::from_utf8(bytes).ok()?.parse().ok());
    Some((Outcome::Read(Some(value.unwrap_or(0))), row["ModifyIndex"].as_u64()))
}
