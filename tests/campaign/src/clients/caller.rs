//! Sends the requests of one thread to its agent, and judges how long those took that must succeed.

use std::{
    net::{IpAddr, Ipv4Addr, UdpSocket},
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

use lictor_tests::http::{Answer, Client, Failure};
use rand::{SeedableRng, rngs::SmallRng};

use super::{Shared, locked, taken};
use crate::{
    installation::{HTTP_PORT, tokens},
    oracles::{Oracle, Violation},
    timeline::{Span, Timeline, now},
};

/// Longest time for a request while a majority is reachable: the default of `rpc_hold_timeout`.
const PROMISED: Duration = Duration::from_secs(7);
/// Timeout for a response.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

pub struct Caller {
    pub shared: Arc<Shared>,
    pub agent: usize,
    pub datacenter: usize,
    pub address: Ipv4Addr,
    pub random: SmallRng,
    /// Number of requests so far.
    pub sent: u64,
}

/// What became of a request.
pub struct Reply {
    pub span: Span,
    pub result: Result<Answer, Failure>,
}

impl Reply {
    /// The response, if it has this status.
    pub fn with_status(&self, status: u16) -> Option<&Answer> {
        self.result.as_ref().ok().filter(|answer| answer.status == status)
    }

    /// The body of a response with the status 200.
    pub fn json(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(&self.with_status(200)?.body).ok()
    }

    /// Whether the response says that a leader has confirmed its data within a second.
    pub fn is_current(&self) -> bool {
        let Ok(answer) = &self.result else { return false };
        let age_ms = answer.header("x-consul-lastcontact").and_then(|age| age.parse::<u64>().ok());
        answer.header("x-consul-knownleader") == Some("true") && age_ms.is_some_and(|age| age < 1000)
    }

    pub fn is_unsent(&self) -> bool {
        matches!(self.result, Err(Failure::Unsent(_)))
    }

    pub fn describe(&self) -> String {
        match &self.result {
            Ok(answer) => format!("{} {:.200}", answer.status, answer.text().trim()),
            Err(failure) => failure.to_string(),
        }
    }
}

impl Caller {
    pub(super) fn new(shared: Arc<Shared>, agent: usize, writes: bool) -> Self {
        let random = SmallRng::seed_from_u64(shared.seed ^ (2 * agent as u64 + u64::from(writes) + 1) << 48);
        let datacenter = shared.timeline().members[agent].datacenter;
        Self { shared, agent, datacenter, address: Ipv4Addr::UNSPECIFIED, random, sent: 0 }
    }

    /// Looks up the agent's present address. Returns false if clients must not use the agent.
    pub(super) fn find_agent(&mut self) -> bool {
        let address = self.shared.timeline().members[self.agent].address;
        address.inspect(|address| self.address = *address).is_some()
    }

    /// The address at which the agents reach this process.
    pub fn own_ip(&self) -> Option<IpAddr> {
        own_ip(self.address)
    }

    /// A number that no other caller gets.
    pub fn unique(&self) -> u64 {
        self.shared.next_number.fetch_add(1, Relaxed)
    }

    /// Sends a request that may fail at any time.
    pub fn send(&mut self, token: Option<&'static str>, method: &str, path: &str, body: &str) -> Reply {
        let client = Client::at((self.address, HTTP_PORT).into()).with_time_out(ANSWER_LIMIT).showing(token);
        let start = now();
        self.sent += 1;
        let result = client.attempt(method, path, &[], body.as_bytes());
        Reply { span: Span::since(start), result }
    }

    /// Sends a request with the writer's token. While the agent reaches a majority, it must get one of these statuses.
    pub fn demand(&mut self, method: &str, path: &str, body: &str, statuses: &[u16]) -> Reply {
        let reply = self.send(Some(tokens::WRITER), method, path, body);
        let has_succeeded = statuses.iter().any(|status| reply.with_status(*status).is_some());
        let failure = (!has_succeeded || reply.span.length() > PROMISED)
            .then(|| format!("{method} {path}: {}", reply.describe()));
        locked(&self.shared.demands.0).push(Demand { agent: self.agent, span: reply.span, failure });
        reply
    }
}

/// The address at which this host reaches this process.
pub fn own_ip(host: Ipv4Addr) -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect((host, HTTP_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

struct Demand {
    agent: usize,
    span: Span,
    failure: Option<String>,
}

#[derive(Default)]
pub struct Demands(Mutex<Vec<Demand>>);

impl Demands {
    /// Returns a summary, and the first request that failed although its agent reached a majority.
    pub(super) fn judge(&self, timeline: &Timeline) -> (String, Option<Violation>) {
        let mut demands = taken(&self.0);
        let all = demands.len();
        demands.retain(|demand| timeline.has_majority(demand.agent, demand.span));
        let longest = demands.iter().map(|demand| demand.span.length()).max().unwrap_or_default();
        let failed: Vec<_> = demands.iter().filter_map(|demand| Some((demand, demand.failure.as_ref()?))).collect();
        let violation = failed.first().map(|(first, failure)| {
            let name = &timeline.members[first.agent].name;
            let count = failed.len();
            Oracle::Availability.violated(format!("{name} at {}: {failure} (the first of {count})", first.span))
        });
        (format!("{all} requests, {} with a majority (longest {longest:.2?})", demands.len()), violation)
    }
}
