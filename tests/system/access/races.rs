//! Simultaneous writes: each has its permission in the state that it changes, and honest callers notice nothing.

use std::thread;

use lictor_tests::{agent::Agent, cluster::Cluster, http::Client};
use serde_json::{Value, json};

const NARROW: &str = "00000000-0000-4000-8000-000000000096";
const VICTIM_ID: &str = "11111111-0000-4000-8000-000000000096";
const ROUNDS: usize = 30;

fn cluster_with_token(rules: &str) -> Cluster {
    let cluster = Cluster::init(1, 1);
    let admin = cluster.servers[0].http();
    admin.put("/v1/acl/policy", &json!({"Name": "narrow", "Rules": rules})).unwrap();
    admin.put("/v1/acl/token", &json!({"SecretID": NARROW, "Policies": [{"Name": "narrow"}]})).unwrap();
    cluster
}

fn status(client: &Client, path: &str, body: &Value) -> u16 {
    client.send("PUT", path, &[], body.to_string().as_bytes()).unwrap().status
}

/// Sends the requests at the same time with the narrow token, and returns their statuses.
fn together(agent: &Agent, requests: &[(&str, &Value)]) -> Vec<u16> {
    let client = &agent.http().showing(Some(NARROW));
    thread::scope(|scope| {
        let callers: Vec<_> =
            requests.iter().map(|(path, body)| scope.spawn(move || status(client, path, body))).collect();
        callers.into_iter().map(|caller| caller.join().unwrap()).collect()
    })
}

#[test]
fn the_token_of_one_node_deletes_no_other() {
    let cluster = cluster_with_token(r#"node "own" { policy = "write" }"#);
    let admin = cluster.servers[0].http();
    admin.put("/v1/catalog/register", &json!({"Node": "victim", "ID": VICTIM_ID, "Address": "192.0.2.1"})).unwrap();
    let own = json!({"Node": "own", "Address": "192.0.2.2"});
    let removal = ("/v1/catalog/deregister", &json!({"Node": "own"}));
    let theft =
        json!({"Node": "own", "ID": VICTIM_ID, "Address": "192.0.2.2", "SkipNodeUpdate": true, "Check": {"Name": "c"}});
    let theft = ("/v1/catalog/register", &theft);

    // A server proposes the writes of its own clients, and the batches of sidecars, on different paths.
    for agent in cluster.agents() {
        for _ in 0..ROUNDS {
            admin.put("/v1/catalog/register", &own).unwrap();
            let statuses = together(agent, &[theft, removal, theft, theft]);
            assert!(statuses.iter().all(|status| [200, 403].contains(status)), "{statuses:?}");
            assert_eq!(admin.json("/v1/catalog/node/victim").unwrap()["Node"]["ID"], VICTIM_ID);
        }
    }
}

#[test]
fn honest_writers_of_the_same_rows_all_succeed() {
    let cluster = cluster_with_token(r#"service_prefix "web" { policy = "write" }"#);
    cluster.servers[0].http().put("/v1/catalog/register", &json!({"Node": "n", "Address": "192.0.2.1"})).unwrap();
    // The instance keeps changing its owner, so these need further authorizations.
    let [blue, green] = ["web-blue", "web-green"].map(|name| {
        json!({"Node": "n", "Address": "192.0.2.1", "Service": {"ID": "web", "Service": name}, "Check": {"Name": "c", "ServiceID": "web"}})
    });
    let removal = json!({"Node": "n", "ServiceID": "web"});
    let requests =
        [("/v1/catalog/register", &blue), ("/v1/catalog/deregister", &removal), ("/v1/catalog/register", &green)]
            .repeat(16);

    for agent in cluster.agents() {
        for _ in 0..3 {
            assert_eq!(together(agent, &requests), [200; 48]);
        }
    }
}

#[test]
fn an_agent_lends_a_service_no_rights_to_its_node_or_to_other_services() {
    let cluster = cluster_with_token(r#"service "web" { policy = "write" }"#);
    let host = &cluster.sidecars[0];
    let admin = host.http();
    let web = host.http().showing(Some(NARROW));
    let check = |id: &str| json!({"Name": "c", "ID": id, "ServiceID": "web", "TTL": "10m", "Status": "passing"});

    // The agent writes `web` with the operator's token from now on.
    admin.put("/v1/agent/service/register", &json!({"Name": "web"})).unwrap();
    web.put("/v1/agent/check/register", &check("_service_maintenance:db")).unwrap();
    admin.put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();

    for id in ["serfHealth", "SERFHEALTH", "_node_maintenance", "_service_maintenance:db"] {
        assert_eq!(status(&web, "/v1/agent/check/register", &check(id)), 403, "{id}");
        let service = json!({"Name": "web", "Check": {"CheckID": id, "TTL": "10m"}});
        assert_eq!(status(&web, "/v1/agent/service/register", &service), 403, "{id}");
    }
    admin.require("PUT", "/v1/agent/service/maintenance/db?enable=true", b"").unwrap();
    assert_eq!(host.passing("db").unwrap().len(), 0);
}
