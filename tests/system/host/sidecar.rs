//! The services of a host whose sidecar is killed, renamed, replaced, restarted, or leaves.

use std::time::Duration;

use lictor_tests::{
    agent::{Agent, texts},
    binary, child,
    cluster::Cluster,
    ports,
    process::Process,
    wait,
};
use serde_json::json;

/// Longest time from the kill of a sidecar until its node is critical elsewhere.
const DETECTION_LIMIT: Duration = Duration::from_secs(15);
/// Longest time until a change is visible elsewhere: the check's interval, and slack for a busy machine.
const SPREAD_LIMIT: Duration = Duration::from_secs(10);
/// Longest time until a renamed or replaced host is in the responses
/// again. Its old identity must first be marked as failed.
const RETURN_LIMIT: Duration = Duration::from_secs(30);

#[test]
fn the_services_of_a_killed_sidecar_leave_and_come_back_with_it() {
    let mut cluster = Cluster::start(3, 2);
    let port = ports::free();
    let mut hello = Process::start(
        "hello",
        cluster.sidecars[0].directory(),
        child::command(binary::path("hello")).arg(format!("--listen=127.0.0.1:{port}")),
    );
    let check = json!({"TCP": format!("127.0.0.1:{port}"), "Interval": "1s", "Timeout": "1s"});
    let service = json!({"ID": "hello-1", "Name": "hello", "Port": port, "Check": check});
    cluster.sidecars[0].http().put("/v1/agent/service/register", &service).unwrap();
    wait_for_instances(&cluster, &["hello-1"]);

    cluster.sidecars[0].kill();
    let (_, time) = wait::timed("the node of the killed sidecar is critical", DETECTION_LIMIT, || {
        let status = cluster.sidecars[1].check_status("sidecar-1", "serfHealth")?;
        wait::ensure(status.as_deref() == Some("critical"), || format!("serfHealth: {status:?}"))
    });
    eprintln!("sidecar killed: its node was critical at the other one after {time:?}");
    wait_for_instances(&cluster, &[]);

    cluster.sidecars[0].start();
    cluster.settle();
    wait_for_instances(&cluster, &["hello-1"]);
    let services = cluster.sidecars[0].http().json("/v1/agent/services").unwrap();
    assert_eq!(services["hello-1"]["Port"], port, "{services}");

    // The check runs again and detects that the service has exited.
    hello.kill();
    wait_for_instances(&cluster, &[]);
}

/// Waits until sidecar-2 returns exactly these passing instances of `hello`, over HTTP and DNS.
fn wait_for_instances(cluster: &Cluster, wanted: &[&str]) {
    wait::until(&format!("passing instances {wanted:?}"), SPREAD_LIMIT, || {
        let passing = cluster.sidecars[1].passing("hello")?;
        wait::ensure(passing == wanted, || format!("passing: {passing:?}"))?;
        let ports = cluster.sidecars[1].dns().ports("hello.service.consul")?;
        wait::ensure(ports.len() == wanted.len(), || format!("DNS: {ports:?}"))
    });
}

#[test]
fn a_renamed_host_keeps_its_services_and_a_replaced_one_its_name() {
    let mut cluster = Cluster::start(1, 2);
    let check = json!({"TTL": "1h", "Status": "passing"});
    let service = json!({"ID": "web-1", "Name": "web", "Port": 80, "Check": check});
    cluster.sidecars[0].http().put("/v1/agent/service/register", &service).unwrap();
    wait_for_host(&cluster, "sidecar-1");
    let id = |cluster: &Cluster, name: &str| {
        let node = cluster.sidecars[1].http().json(&format!("/v1/catalog/node/{name}")).unwrap();
        node["Node"]["ID"].as_str().unwrap_or_default().to_owned()
    };
    let first = id(&cluster, "sidecar-1");

    cluster.sidecars[0].kill();
    cluster.sidecars[0].rename("renamed");
    cluster.sidecars[0].start();
    wait_for_host(&cluster, "renamed");
    assert_eq!(id(&cluster, "renamed"), first);

    // The new sidecar has another data directory and gossip address,
    // while the other members still consider the killed one alive.
    cluster.sidecars[0].kill();
    let join = [cluster.servers[0].ports];
    cluster.sidecars[0] = Agent::sidecar("renamed").joining(&join).started();
    wait::until("the new host has the name", RETURN_LIMIT, || {
        let new = id(&cluster, "renamed");
        wait::ensure(!new.is_empty() && new != first, || format!("{first} has it"))
    });
    wait_for_host(&cluster, "renamed");
}

/// Waits until sidecar-2 returns one instance of `web`, passing
/// on `host`, and no other nodes except itself and the server.
fn wait_for_host(cluster: &Cluster, host: &str) {
    wait::until(&format!("web on {host}"), RETURN_LIMIT, || {
        let http = cluster.sidecars[1].http();
        let hosts = texts(&http.json("/v1/health/service/web?passing")?, "/Node/Node");
        let nodes = texts(&http.json("/v1/catalog/nodes")?, "/Node");
        let mut expected = [host, "server-1", "sidecar-2"];
        expected.sort_unstable();
        wait::ensure(hosts == [host] && nodes == expected, || format!("on {hosts:?} of {nodes:?}"))
    });
}

#[test]
fn a_sidecar_that_is_told_to_end_leaves() {
    let mut cluster = Cluster::start(1, 2);
    let service = json!({"ID": "web-1", "Name": "web", "Port": 80});
    cluster.sidecars[1].http().put("/v1/agent/service/register", &service).unwrap();
    let status = cluster.sidecars[1].terminate();
    assert!(status.success(), "{status}");
    for (name, port) in cluster.sidecars[1].ports.named() {
        assert!(ports::is_free(port), "the {name} port {port} is still bound");
    }
    wait::until("the node is gone from the catalog", SPREAD_LIMIT, || {
        let rows = cluster.sidecars[0].http().json("/v1/catalog/node/sidecar-2")?;
        wait::ensure(rows.is_null(), || rows.to_string())?;
        let members = cluster.sidecars[0].command(&["members"]);
        let table = String::from_utf8_lossy(&members.stdout).into_owned();
        let row = table.lines().find(|line| line.starts_with("sidecar-2 "));
        wait::ensure(row.is_some_and(|row| row.contains(" left ")), || table.clone())
    });

    cluster.sidecars[1].start();
    cluster.settle();
}

#[test]
fn a_sidecar_can_leave_directly_after_it_has_joined() {
    let cluster = Cluster::start(1, 0);
    let server = &cluster.servers[0];
    let mut sidecar = Agent::sidecar("hasty");
    sidecar.start();
    wait::until("it listens", Duration::from_secs(30), || sidecar.http().get("/v1/status/leader"));
    let join = format!("/v1/agent/join/{}", server.address(server.ports.serf_lan));
    for path in [&join, "/v1/agent/leave"] {
        sidecar.http().put(path, &json!({})).unwrap();
    }
    wait::until("it has left", Duration::from_secs(30), || {
        let members = server.http().json("/v1/agent/members")?;
        let has_left =
            members.as_array().unwrap().iter().any(|member| member["Name"] == "hasty" && member["Status"] == 3);
        wait::ensure(has_left, || members.to_string())
    });
}
