//! Follows what a proxy needs and the view may lack: its leaf, and the instances of its upstreams. A failure yields nothing, so the proxy
//! keeps what it has.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{
    StreamExt,
    future::{BoxFuture, FutureExt},
    stream::{self, BoxStream, SelectAll},
};
use lictor_local_mesh::{Leaf, LeafError, Leaves, Patience, plan::UpstreamName};
use lictor_net::limits::Claimant;
use lictor_reads::{Caller, Known, Missing, Question, Reads, Unresolved};
use lictor_usage::Interface;
use tokio::time::sleep;

use super::config::Setup;
use crate::{
    repeated_lookup::{self, Answer},
    stream::Authorization,
    xds::{connection::Connection, endpoints::has_valid_address, request::Variant},
};

/// The time between two requests for a leaf that fail.
const LEAF_PAUSE: Duration = Duration::from_secs(1);
/// The shortest time between two lookups of an upstream.
const PACE: Duration = Duration::from_millis(5);

pub(super) enum Input {
    Leaf(Arc<Leaf>),
    Upstream(UpstreamName, Box<Known>),
    /// The servers sign no leaf for the token.
    Denied(String),
}

#[derive(Default)]
pub(super) struct Inputs {
    pub streams: SelectAll<BoxStream<'static, Input>>,
    /// The service and its upstreams.
    followed: (String, BTreeSet<UpstreamName>),
}

impl Inputs {
    pub fn follow<V: Variant>(&mut self, setup: &Setup, connection: &Connection<V>, leaves: &Arc<Leaves>) {
        let wanted = (setup.service.clone(), setup.upstreams().map(|port| port.name.clone()).collect());
        if self.followed == wanted {
            return;
        }
        let asker = Asker {
            reads: connection.service.registry.reads().clone(),
            authorization: connection.authorization.clone(),
            claimant: connection.claimant,
        };
        self.streams = wanted.1.iter().map(|name| asker.clone().instances(name.clone())).collect();
        self.streams.push(asker.leaves(leaves.clone(), wanted.0.clone()));
        self.followed = wanted;
    }
}

#[derive(Clone)]
struct Asker {
    reads: Arc<Reads>,
    authorization: Authorization,
    claimant: Claimant,
}

impl Asker {
    fn leaves(self, leaves: Arc<Leaves>, service: String) -> BoxStream<'static, Input> {
        repeat((self, leaves, service), |(asker, leaves, service)| {
            Box::pin(async move {
                let caller = Caller { token: &asker.authorization.token, claimant: asker.claimant };
                match leaves.get(service, caller, Patience::Long).await {
                    Ok(leaf) => {
                        let outdated = leaves.outdated(&leaf).boxed();
                        (Some(Input::Leaf(leaf)), outdated)
                    }
                    Err(LeafError::Denied(reason)) => (Some(Input::Denied(reason)), sleep(LEAF_PAUSE).boxed()),
                    Err(LeafError::Invalid(_) | LeafError::Unavailable(_)) => (None, sleep(LEAF_PAUSE).boxed()),
                }
            })
        })
    }

    fn instances(self, name: UpstreamName) -> BoxStream<'static, Input> {
        let is_local = self.reads.is_local(&name.datacenter);
        let question = Question {
            datacenter: (!is_local).then(|| name.datacenter.as_str().into()),
            wants_proxies: true,
            has_policies: false,
            has_valid_address,
            ..if name.is_query { Question::query(name.name.as_str()) } else { Question::service(name.name.as_str()) }
        };
        let token = self.authorization.authority.accessor(&self.authorization.token);
        let consumer = (is_local && !name.is_query).then(|| self.reads.usage.watch(&name.name, Interface::Xds, token));

        repeat((self, name, question, consumer), |(asker, name, question, _)| {
            Box::pin(async move {
                let Answer { resolution, outdated, .. } =
                    repeated_lookup::ask(&asker.reads, question, &asker.authorization, asker.claimant).await;
                let known = match resolution {
                    Ok(known) if known.missing != Some(Missing::Datacenter) => Some(known),
                    Err(Unresolved::Denied(denial)) if !matches!(denial, lictor_acl::Denial::Unknown(_)) => {
                        Some(Known::default())
                    }
                    Ok(_) | Err(_) => None,
                };
                let outdated = outdated.then(|()| sleep(PACE)).boxed();
                (known.map(|known| Input::Upstream(name.clone(), Box::new(known))), outdated)
            })
        })
    }
}

/// An input if there is one, and the wait until the next attempt.
type Attempt = (Option<Input>, BoxFuture<'static, ()>);

fn repeat<T: Send + Sync + 'static>(
    context: T,
    attempt: fn(&T) -> BoxFuture<'_, Attempt>,
) -> BoxStream<'static, Input> {
    let next = move |(context, mut wait): (T, BoxFuture<'static, ()>)| async move {
        loop {
            wait.await;
            let input;
            (input, wait) = attempt(&context).await;
            if let Some(input) = input {
                return Some((input, (context, wait)));
            }
        }
    };
    stream::unfold((context, std::future::ready(()).boxed()), next).boxed()
}
