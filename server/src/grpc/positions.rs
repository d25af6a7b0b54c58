//! Answers no forwarded request from a state that is older than what its caller has seen.
//!
//! A caller names the position of its view, and the last change of access control that earlier responses have included. As for a
//! stream, a server that lacks one of them first catches up with its leader. If it still lacks it then, the position belongs to
//! another lineage. Without a leader it refuses, so that a server that the cluster has left behind undoes no revocation.
//!
//! Snapshots and the lists of servers and backups are not forwarded this way. An operator needs them from any server, and the
//! forwarding node has checked the token itself.

use lictor_backend::{forward::AskError, routes::Route};
use lictor_proto::{internal::FetchRequest, origin};
use lictor_registry::{
    lineage::{Continuity, Position},
    state::Topic,
    view::Contact,
};
use tonic::Request;

use super::Inner;

impl Inner {
    /// Whether this server's state decides the response. Positions mean nothing to a server that only passes a request on.
    pub(super) fn answers_from_state(&self, request: &FetchRequest) -> bool {
        let is_local = request.datacenter.is_empty() || request.datacenter.eq_ignore_ascii_case(&self.datacenter);
        is_local && !Route::of(&request.path_and_query).allows_older_server
    }

    /// Returns when this server has everything that the caller has seen.
    pub(super) async fn reach_caller(&self, request: &Request<FetchRequest>) -> Result<(), AskError> {
        let positions = [origin::position(request.metadata().as_ref()), request.get_ref().seen.map(Position::from)];
        let has_all = || positions.into_iter().flatten().all(|position| self.has_position(position));
        if has_all() {
            return Ok(());
        }

        // Its caller should not wait for a server that has long been cut off.
        if self.backend.contact().is_too_old(Contact::LAG_LIMIT) {
            return Err(AskError::Behind);
        }
        // The missing entries may have arrived although the leader has failed.
        if Box::pin(self.catch_up()).await || has_all() { Ok(()) } else { Err(AskError::Behind) }
    }

    fn has_position(&self, position: Position) -> bool {
        match self.reader.load().lineage().continuity(position) {
            Continuity::Continues | Continuity::Restored | Continuity::Unknown => true,
            Continuity::Ahead | Continuity::Diverged => false,
        }
    }

    /// The position of the last change of tokens, roles or policies. The state's own position would make callers refuse
    /// servers that lack only other writes.
    pub(super) fn access_position(&self) -> Position {
        let state = self.reader.load();
        // This node's pending changes can raise the index of a topic above that of the state.
        let index = state.index_of(&Topic::Access).min(state.index());
        let epoch = state.lineage().epochs.iter().rfind(|epoch| epoch.start <= index).map(|epoch| epoch.id);
        Position { epoch, index }
    }
}
