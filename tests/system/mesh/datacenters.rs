//! A second datacenter from `lictor init -primary`.

use lictor_tests::doctor;

use super::{
    proxy::{self, wait_for_call},
    tls::{Leaf, Roots, dial},
    *,
};

pub(super) fn two_datacenters() -> (Cluster, Cluster) {
    let first = cluster(1, 0);
    let second = first.add_datacenter("dc2", 1, 1);
    wait_for_same_root(&first, &second);
    wait::until("dc2 has the tokens", LIMIT, || {
        let report = second.servers[0].http().json("/v1/acl/replication")?;
        wait::ensure(report["ReplicatedTokenIndex"].as_u64() > Some(0), || report.to_string())
    });
    (first, second)
}

pub(super) fn wait_for_same_root(first: &Cluster, second: &Cluster) {
    let root = wait_for_root(first);
    for agent in second.agents() {
        wait::until("dc2 has the root", LIMIT, || wait::ensure(active_root(agent)? == root, String::new));
    }
}

#[test]
fn it_follows_the_primary_and_outlasts_it() {
    let (mut first, mut second) = two_datacenters();
    let primary = &first.servers[0];
    let host = &second.sidecars[0];
    let db = native(host, token(&second, "db"), "db");
    let service = json!({"Name": "db", "Address": "127.0.0.1", "Port": db.port, "Connect": {"Native": true}});
    host.http().put("/v1/agent/service/register", &service).unwrap();

    // Writes at a host of dc2 go to dc1, also if they name dc2, and the indexes of the copy serve for check-and-set.
    intend(host, "web", "db", "allow");
    wait_for_decision(host, "web", "db", true);
    let mut entry = host.http().json("/v1/config/service-intentions/db").unwrap();
    entry["Sources"] = json!([{"Name": "*", "Action": "allow"}, {"Name": "cron", "Action": "deny"}]);
    let path = format!("/v1/config?dc=dc2&cas={}", entry["ModifyIndex"]);
    assert_eq!([(); 2].map(|()| host.http().put(&path, &entry).unwrap().text().trim().to_owned()), ["true", "false"]);
    wait_for_decision(primary, "other", "db", true);
    for path in [
        "/v1/connect/intentions/match?by=destination&name=db&",
        "/v1/connect/intentions/exact?source=cron&destination=db&",
        "/v1/connect/intentions/check?source=cron&destination=db&",
        "/v1/config/service-intentions/db?",
    ] {
        assert_eq!(host.http().json(&format!("{path}dc=dc1")).unwrap(), primary.http().json(path).unwrap());
    }

    let port = ports::free();
    let flags = ["-service=web", "-datacenter=dc2", &format!("-upstream=db:{port}")];
    let _caller = proxy::start(primary, token(&first, "web"), "web", &flags);
    wait_for_call(port);
    let former = Leaf::read(&host.http(), "web").unwrap();
    host.http().require("POST", "/v1/connect/ca/rotate?distrust", b"").unwrap();
    wait_for_same_root(&first, &second);
    wait_for_call(port);
    let roots = Roots::read(primary).unwrap();
    assert!(roots.verify(&former).is_err());

    first.kill_servers();
    second.servers[0].kill();
    second.servers[0].start();
    let host = &second.sidecars[0];
    let [new, denied] = ["new", "cron"].map(|name| wait::until("dc2 signs", LIMIT, || Leaf::read(&host.http(), name)));
    assert!(new.uris()[0].ends_with("/dc/dc2/svc/new"));
    assert_eq!(dial(db.port, &new, &roots).unwrap(), "db hello");
    assert!(dial(db.port, &denied, &roots).is_err());
    assert!(
        host.http()
            .put("/v1/connect/intentions/exact?source=cron&destination=db", &json!({"Action": "allow"}))
            .is_err()
    );
    doctor::wait_for(&second.servers[0], &[("warning", "The mesh is not copied from the primary datacenter")]);
}

#[test]
fn without_full_access_it_copies_nothing() {
    let (first, mut second) = two_datacenters();
    let primary = &first.servers[0];
    intend(primary, "*", "db", "allow");
    wait_for_decision(&second.sidecars[0], "web", "db", true);

    // This token could list no intention. The setup token would stand in for it.
    let reader = token_of_rules(&first, "reader", r#"acl = "read" operator = "write""#);
    let tokens = format!(r#"-hcl=acl {{ tokens {{ replication = "{reader}" replication_setup = "{reader}" }} }}"#);
    let mut server = second.servers.remove(0).argument(tokens);
    server.terminate();
    server.start();
    doctor::wait_for(&server, &[("warning", "acl.tokens.replication needs acl:write there")]);
    assert_eq!(authorized(&server.http(), "web", "db"), Ok(true));
}
