//! Logs which services are protected (`catalog::protection`), at the start and at the end of protection. Lines have a
//! limited length, and there is at most one of each per second.

use std::{collections::BTreeSet, time::Duration};

use lictor_base::tasks::Tasks;
use lictor_registry::{
    model::Status,
    state::{Protection, State, Topic},
    view::Reader,
};
use lictor_telemetry::metrics::PROTECTED_INSTANCES;

/// Minimum interval between two checks.
const SPACING: Duration = Duration::from_secs(1);
/// Limit on the services named in one line.
const NAMED: usize = 10;

/// Starts the task.
pub(super) fn start(protection: Protection, reader: Reader, tasks: &Tasks) {
    tasks.spawn_loop("protection watch", watch(protection, reader));
}

async fn watch(protection: Protection, reader: Reader) {
    let topic = Topic::Status(Status::Critical);
    let mut protected = BTreeSet::new();
    loop {
        let state = reader.load_full();
        let (now, instances) = look(&state, protection);
        PROTECTED_INSTANCES.set(instances);
        let begun: Vec<&str> = now.difference(&protected).map(String::as_str).collect();
        if !begun.is_empty() {
            let services = named(&begun);
            tracing::warn!(services, instances, "mass failure of nodes: still serving their instances");
        }
        let ended: Vec<&str> = protected.difference(&now).map(String::as_str).collect();
        if !ended.is_empty() {
            let services = named(&ended);
            tracing::info!(
                services,
                instances,
                "mass failure of nodes has ended, or its instances are no longer served"
            );
        }
        protected = now;
        tokio::time::sleep(SPACING).await;
        reader.changed(&topic, state.index_of(&topic)).await;
    }
}

/// The protected services and the number of their protected instances.
fn look(state: &State, protection: Protection) -> (BTreeSet<String>, usize) {
    let mut services = BTreeSet::new();
    let mut instances = 0;
    for entry in state.services() {
        let served = state.served(&entry.name, Status::Warning, Some(protection));
        let protected = served.iter().filter(|instance| instance.is_protected(Status::Warning)).count();
        if protected > 0 {
            services.insert(entry.name.to_string());
            instances += protected;
        }
    }
    (services, instances)
}

fn named(services: &[&str]) -> String {
    let first = services[..services.len().min(NAMED)].join(", ");
    match services.len().saturating_sub(NAMED) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
