//! The one definition of "the cluster has settled". A test that acts earlier fails by chance: an agent answers, through
//! the servers, before it has a copy of the catalog or has registered itself.

use std::time::Duration;

use crate::{
    agent::{Agent, texts},
    wait,
};

/// Longest time until an agent has settled, on a busy machine.
const LIMIT: Duration = Duration::from_secs(40);

/// Waits until these running agents of one datacenter have settled. The test's token must be able to read them.
///
/// - Each reaches a leader, is in the catalog with its services, and holds back no change.
/// - The own view of each has everything that any of them has seen by then.
///
/// # Panics
/// This takes too long.
pub fn settle(agents: &[&Agent]) {
    for agent in agents {
        wait::until(&format!("{} is part of its cluster", agent.name), LIMIT, || is_member(agent));
    }

    let index = |agent: &&Agent| wait::until("the index of a view", LIMIT, || agent.gauge("lictor_view_index"));
    let latest = agents.iter().map(index).fold(1, u64::max);
    for agent in agents {
        wait::until(&format!("the view of {} has the index {latest}", agent.name), LIMIT, || {
            let index = agent.gauge("lictor_view_index")?;
            wait::ensure(index >= latest, || format!("it has {index}"))
        });
    }
}

fn is_member(agent: &Agent) -> Result<(), String> {
    // A consistent read needs a leader, and brings the view up to date.
    let checks = agent.http().json(&format!("/v1/health/node/{}?consistent&filter=CheckID==serfHealth", agent.name))?;
    wait::ensure(texts(&checks, "/Status") == ["passing"], || format!("its node has the checks {checks}"))?;

    let own = agent.http().json("/v1/agent/services")?;
    let node = agent.http().json(&format!("/v1/catalog/node/{}", agent.name))?;
    let mut missing: Vec<_> = own.as_object().into_iter().flat_map(|services| services.keys()).collect();
    missing.retain(|id| node["Services"][id].is_null());
    if !missing.is_empty() {
        let of_cluster = agent.http().json("/v1/catalog/node/_agentless")?;
        missing.retain(|id| of_cluster["Services"][id].is_null());
    }
    wait::ensure(missing.is_empty(), || format!("the catalog lacks {missing:?}"))?;

    agent.has_gauge("lictor_unsent_services", 0)
}
