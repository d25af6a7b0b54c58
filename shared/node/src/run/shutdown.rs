//! Stops a node.

use super::*;

impl<R: Role> Running<R> {
    async fn leave(&mut self) -> Result<(), RoleError> {
        tracing::info!("leaving");
        if let Some(wan) = &self.wan {
            wan.leave().await;
        }
        self.pool.leave().await;
        self.role
            .finish_leaving()
            .await
            .inspect_err(|reason| tracing::warn!(reason = reason.to_string(), "leave is incomplete"))
    }

    pub(super) async fn stop(mut self, ended: Ended, listeners: Listeners) -> Result<(), RoleError> {
        if matches!(ended, Ended::Restart) {
            tracing::info!("stopping for a restart");
            self.role.hand_over().await;
            self.groups.requests.shutdown(DRAIN).await;
        }
        let has_server = || self.pool.servers().iter().any(|server| server.status == MemberStatus::Alive);
        if matches!(ended, Ended::Requested { leave: true, .. }) && has_server() {
            // A node leaves only with its registrations, which one that has just joined is about to read.
            let _ = tokio::time::timeout(ADOPTION_LIMIT, self.agent.adopted()).await;
        }
        // Stop the agent first, so that it does not restore the registrations that leaving removes.
        self.groups.agent.shutdown(DRAIN).await;
        let mut left = false;
        let result = match ended {
            Ended::Failed(reason) => Err(reason.into()),
            Ended::Restart => {
                self.agent.keep_for_restart().await;
                self.groups.dns.shutdown(DRAIN).await;
                Ok(())
            }
            Ended::Requested { leave, answer } => {
                self.role.hand_over().await;
                left = leave && self.agent.keep_for_return().await;
                if !left {
                    self.agent.keep_for_next_start().await;
                }
                let outcome = if left { self.leave().await } else { Ok(()) };
                if let Some(answer) = answer {
                    // An error means that the caller gave up. The agent leaves nevertheless.
                    let _ = answer.send(outcome);
                }
                Ok(())
            }
        };
        drop(listeners);
        if !self.groups.shutdown(DRAIN).await {
            tracing::warn!(limit = ?DRAIN, "some tasks did not stop in time");
        }
        if left {
            rejoin_addresses::set_aside(&self.configs.started);
        }
        self.role.stop().await;
        tracing::info!("stopped");
        result
    }
}
