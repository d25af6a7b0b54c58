//! curl, Python, gRPC and psql call services on a cluster from `init`, while `tests/proxy/scenario.py` changes their
//! instances: first with servers, then without.

use lictor_tests::{child, installed, process::Process, python, source};

use super::*;

/// For each half of the scenario.
const SCENARIO_LIMIT: Duration = Duration::from_secs(240);

#[tier(programs)]
#[test]
fn no_request_fails_while_instances_change_and_servers_are_down() {
    if installed::find("curl", "curl").and(installed::find("pg_ctlcluster", "postgresql")).is_none() {
        return;
    }
    let database = ports::free();
    let (proxy, mut cluster) =
        Proxy::of_cluster(3, &[&format!(r#"-hcl=service_proxy {{ forward {{ "{database}" = "db" }} }}"#)]);
    let host = &cluster.sidecars[0];
    let token = host.http().json("/v1/acl/token/self").unwrap();

    let mut command = child::command("python3");
    command.arg("-B").arg(source::root().join("tests/proxy/scenario.py")).arg(binary::path("lictor"));
    command.args([proxy.0, database].into_iter().chain((0..9).map(|_| ports::free())).map(|port| port.to_string()));
    command.env("PYTHONPATH", python::packages("tests/xds"));
    // Starting PostgreSQL as another user forks, and gRPC's handlers for that are unsafe while other threads make calls.
    command.env("GRPC_ENABLE_FORK_SUPPORT", "0");
    command.env("CONSUL_HTTP_ADDR", host.address(host.ports.http).to_string());
    command.env("CONSUL_HTTP_TOKEN", token["SecretID"].as_str().unwrap());
    let mut scenario = Process::start("scenario", host.directory(), &mut command);

    wait::until("the first half ends", SCENARIO_LIMIT, || {
        let has_ended = scenario.output().contains("kill the servers") || scenario.exit_status().is_some();
        wait::ensure(has_ended, || scenario.output())
    });
    cluster.kill_servers();
    assert!(scenario.wait(SCENARIO_LIMIT).success(), "{}", scenario.log());
    eprintln!("{}", scenario.output());
}
