//! Selects the instances that an application wants, and watches them.

use std::sync::Arc;

use lictor_proto::v1::{Wanted, WatchServiceRequest, WatchServiceResponse};

use crate::{
    Client, Endpoints,
    assembly::{SetChange, SetError},
    follow::{Opened, Subject},
    instance_set::Set,
};

/// A service and the conditions for its instances. By default, all instances that are not critical.
#[derive(Clone, Debug)]
pub struct Service {
    request: WatchServiceRequest,
}

impl Service {
    /// The instances of the service with this name (case-insensitive) that are not critical.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let request =
            WatchServiceRequest { service: name.to_owned(), wanted: Wanted::Healthy.into(), ..Default::default() };
        Self { request }
    }

    /// The instances that the prepared query with this name or ID selects, also after a failover to another datacenter.
    ///
    /// The query has its own conditions, so the agent refuses [`tagged`](Self::tagged), [`filtered`](Self::filtered) and
    /// [`in_any_health`](Self::in_any_health).
    #[must_use]
    pub fn from_query(query: &str) -> Self {
        let request =
            WatchServiceRequest { query: query.to_owned(), wanted: Wanted::Healthy.into(), ..Default::default() };
        Self { request }
    }

    /// The instances in this datacenter, instead of those in the agent's own.
    #[must_use]
    pub fn in_datacenter(mut self, datacenter: &str) -> Self {
        datacenter.clone_into(&mut self.request.datacenter);
        self
    }

    /// Only instances whose checks are all passing.
    #[must_use]
    pub fn passing(mut self) -> Self {
        self.request.wanted = Wanted::Passing.into();
        self
    }

    /// Includes critical instances.
    #[must_use]
    pub fn in_any_health(mut self) -> Self {
        self.request.wanted = Wanted::All.into();
        self
    }

    /// Only instances with this tag (case-insensitive). Can be called repeatedly; an instance must have all the tags.
    #[must_use]
    pub fn tagged(mut self, tag: &str) -> Self {
        self.request.tags.push(tag.to_owned());
        self
    }

    /// Only instances that match this filter expression, for example `Service.Meta.version == "2"`.
    #[must_use]
    pub fn filtered(mut self, expression: &str) -> Self {
        expression.clone_into(&mut self.request.filter);
        self
    }

    /// The name of the service, or of the prepared query.
    #[must_use]
    pub fn name(&self) -> &str {
        if self.request.query.is_empty() { &self.request.service } else { &self.request.query }
    }
}

pub(crate) struct ServiceWatch {
    service: Service,
    set: Set,
}

impl ServiceWatch {
    pub(crate) fn new(service: Service) -> Self {
        Self { service, set: Set::default() }
    }
}

impl Subject for ServiceWatch {
    type Message = WatchServiceResponse;
    type Published = Endpoints;

    const PERMISSIONS: &'static str = "service:read and node:read";

    fn name(&self) -> &str {
        self.service.name()
    }

    async fn open(&mut self, mut client: Client) -> Opened<Self::Message> {
        self.set.begin();
        client.watch_service(WatchServiceRequest { resume: self.set.position(), ..self.service.request.clone() }).await
    }

    fn take(&mut self, message: Self::Message) -> Result<SetChange, SetError> {
        self.set.take(message)
    }

    fn publish(&self, published: &mut Endpoints, change: SetChange) {
        published.index = self.set.position().map_or(0, |position| position.index);
        if change == SetChange::Changed {
            published.instances = self.set.instances().map(|(_, instance)| Arc::clone(instance)).collect();
            published.state = self.set.state().into();
        }
    }

    fn trouble(published: &mut Endpoints) -> &mut Option<String> {
        &mut published.trouble
    }
}
