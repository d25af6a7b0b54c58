//! One client without a credential fills each listener. The agent stays small, and serves others.

use std::{iter::repeat_n, net::UdpSocket};

use bytes::Bytes;
use http::Request;
use lictor_proto::discovery::DiscoveryRequest;
use lictor_tests::{agent::Agent, binary, cluster::Cluster, http::Answer, ports, wait};
use prost::Message;
use serde_json::{Value, json};

use super::{
    HTTPS, WITHIN, assert_serves_others,
    client::{Client, Content, call, get, message, request, with_header},
    wait_for_refusal,
};

const MAX_GROWTH_MIB: u64 = 256;
const GRPC_TLS: u16 = 8503;
const BLOCKING: &str = "/v1/health/service/none?stale&index=1&wait=5m";
const ENROLL: &str = "/lictor.internal.v1.Registry/Enroll";

/// Lets `fill` reach the limit with this label. Returns the client, which still holds everything.
fn withstands(cluster: &Cluster, agent: &Agent, limit: &str, fill: impl FnOnce(&mut Client)) -> Client {
    let before = agent.memory().resident;
    let mut client = Client::new(cluster).without_reading();
    fill(&mut client);
    wait_for_refusal(agent, limit);
    assert_serves_others(agent, agent);

    let growth_mib = (agent.memory().peak - before) >> 20;
    eprintln!("{} has grown by {growth_mib} MiB at {limit}", agent.name);
    assert!(growth_mib < MAX_GROWTH_MIB);
    wait::until("the refusal is logged", WITHIN, || {
        let log = agent.log();
        wait::ensure(log.lines().any(|line| line.contains("refusing a client") && line.contains(limit)), || log.clone())
    });
    client
}

/// Sends as many requests on each of several connections to HTTPS.
fn https_withstands(limit: &str, (connections, requests): (usize, usize), make: impl Fn(usize) -> Request<Content>) {
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let _greedy = withstands(&cluster, server, limit, |client| {
        (0..connections).for_each(|_| client.send_requests(server.address(HTTPS), (0..requests).map(&make)));
    });

    let mut other = Client::new(&cluster);
    other.send_requests(server.address(HTTPS), [get("/v1/status/leader")]);
    assert_eq!(other.responses()[0].status(), 200);
}

/// Repeats a call on several connections to gRPC: with TLS at a server, and without at a sidecar.
fn grpc_withstands((connections, calls): (usize, usize), method: &str, content: Content) {
    let cluster = Cluster::init(1, 1);
    let call_of_greedy = call(method, content);
    for (agent, port) in [(&cluster.servers[0], GRPC_TLS), (&cluster.sidecars[0], cluster.sidecars[0].ports.grpc)] {
        let address = agent.address(port);
        let _greedy = withstands(&cluster, agent, "grpc_memory", |client| {
            (0..connections).for_each(|_| client.send_requests(address, repeat_n(call_of_greedy.clone(), calls)));
        });

        let mut other = Client::new(&cluster);
        other.send_requests(address, [call("/grpc.health.v1.Health/Check", Content::Whole(message(0, b"")))]);
        assert_eq!(other.responses()[0].headers().get("grpc-status"), None, "a failure has its status in the head");
    }
}

#[test]
fn https_with_blocking_queries() {
    https_withstands("http_memory", (3, 8000), |_| get(BLOCKING));
}

#[test]
fn https_with_regular_expressions() {
    // The padding reaches the limit with fewer expressions, which a debug build compiles slowly.
    let padding = "&a".repeat(1500);
    https_withstands("http_memory", (1, 800), |number| {
        let patterns = [0, 1, 2, 3].map(|part| format!("Node.Node+matches+%22a%7B900%7D{number}-{part}%22"));
        get(&format!("{BLOCKING}&filter={}{padding}", patterns.join("+or+")))
    });
}

#[test]
fn https_with_many_parameters() {
    let target = format!("{BLOCKING}{}", "&a=b".repeat(4000));
    https_withstands("http_memory", (1, 600), |_| get(&target));
}

#[test]
fn https_with_unfinished_bodies() {
    let body = Content::Begun(vec![0; 400_000].into());
    https_withstands("http_bodies", (8, 100), |_| request("PUT", "/v1/kv/a", body.clone()));
}

#[test]
fn https_with_unread_responses() {
    // The compression of headers repeats it in a byte.
    let padding = "a".repeat(2500);
    let targets = ["/v1/openapi.json", "/v1/openapi.json?pretty", "/ui/", "/v1/agent/self"];
    https_withstands("http_memory", (4, 7000), |number| with_header(get(targets[number % 4]), "padding", &padding));
}

#[test]
fn https_with_unread_responses_that_no_cache_shares() {
    // The streams alone would fit into this share.
    let configure = |agent: Agent| agent.argument("-hcl=limits { request_memory_per_client = 33554432 }");
    let cluster = Cluster::init_with(&binary::path("lictor"), 1, 0, configure);
    let server = &cluster.servers[0];
    let id_of = |created: Answer| serde_json::from_slice::<Value>(&created.body).unwrap()["ID"].take();
    let session = id_of(server.http().put("/v1/session/create", &json!({})).unwrap());
    let query = json!({"Session": session, "Service": {"Service": "web", "Tags": ["a".repeat(8000)]}});
    let created = server.http().showing(None).require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();
    let read = get(&format!("/v1/query/{}/explain?stale", id_of(created).as_str().unwrap()));
    withstands(&cluster, server, "http_memory", |client| {
        client.send_requests(server.address(HTTPS), repeat_n(read, 2500))
    });
}

#[test]
fn http_with_unfinished_bodies() {
    let cluster = Cluster::init(1, 1);
    let head = "PUT /v1/kv/a HTTP/1.1\r\nHost: agent\r\nContent-Length: 1048576\r\n\r\n";
    let bytes = Bytes::from([head.as_bytes(), &vec![0; 1_000_000]].concat());
    for agent in cluster.agents() {
        withstands(&cluster, agent, "http_bodies", |client| {
            client.send_bytes(agent.address(agent.ports.http), 300, bytes.clone());
        });
    }
}

#[test]
fn grpc_with_idle_streams() {
    grpc_withstands((24, 256), "/grpc.health.v1.Health/Watch", Content::Whole(message(0, b"")));
}

#[test]
fn grpc_with_unfinished_messages() {
    grpc_withstands((20, 256), "/lictor.v1.Registry/Resolve", Content::Begun(message(65_000, &[0; 60_000])));
}

#[test]
fn grpc_with_unread_descriptors() {
    let file_of_service = message(20, b"\x22\x12lictor.v1.Registry");
    let method = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    grpc_withstands((4, 256), method, Content::Begun(file_of_service.repeat(20).into()));
}

#[test]
fn xds_with_many_names() {
    let asked = DiscoveryRequest {
        type_url: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment".into(),
        resource_names: (0..1000).map(|number| format!("{number:a>200}")).collect(),
        ..DiscoveryRequest::default()
    };
    let method = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";
    grpc_withstands((1, 80), method, Content::Begun(message(asked.encoded_len(), &asked.encode_to_vec())));
}

#[test]
fn rpc_with_requests_for_certificates() {
    let mut cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let address = server.address(server.ports.server);

    let mut client = Client::new(&cluster);
    client.send_requests(address, [call(ENROLL, Content::Begun(message(15_000_000, b"")))]);
    assert_eq!(client.responses()[0].headers()["grpc-status"], "11", "refused before it has arrived");

    let unfinished = call(ENROLL, Content::Begun(message(32_000, &[0; 30_000])));
    let _greedy = withstands(&cluster, server, "rpc_anonymous", |client| {
        (0..110).for_each(|_| client.send_requests(address, repeat_n(unfinished.clone(), 100)));
    });
    cluster.sidecars.push(cluster.files().invite("newcomer").started_unsettled());
    cluster.settle();
}

#[test]
fn gossip_with_unfinished_frames() {
    let mut cluster = Cluster::init(1, 1);
    let frame = Bytes::from([&(16_u32 << 20).to_be_bytes()[..], &vec![0; 16_000_000]].concat());
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let pools = [(sidecar, vec![sidecar.ports.serf_lan]), (server, vec![server.ports.serf_lan, server.ports.serf_wan])];
    let _greedy = pools.map(|(agent, ports)| {
        withstands(&cluster, agent, "gossip_connections", |client| {
            for port in ports {
                client.send_bytes(agent.address(port), 80, frame.clone());
                send_packets(agent, port, &[1; 1400]);
            }
        })
    });
    cluster.sidecars.push(cluster.files().invite("newcomer").started_unsettled());
    cluster.settle();
}

fn send_packets(agent: &Agent, port: u16, packet: &[u8]) {
    let socket = UdpSocket::bind((ports::free_address(), 0)).unwrap();
    for _ in 0..10_000 {
        socket.send_to(packet, agent.address(port)).unwrap();
    }
}

#[test]
fn dns_with_unfinished_queries() {
    let cluster = Cluster::init(1, 1);
    let query = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x01\0\x01";
    for agent in cluster.agents() {
        withstands(&cluster, agent, "dns_connections", |client| {
            send_packets(agent, agent.ports.dns, query);
            client.send_bytes(agent.address(agent.ports.dns), 600, vec![15; 3000]);
        });
    }
}

/// Opens a port for encrypted DNS, which `lictor init` leaves closed.
fn encrypted_dns_withstands(setting: &str, limit: &str, fill: impl FnOnce(&mut Client, std::net::SocketAddr)) {
    let port = ports::free();
    let open = |agent: Agent| agent.argument(format!("-hcl=ports {{ {setting} = {port} }}"));
    let cluster = Cluster::init_with(&binary::path("lictor"), 1, 0, open);
    let server = &cluster.servers[0];
    withstands(&cluster, server, limit, |client| fill(client, server.address(port)));
}

#[test]
fn dns_over_tls_with_unfinished_handshakes() {
    let mut record = [&[22, 3, 1, 0x40, 0][..], &[0; 0x4000]].concat();
    // A greeting of 65,280 bytes.
    record[5..9].copy_from_slice(&[1, 0, 0xff, 0]);
    encrypted_dns_withstands("dns_tls", "dns_connections", |client, to| client.send_bytes(to, 1500, record.repeat(3)));
}

#[test]
fn dns_over_https_with_unfinished_queries() {
    let query = request("POST", "/dns-query", Content::Begun(vec![0; 4000].into()));
    let query = with_header(query, "content-type", "application/dns-message");
    encrypted_dns_withstands("dns_https", "dns_queries", |client, to| {
        (0..200).for_each(|_| client.send_requests(to, repeat_n(query.clone(), 32)));
    });
}

#[test]
fn dns_over_quic_with_unfinished_queries() {
    encrypted_dns_withstands("dns_quic", "dns_queries", |client, to| client.begin_quic_queries(to, 150));
}
