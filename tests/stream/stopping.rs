//! A server stops while it executes a forwarded request.

use async_trait::async_trait;
use lictor_backend::{Fetch, FetchHandler, Fetched, forward::AskError};
use lictor_base::tasks::Tasks;
use lictor_proto::client::Client;

use crate::registry::{Log, Server};

/// Stops these tasks, and responds with the status.
struct Handler {
    stopped: Tasks,
    status: u16,
}

#[async_trait]
impl FetchHandler for Handler {
    async fn fetch(&self, _: Fetch) -> Option<Fetched> {
        self.stopped.stopping().cancel();
        Some(Fetched { status: self.status, ..Fetched::default() })
    }
}

#[tokio::test]
async fn a_read_that_fails_at_a_stopping_server_is_left_to_another_one() {
    for (stops, status, expected) in [(true, 500, None), (true, 404, Some(404)), (false, 500, Some(500))] {
        let server = Server::start(&Log::new(&[1]), 8).await;
        let stopped = if stops { server.tasks.clone() } else { Tasks::new() };
        server.store.interface.open(Handler { stopped, status });

        let received = match Client::new().fetch(&server.address.to_string(), &Fetch::default()).await {
            Ok(fetched) => Some(fetched.status),
            Err(AskError::Unknown(_)) => None,
            Err(error) => panic!("{error}"),
        };
        assert_eq!(received, expected, "stops: {stops}, status: {status}");
    }
}
