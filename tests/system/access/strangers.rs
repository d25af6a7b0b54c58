//! Public addresses at each port of an agent. The tests give loopback further addresses, in namespaces of their own. A connection to
//! one of these also comes from it.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use hickory_proto::{
    op::ResponseCode,
    rr::{RecordType, rdata::opt::EdnsCode},
};
use lictor_proto::v1::{ResolveRequest, registry_client::RegistryClient};
use lictor_tests::{
    agent::{Agent, texts},
    child,
    command::succeeded,
    dns::{self, Transport},
    http,
    namespaces::enter_test,
    ports, wait,
};

const LIMIT: Duration = Duration::from_secs(40);
const PRIVATE: [&str; 2] = ["10.0.0.1", "fd00::1"];
const LISTED: [&str; 2] = ["198.51.100.1", "2001:db8:1::1"];
const PUBLIC: [&str; 2] = ["203.0.113.1", "2001:db8:2::1"];
const LIST: &str = r#"-hcl=allowed_cidrs = ["198.51.100.0/24", "2001:db8:1::/48"]"#;
const KEY: &str = "-encrypt=MDEyMzQ1Njc4OWFiY2RlZg==";
const MANAGEMENT: &str = "9e1d1e4f-0000-4000-8000-000000000001";

/// Returns false outside the namespaces, as [`enter_test`] does.
fn enter() -> bool {
    if !enter_test() {
        return false;
    }
    for address in [PRIVATE, LISTED, PUBLIC].concat() {
        succeeded(child::command("ip").args(["address", "add", address, "dev", "lo", "nodad"]));
    }
    true
}

/// A single server that listens on all addresses of both families.
fn server() -> Agent {
    Agent::server("server", 1).argument("-bind=::").argument("-advertise=10.0.0.1").argument("-client=::")
}

fn at(address: &str, port: u16) -> SocketAddr {
    SocketAddr::new(address.parse().unwrap(), port)
}

fn denying(tokens: &str) -> String {
    format!(
        r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{MANAGEMENT}" {tokens} }} }}"#
    )
}

fn http_refuses(address: SocketAddr) -> bool {
    let answer = http::Client::at(address).get("/v1/status/leader").unwrap();
    answer.status == 403 && answer.text().contains(&address.ip().to_string()) && answer.text().contains("allowed_cidrs")
}

fn grpc_refuses(address: SocketAddr) -> bool {
    let call = async {
        let endpoint = tonic::transport::Endpoint::new(format!("http://{address}")).unwrap();
        RegistryClient::new(endpoint.connect_lazy()).resolve(ResolveRequest::default()).await
    };
    let answer = tokio::runtime::Runtime::new().unwrap().block_on(call);
    answer.is_err_and(|status| status.code() == tonic::Code::Unavailable && status.message().contains("allowed_cidrs"))
}

fn dns_refuses(address: SocketAddr, transport: Transport) -> bool {
    let answer = dns::Client::at(address).ask(transport, "server.node.consul", RecordType::A).unwrap();
    let has_reason = answer.edns.as_ref().is_some_and(|edns| edns.option(EdnsCode::from(15)).is_some());
    answer.metadata.response_code == ResponseCode::Refused && answer.answers.is_empty() && has_reason
}

fn members(agent: &Agent) -> Vec<String> {
    texts(&agent.http().json("/v1/agent/members").unwrap(), "/Name")
}

/// Starts a sidecar that accepts all addresses itself.
fn sidecar(name: &str, address: &str, flags: &[&str]) -> Agent {
    let agent = Agent::sidecar(name).argument(format!("-bind={address}"));
    let agent = agent.argument("-allowed-cidr=0.0.0.0/0").argument("-allowed-cidr=::/0");
    let mut agent = flags.iter().fold(agent, |agent, flag| agent.argument(*flag));
    agent.start();
    wait::until("the sidecar answers", LIMIT, || agent.http().json("/v1/agent/members"));
    agent
}

/// The reason for which a join has failed.
fn join(agent: &Agent, target: SocketAddr) -> Result<(), String> {
    let answer = agent.http().send("PUT", &format!("/v1/agent/join/{target}"), &[], b"").unwrap();
    wait::ensure(answer.status == 200, || answer.text())
}

#[test]
fn every_port_without_a_protection_tells_a_public_address_why_it_is_refused() {
    if !enter() {
        return;
    }
    let proxy = ports::free();
    let server = server().argument(LIST);
    let server =
        server.argument(format!(r#"-hcl=service_proxy {{ enabled = true address = "[::]:{proxy}" }}"#)).started();
    let ports = server.ports;

    for (addresses, is_refused) in [(PRIVATE, false), (LISTED, false), (PUBLIC, true)] {
        for address in addresses {
            let refusals = [
                http_refuses(at(address, ports.http)),
                http_refuses(at(address, proxy)),
                grpc_refuses(at(address, ports.grpc)),
                grpc_refuses(at(address, ports.server)),
                dns_refuses(at(address, ports.dns), Transport::Tcp),
            ];
            assert_eq!(refusals, [is_refused; 5], "{address}");
        }
        // The answer for a private address is in the cache by now.
        assert_eq!(dns_refuses(at(addresses[0], ports.dns), Transport::Udp), is_refused, "{}", addresses[0]);
    }
    server.wait_for_log("address refused", LIMIT);
    assert!(server.gauge(r#"lictor_refused_total{limit="sources"}"#).unwrap() >= 11);
}

#[test]
fn a_public_address_joins_neither_by_itself_nor_by_another_member() {
    if !enter() {
        return;
    }
    let server = server().argument(LIST).started();
    let listed = sidecar("listed", LISTED[0], &[]);
    join(&listed, at(LISTED[0], server.ports.serf_lan)).unwrap();
    wait::until("the listed host reads from the server", LIMIT, || listed.http().json("/v1/catalog/nodes?consistent"));

    let stranger = sidecar("stranger", PUBLIC[0], &[]);
    for address in PUBLIC {
        let reason = join(&stranger, at(address, server.ports.serf_lan)).unwrap_err();
        assert!(reason.contains("allowed_cidrs") && reason.contains("gossip key"), "{reason}");
    }
    let reason = join(&server, at(PUBLIC[0], stranger.ports.serf_lan)).unwrap_err();
    assert!(reason.contains("cannot accept that member"), "{reason}");

    join(&stranger, at(LISTED[0], listed.ports.serf_lan)).unwrap();
    wait::hold("the server ignores the stranger", Duration::from_secs(3), || {
        wait::ensure(members(&server) == ["listed", "server"], || format!("{:?}", members(&server)))
    });
    assert_ne!(stranger.http().send("PUT", "/v1/kv/a", &[], b"changed").map(|answer| answer.status), Ok(200));
    assert_eq!(server.http().get("/v1/kv/a").unwrap().status, 404);
}

#[test]
fn a_gossip_key_admits_public_members_unless_the_pool_lists_its_networks() {
    if !enter() {
        return;
    }
    let open = server().argument(KEY).started();
    let host = sidecar("public", PUBLIC[0], &[KEY]);
    join(&host, at(PUBLIC[0], open.ports.serf_lan)).unwrap();
    host.wait_for_log("verify_incoming", LIMIT);

    let narrow = server().argument(KEY).argument("-serf-lan-allowed-cidrs=10.0.0.1/32");
    let narrow = narrow.argument("-serf-lan-allowed-cidrs=198.51.100.0/24").started();
    for address in [PUBLIC[0], "127.0.0.1"] {
        let reason = join(&sidecar("unlisted", address, &[KEY]), at(address, narrow.ports.serf_lan)).unwrap_err();
        assert!(reason.contains(&format!("{address} is not in serf_lan_allowed_cidrs")), "{reason}");
    }
    let listed = sidecar("listed", LISTED[0], &[KEY]);
    join(&listed, at(LISTED[0], narrow.ports.serf_lan)).unwrap();
    wait::until("the servers' port accepts the pool's networks", LIMIT, || {
        listed.http().json("/v1/catalog/nodes?consistent")
    });
}

#[test]
fn access_control_opens_http_and_grpc_until_the_agent_lends_a_token() {
    if !enter() {
        return;
    }
    let server = server().argument(denying("")).with_token(MANAGEMENT).started();
    let ports = server.ports;
    let refusals = || [http_refuses(at(PUBLIC[0], ports.http)), grpc_refuses(at(PUBLIC[0], ports.grpc))];
    assert_eq!(refusals(), [false; 2]);
    assert!(dns_refuses(at(PUBLIC[0], ports.dns), Transport::Udp) && grpc_refuses(at(PUBLIC[0], ports.server)));

    let bootstrap = http::Client::at(at(PUBLIC[0], ports.http)).send("PUT", "/v1/acl/bootstrap", &[], b"").unwrap();
    assert!(bootstrap.status == 403 && bootstrap.text().contains("allowed_cidrs"), "{}", bootstrap.text());

    server.http().put("/v1/agent/token/default", &serde_json::json!({"Token": MANAGEMENT})).unwrap();
    assert_eq!(refusals(), [true; 2]);
}

#[test]
fn an_agent_that_advertises_a_public_address_needs_a_protection_or_the_list() {
    if !enter() {
        return;
    }
    for address in PUBLIC {
        let mut agent = Agent::server("server", 1).argument(format!("-bind={address}"));
        agent.start();
        assert!(agent.ends_within(LIMIT));
        let log = agent.log();
        assert!(!agent.wait_for_end().success());
        assert!([address, "allowed_cidrs", "gossip key"].iter().all(|text| log.contains(text)), "{log}");
    }
    let listed = Agent::server("server", 1).argument(format!("-bind={}", LISTED[0])).argument(LIST).started();
    assert_eq!(listed.dns().addresses("server.node.consul"), Ok(vec![LISTED[0].parse::<IpAddr>().unwrap()]));
}

#[test]
fn a_grpc_port_that_no_setting_names_is_on_loopback() {
    if !enter() {
        return;
    }
    let mut server = server();
    server.remove_flag("-grpc-port");
    let _server = server.started();
    let is_open = |address| std::net::TcpStream::connect(at(address, 8502)).is_ok();
    assert_eq!(["127.0.0.1", PRIVATE[0], PRIVATE[1]].map(is_open), [true, false, false]);
}
