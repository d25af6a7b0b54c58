//! Which certificates the two ends accept, also in a resumed session.

use super::*;

/// Certificates that do not identify this service.
fn wrong_leaves(authority: &Authority, service: &str) -> [Value; 5] {
    [
        Authority::new().leaf(&[uri(service)], HOUR),
        authority.leaf(&[uri("other")], HOUR),
        authority.leaf(&[uri(service).replace(agent::DOMAIN, "other.consul")], HOUR),
        authority.leaf(&[uri(service), uri("other")], HOUR),
        authority.leaf(&[], HOUR),
    ]
}

#[tokio::test]
async fn each_end_checks_the_identity_of_the_other() {
    let pair = Pair::start().await;
    let in_other_datacenter = pair.authority.leaf(&[uri("db").replace("dc1", "dc2")], HOUR);
    let servers = wrong_leaves(&pair.authority, "db").into_iter().chain([in_other_datacenter]);
    let clients = wrong_leaves(&pair.authority, "web").map(|leaf| (&pair.web, "web", "web", leaf));

    for (host, service, spelling, leaf) in servers.map(|leaf| (&pair.db, "db", "DB", leaf)).chain(clients) {
        host.agent.set_leaf(service, leaf);
        until(async || pair.call().await.is_none()).await;
        host.agent.set_leaf(service, pair.authority.leaf(&[uri(spelling)], HOUR));
        until(async || pair.call().await.is_some()).await;
    }
}

#[tokio::test]
async fn no_session_outlasts_its_root() {
    let pair = Pair::start().await;
    for host in [&pair.web, &pair.db] {
        host.agent.set(ROOTS, Authority::new().roots());
        until(async || pair.call().await.is_none()).await;
        host.agent.set(ROOTS, pair.authority.roots());
        until(async || pair.call().await.is_some()).await;
    }
}

#[tokio::test]
async fn no_session_outlasts_its_leaf() {
    let pair = Pair::start().await;
    for (host, service) in [(&pair.web, "web"), (&pair.db, "db")] {
        // Its own proxy takes it for valid, so the peer must refuse it.
        let mut leaf = pair.authority.leaf(&[uri(service)], Duration::from_secs(2));
        leaf["ValidBefore"] = json!("2999-01-01T00:00:00Z");
        let refused_from = Time(Time::now().0 + 3000);
        host.change(&format!("/v1/agent/connect/ca/leaf/{service}"), leaf).await;

        until(async || {
            let has_ended = Time::now() >= refused_from;
            let is_refused = pair.call().await.is_none();
            assert!(is_refused || !has_ended, "{service}");
            has_ended
        })
        .await;
        host.agent.set_leaf(service, pair.authority.leaf(&[uri(service)], HOUR));
        until(async || pair.call().await.is_some()).await;
    }
}

#[tokio::test]
async fn the_public_port_closes_with_its_leaf_and_open_connections_stay() {
    let pair = Pair::start().await;
    let mut open = pair.call().await.unwrap();
    pair.db.agent.set_leaf("db", pair.authority.leaf(&[uri("db")], Duration::from_secs(1)));
    until(async || TcpStream::connect(pair.db.port.address).await.is_err()).await;
    assert!(pair.db.has_problem(ProblemKind::Certificate));
    assert_open(&mut open).await;

    pair.db.agent.set_leaf("db", pair.authority.leaf(&[uri("db")], HOUR));
    until(async || pair.call().await.is_some()).await;
    assert!(!pair.db.has_problem(ProblemKind::Certificate));
}

#[tokio::test]
async fn at_either_end_only_a_distrust_closes_open_connections() {
    for is_caller in [false, true] {
        let pair = Pair::start().await;
        let host = if is_caller { &pair.web } else { &pair.db };
        let mut open = pair.call().await.unwrap();

        let successor = Authority::new().roots();
        let mut rotated = pair.authority.roots();
        rotated["Roots"].as_array_mut().unwrap().push(successor["Roots"][0].clone());
        host.change(ROOTS, rotated).await;
        assert_open(&mut open).await;

        // The root of this connection retires.
        host.change(ROOTS, successor).await;
        until(async || pair.call().await.is_none()).await;
        assert_open(&mut open).await;

        host.agent.set(ROOTS, Authority::new().roots());
        assert_reset(open).await;
    }
}
