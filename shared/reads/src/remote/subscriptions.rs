//! Keeps a service of another datacenter while a stream needs it, with the stream's token. If the service could never be read,
//! the copy in `cache.remote` stands in.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use lictor_acl::Credential;
use lictor_backend::BackendError;
use parking_lot::Mutex;

use crate::{CachedService, Known, LookupError, Question, Reads, RemoteService, Resolution};

/// The most services that all streams of a node follow.
pub const MAX_SUBSCRIBED_SERVICES: usize = 8192;

/// The services that are followed, each with the secret of a caller's token.
pub(crate) type Subscriptions = Mutex<HashMap<(RemoteService, String), Weak<CachedService>>>;

/// A service that is followed until all its subscriptions are dropped.
pub struct Subscription {
    reads: Arc<Reads>,
    service: Arc<CachedService>,
    token: Credential,
}

impl Reads {
    /// `None` if the node has reached [`MAX_SUBSCRIBED_SERVICES`].
    pub fn subscribe(self: &Arc<Self>, name: RemoteService, token: &Credential) -> Option<Subscription> {
        let subscription = |service| Subscription { reads: self.clone(), service, token: token.clone() };
        let key = (name.clone(), token.expose().to_owned());
        let mut services = self.subscriptions.lock();
        if let Some(service) = services.get(&key).and_then(Weak::upgrade) {
            return Some(subscription(service));
        }

        // Ended subscriptions are removed before the table would grow.
        if services.len() >= services.capacity().min(MAX_SUBSCRIBED_SERVICES) {
            services.retain(|_, service| service.strong_count() > 0);
        }
        if services.len() >= MAX_SUBSCRIBED_SERVICES {
            return None;
        }
        let service = Arc::new(self.keep(name, Some(token.clone())));
        services.insert(key, Arc::downgrade(&service));
        Some(subscription(service))
    }
}

impl Subscription {
    /// Grows whenever a result may have changed.
    pub fn version(&self) -> u64 {
        self.service.content.borrow().version
    }

    /// Returns when the version is higher than at this call.
    pub fn next(&self) -> impl Future<Output = ()> + use<> {
        let mut content = self.service.content.clone();
        content.mark_unchanged();
        async move {
            if content.changed().await.is_err() {
                // The node is stopping.
                std::future::pending::<()>().await;
            }
        }
    }

    /// The datacenter's reason, if it has refused the token in the last query.
    pub fn denial(&self) -> Option<String> {
        match &self.service.content.borrow().failure {
            Some(LookupError::Refused(403, reason)) => Some(reason.clone()),
            _ => None,
        }
    }

    /// Answers a question about the service.
    pub fn resolve(&self, question: &Question<'_>) -> Resolution {
        let RemoteService { datacenter, service } = &self.service.name;
        let content = self.service.content.borrow();
        let instances = match (&content.instances, &content.failure) {
            (Some(_), _) => self.service.unexpired(&content, false),
            (None, None) => None,
            (None, Some(error)) if !self.reads.may_have_instances(datacenter, error) => return Ok(Known::default()),
            (None, Some(_)) => {
                let caller = self.reads.authority.identify_locally(&self.token);
                let copy = self.reads.cached_service(datacenter, service).zip(caller);
                copy.and_then(|(copy, caller)| copy.read_with(&self.token, &caller.rights, true))
            }
        };
        Ok(instances.ok_or(BackendError::NoServers)?.select(question, None, None))
    }
}
