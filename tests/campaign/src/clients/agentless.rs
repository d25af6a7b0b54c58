//! Instances without an agent, on external nodes and as registrations of the cluster. Any agent changes any of them. In a
//! calm period, each exists once, with its last acknowledged change and the status that its check must find.

use std::{
    collections::BTreeMap,
    net::{IpAddr, TcpListener},
    sync::Mutex,
    thread,
};

use rand::RngExt;
use serde_json::{Value, json};

use super::{Workload, caller::Caller, locked, registrations::TTL};
use crate::{
    installation::{Installation, settings::CHECK_CREDENTIAL, tokens},
    oracles::{Oracle, Violation, read_at_leader},
    timeline::Timeline,
};

const HEALTH: &str = "/v1/health/service/away";
/// Those with an even number are on external nodes.
const INSTANCES: u64 = 16;
const CLOSED_PORT: u16 = 1;

pub struct Agentless {
    /// A port of this process that accepts connections.
    open_port: u16,
    /// By datacenter and ID. `None` while a caller changes the instance.
    known: Mutex<BTreeMap<(usize, String), Option<Known>>>,
}

/// The ports that an instance may have; `None`: it is not registered.
#[derive(Debug, Default)]
struct Known {
    acknowledged: Option<u64>,
    uncertain: Vec<Option<u64>>,
    changes: usize,
}

impl Agentless {
    pub fn start() -> Self {
        let listener = TcpListener::bind("0.0.0.0:0").unwrap_or_else(|error| panic!("a port for checks: {error}"));
        let open_port = listener.local_addr().map_or(0, |address| address.port());
        thread::spawn(move || listener.incoming().for_each(drop));
        Self { open_port, known: Mutex::default() }
    }

    /// A check, and the status that it must get.
    fn check(&self, port: u64, is_external: bool, ip: IpAddr) -> (Value, &'static str) {
        let secret = json!({"X-Credential": [format!("{CHECK_CREDENTIAL}cluster")]});
        match port % if is_external { 2 } else { 5 } {
            0 => (json!({"TCP": format!("{ip}:{}", self.open_port), "Interval": "1s"}), "passing"),
            1 => (json!({"TCP": format!("{ip}:{CLOSED_PORT}"), "Interval": "1s"}), "critical"),
            2 => {
                (json!({"HTTP": format!("http://{ip}:{CLOSED_PORT}/"), "Header": secret, "Interval": "1s"}), "critical")
            }
            3 => (json!({"TTL": "1s"}), "critical"),
            _ => (json!({"TTL": TTL}), "passing"),
        }
    }

    /// The path and the body that register an instance with this port, or deregister it.
    fn change(&self, id: &str, is_external: bool, port: Option<u64>, ip: IpAddr) -> (String, Value) {
        let (check, status) = self.check(port.unwrap_or_default(), is_external, ip);
        match (is_external, port) {
            (true, None) => ("/v1/catalog/deregister".into(), json!({"Node": id})),
            (false, None) => (format!("/v1/agent/service/deregister/{id}"), Value::Null),
            (true, Some(port)) => (
                "/v1/catalog/register".into(),
                json!({
                    "Node": id, "Address": ip, "NodeMeta": {"external-node": "true"},
                    "Service": {"ID": id, "Service": "away", "Port": port, "Tags": [status]},
                    "Check": {"Name": "alive", "ServiceID": id, "Status": "warning", "Definition": check},
                }),
            ),
            (false, Some(port)) => (
                "/v1/agent/service/register".into(),
                json!({"ID": id, "Name": "away", "Address": ip, "Port": port, "Tags": [status], "Check": check}),
            ),
        }
    }
}

/// Sends a heartbeat for each TTL check that should pass and does not.
fn renew_ttls(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let agents = installation.agents(datacenter).into_iter().cycle();
    for (row, agent) in read_at_leader(installation, datacenter, HEALTH)?.iter().zip(agents) {
        let check = &row["Checks"][0];
        if check["Type"] == "ttl" && check["Status"] != "passing" && row["Service"]["Tags"][0] == "passing" {
            let path = format!("/v1/agent/check/pass/{}", check["CheckID"].as_str().unwrap_or_default());
            installation.nodes[agent].http().put(&path, &Value::Null)?;
        }
    }
    Ok(())
}

impl Workload for Agentless {
    fn write(&self, caller: &mut Caller) {
        let Some(ip) = caller.own_ip() else { return };
        let number = caller.random.random_range(0..INSTANCES);
        let id = format!("away-{number}");
        let is_external = number.is_multiple_of(2);
        if !is_external && caller.random.random() {
            caller.send(Some(tokens::WRITER), "PUT", &format!("/v1/agent/check/warn/service:{id}"), "");
            return;
        }

        let key = (caller.datacenter, id.clone());
        let Some(mut known) = locked(&self.known).insert(key.clone(), None).unwrap_or(Some(Known::default())) else {
            return;
        };
        let port = caller.random.random_ratio(3, 4).then(|| 1000 + caller.unique() % 60_000);
        let (path, body) = self.change(&id, is_external, port, ip);
        let reply = match port {
            Some(_) => caller.demand("PUT", &path, &body.to_string(), &[200]),
            None => caller.send(Some(tokens::WRITER), "PUT", &path, &body.to_string()),
        };
        if reply.with_status(200).is_some() {
            known.acknowledged = port;
            known.changes += 1;
        } else if !reply.is_unsent() && !reply.describe().contains("Unknown service") {
            known.uncertain.push(port);
        }
        locked(&self.known).insert(key, Some(known));
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        installation.datacenters().try_for_each(|datacenter| renew_ttls(installation, datacenter))?;
        for datacenter in installation.datacenters() {
            for row in read_at_leader(installation, datacenter, HEALTH)? {
                let expected = &row["Service"]["Tags"][0];
                let check = &row["Checks"][0];
                if check["Status"] != *expected {
                    return Err(Oracle::Agentless.violated(format!("not {expected}: {check}")));
                }
            }
        }
        Ok(())
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let mut judged = 0;
        for ((datacenter, id), known) in locked(&self.known).iter_mut() {
            let known = known.get_or_insert_default();
            let rows = read_at_leader(installation, *datacenter, HEALTH)?;
            let rows = rows.iter().filter(|row| row["Service"]["ID"] == *id);
            let ports: Vec<_> = rows.filter_map(|row| row["Service"]["Port"].as_u64()).collect();

            let port = ports.first().copied();
            let is_rolled_back = timeline.rollbacks_in(*datacenter).next().is_some();
            if ports.len() > 1 || !(is_rolled_back || port == known.acknowledged || known.uncertain.contains(&port)) {
                return Err(Oracle::Agentless.violated(format!("{id} has the ports {ports:?}, against {known:?}")));
            }
            judged += known.changes;
            *known = Known { acknowledged: port, ..Known::default() };
        }
        Ok(judged)
    }
}
