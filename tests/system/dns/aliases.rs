//! An answer has the address behind each alias, wherever that leads, and a search list does not end at the registry's domain.

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{cluster::Cluster, dns::Transport, mocks::public_dns::Upstream, wait};
use serde_json::json;

use super::{WITHIN, wait_for_address, write_zone};

fn register(cluster: &Cluster, name: &str, address: &str) {
    let body = json!({"Node": name, "Address": address, "Service": {"Service": name, "Port": 5432}});
    cluster.servers[0].http().put("/v1/catalog/register", &body).unwrap();
}

#[test]
fn aliases_resolve_across_zones_recursors_and_datacenters() {
    let upstream = Upstream::start();
    let mut cluster = Cluster::init(1, 0);
    let remote = cluster.add_datacenter("dc2", 1, 0);
    let host = cluster.files().invite("host").with_config_directory();
    let zones = write_zone(
        &host,
        "db A 10.0.0.3\nshop CNAME moved.service.consul.\nnear CNAME db.service.consul.\nring CNAME ring",
    );
    host.write_file(
        "dns.json",
        &json!({"recursors": [upstream.address], "dns_config": {"zone_files": zones}}).to_string(),
    );
    let host = host.started();

    register(&remote, "web", "10.0.0.2");
    register(&remote, "www", "web.service.dc2.consul");
    register(&remote, "orders", "alias.example.test");
    register(&cluster, "moved", "www.service.dc2.consul");
    register(&cluster, "db", "db.corp.example");
    let query = json!({"Name": "orders", "Service": {"Service": "orders", "Failover": {"Datacenters": ["dc2"]}}});
    host.http().require("POST", "/v1/query", query.to_string().as_bytes()).unwrap();

    for (name, address) in [
        ("orders.service.dc2.consul", "192.0.2.1"),
        ("orders.node.dc2.consul", "192.0.2.1"),
        ("orders.query.consul", "192.0.2.1"),
        ("www.service.dc2.consul", "10.0.0.2"),
        ("moved.service.consul", "10.0.0.2"),
        ("shop.corp.example", "10.0.0.2"),
        ("near.corp.example", "10.0.0.3"),
    ] {
        wait_for_address(&host, name, address);
        let plain = host.dns().ask(Transport::UdpPlain, name, RecordType::A).unwrap();
        assert_eq!(plain.answers.last().unwrap().data.to_string(), address, "{name}");
    }
    assert_eq!(host.dns().ports("shop.corp.example"), Ok(vec![5432]));
    let ring = host.dns().ask(Transport::Udp, "ring.corp.example", RecordType::A).unwrap();
    assert_eq!(ring.metadata.response_code, ResponseCode::ServFail);

    cluster.kill_servers();
    wait_for_address(&host, "near.corp.example", "10.0.0.3");
    for (name, expected) in [
        ("git.consul", ResponseCode::NXDomain),
        ("db.service.consul.consul", ResponseCode::NXDomain),
        ("web.service.dc2.consul", ResponseCode::ServFail),
    ] {
        wait::until(name, WITHIN, || {
            let code = host.dns().ask(Transport::UdpPlain, name, RecordType::A)?.metadata.response_code;
            wait::ensure(code == expected, || code.to_string())
        });
    }
}
