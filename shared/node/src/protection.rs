//! Logs which services are protected (`discovery_protection`), at the start and at the end of protection. Lines have a
//! limited length, and each kind is logged at most once a second.

use std::{collections::BTreeSet, time::Duration};

use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_registry::{
    model::Status,
    state::{Hint, Instance, Protection, State, Topic},
    view::Reader,
};
use lictor_telemetry::metrics::PROTECTED_INSTANCES;

/// Minimum interval between two checks.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Limit on the services named in one line.
const MAX_LISTED: usize = 10;

pub(super) fn start(protection: Protection, reader: Reader, tasks: &Tasks) {
    tasks.spawn_loop("protection watch", watch(protection, reader));
}

async fn watch(protection: Protection, reader: Reader) {
    let mut protected = BTreeSet::new();
    loop {
        let state = reader.load_full();
        let (current, instances) = protected_services(&state, protection);
        PROTECTED_INSTANCES.set(instances);

        let begun: Vec<&str> = current.difference(&protected).map(String::as_str).collect();
        if !begun.is_empty() {
            let services = short_list(&begun);
            tracing::warn!(services, instances, "mass failure of nodes: still serving their instances");
        }

        let ended: Vec<&str> = protected.difference(&current).map(String::as_str).collect();
        if !ended.is_empty() {
            let services = short_list(&ended);
            tracing::info!(
                services,
                instances,
                "mass failure of nodes has ended, or its instances are no longer served"
            );
        }

        protected = current;
        tokio::time::sleep(MIN_INTERVAL).await;
        next_change(&reader, &state).await;
    }
}

/// Waits until the protected instances may have changed. In a service with a failed host, healthy instances and hints count too.
async fn next_change(reader: &Reader, state: &State) {
    let critical = Topic::Status(Status::Critical);
    let failed = state.all_instances().filter(|instance| is_on_failed_host(instance));
    let services: BTreeSet<Topic> = failed.map(|instance| Topic::Service(instance.service.name.key())).collect();
    if services.is_empty() {
        reader.changed(&critical, state.index_of(&critical)).await;
        return;
    }

    // A subscription would keep unused services in a partial copy.
    let is_unchanged = |topic| reader.load().index_of(topic) == state.index_of(topic);
    while services.iter().chain([&critical]).all(is_unchanged) {
        next_tick(MIN_INTERVAL).await;
    }
}

/// Whether the servers have marked its host as failed.
fn is_on_failed_host(instance: &Instance) -> bool {
    instance.hint == Some(Hint::Reachable)
        || instance.checks.iter().any(|check| check.is_liveness() && check.status == Status::Critical)
}

/// The protected services and the number of their protected instances.
fn protected_services(state: &State, protection: Protection) -> (BTreeSet<String>, usize) {
    let mut services = BTreeSet::new();
    let mut instances = 0;
    for entry in state.services() {
        let protected = state.protected(&entry.name, Status::Warning, Some(protection));
        let protected = state.instances(&entry.name).filter(|instance| protected.contains(instance)).count();
        if protected > 0 {
            services.insert(entry.name.to_string());
            instances += protected;
        }
    }
    (services, instances)
}

fn short_list(services: &[&str]) -> String {
    let first = services[..services.len().min(MAX_LISTED)].join(", ");
    match services.len().saturating_sub(MAX_LISTED) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
