//! Lets the node ask the servers or the primary datacenter for tokens that it does not have.

use std::sync::Arc;

use lictor_acl::Authority;
use lictor_backend::{Backend, tokens::ServerTokens};
use lictor_base::tasks::Tasks;
use lictor_registry::view::Reader;

/// Connects `authority` to `backend`, and starts the task that keeps such tokens up to date.
pub(super) fn start(authority: &Arc<Authority>, backend: Arc<dyn Backend>, reader: Reader, tasks: &Tasks) {
    authority.connect(Arc::new(ServerTokens { backend, reader }));
    let authority = authority.clone();
    tasks.spawn_loop("tokens of other nodes", async move { authority.refresh_tokens().await });
}
