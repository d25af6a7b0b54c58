//! A data directory has one owner, and a start does last what cannot be undone.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{
    binary, child,
    cluster::Cluster,
    command::{attempt, succeeded},
    dns::Transport,
    mocks::public_dns::Upstream,
};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::*;

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { files(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() })
        .collect()
}

/// Returns the error of an agent that must not start.
fn failed_start(arguments: &[String]) -> String {
    attempt(child::command("timeout").arg("60").arg(binary::path("lictor")).arg("agent").args(arguments)).unwrap_err()
}

fn hosts(cluster: &Cluster) -> Value {
    let hosts = cluster.servers[0].http().json("/v1/lictor/hosts?all").unwrap();
    hosts.as_array().unwrap().iter().map(|host| json!([host["Node"], host["Admitted"]])).collect()
}

#[test]
fn a_second_process_changes_nothing() {
    let mut cluster = Cluster::init(1, 1);
    let hosts_before = hosts(&cluster);
    let invitation = format!("-invitation={}", succeeded(&mut cluster.files().admin(&["invite", "-node=sidecar-1"])));
    let as_server = ["-server".to_owned(), "-bootstrap".into()];
    let elsewhere = lictor_tests::ports::free_address();

    for (owner, role) in
        [(0, &as_server[..]), (0, &[]), (1, &as_server), (1, &[]), (1, std::slice::from_ref(&invitation))]
    {
        let owner = cluster.agents_mut().nth(owner).unwrap();
        let directory = owner.data_directory();
        // Its own writes must not count.
        owner.freeze();
        let before = files(&directory);
        let own = [
            format!("-data-dir={}", directory.display()),
            format!("-log-file={}/", directory.display()),
            format!("-node={}", owner.name),
            format!("-bind={elsewhere}"),
            format!("-client={elsewhere}"),
        ];
        let error = failed_start(&[&own, role].concat());
        assert!(error.contains("data directory"), "{role:?}: {error}");
        assert!(files(&directory) == before, "{role:?} has changed the directory of {}", owner.name);
        owner.signal(Signal::CONT);
    }

    // With another directory, a port stops it before its admission.
    let host = &cluster.sidecars[0];
    for (bind, client) in [(host.address(0).ip(), elsewhere.into()), (elsewhere.into(), host.address(0).ip())] {
        let own = ["-node=sidecar-1".into(), format!("-bind={bind}"), format!("-client={client}"), invitation.clone()];
        let directory = tempfile::tempdir().unwrap();
        let error = failed_start(&[&own[..], &[format!("-data-dir={}", directory.path().display())]].concat());
        assert!(error.contains("in use"), "{error}");
    }

    assert_eq!(hosts(&cluster), hosts_before);
    cluster.settle();
    cluster.sidecars[0].http().put("/v1/agent/service/register", &json!({"Name": "web"})).unwrap();
    cluster.agents().for_each(|agent| wait_for_instances(agent, "web", 1));
}

#[test]
fn a_log_file_elsewhere_has_the_reason_of_a_refused_directory() {
    let owner = Agent::server("owner", 1).started();
    let log = owner.directory().join("second.log");
    let directory = format!("-data-dir={}", owner.data_directory().display());
    failed_start(&[directory, "-bind=127.0.0.1".into(), format!("-log-file={}", log.display())]);
    assert!(fs::read_to_string(log).unwrap().contains("in use by another process"));
}

#[test]
fn a_host_that_waits_for_its_admission_resolves_other_names() {
    let recursor = Upstream::start();
    let mut cluster = Cluster::init(1, 0);
    let mut host =
        cluster.files().invite("new").argument(format!("-recursor={}", recursor.address)).with_config_directory();
    let hosts_file = host.directory().join("hosts");
    fs::write(&hosts_file, "10.0.0.8 printer").unwrap();
    host.write_file("names.json", &json!({"dns_config": {"hosts_file": hosts_file}}).to_string());
    cluster.kill_servers();
    host.start();

    for (dns, transport) in [(host.dns(), Transport::Udp), (host.dns().over_tcp(), Transport::Tcp)] {
        for name in ["printer", "www.example.test"] {
            wait::until(&format!("{name} is resolved"), WITHIN, || {
                wait::ensure(!dns.addresses(name)?.is_empty(), String::new)
            });
        }
        for name in ["consul.service.consul", "web.service.dc2.consul", "new.node.consul", "near.query.consul"] {
            assert_eq!(
                dns.ask(transport, name, RecordType::A).unwrap().metadata.response_code,
                ResponseCode::ServFail,
                "{name}"
            );
        }
    }

    cluster.servers[0].start();
    wait::until("the host is admitted", 2 * WITHIN, || {
        wait::ensure(host.dns().addresses("consul.service.consul")?.len() == 1, || host.log())
    });
}
