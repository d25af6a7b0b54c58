//! Copies of services of other datacenters: `dc1` has a copy of `payments` in `dc2`.

use lictor_acl::Credential;
use lictor_reads::{Caller, Question};
use serde_json::json;

use super::*;

/// Starts a server in `dc1` that copies the service, and the server in `dc2`.
async fn world(change: impl FnOnce(&mut Fixture)) -> (TestServer, TestServer) {
    let remote = TestServer::with(|settings| settings.http.identity.datacenter = "dc2".into()).await;
    for (name, port, status, tag) in [("a", 1, "passing", "x"), ("b", 2, "critical", "y"), ("c", 3, "passing", "Y")] {
        let body = json!({"Node": name, "Address": "10.0.0.1", "NodeMeta": {"rack": name},
            "Service": {"Service": "payments", "Port": port, "Tags": [tag]},
            "Check": {"CheckID": "c", "Name": "c", "ServiceID": "payments", "Status": status}});
        assert_eq!(remote.send(Method::PUT, "/v1/catalog/register", &body.to_string()).await.body, "true");
    }
    let copied = [RemoteService { datacenter: "dc2".into(), service: "payments".into() }];
    let near = TestServer::with_copies(&copied, change).await;
    near.backend.remote().open(HttpInterface::new(remote.context.clone(), remote.tasks.stopping()));
    (near, remote)
}

const PATH: &str = "/v1/health/service/payments?dc=dc2";

fn ports(reply: &Reply) -> Vec<u64> {
    let rows = reply.json();
    rows.as_array().unwrap().iter().map(|row| row["Service"]["Port"].as_u64().unwrap()).collect()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("{what}"));
}

#[tokio::test]
async fn copy_answers_during_partition_with_its_age() {
    let (near, remote) = world(|_| ()).await;
    let last_contact = |reply: &Reply| reply.header("x-consul-lastcontact").unwrap().parse::<u64>().unwrap();
    until("the copy comes", async || near.get(&format!("{PATH}&cached")).await.header("x-cache") == Some("HIT")).await;
    let here = near.get(PATH).await;
    let there = remote.get(PATH).await;
    assert_eq!((here.json(), here.index()), (there.json(), there.index()));

    near.backend.cut(true);
    let refused = near.get("/v1/health/service/other?dc=dc2").await;
    assert_eq!(refused.status, StatusCode::SERVICE_UNAVAILABLE, "there is a copy of one service only");
    assert_eq!(near.get(&format!("{PATH}&consistent")).await.status, StatusCode::SERVICE_UNAVAILABLE);
    for (parameters, expected) in [
        ("", vec![1, 2, 3]),
        ("&stale", vec![1, 2, 3]),
        ("&cached&pretty", vec![1, 2, 3]),
        ("&passing", vec![1, 3]),
        ("&tag=y", vec![2, 3]),
        ("&tag=y&passing&stale", vec![3]),
        ("&node-meta=rack:b", vec![2]),
        ("&filter=Service.Port%3D%3D3", vec![3]),
        ("&filter=Service.Port%3D%3D9", vec![]),
    ] {
        let reply = near.get(&format!("{PATH}{parameters}")).await;
        assert_eq!(ports(&reply), expected, "{parameters}");
        assert_eq!(reply.index(), there.index());
    }
    until("the datacenter is marked as unreachable", async || {
        near.get(&format!("{PATH}&stale")).await.header("x-consul-knownleader") == Some("false")
    })
    .await;
    let before = near.get(PATH).await;
    assert_eq!(before.header("x-consul-knownleader"), Some("false"));
    until("it grows old", async || last_contact(&near.get(PATH).await) > last_contact(&before)).await;
    let old = last_contact(&before);
    let fresher = near.get(&format!("{PATH}&max_stale={old}ms")).await;
    assert_eq!(ports(&fresher), [1, 2, 3], "no agent has newer data");

    near.backend.cut(false);
    until("it is fresh again", async || {
        near.get(&format!("{PATH}&stale")).await.header("x-consul-knownleader") == Some("true")
    })
    .await;
}

#[tokio::test]
async fn change_wakes_readers_of_the_copy() {
    let (near, remote) = world(|_| ()).await;
    until("the copy comes", async || near.get(&format!("{PATH}&cached")).await.header("x-cache") == Some("HIT")).await;
    let index = near.get(&format!("{PATH}&stale")).await.index();
    let path = format!("{PATH}&stale&index={index}&wait=1m");
    let waiting = near.get(&path);
    tokio::pin!(waiting);
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut waiting).await.is_err());
    remote.send(Method::PUT, "/v1/catalog/deregister", r#"{"Node": "a"}"#).await;
    let reply = waiting.await;
    assert_eq!(ports(&reply), [2, 3]);
    assert!(reply.index() > index);

    // The same while the connection is interrupted: the query is not woken and ends after its wait.
    near.backend.cut(true);
    let reply = near.get(&format!("{PATH}&index={}&wait=50ms", reply.index())).await;
    assert_eq!((ports(&reply), reply.header("x-consul-knownleader")), (vec![2, 3], Some("false")));
}

#[tokio::test]
async fn consistent_reads_bypass_copies() {
    let (near, _) = world(|settings| settings.reads.max_stale = Duration::ZERO).await;
    until("the copy comes", async || near.get(&format!("{PATH}&cached")).await.header("x-cache") == Some("HIT")).await;
    near.backend.cut(true);
    assert_eq!(near.get(PATH).await.status, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn a_copy_overtakes_no_datacenter_that_a_server_may_reach() {
    let (near, _remote) = world(|settings| settings.http.identity.server_address = None).await;
    until("the copy comes", async || near.get(&format!("{PATH}&cached")).await.header("x-cache") == Some("HIT")).await;
    for (name, datacenters) in [("first", ["dc2", "dc3"]), ("second", ["dc3", "dc2"])] {
        let query = json!({"Name": name, "Service": {"Service": "payments", "Failover": {"Datacenters": datacenters}}});
        assert_eq!(near.send(Method::POST, "/v1/query", &query.to_string()).await.status, 200);
    }
    near.backend.cut(true);
    near.backend.lose_leader(Duration::ZERO);
    assert_eq!(near.get(PATH).await.header("x-consul-knownleader"), Some("false"));
    let stale = format!("{PATH}&stale");
    until("the outage is noticed", async || near.get(&stale).await.header("x-consul-knownleader") == Some("false"))
        .await;

    for (name, asks_server) in [("first", false), ("second", true)] {
        let path = format!("/v1/query/{name}/execute");
        assert_eq!(near.get(&path).await.json()["Datacenter"], "dc2");
        assert_eq!(near.backend.fetches().iter().any(|fetch| fetch.path_and_query.starts_with(&path)), asks_server);
    }
}

#[tokio::test]
async fn a_failover_that_cannot_ask_uses_the_copy_or_fails() {
    let as_sidecar = |settings: &mut Fixture| settings.http.identity.server_address = None;
    for (near, _remote) in [world(|_| ()).await, world(as_sidecar).await] {
        until("the copy comes", async || near.get(&format!("{PATH}&cached")).await.header("x-cache") == Some("HIT"))
            .await;
        for name in ["payments", "other"] {
            let query = json!({"Name": name, "Service": {"Service": name, "Tags": ["y"], "Failover": {"Datacenters": ["dc2"]}}});
            assert_eq!(near.send(Method::POST, "/v1/query", &query.to_string()).await.status, 200);
        }
        near.backend.cut(true);

        let found = near.get("/v1/query/payments/execute").await.json();
        assert_eq!(found["Nodes"][0]["Service"]["Port"], 3, "{found}");
        assert_eq!((&found["Datacenter"], &found["KnownLeader"]), (&json!("dc2"), &json!(false)));
        for path in ["/v1/query/other/execute", "/v1/query/payments/execute?consistent"] {
            assert!(near.get(path).await.status.is_server_error(), "{path}");
        }

        for (name, expected) in [("payments", Ok(1)), ("other", Err(true))] {
            let known = near.context.reads.resolve(&Question::query(name), Caller::agent(&Credential::none())).await;
            assert_eq!(known.map(|known| known.served().count()).map_err(|error| error.is_outage()), expected);
        }
    }
}
