//! Many concurrent requests of one client: usual numbers fit, and an excess harms no other client.

use std::iter::repeat_n;

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use serde_json::json;

use super::{
    HTTPS, WITHIN, assert_serves_others,
    client::{Client, Content, get, request, with_header},
    create_token, wait_for_refusal,
};

fn wait_for_readers(agent: &Agent, count: usize) {
    wait::until("all queries wait", WITHIN, || {
        let readers = agent.gauge("lictor_http_blocked_readers")?;
        wait::ensure(readers >= count as u64, || format!("{readers} queries"))
    });
}

fn assert_all_succeed(client: &mut Client, count: usize) {
    let responses = client.responses();
    assert_eq!(responses.iter().find(|response| response.status() != 200).map(http::Response::status), None);
    assert_eq!(responses.len(), count);
}

/// The blocking query with which Prometheus follows a service of `dc1`.
fn watch(agent: &Agent, service: &str, secret: &str) -> http::Request<Content> {
    let path = format!("/v1/health/service/{service}?dc=dc1&stale=");
    let found = wait::until("the datacenter answers", WITHIN, || agent.http().require("GET", &path, b""));
    let index = found.header("x-consul-index").unwrap();
    let filter = "%22metrics%22+in+Service.Tags+and+Node.Node+matches+%22%5Eprod-%22";
    let request = get(&format!("{path}&filter={filter}&index={index}&wait=600000ms"));
    with_header(with_header(request, "x-consul-token", secret), "user-agent", "Prometheus/3.5.0")
}

#[test]
fn five_thousand_filtered_watches_fit_also_for_another_datacenter() {
    const WATCHES: usize = 5000;
    const SERVICES: usize = 25;
    let first = Cluster::init(1, 0);
    let second = first.add_datacenter("dc2", 1, 0);
    let primary = &first.servers[0];
    let [_, secret] = create_token(primary);

    for (cluster, prefix) in [(&first, "local"), (&second, "remote")] {
        let server = &cluster.servers[0];
        let services = || (0..SERVICES).map(|number| format!("{prefix}-{number}"));
        let watches = services().flat_map(|service| repeat_n(watch(server, &service, &secret), WATCHES / SERVICES));
        let mut prometheus = Client::new(cluster);
        prometheus.send_requests(server.address(HTTPS), watches.collect::<Vec<_>>());
        wait_for_readers(primary, WATCHES);

        for service in services() {
            let instance =
                json!({"Node": "prod-1", "Address": "127.0.0.1", "Service": {"Service": service, "Tags": ["metrics"]}});
            primary.http().put("/v1/catalog/register", &instance).unwrap();
            server.http().json("/v1/catalog/services?dc=dc1").unwrap();
        }
        assert_all_succeed(&mut prometheus, WATCHES);
    }
}

#[test]
fn waiting_for_another_datacenter_stops_neither_reads_nor_revocations() {
    let first = Cluster::init(1, 0);
    let second = first.add_datacenter("dc2", 1, 0);
    let primary = &first.servers[0];
    let server = &second.servers[0];
    let before = [primary, server].map(|agent| agent.memory().resident);

    let mut greedy = Client::new(&second);
    let watch = get("/v1/health/service/none?dc=dc1&stale&index=1&wait=5m");
    greedy.send_requests(server.address(HTTPS), repeat_n(watch, 8000));
    wait_for_refusal(server, "http_memory");
    wait_for_readers(primary, 5000);

    server.http().json("/v1/catalog/nodes?dc=dc1").unwrap();
    assert_serves_others(server, primary);
    for (agent, before) in [primary, server].into_iter().zip(before) {
        let growth_mib = (agent.memory().peak - before) >> 20;
        assert!(growth_mib < 256, "{growth_mib} MiB");
    }
}

#[test]
fn many_small_bodies_of_unknown_length_keep_their_connection() {
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let unfinished = request("PUT", "/v1/kv/a", Content::Begun("1".into()));

    let mut client = Client::new(&cluster);
    client.send_requests(server.address(HTTPS), repeat_n(unfinished, 4000).chain([get("/v1/status/leader")]));
    client.expect_only_last();
    assert_all_succeed(&mut client, 1);
}
