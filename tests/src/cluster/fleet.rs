//! Clusters with many real hosts, each with one instance of [`SERVICE`].

use std::{path::Path, thread, time::Duration};

use serde_json::json;

use crate::{agent::Agent, cluster::Cluster, ports, wait};

/// The service of all hosts.
pub const SERVICE: &str = "app";
/// The time between the starts of two hosts.
const START_PAUSE: Duration = Duration::from_millis(50);
const JOIN_LIMIT: Duration = Duration::from_secs(120);

/// Starts three servers and their hosts without TLS and access control. `program` may also be Consul.
///
/// # Panics
/// The hosts do not join in time.
pub fn plain(program: &Path, hosts: usize) -> Cluster {
    let servers = [(); 3].map(|()| ports::free_address());
    let agent = |name: String, address| {
        let flags = [format!("-node={name}"), format!("-bind={address}"), format!("-client={address}")];
        let joins = servers.iter().filter(|server| **server != address).map(|server| format!("-retry-join={server}"));
        let agent = Agent::with_default_ports(&name, address)
            .of_program(program)
            .argument("-retry-interval=2s")
            .argument("-hcl=disable_update_check = true")
            .argument("-hcl=performance { raft_multiplier = 1 }");
        flags.into_iter().chain(joins).fold(agent, Agent::argument)
    };

    let mut cluster = Cluster::default();
    for (number, address) in (1..).zip(servers) {
        let server = agent(format!("server-{number}"), address).argument("-server").argument("-bootstrap-expect=3");
        cluster.servers.push(server);
    }
    cluster.servers.iter_mut().for_each(Agent::start);
    cluster.servers.iter_mut().for_each(Agent::wait_for_http);

    cluster.sidecars = (1..=hosts).map(|number| agent(format!("sidecar-{number}"), ports::free_address())).collect();
    start_hosts(&mut cluster);
    cluster
}

/// Adds invited hosts to the servers of [`Cluster::init`]. All connect from 127.0.0.1, as if they were behind one NAT.
///
/// # Panics
/// As [`plain`].
pub fn behind_one_address(mut cluster: Cluster, hosts: usize) -> Cluster {
    let invite = |number| {
        let mut host = cluster.files().invite(&format!("sidecar-{number}"));
        let address = host.address(0).ip();
        host.change_flag("-bind", "127.0.0.1");
        host.argument(format!("-serf-lan-bind={address}")).argument(format!("-advertise={address}"))
    };
    cluster.sidecars = (1..=hosts).map(invite).collect();
    start_hosts(&mut cluster);
    cluster
}

fn start_hosts(cluster: &mut Cluster) {
    for host in &mut cluster.sidecars {
        host.start();
        thread::sleep(START_PAUSE);
    }
    for (port, host) in (1000..).zip(&cluster.sidecars) {
        let service = json!({"Name": SERVICE, "Port": port});
        wait::until(&format!("{} registers", host.name), JOIN_LIMIT, || {
            host.http().put("/v1/agent/service/register", &service)
        });
    }
    wait::until("all instances pass", JOIN_LIMIT, || {
        let passing = cluster.servers[0].passing(SERVICE)?.len();
        wait::ensure(passing == cluster.sidecars.len(), || format!("{passing} do"))
    });
}
