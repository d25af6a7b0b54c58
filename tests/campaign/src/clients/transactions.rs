//! Durability: each transaction creates two new keys. An acknowledged one must be there, a refused one must not, and
//! none may be applied in part or twice.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Mutex,
};

use rand::RngExt;
use serde_json::{Value, json};

use super::{Workload, caller::Caller, locked};
use crate::{
    installation::{Installation, datacenter_name, tokens},
    oracles::{Oracle, Violation, read_at_leader},
    timeline::{Span, Timeline},
};

#[derive(Default)]
pub struct Transactions {
    /// All transactions of the run by their numbers: later faults must not lose earlier writes.
    sent: Mutex<BTreeMap<u64, Sent>>,
}

#[derive(Debug)]
struct Sent {
    datacenter: usize,
    span: Span,
    expected: Expected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Present,
    Absent,
    Either,
}

impl Workload for Transactions {
    fn write(&self, caller: &mut Caller) {
        let number = caller.unique();
        let key = |verb: &str, name: &str| json!({"KV": {"Verb": verb, "Key": format!("ledger/{number}/{name}"), "Index": 1}});
        // Writing an equal value changes no index. So `b` is written twice with different flags.
        let mut operations = vec![key("set", "a"), key("set", "b"), key("set", "b")];
        operations[1]["KV"]["Flags"] = 1.into();
        let must_fail = caller.random.random_bool(0.1);
        operations.extend(must_fail.then(|| key("check-index", "missing")));
        let body = Value::from(operations).to_string();
        let any = caller.random.random_range(0..caller.shared.datacenters);
        let datacenter = if caller.random.random_bool(0.2) { any } else { caller.datacenter };
        let reply = if datacenter == caller.datacenter {
            caller.demand("PUT", "/v1/txn", &body, &[if must_fail { 409 } else { 200 }])
        } else {
            caller.send(Some(tokens::WRITER), "PUT", &format!("/v1/txn?dc={}", datacenter_name(datacenter)), &body)
        };
        let is_refused = reply.result.as_ref().is_ok_and(|answer| answer.text().contains("No cluster leader"));
        let expected = match reply.with_status(200) {
            _ if reply.is_unsent() => return,
            _ if must_fail || is_refused => Expected::Absent,
            Some(_) => Expected::Present,
            None => Expected::Either,
        };
        locked(&self.sent).insert(number, Sent { datacenter, span: reply.span, expected });
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let mut sent = locked(&self.sent);
        for datacenter in installation.datacenters() {
            let rows = read_at_leader(installation, datacenter, "/v1/kv/ledger/?recurse&consistent")?;
            let rows: HashMap<&str, &Value> = rows.iter().filter_map(|row| Some((row["Key"].as_str()?, row))).collect();
            for (number, sent) in sent.iter_mut().filter(|(_, sent)| sent.datacenter == datacenter) {
                let is_discarded =
                    timeline.rollbacks_in(datacenter).any(|rollback| rollback.discarded.overlaps(sent.span));
                if is_discarded && sent.expected == Expected::Present {
                    sent.expected = Expected::Either;
                }
                let found = ["a", "b"].map(|name| rows.get(format!("ledger/{number}/{name}").as_str()).copied());
                // A mirror copies lost keys back one by one.
                let is_mirrored = installation.mirror.is_some() && sent.expected == Expected::Either;
                if let Some(wrong) = check(sent.expected, found).filter(|_| !is_mirrored) {
                    let name = datacenter_name(datacenter);
                    return Err(Oracle::Durability
                        .violated(format!("ledger/{number}/ in {name}, sent at {}, {wrong}", sent.span)));
                }
            }
        }
        Ok(sent.len())
    }
}

fn check(expected: Expected, rows: [Option<&Value>; 2]) -> Option<&'static str> {
    match (expected, rows) {
        (Expected::Present, [None, None]) => Some("was acknowledged and is lost"),
        (_, [None, None]) => None,
        (Expected::Absent, _) => Some("was refused and is there"),
        (_, [Some(a), Some(b)]) if a["CreateIndex"] != b["CreateIndex"] => Some("was applied at two indexes"),
        (_, [Some(_), Some(b)]) => (b["CreateIndex"] != b["ModifyIndex"]).then_some("was applied twice"),
        _ => Some("was applied in part"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_damage_is_named() {
        let row = |created: u64, modified: u64| json!({"CreateIndex": created, "ModifyIndex": modified});
        let once = row(5, 5);
        let twice = row(5, 6);
        let later = row(6, 6);
        for (expected, rows, wrong) in [
            (Expected::Present, [Some(&once), Some(&once)], None),
            (Expected::Either, [None, None], None),
            (Expected::Present, [None, None], Some("was acknowledged and is lost")),
            (Expected::Absent, [Some(&once), Some(&once)], Some("was refused and is there")),
            (Expected::Either, [Some(&once), None], Some("was applied in part")),
            (Expected::Either, [Some(&twice), Some(&twice)], Some("was applied twice")),
            (Expected::Present, [Some(&once), Some(&later)], Some("was applied at two indexes")),
        ] {
            assert_eq!(check(expected, rows), wrong, "{expected:?} {rows:?}");
        }
    }
}
