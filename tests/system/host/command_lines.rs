//! Secrets in arguments take effect, and do not stay in the list of processes.

use std::{fs, time::Duration};

use lictor_tests::{cluster::Cluster, command::succeeded, process::Process, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(30);

/// What every user of the host can read.
fn command_line(pid: u32) -> String {
    fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap().replace('\0', " ")
}

#[test]
fn other_users_see_no_invitation_and_no_token() {
    let cluster = Cluster::init(1, 0);
    let files = cluster.files();
    let invitation = succeeded(&mut files.admin(&["invite"]));

    for host in [files.host("full", &invitation), files.host("slim", &invitation).slim()] {
        let host = host.argument("--hcl").argument(r#"node_meta { word = "hunter2" }"#).started();
        assert_eq!(host.http().json("/v1/agent/self").unwrap()["Meta"]["word"], "hunter2");

        let shown = command_line(host.pid());
        assert!(shown.contains(&format!(" -invitation={} -node=", "*".repeat(invitation.len()))), "{shown}");
        assert!(!shown.contains("hunter2"), "{shown}");
    }

    cluster.servers[0].http().put("/v1/kv/answer", &json!(42)).unwrap();
    let mut command = files.admin(&["watch", "-token", files.token(), "-type=key", "-key=answer", "cat"]);
    let watch = Process::start("watch", files.directory(), &mut command);
    wait::until("the watch has read the key", LIMIT, || wait::ensure(watch.output().contains("NDI="), || watch.log()));
    let shown = command_line(watch.id());
    assert!(shown.contains(" watch -token ***") && !shown.contains(files.token()), "{shown}");
}
