//! A sidecar with a small memory budget, whose clients misuse each streaming interface in turn.

use std::{
    fs,
    iter::repeat_n,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
    time::Duration,
};

use http::Request;
use lictor_proto::{
    discovery::{DeltaDiscoveryRequest, DiscoveryRequest},
    v1::{self, watch_keys_request::Subject},
};
use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use prost::Message;
use serde_json::{Value, json};

use super::{
    HTTPS, WITHIN,
    client::{Client, Content, call, get, message, with_header},
};

const BUDGET_MIB: u64 = 150;
/// The part of the budget for the code of an optimized program. That of a debug build is larger, so the test does not measure it.
const CODE_MIB: u64 = 20;
const NODES: usize = 100;
const INSTANCES_OF_NODE: usize = 100;
/// Each misuse comes from so many addresses.
const ADDRESSES: usize = 4;
/// The bytes that a client takes of each stream: a heartbeat, and the beginning of a large message.
const WINDOW_BYTES: u32 = 1000;
/// The answers of DNS during each misuse, after it has had its effect.
const ANSWERS: u64 = 100;
const QUERY_PAUSE: Duration = Duration::from_millis(10);

const CLUSTERS: &str = "type.googleapis.com/envoy.config.cluster.v3.Cluster";
const ENDPOINTS: &str = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment";

/// What one address sends.
enum Misuse {
    /// So many calls on each of three connections to gRPC.
    Grpc(usize, Request<Content>),
    /// So many requests on one connection to HTTPS. `{}` in a target stands for the number of the request.
    Http2(usize, String),
    /// So many connections with a request each.
    Http1(usize, String),
}

fn framed(request: &impl Message) -> bytes::Bytes {
    message(request.encoded_len(), &request.encode_to_vec())
}

fn registry(method: &str, request: &impl Message) -> Misuse {
    Misuse::Grpc(200, call(&format!("/lictor.v1.Registry/{method}"), Content::Whole(framed(request))))
}

fn discovery(method: &str, request: &impl Message) -> Misuse {
    let method = format!("/envoy.service.discovery.v3.AggregatedDiscoveryService/{method}AggregatedResources");
    Misuse::Grpc(200, call(&method, Content::Begun(framed(request))))
}

fn misuses() -> Vec<(&'static str, Misuse)> {
    let keys =
        |prefix: &str| v1::WatchKeysRequest { subject: Some(Subject::Prefix(prefix.into())), ..Default::default() };
    let service = v1::WatchServiceRequest { service: "web".into(), ..Default::default() };
    let query = v1::WatchServiceRequest { query: "nearest".into(), ..Default::default() };
    let node = v1::WatchNodeRequest { node: "node-1".into(), ..Default::default() };
    let resolve = v1::ResolveRequest { service: "web".into(), ..Default::default() };
    let endpoints =
        DiscoveryRequest { type_url: ENDPOINTS.into(), resource_names: vec!["web".into()], ..Default::default() };
    let clusters = DeltaDiscoveryRequest { type_url: CLUSTERS.into(), ..Default::default() };
    let descriptors = Content::Begun(message(20, b"\x22\x12lictor.v1.Registry").repeat(20).into());
    let reflection = call("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", descriptors);

    let mut all = vec![
        ("watches of large keys", registry("WatchKeys", &keys("large/"))),
        ("watches of small keys", registry("WatchKeys", &keys("small/"))),
        ("watches of a service", registry("WatchService", &service)),
        ("watches of a prepared query", registry("WatchService", &query)),
        ("watches of all services", registry("WatchServices", &v1::WatchServicesRequest::default())),
        ("watches of a node", registry("WatchNode", &node)),
        ("lookups over gRPC", registry("Resolve", &resolve)),
        ("endpoints over xDS", discovery("Stream", &endpoints)),
        ("all clusters over incremental xDS", discovery("Delta", &clusters)),
        ("reflection", Misuse::Grpc(50, reflection)),
    ];
    for (name, streams, connections, target) in [
        ("blocking queries", 3000, 150, "/v1/health/service/none?stale&index=1&wait=5m"),
        ("blocking queries for keys", 1500, 150, "/v1/kv/none-{}?index=999999999&wait=5m"),
        ("a shared response", 1000, 100, "/v1/health/service/web?stale"),
        ("different responses", 12, 12, "/v1/health/service/web?stale&filter=Service.ID+!%3D+%22{}%22"),
        ("responses from a server", 40, 40, "/v1/kv/large/?recurse&unused={}"),
        ("the log", 200, 100, "/v1/agent/monitor?loglevel=debug"),
    ] {
        all.push((name, Misuse::Http2(streams, target.into())));
        all.push((name, Misuse::Http1(connections, target.into())));
    }
    all
}

impl Misuse {
    /// Returns the client, which holds everything until it is dropped.
    fn start(&self, cluster: &Cluster, agent: &Agent, address: usize) -> Client {
        let token = cluster.files().token();
        let numbered = |target: &str, number| target.replace("{}", &format!("{address}-{number}"));
        let mut client = Client::new(cluster).with_window(WINDOW_BYTES);
        match self {
            Self::Grpc(calls, request) => {
                let request = with_header(request.clone(), "x-consul-token", token);
                for _ in 0..3 {
                    client.send_requests(agent.address(agent.ports.grpc), repeat_n(request.clone(), *calls));
                }
            }
            Self::Http2(streams, target) => {
                let request = |number| with_header(get(&numbered(target, number)), "x-consul-token", token);
                client.send_requests(agent.address(HTTPS), (0..*streams).map(request));
            }
            Self::Http1(connections, target) => {
                for number in 0..*connections {
                    let target = numbered(target, number);
                    let request = format!("GET {target} HTTP/1.1\r\nHost: agent\r\nX-Consul-Token: {token}\r\n\r\n");
                    client.send_bytes(agent.address(agent.ports.http), 1, request);
                }
            }
        }
        client
    }
}

/// A service with 2,000 instances, 1,000 services with 8, a prepared query, and two folders of keys.
fn fill(server: &Agent) {
    let transact = |operations: Vec<Value>| server.http().put("/v1/txn", &operations.into()).unwrap();
    for node in 0..NODES {
        let name = format!("node-{node}");
        let instance = |number| {
            let service = if number < 20 { "web".to_owned() } else { format!("app-{}", (node * 80 + number) % 1000) };
            let meta = json!({"version": "1.2.3"});
            let service = json!({"ID": format!("i{number}"), "Service": service, "Port": 1000 + number, "Meta": meta});
            json!({"Service": {"Verb": "set", "Node": name, "Service": service}})
        };
        let node = json!({"Node": {"Verb": "set", "Node": {"Node": name, "Address": format!("10.0.0.{node}")}}});
        transact([node].into_iter().chain((0..INSTANCES_OF_NODE).map(instance)).collect());
    }

    let query = json!({"Name": "nearest", "Service": {"Service": "web"}});
    server.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();
    for batch in 0..20 {
        server.http().require("PUT", &format!("/v1/kv/large/{batch}"), &vec![7; 200_000]).unwrap();
        let set = |key| json!({"KV": {"Verb": "set", "Key": format!("small/{batch}/{key}"), "Value": "A".repeat(400)}});
        transact((0..100).map(set).collect());
    }
}

/// The memory of a process without its mapped files, in MiB.
fn anonymous_mib(agent: &Agent) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", agent.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("the agent runs");
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() >> 10
}

/// Ends the queries, also when the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn a_small_sidecar_answers_all_dns_queries_while_clients_misuse_its_streams() {
    let mut cluster = Cluster::init(1, 0);
    fill(&cluster.servers[0]);
    let settings = format!("-hcl=limits {{ memory_budget = {} }} ports {{ https = {HTTPS} }}", BUDGET_MIB << 20);
    cluster.sidecars.push(cluster.files().invite("small").argument(settings).started_unsettled());
    cluster.settle();
    let sidecar = &cluster.sidecars[0];
    assert_eq!(sidecar.passing("web").unwrap().len(), 2000);

    let is_over = AtomicBool::new(false);
    let answers = AtomicU64::new(0);
    let peak_mib = AtomicU64::new(0);
    thread::scope(|scope| {
        let _stop = Stop(&is_over);
        let queries = scope.spawn(|| {
            while !is_over.load(Relaxed) {
                let service = format!("app-{}.service.consul", answers.fetch_add(1, Relaxed) % 1000);
                assert!(!sidecar.dns().addresses(&service).unwrap().is_empty(), "{service}");
                peak_mib.fetch_max(anonymous_mib(sidecar), Relaxed);
                thread::sleep(QUERY_PAUSE);
            }
        });

        for (name, misuse) in misuses() {
            let mut clients = Vec::from_iter((0..ADDRESSES).map(|address| misuse.start(&cluster, sidecar, address)));
            if let Misuse::Grpc(..) = misuse {
                let responses = Vec::from_iter(clients.iter_mut().flat_map(Client::held_responses));
                let statuses = Vec::from_iter(responses.iter().map(|head| head.get("grpc-status")));
                assert!(statuses.contains(&None), "{name}: no call has begun");
                assert!(statuses.iter().flatten().all(|status| *status == "8"), "{name}: {statuses:?}");
            }

            let enough = answers.load(Relaxed) + ANSWERS;
            wait::until("DNS answers", WITHIN, || {
                assert!(!queries.is_finished(), "{name}: a query has failed");
                wait::ensure(answers.load(Relaxed) >= enough, || name.into())
            });
            let peak_mib = peak_mib.swap(0, Relaxed);
            eprintln!("{name}: {peak_mib} MiB");
            assert!(peak_mib + CODE_MIB <= BUDGET_MIB, "{name}: {peak_mib} MiB");

            drop(clients);
            wait::until("the streams end", WITHIN, || {
                sidecar.has_gauge("lictor_application_streams", 0)?;
                sidecar.has_gauge("lictor_http_blocked_readers", 0)
            });
        }
    });
    assert_eq!(sidecar.passing("web").unwrap().len(), 2000);
}
