//! A running agent takes new recursors, settings and files, and outlasts its recursors.

use std::fs;

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{agent::Agent, cluster::Cluster, dns::Transport::Udp, doctor, mocks::public_dns::Upstream, wait};
use serde_json::{Value, json};

use super::{WITHIN, wait_for_address, write_zone};

fn reload(agent: &Agent, settings: &Value) -> Result<(), String> {
    agent.write_file("dns.json", &settings.to_string());
    agent.http().require("PUT", "/v1/agent/reload", b"").map(drop)
}

fn flush(agent: &Agent) {
    agent.http().require("PUT", "/v1/lictor/dns/flush", b"").unwrap();
}

#[test]
fn a_reload_applies_recursors_and_settings() {
    let cluster = Cluster::init(1, 0);
    let host = cluster.files().invite("host").with_config_directory().started();
    let upstreams = [Upstream::start(), Upstream::start()];
    let queries_after_lookup = || {
        wait_for_address(&host, "www.example.test", "192.0.2.1");
        upstreams.each_ref().map(|upstream| upstream.times(Udp, "www.example.test.", RecordType::A))
    };

    for (recursor, ttl, queries) in [(0, 5, [1, 0]), (0, 6, [1, 0]), (1, 7, [1, 1])] {
        let settings =
            json!({"recursors": [upstreams[recursor].address], "dns_config": {"node_ttl": format!("{ttl}s")}});
        reload(&host, &settings).unwrap();
        assert_eq!(queries_after_lookup(), queries);
        // The repetitions fill the response cache.
        for _ in 0..4 {
            assert_eq!(host.dns().ask(Udp, "host.node.consul", RecordType::A).unwrap().answers[0].ttl, ttl);
        }
    }
    flush(&host);
    assert_eq!(queries_after_lookup(), [1, 2]);
    assert!(!host.log().contains("requires a restart"), "{}", host.log());
}

#[test]
fn a_broken_file_keeps_the_former_names() {
    let cluster = Cluster::init(1, 0);
    let host = cluster.files().invite("host").with_config_directory().started();
    let hosts = host.directory().join("hosts");
    fs::write(&hosts, "10.0.0.1 printer").unwrap();
    let with_zone = |records| json!({"dns_config": {"hosts_file": hosts, "zone_files": write_zone(&host, records)}});
    reload(&host, &with_zone("db A 10.0.0.2")).unwrap();

    let refusal = reload(&host, &with_zone("db A 10.0.0.3\nweb A 10.0.0")).unwrap_err();
    assert!(refusal.contains("corp.zone:3: "), "{refusal}");
    fs::write(&hosts, "10.0.0.4 printer\nscanner").unwrap();
    host.wait_for_log("hosts:2: ", WITHIN);
    doctor::wait_for(&host, &[("warning resolver host", "hosts:2: ")]);
    wait_for_address(&host, "printer", "10.0.0.4");

    fs::remove_file(&hosts).unwrap();
    doctor::wait_for(&host, &[("error resolver host", "no such file")]);
    wait_for_address(&host, "printer", "10.0.0.4");

    fs::write(&hosts, "10.0.0.5 printer").unwrap();
    wait_for_address(&host, "printer", "10.0.0.5");
    doctor::wait_for_none(&host, " resolver ");
    wait_for_address(&host, "db.corp.example", "10.0.0.2");
}

#[test]
fn expired_answers_outlast_a_recursor_that_the_doctor_names() {
    let recursor = Agent::dev("recursor").with_config_directory();
    recursor.write_file(
        "dns.json",
        &json!({"dns_config": {"zone_files": write_zone(&recursor, "db 1 A 10.0.0.1")}}).to_string(),
    );
    let mut recursor = recursor.started();
    let address = recursor.address(recursor.ports.dns).to_string();
    let cluster = Cluster::init(1, 0);
    let host = cluster.files().invite("host").argument(format!("-recursor=corp.example={address}")).started();
    wait_for_address(&host, "db.corp.example", "10.0.0.1");
    host.http().put("/v1/agent/service/register", &json!({"Name": "db", "Address": "db.corp.example"})).unwrap();
    wait_for_address(&host, "db.service.consul", "10.0.0.1");

    recursor.freeze();
    wait::until("the answer has expired", WITHIN, || {
        assert_eq!(host.dns().addresses("db.corp.example").unwrap().len(), 1);
        wait::ensure(host.gauge(r#"lictor_dns_cache_lookups_total{result="stale"}"#)? > 0, String::new)
    });
    doctor::wait_for(&host, &[("warning recursor host", &address)]);
    assert_eq!(host.gauge("lictor_dns_failing_recursors"), Ok(1));

    recursor.kill();
    flush(&host);
    assert!(host.dns().addresses("db.corp.example").is_err());
    // With NOERROR, a search list would lead to another host.
    for (kind, code) in [(RecordType::A, ResponseCode::ServFail), (RecordType::SRV, ResponseCode::NoError)] {
        assert_eq!(host.dns().ask(Udp, "db.service.consul", kind).unwrap().metadata.response_code, code);
    }
    recursor.start();
    doctor::wait_for_none(&host, " recursor ");
}
