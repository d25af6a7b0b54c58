//! The second start equals the first, and `doctor` knows beforehand if it will fail.

use std::fs;

use lictor_tests::{child, cluster::Cluster, command::succeeded, doctor, namespaces::enter_test};
use serde_json::json;

use super::*;

#[test]
fn files_that_depend_on_issued_settings_and_registrations_stay_valid() {
    let primary = Cluster::init(1, 0);
    let secondary = primary.add_datacenter("dc2", 1, 0);
    let host = secondary.files().invite("host").with_config_directory();
    host.write_file("cache.hcl", r#"cache { remote = ["dc1:web"] } bind_addr = "127.0.0.1""#);
    let mut host = host.started();
    succeeded(
        secondary.files().admin(&["validate", "-data-dir"]).arg(host.data_directory()).arg(host.config_directory()),
    );

    host.http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    host.write_file("check.hcl", r#"check { name = "ready" service_id = "db" ttl = "1h" }"#);
    reload(&host).unwrap();
    host.http().require("PUT", "/v1/agent/check/pass/ready", b"").unwrap();

    host.terminate();
    host.remove_flag("-invitation");
    let host = host.started();
    let status = || host.http().json("/v1/agent/checks").unwrap()["ready"]["Status"].clone();
    assert_eq!(status(), "passing");
    assert!(!host.log().contains("running without a part"), "{}", host.log());

    host.http().require("PUT", "/v1/agent/service/deregister/db", b"").unwrap();
    host.http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    assert_eq!(status(), "critical");
}

#[test]
fn the_doctor_names_each_essential_part_that_would_fail() {
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let rows = [
        ("config/more.hcl", "acl { tokens { default = s3cret-4711 } }", "the settings"),
        ("config/more.hcl", r#"cert_file = "gone.pem" key_file = "gone.pem""#, "the certificates between agents"),
        ("config/more.hcl", r#"audit { enabled = true sink "a" { path = "/no/such/audit.json" } }"#, "the audit log"),
        ("config/more.hcl", r#"serf_lan = "192.0.2.7""#, "a port between agents"),
        ("config/more.hcl", "ports { dns = 8301 }", "a port of DNS"),
        ("data/gossip/lan.keyring", "[", "the stored data"),
        ("data/node-id", "none", "the stored data"),
    ];
    let invite = |number| cluster.files().invite(&format!("host-{number}")).with_config_directory().started();
    let hosts: Vec<Agent> = (0..rows.len()).map(invite).collect();
    for (host, (file, text, _)) in hosts.iter().zip(rows) {
        fs::write(host.directory().join(file), text).unwrap();
        // A change of the settings starts the next trial sooner.
        host.write_file("empty.hcl", "");
    }

    for (mut host, (.., part)) in hosts.into_iter().zip(rows) {
        doctor::wait_for(server, &[(&format!("error next-start {}:", host.name), part)]);
        assert!(!doctor::findings(server).unwrap().concat().contains("s3cret"));
        host.kill();
        host.start();
        assert_eq!(host.wait_for_end().code(), Some(1), "{part}");
    }
}

#[test]
fn a_reload_restores_what_the_servers_have_issued() {
    let cluster = Cluster::init(1, 1);
    let host = &cluster.sidecars[0];
    let file = host.data_directory().join("enrollment.json");
    // A new host writes the file again when it learns of other members.
    wait::until("the doctor misses the file", WITHIN, || {
        drop(fs::remove_file(&file));
        let found = doctor::findings(host)?.concat();
        wait::ensure(found.contains("enrollment.json"), || found)
    });
    reload(host).unwrap();
    doctor::wait_for_none(host, "next-start");
}

#[test]
fn damaged_issued_settings_end_no_protection() {
    let mut cluster = Cluster::init(1, 1);
    let host = &mut cluster.sidecars[0];
    host.kill();
    fs::remove_dir_all(host.data_directory()).unwrap();
    fs::create_dir(host.data_directory()).unwrap();
    fs::write(host.data_directory().join("enrollment.json"), "{").unwrap();
    host.remove_flag("-invitation");
    host.start();

    wait::until("DNS answers", WITHIN, || host.dns().addresses("localhost"));
    let refusal = host.http().showing(None).put("/v1/agent/service/register", &json!({"Name": "web"})).unwrap_err();
    assert!(refusal.contains("token"), "{refusal}");
    assert_eq!(host.log().matches("rpc_tls=true").count(), 2, "{}", host.log());
}

#[test]
fn services_outlast_a_disk_that_is_full_or_read_only() {
    if !enter_test() {
        return;
    }
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let host = cluster.files().invite("host");
    let directory = host.data_directory();
    let mount =
        |options| succeeded(child::command("mount").args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(&directory));
    fs::create_dir(&directory).unwrap();
    mount("size=1m");
    let mut host = host.started();
    host.http().put("/v1/agent/service/register", &json!({"Name": "web"})).unwrap();
    wait_for_instances(server, "web", 1);

    host.kill();
    mount("remount,ro");
    host.start();
    doctor::wait_for(server, &[("error disk host", "read-only file system")]);

    host.kill();
    mount("remount,rw");
    fs::write(directory.join("other"), vec![1; 2 << 20]).unwrap_err();
    host.start();
    doctor::wait_for(server, &[("error disk host", "no space left")]);
    wait::until("the journal is set aside", WITHIN, || directory.join("registrations.outdated").metadata());

    host.kill();
    mount("remount,size=8m");
    let mut host = host.started();
    host.terminate();
    wait_for_instances(server, "web", 0);
    host.start();
    wait_for_instances(server, "web", 1);
}
