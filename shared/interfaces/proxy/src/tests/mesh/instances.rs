//! Which instance of an upstream gets a connection.

use super::*;

#[tokio::test]
async fn connections_follow_the_weights() {
    let pair = Pair::start().await;
    let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let heavy = Host::callee(FakeAgent::new(&pair.authority, "db"), &application).await;

    for (weights, expected) in [([1, 3], 28..=32), ([0, 1], 40..=40)] {
        let rows = json!([instance(pair.db.port.address, weights[0]), instance(heavy.port.address, weights[1])]);
        pair.web.change(INSTANCES, rows).await;
        let mut at_heavy = 0;
        for _ in 0..40 {
            let _client = connect(pair.address()).await;
            tokio::select! {
                _ = accept(&pair.application) => {}
                _ = accept(&application) => at_heavy += 1,
            }
        }
        assert!(expected.contains(&at_heavy), "{weights:?}: {at_heavy}");
    }
}

#[tokio::test]
async fn another_instance_replaces_one_that_is_dead_silent_or_another_service() {
    let pair = Pair::start().await;
    let dead = ReservedPort::free();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let agent = FakeAgent::new(&pair.authority, "db");
    agent.set_leaf("db", pair.authority.leaf(&[uri("other")], HOUR));
    let unused = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let impostor = Host::callee(agent, &unused).await;

    let upstream = json!({"DestinationName": "db", "LocalBindPort": pair.address().port(), "Config": {"connect_timeout_ms": 1000}});
    pair.web.change(REGISTRATION, caller(&json!([upstream]))).await;
    let addresses = [dead.address, silent.local_addr().unwrap(), impostor.port.address, pair.db.port.address];
    pair.web.change(INSTANCES, addresses.into_iter().map(|address| instance(address, 1)).collect()).await;
    for _ in 0..8 {
        assert_open(&mut pair.call().await.unwrap()).await;
    }
    assert_eq!(impostor.agent.requests(AUTHORIZE), 0);
}

#[tokio::test]
async fn the_last_instances_stay_while_the_agent_cannot_list_them() {
    let pair = Pair::start().await;
    pair.web.agent.set(INSTANCES, None);
    until(async || pair.web.has_problem(ProblemKind::Query)).await;
    assert!(pair.call().await.is_some());

    pair.web.agent.set(INSTANCES, json!([]));
    until(async || pair.call().await.is_none()).await;
}

#[tokio::test]
async fn a_prepared_query_names_the_service_and_its_datacenter() {
    const QUERY: &str = "/v1/query/near/execute";
    let pair = Pair::start().await;
    let result =
        |datacenter| json!({"Service": "db", "Datacenter": datacenter, "Nodes": [instance(pair.db.port.address, 1)]});
    pair.web.agent.set(QUERY, result("dc2"));
    let upstream =
        json!({"DestinationType": "prepared_query", "DestinationName": "near", "LocalBindPort": pair.address().port()});
    pair.web.change(REGISTRATION, caller(&json!([upstream]))).await;
    until(async || pair.call().await.is_none()).await;

    pair.web.change(QUERY, result("dc1")).await;
    assert!(pair.call().await.is_some());
}
