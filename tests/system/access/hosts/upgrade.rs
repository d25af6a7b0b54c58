//! Hosts and invitations of the previous release.

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    command::attempt,
    former, wait,
};
use rustix::process::Signal;

use super::{LIMIT, admin, invite, rebuild, restore, save, secrets, valid, wait_for_status, wait_until_working};

/// Restarts one agent after the other.
fn switch(cluster: &mut Cluster, change: impl Fn(&mut Agent)) {
    for number in 0..cluster.agents().count() {
        let agent = cluster.agents_mut().nth(number).unwrap();
        agent.terminate();
        change(agent);
        agent.start();
        cluster.settle();
    }
}

fn listed(cluster: &Cluster, field: &str) -> Vec<String> {
    texts(&cluster.servers[0].http().json("/v1/lictor/hosts").unwrap(), field)
}

#[test]
fn hosts_and_invitations_go_forth_back_and_forth_without_an_operator() {
    let Some(former) = former::find() else { return };
    let mut cluster =
        Cluster::init_with(&former, 3, 2, |agent| agent.of_program(&former).argument("-hcl=upgrade { hold = true }"));
    former::finish_upgrade(&cluster.servers[0]);
    let [id, before] = invite(&cluster, &[]);
    let mut off = cluster.sidecars.remove(1);
    let issued = [secrets(&cluster.sidecars[0]), secrets(&off)].concat();
    off.terminate();
    wait_for_status(&cluster, "sidecar-2", None);

    switch(&mut cluster, Agent::upgrade);
    let [_, during] = invite(&cluster, &[]);
    admin(&cluster, &["acl", "token", "update", "-accessor-id", &id, "-description=keep it"]);
    cluster.sidecars.push(cluster.files().host("held", &before).started());
    assert_eq!(listed(&cluster, "/Node"), ["held", "sidecar-1", "sidecar-2"]);

    switch(&mut cluster, |agent| agent.roll_back(&former));
    cluster.sidecars.push(cluster.files().host("back", &during).started());
    switch(&mut cluster, Agent::upgrade);
    wait::until("the upgrade is finished", LIMIT, || {
        attempt(&mut cluster.files().admin(&["operator", "upgrade", "finish"]))
    });

    cluster.sidecars.push(cluster.files().host("old", &before).of_program(&former).started());
    off.start();
    cluster.sidecars.push(off);
    cluster.sidecars.iter().for_each(wait_until_working);
    assert_eq!(valid(&cluster, &issued).len(), 4);
    assert_eq!(listed(&cluster, "/Node"), ["back", "held", "old", "sidecar-1", "sidecar-2"]);
    wait::until("all have their IDs", LIMIT, || {
        let ids = listed(&cluster, "/NodeID");
        wait::ensure(!ids.contains(&String::new()), || format!("{ids:?}"))
    });

    admin(&cluster, &["hosts", "remove", "old"]);
    cluster.sidecars[3].wait_for_log("was removed", LIMIT);
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[3])).len(), 0);
    wait_for_status(&cluster, "old", None);
}

#[test]
fn each_release_restores_the_hosts_of_the_other_into_a_new_cluster() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::init_with(&former, 1, 1, |agent| agent.of_program(&former));
    let [_, invitation] = invite(&cluster, &[]);
    let issued = secrets(&cluster.sidecars[0]);

    for name in ["forth", "back"] {
        let snapshot = save(&cluster);
        if name == "forth" {
            cluster.servers[0].upgrade()
        } else {
            cluster.servers[0].roll_back(&former)
        }
        // A host that meets the empty cluster may use its invitation again, and get other tokens.
        cluster.sidecars.iter_mut().for_each(Agent::freeze);
        rebuild(&mut cluster);
        assert!(restore(&cluster, &snapshot).contains("sidecar-1. Repeat the exclusions"));
        cluster.sidecars.iter_mut().for_each(|host| host.signal(Signal::CONT));

        cluster.sidecars.push(cluster.files().host(name, &invitation).started());
        cluster.sidecars.iter().for_each(wait_until_working);
        assert_eq!(valid(&cluster, &issued).len(), 2);
    }
    assert_eq!(listed(&cluster, "/Node"), ["back", "forth", "sidecar-1"]);
}
