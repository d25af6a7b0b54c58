//! Removes services whose agent is gone. The agent itself removes a service after a check has
//! been critical for longer than its `deregister_critical_service_after`; if the agent does not
//! respond, the leader does. Pure functions; the leader's task proposes the commands.

use std::{collections::BTreeMap, time::Duration};

use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, Deregistration},
    model::{AGENTLESS_NODE, Check, SERF_HEALTH, Status},
    state::State,
};

/// The services to deregister at `now`, in the leader's time, which also sets `Check::since`.
pub fn commands(state: &State, now: Time) -> Vec<Command> {
    let mut overdue = BTreeMap::new();
    for check in state.critical_checks().filter(|check| is_overdue(state, check, now)) {
        let service = (check.node.key(), check.service_id.key());
        overdue.entry(service).or_insert_with(|| {
            tracing::info!(node = %check.node, service = %check.service_id, check = %check.id,
                "deregistering service: check critical for too long, agent gone");
            Deregistration::Service(check.node.clone(), check.service_id.clone())
        });
    }
    overdue.into_values().map(Command::Deregister).collect()
}

/// Whether a critical check removes its service. The time counts from the loss of the agent, because until then the agent
/// itself applies the same rule. A check without output has not run yet, so its service may be healthy.
fn is_overdue(state: &State, check: &Check, now: Time) -> bool {
    let Some(after) = check.runs.as_ref().and_then(|runs| runs.removes_service_after()) else { return false };
    let agent = state.node_check(&check.node, SERF_HEALTH);
    // `lictor_agentless` removes the cluster's own services, and counts only the time in which they were checked.
    if check.service_id.is_empty() || check.output.is_empty() || check.node.as_str() == AGENTLESS_NODE {
        return false;
    }
    let is_agent_alive = agent.is_some_and(|agent| agent.status == Status::Passing);
    let since = agent.map_or(check.since, |agent| agent.since.max(check.since));
    !is_agent_alive && Duration::from_millis(now.0.saturating_sub(since.0)) > after
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        command::Registration,
        model::{CheckDefinition, Index, Node, Service},
    };

    use super::*;

    const MINUTE: u64 = 60_000;

    /// A node with a service `web` whose check has had this status since time 0.
    fn state(agent: Status, check: Status, output: &str, after: Duration) -> StateWithKeys {
        let runs = CheckDefinition { deregister_critical_service_after: after, ..CheckDefinition::default() };
        let registration = Registration {
            node: Node { name: "n".into(), address: "10.0.0.1".into(), ..Node::default() },
            service: Some(Service { id: "web".into(), name: "web".into(), ..Service::default() }),
            checks: vec![
                Check { id: SERF_HEALTH.into(), status: agent, ..Check::default() },
                Check {
                    id: "c".into(),
                    service_id: "web".into(),
                    status: check,
                    output: output.into(),
                    runs: Some(Box::new(runs)),
                    ..Check::default()
                },
            ],
            skip_node_update: false,
        };
        let mut state = StateWithKeys::default();
        state.apply(Index(1), Time(0), &Command::Register(Box::new(registration)));
        state
    }

    #[test]
    fn a_service_critical_for_too_long_goes_where_its_agent_is_gone() {
        let second = Duration::from_secs(1);
        let minute = Duration::from_secs(60);
        let never = Duration::ZERO;
        for (agent, check, output, after, now, goes) in [
            (Status::Critical, Status::Critical, "refused", minute, MINUTE + 1, true),
            (Status::Critical, Status::Critical, "refused", minute, MINUTE, false),
            (Status::Critical, Status::Critical, "refused", second, MINUTE + 1, true),
            (Status::Critical, Status::Critical, "refused", second, MINUTE, false),
            // The check has not run yet.
            (Status::Critical, Status::Critical, "", minute, 1000 * MINUTE, false),
            (Status::Critical, Status::Warning, "slow", minute, 2 * MINUTE, false),
            (Status::Critical, Status::Critical, "refused", never, 1000 * MINUTE, false),
            (Status::Passing, Status::Critical, "refused", minute, 2 * MINUTE, false),
        ] {
            let found = commands(&state(agent, check, output, after), Time(now));
            let expected = Command::Deregister(Deregistration::Service("n".into(), "web".into()));
            assert_eq!(found, if goes { vec![expected] } else { vec![] }, "{agent} {check} {after:?} {now}");
        }
    }

    #[test]
    fn a_clock_that_goes_back_removes_nothing() {
        let mut state = state(Status::Critical, Status::Passing, "", Duration::from_secs(60));
        let runs = state.node_check("n", "c").unwrap().runs.clone();
        let again = Registration {
            node: Node { name: "n".into(), ..Node::default() },
            skip_node_update: true,
            checks: vec![Check {
                id: "c".into(),
                service_id: "web".into(),
                output: "refused".into(),
                runs,
                ..Check::default()
            }],
            ..Registration::default()
        };
        state.apply(Index(2), Time(10 * MINUTE), &Command::Register(Box::new(again)));
        assert_eq!(commands(&state, Time(MINUTE)), []);
    }
}
