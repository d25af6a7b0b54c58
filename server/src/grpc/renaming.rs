//! Renames the node of a host that has returned under another name, before its stream begins.
//!
//! The agent restores its registrations from its own node, and gets the definitions of no other node's checks. With access
//! control, this is also the only way to a new name: gossip proves nothing, but the stream's token does.

use std::time::Duration;

use lictor_acl::{Credential, Denial};
use lictor_gossip::{MemberStatus, tags};
use lictor_proto::internal::WatchRequest;
use lictor_registry::model::Key;
use tokio::time::timeout;
use tonic::Status;
use uuid::Uuid;

use super::Inner;
use crate::leader::reconcile;

/// Shorter than the watcher's time limit. Its next attempt continues with the remaining rows.
const LIMIT: Duration = Duration::from_secs(2);

impl Inner {
    /// Does nothing unless the catalog has the watcher's ID under another name, which `by` may write, too.
    pub(super) async fn complete_rename(&self, watcher: &WatchRequest, by: &Credential) -> Result<(), Status> {
        let (Some(pool), Ok(id)) = (&self.pool, Uuid::from_slice(&watcher.node_id)) else { return Ok(()) };
        let former = self.reader.load().node_by_id(id).map(|node| node.name.clone());
        let Some(former) = former.filter(|former| former.key() != Key::new(&watcher.node)) else { return Ok(()) };
        if self.reader.load().check_node_id(&watcher.node, Some(id)).is_err() {
            return Ok(());
        }

        let authority = &self.executor.authority;
        let not_yet = || Status::resource_exhausted(format!("node {former} is being renamed"));
        match authority.authorize_node(by, &former).await {
            Ok(()) => {}
            Err(Denial::Unknown(_)) => return Err(not_yet()),
            Err(Denial::NotFound | Denial::Missing { .. }) => return Ok(()),
        }

        let members = pool.members();
        let holder = members.iter().find(|member| member.status == MemberStatus::Alive && tags::id(member) == Some(id));
        if Key::new(&holder.ok_or_else(not_yet)?.name) != Key::new(&watcher.node) {
            // Two hosts have this ID.
            return Ok(());
        }

        let rename = async {
            self.reader.reach(self.backend.barrier().await.ok()?).await;
            while let Some(command) = reconcile::rename_step(&watcher.node, id, &self.reader.base()) {
                let written = self.backend.write(command, &authority.own_credential()).await.ok()?;
                written.outcome.is_done().then_some(())?;
            }
            Some(())
        };
        timeout(LIMIT, rename).await.ok().flatten().ok_or_else(not_yet)
    }
}
