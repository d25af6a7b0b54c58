//! The sync while either side is away, or has lost its past.

use std::fs;

use lictor_tests::{
    command::succeeded,
    doctor,
    kubernetes::{ControlPlane, SERVICES},
    process::Process,
    tier, wait,
};
use rustix::process::Signal;
use serde_json::json;

use super::{LIMIT, NODE, Setup, wait_for_log};

const SILENT: &str = "is silent, so its instances may be outdated";

#[tier(programs)]
#[test]
fn outages_change_no_row_and_the_sync_catches_up() {
    let Some(mut setup) = Setup::start() else { return };
    setup.add_service("web", "10.1.0.1");
    setup.add_service("old", "10.1.0.9");
    let mut first = setup.sync("in sync: 2 instances");

    the_catalog_is_repaired(&mut setup);
    the_api_server_restarts(&mut setup, &mut first);
}

#[tier(release)]
#[test]
fn a_silent_api_server_ends_the_lock() {
    let Some(mut setup) = Setup::start() else { return };
    setup.add_service("web", "10.1.0.1");
    let _replica = setup.sync("in sync: 1 instances");

    setup.kubernetes.signal_api_server(Signal::STOP);
    doctor::wait_for(setup.host(), &[("error kubernetes", SILENT), ("warning kubernetes", "has sent nothing")]);
    setup.kubernetes.signal_api_server(Signal::CONT);
    setup.move_service("web", "10.1.0.2");
    setup.wait_for_addresses("web-shop", &["10.1.0.2"]);
}

#[tier(release)]
#[test]
fn another_context_in_the_kubeconfig_changes_no_row() {
    let Some((setup, other)) = Setup::start().zip(ControlPlane::start()) else { return };
    setup.add_service("web", "10.1.0.1");
    let _replica = setup.sync("in sync: 1 instances");
    let index = setup.node_index();

    fs::copy(other.path("sync.kubeconfig"), setup.kubernetes.path("sync.kubeconfig")).unwrap();
    doctor::wait_for(setup.host(), &[("error kubernetes", SILENT), ("warning kubernetes", "lead to another cluster")]);
    assert_eq!(setup.node_index(), index);
}

fn the_catalog_is_repaired(setup: &mut Setup) {
    let archive = setup.kubernetes.path("archive");
    succeeded(setup.lictor.files().admin(&["snapshot", "save"]).arg(&archive));

    setup.lictor.kill_servers();
    setup.move_service("web", "10.1.0.2");
    setup.lictor.servers[0].start();
    setup.wait_for_addresses("web-shop", &["10.1.0.2"]);

    // A current read lets the host see each damage, before it is asked for the repair.
    let instances = || setup.host().http().json("/v1/catalog/service/web-shop?consistent").unwrap();
    let id = instances()[0]["ServiceID"].take();
    succeeded(setup.lictor.files().admin(&["snapshot", "restore"]).arg(&archive));
    instances();
    setup.wait_for_addresses("web-shop", &["10.1.0.2"]);

    setup.register_node(NODE, &json!({}));
    wait::until("the node has its owner again", LIMIT, || {
        let meta = setup.node_meta(NODE);
        wait::ensure(meta["external-k8s-cluster"] == "prod", || meta.to_string())
    });
    for removal in [json!({"Node": NODE, "ServiceID": id}), json!({"Node": NODE})] {
        setup.host().http().put("/v1/catalog/deregister", &removal).unwrap();
        setup.wait_for_addresses("web-shop", &["10.1.0.2"]);
    }
}

fn the_api_server_restarts(setup: &mut Setup, first: &mut Process) {
    let index = setup.node_index();
    setup.kubernetes.kill_api_server();
    let late = setup.sync("cannot follow EndpointSlices");
    doctor::wait_for(setup.host(), &[("error kubernetes", SILENT), ("warning kubernetes", "cannot follow")]);
    wait::until("`why` names the sync", LIMIT, || {
        wait::ensure(setup.why("web-shop").contains(SILENT), || setup.why("web-shop"))
    });
    drop(late);

    // It now forgets its versions so soon that no watch can resume.
    first.signal(Signal::STOP);
    setup.kubernetes.start_api_server(&["--watch-cache=false", "--etcd-compaction-interval=3s"]);
    assert_eq!(setup.node_index(), index);
    setup.kubernetes.send("DELETE", &format!("{SERVICES}/old"), &json!({}));
    first.signal(Signal::CONT);
    setup.wait_for_addresses("old-shop", &[]);

    wait_for_log(first, "cannot follow EndpointSlices: status 410");
    setup.move_service("web", "10.1.0.3");
    setup.wait_for_addresses("web-shop", &["10.1.0.3"]);
    doctor::wait_for_none(setup.host(), "kubernetes");
    assert!(!setup.why("web-shop").contains(SILENT));
}
