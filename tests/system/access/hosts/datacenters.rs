//! Invited hosts look up other datacenters, and do not depend on them.

use lictor_tests::{cluster::Cluster, wait};
use serde_json::json;

use super::{LIMIT, finds, wait_until_working};
use crate::access::rules::{create_query, put};

#[test]
fn a_host_of_the_second_datacenter_finds_the_first_and_outlives_it() {
    let mut first = Cluster::init(1, 0);
    let second = first.add_datacenter("dc2", 1, 1);
    let host = &second.sidecars[0];
    first.servers[0].http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    let query = json!({"Name": "any-db", "Service": {"Service": "db", "Failover": {"Datacenters": ["dc1"]}}});
    host.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();
    for name in ["db.service.dc1.consul", "any-db.query.consul"] {
        wait::until(name, LIMIT, || finds(host, name));
    }

    first.kill_servers();
    wait_until_working(&second.files().invite("newer").started());
}

#[test]
fn a_query_fails_over_with_its_own_token_if_that_is_global() {
    let first = Cluster::init(1, 1);
    let second = first.add_datacenter("dc2", 1, 0);
    second.servers[0].http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    let operator = first.servers[0].http();
    let [global, local] = [false, true].map(|is_local| {
        let token = json!({"TemplatedPolicies": [{"TemplateName": "builtin/dns"}], "Local": is_local});
        put(&first.servers[0], "/v1/acl/token", &token)["SecretID"].take()
    });

    let anonymous = first.sidecars[0].http().showing(None);
    for (name, secret, caller, instances) in [
        ("global", &global, anonymous, 1),
        ("none", &json!(""), anonymous, 0),
        ("local", &local, anonymous, 0),
        ("local-for-operator", &local, operator, 1),
    ] {
        let service = json!({"Service": "db", "Failover": {"Datacenters": ["dc2"]}});
        create_query(&first.servers[0], &json!({"Name": name, "Token": secret, "Service": service}));
        wait::until(name, LIMIT, || {
            let result = caller.json(&format!("/v1/query/{name}/execute"))?;
            let found = result["Nodes"].as_array().map(Vec::len);
            wait::ensure(result["Datacenter"] == "dc2" && found == Some(instances), || result.to_string())
        });
    }
}
