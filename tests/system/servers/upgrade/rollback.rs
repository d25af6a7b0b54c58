//! A cluster from `init` goes forth with the hold, back, forth again, and finishes, all under load.

use std::path::{Path, PathBuf};

use lictor_tests::{agent::Agent, cluster::Cluster, doctor, former, large::digest, wait};
use rustix::process::Signal;
use serde_json::json;

use super::{
    HOLD, LIMIT,
    load::{self, Load},
    operate, wait_for_status,
};

/// A server that has missed this many entries needs a snapshot.
const SNAPSHOT_ENTRIES: u64 = 40;
const POSSIBLE: &str = "Going back: possible: every agent can return to 0.5.0";

#[derive(Clone, Copy)]
enum Direction {
    Forth,
    Back,
}

struct Installation {
    /// One for each sidecar.
    clients: Vec<Load>,
    cluster: Cluster,
    former: PathBuf,
}

#[test]
fn a_held_upgrade_is_rolled_back_repeated_and_finished() {
    let Some(former) = former::find() else { return };
    let mut installation = Installation::start(former);

    installation.switch_server(0, Direction::Forth);
    installation.exercise(0, 1, "waits for server-2 (older release), server-3 (older release)");
    installation.switch_server(1, Direction::Forth);
    installation.exercise(1, 2, "waits for server-3 (older release)");
    installation.switch_server(2, Direction::Forth);
    installation.switch_sidecars(Direction::Forth);
    wait_for_status(&installation.cluster, &["Level: 5", "held", POSSIBLE, "sidecar-2 sidecar alive 0.6.0"]);
    doctor::wait_for(&installation.cluster.sidecars[0], &[("warning upgrade server-3", "upgrade.hold")]);

    installation.switch_sidecars(Direction::Back);
    (0..3).for_each(|server| installation.switch_server(server, Direction::Back));
    installation.verify();

    (0..3).for_each(|server| installation.switch_server(server, Direction::Forth));
    installation.switch_sidecars(Direction::Forth);
    wait_for_status(&installation.cluster, &["held", POSSIBLE]);
    let finished = operate(&installation.cluster, "finish").unwrap();
    assert!(finished.contains("not possible") && finished.contains("before-upgrade/1.snap"), "{finished}");
    assert_eq!(operate(&installation.cluster, "finish"), Ok(finished));
    doctor::wait_for_none(&installation.cluster.sidecars[0], "upgrade");

    // The level concerns only servers.
    installation.switch_sidecars(Direction::Back);
    installation.verify();
    for server in &installation.cluster.servers {
        assert_eq!(server.gauge("lictor_raft_cluster_level"), Ok(6), "{}", server.name);
    }
}

impl Installation {
    fn start(former: PathBuf) -> Self {
        let snapshots = format!("-hcl=raft_snapshot_threshold = {SNAPSHOT_ENTRIES} raft_trailing_logs = 0");
        let mut cluster = Cluster::init_with(&former, 3, 2, |agent| {
            let agent = agent.of_program(&former).with_config_directory();
            if agent.name.starts_with("server") { agent.argument(&snapshots) } else { agent }
        });
        cluster.sidecars[0].http().put("/v1/agent/service/register", &json!({"Name": "web", "Port": 80})).unwrap();
        cluster.settle();
        Self { clients: cluster.sidecars.iter().map(Load::start).collect(), cluster, former }
    }

    fn switch_server(&mut self, server: usize, direction: Direction) {
        switch(&mut self.cluster.servers[server], direction, &self.former);
        self.cluster.settle();
    }

    fn switch_sidecars(&mut self, direction: Direction) {
        for (sidecar, client) in self.clients.iter().enumerate() {
            // Without systemd, the ports are closed during a restart.
            let _paused = client.pause();
            switch(&mut self.cluster.sidecars[sidecar], direction, &self.former);
            self.cluster.settle();
        }
    }

    /// Each of two servers leads, sends the other a snapshot, is killed as the leader, and hands over to the other.
    fn exercise(&mut self, new: usize, old: usize, obstacle: &str) {
        for (leader, other) in [(new, old), (old, new)] {
            self.lead(leader);
            wait_for_status(&self.cluster, &["Level: 5", obstacle, POSSIBLE, " true server-2 "]);
            let refusal = operate(&self.cluster, "finish").unwrap_err();
            assert!(refusal.contains("Not finished: the upgrade waits for"), "{refusal}");

            self.lead(other);
            self.cluster.servers[other].kill();
            self.lead(leader);
            self.wait_for_compaction(leader);
            self.cluster.servers[other].start();
            self.cluster.settle();
            self.verify();
        }
    }

    /// Transfers the leadership to a server, unless it leads.
    fn lead(&self, server: usize) {
        let http = self.cluster.servers[server].http();
        let own = http.json("/v1/agent/self").unwrap();
        let path = format!("/v1/operator/raft/transfer-leader?id={}", own["Config"]["NodeID"].as_str().unwrap());
        wait::until("the server leads", LIMIT, || {
            let transfer = http.require("POST", &path, b"").map(drop);
            wait::ensure(self.cluster.leader() == server, || format!("{transfer:?}"))
        });
    }

    /// Waits until the leader's log has lost all of its present entries.
    fn wait_for_compaction(&self, leader: usize) {
        let leader = &self.cluster.servers[leader];
        let end = leader.gauge("lictor_view_index").unwrap() + 2 * SNAPSHOT_ENTRIES;
        wait::until("the leader compacts its log", LIMIT, || {
            let index = leader.gauge("lictor_raft_snapshot_index")?;
            wait::ensure(index > end, || format!("up to {index} of {end}"))
        });
    }

    fn verify(&self) {
        let paused = Vec::from_iter(self.clients.iter().map(Load::pause));
        paused.iter().for_each(|results| load::verify(results, &self.cluster.servers[0]));
        wait::until("all servers have the same state", LIMIT, || {
            let digests = self.cluster.servers.iter().map(digest::of).collect::<Result<Vec<_>, _>>()?;
            wait::ensure(digests.iter().all(|(digest, _)| *digest == digests[0].0), || format!("{digests:?}"))
        });
    }
}

/// Restarts an agent with the other release, as the manual says.
fn switch(agent: &mut Agent, direction: Direction, former: &Path) {
    agent.signal(Signal::USR2);
    assert!(agent.wait_for_end().success(), "{}", agent.name);
    match direction {
        Direction::Forth => {
            agent.write_file("hold.hcl", HOLD);
            agent.upgrade();
        }
        Direction::Back => {
            agent.remove_file("hold.hcl");
            agent.roll_back(former);
        }
    }
    agent.start();
}
