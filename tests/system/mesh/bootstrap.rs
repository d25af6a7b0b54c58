//! The entries of `config_entries.bootstrap` are written once.

use super::{admin, cluster_with, wait_for_decision};

fn allowance(destination: &str) -> String {
    let sources = r#"sources = [{ name = "web" action = "allow" }, { name = "cron" action = "allow" }]"#;
    format!(r#"config_entries {{ bootstrap {{ kind = "service-intentions" name = "{destination}" {sources} }} }}"#)
}

#[test]
fn a_deleted_intention_stays_deleted_and_a_new_one_is_written() {
    let entries = ["db", "cache"].map(allowance).join("\n");
    let mut cluster = cluster_with(1, 0, |agent| {
        let agent = agent.with_config_directory();
        agent.write_file("entries.hcl", &entries);
        agent
    });
    wait_for_decision(&cluster.servers[0], "web", "db", true);
    for (source, destination) in [("web", "db"), ("cron", "db"), ("cron", "cache")] {
        admin(&cluster, &["intention", "delete", source, destination]);
    }

    let server = &mut cluster.servers[0];
    server.terminate();
    server.write_file("later.hcl", &allowance("pay"));
    server.start();
    cluster.settle();

    // The leader writes in the order of the files, so it has passed the deleted entry by then.
    let server = &cluster.servers[0];
    wait_for_decision(server, "web", "pay", true);
    for (source, destination, is_allowed) in [("web", "db", false), ("cron", "cache", false), ("web", "cache", true)] {
        wait_for_decision(server, source, destination, is_allowed);
    }
}

#[test]
fn they_do_not_keep_a_new_cluster_from_a_restore_until_one_is_changed() {
    let [lost, changed, new] = [(); 3].map(|()| {
        let cluster = cluster_with(1, 0, |agent| {
            let agent = agent.with_config_directory();
            agent.write_file("entries.hcl", &allowance("db"));
            agent
        });
        wait_for_decision(&cluster.servers[0], "web", "db", true);
        cluster
    });
    let snapshot = lost.servers[0].http().get("/v1/snapshot").unwrap().body;
    admin(&changed, &["intention", "delete", "cron", "db"]);

    let statuses = [changed, new]
        .map(|cluster| cluster.servers[0].http().send("PUT", "/v1/snapshot", &[], &snapshot).unwrap().status);
    assert_eq!(statuses, [409, 200]);
}
