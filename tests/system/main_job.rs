//! A short test for each part of the main job, on the cluster of `lictor init`. That of two datacenters is in
//! `servers/datacenters.rs`.

use std::{thread, time::Duration};

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_proto::v1::{WatchServiceRequest, registry_client::RegistryClient, watch_service_response::Event};
use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    command::succeeded,
    dns::Transport,
    mocks::web::Web,
    tier, wait,
};
use serde_json::{Value, json};

/// Longest time until a change is visible, on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// Creates the token of the service `web`, as the manual says.
fn web_token(cluster: &Cluster) -> &'static str {
    let printed =
        succeeded(&mut cluster.files().admin(&["acl", "token", "create", "-service-identity=web", "-format=json"]));
    let created: Value = serde_json::from_str(&printed).unwrap();
    created["SecretID"].as_str().unwrap().to_owned().leak()
}

/// Registers the instance `web-PORT` with the service's token.
fn register(agent: &Agent, token: &'static str, port: u16, check: &Value) {
    let service = json!({"ID": format!("web-{port}"), "Name": "web", "Port": port, "Check": check});
    agent.http().showing(Some(token)).put("/v1/agent/service/register", &service).unwrap();
}

/// Waits until DNS and HTTP at this agent return exactly the instances with these ports.
fn wait_for_ports(agent: &Agent, expected: &[u16]) {
    let ids: Vec<String> = expected.iter().map(|port| format!("web-{port}")).collect();
    wait::until(&format!("{} finds {expected:?}", agent.name), LIMIT, || {
        let ports = agent.dns().ports("web.service.consul")?;
        let passing = agent.passing("web")?;
        wait::ensure(ports == expected && passing == ids, || format!("DNS has {ports:?}, and HTTP {passing:?}"))
    });
}

#[tier(quick)]
#[test]
fn the_cluster_keeps_its_data_and_accepts_writes_after_the_loss_of_its_leader() {
    let mut cluster = Cluster::init(3, 1);
    let members = succeeded(&mut cluster.files().admin(&["members"]));
    assert_eq!(members.matches(" alive ").count(), 4, "{members}");
    let client = cluster.sidecars[0].http();
    client.put("/v1/kv/before", &json!(1)).unwrap();

    let leader = cluster.leader();
    cluster.servers[leader].kill();
    client.put("/v1/kv/after", &json!(2)).unwrap();

    cluster.servers[leader].start();
    cluster.settle();
    for agent in cluster.agents() {
        assert_eq!(agent.http().json("/v1/kv/?keys&stale"), Ok(json!(["after", "before"])), "{}", agent.name);
    }
}

#[tier(quick)]
#[test]
fn a_check_takes_an_instance_out_of_lookups_and_brings_it_back() {
    let cluster = Cluster::init(1, 2);
    let web = Web::start("hello");
    let check = json!({"HTTP": format!("http://127.0.0.1:{}/health", web.port), "Interval": "1s"});
    register(&cluster.sidecars[0], web_token(&cluster), 80, &check);

    for (status, expected) in [(200, &[80][..]), (503, &[]), (200, &[80])] {
        web.set_health(status);
        cluster.agents().for_each(|agent| wait_for_ports(agent, expected));
    }
}

#[tier(quick)]
#[test]
fn dns_finds_services_and_nodes_at_every_agent() {
    let mut cluster = Cluster::init(1, 2);
    register(&cluster.sidecars[0], web_token(&cluster), 80, &Value::Null);
    cluster.settle();

    let address = cluster.sidecars[0].address(80).ip();
    for agent in cluster.agents() {
        for dns in [agent.dns(), agent.dns().over_tcp()] {
            assert_eq!(dns.ports("web.service.consul"), Ok(vec![80]), "{}", agent.name);
            assert_eq!(dns.addresses("web.service.consul"), Ok(vec![address]), "{}", agent.name);
            assert_eq!(dns.addresses("sidecar-1.node.consul"), Ok(vec![address]), "{}", agent.name);
        }
        let unknown = agent.dns().ask(Transport::Udp, "other.service.consul", RecordType::A).unwrap();
        assert_eq!(unknown.metadata.response_code, ResponseCode::NXDomain, "{}", agent.name);
    }
}

#[tier(quick)]
#[test]
fn http_wakes_a_reader_on_another_host_and_gives_strangers_nothing() {
    let cluster = Cluster::init(1, 2);
    let token = web_token(&cluster);
    let reader = cluster.sidecars[1].http().showing(Some(token)).with_time_out(LIMIT);
    register(&cluster.sidecars[0], token, 80, &Value::Null);
    let first = reader.require("GET", "/v1/health/service/web?consistent", b"").unwrap();

    let path = format!("/v1/health/service/web?index={}", first.header("x-consul-index").unwrap());
    let waiting = thread::spawn(move || reader.json(&path));
    register(&cluster.sidecars[0], token, 81, &Value::Null);
    assert_eq!(texts(&waiting.join().unwrap().unwrap(), "/Service/ID"), ["web-80", "web-81"]);

    for stranger in cluster.agents().map(|agent| agent.http().showing(None)) {
        assert_eq!(stranger.json("/v1/health/service/web"), Ok(json!([])));
        assert_eq!(stranger.send("PUT", "/v1/kv/key", &[], b"value").unwrap().status, 403);
    }
}

#[tier(quick)]
#[tokio::test]
async fn grpc_sends_the_instances_and_then_their_changes() {
    let mut cluster = Cluster::init(1, 2);
    let token = web_token(&cluster);
    register(&cluster.sidecars[0], token, 80, &Value::Null);
    cluster.settle();

    let watcher = &cluster.sidecars[1];
    let endpoint = tonic::transport::Endpoint::new(format!("http://{}", watcher.address(watcher.ports.grpc))).unwrap();
    let mut request = tonic::Request::new(WatchServiceRequest { service: "web".into(), ..Default::default() });
    request.metadata_mut().insert("x-consul-token", token.parse().unwrap());
    let mut stream = RegistryClient::new(endpoint.connect_lazy()).watch_service(request).await.unwrap().into_inner();
    let mut next_change = async || loop {
        match stream.message().await.unwrap().unwrap().event.unwrap() {
            Event::Heartbeat(_) => {}
            event => return event,
        }
    };

    let first = tokio::time::timeout(LIMIT, next_change()).await.unwrap();
    assert!(matches!(&first, Event::Whole(whole) if whole.instances.iter().map(|row| row.port).eq([80])), "{first:?}");
    register(&cluster.sidecars[0], token, 81, &Value::Null);
    let second = tokio::time::timeout(LIMIT, next_change()).await.unwrap();
    assert!(matches!(&second, Event::Delta(delta) if delta.upserted.iter().map(|row| row.port).eq([81])), "{second:?}");
}

#[tier(quick)]
#[test]
fn lookups_and_checks_work_without_servers() {
    let mut cluster = Cluster::init(1, 2);
    let token = web_token(&cluster);
    let check = json!({"TTL": "10m", "Status": "passing"});
    register(&cluster.sidecars[0], token, 80, &check);
    register(&cluster.sidecars[1], token, 81, &check);
    cluster.settle();

    cluster.kill_servers();
    for sidecar in &cluster.sidecars {
        assert_eq!(sidecar.dns().ports("web.service.consul"), Ok(vec![80, 81]), "{}", sidecar.name);
        assert_eq!(sidecar.passing("web").unwrap(), ["web-80", "web-81"], "{}", sidecar.name);
    }
    cluster.sidecars[0].http().put("/v1/agent/check/fail/service:web-80", &Value::Null).unwrap();
    wait_for_ports(&cluster.sidecars[0], &[81]);

    cluster.servers[0].start();
    cluster.agents().for_each(|agent| wait_for_ports(agent, &[81]));
}
