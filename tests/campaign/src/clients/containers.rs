//! Containers start, change their health and end on every host, whatever happens to its agent. In a calm period, the catalog
//! must have exactly the running ones.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use rand::RngExt;
use serde_json::{Value, json};

use super::{Workload, caller::Caller};
use crate::{
    installation::Installation,
    oracles::{Oracle, Violation, read_at_leader},
    timeline::Timeline,
};

const SERVICE: &str = "contained";
/// The most containers on a host. Their service IDs are used again, and their container IDs are not.
const PLACES: usize = 6;

/// The port of each instance, and whether it passes, by ID.
type Instances = BTreeMap<String, (Option<u64>, bool)>;

#[derive(Default)]
pub struct Containers {
    changes: AtomicUsize,
}

impl Workload for Containers {
    fn write(&self, caller: &mut Caller) {
        let Some(engine) = caller.shared.timeline().members[caller.agent].engine.upgrade() else { return };
        let id = format!("{SERVICE}-{}", caller.random.random_range(0..PLACES));
        let running = engine.containers().into_iter().find(|(_, container)| label(container, "lictor.id") == id);
        match (running, caller.random.random_range(0..3)) {
            (Some((name, _)), 0) => engine.set_health(&name, "healthy"),
            (Some((name, _)), 1) => engine.set_health(&name, "unhealthy"),
            (Some((name, _)), _) => engine.remove(&name),
            (None, _) => {
                let number = caller.unique();
                let port = (1000 + number % 60_000).to_string();
                let labels = json!({"lictor.service": SERVICE, "lictor.id": id, "lictor.port": port});
                engine.run(&format!("container-{number}"), &labels);
            }
        }
        caller.sent += 1;
        self.changes.fetch_add(1, Relaxed);
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        for at in installation.select(|_| true) {
            let node = &installation.nodes[at];
            let containers = node.engine.iter().flat_map(|engine| engine.containers().into_values());
            let running: Instances = containers.map(|container| of_container(&container)).collect();
            let rows = read_at_leader(installation, node.datacenter, &format!("/v1/health/service/{SERVICE}"))?;
            let registered: Instances =
                rows.iter().filter(|row| row["Node"]["Node"] == node.name).map(of_row).collect();
            if registered != running {
                let wrong = format!("{} runs the containers {running:?}, the catalog has {registered:?}", node.name);
                return Err(Oracle::Containers.violated(wrong));
            }
        }
        Ok(())
    }

    fn judge(&self, _: &Installation, _: &Timeline) -> Result<usize, Violation> {
        Ok(self.changes.swap(0, Relaxed))
    }
}

fn label<'a>(container: &'a Value, key: &str) -> &'a str {
    container["Config"]["Labels"][key].as_str().unwrap_or_default()
}

fn of_container(container: &Value) -> (String, (Option<u64>, bool)) {
    let passes = container["State"]["Health"]["Status"] != "unhealthy";
    (label(container, "lictor.id").into(), (label(container, "lictor.port").parse().ok(), passes))
}

fn of_row(row: &Value) -> (String, (Option<u64>, bool)) {
    let passes = row["Checks"].as_array().into_iter().flatten().all(|check| check["Status"] == "passing");
    (row["Service"]["ID"].as_str().unwrap_or_default().into(), (row["Service"]["Port"].as_u64(), passes))
}
