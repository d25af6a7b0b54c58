//! Selects the recursors for a name, and tries them in turn.

use std::{io, sync::Arc, time::Duration};

use lictor_config::dns::{Recursor, RecursorStrategy, Settings};
use lictor_net::outbound::Outbound;
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::{connections::Connections, datagrams, question::ForwardedQuery, response::Received};
use crate::Transport;

/// How long a recursor that failed is tried after the others.
const FAILED_LAST: Duration = Duration::from_secs(10);
/// The weight of a new response time in the average.
const NEW_TIME_WEIGHT: f64 = 0.3;
/// The factor on a recursor's average for each query that goes to another one, so that it is measured again some time.
const UNUSED_DECAY: f64 = 0.98;

/// All recursors of a node.
pub(super) struct Upstreams {
    /// Those with the longest domains come first.
    all: Vec<Upstream>,
    timeout: Duration,
    strategy: RecursorStrategy,
}

struct Upstream {
    recursor: Recursor,
    connections: Connections,
    record: Mutex<TrackRecord>,
}

/// How a recursor has answered lately.
#[derive(Clone, Copy, Default)]
struct TrackRecord {
    /// When it last gave no response, unless it has answered since.
    failed: Option<Instant>,
    /// A moving average; zero before the first query.
    response_time: Duration,
    /// Whether it has given no conclusive response since it was last probed for a loop.
    is_suspect: bool,
}

impl TrackRecord {
    fn measure(&mut self, time: Duration) {
        let weight = if self.response_time.is_zero() { 1.0 } else { NEW_TIME_WEIGHT };
        self.response_time = self.response_time.mul_f64(1.0 - weight) + time.mul_f64(weight);
    }
}

impl Upstreams {
    pub fn new(settings: &Settings) -> Self {
        let outbound = Arc::new(Outbound::default());
        let upstream = |recursor: &Recursor| Upstream {
            recursor: recursor.clone(),
            connections: Connections::new(outbound.clone()),
            record: Mutex::default(),
        };
        let mut all: Vec<Upstream> = settings.recursors.iter().map(upstream).collect();
        all.sort_by_key(|upstream| std::cmp::Reverse(upstream.recursor.domain.num_labels()));
        Self { all, timeout: settings.recursor_timeout, strategy: settings.recursor_strategy }
    }

    /// The recursors of the longest domain that contains the name. No others may learn of it.
    fn responsible(&self, asked: &ForwardedQuery) -> impl Iterator<Item = &Upstream> {
        let domain = self.all.iter().map(|upstream| &upstream.recursor.domain).find(|domain| asked.is_in(domain));
        self.all.iter().filter(move |upstream| Some(&upstream.recursor.domain) == domain)
    }

    /// Whether any recursor is responsible for the name.
    pub fn covers(&self, asked: &ForwardedQuery) -> bool {
        self.all.iter().rev().any(|upstream| asked.is_in(&upstream.recursor.domain))
    }

    /// Tries the recursors one after the other until one gives a conclusive response.
    pub async fn ask(&self, asked: &ForwardedQuery, transport: Transport) -> Option<Received> {
        for upstream in self.in_turn(asked) {
            let (address, started) = (upstream.recursor.address, Instant::now());
            let response = upstream.ask(asked, transport, self.timeout).await;
            let mut record = upstream.record.lock();
            match response {
                Ok(answer) if answer.is_conclusive() => {
                    record.failed = None;
                    record.measure(started.elapsed());
                    return Some(answer);
                }
                Ok(_) => tracing::debug!(recursor = %address, "DNS: recursor returned an error"),
                Err(error) => {
                    record.failed = Some(Instant::now());
                    tracing::debug!(recursor = %address, %error, "DNS: recursor did not respond");
                }
            }
            // A quick refusal must not make a recursor the fastest.
            record.measure(self.timeout);
            record.is_suspect = true;
        }
        None
    }

    /// The recursors that have failed since the last call, and those among `known`.
    pub fn take_suspects(&self, known: &[Recursor]) -> Vec<Recursor> {
        let is_suspect = |upstream: &&Upstream| {
            std::mem::take(&mut upstream.record.lock().is_suspect) || known.contains(&upstream.recursor)
        };
        self.all.iter().filter(is_suspect).map(|upstream| upstream.recursor.clone()).collect()
    }

    /// Sends a query to one recursor, and waits for the response without using it.
    pub async fn send_to(&self, recursor: &Recursor, query: &ForwardedQuery) {
        if let Some(upstream) = self.all.iter().find(|upstream| upstream.recursor == *recursor) {
            drop(upstream.ask(query, Transport::Udp, self.timeout).await);
        }
    }

    /// The responsible recursors in the order of the strategy, with those that failed recently last.
    fn in_turn(&self, asked: &ForwardedQuery) -> Vec<&Upstream> {
        let mut turn: Vec<&Upstream> = self.responsible(asked).collect();
        match self.strategy {
            RecursorStrategy::Sequential => {}
            RecursorStrategy::Random => turn.shuffle(&mut rand::rng()),
            RecursorStrategy::Fastest => turn.sort_by_cached_key(|upstream| upstream.record.lock().response_time),
        }
        turn.sort_by_cached_key(|upstream| upstream.record.lock().failed.is_some_and(|at| at.elapsed() < FAILED_LAST));
        for unused in turn.iter().skip(1) {
            let mut record = unused.record.lock();
            record.response_time = record.response_time.mul_f64(UNUSED_DECAY);
        }
        turn
    }
}

impl Upstream {
    /// Uses TLS if the recursor has it, TCP if the client does, and else UDP. A truncated response over UDP is requested again
    /// over TCP, and returned if that fails. Takes at most `limit`.
    async fn ask(&self, asked: &ForwardedQuery, transport: Transport, limit: Duration) -> io::Result<Received> {
        if transport == Transport::Tcp || self.recursor.tls_name.is_some() {
            return self.connections.ask(&self.recursor, asked, limit).await;
        }
        let started = Instant::now();
        let received = datagrams::ask(self.recursor.address, asked, limit).await?;
        if !received.is_cut() {
            return Ok(received);
        }
        Ok(self
            .connections
            .ask(&self.recursor, asked, limit.saturating_sub(started.elapsed()))
            .await
            .unwrap_or(received))
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::{Name, RecordType};

    use super::*;

    fn upstreams(recursors: &[&str], recursor_strategy: RecursorStrategy) -> Upstreams {
        let recursors = recursors.iter().map(|text| text.parse().unwrap()).collect();
        Upstreams::new(&Settings { recursors, recursor_strategy, ..Settings::default() })
    }

    fn ports(upstreams: &Upstreams, name: &str) -> Vec<u16> {
        let asked = ForwardedQuery::ours(&Name::from_ascii(name).unwrap(), RecordType::A);
        let ports: Vec<u16> =
            upstreams.in_turn(&asked).iter().map(|upstream| upstream.recursor.address.port()).collect();
        assert_eq!(upstreams.covers(&asked), !ports.is_empty());
        ports
    }

    #[test]
    fn a_name_goes_only_to_the_recursors_of_its_longest_domain() {
        let recursors = ["127.0.0.1:1", "test=127.0.0.1:2", "corp.test=127.0.0.1:3", "corp.test=127.0.0.1:4"];
        let all = upstreams(&recursors, RecursorStrategy::Sequential);
        for (name, expected) in [
            ("www.CORP.test.", &[3, 4][..]),
            ("corp.test.", &[3, 4]),
            ("xcorp.test.", &[2]),
            ("corp.test.example.", &[1]),
            (".", &[1]),
        ] {
            assert_eq!(ports(&all, name), expected, "{name}");
        }
        assert!(ports(&upstreams(&recursors[1..], RecursorStrategy::Sequential), "example.").is_empty());
    }

    #[test]
    fn the_fastest_comes_first_and_the_others_are_measured_again() {
        let all = upstreams(&["127.0.0.1:1", "127.0.0.1:2"], RecursorStrategy::Fastest);
        all.all[0].record.lock().measure(Duration::from_millis(100));
        all.all[1].record.lock().measure(Duration::from_millis(10));
        let to_fastest = (0..1000).take_while(|_| ports(&all, "example.") == [2, 1]).count();
        assert!((100..130).contains(&to_fastest), "{to_fastest}");
        all.all[0].record.lock().failed = Some(Instant::now());
        assert_eq!(ports(&all, "example."), [2, 1]);
    }
}
