//! The usage reports of many hosts at one server, at the interval that the server names.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use lictor_proto::internal::{FetchRequest, registry_client::RegistryClient};
use serde_json::{Value, json};
use tokio::{runtime::Runtime, time::sleep};
use tonic::transport::Channel;

use super::streams::runtime;

/// The services that each host looks up.
pub const LOOKUPS: usize = 50;
/// The key prefixes that it reads.
const PREFIXES: usize = 5;
/// The time over which the first reports are spread: the longest interval.
pub const START: Duration = Duration::from_secs(40);

/// Hosts that report until this is dropped.
pub struct Reports {
    counts: Arc<Counts>,
    _runtime: Runtime,
}

#[derive(Default)]
struct Counts {
    accepted: AtomicUsize,
    hosts: AtomicUsize,
}

impl Reports {
    /// Starts the hosts `host-0`, ... at the server with this RPC port. They look up some of the services `service-0`, ...
    pub fn start(port: u16, hosts: usize, connections: usize, services: usize) -> Self {
        let runtime = runtime();
        let counts = Arc::<Counts>::default();
        let address = format!("http://127.0.0.1:{port}");
        let connect = |_| Channel::from_shared(address.clone()).expect("a valid address").connect_lazy();
        let channels: Vec<_> = runtime.block_on(async { (0..connections).map(connect).collect() });
        for host in 0..hosts {
            let lookup =
                |number| json!([[format!("service-{}", (host * 7 + number) % services), "dns", null], 1.25, 0, 0]);
            let cost = |number| json!([[null, format!("app-{number}/config/")], {"Reads": 0.5, "Writes": 0.1, "Bytes": 300.0}]);
            let lookups: Value = (0..LOOKUPS).map(lookup).collect();
            let costs: Value = (0..PREFIXES).map(cost).collect();
            let report = json!({"Node": format!("host-{host}"), "Age": 3600, "Lookups": lookups, "Costs": costs});
            let delay = START.mul_f64(host as f64 / hosts as f64);
            runtime.spawn(report_always(
                channels[host % connections].clone(),
                report.to_string(),
                delay,
                counts.clone(),
            ));
        }
        Self { counts, _runtime: runtime }
    }

    /// The number of reports that the server has accepted.
    pub fn accepted(&self) -> usize {
        self.counts.accepted.load(Relaxed)
    }

    /// The number of hosts whose last report was accepted.
    pub fn hosts(&self) -> usize {
        self.counts.hosts.load(Relaxed)
    }
}

async fn report_always(channel: Channel, report: String, delay: Duration, counts: Arc<Counts>) {
    let method = "POST".into();
    let path_and_query = "/v1/lictor/usage/report".into();
    let request = FetchRequest { method, path_and_query, body: report.into(), ..FetchRequest::default() };
    let mut client = RegistryClient::new(channel);
    let mut is_counted = false;
    sleep(delay).await;
    while let Some(interval) = send(&mut client, request.clone()).await {
        counts.accepted.fetch_add(1, Relaxed);
        counts.hosts.fetch_add(usize::from(!std::mem::replace(&mut is_counted, true)), Relaxed);
        sleep(interval.mul_f64(rand::random_range(0.9..1.0))).await;
    }
    counts.hosts.fetch_sub(usize::from(is_counted), Relaxed);
}

/// Returns the time until the next report; `None` if this one has failed.
async fn send(client: &mut RegistryClient<Channel>, request: FetchRequest) -> Option<Duration> {
    let mut replies = client.fetch(request).await.ok()?.into_inner();
    let receipt: Value = serde_json::from_slice(&replies.message().await.ok()??.body).ok()?;
    while replies.message().await.ok()?.is_some() {}
    Some(Duration::from_millis(receipt["IntervalMs"].as_u64()?))
}
