//! What does not fit into a sidecar's memory budget is refused with the name of the setting.

use std::{path::Path, thread};

use lictor_client::{Config, Keys};
use lictor_tests::{agent::Agent, binary, cluster::Cluster, former, wait};
use tokio::runtime::Runtime;

use super::WITHIN;

const SETTING: &str = "(limits.memory_budget)";
const LEAST_BUDGET: &str = "-hcl=limits { memory_budget = 67108864 }";
const WATCH: &str = r#"-hcl=watches = [{ type = "keyprefix", prefix = "large/", args = ["true"] }]"#;

/// A server of this program, and a sidecar of the current one. `large/` has 4 MB, and `small/` more than one page.
fn cluster_with_folders(program: &Path) -> (Cluster, Agent) {
    let cluster = Cluster::init_with(program, 1, 0, |agent| agent);
    for (folder, keys) in [("small", 4), ("large", 10)] {
        for key in 0..keys {
            cluster.servers[0].http().require("PUT", &format!("/v1/kv/{folder}/{key}"), &vec![7; 400_000]).unwrap();
        }
    }

    let sidecar = cluster.files().invite("small-host").of_program(&binary::path("lictor"));
    (cluster, sidecar.argument(LEAST_BUDGET))
}

fn assert_only_the_small_folder_is_watched(sidecar: &Agent, token: &str) {
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    let config = Config::default().address(sidecar.address(sidecar.ports.grpc).to_string()).token(token);
    let client = lictor_client::Agent::new(&config).unwrap();

    let large = client.watch_keys(Keys::with_prefix("large/"));
    wait::until("the large folder is refused", WITHIN, || {
        let trouble = large.borrow().trouble.clone().unwrap_or_default();
        wait::ensure(trouble.contains(SETTING), || trouble.clone())
    });
    drop(large);

    let small = client.watch_keys(Keys::with_prefix("small/"));
    wait::until("the small folder arrives", WITHIN, || {
        let watched = small.borrow();
        wait::ensure(watched.snapshot.as_ref().is_some_and(|keys| keys.len() == 4), || format!("{:?}", watched.trouble))
    });
}

#[test]
fn a_large_folder_is_refused_to_watches_and_streamed_to_reads() {
    let (cluster, sidecar) = cluster_with_folders(&binary::path("lictor"));
    let token = cluster.files().token();
    let sidecar =
        sidecar.argument(WATCH).argument(format!(r#"-hcl=acl {{ tokens {{ default = "{token}" }} }}"#)).started();
    assert!(sidecar.log().contains("memory budget: mib=64"), "{}", sidecar.log());

    assert_only_the_small_folder_is_watched(&sidecar, token);
    wait::until("the watch in the configuration is refused", WITHIN, || {
        let log = sidecar.log();
        wait::ensure(log.lines().any(|line| line.contains("errored") && line.contains(SETTING)), || log.clone())
    });
    assert_eq!(sidecar.http().json("/v1/kv/large/?recurse").unwrap().as_array().unwrap().len(), 10);
}

#[test]
fn a_sidecar_stops_at_its_bound_beside_a_server_of_the_former_release() {
    let Some(former) = former::find() else { return };
    let (cluster, sidecar) = cluster_with_folders(&former);
    assert_only_the_small_folder_is_watched(&sidecar.started(), cluster.files().token());
}

#[test]
fn one_change_answers_more_blocking_queries_than_fit_at_once() {
    const KEY: &str = "/v1/kv/large/0";
    let (cluster, sidecar) = cluster_with_folders(&binary::path("lictor"));
    let sidecar = sidecar.started();
    let client = sidecar.http();
    let before = wait::until("the sidecar reads keys", WITHIN, || client.require("GET", KEY, b""));
    let query = format!("{KEY}?index={}", before.header("x-consul-index").unwrap());

    // Together they have twice the client's share.
    thread::scope(|scope| {
        let queries: Vec<_> = (0..20).map(|_| scope.spawn(|| client.require("GET", &query, b""))).collect();
        wait::until("all wait", WITHIN, || cluster.servers[0].has_gauge("lictor_http_blocked_readers", 20));
        cluster.servers[0].http().require("PUT", KEY, &vec![8; 400_000]).unwrap();
        for query in queries {
            assert_ne!(query.join().unwrap().unwrap().header("x-consul-index"), before.header("x-consul-index"));
        }
    });
}
