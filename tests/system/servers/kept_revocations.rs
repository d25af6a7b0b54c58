//! Deleted tokens stay deleted after a restore, and the restore names what it allows again. `mesh/restores.rs` has the calls.

use std::{fs, time::Duration};

use lictor_registry::model::INITIAL_DNS_DESCRIPTION;
use lictor_tests::{agent::Agent, binary, cluster::Cluster, command::succeeded, former, http::Client, wait};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const ISSUER_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA/vBdAnTJEajqzqxBxhXGcDGwaSazvDteepZI3bxTtlA=\n-----END PUBLIC KEY-----\n";

#[derive(Clone, Copy)]
struct Token {
    accessor: &'static str,
    secret: &'static str,
}

fn put(admin: &Client, path: &str, fields: &Value) -> Value {
    serde_json::from_slice(&admin.put(path, fields).unwrap().body).unwrap()
}

fn create(admin: &Client, fields: &Value) -> Token {
    token_of(&put(admin, "/v1/acl/token", fields))
}

fn create_manager(admin: &Client) -> Token {
    create(admin, &json!({"Policies": [{"Name": "global-management"}]}))
}

fn token_of(row: &Value) -> Token {
    let text = |field: &str| &*row[field].as_str().unwrap().to_owned().leak();
    Token { accessor: text("AccessorID"), secret: text("SecretID") }
}

fn initial_token(cluster: &Cluster) -> Token {
    token_of(&cluster.servers[0].http().json("/v1/acl/token/self").unwrap())
}

fn tokens<const COUNT: usize>(admin: &Client) -> [Token; COUNT] {
    std::array::from_fn(|_| create(admin, &json!({})))
}

fn delete(admin: &Client, token: Token) {
    admin.require("DELETE", &format!("/v1/acl/token/{}", token.accessor), b"").unwrap();
}

fn valid<const COUNT: usize>(server: &Agent, tokens: [Token; COUNT]) -> [bool; COUNT] {
    tokens.map(|token| server.http().showing(Some(token.secret)).get("/v1/acl/token/self").unwrap().status == 200)
}

fn save(admin: &Client, query: &str) -> Vec<u8> {
    admin.require("GET", &format!("/v1/snapshot{query}"), b"").unwrap().body
}

/// Returns the warnings.
fn restore(admin: &Client, query: &str, snapshot: &[u8]) -> Vec<String> {
    let headers = admin.require("PUT", &format!("/v1/snapshot{query}"), snapshot).unwrap().headers;
    headers.into_iter().filter(|(name, _)| name == "x-lictor-warning").map(|(_, text)| text).collect()
}

fn names(warnings: &[String], subject: &str, name: &str) -> bool {
    warnings.iter().any(|warning| warning.contains(subject) && warning.contains(name))
}

fn without_history() -> Cluster {
    Cluster::init_with(&binary::path("lictor"), 1, 0, |agent| agent.argument("-hcl=history { enabled = false }"))
}

#[test]
fn a_deleted_token_stays_deleted_and_one_that_a_restore_removed_returns() {
    let cluster = without_history();
    let server = &cluster.servers[0];
    let admin = &server.http();
    let oldest = save(admin, "");
    let [stolen, other] = tokens(admin);
    let snapshots = ["", "?format=consul"].map(|format| save(admin, format));
    delete(admin, stolen);
    let successor = create(admin, &json!({"AccessorID": stolen.accessor}));
    let newest = save(admin, "");

    let warnings = restore(admin, "", &snapshots[0]);
    assert!(names(&warnings, "removes these newer tokens", successor.accessor), "{warnings:?}");
    for snapshot in [&snapshots[0], &snapshots[1]] {
        assert_eq!(restore(admin, "", &oldest), [""; 0]);
        let warnings = restore(admin, "", snapshot);
        assert_eq!(valid(server, [stolen, other, successor]), [false, true, false]);
        assert!(names(&warnings, "stay deleted", stolen.accessor), "{warnings:?}");
        assert!(names(&warnings, "allows these tokens again", other.accessor), "{warnings:?}");
    }
    restore(admin, "", &newest);
    assert_eq!(valid(server, [stolen, other, successor]), [false, true, true]);
}

#[test]
fn the_flag_undoes_a_deletion_and_names_it() {
    let cluster = Cluster::init(1, 1);
    let server = &cluster.servers[0];
    let admin = &server.http();
    let oldest = save(admin, "");
    let [token] = tokens(admin);
    let snapshot = save(admin, "");
    delete(admin, token);

    let warnings = restore(&cluster.sidecars[0].http(), "?undo-revocations", &snapshot);
    assert_eq!(valid(server, [token]), [true]);
    assert!(warnings.len() == 1 && names(&warnings, "allows these tokens again", token.accessor), "{warnings:?}");
    server.wait_for_log("restore allows what was refused", LIMIT);

    // It was granted again, so a snapshot of that state brings it back.
    let granted = save(admin, "");
    restore(admin, "", &oldest);
    restore(admin, "", &granted);
    assert_eq!(valid(server, [token]), [true]);

    delete(admin, token);
    let file = server.directory().join("granted.snap");
    fs::write(&file, granted).unwrap();
    succeeded(&mut cluster.files().admin(&["snapshot", "restore", "-undo-revocations", file.to_str().unwrap()]));
    assert_eq!(valid(server, [token]), [true]);
}

#[test]
fn a_rebuilt_cluster_knows_its_own_deletions_and_those_of_its_snapshots() {
    let mut cluster = without_history();
    let admin = &cluster.servers[0].http();
    let [deleted_before, deleted_after] = tokens(admin);
    let old = save(admin, "");
    delete(admin, deleted_before);
    let [newer] = tokens(admin);
    // The newer snapshot has a higher index than the deletion in the rebuilt cluster.
    (0..50).for_each(|number| drop(admin.put("/v1/kv/count", &json!(number)).unwrap()));
    let new = save(admin, "");

    cluster.kill_servers();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
    cluster.settle();
    let server = &cluster.servers[0];
    let admin = &server.http();
    let all = [deleted_before, deleted_after, newer];
    assert!(names(&restore(admin, "", &old), "allows these tokens again", deleted_before.accessor));
    delete(admin, deleted_after);
    restore(admin, "?force", &new);
    assert_eq!(valid(server, all), [false, false, true]);
    restore(admin, "?force", &old);
    assert_eq!(valid(server, all), [false; 3]);
}

#[test]
fn the_successor_of_a_deleted_management_token_stays() {
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let snapshot = save(&server.http(), "");
    let first = initial_token(&cluster);

    // Its role is not in the snapshot.
    put(&server.http(), "/v1/acl/role", &json!({"Name": "admins", "Policies": [{"Name": "global-management"}]}));
    let by_role = create(&server.http(), &json!({"Roles": [{"Name": "admins"}]}));
    let admin = &server.http().showing(Some(by_role.secret));
    delete(admin, first);
    let refusal = admin.require("PUT", "/v1/snapshot", &snapshot).err().unwrap();
    assert!(refusal.contains("first create a token with the policy global-management"), "{refusal}");

    let direct = create_manager(admin);
    assert!(names(&restore(admin, "", &snapshot), "newer management tokens stay", direct.accessor));
    assert_eq!(valid(server, [first, by_role, direct]), [false, false, true]);
    create(&server.http().showing(Some(direct.secret)), &json!({}));
}

#[test]
fn a_snapshot_without_access_control_revives_no_initial_token() {
    let snapshot = save(&Cluster::start(1, 0).servers[0].http(), "");
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let first = initial_token(&cluster);
    let successor = create_manager(&server.http());
    let admin = &server.http().showing(Some(successor.secret));
    let all = admin.json("/v1/acl/tokens").unwrap();
    let is_for_dns = |token: &&Value| token["Description"] == INITIAL_DNS_DESCRIPTION;
    let dns = token_of(all.as_array().unwrap().iter().find(is_for_dns).unwrap());
    delete(admin, first);
    delete(admin, dns);

    restore(admin, "?force", &snapshot);
    // The leader creates this secret after the initial tokens.
    wait::until("a secret of the servers", LIMIT, || admin.require("POST", "/v1/operator/rotate-secret", b""));
    assert_eq!(valid(server, [first, dns, successor]), [false, false, true]);
    assert_eq!(admin.attempt("PUT", "/v1/acl/bootstrap", &[], b"").unwrap().status, 403);
}

#[test]
fn the_flag_keeps_no_management_token_of_others_and_names_that_of_a_host() {
    let cluster = Cluster::init(1, 1);
    let server = &cluster.servers[0];
    let first = initial_token(&cluster);
    let snapshot = save(&server.http(), "");
    let [intruder, own] = [(); 2].map(|()| create_manager(&server.http()));
    let admin = &server.http().showing(Some(own.secret));
    let all = admin.json("/v1/acl/tokens").unwrap();
    let is_of_host = |token: &&Value| token["Description"].as_str().unwrap().starts_with("Agent of node");
    let of_host = token_of(all.as_array().unwrap().iter().find(is_of_host).unwrap());
    delete(admin, first);
    delete(admin, of_host);

    let warnings = restore(admin, "?undo-revocations", &snapshot);
    assert_eq!(valid(server, [first, intruder, own]), [true, false, true]);
    assert!(names(&warnings, "tokens of hosts stay deleted", of_host.accessor), "{warnings:?}");
}

#[test]
fn only_changes_that_allow_more_are_named() {
    let cluster = Cluster::init(1, 0);
    let admin = &cluster.servers[0].http();
    let rule = |prefix: &str, level: &str| format!(r#"key_prefix "{prefix}" {{ policy = "{level}" }}"#);
    let changes = [
        ("narrowed", json!({"Rules": rule("app/", "read")}), true),
        ("excepted", json!({"Rules": rule("app/", "write") + "\n" + &rule("app/secret", "deny")}), true),
        ("confined", json!({"Rules": rule("app/", "write"), "Datacenters": ["dc1"]}), true),
        ("widened", json!({"Rules": rule("", "write")}), false),
        ("reworded", json!({"Rules": rule("app/", "write") + "\n" + &rule("app/more", "write")}), false),
    ];
    let created = changes.each_ref().map(|(name, ..)| {
        let policy = put(admin, "/v1/acl/policy", &json!({"Name": name, "Rules": rule("app/", "write")}));
        (policy["ID"].as_str().unwrap().to_owned(), create(admin, &json!({"Policies": [{"Name": name}]})))
    });
    let anonymous = "00000000-0000-0000-0000-000000000002";
    let set_anonymous = |policies| put(admin, &format!("/v1/acl/token/{anonymous}"), &json!({"Policies": policies}));
    set_anonymous(json!([{"Name": "widened"}]));
    let config = json!({"JWTValidationPubKeys": [ISSUER_KEY], "JWTSupportedAlgs": ["EdDSA"]});
    put(admin, "/v1/acl/auth-method", &json!({"Name": "ci", "Type": "jwt", "Config": config}));
    let snapshot = save(admin, "");

    for ((name, fields, _), (id, _)) in changes.iter().zip(&created) {
        let mut fields = fields.clone();
        fields["Name"] = json!(name);
        put(admin, &format!("/v1/acl/policy/{id}"), &fields);
    }
    set_anonymous(json!([]));
    admin.require("DELETE", "/v1/acl/auth-method/ci", b"").unwrap();

    let warnings = restore(admin, "", &snapshot);
    for ((name, _, is_named), (_, token)) in changes.iter().zip(&created) {
        assert_eq!(names(&warnings, "these permissions again", token.accessor), *is_named, "{name}: {warnings:?}");
    }
    assert!(names(&warnings, r#"key:write on the prefix "app/" for "#, anonymous), "{warnings:?}");
    assert!(names(&warnings, "these logins again", r#"auth method "ci""#), "{warnings:?}");
}

#[test]
fn deletions_by_the_previous_release_and_at_its_level_stay() {
    let Some(former) = former::find() else { return };
    let holding = |agent: Agent| agent.of_program(&former).argument("-hcl=upgrade { hold = true }");
    let mut cluster = Cluster::init_with(&former, 1, 0, holding);
    let server = &mut cluster.servers[0];
    former::finish_upgrade(server);
    let admin = &server.http();
    let all = tokens::<3>(admin);
    let snapshot = save(admin, "");
    delete(admin, all[0]);

    server.terminate();
    server.upgrade();
    server.start();
    let admin = &server.http();
    wait::until("it leads", LIMIT, || admin.put("/v1/kv/upgraded", &json!(true)));
    assert!(names(&restore(admin, "", &snapshot), "stay deleted", all[0].accessor));
    assert_eq!(valid(server, all), [false, true, true]);

    let snapshot = save(admin, "");
    delete(admin, all[1]);
    wait::until("the level rises", LIMIT, || admin.require("POST", "/v1/lictor/upgrade/finish", b""));
    restore(admin, "", &snapshot);
    assert_eq!(valid(server, all), [false, false, true]);
}
