//! The tasks of a node, in groups that can stop one after the other.

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use lictor_base::tasks::Tasks;

#[derive(Default)]
pub(super) struct TaskGroups {
    /// Serve the sockets of HTTP, gRPC and the service proxy.
    pub requests: Tasks,
    /// Run the checks, and write this host's registrations.
    pub agent: Tasks,
    /// Serve the sockets of DNS.
    pub dns: Tasks,
    /// All others, on which these depend.
    pub node: Tasks,
}

impl TaskGroups {
    /// Resolves with the reason when a task has failed.
    pub async fn failed(&self) -> String {
        select_all(self.all().map(|group| Box::pin(group.failed()))).await.0
    }

    /// Stops all groups concurrently. Returns false if some tasks still run after `limit`.
    pub async fn shutdown(&self, limit: Duration) -> bool {
        !join_all(self.all().map(|group| group.shutdown(limit))).await.contains(&false)
    }

    fn all(&self) -> [&Tasks; 4] {
        let Self { requests, agent, dns, node } = self;
        [requests, agent, dns, node]
    }
}
