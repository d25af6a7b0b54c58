//! Intentions and config entries: all ways to ask decide alike, each write needs its right, and nothing unenforced is accepted.

use std::{collections::BTreeMap, thread};

use lictor_tests::{agent::texts, cluster::Cluster, wait};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde_json::{Value, json};

use super::{LIMIT, authorized, cluster, intend, token, token_of_rules, wait_for_decision, with_token};

/// A pattern with an unescaped dot would confuse the first two.
const NAMES: [&str; 4] = ["web.api", "web-api", "web", "db"];
const ROUNDS: usize = 4;

/// Whether each pair of a source and a destination is allowed.
type Intentions = BTreeMap<(&'static str, &'static str), bool>;

/// The first match in the order of precedence decides. The cluster denies by default.
fn expected(intentions: &Intentions, source: &'static str, destination: &'static str) -> bool {
    let matches = [(source, destination), ("*", destination), (source, "*"), ("*", "*")];
    matches.iter().find_map(|pair| intentions.get(pair).copied()).unwrap_or(false)
}

#[test]
fn authorize_and_check_follow_the_precedence_at_every_agent() {
    let cluster = cluster(1, 1);
    let server = &cluster.servers[0];
    let random = &mut SmallRng::seed_from_u64(1);
    let with_wildcard = || NAMES.into_iter().chain(["*"]);

    for round in 0..ROUNDS {
        let mut intentions = Intentions::new();
        for destination in with_wildcard() {
            let mut sources = Vec::new();
            for source in with_wildcard() {
                if random.random_bool(0.4) {
                    let is_allowed = random.random();
                    intentions.insert((source, destination), is_allowed);
                    sources.push(json!({"Name": source, "Action": if is_allowed { "allow" } else { "deny" }}));
                }
            }
            let entry = json!({"Kind": "service-intentions", "Name": destination, "Sources": sources});
            if sources.is_empty() {
                server.http().require("DELETE", &format!("/v1/config/service-intentions/{destination}"), b"").unwrap();
            } else {
                server.http().put("/v1/config", &entry).unwrap();
            }
        }

        // An agent that has these two writes has the earlier ones.
        for (action, is_allowed) in [("deny", false), ("allow", true)] {
            intend(server, &format!("round-{round}"), "marker", action);
            cluster
                .agents()
                .for_each(|agent| wait_for_decision(agent, &format!("round-{round}"), "marker", is_allowed));
        }
        for (source, destination) in NAMES.into_iter().flat_map(|source| NAMES.map(|other| (source, other))) {
            let expected = expected(&intentions, source, destination);
            for agent in cluster.agents() {
                let path = format!("/v1/connect/intentions/check?source={source}&destination={destination}");
                let found = [
                    authorized(&agent.http(), source, destination).unwrap(),
                    authorized(&agent.http(), &source.to_uppercase(), &destination.to_uppercase()).unwrap(),
                    agent.http().json(&path).unwrap()["Allowed"] == true,
                    agent.http().json(&format!("{path}&explain")).unwrap()["Allowed"] == true,
                ];
                assert_eq!(found, [expected; 4], "{source} => {destination} at {}: {intentions:?}", agent.name);
            }
        }
    }
}

#[test]
fn writes_need_their_rights_and_a_meaning_at_layer_4() {
    let cluster = cluster(1, 1);
    a_service_configures_only_itself(&cluster);
    what_is_not_enforced_is_refused(&cluster);
}

fn a_service_configures_only_itself(cluster: &Cluster) {
    let host = &cluster.sidecars[0];
    let rules = r#"service_prefix "db" { policy = "write" } service_prefix "" { policy = "read" }
                   node_prefix "" { policy = "write" }"#;
    let db = with_token(host, token_of_rules(cluster, "db", rules));
    let put =
        |path: &str, body: Value| db.send("PUT", &format!("/v1/{path}"), &[], body.to_string().as_bytes()).unwrap();

    for (destination, is_accepted) in [("web", false), ("db", true)] {
        let proxy = json!({"DestinationServiceName": destination});
        let row = json!({"ID": "db-proxy", "Service": "db-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
        put("catalog/register", json!({"Node": "external", "Address": "192.0.2.1"}));
        for (path, body) in [
            ("agent/service/register", json!({"Name": "db-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy})),
            (
                "agent/service/register",
                json!({"Name": "db", "Port": 2, "Connect": {"SidecarService": {"Port": 3, "Proxy": proxy, "Checks": [{"TTL": "1h"}]}}}),
            ),
            ("catalog/register", json!({"Node": "external", "Address": "192.0.2.1", "Service": row})),
            ("txn", json!([{"Service": {"Verb": "set", "Node": "external", "Service": row}}])),
            ("config", json!({"Kind": "service-defaults", "Name": destination, "Protocol": "tcp"})),
        ] {
            let answer = put(path, body.clone());
            let is_denied = answer.text().contains("Permission denied");
            assert_eq!((answer.status == 200, is_denied), (is_accepted, !is_accepted), "{body}: {}", answer.text());
        }
    }

    let allow_db =
        |name| json!({"Kind": "service-intentions", "Name": name, "Sources": [{"Name": "db", "Action": "allow"}]});
    for entry in [
        allow_db("web"),
        allow_db("db"),
        allow_db("*"),
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "tcp"}}),
        json!({"Kind": "mesh"}),
    ] {
        assert_eq!(put("config", entry.clone()).status, 403, "{entry}");
    }

    let owner = token_of_rules(cluster, "owner", r#"service "db" { policy = "read" intentions = "write" }"#);
    let accepted = ["web", "db", "*"].map(|name| with_token(host, owner).put("/v1/config", &allow_db(name)).is_ok());
    assert_eq!(accepted, [false, true, false]);
    let deletion = with_token(host, token(cluster, "db")).send("DELETE", "/v1/config/service-intentions/db", &[], b"");
    assert_eq!(deletion.unwrap().status, 403);
}

fn what_is_not_enforced_is_refused(cluster: &Cluster) {
    let host = &cluster.sidecars[0];
    let sources = |sources: Value| json!({"Kind": "service-intentions", "Name": "shop", "Sources": sources});
    let allowed = json!({"Name": "web", "Action": "allow"});
    let nested = (0..100).fold(json!(1), |inner, _| json!({"a": inner}));
    let kinds = ["service-router", "service-splitter", "service-resolver", "ingress-gateway", "terminating-gateway"];
    let entries = [
        sources(json!([{"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/public"}}]}])),
        sources(json!([{"Name": "web", "Action": "allow", "Peer": "other"}])),
        json!({"Kind": "service-intentions", "Name": "shop", "Sources": [allowed], "JWT": {"Providers": [{"Name": "a"}]}}),
        json!({"Kind": "service-defaults", "Name": "shop", "MutualTLSMode": "permissive"}),
        json!({"Kind": "proxy-defaults", "Name": "global", "MutualTLSMode": "permissive"}),
        json!({"Kind": "proxy-defaults", "Name": "shop"}),
        json!({"Kind": "service-defaults", "Name": "shop", "MaxInboundConnections": "many"}),
        json!({"Kind": "service-intentions", "Sources": [allowed]}),
        sources(json!([])),
        sources(json!([null])),
        sources(json!([allowed, {"Name": "WEB", "Action": "deny"}])),
        sources(json!([{"Name": "web*", "Action": "allow"}])),
        sources(json!([{"Name": "", "Action": "allow"}])),
        sources(nested),
        json!([]),
        json!({}),
    ];
    let entries = entries.into_iter().chain(kinds.map(|kind| json!({"Kind": kind, "Name": "shop"})));
    let root = host.http().json("/v1/connect/ca/roots").unwrap();
    let authorities = [
        json!({"Provider": "vault", "Config": {"RootPKIPath": "root"}}),
        json!({"Provider": "consul", "Config": {"RootCert": root["Roots"][0]["RootCert"]}}),
        json!({"Provider": "consul", "Config": {"PrivateKey": "no key"}}),
        json!({"Provider": "consul", "Config": {"LeafCertTTL": "5s"}}),
        json!({"Provider": "consul", "Config": {"LeafCertTTL": u64::MAX}}),
        json!({"Provider": "consul", "Config": {"RootCertTTL": "-1h"}}),
    ];

    let requests =
        entries.map(|entry| ("config", entry)).chain(authorities.map(|body| ("connect/ca/configuration", body)));
    for (path, body) in requests {
        let answer = host.http().send("PUT", &format!("/v1/{path}"), &[], body.to_string().as_bytes()).unwrap();
        assert!([400, 500].contains(&answer.status), "{body}: {} {}", answer.status, answer.text());
    }

    let server = cluster.servers[0].http();
    assert_eq!(server.json("/v1/connect/ca/roots").unwrap(), root);
    for kind in ["service-intentions", "service-defaults"] {
        assert_eq!(server.get(&format!("/v1/config/{kind}/shop")).unwrap().status, 404);
    }
    wait::until("the servers still work", LIMIT, || host.http().put("/v1/config", &sources(json!([allowed]))));
}

#[test]
fn a_watch_of_a_destination_ignores_the_intentions_of_others() {
    let cluster = cluster(1, 1);
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let path = "/v1/connect/intentions/match?by=destination&name=DB&stale";

    for (destination, action) in [("db", "allow"), ("*", "deny")] {
        let index = sidecar.http().get(path).unwrap().header("x-consul-index").unwrap().to_owned();
        let client = sidecar.http().with_time_out(LIMIT);
        let watch = thread::spawn(move || client.json(&format!("{path}&index={index}&wait=10m")));
        wait::until("the watch waits", LIMIT, || sidecar.has_gauge("lictor_http_blocked_readers", 1));

        intend(server, "web", "other", action);
        wait_for_decision(sidecar, "web", "other", action == "allow");
        intend(server, "web", destination, action);
        let matches = watch.join().unwrap().unwrap();
        assert!(texts(&matches["DB"], "/DestinationName").contains(&destination.to_owned()), "{matches}");
    }
}
