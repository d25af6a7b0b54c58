//! Feeds load balancers with the instances of a service.

use std::{
    collections::{BTreeMap, VecDeque},
    net::Ipv6Addr,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt, Stream, future::BoxFuture};
use lictor_proto::v1::Instance;
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint, channel::Change as ChannelChange};
use tower::discover::Change;
use tracing::warn;

use crate::{Endpoints, InstanceKey, resets::with_reset_limits};

/// The length of the queue to the balancer. Further changes stay in the watch channel, merged into one.
const QUEUED_CHANGES: usize = 64;

/// A channel to all instances. Each call goes to the less busy of two random ones. While there is no instance,
/// calls wait for one, so give them a timeout. The channel follows the instances while it or a clone exists.
///
/// Connections use the instance's address and port, without TLS. Weights are ignored.
#[must_use]
pub fn balanced(endpoints: watch::Receiver<Endpoints>) -> Channel {
    let (channel, changes) = Channel::balance_channel(QUEUED_CHANGES);
    let mut tracker = ChangeTracker::new(endpoints);
    tokio::spawn(async move {
        loop {
            let change = tokio::select! {
                () = changes.closed() => return,
                change = tracker.next() => change,
            };
            let change = match change {
                Some(Change::Insert(key, endpoint)) => ChannelChange::Insert(key, endpoint),
                Some(Change::Remove(key)) => ChannelChange::Remove(key),
                // The watch has ended. The last instances remain.
                None => return,
            };
            if changes.send(change).await.is_err() {
                return;
            }
        }
    });
    channel
}

/// The instances as a stream of changes for tower's balancers (`tower::discover::Discover`).
/// Each instance has a channel that connects on first use.
#[must_use]
pub fn discover(endpoints: watch::Receiver<Endpoints>) -> Discover {
    Discover { next: next(ChangeTracker::new(endpoints)) }
}

/// The stream returned by [`discover`]. Ends when the watch ends.
pub struct Discover {
    next: BoxFuture<'static, (Option<Change<InstanceKey, Endpoint>>, ChangeTracker)>,
}

fn next(mut tracker: ChangeTracker) -> BoxFuture<'static, (Option<Change<InstanceKey, Endpoint>>, ChangeTracker)> {
    async move { (tracker.next().await, tracker) }.boxed()
}

impl Stream for Discover {
    type Item = Result<Change<InstanceKey, Channel>, !>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let (change, tracker) = ready!(self.next.as_mut().poll(context));
        self.next = next(tracker);
        Poll::Ready(change.map(|change| {
            Ok(match change {
                Change::Insert(key, endpoint) => Change::Insert(key, endpoint.connect_lazy()),
                Change::Remove(key) => Change::Remove(key),
            })
        }))
    }
}

/// Computes the changes between successive sets.
struct ChangeTracker {
    endpoints: watch::Receiver<Endpoints>,
    /// The addresses that the balancer has received.
    reported: BTreeMap<InstanceKey, String>,
    waiting: VecDeque<Change<InstanceKey, Endpoint>>,
}

impl ChangeTracker {
    fn new(mut endpoints: watch::Receiver<Endpoints>) -> Self {
        endpoints.mark_changed();
        Self { endpoints, reported: BTreeMap::new(), waiting: VecDeque::new() }
    }

    /// The next change, or `None` after the watch has ended.
    async fn next(&mut self) -> Option<Change<InstanceKey, Endpoint>> {
        loop {
            if let Some(change) = self.waiting.pop_front() {
                return Some(change);
            }
            self.endpoints.changed().await.ok()?;
            self.compare();
        }
    }

    fn compare(&mut self) {
        let present: BTreeMap<InstanceKey, String> = {
            let endpoints = self.endpoints.borrow_and_update();
            endpoints.instances.iter().map(|instance| (InstanceKey::of(instance), address(instance))).collect()
        };
        for key in self.reported.keys().filter(|key| !present.contains_key(key)) {
            self.waiting.push_back(Change::Remove(key.clone()));
        }
        for (key, address) in present.iter().filter(|(key, address)| self.reported.get(key) != Some(address)) {
            match Endpoint::from_shared(address.clone()).map(with_reset_limits) {
                Ok(endpoint) => self.waiting.push_back(Change::Insert(key.clone(), endpoint)),
                Err(_) => {
                    warn!(
                        address,
                        instance = key.instance,
                        node = key.node,
                        "instance without a usable address skipped"
                    );
                    if self.reported.contains_key(key) {
                        self.waiting.push_back(Change::Remove(key.clone()));
                    }
                }
            }
        }
        self.reported = present;
    }
}

fn address(instance: &Instance) -> String {
    let host = &instance.address;
    let port = instance.port;
    if host.parse::<Ipv6Addr>().is_ok() { format!("http://[{host}]:{port}") } else { format!("http://{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::StreamExt;
    use lictor_proto::v1::InstanceId;

    use super::*;

    fn instance(id: &str, address: &str) -> Arc<Instance> {
        let id = InstanceId { node: "n".into(), instance: id.into() };
        Arc::new(Instance { id: Some(id), address: address.into(), port: 80, ..Instance::default() })
    }

    fn endpoints(instances: &[(&str, &str)]) -> Endpoints {
        let instances = instances.iter().map(|(id, address)| instance(id, address)).collect();
        Endpoints { instances, ..Endpoints::default() }
    }

    #[test]
    fn addresses_of_every_kind_can_be_connected_to() {
        for (host, expected) in [("10.0.0.1", "http://10.0.0.1:80"), ("::1", "http://[::1]:80"), ("h", "http://h:80")] {
            assert_eq!(address(&instance("a", host)), expected);
        }
    }

    #[tokio::test]
    async fn each_change_of_the_set_is_a_change_for_the_balancer() {
        let (sender, receiver) = watch::channel(endpoints(&[("a", "10.0.0.1"), ("b", "10.0.0.2")]));
        let mut changes = discover(receiver);
        let mut reported = async |count: usize| {
            let mut reported = Vec::new();
            for _ in 0..count {
                match changes.next().await.unwrap().unwrap() {
                    Change::Insert(key, _) => reported.push(format!("+{}", key.instance)),
                    Change::Remove(key) => reported.push(format!("-{}", key.instance)),
                }
            }
            reported
        };
        assert_eq!(reported(2).await, ["+a", "+b"]);
        sender.send_replace(endpoints(&[("b", "10.0.0.3"), ("c", "10.0.0.4")]));
        assert_eq!(reported(3).await, ["-a", "+b", "+c"]);
        sender.send_replace(endpoints(&[("b", "no host"), ("c", "10.0.0.4")]));
        assert_eq!(reported(1).await, ["-b"]);
        drop(sender);
        assert!(changes.next().await.is_none());
    }
}
