//! No token sees or changes what it may not. Tokens with different rights send the same requests to the same agents, so
//! that they meet in shared reads, copies and caches.

use std::sync::Mutex;

use lictor_tests::dns;
use rand::{RngExt, seq::IndexedRandom};
use serde_json::json;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{
        DNS_PORT, Installation, datacenter_name,
        tokens::{self, GUEST, PRIVATE_MARK, PROMOTED, READER, WRITER},
    },
    oracles::{Oracle, Violation},
    timeline::{Timeline, clock, now},
};

/// Each response has private data if the token may read it. No path has [`PRIVATE_MARK`].
const READS: [&str; 11] = [
    "/v1/lictor/history/keys/shared/?recurse&limit=20",
    "/v1/lictor/history/diff/shared/?recurse&from=2s",
    "/v1/lictor/history/events?service=private",
    "/v1/kv/shared/?recurse&stale",
    "/v1/kv/shared/?recurse&stale",
    "/v1/kv/shared/?recurse",
    "/v1/kv/shared/?keys&cached",
    "/v1/health/service/private?stale",
    "/v1/catalog/service/private?cached",
    "/v1/catalog/services?stale",
    "/v1/catalog/node/external?",
];
const CALLERS: [Option<&str>; 6] = [Some(PROMOTED), Some(PROMOTED), Some(WRITER), Some(READER), Some(GUEST), None];

#[derive(Default)]
pub struct Secrecy {
    /// For each request of a token without private rights: its agent, and the fault.
    attempts: Mutex<Vec<(usize, Option<String>)>>,
}

impl Secrecy {
    fn record(&self, caller: &Caller, wrong: Option<String>) {
        locked(&self.attempts).push((caller.agent, wrong.map(|wrong| format!("at {}: {wrong}", clock(now())))));
    }
}

impl Workload for Secrecy {
    fn read(&self, caller: &mut Caller) {
        if caller.shared.restricts_dns && caller.random.random_bool(0.1) {
            let found = dns::Client::at((caller.address, DNS_PORT).into()).ports("private.service.consul");
            return self.record(
                caller,
                found.is_ok_and(|ports| !ports.is_empty()).then(|| "DNS has the private service".into()),
            );
        }
        let mut path = READS.choose(&mut caller.random).copied().unwrap_or_default().to_owned();
        if caller.random.random_bool(0.1) {
            path += &format!("&dc={}", datacenter_name(caller.random.random_range(0..caller.shared.datacenters)));
        }
        // Agents keep copies of repeatedly read keys.
        for token in [(); 3].map(|()| CALLERS.choose(&mut caller.random).copied().flatten()) {
            let reply = caller.send(token, "GET", &path, "");
            if !matches!(token, Some(PROMOTED | WRITER)) {
                let has_leaked = reply.with_status(200).is_some_and(|answer| answer.text().contains(PRIVATE_MARK));
                self.record(
                    caller,
                    has_leaked.then(|| format!("{path} gives private data to {}", tokens::name(token))),
                );
            }
        }
    }

    fn write(&self, caller: &mut Caller) {
        let value = caller.unique().to_string();
        let service =
            json!({"Node": "external", "Address": "192.0.2.1", "Service": {"Service": "forbidden"}}).to_string();
        let forbidden = [
            ("PUT", "/v1/kv/shared/public/0?", value.as_str()),
            ("PUT", "/v1/catalog/register?", &service),
            ("PUT", "/v1/agent/service/register?", r#"{"Name": "forbidden"}"#),
            ("PUT", "/v1/acl/token?", "{}"),
            ("DELETE", "/v1/kv/shared/?recurse&", ""),
            // Requests that fail for another reason must not put their token into the log.
            ("DELETE", "/v1/kv/shared/?recurse&cas=1&", ""),
            ("PUT", "/v1/txn?", "{"),
        ];
        match forbidden.get(caller.random.random_range(0..2 * forbidden.len())) {
            Some((method, path, body)) => {
                let reply = caller.send(None, method, &format!("{path}token={READER}"), body);
                self.record(
                    caller,
                    reply.with_status(200).map(|_| format!("{method} {path} works with the reader's token")),
                );
            }
            None => drop(caller.demand("PUT", "/v1/kv/shared/public/0", &value, &[200])),
        }
    }

    fn judge(&self, _: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let attempts = taken(&self.attempts);
        match attempts.iter().find_map(|(agent, wrong)| Some((agent, wrong.as_ref()?))) {
            Some((agent, wrong)) => Err(Oracle::Secrecy.violated(format!("{} {wrong}", timeline.members[*agent].name))),
            None => Ok(attempts.len()),
        }
    }
}
