//! Executes the requests of other nodes. A follower passes them on to the leader for a sidecar that cannot reach it.

use std::{sync::Arc, time::Duration};

use futures_util::StreamExt;
use lictor_acl::Credential;
use lictor_backend::{
    self as backend,
    forward::{AskError, REACH_LIMIT},
};
use lictor_proto::{
    internal::{AwaitedWrite, BarrierReply, BarrierRequest, Unknown, barrier_reply::Reply},
    origin,
};
use lictor_registry::model::Index;
use tokio::time::{sleep, timeout};
use tonic::{Request, Status};

use super::{Inner, access, not_leader, status};

/// How long a relaying follower waits until it has applied the leader's index. Afterwards, the caller may need a heartbeat to reach it.
const APPLY_LIMIT: Duration = Duration::from_millis(200);

/// A call without its messages.
pub(super) type Head = Arc<Request<()>>;

pub(super) fn split_head<T>(request: Request<T>) -> (Head, T) {
    let (metadata, extensions, body) = request.into_parts();
    (Arc::new(Request::from_parts(metadata, extensions, ())), body)
}

/// The sender of a request.
pub(super) struct Caller {
    token: Credential,
    /// Whether its request is relayed to the leader.
    is_relayed: bool,
}

impl Inner {
    pub(super) fn relays<T>(&self, request: &Request<T>) -> bool {
        origin::wants_relay(request.metadata()) && self.relay.servers().follows()
    }

    pub(super) fn caller<T>(&self, request: &Request<T>) -> Caller {
        Caller { token: access::request_token(request), is_relayed: self.relays(request) }
    }

    pub(super) async fn execute(
        &self,
        mut request: backend::Request,
        by: &Caller,
    ) -> Result<backend::Response, AskError> {
        if by.is_relayed && !request.delivery().is_for_any_server() {
            return self.relay.relay(&mut request, &by.token).await;
        }
        self.executor.execute(&mut request, &by.token).await
    }

    pub(super) async fn barrier(self: Arc<Self>, head: Head, request: BarrierRequest) -> Result<BarrierReply, Status> {
        self.authorize_node(&head).await?;
        let confirmed = if self.relays(&head) {
            Box::pin(self.relay.relay(&mut backend::Request::Barrier, &Credential::none())).await
        } else {
            self.executor.barrier().await.map(backend::Response::Index)
        };

        let reply = match confirmed {
            Ok(backend::Response::Index(index)) if request.has_sparse_view => {
                Reply::Index(self.sufficient_index(index).await.0)
            }
            Ok(backend::Response::Index(index)) => Reply::Index(index.0),
            Err(AskError::NotLeader { leader }) => Reply::NotLeader(not_leader(leader)),
            Err(AskError::Unknown(reason)) => Reply::Unknown(Unknown { reason }),
            other => return Err(status(other)),
        };
        // COMPAT(0.5.0): its nodes start a series only after `accepts_series`.
        Ok(BarrierReply { reply: Some(reply), accepts_series: true })
    }

    /// Waits until this server has applied a write, for as long as a leader may still send it.
    pub(super) async fn await_write(&self, write: Option<AwaitedWrite>) {
        let Some(write) = write else { return };
        let consensus = &self.executor.consensus;
        let leaderless = async {
            let mut changes = consensus.leader_changes();
            while consensus.leader().is_some() && changes.next().await.is_some() {}
        };
        tokio::select! {
            biased;
            () = self.reader.reach(Index(write.index)) => {}
            () = leaderless => {}
            () = sleep(Duration::from_millis(write.limit_ms.into()).min(REACH_LIMIT)) => {}
        }
    }

    /// The index that a sparse view must reach to have all rows of a committed `index`.
    pub(super) async fn sufficient_index(&self, index: Index) -> Index {
        if let Some(sufficient) = self.fanout.sufficient_index(index) {
            return sufficient;
        }

        let mut newest = self.fanout.newest();
        let _ = timeout(APPLY_LIMIT, newest.wait_for(|newest| *newest >= index)).await;
        self.fanout.sufficient_index(index).unwrap_or(index)
    }
}
