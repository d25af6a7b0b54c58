//! Follows a service of another datacenter while a stream needs it. When the datacenter cannot be reached, its last
//! instances stay.

use std::{collections::HashMap, convert::Infallible, sync::Arc, time::Duration};

use lictor_acl::Credential;
use lictor_consul_json::remote;
use lictor_registry::{model::Index, state::Instance};
use parking_lot::Mutex;
use serde_json::value::RawValue;
use tokio::{sync::watch, time::sleep};
use tracing::debug;

use crate::{Follower, Pace, Reads, RemoteService, consistency::contact_of};

const PACE: Pace = Pace {
    wait: Duration::from_secs(60),
    shortest_pause: Duration::from_millis(20),
    longest_pause: Duration::from_secs(30),
    max_bytes: 16 << 20,
};
/// The pause after a response that is older than `discovery_max_stale`.
const TOO_OLD_PAUSE: Duration = Duration::from_secs(2);
/// The most services that all streams of a node follow.
pub const MAX_SUBSCRIBED_SERVICES: usize = 8192;

/// The instances of a remote service.
#[derive(Clone, Debug, Default)]
pub struct SubscribedInstances {
    /// Grows with each response; 0: not known yet.
    pub index: Index,
    /// Those that the subscriber's token may see.
    pub instances: Arc<[Instance]>,
}

/// The services that are followed, each with the secret of a caller's token.
pub(crate) type SubscribedServices = Arc<Mutex<HashMap<(RemoteService, String), watch::Sender<SubscribedInstances>>>>;

impl Reads {
    /// Follows a service until the receiver is dropped. `None` if the node has reached [`MAX_SUBSCRIBED_SERVICES`].
    pub fn subscribe(&self, name: RemoteService, token: &Credential) -> Option<watch::Receiver<SubscribedInstances>> {
        let key = (name.clone(), token.expose().to_owned());
        let mut services = self.subscribed_services.lock();
        if let Some(sender) = services.get(&key) {
            return Some(sender.subscribe());
        }
        if services.len() >= MAX_SUBSCRIBED_SERVICES {
            return None;
        }

        let (sender, receiver) = watch::channel(SubscribedInstances::default());
        services.insert(key.clone(), sender.clone());

        let follower = Follower::new(self.remote_backend(), name.fetch("", token.clone()), PACE);
        let max_stale = self.settings.max_stale;
        let stopping = self.tasks.stopping();
        let services = self.subscribed_services.clone();
        self.tasks.spawn_short(async move {
            let unused = async {
                loop {
                    sender.closed().await;
                    let mut services = services.lock();
                    // Another stream may have come in the meantime.
                    if sender.receiver_count() == 0 {
                        return drop(services.remove(&key));
                    }
                }
            };
            tokio::select! {
                () = unused => {}
                () = stopping.cancelled() => {}
                never = follow(&name, follower, max_stale, &sender) => match never {},
            }
        });
        Some(receiver)
    }
}

async fn follow(
    name: &RemoteService,
    mut follower: Follower,
    max_stale: Duration,
    sender: &watch::Sender<SubscribedInstances>,
) -> Infallible {
    let RemoteService { datacenter, service } = name;
    loop {
        let followed = follower.next().await;
        if followed.as_ref().is_ok_and(|followed| contact_of(&followed.headers).is_too_old(max_stale)) {
            // The return of a leader wakes no blocking query.
            sleep(TOO_OLD_PAUSE).await;
            follower.restart();
            continue;
        }
        match followed.map(|followed| instances(&followed.body)) {
            // Streams send only what differs.
            Ok(Ok(instances)) => {
                sender.send_modify(|last| *last = SubscribedInstances { index: Index(last.index.0 + 1), instances })
            }
            Ok(Err(error)) => debug!(service, datacenter, %error, "remote service cannot be decoded"),
            Err(error) => debug!(service, datacenter, %error, "remote service cannot be read"),
        }
    }
}

fn instances(body: &[u8]) -> serde_json::Result<Arc<[Instance]>> {
    serde_json::from_slice::<Vec<&RawValue>>(body)?.into_iter().map(|row| remote::instance(row.get())).collect()
}
