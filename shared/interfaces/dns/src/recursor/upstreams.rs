//! Selects the recursors for a name, and tries them in turn.

use std::{cmp::Reverse, io, time::Duration};

use hickory_proto::rr::Name;
use lictor_config::dns::{Recursor, RecursorStrategy, Settings};
use lictor_telemetry::metrics::recursors::{QueryOutcome, RESPONSE_SECONDS};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::{
    RecursorFault, connection::Connection, datagrams, question::ForwardedQuery, response::RawResponse, shares::Shares,
};
use crate::Transport;

/// How long a recursor that failed is tried after the others. Then one query tries it at its usual place.
const DEMOTION_TIME: Duration = Duration::from_secs(10);
/// The weight of a new response time in the average.
const NEW_TIME_WEIGHT: f64 = 0.3;
/// The factor on a recursor's average for each query that goes to another one, so that it is measured again some time.
const UNUSED_DECAY: f64 = 0.98;

/// All recursors of a node.
pub(super) struct Upstreams {
    /// Those with the longest domains come first.
    routes: Vec<Route>,
    pub timeout: Duration,
    strategy: RecursorStrategy,
}

/// The recursors of one domain.
pub(super) struct Route {
    pub domain: Name,
    pub shares: Shares,
    upstreams: Vec<Upstream>,
}

pub(super) struct Upstream {
    pub recursor: Recursor,
    pub record: Mutex<TrackRecord>,
    connection: Connection,
}

/// How a recursor has answered lately.
#[derive(Clone, Copy, Default)]
pub(super) struct TrackRecord {
    /// When it last gave no response or was tried again, unless it has answered since.
    failed: Option<Instant>,
    /// A moving average; zero before the first query.
    response_time: Duration,
    /// Whether it has given no conclusive response since it was last probed.
    pub is_suspect: bool,
    /// Whether its last query got a conclusive response.
    pub has_answered: bool,
    /// The result of its last probe.
    pub fault: Option<RecursorFault>,
}

impl TrackRecord {
    fn measure(&mut self, time: Duration) {
        let weight = if self.response_time.is_zero() { 1.0 } else { NEW_TIME_WEIGHT };
        self.response_time = self.response_time.mul_f64(1.0 - weight) + time.mul_f64(weight);
    }

    /// Whether the next query tries the other recursors first.
    fn comes_last(&mut self) -> bool {
        match &mut self.failed {
            Some(since) if since.elapsed() >= DEMOTION_TIME => {
                *since = Instant::now();
                false
            }
            failed => failed.is_some(),
        }
    }
}

impl Route {
    /// Whether all of its recursors have failed their last query and a probe. A query alone may have been for a slow name.
    pub fn is_silent(&self) -> bool {
        self.upstreams
            .iter()
            .map(|upstream| *upstream.record.lock())
            .all(|record| record.failed.is_some() && record.fault.is_some())
    }
}

impl Upstreams {
    pub fn new(settings: &Settings) -> Self {
        let mut routes: Vec<Route> = Vec::new();
        for recursor in &settings.recursors {
            let upstream =
                Upstream { recursor: recursor.clone(), record: Mutex::default(), connection: Connection::default() };
            match routes.iter_mut().find(|route| route.domain == recursor.domain) {
                Some(route) => route.upstreams.push(upstream),
                None => routes.push(Route {
                    domain: recursor.domain.clone(),
                    shares: Shares::new(),
                    upstreams: vec![upstream],
                }),
            }
        }
        routes.sort_by_key(|route| Reverse(route.domain.num_labels()));
        Self { routes, timeout: settings.recursor_timeout, strategy: settings.recursor_strategy }
    }

    pub fn all(&self) -> impl Iterator<Item = &Upstream> {
        self.routes.iter().flat_map(|route| &route.upstreams)
    }

    /// The recursors of the longest domain that contains the name. No others may learn of it.
    pub fn route(&self, query: &ForwardedQuery) -> Option<&Route> {
        self.routes.iter().find(|route| query.is_in(&route.domain))
    }

    /// Tries the recursors one after the other until one gives a conclusive response. Otherwise returns the first SERVFAIL,
    /// or a truncated response if the client can act on it.
    pub async fn ask(&self, query: &ForwardedQuery, transport: Transport) -> Option<RawResponse> {
        let mut failure = None;
        let upstreams = self.in_order(query);
        let mut referrals = 0;
        for upstream in &upstreams {
            let address = upstream.recursor.address;
            let started = Instant::now();
            let mut response = upstream.ask(query, transport, self.timeout).await;
            if let Ok(answer) = &mut response {
                referrals += usize::from(answer.is_referral());
                // No recursor knows better.
                if referrals == upstreams.len() {
                    answer.trust_if_empty();
                }
            }

            let mut record = upstream.record.lock();
            record.failed = response.is_err().then(Instant::now);
            record.has_answered = response.as_ref().is_ok_and(RawResponse::is_conclusive);
            match response {
                Ok(answer) if answer.is_conclusive() => {
                    let took = started.elapsed();
                    QueryOutcome::Answered.count();
                    RESPONSE_SECONDS.observe(took);
                    record.measure(took);
                    return Some(answer);
                }
                Ok(answer) => {
                    QueryOutcome::Error.count();
                    tracing::debug!(recursor = %address, "DNS: recursor returned an error");
                    if answer.is_server_failure() || (answer.is_truncated() && transport == Transport::Udp) {
                        failure.get_or_insert(answer);
                    }
                }
                Err(error) => {
                    QueryOutcome::NoResponse.count();
                    tracing::debug!(recursor = %address, %error, "DNS: recursor did not respond");
                }
            }
            // A quick refusal must not make a recursor the fastest.
            record.measure(self.timeout);
            record.is_suspect = true;
        }
        failure
    }

    /// The responsible recursors in the order of the strategy, with those that failed recently last.
    fn in_order(&self, query: &ForwardedQuery) -> Vec<&Upstream> {
        let mut candidates: Vec<&Upstream> = self.route(query).into_iter().flat_map(|route| &route.upstreams).collect();
        match self.strategy {
            RecursorStrategy::Sequential => {}
            RecursorStrategy::Random => candidates.shuffle(&mut rand::rng()),
            RecursorStrategy::Fastest => candidates.sort_by_cached_key(|upstream| upstream.record.lock().response_time),
        }
        candidates.sort_by_cached_key(|upstream| upstream.record.lock().comes_last());
        for unused in candidates.iter().skip(1) {
            let mut record = unused.record.lock();
            record.response_time = record.response_time.mul_f64(UNUSED_DECAY);
        }
        candidates
    }
}

impl Upstream {
    /// Sends a query, and repeats it without EDNS if the recursor does not understand it. Takes at most `limit`.
    pub async fn ask(&self, query: &ForwardedQuery, transport: Transport, limit: Duration) -> io::Result<RawResponse> {
        let started = Instant::now();
        let received = self.exchange(query, transport, limit).await?;
        if query.has_edns() && received.may_lack_edns() {
            return self.exchange(&query.without_edns(), transport, limit.saturating_sub(started.elapsed())).await;
        }
        Ok(received)
    }

    /// Uses TLS if the recursor has it, TCP if the client does, and else UDP. A truncated response over UDP is requested again
    /// over TCP, and returned if that fails.
    async fn exchange(&self, query: &ForwardedQuery, transport: Transport, limit: Duration) -> io::Result<RawResponse> {
        // Boxed, because this future is large, and most queries do not need it.
        let by_connection = |limit| Box::pin(self.connection.ask(&self.recursor, query, limit));
        if transport == Transport::Tcp || self.recursor.tls_name.is_some() {
            return by_connection(limit).await;
        }
        let started = Instant::now();
        let received = datagrams::ask(self.recursor.destination()?, query, limit).await?;
        if !received.is_truncated() {
            return Ok(received);
        }
        Ok(by_connection(limit.saturating_sub(started.elapsed())).await.unwrap_or(received))
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::RecordType;

    use super::*;

    fn upstreams(recursors: &[&str], recursor_strategy: RecursorStrategy) -> Upstreams {
        let recursors = recursors.iter().map(|text| text.parse().unwrap()).collect();
        Upstreams::new(&Settings { recursors, recursor_strategy, ..Settings::default() })
    }

    fn ports(upstreams: &Upstreams, name: &str) -> Vec<u16> {
        let query = ForwardedQuery::ours(&Name::from_ascii(name).unwrap(), RecordType::A);
        let ports: Vec<u16> =
            upstreams.in_order(&query).iter().map(|upstream| upstream.recursor.address.port()).collect();
        assert_eq!(upstreams.route(&query).is_some(), !ports.is_empty());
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

    #[tokio::test(start_paused = true)]
    async fn only_one_query_tries_a_failed_recursor_again() {
        let all = upstreams(&["127.0.0.1:1", "127.0.0.1:2"], RecursorStrategy::Sequential);
        all.routes[0].upstreams[0].record.lock().failed = Some(Instant::now());
        tokio::time::advance(DEMOTION_TIME).await;
        assert_eq!([(); 3].map(|()| ports(&all, "example.")[0]), [1, 2, 2]);
    }

    #[test]
    fn the_fastest_comes_first_and_the_others_are_measured_again() {
        let all = upstreams(&["127.0.0.1:1", "127.0.0.1:2"], RecursorStrategy::Fastest);
        all.routes[0].upstreams[0].record.lock().measure(Duration::from_millis(100));
        all.routes[0].upstreams[1].record.lock().measure(Duration::from_millis(10));
        let to_fastest = (0..1000).take_while(|_| ports(&all, "example.") == [2, 1]).count();
        assert!((100..130).contains(&to_fastest), "{to_fastest}");
        all.routes[0].upstreams[0].record.lock().failed = Some(Instant::now());
        assert_eq!(ports(&all, "example."), [2, 1]);
    }
}
