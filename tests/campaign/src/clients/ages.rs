//! The age of an answer is true, also during faults: an answer that states the age A has every write that was acknowledged more than A ago.
//!
//! Each agent's client writes growing numbers to an instance and a key of its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use rand::{RngExt, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation},
    timeline::{Span, Time, Timeline, clock},
};

/// A stated age may be this much too low: a leader counts as current during its lease, and the quickest heartbeat as not delayed.
const TOLERANCE: Duration = Duration::from_secs(2);
/// The highest age at an agent that reaches a majority of sound servers.
const PROMISED_AGE: Duration = Duration::from_secs(10);
const READS: [(Store, &str); 5] = [
    (Store::Catalog, "/v1/catalog/service/aged?stale"),
    (Store::Catalog, "/v1/catalog/service/aged?cached"),
    (Store::Catalog, "/v1/catalog/service/aged?stale&max_stale=3s"),
    (Store::Keys, "/v1/kv/aged/?recurse&stale"),
    (Store::Keys, "/v1/kv/aged/?recurse&cached"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Store {
    Catalog,
    Keys,
}

#[derive(Default)]
pub struct Ages {
    acknowledged: Mutex<Vec<Write>>,
    /// The numbers of the writes without a response. They may replace later ones at any time.
    uncertain: Mutex<BTreeSet<u64>>,
    answers: Mutex<Vec<Answer>>,
}

struct Write {
    store: Store,
    writer: usize,
    number: u64,
    acknowledged_at: Time,
}

struct Answer {
    store: Store,
    path: &'static str,
    agent: usize,
    span: Span,
    age: Duration,
    /// By writer.
    numbers: BTreeMap<usize, u64>,
}

impl Workload for Ages {
    fn write(&self, caller: &mut Caller) {
        let writer = caller.agent;
        let number = caller.unique();
        let store = if caller.random.random_bool(0.5) { Store::Catalog } else { Store::Keys };
        let reply = match store {
            Store::Catalog => {
                let service = json!({"ID": writer.to_string(), "Service": "aged", "Tags": [number.to_string()]});
                let body = json!({"Node": "aged", "Address": "192.0.2.4", "Service": service});
                caller.demand("PUT", "/v1/catalog/register", &body.to_string(), &[200])
            }
            Store::Keys => caller.demand("PUT", &format!("/v1/kv/aged/{writer}?flags={number}"), "", &[200]),
        };

        match reply.with_status(200) {
            Some(_) => locked(&self.acknowledged).push(Write { store, writer, number, acknowledged_at: reply.span.to }),
            None => _ = locked(&self.uncertain).insert(number),
        }
    }

    fn read(&self, caller: &mut Caller) {
        let Some(&(store, path)) = READS.choose(&mut caller.random) else { return };
        let reply = caller.send(Some(tokens::WRITER), "GET", path, "");
        let Some(response) = reply.with_status(200).or(reply.with_status(404)) else { return };
        let Some(age_ms) = response.header("x-consul-lastcontact").and_then(|text| text.parse().ok()) else { return };

        let rows: Vec<Value> = serde_json::from_slice(&response.body).unwrap_or_default();
        let numbers = rows.iter().filter_map(|row| store.number_in(row)).collect();
        let age = Duration::from_millis(age_ms);
        locked(&self.answers).push(Answer { store, path, agent: caller.agent, span: reply.span, age, numbers });
    }

    fn judge(&self, _: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let writes = taken(&self.acknowledged);
        let uncertain = locked(&self.uncertain);
        let mut answers = taken(&self.answers);
        answers.retain(|answer| timeline.rollbacks_in(timeline.members[answer.agent].datacenter).next().is_none());

        for answer in &answers {
            let Answer { path, span, age, .. } = answer;
            let stated =
                || format!("{path} at {} at {span} states the age {age:?}", timeline.members[answer.agent].name);
            if let Some(write) = writes.iter().find(|write| answer.lacks(write, &uncertain, timeline)) {
                let acknowledged_at = clock(write.acknowledged_at);
                return Err(Oracle::Age.violated(format!("{}, but lacks a write of {acknowledged_at}", stated())));
            }
            if *age > PROMISED_AGE && timeline.has_majority(answer.agent, *span) {
                return Err(Oracle::Age.violated(format!("{}, although it reaches sound servers", stated())));
            }
        }
        Ok(answers.len())
    }
}

impl Store {
    /// The writer and the number of a row.
    fn number_in(self, row: &Value) -> Option<(usize, u64)> {
        match self {
            Self::Catalog => {
                Some((row["ServiceID"].as_str()?.parse().ok()?, row["ServiceTags"][0].as_str()?.parse().ok()?))
            }
            Self::Keys => Some((row["Key"].as_str()?.strip_prefix("aged/")?.parse().ok()?, row["Flags"].as_u64()?)),
        }
    }
}

impl Answer {
    /// Whether its age promises the write, and it has an earlier one.
    fn lacks(&self, write: &Write, uncertain: &BTreeSet<u64>, timeline: &Timeline) -> bool {
        let datacenter = |agent: usize| timeline.members[agent].datacenter;
        let is_promised = write.store == self.store
            && datacenter(write.writer) == datacenter(self.agent)
            && write.acknowledged_at + self.age + TOLERANCE < self.span.from;
        is_promised
            && self.numbers.get(&write.writer).is_none_or(|found| *found < write.number && !uncertain.contains(found))
    }
}
