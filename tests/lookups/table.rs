//! Each situation, with the result of DNS, HTTP (`?passing`), `Resolve` and `WatchService` of `lictor.v1`, xDS, and the proxy.

use std::{net::IpAddr, time::Duration};

use lictor_proto::{
    discovery::{Cluster, DiscoveryRequest, aggregated_discovery_service_client::AggregatedDiscoveryServiceClient},
    v1::Wanted,
};
use lictor_registry::{
    model::{Key, Status},
    state::Topic,
};
use lictor_tests::{dns, wait};
use prost::Message;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_stream::StreamExt;

use crate::{
    ask::{LIMIT, Lookup, SILENT},
    world::{
        Health::{Critical, Drained, Passing, Vanished, Warning},
        MAX_STALE, PORTS, Setup, World,
    },
};

/// How long a test watches a stream that must send nothing.
const QUIET: Duration = Duration::from_millis(300);
const NONE: [&str; 6] = [""; 6];
/// What an agent says if it cannot tell.
const UNKNOWN: [&str; 6] = ["ServFail", "status 500", "Unavailable", SILENT, SILENT, ""];

/// Waits for the results, because copies and the proxy's routes follow other datacenters with a delay.
#[track_caller]
fn expect(lookup: Lookup<'_>, expected: [&str; 6]) {
    let patience = |column: usize| if expected[column] == SILENT { QUIET } else { LIMIT / 3 };
    wait::until("the interfaces answer as the table says", LIMIT, || {
        let resolved = lookup.resolve(Wanted::Healthy);
        let found = [
            lookup.dns(),
            lookup.http(""),
            resolved,
            lookup.watch(patience(3)),
            lookup.xds(patience(4)),
            lookup.proxy(),
        ];
        wait::ensure(found == expected, || format!("{found:?}, expected {expected:?}"))
    });
}

fn web(world: &World) -> Lookup<'_> {
    Lookup::of(&world.runtime, &world.sidecar, "web")
}

fn in_dc2(world: &World) -> Lookup<'_> {
    Lookup { datacenter: Some("dc2"), ..web(world) }
}

fn query(world: &World) -> Lookup<'_> {
    Lookup { is_query: true, ..web(world) }
}

fn of_dc2(result: &str) -> [&str; 6] {
    [result; 6]
}

fn of_query(result: &str) -> [&str; 6] {
    [result, result, result, result, "-", result]
}

fn with_access_control() -> World {
    let world = World::start(Setup { has_access_control: true, ..Setup::default() });
    world.server.register_web(&[Passing, Passing], &[]);
    world
}

#[test]
fn checks_drains_and_hints() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing, Passing, Warning, Critical, Drained, Vanished], &[]);
    world.sync();
    expect(web(&world), ["012", "01", "012", "012", "012", "012"]);
    expect(Lookup { name: "other", ..web(&world) }, NONE);

    world.sidecar.doubt(&[1, 2]);
    expect(web(&world), ["0"; 6]);
    world.sidecar.doubt(&[0, 1, 2]);
    expect(web(&world), ["012", "01", "012", "012", "012", "012"]);
}

#[test]
fn lookup_policies_apply_except_in_http() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing; 3], &[("lookup-prefer", "zone")]);
    world.sync();
    expect(web(&world), ["02", "012", "02", "02", "02", "02"]);

    world.server.register_web(&[Critical, Critical, Drained], &[("lookup-when-unhealthy", "all")]);
    world.sync();
    expect(web(&world), ["01", "", "01", "01", "01", "01"]);
}

#[test]
fn protection() {
    let mut world = World::start(Setup { has_protection: true, ..Setup::default() });
    for first in [Vanished, Passing] {
        world.server.register_web(&[first, Vanished, Vanished, Critical], &[]);
        world.sync();
        expect(web(&world), ["012"; 6]);
    }
}

#[test]
fn a_tag_with_a_dot() {
    let mut world = World::start(Setup::default());
    world.server.register("web", 0, Passing, &["v1.2"], &[]);
    world.server.register("web", 1, Passing, &["v1"], &[]);
    world.sync();
    expect(Lookup { tag: Some("v1.2"), ..web(&world) }, ["0"; 6]);
}

#[test]
fn a_view_beyond_discovery_max_stale() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing], &[]);
    world.sync();
    world.lose_servers(MAX_STALE / 2);
    expect(web(&world), ["0"; 6]);

    world.lose_servers(MAX_STALE);
    expect(web(&world), ["ServFail", "status 500", "0", "0", SILENT, ""]);
    assert_eq!(web(&world).http("&stale"), "0");
}

#[test]
fn no_copy_and_no_server() {
    let world = World::start(Setup::default());
    world.lose_servers(Duration::ZERO);
    expect(web(&world), UNKNOWN);
}

#[test]
fn a_partial_copy_with_only_its_own_instance() {
    for (health, expected, of_its_query) in [
        (Passing, ["0"; 6], of_query("0")),
        (Critical, UNKNOWN, ["ServFail", "status 500", "Unavailable", SILENT, "-", ""]),
    ] {
        let mut world = World::start(Setup::default());
        world.server.register_web(&[health, Passing], &[]);
        world.server.manage("POST", "/v1/query", &json!({"Name": "web", "Service": {"Service": "web"}}));
        world.lose_servers(Duration::ZERO);
        world.sync_with(|whole| {
            let mut copy = whole.restricted_to([Topic::Node(Key::new("n0"))]);
            copy.stand_alone();
            copy
        });
        expect(web(&world), expected);
        expect(query(&world), of_its_query);
        expect(Lookup { tag: Some("blue"), ..web(&world) }, UNKNOWN);
    }
}

#[test]
fn tokens() {
    let mut world = with_access_control();
    let [one, nothing, deleted] = [world.token(&[1]), world.token_for("other", &[0, 1]), world.token(&[0, 1])];
    world.server.manage("DELETE", &format!("/v1/acl/token/{}", deleted.accessor), &Value::Null);
    world.sync();
    for (token, expected) in [
        (one, ["1"; 6]),
        (nothing, ["", "", "PermissionDenied", "PermissionDenied", "no cluster", ""]),
        (deleted, ["ServFail", "status 403", "Unauthenticated", "Unauthenticated", "Unauthenticated", ""]),
    ] {
        world.sidecar.use_token(&token);
        expect(web(&world), expected);
    }
}

#[test]
fn the_token_of_a_query_decides_while_a_server_answers() {
    for (of_caller, of_its_own, with_servers, without_servers) in
        [(&[0, 1][..], &[0][..], "0", "01"), (&[0], &[0, 1], "01", "0")]
    {
        let mut world = with_access_control();
        let caller = world.token(of_caller);
        let definition = json!({"Name": "web", "Token": world.token(of_its_own).secret, "Service": {"Service": "web"}});
        world.server.manage("POST", "/v1/query", &definition);
        world.sync();
        for agent in [&world.server, &world.sidecar] {
            agent.use_token(&caller);
            expect(Lookup { agent, ..query(&world) }, of_query(with_servers));
        }

        world.lose_servers(Duration::ZERO);
        expect(query(&world), of_query(without_servers));
    }
}

#[test]
fn a_query_for_mesh_proxies_needs_no_permission_for_their_service() {
    let mut world = with_access_control();
    let proxy = json!({"Kind": "connect-proxy", "Service": "other", "Port": PORTS[0], "Proxy": {"DestinationServiceName": "web"}});
    world.server.manage(
        "PUT",
        "/v1/catalog/register",
        &json!({"Node": "n0", "SkipNodeUpdate": true, "Service": proxy}),
    );
    world.server.manage("POST", "/v1/query", &json!({"Name": "web", "Service": {"Service": "web", "Connect": true}}));
    world.sidecar.use_token(&world.token_for("other", &[0]));
    world.sync();
    expect(query(&world), of_query("0"));
}

#[test]
fn the_host_name_of_a_remote_instance_may_be_that_of_its_node() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing], &[]);
    world.sync();
    let service = json!({"Service": "web", "Address": "n0.node.consul"});
    world.remote.manage(
        "PUT",
        "/v1/catalog/register",
        &json!({"Node": "n0", "Address": "10.0.0.2", "Service": service}),
    );
    let addresses = dns::Client::at(world.sidecar.dns).addresses("web.service.dc2.consul").unwrap();
    assert_eq!(addresses, [IpAddr::from([10, 0, 0, 2])]);
}

#[test]
fn xds_keeps_the_settings_of_a_service_whose_instances_become_unknown() {
    let mut world = World::start(Setup { max_stale: Duration::ZERO, ..Setup::default() });
    world.sync();
    let register = |tag| world.remote.register("web", 0, Passing, &[tag], &[("proxy-connect-timeout", "7s")]);
    register("first");
    world.runtime.block_on(async {
        let request = DiscoveryRequest {
            type_url: "type.googleapis.com/envoy.config.cluster.v3.Cluster".into(),
            resource_names: vec!["web.service.dc2.consul".into()],
            ..DiscoveryRequest::default()
        };
        let mut client =
            AggregatedDiscoveryServiceClient::connect(format!("http://{}", world.sidecar.grpc)).await.unwrap();
        let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
        let mut responses = client.stream_aggregated_resources(requests).await.unwrap().into_inner();
        let mut next = async |limit| {
            let cluster = timeout(limit, responses.message()).await.ok()?.unwrap().unwrap().resources.pop().unwrap();
            Some(Cluster::decode(cluster.value).unwrap().connect_timeout.unwrap().seconds)
        };
        while next(LIMIT).await.expect("the cluster") != 7 {}

        world.sidecar.backend.cut(true);
        register("second");
        assert_eq!(next(QUIET).await, None);
    });
}

#[test]
fn a_query_ends_with_its_token() {
    let mut world = with_access_control();
    let own = world.token(&[0]);
    world.server.manage(
        "POST",
        "/v1/query",
        &json!({"Name": "web", "Token": own.secret, "Service": {"Service": "web"}}),
    );
    world.server.manage("DELETE", &format!("/v1/acl/token/{}", own.accessor), &Value::Null);
    world.sidecar.use_token(&world.token(&[0, 1]));
    world.sync();
    expect(query(&world), ["ServFail", "status 403", "PermissionDenied", "PermissionDenied", "-", ""]);
}

#[test]
fn another_datacenter_decides_what_it_protects() {
    for has_copy in [false, true] {
        let mut world = World::start(Setup { has_protection: true, has_copy, ..Setup::default() });
        let definition = json!({"Name": "web", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}});
        world.server.manage("POST", "/v1/query", &definition);
        world.sync();
        // Two of four are not more than half, unless only passing instances count.
        for (third, healthy) in [(Passing, "23"), (Warning, "23"), (Critical, "013")] {
            world.remote.register_web(&[Vanished, Vanished, third, Passing], &[]);
            let passing = if third == Passing { "23" } else { "013" };
            expect(in_dc2(&world), [healthy, passing, healthy, healthy, healthy, healthy]);
            wait::until("a stale read agrees", LIMIT, || {
                wait::ensure(in_dc2(&world).http("&stale") == passing, || format!("{has_copy} {third:?}"))
            });
            expect(query(&world), of_query(healthy));
        }

        if has_copy {
            world.lose_servers(Duration::ZERO);
            expect(in_dc2(&world), of_dc2("013"));
            expect(query(&world), of_query("013"));
        }
    }
}

#[test]
fn doubted_instances_come_after_the_failover() {
    let mut world = World::start(Setup { has_copy: true, ..Setup::default() });
    let definition = json!({"Name": "web", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}});
    world.server.manage("POST", "/v1/query", &definition);
    world.server.register_web(&[Passing], &[]);
    world.sync();
    [&world.server, &world.sidecar].iter().for_each(|agent| agent.doubt(&[0]));
    expect(query(&world), of_query("0"));

    world.remote.register_web(&[Critical, Passing], &[]);
    expect(query(&world), of_query("1"));
    world.remote.doubt(&[1]);
    expect(query(&world), of_query("0"));

    world.remote.doubt(&[]);
    expect(in_dc2(&world), of_dc2("1"));
    world.lose_servers(Duration::ZERO);
    expect(query(&world), of_query("1"));
    expect(web(&world), ["0"; 6]);
}

#[test]
fn no_interface_keeps_remote_instances_beyond_discovery_max_stale() {
    for has_copy in [false, true] {
        let mut world = World::start(Setup { has_copy, max_stale: Duration::from_secs(1), ..Setup::default() });
        world.sync();
        world.remote.register_web(&[Passing], &[]);
        expect(in_dc2(&world), of_dc2("0"));

        world.sidecar.backend.cut(true);
        // Ends the blocking queries, which the cut has left open.
        world.remote.register("web", 0, Passing, &["changed"], &[]);
        expect(in_dc2(&world), ["ServFail", "status 503", "Unavailable", SILENT, SILENT, ""]);
    }
}

#[test]
fn a_role_follows_the_word_of_its_host() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing, Passing], &[]);
    world.server.offer_role(0, Status::Passing);
    world.server.offer_role(1, Status::Critical);
    world.sync();
    let primary = Lookup { tag: Some("primary"), ..web(&world) };
    expect(primary, ["0"; 6]);

    world.sidecar.hear(&[1], &[]);
    expect(primary, ["1"; 6]);
    // Streams must drop the former holder, also if the service may have further instances.
    for services in [&[][..], &["web"]] {
        world.sidecar.hear(&[], services);
        expect(primary, ["ServFail", "", "", "", "", ""]);
        expect(web(&world), ["01"; 6]);
    }
}

#[test]
fn a_role_that_an_unlisted_instance_may_have_is_not_denied() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing], &[]);
    world.server.offer_role(0, Status::Critical);
    world.sync();
    let primary = Lookup { tag: Some("primary"), ..web(&world) };
    expect(primary, NONE);

    // A stream may have had this instance as the primary.
    world.sidecar.hear(&[], &["web"]);
    expect(primary, ["ServFail", "status 500", "Unavailable", "", "", ""]);
}

#[test]
fn a_service_that_a_host_reports_is_not_denied() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Critical], &[]);
    world.sync();
    for name in ["web", "new"] {
        let lookup = Lookup { name, ..web(&world) };
        expect(lookup, NONE);
        world.sidecar.hear(&[], &[name]);
        expect(lookup, UNKNOWN);
        expect(Lookup { name: "other", ..lookup }, NONE);
        world.sidecar.hear(&[], &[]);
        expect(lookup, NONE);
    }
}
