//! Runs the checks of nodes without an agent. Only the kinds that are listed here can run: they start no process.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, select_all},
};
use lictor_base::network::Network;
use lictor_net::{
    limits::{Claimant, Turn, Turns},
    outbound::{HttpUrl, Outbound, host_and_port, literal_ip},
};
use lictor_registry::model::{CheckDefinition, Status};
use lictor_telemetry::metrics::CHECK_RUNS;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use tokio::time::timeout;

use super::{
    Streak, grpc, h2ping, http, kind_name,
    runner::{REQUEST_TIMEOUT, Schedule, time_limit},
    tcp, udp,
};
use crate::CONCURRENT_REQUESTS_MAX;

/// For a definition without an interval, as in consul-esm.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Keeps hanging checks from holding all turns.
const MAX_TIMEOUT: Duration = Duration::from_mins(1);
/// A run is overdue when it has waited for its whole interval, and at least this long.
const MIN_OVERDUE: Duration = Duration::from_secs(5);
/// The open runs of each pool, in all and for one service. A run cannot be interrupted, so a fair order alone would leave it
/// waiting for the timeouts of others. One service can fill the first pool, but it takes 256 to fill the last.
const POOLS: [(usize, usize); 3] = [(CONCURRENT_REQUESTS_MAX, CONCURRENT_REQUESTS_MAX), (256, 16), (256, 1)];

#[derive(Clone, Copy)]
enum Protocol {
    Http,
    Tcp,
    Udp,
    Grpc,
    H2Ping,
}

/// A check that needs only the network.
#[derive(Clone, Copy)]
pub struct RemoteCheck<'a> {
    definition: &'a CheckDefinition,
    protocol: Protocol,
}

impl<'a> RemoteCheck<'a> {
    /// `None` for all other kinds.
    pub fn of(definition: &'a CheckDefinition) -> Option<Self> {
        let protocol = match kind_name(definition) {
            "http" => Protocol::Http,
            "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            "grpc" => Protocol::Grpc,
            "h2ping" => Protocol::H2Ping,
            _ => return None,
        };
        Some(Self { definition, protocol })
    }

    /// The target's address, unless it has a name.
    pub fn ip(self) -> Option<IpAddr> {
        literal_ip(&self.host()?)
    }

    fn host(self) -> Option<SmolStr> {
        let definition = self.definition;
        let address: &str = match self.protocol {
            Protocol::Http => return Some(HttpUrl::parse(&definition.http).ok()?.host().into()),
            Protocol::Tcp => &definition.tcp,
            Protocol::Udp => &definition.udp,
            Protocol::Grpc => definition.grpc.split('/').next()?,
            Protocol::H2Ping => &definition.h2ping,
        };
        host_and_port(address).ok().map(|(host, _)| host.into())
    }

    fn probe<'b>(
        &'b self,
        limit: Duration,
        outbound: &'b Outbound,
        search: &'b http::BodySearch,
    ) -> BoxFuture<'b, (Status, String)> {
        match self.protocol {
            Protocol::Http => http::probe(self.definition, false, limit, outbound, search).boxed(),
            Protocol::Tcp => tcp::probe(self.definition, limit, outbound).boxed(),
            Protocol::Udp => udp::probe(self.definition, limit, outbound).boxed(),
            Protocol::Grpc => grpc::probe(self.definition, limit, outbound).boxed(),
            Protocol::H2Ping => h2ping::probe(self.definition, limit, outbound).boxed(),
        }
    }

    async fn is_outside(self, limit: Duration, outbound: &Outbound) -> bool {
        let Some(host) = self.host() else { return false };
        let Ok(Ok(ips)) = timeout(limit, outbound.addresses(&host)).await else { return false };
        outbound.allowed(ips.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect()).is_err()
    }
}

/// What a run has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteResult {
    /// The target has no address within the networks. That says nothing about its health.
    Outside,
    Ran {
        streak: Streak,
        output: SmolStr,
    },
}

/// What a [`RemoteRunner`] reports about a check.
#[derive(Debug, PartialEq, Eq)]
pub enum RemoteEvent {
    /// A run has started in time.
    OnTime,
    /// A run still waits for its turn.
    Overdue,
    Finished(RemoteResult),
}

/// Runs remote checks within some networks. They have their own limit, so that they never delay the host's checks.
pub struct RemoteRunner {
    outbound: Outbound,
    pools: [Turns; POOLS.len()],
}

impl RemoteRunner {
    pub fn new(networks: Vec<Network>) -> Self {
        Self {
            outbound: Outbound::confined_to(networks),
            pools: POOLS.map(|(total, per_service)| Turns::new(total, per_service)),
        }
    }

    /// Runs a check at each interval, until the future is dropped.
    pub async fn repeat(
        &self,
        check: RemoteCheck<'_>,
        service: Claimant,
        runs_immediately: bool,
        mut record: impl FnMut(RemoteEvent),
    ) {
        let definition = check.definition;
        let interval = if definition.interval.is_zero() { DEFAULT_INTERVAL } else { definition.interval };
        let limit = time_limit(definition, REQUEST_TIMEOUT).min(MAX_TIMEOUT);
        let mut schedule = Schedule::new(interval.max(MIN_INTERVAL), runs_immediately);
        let mut streak = Streak::default();
        let search = http::BodySearch::default();

        // The futures are boxed, because a check waits most of the time.
        loop {
            schedule.next().await;
            let _turn = Box::pin(self.turn(service, interval, &mut record)).await;

            let run = check.probe(limit, &self.outbound, &search);
            let Some((status, output)) = schedule.result_of(run).await else { continue };
            if status == Status::Critical && Box::pin(check.is_outside(limit, &self.outbound)).await {
                record(RemoteEvent::Finished(RemoteResult::Outside));
                continue;
            }
            CHECK_RUNS.count(status as usize);
            streak.add(status, definition);
            record(RemoteEvent::Finished(RemoteResult::Ran { streak, output: output.into() }));
        }
    }

    /// Waits for the first pool that has room, and records whether that takes too long.
    async fn turn(&self, service: Claimant, interval: Duration, mut record: impl FnMut(RemoteEvent)) -> Turn<'_> {
        let queues = self.pools.each_ref().map(|pool| pool.wait(service).boxed());
        let mut first = select_all(queues);
        if let Ok((turn, ..)) = timeout(interval.max(MIN_OVERDUE), &mut first).await {
            record(RemoteEvent::OnTime);
            return turn;
        }

        record(RemoteEvent::Overdue);
        first.await.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hanging_runs_delay_only_their_own_service_and_that_is_reported() {
        let runner = RemoteRunner::new(Vec::new());
        let mut hanging = Vec::new();
        for number in 0..256 {
            let service = Claimant::AGENT.part(number);
            let mut events = Vec::new();
            while let Ok(turn) =
                timeout(MAX_TIMEOUT, runner.turn(service, MIN_INTERVAL, |event| events.push(event))).await
            {
                hanging.push(turn);
            }
            assert!(matches!(events[..], [RemoteEvent::OnTime, .., RemoteEvent::Overdue]), "{number}: {events:?}");
        }
        assert_eq!(hanging.len(), 1536);
    }
}
