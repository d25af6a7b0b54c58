//! Invited hosts look up other datacenters, and do not depend on them.

use lictor_tests::{cluster::Cluster, wait};
use serde_json::json;

use super::{LIMIT, finds, wait_until_working};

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
