//! A backend wrapper that limits the request rate to `limits.rpc_rate`, so that one node with excessive
//! requests does not overload the servers.

use std::{sync::Arc, time::Instant};

use async_trait::async_trait;
use lictor_acl::Credential;
use lictor_net::limits::{Rate, RateLimiter};
use lictor_registry::view::Contact;
use lictor_telemetry::metrics::consul::CLIENT_RPC_EXCEEDED;

use crate::{Backend, BackendError, Request, Response};

/// Forwards requests within the rate limit and rejects others immediately.
pub struct RateLimitedBackend {
    backend: Arc<dyn Backend>,
    limiter: RateLimiter,
}

impl RateLimitedBackend {
    pub fn new(backend: Arc<dyn Backend>, rate: Rate) -> Self {
        Self { backend, limiter: RateLimiter::new(rate) }
    }
}

#[async_trait]
impl Backend for RateLimitedBackend {
    async fn send(&self, request: Request, by: &Credential) -> Result<Response, BackendError> {
        if self.limiter.take(Instant::now()).is_err() {
            CLIENT_RPC_EXCEEDED.increment();
            return Err(BackendError::RateExceeded);
        }
        self.backend.send(request, by).await
    }

    fn contact(&self) -> Contact {
        self.backend.contact()
    }

    fn leader(&self) -> Option<String> {
        self.backend.leader()
    }

    fn peers(&self) -> Vec<String> {
        self.backend.peers()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lictor_registry::model::Index;

    use super::*;
    use crate::ServersReport;

    /// A leader that accepts everything.
    struct Leader;

    #[async_trait]
    impl Backend for Leader {
        async fn send(&self, request: Request, _: &Credential) -> Result<Response, BackendError> {
            match request {
                Request::Barrier => Ok(Response::Index(Index(1))),
                Request::Servers { .. } => Ok(Response::Servers(ServersReport::default())),
                _ => Err(BackendError::NoLeader),
            }
        }

        fn contact(&self) -> Contact {
            Contact::new(true, Duration::ZERO)
        }

        fn leader(&self) -> Option<String> {
            None
        }

        fn peers(&self) -> Vec<String> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn requests_above_the_rate_are_rejected() {
        let paced: &dyn Backend = &RateLimitedBackend::new(Arc::new(Leader), Rate::per_second(0.001, 2).unwrap());
        assert!(paced.barrier().await.is_ok() && paced.servers(false, &Credential::none()).await.is_ok());
        assert_eq!(paced.barrier().await, Err(BackendError::RateExceeded));
        assert!(paced.contact().known_leader, "needs no request");
    }
}
