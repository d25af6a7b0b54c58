//! Stops a node: first the agent, then the membership if the node leaves, then all other tasks, and the role last.
//!
//! For a restart, the node never leaves. HTTP and gRPC stop first, while the agent can still complete their requests.
//! DNS stops after the agent, so that queries wait as briefly as possible.

use std::time::Duration;

use lictor_gossip::MemberStatus;
use lictor_http::control::Reply;

use super::{Running, deadline};
use crate::{RoleError, membership::rejoin_addresses};

/// Time limit for tasks to end.
const DRAIN_LIMIT: Duration = Duration::from_secs(5);
/// How long a node that leaves waits to read its registrations from the servers.
const ADOPTION_LIMIT: Duration = Duration::from_secs(2);

pub(super) enum StopReason {
    /// A signal, or an HTTP request, which gets the result of leaving in `reply`.
    Requested { leave: bool, reply: Option<Reply> },
    /// Another process takes over the sockets.
    Restart,
    /// A fatal error, with its message.
    Failed(String),
}

impl Running {
    /// Returns an error only for [`StopReason::Failed`].
    pub(super) async fn stop(mut self, reason: StopReason) -> Result<(), RoleError> {
        let mut has_left = false;
        let mut result = Ok(());
        match reason {
            StopReason::Requested { leave, reply } => has_left = self.stop_on_request(leave, reply).await,
            StopReason::Restart => self.stop_for_restart().await,
            StopReason::Failed(failure) => {
                self.groups.agent.shutdown(DRAIN_LIMIT).await;
                result = Err(failure.into());
            }
        }

        let failure = result.as_ref().err().map(RoleError::to_string);
        deadline::exit_after(deadline::UNTIL_ROLE_STOPS, self.logger.clone(), failure);
        drop(self.serving.listeners);
        if !self.groups.shutdown(DRAIN_LIMIT).await {
            tracing::warn!(limit = ?DRAIN_LIMIT, "some tasks did not stop in time");
        }
        if has_left {
            rejoin_addresses::set_aside(&self.configs.started);
        }

        self.role.stop().await;
        self.audit.inspect(|audit| audit.flush());
        tracing::info!("stopped");
        result
    }

    async fn stop_for_restart(&mut self) {
        tracing::info!("stopping for a restart");
        self.role.hand_over().await;
        self.groups.requests.shutdown(DRAIN_LIMIT).await;
        self.groups.agent.shutdown(DRAIN_LIMIT).await;
        self.agent.save_for_restart().await;
        self.groups.dns.shutdown(DRAIN_LIMIT).await;
    }

    /// Returns whether the node has left its pools.
    async fn stop_on_request(&mut self, leave: bool, reply: Option<Reply>) -> bool {
        if leave && self.has_live_server() {
            // A node leaves only if it knows its registrations. Just after joining, it is still reading them.
            let _ = tokio::time::timeout(ADOPTION_LIMIT, self.agent.adopted()).await;
        }

        // Stop the agent first, so that it does not restore the registrations that leaving removes.
        self.groups.agent.shutdown(DRAIN_LIMIT).await;
        self.role.hand_over().await;

        let leaves = leave && self.agent.save_for_return().await;
        let outcome = if leaves {
            self.leave().await
        } else {
            self.agent.save_for_next_start().await;
            Ok(())
        };

        if let Some(reply) = reply {
            // An error means that the caller gave up. The agent leaves nevertheless.
            let _ = reply.send(outcome.map(|()| Vec::new()));
        }
        leaves
    }

    fn has_live_server(&self) -> bool {
        self.pools.lan.servers().iter().any(|server| server.status == MemberStatus::Alive)
    }

    async fn leave(&mut self) -> Result<(), RoleError> {
        tracing::info!("leaving");
        if let Some(wan) = &self.pools.wan {
            wan.leave().await;
        }
        self.pools.lan.leave().await;
        self.role
            .finish_leaving()
            .await
            .inspect_err(|reason| tracing::warn!(reason = reason.to_string(), "leave is incomplete"))
    }
}
