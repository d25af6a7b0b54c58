//! Waits until the view is current. Before adoption, that may take long, so the failures of checks are written in the meantime.

use std::{collections::BTreeMap, time::Duration};

use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Index, Key, Status},
};
use tokio::time::{sleep, timeout};

use super::{
    retry::{OUTAGE_WAIT_MAX, backoff},
    unseen::CommittedWrite,
    write::{GroupWrite, WriteError},
};
use crate::{
    Agent,
    local_table::{group_of, is_node_group},
};

/// How often the results are compared before adoption.
const INTERVAL: Duration = Duration::from_secs(1);
const INTERVALS_PER_BARRIER: u32 = 5;

/// The results that were sent before adoption, by check.
#[derive(Default)]
pub(super) struct EarlyResults(BTreeMap<Key, EarlyResult>);

struct EarlyResult {
    /// `None` if the outcome is unknown.
    status: Option<Status>,
    committed: Option<(Key, CommittedWrite)>,
}

/// Resolves when a leader has responded and the view is up to date with it. Retries without limit.
pub(super) async fn current_view(agent: Agent, is_adopted: bool) -> EarlyResults {
    let reader = &agent.inner.reader;
    let mut early = EarlyResults::default();
    let mut index = Index(u64::MAX);
    loop {
        // A view that lags would never reach the latest index. If the servers have lost entries, that is the lower one.
        index = index.min(barrier(&agent).await);
        for _ in 0..INTERVALS_PER_BARRIER {
            if timeout(INTERVAL, reader.reach(index)).await.is_ok() {
                return early;
            }
            if !is_adopted {
                early.send_changes(&agent).await;
            }
        }
    }
}

async fn barrier(agent: &Agent) -> Index {
    let mut tries = 0;
    loop {
        match agent.inner.backend.barrier().await {
            Ok(index) => return index,
            Err(error) => tracing::debug!(%error, "cannot read this node's registrations yet"),
        }
        tries += 1;
        sleep(backoff(tries, OUTAGE_WAIT_MAX)).await;
    }
}

impl EarlyResults {
    /// The last committed write of each check, with its group.
    pub(super) fn committed(self) -> impl Iterator<Item = (Key, CommittedWrite)> {
        self.0.into_values().filter_map(|result| result.committed)
    }

    /// Writes the checks that have failed, or recovered since. That removes nothing, so it needs no knowledge of the registry.
    async fn send_changes(&mut self, agent: &Agent) {
        for check in self.changes(agent) {
            let status = check.result();
            let group = group_of(&check);
            let result = self.0.entry(check.id.key()).or_insert(EarlyResult { status: None, committed: None });
            match write_of(agent, &group, check).send(agent).await {
                Ok(write) => *result = EarlyResult { status, committed: Some((group, write)) },
                // The registry lacks the service, so no lookup returns it. Adoption reports other causes.
                Err(WriteError::Refused(_) | WriteError::Denied(_)) => result.status = status,
                Err(WriteError::Unreachable(_)) => return result.status = None,
            }
        }
    }

    fn changes(&self, agent: &Agent) -> Vec<Check> {
        // A check of the node would create that, although the registry may have it under a former name.
        let has_node = agent.inner.reader.base().node(&agent.inner.node.name).is_some();
        let is_changed = |check: &&Check| {
            let sent = self.0.get(&check.id.key()).map_or(Some(Status::Passing), |result| result.status);
            sent != check.result() && (has_node || !is_node_group(&group_of(check)))
        };
        agent.inner.local().own_results().filter(is_changed).cloned().collect()
    }
}

fn write_of(agent: &Agent, group: &Key, check: Check) -> GroupWrite {
    let inner = &agent.inner;
    let registration =
        Registration { node: inner.node.clone(), skip_node_update: true, service: None, checks: vec![check] };
    let commands = vec![Command::Register(Box::new(registration))];

    let base = inner.reader.base();
    let credentials = inner.local().credentials(group, &commands, &inner.authority, &base);
    GroupWrite::new(commands, credentials, &base)
}
