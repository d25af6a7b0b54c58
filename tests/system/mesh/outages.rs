//! Sidecars without servers, and hosts that no longer belong to the cluster.

use std::time::Duration;

use lictor_tests::{
    agent::{Agent, texts},
    wait,
};
use serde_json::json;

use super::{
    LIMIT, admin, assert_has, authorized, cluster, cluster_with, intend, native, set_ca, stored_bytes,
    tls::{Leaf, Roots, dial},
    token, wait_for_decision, with_token,
};

/// Far less than the interval at which a sidecar stores other changes.
const AT_ONCE: Duration = Duration::from_secs(5);

fn has_stored(agent: &Agent, text: &str) -> bool {
    String::from_utf8_lossy(&stored_bytes(agent)).contains(text)
}

fn first_line_of_key(leaf: &Leaf) -> &str {
    leaf.key.lines().nth(1).unwrap()
}

#[test]
fn after_a_reboot_without_servers_allowed_calls_work_and_denied_ones_fail() {
    let mut cluster = cluster(1, 2);
    let [caller, callee] = &cluster.sidecars[..] else { unreachable!() };
    let clients = ["web", "cron", "latest-caller"].map(|name| (name, with_token(caller, token(&cluster, name))));
    let db = native(callee, token(&cluster, "db"), "db");
    intend(caller, "*", "db", "allow");
    intend(caller, "cron", "db", "deny");
    wait_for_decision(callee, "latest-caller", "db", true);
    let leaves = clients.map(|(name, client)| Leaf::read(&client, name).unwrap());
    assert_eq!(dial(db.port, &leaves[2], &Roots::read(caller).unwrap()).unwrap(), "db hello");

    intend(caller, "latest-caller", "db", "deny");
    wait_for_decision(callee, "latest-caller", "db", false);
    wait::until("the denial is stored", AT_ONCE, || wait::ensure(has_stored(callee, "latest-caller"), String::new));
    wait::until("the caller has it too", AT_ONCE, || {
        wait::ensure(!authorized(&caller.http(), "latest-caller", "db")?, String::new)
    });
    cluster.kill_servers();
    cluster.sidecars[0].terminate();
    cluster.sidecars[1].kill();
    cluster.sidecars.iter_mut().for_each(Agent::start);

    let [caller, callee] = &cluster.sidecars[..] else { unreachable!() };
    let roots = wait::until("the stored roots", LIMIT, || Roots::read(caller));
    wait_for_decision(callee, "web", "db", true);
    assert_eq!(clients.map(|(name, client)| Leaf::read(&client, name).unwrap()), leaves);
    let answers = leaves.each_ref().map(|leaf| dial(db.port, leaf, &roots).ok());
    assert_eq!(answers, [Some("db hello".into()), None, None]);
    assert_eq!(authorized(&callee.http(), "web", "other"), Ok(false));
    assert_eq!(clients[1].1.get("/v1/agent/connect/ca/leaf/web").unwrap().status, 403);
}

#[test]
fn a_partial_copy_lists_proxies_without_servers_and_finds_new_ones_afterwards() {
    let mut cluster = cluster_with(1, 2, |agent| match agent.name.as_str() {
        "sidecar-1" => agent.argument(r#"-hcl=catalog_copy { mode = "used" }"#),
        _ => agent,
    });
    let register = |agent: &Agent, name: &str| {
        let check = json!({"TTL": "1h", "Status": "passing"});
        let proxy = json!({"Kind": "connect-proxy", "Name": name, "Port": 1, "Proxy": {"DestinationServiceName": "db"}, "Check": check});
        wait::until("the registration", LIMIT, || agent.http().put("/v1/agent/service/register", &proxy));
    };
    let wait_for = |agent: &Agent, expected: &[&str]| {
        wait::until("the proxies", LIMIT, || {
            let found = texts(&agent.http().json("/v1/health/connect/db?passing&stale")?, "/Service/Service");
            wait::ensure(found == expected, || format!("{found:?}"))
        });
    };
    register(&cluster.sidecars[0], "here");
    register(&cluster.sidecars[1], "there");
    wait_for(&cluster.sidecars[0], &["here", "there"]);
    // A blocking query is held at the copy.
    cluster.sidecars[0].http().json("/v1/health/connect/db?index=1&stale").unwrap();

    cluster.kill_servers();
    let host = &cluster.sidecars[0];
    for (result, expected) in [("fail", &["there"][..]), ("pass", &["here", "there"])].repeat(20) {
        host.http().require("PUT", &format!("/v1/agent/check/{result}/service:here"), b"").unwrap();
        wait_for(host, expected);
    }
    cluster.servers[0].start();
    register(&cluster.sidecars[1], "new");
    wait_for(&cluster.sidecars[0], &["here", "new", "there"]);
}

#[test]
fn a_leaf_is_renewed_early_and_never_served_after_its_end() {
    let mut cluster = cluster_with(1, 1, |mut agent| {
        agent.set_environment(&[("LICTOR_SHORT_LEAVES", "1".into())]);
        agent
    });
    let host = &cluster.sidecars[0];
    set_ca(host, &json!({"LeafCertTTL": "12s"})).unwrap();
    let roots = Roots::read(host).unwrap();
    let web = with_token(host, token(&cluster, "web"));

    let path = "/v1/agent/connect/ca/leaf/web";
    let first = Leaf::read(&web, "web").unwrap();
    let index = web.get(path).unwrap().header("x-consul-index").unwrap().to_owned();
    let renewed = Leaf::of_answer(&web.with_time_out(LIMIT).json(&format!("{path}?index={index}&wait=50s")).unwrap());
    assert_ne!(renewed, first);
    roots.verify(&first).expect("the renewal comes before the end");

    cluster.kill_servers();
    let last = Leaf::read(&web, "web").unwrap();
    wait::until("the leaf ends", LIMIT, || roots.verify(&last).err().ok_or("it is valid"));
    let answer = web.with_time_out(LIMIT).get(path).unwrap();
    assert!(answer.status >= 500, "{} {}", answer.status, answer.text());

    cluster.servers[0].start();
    wait::until("a new leaf", LIMIT, || roots.verify(&Leaf::read(&web, "web")?));
}

#[test]
fn a_removed_host_forgets_its_leaves_and_authorizes_nobody() {
    let mut cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let db = with_token(host, token(&cluster, "db"));
    intend(host, "web", "db", "allow");
    wait_for_decision(host, "web", "db", true);
    let leaf = Leaf::read(&db, "db").unwrap();
    let is_stored = |host: &Agent| has_stored(host, first_line_of_key(&leaf));
    wait::until("the leaf is stored", LIMIT, || wait::ensure(is_stored(host), String::new));

    assert_has(&admin(&cluster, &["hosts", "remove", "sidecar-1"]), &["leaves", "rotate -distrust"]);
    host.wait_for_log("this host no longer belongs to the cluster", LIMIT);
    wait::until("the leaf is deleted", LIMIT, || wait::ensure(!is_stored(host), String::new));
    Roots::read(&cluster.servers[0]).unwrap().verify(&leaf).expect("a removal ends no leaf");
    let refuses_all = || {
        assert_ne!(authorized(&db, "web", "db"), Ok(true));
        assert!(Leaf::read(&db, "db").is_err());
    };
    refuses_all();

    cluster.kill_servers();
    cluster.sidecars[0].kill();
    cluster.sidecars[0].start();
    wait::until("it answers", LIMIT, || db.get("/v1/agent/self"));
    refuses_all();
}
