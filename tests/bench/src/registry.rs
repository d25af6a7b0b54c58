//! Registers the benchmark's services, with instances on hosts that do not exist.
//!
//! Instances look like those of real hosts: an address, a port, a tag, and a passing check.

use std::{thread, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, http::Client, wait};
use serde_json::{Value, json};

/// Concurrent registrations.
const CALLERS: usize = 32;
/// Longest time until an agent has all instances.
const SEEN_LIMIT: Duration = Duration::from_secs(30);

/// The request body that registers the instance of `service` on host number `host`, at `port`.
pub fn instance(service: &str, host: usize, port: usize) -> Value {
    let id = format!("{service}-{host}");
    json!({
        "Node": format!("host-{host}"),
        "Address": address(host),
        "Service": {"ID": id, "Service": service, "Port": port, "Tags": ["v1"]},
        "Check": {"CheckID": format!("service:{id}"), "Name": "answers", "Status": "passing", "ServiceID": id},
    })
}

/// The address of host number `host`.
pub fn address(host: usize) -> String {
    format!("10.9.{}.{}", host / 250, host % 250 + 1)
}

/// The initial port of an instance.
pub const PORT: usize = 8080;

/// Registers instances of each service on hosts 0 to `hosts` - 1, and waits until every agent has them.
///
/// # Panics
/// A registration fails, or an agent does not receive all instances in time.
pub fn fill(cluster: &Cluster, services: &[(String, usize)]) {
    let all: Vec<Value> =
        services.iter().flat_map(|(name, hosts)| (0..*hosts).map(|host| instance(name, host, PORT))).collect();
    let client = cluster.servers[0].http();
    thread::scope(|scope| {
        for part in all.chunks(all.len().div_ceil(CALLERS).max(1)) {
            scope.spawn(move || part.iter().for_each(|instance| register(client, instance)));
        }
    });
    let Some((last, hosts)) = services.last() else { return };
    cluster.agents().for_each(|agent| wait_for(agent, last, *hosts));
}

/// Registers an instance.
///
/// # Panics
/// The request fails.
pub fn register(client: Client, instance: &Value) {
    client.put("/v1/catalog/register", instance).unwrap_or_else(|error| panic!("{error}"));
}

/// Waits until an agent returns this number of instances of a service.
///
/// # Panics
/// This takes too long.
pub fn wait_for(agent: &Agent, service: &str, instances: usize) {
    wait::until(&format!("{} has all of {service}", agent.name), SEEN_LIMIT, || {
        let found = agent.passing(service)?.len();
        wait::ensure(found == instances, || format!("it has {found} of {instances}"))
    });
}
