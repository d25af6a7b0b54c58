//! Applies the servers' settings of access control, and keeps a sidecar useful if they refuse its stream.
//!
//! Only a token that can write the node gets the stream. Without one, the view is *withheld*: the sidecar keeps
//! nothing, and passes every question to the servers with the caller's token. A host whose token was deleted is locked
//! out instead. It keeps answering from its last copy, which ages as if there were no servers.

use std::{net::SocketAddr, time::Duration};

use lictor_acl::{Authority, ServerSettings};
use lictor_backend::forward::DenialCause;
use lictor_registry::model::Index;
use tokio::time::{sleep, timeout};
use tracing::{error, warn};

use crate::stream::StreamTask;

/// The time between two requests for the stream. The servers' answers replace its heartbeats.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Applies the servers' settings, and warns if this node's own differ.
pub(crate) fn follow_settings(authority: &Authority, servers: ServerSettings) {
    let settings = authority.follow(servers).join(", ");
    if !settings.is_empty() {
        warn!(settings, "access control settings differ from the servers'; the stricter ones apply");
    }
}

impl StreamTask {
    /// Handles the refusal of the stream for lack of a permission. Returns whether to ask the same server again.
    pub(super) async fn wait_after_refusal(
        &mut self,
        server: SocketAddr,
        cause: DenialCause,
        reason: &str,
        is_repeated: bool,
    ) -> bool {
        if self.last_refusal.replace(reason.to_owned()).is_none_or(|last| last != reason) {
            error!(%server, reason, "server rejects this node");
        }

        // This request needs no permission, and returns the leader and the servers' settings.
        let address = server.to_string();
        let Ok(Ok(mut heartbeat)) = timeout(self.settings.open_limit, self.client.describe(&address)).await else {
            return false;
        };
        if let Some(access) = heartbeat.access.take() {
            follow_settings(&self.authority, access.into());
        }

        let is_locked_out = cause == DenialCause::UnknownToken && self.decoder.index() > Index(0);
        if is_locked_out && !self.decoder.writer.reader().is_withheld() {
            return false;
        }

        if !is_repeated {
            // The refusal may have concerned a connection with an expired certificate, which has been renewed since.
            return true;
        }

        self.decoder.writer.set_withheld(true);
        self.contact.record(heartbeat);
        sleep(RETRY_PAUSE).await;
        true
    }
}
