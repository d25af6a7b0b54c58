//! ACL replication after restores in either datacenter, and with rows that cannot be copied.

use std::time::Duration;

use lictor_tests::{agent::Agent, wait};
use serde_json::{Value, json};

const MANAGEMENT: &str = "8e1d1e4f-0000-4000-8000-000000000001";
const REPLICATION: &str = "8e1d1e4f-0000-4000-8000-000000000002";
const APP: &str = "8e1d1e4f-0000-4000-8000-000000000003";
const LEAKED: &str = "8e1d1e4f-0000-4000-8000-000000000004";
const LATER: &str = "8e1d1e4f-0000-4000-8000-000000000005";
/// Longest time until a change is visible, on a busy machine. It is shorter than the replicator's blocking query.
const LIMIT: Duration = Duration::from_secs(30);

fn server(datacenter: &str) -> Agent {
    let acl = format!(
        r#"-hcl=primary_datacenter = "one" acl {{ enabled = true default_policy = "deny" enable_token_replication = true
            tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" replication = "{REPLICATION}" }} }}"#
    );
    Agent::server(datacenter, 1).argument(format!("-datacenter={datacenter}")).argument(acl).with_token(MANAGEMENT)
}

/// The primary datacenter, with the tokens `REPLICATION`, `APP` and `LEAKED`.
fn primary() -> Agent {
    let one = server("one").started();
    wait::until("the management token works", LIMIT, || one.http().json("/v1/acl/token/self"));
    put(&one, "/v1/acl/policy", &json!({"Name": "replication", "Rules": "acl = \"write\""}));
    put(&one, "/v1/acl/token", &json!({"SecretID": REPLICATION, "Policies": [{"Name": "replication"}]}));
    create(&one, APP);
    create(&one, LEAKED);
    one
}

/// A secondary datacenter that has the token `APP`.
fn secondary(datacenter: &str, primary: &Agent) -> Agent {
    let agent = server(datacenter).argument(format!("-retry-join-wan=127.0.0.1:{}", primary.ports.serf_wan)).started();
    expect(&agent, &[(MANAGEMENT, 200), (APP, 200), (REPLICATION, 200)]);
    agent
}

fn put(agent: &Agent, path: &str, body: &Value) -> Value {
    serde_json::from_slice(&agent.http().put(path, body).unwrap().body).unwrap()
}

fn create(agent: &Agent, secret: &str) {
    put(agent, "/v1/acl/token", &json!({"SecretID": secret}));
}

fn own(agent: &Agent, secret: &'static str) -> Result<Value, String> {
    agent.http().showing(Some(secret)).json("/v1/acl/token/self")
}

fn token_path(agent: &Agent, secret: &'static str) -> String {
    format!("/v1/acl/token/{}", own(agent, secret).unwrap()["AccessorID"].as_str().unwrap())
}

fn delete(agent: &Agent, path: &str) {
    assert_eq!(agent.http().send("DELETE", path, &[], b"").unwrap().status, 200);
}

fn save(agent: &Agent) -> Vec<u8> {
    agent.http().with_time_out(LIMIT).get("/v1/snapshot").unwrap().body
}

fn restore(agent: &Agent, archive: &[u8]) {
    let answer = agent.http().with_time_out(LIMIT).send("PUT", "/v1/snapshot", &[], archive).unwrap();
    assert_eq!(answer.status, 200, "{}", answer.text());
    wait::until("the management token works", LIMIT, || own(agent, MANAGEMENT));
}

/// Checks that the agent has its own copy of a token. Otherwise it asks the primary datacenter.
fn has_copy(agent: &Agent, secret: &'static str) -> Result<(), String> {
    let accessor = own(agent, secret)?["AccessorID"].take();
    let tokens = agent.http().json("/v1/acl/tokens")?;
    let is_listed = tokens.as_array().unwrap().iter().any(|token| token["AccessorID"] == accessor);
    wait::ensure(is_listed, || format!("no copy of {secret}"))
}

/// Waits until requests with these tokens get these statuses, and the valid ones are copied.
fn expect(agent: &Agent, statuses: &[(&'static str, u16)]) {
    wait::until(&format!("{} answers {statuses:?}", agent.name), LIMIT, || {
        statuses.iter().try_for_each(|(secret, expected)| {
            let status = agent.http().showing(Some(secret)).get("/v1/acl/token/self")?.status;
            wait::ensure(status == *expected, || format!("{secret}: {status}\n{}", agent.log()))?;
            if status == 200 { has_copy(agent, secret) } else { Ok(()) }
        })
    });
}

fn expect_error(agent: &Agent, parts: &[&str]) {
    wait::until(&format!("the status has {parts:?}"), LIMIT, || {
        let report = agent.http().json("/v1/acl/replication")?;
        let error = report["LastErrorMessage"].as_str().unwrap_or_default();
        let is_expected = parts.iter().all(|part| error.contains(part)) && error.is_empty() == parts.is_empty();
        wait::ensure(is_expected && agent.log().contains(parts.first().unwrap_or(&"")), || report.to_string())
    });
}

#[test]
fn tokens_are_replicated_after_a_restore_in_the_primary() {
    let one = primary();
    let mut two = secondary("two", &one);
    assert!(!one.http().get("/v1/acl/tokens").unwrap().text().contains("SecretDigest"));
    restore(&one, &save(&one));
    put(&one, &token_path(&one, APP), &json!({"Description": "changed"}));
    delete(&one, &token_path(&one, LEAKED));
    create(&one, LATER);
    expect(&two, &[(LEAKED, 403), (LATER, 200)]);
    wait_for_changed_token(&two);
    let copy = own(&two, APP).unwrap();

    // A new leader compares all rows.
    two.kill();
    delete(&one, &token_path(&one, LATER));
    two.start();
    expect(&two, &[(LATER, 403), (APP, 200)]);
    expect_error(&two, &[]);
    assert_eq!(own(&two, APP).unwrap(), copy);

    let three = secondary("three", &one);
    assert_eq!(own(&three, APP).unwrap()["SecretID"], "<hidden>");

    put(&one, "/v1/acl/policy", &json!({"Name": "reader", "Rules": "acl = \"read\""}));
    put(&one, "/v1/acl/token", &json!({"SecretID": LATER, "Policies": [{"Name": "reader"}]}));
    for (secret, path, has_digests) in
        [(MANAGEMENT, "/v1/acl/tokens", true), (LATER, "/v1/acl/tokens", false), (APP, "/v1/acl/token/self", false)]
    {
        let answer = one.http().showing(Some(secret)).json(path).unwrap().to_string();
        assert_eq!(answer.contains("SecretDigest"), has_digests, "{answer}");
    }
}

/// A round writes its rows one after the other.
fn wait_for_changed_token(agent: &Agent) {
    wait::until("the changed token is copied", LIMIT, || {
        let copy = own(agent, APP)?;
        wait::ensure(copy["Description"] == "changed" && copy["SecretID"] == APP, || copy.to_string())
    });
}

#[test]
fn a_restore_in_the_secondary_does_not_bring_deleted_tokens_back() {
    let one = primary();
    let two = secondary("two", &one);
    expect(&two, &[(LEAKED, 200)]);
    let archive = save(&two);
    put(&one, &token_path(&one, APP), &json!({"Description": "changed"}));
    delete(&one, &token_path(&one, LEAKED));
    create(&one, LATER);
    expect(&two, &[(LEAKED, 403), (LATER, 200)]);
    restore(&two, &archive);
    expect(&two, &[(LEAKED, 403), (LATER, 200)]);
    wait_for_changed_token(&two);
}

/// The management token of the other cluster has the same secret, and its policy the same name, under other IDs.
#[test]
fn the_secondary_follows_a_restore_of_another_cluster() {
    let archive = {
        let other = primary();
        delete(&other, &token_path(&other, LEAKED));
        create(&other, LATER);
        save(&other)
    };
    let one = primary();
    let two = secondary("two", &one);
    one.http().with_time_out(LIMIT).require("PUT", "/v1/snapshot?force", &archive).unwrap();
    expect(&two, &[(LEAKED, 403), (LATER, 200), (APP, 200), (MANAGEMENT, 200)]);
    let policy = |agent: &Agent| agent.http().json("/v1/acl/policy/name/replication").unwrap()["ID"].clone();
    assert_eq!(policy(&two), policy(&one));
}

#[test]
fn a_row_that_cannot_be_copied_blocks_nothing_else() {
    let one = primary();
    let two = secondary("two", &one);
    let policy = one.http().json("/v1/acl/policy/name/replication").unwrap();
    let path = format!("/v1/acl/policy/{}", policy["ID"].as_str().unwrap());
    let allow = |level: &str| put(&one, &path, &json!({"Name": "replication", "Rules": format!("acl = {level:?}")}));
    allow("read");
    create(&one, LATER);
    expect_error(&two, &[own(&one, LATER).unwrap()["AccessorID"].as_str().unwrap(), "requires acl:write"]);

    delete(&one, &token_path(&one, LEAKED));
    put(&one, "/v1/acl/policy", &json!({"Name": "new", "Rules": ""}));
    put(&one, &token_path(&one, APP), &json!({"Policies": [{"Name": "new"}]}));
    expect(&two, &[(LEAKED, 403)]);
    assert_eq!(has_copy(&two, LATER), Err(format!("no copy of {LATER}")), "the primary datacenter vouches for it");
    wait::until("the other rows arrive", LIMIT, || {
        let copy = own(&two, APP)?;
        wait::ensure(copy["Policies"][0]["Name"] == "new", || copy.to_string())
    });

    allow("write");
    expect(&two, &[(LATER, 200)]);
    expect_error(&two, &[]);
}

#[test]
fn policies_that_exchange_their_names_are_found_by_them() {
    let one = primary();
    let mut two = secondary("two", &one);
    let [first, second] = ["a", "b"].map(|name| put(&one, "/v1/acl/policy", &json!({"Name": name}))["ID"].clone());
    wait::until("both are copied", LIMIT, || two.http().json("/v1/acl/policy/name/b"));
    two.kill();
    for (id, name) in [(&first, "c"), (&second, "a"), (&first, "b")] {
        put(&one, &format!("/v1/acl/policy/{}", id.as_str().unwrap()), &json!({"Name": name}));
    }
    two.start();
    wait::until("both have their new names", LIMIT, || {
        let a = two.http().json("/v1/acl/policy/name/a")?;
        let b = two.http().json("/v1/acl/policy/name/b")?;
        wait::ensure(a["ID"] == second && b["ID"] == first, || format!("{a} {b}"))
    });
}
