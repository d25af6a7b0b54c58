//! The task that keeps a [`CachedService`] up to date, with blocking queries of `/v1/health/service/NAME`.

use std::{mem, sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential, Resource};
use lictor_backend::{Backend, BackendError};
use lictor_base::error_phrases::refuses_token;
use lictor_registry::model::Index;
use lictor_telemetry::metrics::STALE_COPIES;
use tokio::sync::{Notify, watch};

use super::{copies::Content, rows::RemoteInstances};
use crate::{
    CachedService, Followed, Follower, LookupError, Pace, Reads, RemoteService, Reply, Settings,
    copy_terms::{self, CopyTerms},
};

/// For the services in `cache.remote`, whose answers state their age.
const CONFIGURED: Pace = Pace {
    wait: Duration::from_secs(10),
    shortest_pause: Duration::from_millis(100),
    longest_pause: Duration::from_secs(5),
    max_bytes: 4 << 20,
};
/// For the services of streams, which may be thousands.
const SUBSCRIBED: Pace = Pace {
    wait: Duration::from_secs(60),
    shortest_pause: Duration::from_millis(20),
    longest_pause: Duration::from_secs(30),
    max_bytes: 16 << 20,
};
/// The pause after a response that is older than `discovery_max_stale`.
const TOO_OLD_PAUSE: Duration = Duration::from_secs(2);

struct Updater {
    name: RemoteService,
    content: watch::Sender<Content>,
    backend: Arc<dyn Backend>,
    authority: Arc<Authority>,
    translates_wan: bool,
    max_stale: Duration,
}

impl Reads {
    /// Keeps a service until the result is dropped: for the subscribers with this token, or else for all callers.
    pub(crate) fn keep(&self, name: RemoteService, token: Option<Credential>) -> CachedService {
        let Settings { translates_wan, max_stale, .. } = self.settings;
        let (content, receiver) = watch::channel(Content::default());
        let recheck = Arc::new(Notify::new());
        let authority = self.authority.clone();
        let kept =
            CachedService { name: name.clone(), content: receiver, recheck: recheck.clone(), authority, max_stale };

        let backend = self.remote_backend(Some((Resource::Service, &name.service)));
        let updater = Updater { name, content, backend, authority: self.authority.clone(), translates_wan, max_stale };
        let stopping = self.tasks.stopping();
        self.tasks.spawn_short(async move {
            let follow = async {
                match token {
                    Some(token) => updater.follow_for(token).await,
                    None => updater.follow_for_all(&recheck).await,
                }
            };
            tokio::select! {
                () = updater.content.closed() => {}
                () = stopping.cancelled() => {}
                never = follow => match never {},
            }
        });
        kept
    }
}

impl Updater {
    async fn follow_for(&self, token: Credential) -> ! {
        let RemoteService { datacenter, service } = &self.name;
        let mut follower = Follower::new(self.backend.clone(), self.name.fetch("", token), SUBSCRIBED);
        loop {
            let mut read = self.read(&mut follower).await;
            match &mut read {
                Ok(content) => content.instances.iter_mut().for_each(RemoteInstances::forget_texts),
                Err(error) => tracing::debug!(service, datacenter, %error, "remote service cannot be read"),
            }
            self.publish(read);
        }
    }

    async fn follow_for_all(&self, recheck: &Notify) -> ! {
        let RemoteService { datacenter, service } = &self.name;
        let mut follower = self.follower(self.authority.own().default.clone());
        let mut stale_gauge = None;
        let mut is_rechecking = false;
        let mut is_complete = true;
        loop {
            let read = tokio::select! {
                read = self.read_best(&mut follower) => read,
                () = recheck.notified(), if !is_rechecking => {
                    follower.restart();
                    is_rechecking = true;
                    continue;
                }
            };
            is_rechecking = false;

            match &read {
                Ok(content) => {
                    if stale_gauge.take().is_some() {
                        tracing::info!(datacenter, service, "copy of remote service up to date again");
                    }
                    let was_complete = mem::replace(&mut is_complete, content.is_complete);
                    if !content.is_complete && was_complete {
                        tracing::warn!(
                            datacenter,
                            service,
                            "no token of this agent sees all instances of remote service; \
                            its copy answers no other token"
                        );
                    }
                }
                Err(error) if stale_gauge.is_none() => {
                    stale_gauge = Some(STALE_COPIES.hold());
                    let reason = error.to_string();
                    tracing::warn!(datacenter, service, reason, "cannot update copy of remote service");
                }
                Err(_) => {}
            }
            self.publish(read);
        }
    }

    /// After a failure, the last instances stay.
    fn publish(&self, read: Result<Content, LookupError>) {
        self.content.send_modify(|content| {
            let version = content.version + 1;
            match read {
                Ok(read) => *content = read,
                Err(error) => content.failure = Some(error),
            }
            content.version = version;
        });
    }

    fn follower(&self, token: Credential) -> Follower {
        let first = self.name.fetch(&format!("&{}", copy_terms::PARAMETER), token);
        Follower::new(self.backend.clone(), first, CONFIGURED)
    }

    /// Reads the next change. If the token misses instances or is refused, tries this node's others, and continues with
    /// the best one.
    async fn read_best(&self, follower: &mut Follower) -> Result<Content, LookupError> {
        let own = self.authority.own();
        let mut tokens = vec![own.default.clone(), self.authority.dns_credential(), own.agent.or(&own.default)];
        tokens.dedup();
        let position = tokens.iter().position(|token| token == follower.token());
        let first = tokens.remove(position.unwrap_or_default());
        if position.is_none() {
            *follower = self.follower(first);
        }

        let mut best = self.read(follower).await;
        for token in tokens {
            let may_improve = best.as_ref().map_or_else(is_denial, |content| !content.is_complete);
            if !may_improve {
                break;
            }

            // Lookups by DNS are the most common use of incomplete instances.
            let is_preferred = best.is_err() || token == self.authority.dns_credential();
            let mut other = self.follower(token);
            match self.read(&mut other).await {
                Ok(content) if content.is_complete || is_preferred => {
                    best = Ok(content);
                    *follower = other;
                }
                _ => {}
            }
        }
        best
    }

    async fn read(&self, follower: &mut Follower) -> Result<Content, LookupError> {
        let Followed { headers, body, index, .. } = follower.next().await?;
        let mut reply = Reply { headers, body };
        let mut instances = RemoteInstances::decode(&reply, self.translates_wan)?;
        instances.index = Index(index.max(1));

        if instances.confirmed.contact.is_too_old(self.max_stale) {
            // The return of a leader wakes no blocking query.
            follower.restart_after(TOO_OLD_PAUSE);
            return Err(BackendError::NoLeader.into());
        }
        // The follower takes no rows that are older than the confirmed ones, so a server that was off does not age the copy.
        if let Some(former) = &self.content.borrow().instances {
            let age = &mut instances.confirmed.contact.age;
            *age = former.contact().age.min(*age);
        }

        let token = follower.token().clone();
        let (sees_all, allows) =
            CopyTerms::take(&mut reply.headers).map_or_default(|terms| (terms.sees_all, terms.allows));
        // Anonymous callers are not told about omitted rows.
        let is_filtered = token.is_none() || reply.headers.contains_key("x-consul-results-filtered-by-acls");
        Ok(Content {
            instances: Some(instances),
            token,
            is_complete: sees_all || !is_filtered,
            allows,
            ..Content::default()
        })
    }
}

fn is_denial(error: &LookupError) -> bool {
    matches!(error, LookupError::Refused(status, reason) if refuses_token(*status, reason))
}
