//! Keeps the issued `retry_join` equal to the present servers, so that the next start finds them after all have been replaced.

use std::{future::pending, net::SocketAddr, sync::Arc, time::Duration};

use lictor_backend::Backend;
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use serde_json::Value;
use tokio::{sync::watch, time::sleep};

const KEY: &str = "retry_join";
/// The time between two looks for a leader.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct JoinTargets {
    pub pool: Pool,
    pub backend: Arc<dyn Backend>,
    /// Changes with the servers that are alive.
    pub servers: watch::Receiver<Vec<SocketAddr>>,
}

impl JoinTargets {
    /// Returns the settings with the present servers, as soon as these differ. Without settings, it never returns.
    pub async fn corrected(&mut self, settings: Option<&Value>) -> Value {
        let Some(settings) = settings else { return pending().await };
        loop {
            // Without a leader, this node may know only a part of its cluster, or another one.
            while !self.backend.contact().known_leader {
                sleep(PAUSE).await;
            }
            self.servers.mark_unchanged();
            let is_present = |member: &&Member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed);
            let members = self.pool.members();
            let servers = members.iter().filter(is_present).filter(|member| tags::is_server(member));
            let addresses: Vec<String> = servers.map(|member| member.address.to_string()).collect();
            if !addresses.is_empty() && settings[KEY] != Value::from(addresses.clone()) {
                let mut corrected = settings.clone();
                corrected[KEY] = addresses.into();
                return corrected;
            }
            if self.servers.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}
