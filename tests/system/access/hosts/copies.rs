//! Copies of the disks of hosts and servers.

use std::fs;

use lictor_tests::{
    agent::{Agent, texts},
    child,
    cluster::Cluster,
    command::succeeded,
    doctor, ports, wait,
};
use serde_json::json;

use super::{LIMIT, secrets, valid, wait_for_refusal, wait_for_status, wait_until_working};

const IS_COPY: &str = "one of the two is a copy";

#[test]
fn a_copied_data_directory_with_a_new_name_is_a_new_node() {
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].kill();
    let copy = cluster.files().invite("copy");
    succeeded(child::command("cp").arg("-aT").args([cluster.sidecars[0].data_directory(), copy.data_directory()]));
    let copy = copy.started();

    cluster.sidecars[0].start();
    wait_until_working(&copy);
    wait_until_working(&cluster.sidecars[0]);
}

#[test]
fn a_copy_of_a_running_host_exits_and_takes_nothing_at_its_reboot() {
    let mut cluster = Cluster::init(1, 1);
    let mut copy = cluster.files().invite("sidecar-1");
    fs::create_dir_all(copy.data_directory()).unwrap();
    for file in ["enrollment.json", "node-id"] {
        fs::copy(cluster.sidecars[0].data_directory().join(file), copy.data_directory().join(file)).unwrap();
    }
    copy.start();
    assert!(wait_for_refusal(&mut copy).contains(IS_COPY));
    doctor::wait_for(&cluster.servers[0], &[("warning duplicate server-1", &copy.address(0).ip().to_string())]);

    cluster.sidecars[0].terminate();
    wait_for_status(&cluster, "sidecar-1", None);
    copy.start();
    wait_for_refusal(&mut copy);
    cluster.sidecars[0].start();
    wait_until_working(&cluster.sidecars[0]);
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[0])).len(), 2);

    // The operator keeps the copy. The pool still has the original as alive, which is no proof.
    cluster.sidecars[0].kill();
    fs::remove_file(copy.data_directory().join("duplicate.json")).unwrap();
    copy.start();
    wait_until_working(&copy);
}

#[test]
fn a_copy_of_a_server_never_gets_its_vote() {
    let mut cluster = Cluster::start(3, 0);
    let mut copy = Agent::server("server-3", 3).joining([&cluster.servers[0].ports]);
    cluster.servers[2].kill();
    succeeded(child::command("cp").arg("-aT").args([cluster.servers[2].data_directory(), copy.data_directory()]));
    cluster.servers[2].start();
    cluster.settle();

    copy.start();
    assert!(wait_for_refusal(&mut copy).contains(IS_COPY));
    cluster.servers[2].kill();
    for name in ["server-3", "renamed"] {
        copy.rename(name);
        copy.start();
        wait_for_refusal(&mut copy);
    }
    cluster.servers[2].start();
    wait::until("the original writes", LIMIT, || cluster.servers[2].http().put("/v1/kv/a", &json!(1)));
}

#[test]
fn the_files_of_a_server_make_no_second_one() {
    let mut cluster = Cluster::init(3, 0);
    let folder = cluster.files().directory().join(cluster.servers[2].address(0).ip().to_string());
    let copy = |name: &str| {
        let address = ports::free_address();
        Agent::with_default_ports(name, address)
            .argument(format!("-config-dir={}", folder.display()))
            .argument(format!("-node={name}"))
            .argument(format!("-bind={address}"))
            .argument(format!("-client={address}"))
            .argument(format!(r#"-hcl=addresses {{ https = "{address}" }}"#))
    };
    let [mut renamed, mut namesake, mut successor] = ["rehearsal", "server-3", "server-3"].map(copy);

    renamed.start();
    assert!(wait_for_refusal(&mut renamed).contains("belongs to the server server-3, not to rehearsal"));
    let mut impostor = copy("impostor").argument(format!("-advertise={}", cluster.servers[2].address(0).ip()));
    impostor.start();
    assert!(wait_for_refusal(&mut impostor).contains("belongs to the server server-3, not to impostor"));
    namesake.start();
    assert!(wait_for_refusal(&mut namesake).contains(IS_COPY));

    // The original may only be restarting.
    cluster.servers[2].kill();
    namesake.start();
    wait_for_refusal(&mut namesake);
    successor.start();
    let original = cluster.servers[2].address(cluster.servers[2].ports.server);
    let leader = wait::until("a leader", LIMIT, || {
        let leader = cluster.servers[0].http().json("/v1/status/leader")?;
        let leads = |server: &&Agent| leader == server.address(server.ports.server).to_string();
        cluster.servers[..2].iter().find(leads).ok_or_else(|| leader.to_string())
    });
    let remedy = format!("operator raft remove-peer -address={original}");
    leader.wait_for_log(&remedy, LIMIT);
    succeeded(&mut cluster.files().admin(&remedy.split(' ').collect::<Vec<_>>()));

    let address = successor.address(successor.ports.server).to_string();
    wait::until("the successor is the third server", LIMIT, || {
        let configuration = cluster.servers[0].http().json("/v1/operator/raft/configuration")?;
        let addresses = texts(&configuration["Servers"], "/Address");
        wait::ensure(addresses.len() == 3 && addresses.contains(&address), || format!("{addresses:?}"))
    });
}

#[test]
fn a_copy_of_a_single_server_meets_the_original_in_the_wan_pool() {
    let other = Agent::server("other", 1).argument("-datacenter=dc2").started();
    let server = || Agent::server("single", 1).argument(format!("-join-wan={}", other.address(other.ports.serf_wan)));
    let original = server().started();
    let mut copy = server();
    fs::create_dir_all(copy.data_directory()).unwrap();
    fs::copy(original.data_directory().join("node-id"), copy.data_directory().join("node-id")).unwrap();

    copy.start();
    assert!(wait_for_refusal(&mut copy).contains(IS_COPY));
}
