//! HAProxy finds its servers through a sidecar's SRV records, configured as in `third-party/haproxy.cfg`, and balances
//! over them. It follows instances that are added, removed or failing, and can start while no Lictor server runs.

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use lictor_tests::{
    agent::Agent, child, cluster::Cluster, http::Client, installed, mocks::web::Web, ports, process::Process, tier,
    wait,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const CONFIGURATION: &str = include_str!("../../third-party/haproxy.cfg");
/// Longest time until HAProxy follows a change: the check's
/// interval, HAProxy's own interval, and slack for a busy machine.
const FOLLOW_LIMIT: Duration = Duration::from_secs(30);
/// More SRV records than fit into a UDP response without EDNS.
const INSTANCES: usize = 5;

/// A running HAProxy.
struct HaProxy {
    _process: Process,
    entry: Client,
}

impl HaProxy {
    fn start(program: &Path, directory: &Path, sidecar: &Agent) -> Self {
        let asked = format!("127.0.0.1:{}", sidecar.ports.dns);
        let port = ports::free();
        let entry = format!("127.0.0.1:{port}");
        let configuration =
            CONFIGURATION.replace("127.0.0.1:8600", &asked).replace("127.0.0.1:80\n", &format!("{entry}\n"));
        assert!(configuration.contains(&asked) && configuration.contains(&entry), "{configuration}");
        let file = directory.join("haproxy.cfg");
        fs::write(&file, configuration).unwrap();
        let mut command = child::command(program);
        command.arg("-db").arg("-f").arg(&file);
        let process = Process::start("haproxy", directory, &mut command);
        Self { _process: process, entry: Client::new(port) }
    }

    /// The backends that respond during two rounds of requests. Empty if HAProxy has no backend.
    fn answering(&self) -> Result<BTreeSet<String>, String> {
        let answers = (0..2 * INSTANCES).map(|_| self.entry.get("/"));
        let names = answers.map(|answer| {
            let answer = answer?;
            match answer.status {
                200 => Ok(Some(answer.text())),
                503 => Ok(None),
                status => Err(format!("{status} {}", answer.text())),
            }
        });
        Ok(names.collect::<Result<Vec<_>, String>>()?.into_iter().flatten().collect())
    }

    fn wait_for(&self, wanted: &[&str]) {
        wait::until(&format!("answers of {wanted:?}"), FOLLOW_LIMIT, || {
            let answering = self.answering()?;
            wait::ensure(answering.iter().eq(wanted), || format!("{answering:?}"))
        });
    }
}

/// Registers an instance on the node's address or its own. The target names in the SRV records differ.
fn register(sidecar: &Agent, id: &str, address: &str, web: &Web) {
    let check = json!({"HTTP": format!("http://127.0.0.1:{}/health", web.port), "Interval": "200ms"});
    let service = json!({"ID": id, "Name": "web", "Address": address, "Port": web.port, "Check": check});
    sidecar.http().put("/v1/agent/service/register", &service).unwrap();
}

#[tier(programs)]
#[test]
fn haproxy_follows_the_services_of_a_sidecar() {
    let Some(program) = installed::find("haproxy", "haproxy") else { return };
    let mut cluster = Cluster::start(1, 2);
    let directory = TempDir::new().unwrap();
    let proxy = HaProxy::start(&program, directory.path(), &cluster.sidecars[0]);
    proxy.wait_for(&[]);

    let names: Vec<String> = (1..=INSTANCES).map(|number| format!("web-{number}")).collect();
    let webs: Vec<Web> = names.iter().map(|name| Web::start(name)).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    register(&cluster.sidecars[0], names[0], "", &webs[0]);
    proxy.wait_for(&names[..1]);
    for (number, name) in names.iter().enumerate().skip(1) {
        let address = if number % 2 == 0 { "" } else { "127.0.0.1" };
        register(&cluster.sidecars[number % 2], name, address, &webs[number]);
    }
    proxy.wait_for(&names);

    // The instances continue to serve HAProxy, which must remove them because their checks fail.
    webs[0].set_health(500);
    webs[3].set_health(500);
    proxy.wait_for(&["web-2", "web-3", "web-5"]);
    webs[0].set_health(200);
    webs[3].set_health(200);
    proxy.wait_for(&names);
    cluster.sidecars[1].http().put("/v1/agent/service/deregister/web-2", &Value::Null).unwrap();
    let left = ["web-1", "web-3", "web-4", "web-5"];
    proxy.wait_for(&left);

    // Losing the last server changes nothing, even for an HAProxy that starts afterwards.
    cluster.kill_servers();
    drop(proxy);
    let proxy = HaProxy::start(&program, directory.path(), &cluster.sidecars[0]);
    proxy.wait_for(&left);
}
