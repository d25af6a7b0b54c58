//! A host finds its way back, whatever it has missed. An excluded one does not.

use std::{fs, time::Duration};

use lictor_tests::{
    agent::Agent,
    cluster::Cluster,
    command::{attempt, succeeded},
    installed, tier, wait,
};

use super::{LIMIT, admin, delete_tokens, stored, wait_until_working};

fn start_four_days_later(agent: &mut Agent) {
    agent.set_environment(&installed::fake_clock(("FAKETIME", "+4d".into())).unwrap());
    agent.start();
}

/// Returns the new key.
fn rotate_gossip_key(cluster: &Cluster) -> String {
    let rings = cluster.servers[0].http().json("/v1/operator/keyring").unwrap();
    let old = rings[0]["PrimaryKeys"].as_object().unwrap().keys().next().unwrap();
    let new = admin(cluster, &["keygen"]);
    for step in [format!("-install={new}"), format!("-use={new}"), format!("-remove={old}")] {
        wait::until("a step of the rotation", LIMIT, || attempt(&mut cluster.files().admin(&["keyring", &step])));
    }
    new
}

/// The steps of the manual at the only server. `both_trusted` runs after the first one.
fn replace_ca(cluster: &Cluster, both_trusted: impl FnOnce()) {
    let server = &cluster.servers[0];
    let address = server.address(0).ip().to_string();
    let folder = cluster.files().directory().join(&address);
    let new = server.directory();
    let tls = |arguments: &[&str]| succeeded(cluster.files().admin(&["tls"]).args(arguments).current_dir(new));
    let reload = || server.http().require("PUT", "/v1/agent/reload", b"").unwrap();

    tls(&["ca", "create"]);
    let authority = fs::read_to_string(new.join("consul-agent-ca.pem")).unwrap();
    fs::write(folder.join("ca.pem"), fs::read_to_string(folder.join("ca.pem")).unwrap() + &authority).unwrap();
    reload();
    both_trusted();

    tls(&["cert", "create", "-server", "-additional-ipaddress", &address]);
    fs::copy(new.join("dc1-server-consul-0.pem"), folder.join("server.pem")).unwrap();
    fs::copy(new.join("dc1-server-consul-0-key.pem"), folder.join("server-key.pem")).unwrap();
    fs::write(folder.join("ca.pem"), &authority).unwrap();
    fs::write(cluster.files().directory().join("consul-agent-ca.pem"), &authority).unwrap();
    reload();
}

#[tier(programs)]
#[test]
fn hosts_with_expired_certificates_work_with_every_server() {
    let Some(_) = installed::find("faketime", "faketime") else { return };
    let mut cluster = Cluster::init(3, 2);
    cluster.sidecars.iter_mut().for_each(|host| _ = host.terminate());
    cluster.kill_servers();

    cluster.sidecars.iter_mut().for_each(start_four_days_later);
    cluster.sidecars.iter().for_each(|host| host.wait_for_log("certificate not renewed", LIMIT));
    cluster.servers.iter_mut().for_each(start_four_days_later);
    cluster.sidecars.iter().for_each(wait_until_working);

    let leader = cluster.leader();
    cluster.servers[leader].kill();
    cluster.sidecars.iter().for_each(wait_until_working);
}

#[tier(programs)]
#[test]
fn a_wrong_clock_is_named_and_causes_few_requests() {
    let Some(_) = installed::find("faketime", "faketime") else { return };
    let mut cluster = Cluster::init(1, 1);
    cluster.sidecars[0].terminate();
    start_four_days_later(&mut cluster.sidecars[0]);
    cluster.sidecars[0].wait_for_log("this host's clock differs", LIMIT);
    wait::hold("few certificates", Duration::from_secs(3), || {
        let count = cluster.servers[0].log().matches("certificate issued").count();
        wait::ensure(count <= 5, || format!("{count} certificates"))
    });
}

#[test]
fn a_running_host_follows_each_step_to_a_new_ca() {
    let mut cluster = Cluster::init(1, 1);
    let trusts = |count: usize| {
        wait::until(&format!("the host has {count} CAs"), LIMIT, || {
            let found = stored(&cluster.sidecars[0])["server_authorities"].as_array().unwrap().len();
            wait::ensure(found == count, || format!("it has {found}"))
        });
    };
    replace_ca(&cluster, || trusts(2));
    trusts(1);

    cluster.servers[0].terminate();
    cluster.servers[0].start();
    wait_until_working(&cluster.sidecars[0]);
}

#[test]
fn a_host_that_has_missed_every_rotation_returns_unless_it_is_excluded() {
    let mut cluster = Cluster::init(1, 2);
    cluster.sidecars.iter_mut().for_each(|host| _ = host.terminate());
    for invitation in cluster.servers[0].http().json("/v1/lictor/invitations").unwrap().as_array().unwrap() {
        admin(&cluster, &["invite", "-revoke", invitation["ID"].as_str().unwrap()]);
    }
    delete_tokens(&cluster, &cluster.sidecars[1]);
    let key = rotate_gossip_key(&cluster);
    admin(&cluster, &["operator", "rotate-secret"]);
    replace_ca(&cluster, || {});
    cluster.servers[0].terminate();

    cluster.agents_mut().for_each(Agent::start);
    wait_until_working(&cluster.sidecars[0]);
    cluster.sidecars[1].wait_for_log("certificate not renewed", LIMIT);
    let has_key =
        |host: &Agent| fs::read_to_string(host.data_directory().join("gossip/lan.keyring")).unwrap().contains(&key);
    assert_eq!(cluster.sidecars.iter().map(has_key).collect::<Vec<_>>(), [true, false]);

    let invitation = admin(&cluster, &["invite", "-node=sidecar-2"]);
    let excluded = &mut cluster.sidecars[1];
    excluded.terminate();
    excluded.change_flag("-invitation", &invitation);
    excluded.start();
    wait_until_working(excluded);
    assert!(!excluded.log().contains("update the configuration"), "{}", excluded.log());
}

/// Adds a server, and lets the only other one leave.
fn replace_server(cluster: &mut Cluster) {
    cluster.add_server();
    admin(cluster, &["leave"]);
    cluster.servers.remove(0).wait_for_end();
}

#[test]
fn hosts_find_new_servers_through_a_neighbor_or_their_own_join_address() {
    let mut cluster = Cluster::init(1, 2);
    let from_template = cluster.files().invite("from-template");
    let mut absent = cluster.sidecars.remove(0);
    wait::until("it knows its neighbor", LIMIT, || {
        wait::ensure(stored(&absent)["neighbors"][0].is_string(), || "it has stored none".into())
    });
    absent.terminate();
    replace_server(&mut cluster);

    absent.start();
    wait_until_working(&absent);
    let successor = cluster.servers[0].address(0).ip();
    wait_until_working(&from_template.argument(format!("-retry-join={successor}")).started());
}
