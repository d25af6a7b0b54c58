//! Follows a service of another datacenter while a stream needs it. When the datacenter cannot be reached, its last
//! instances stay. Without any, this node's copy (`cache.remote`) stands in, or they remain unknown.

use std::{collections::HashMap, convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_backend::contact_of;
use lictor_consul_json::{remote, translate::translate};
use lictor_registry::{model::Index, state::Instance};
use parking_lot::Mutex;
use serde_json::value::RawValue;
use tokio::{sync::watch, time::sleep};
use tracing::debug;

use crate::{FollowError, Follower, LookupError, Pace, Reads, RemoteService};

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

impl SubscribedInstances {
    /// Until then, an empty list says nothing about the service.
    pub fn is_known(&self) -> bool {
        self.index > Index(0)
    }
}

/// The services that are followed, each with the secret of a caller's token.
pub(crate) type SubscribedServices = Mutex<HashMap<(RemoteService, String), watch::Sender<SubscribedInstances>>>;

impl Reads {
    /// Follows a service until the receiver is dropped. `None` if the node has reached [`MAX_SUBSCRIBED_SERVICES`].
    pub fn subscribe(
        self: &Arc<Self>,
        name: RemoteService,
        token: &Credential,
    ) -> Option<watch::Receiver<SubscribedInstances>> {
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
        let stopping = self.tasks.stopping();
        let reads = self.clone();
        self.tasks.spawn_short(async move {
            let unused = async {
                loop {
                    sender.closed().await;
                    let mut services = reads.subscribed_services.lock();
                    // Another stream may have come in the meantime.
                    if sender.receiver_count() == 0 {
                        return drop(services.remove(&key));
                    }
                }
            };
            tokio::select! {
                () = unused => {}
                () = stopping.cancelled() => {}
                never = reads.follow(&name, follower, &sender) => match never {},
            }
        });
        Some(receiver)
    }

    async fn follow(
        &self,
        name: &RemoteService,
        mut follower: Follower,
        sender: &watch::Sender<SubscribedInstances>,
    ) -> Infallible {
        let RemoteService { datacenter, service } = name;
        // Streams send only what differs.
        let publish = |instances| {
            sender.send_modify(|last| *last = SubscribedInstances { index: Index(last.index.0 + 1), instances });
        };
        loop {
            match follower.next().await {
                Ok(followed) if contact_of(&followed.headers).is_too_old(self.settings.max_stale) => {
                    // The return of a leader wakes no blocking query.
                    sleep(TOO_OLD_PAUSE).await;
                    follower.restart();
                }
                Ok(followed) => match instances(followed.body, self.settings.translates_wan) {
                    Ok(instances) => publish(instances),
                    Err(error) => debug!(service, datacenter, %error, "remote service cannot be decoded"),
                },
                Err(error) => {
                    debug!(service, datacenter, %error, "remote service cannot be read");
                    let is_known = sender.borrow().is_known();
                    if !is_known && let Some(instances) = self.instances_after(error, name, follower.token()).await {
                        publish(instances);
                    }
                }
            }
        }
    }

    /// What a subscriber gets if its service could never be read. `None`: the service may have instances.
    async fn instances_after(
        &self,
        error: FollowError,
        name: &RemoteService,
        token: &Credential,
    ) -> Option<Arc<[Instance]>> {
        let failure = match error {
            FollowError::Unavailable(error) => Some(LookupError::Unavailable(error)),
            FollowError::Refused { status, reason } => Some(LookupError::of_response(status, reason.as_bytes())),
            FollowError::TooLarge(_) | FollowError::NoIndex => None,
        };
        if failure.is_some_and(|error| !self.may_have_instances(&name.datacenter, &error)) {
            return Some(Arc::default());
        }

        let copy = self.cached_service(&name.datacenter, &name.service)?.read(token, true).await?;
        Some(copy.visible().map(|row| row.instance.clone()).collect())
    }
}

fn instances(body: Bytes, translates_wan: bool) -> serde_json::Result<Arc<[Instance]>> {
    let body = if translates_wan { translate(body) } else { body };
    serde_json::from_slice::<Vec<&RawValue>>(&body)?.into_iter().map(|row| remote::instance(row.get())).collect()
}
