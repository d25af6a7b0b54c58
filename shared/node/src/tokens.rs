//! Loads the node's own tokens, and lets it ask the servers or the primary datacenter for unknown tokens.

use std::sync::Arc;

use lictor_acl::{
    Authority, OwnTokens,
    own_tokens::{self, TokensError},
};
use lictor_backend::{Backend, tokens::ServerTokens};
use lictor_base::tasks::Tasks;
use lictor_config::{Config, ConfigError};
use lictor_registry::view::Reader;
use lictor_sys::timed_files;

use crate::RoleError;

/// Connects `authority` to `backend`, and starts the task that keeps such tokens up to date.
pub(super) fn start(authority: &Arc<Authority>, backend: Arc<dyn Backend>, reader: Reader, tasks: &Tasks) {
    authority.connect(Arc::new(ServerTokens { backend, reader }));
    let authority = authority.clone();
    tasks.spawn_loop("tokens of other nodes", async move {
        tokio::join!(authority.refresh_tokens(), authority.announce_outages());
    });
}

/// The tokens that this node uses itself: those set at runtime, if they are stored, then those of the configuration.
pub(super) fn own_tokens(config: &Config) -> Result<OwnTokens, TokensError> {
    let stored_in = config.data_dir.as_deref().filter(|_| config.acl.keeps_tokens);
    own_tokens::load(&config.acl.tokens, stored_in)
}

/// As [`own_tokens()`], but fails if the data directory hangs.
pub(super) fn own_tokens_in_time(config: &Config) -> Result<OwnTokens, RoleError> {
    if let Some(data_dir) = config.data_dir.as_deref().filter(|_| config.acl.keeps_tokens) {
        timed_files::check_responds(data_dir)
            .map_err(|reason| ConfigError::Unreadable { path: data_dir.into(), reason })?;
    }
    Ok(own_tokens(config)?)
}
