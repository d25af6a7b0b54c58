//! Requests for another datacenter: `dc1` receives them and `dc2` answers.

use lictor_registry::command::{KeyCommand, KeyEntry};
use serde_json::json;

use super::*;

/// Starts a server in `dc1` that can reach one in `dc2`. Returns the server, a sidecar of it, and the server in `dc2`.
async fn world() -> (TestServer, TestServer, TestServer) {
    let remote = TestServer::with(|settings| settings.http.identity.datacenter = "dc2".into()).await;
    let server = TestServer::start().await;
    server.backend.remote().open(HttpInterface::new(remote.context.clone(), remote.tasks.stopping()));
    let sidecar = TestServer::with(|settings| settings.http.identity.server_address = None).await;
    sidecar.backend.server().open(HttpInterface::new(server.context.clone(), server.tasks.stopping()));
    (server, sidecar, remote)
}

#[tokio::test]
async fn a_blocking_query_ends_when_its_remote_server_lags_or_has_no_leader() {
    let (server, _sidecar, remote) = world().await;
    remote.register("far", 1);
    let path = "/v1/health/service/far?dc=dc2&stale";
    let index = server.get(path).await.header("x-consul-index").unwrap().to_owned();

    remote.backend.lag(Duration::from_secs(7));
    let blocking = format!("{path}&index={index}&wait=10m");
    let reply = tokio::time::timeout(PATIENCE, server.get(&blocking)).await.unwrap();
    assert_eq!(reply.header("x-consul-lastcontact"), Some("7000"));

    remote.backend.lose_leader(Duration::from_secs(7));
    let reply = tokio::time::timeout(PATIENCE, server.get(&blocking)).await.unwrap();
    assert_eq!(reply.header("x-consul-knownleader"), Some("false"));
}

#[tokio::test]
async fn dc_parameter_selects_the_datacenter() {
    let (server, sidecar, remote) = world().await;
    remote.register("far", 1);
    let coordinate = lictor_registry::model::NodeCoordinate { node: "on-far".into(), coordinate: Default::default() };
    remote.backend.apply(&Command::UpdateCoordinates(vec![coordinate]));
    assert_eq!(remote.get("/v1/coordinate/node/on-far").await.status, 200);
    server.register("near", 1);
    for (number, asked) in [&server, &sidecar].into_iter().enumerate() {
        for path in [
            "/v1/catalog/nodes?dc=dc2",
            "/v1/catalog/nodes?datacenter=dc2",
            "/v1/catalog/services?dc=DC2",
            "/v1/catalog/service/far?dc=dc2",
            "/v1/catalog/node/on-far?dc=dc2",
            "/v1/health/service/far?dc=dc2&stale",
            "/v1/health/state/any?dc=dc2",
            "/v1/internal/ui/services?dc=dc2",
            "/v1/status/leader?dc=dc2",
            "/v1/operator/usage?dc=dc2",
            "/v1/coordinate/nodes?dc=dc2",
            "/v1/coordinate/node/on-far?dc=dc2",
            "/v1/session/list?dc=dc2",
            "/v1/query?dc=dc2",
        ] {
            let here = asked.get(path).await;
            let there = remote.get(path).await;
            assert_eq!((here.status, &here.body), (there.status, &there.body), "{path}");
            assert_eq!(here.header("x-consul-index"), there.header("x-consul-index"), "{path}");
        }
        let key = format!("/v1/kv/k{number}");
        assert_eq!(asked.send(Method::PUT, &format!("{key}?dc=dc2"), "v").await.body, "true");
        assert_eq!(remote.get(&format!("{key}?raw")).await.body, "v");
        assert_eq!(server.get(&key).await.status, StatusCode::NOT_FOUND);
        assert_eq!(asked.get(&format!("{key}?raw&dc=dc2")).await.body, "v");
        let long = "0123456789".repeat(60_000);
        remote.backend.apply(&Command::Key(KeyCommand::Set(KeyEntry {
            key: "long".into(),
            value: long.clone().into(),
            flags: 0,
        })));
        assert_eq!(asked.get("/v1/kv/long?raw&dc=dc2").await.body, long);
        let node = format!(r#"{{"Node": "n{number}", "Address": "10.0.0.9", "Datacenter": "dc2"}}"#);
        assert_eq!(asked.send(Method::PUT, "/v1/catalog/register", &node).await.body, "true");
        assert!(remote.context.reader.load().node(&format!("n{number}")).is_some());
        assert!(server.context.reader.load().node(&format!("n{number}")).is_none());
        let transaction = format!(r#"[{{"KV": {{"Verb": "set", "Key": "t{number}", "Value": "MQ=="}}}}]"#);
        assert_eq!(asked.send(Method::PUT, "/v1/txn?dc=dc2", &transaction).await.status, 200);
        assert_eq!(remote.get(&format!("/v1/kv/t{number}?raw")).await.body, "1");
        let once: Vec<bool> =
            asked.backend.fetches().iter().map(|fetch| fetch.once == (fetch.method != "GET")).collect();
        assert!(once.iter().all(|is_right| *is_right), "only writes are to be done at most once");
    }
}

#[tokio::test]
async fn a_session_over_there_is_of_a_node_over_there() {
    let (server, _, remote) = world().await;
    remote.register("far", 1);
    let reply = server.send(Method::PUT, "/v1/session/create?dc=dc2", "{}").await;
    assert_eq!((reply.status.as_u16(), &reply.body[..]), (500, &b"apply failed: Missing node registration"[..]));
    let body = r#"{"Node": "on-far", "Checks": []}"#;
    let created = server.send(Method::PUT, "/v1/session/create?dc=dc2", body).await.json();
    let info = format!("/v1/session/info/{}?dc=dc2", created["ID"].as_str().unwrap());
    assert_eq!(server.get(&info).await.json()[0]["Node"], "on-far");
}

#[tokio::test]
async fn a_blocking_read_waits_over_there() {
    let (_, sidecar, remote) = world().await;
    let index = sidecar.get("/v1/health/service/late?dc=dc2").await.index();
    let path = format!("/v1/health/service/late?dc=dc2&index={index}&wait=10m");
    let waiting = sidecar.get(&path);
    tokio::pin!(waiting);
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut waiting).await.is_err());
    remote.register("late", 1);
    assert_eq!(waiting.await.json()[0]["Service"]["Service"], "late");
}

#[tokio::test]
async fn nothing_crosses_twice_and_an_unknown_datacenter_has_no_path() {
    let (server, sidecar, remote) = world().await;
    // This server could forward the request, but must not.
    remote.backend.remote().open(HttpInterface::new(server.context.clone(), server.tasks.stopping()));
    let fetch = |datacenter: &str, path: &str| lictor_backend::Fetch {
        method: "GET".into(),
        path_and_query: path.into(),
        datacenter: datacenter.into(),
        crossed: true,
        ..Default::default()
    };
    for crossing in [fetch("dc1", "/v1/catalog/nodes"), fetch("dc2", "/v1/catalog/nodes?dc=dc1")] {
        let asked = remote.backend.fetches().len();
        let fetched = server.backend.remote().answer(crossing).await.unwrap();
        assert_eq!((fetched.status, &fetched.body[..]), (500, &b"No path to datacenter"[..]));
        assert_eq!(remote.backend.fetches().len(), asked);
    }
    for asked in [&server, &sidecar] {
        for path in ["/v1/catalog/nodes?dc=dc3", "/v1/kv/a?dc=dc3", "/v1/health/service/a?dc=dc3"] {
            let reply = asked.get(path).await;
            assert_eq!((reply.status.as_u16(), &reply.body[..]), (500, &b"No path to datacenter"[..]), "{path}");
        }
    }
}

#[tokio::test]
async fn node_endpoints_stay_in_their_datacenter() {
    let (server, _, remote) = world().await;
    for path in ["/v1/agent/self", "/v1/agent/leave", "/v1/event/list"] {
        let fetch = lictor_backend::Fetch {
            method: "GET".into(),
            path_and_query: path.into(),
            datacenter: "dc2".into(),
            crossed: true,
            ..Default::default()
        };
        assert_eq!(server.backend.remote().answer(fetch).await.unwrap().status, 404, "{path}");
    }
    assert_eq!(server.get("/v1/agent/services?dc=dc2").await.status, 200, "an agent answers for itself");
    assert!(remote.backend.fetches().is_empty());
}

#[tokio::test]
async fn snapshots_are_saved_and_restored_over_there() {
    let (server, sidecar, remote) = world().await;
    remote.register("far", 1);
    let saved = remote.get("/v1/snapshot").await;
    assert_eq!(saved.status, 200);
    for asked in [&server, &sidecar] {
        let reply = asked.get("/v1/snapshot?dc=dc2").await;
        assert_eq!((reply.status, &reply.body), (saved.status, &saved.body));
        assert_eq!(reply.header("content-type"), Some("application/x-gzip"));
        let restored = asked.send(Method::PUT, "/v1/snapshot?dc=dc2", "a snapshot").await;
        assert_eq!(restored.status, 200, "{restored:?}");
        assert_eq!(remote.backend.restored(), "a snapshot");
        assert_eq!(server.backend.restored(), "");
        assert_eq!(asked.get("/v1/snapshot?dc=dc9").await.body, "No path to datacenter");
    }
}

#[tokio::test]
async fn a_query_without_instances_here_is_answered_over_there() {
    let (server, sidecar, remote) = world().await;
    let query = json!({"Name": "geo", "DNS": {"TTL": "7s"}, "Service": {
        "Service": "far", "Failover": {"NearestN": 2, "Datacenters": ["dc1", "dc9", "dc2", "DC2"]},
    }});
    for asked in [&server, &sidecar] {
        assert_eq!(asked.send(Method::POST, "/v1/query", &query.to_string()).await.status, 200);
        let nobody = asked.get("/v1/query/geo/execute").await.json();
        assert_eq!(
            (&nobody["Nodes"], &nobody["Failovers"], &nobody["Datacenter"]),
            (&json!([]), &json!(2), &json!("dc2"))
        );
    }
    remote.register("far", 7);
    for asked in [&server, &sidecar] {
        for path in ["/v1/query/geo/execute", "/v1/query/geo/execute?stale&limit=1&passing"] {
            let answer = asked.get(path).await.json();
            assert_eq!(answer["Nodes"][0]["Service"]["Port"], 7, "{answer}");
            assert_eq!((&answer["Datacenter"], &answer["DNS"]["TTL"]), (&json!("dc2"), &json!("7s")));
            assert_eq!(answer["Failovers"], 2, "dc9 was asked first");
        }
    }
    let asked = server.backend.fetches().len();
    server.register("far", 8);
    let here = server.get("/v1/query/geo/execute").await.json();
    assert_eq!((&here["Nodes"][0]["Service"]["Port"], &here["Failovers"]), (&json!(8), &json!(0)));
    assert_eq!(server.backend.fetches().len(), asked, "no unnecessary requests");
}

#[tokio::test]
async fn failover_query_is_not_forwarded_again() {
    let (server, _, remote) = world().await;
    let query = json!({"Name": "geo", "Service": {"Service": "none", "Failover": {"Datacenters": ["dc1"]}}});
    remote.send(Method::POST, "/v1/query", &query.to_string()).await;
    let answer = server.get("/v1/query/geo/execute?dc=dc2").await.json();
    assert_eq!((&answer["Nodes"], &answer["Failovers"]), (&json!([]), &json!(0)));
    assert!(remote.backend.fetches().is_empty());
}

#[tokio::test]
async fn addresses_of_others_are_translated_where_that_is_wanted() {
    let (_, _, remote) = world().await;
    let body = json!({"Node": "n", "Address": "10.0.0.1", "TaggedAddresses": {"wan": "198.51.100.1"},
        "Service": {"Service": "web", "Port": 80}});
    for translates_wan in [false, true] {
        let server = TestServer::with(|settings| settings.reads.translates_wan = translates_wan).await;
        server.backend.remote().open(HttpInterface::new(remote.context.clone(), remote.tasks.stopping()));
        for asked in [&server, &remote] {
            asked.send(Method::PUT, "/v1/catalog/register", &body.to_string()).await;
        }
        let expected = if translates_wan { "198.51.100.1" } else { "10.0.0.1" };
        let address = |reply: Reply| reply.json()[0]["Node"]["Address"].clone();
        assert_eq!(address(server.get("/v1/health/service/web?dc=dc2").await), expected);
        assert_eq!(address(server.get("/v1/health/service/web").await), "10.0.0.1");
        assert_eq!(server.get("/v1/catalog/node/n?dc=dc2").await.json()["Node"]["Address"], expected);
    }
}

#[tokio::test]
async fn servers_report_the_datacenters() {
    let (server, sidecar, _) = world().await;
    for asked in [&server, &sidecar] {
        assert_eq!(asked.get("/v1/catalog/datacenters").await.json(), json!(["dc1"]));
    }
    let alone = TestServer::with(|settings| settings.http.identity.server_address = None).await;
    assert_eq!(alone.get("/v1/catalog/datacenters").await.json(), json!(["dc1"]));
}

#[tokio::test]
async fn the_leader_names_silent_agents_also_to_another_datacenter() {
    let (_server, sidecar, remote) = world().await;
    remote.register_itself();
    remote.register(SERVER_SERVICE, 1);
    let fetch = lictor_backend::Fetch {
        method: "POST".into(),
        path_and_query: "/v1/lictor/doctor/silent".into(),
        body: r#"{"Service":"consul"}"#.into(),
        datacenter: "dc2".into(),
        ..Default::default()
    };
    let silent = async || sidecar.context.backend.fetch(fetch.clone()).await.unwrap().body;
    assert_eq!(silent().await, r#"{"Nodes":["node-a"]}"#, "the other node has no agent");

    let checkup = lictor_doctor::Checkup { node: "node-a".into(), ..Default::default() };
    remote.context.checkups.record(checkup, std::time::Instant::now());
    assert_eq!(silent().await, r#"{"Nodes":[]}"#);
}
