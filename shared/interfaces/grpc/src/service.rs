//! The methods of `lictor.v1.Registry`. Each validates its request, checks the limits, and
//! starts a watch or returns an answer.

use std::sync::Arc;

use lictor_acl::{AuthenticatedCaller, Credential, Denial, Level, Resource};
use lictor_base::{blocked_endpoints::Data, tasks::Tasks, tenancy};
use lictor_net::limits::{Capacity, Claimant, Lease};
use lictor_proto::{
    connection::ConnectInfo,
    metering::{self, Meter},
    v1::{
        self, ResolveRequest, ResolveResponse, WatchKeysRequest, WatchKeysResponse, WatchNodeRequest,
        WatchNodeResponse, WatchServiceRequest, WatchServiceResponse, WatchServicesRequest, WatchServicesResponse,
        registry_server::Registry,
    },
};
use lictor_reads::{
    Confirmed, Filter, Known, MAX_SUBSCRIBED_SERVICES, Question, Reads, RemoteService, Target, Unresolved, ViewFault,
};
use lictor_registry::{
    model::Key,
    state::{Instance, Topic},
};
use lictor_telemetry::metrics::{ExceededLimit, GRPC_WATCHING_CLIENTS};
use lictor_usage::{Interface, Watching};
use prost::Message;
use rand::seq::SliceRandom;
use smol_str::SmolStr;
use tonic::{Request, Response, Status};
use tracing::debug_span;

use crate::{
    feed::{Feed, Feeds},
    key_guard::KeyGuard,
    key_watch::{self, KeyWatch},
    lookup_watch::Lookup,
    outbox::Outbox,
    queue::Events,
    selection::{
        InstanceRequest, MAX_RESOLVED, MODE, NamesSelection, NodeSelection, Selection, ServiceSelection, name,
        refusal_of,
    },
    stream::{self, Authorization, WatchParameters, spawn_stream},
    subject::{NamesSubject, NodeSubject, ServiceSubject, Subject},
};

const TOKEN: &str = "x-consul-token";
const AUTHORIZATION: &str = "authorization";
/// The most watches of an agent.
pub const MAX_STREAMS: usize = 4096;
/// The size limit of a `Resolve` response, in bytes. Only a single instance may exceed it.
const MAX_RESOLVED_BYTES: usize = 1 << 20;

/// The permits of a watch, released on drop.
pub struct StreamPermits {
    _lease: Lease,
    /// Counts it as a consumer of its service.
    _watching: Watching,
    /// Counts its messages.
    pub(crate) meter: Meter,
}

/// Implements the public service.
#[derive(Clone)]
pub struct RegistryService {
    inner: Arc<Inner>,
    key_guard: Arc<KeyGuard>,
}

struct Inner {
    reads: Arc<Reads>,
    tasks: Tasks,
    streams: Capacity,
    services: Feeds<ServiceSubject>,
    nodes: Feeds<NodeSubject>,
    names: Feeds<NamesSubject>,
}

impl RegistryService {
    /// Creates the service of a node.
    pub fn new(reads: &Arc<Reads>, streams_per_client: usize, tasks: &Tasks) -> Self {
        let per_client = streams_per_client.min(MAX_STREAMS);
        // A client gets its configured limit, although it must leave a quarter to others.
        let total = MAX_STREAMS.max(per_client + per_client / 3);
        let inner = Inner {
            reads: reads.clone(),
            tasks: tasks.clone(),
            streams: Capacity::measured(ExceededLimit::GrpcStreams, total, per_client, &GRPC_WATCHING_CLIENTS),
            services: Feeds::default(),
            nodes: Feeds::default(),
            names: Feeds::default(),
        };
        Self { inner: Arc::new(inner), key_guard: Arc::default() }
    }

    /// The same service, for one port.
    pub(crate) fn guarded_by(&self, key_guard: KeyGuard) -> Self {
        Self { inner: self.inner.clone(), key_guard: Arc::new(key_guard) }
    }

    pub(crate) fn key_guard(&self) -> &KeyGuard {
        &self.key_guard
    }

    /// Fails if HTTP blocks a path to the selected instances.
    fn check_lookup(&self, selection: &ServiceSelection) -> Result<(), Status> {
        match &selection.question.target {
            Target::Service(name) => self.key_guard.check_data(Data::Service(name)),
            Target::Query(name) => {
                self.key_guard.check_data(Data::Query(name))?;
                // Only another datacenter knows the service of its query.
                let service = self.inner.consumed_service(selection);
                self.key_guard.check_data(if service.is_empty() { Data::Services } else { Data::Service(&service) })
            }
        }
    }

    /// Admits a caller to a stream.
    pub(crate) async fn admit(&self, request: &Request<()>) -> Result<(Authorization, StreamPermits), Status> {
        let caller = self.inner.caller(request).await?;
        let stream_permits = self.inner.stream_permits(&caller, Watching::default())?;
        Ok((caller.authorization(&self.inner.reads), stream_permits))
    }

    /// The permissions of a token.
    pub(crate) async fn authorization(&self, token: Credential, claimant: Claimant) -> Result<Authorization, Status> {
        let authority = &self.inner.reads.authority;
        let caller = authority.identify_for(&token, claimant).await.map_err(denied)?;
        Ok(Authorization::new(authority, token, &caller))
    }

    pub(crate) fn reads(&self) -> &Arc<Reads> {
        &self.inner.reads
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.inner.tasks
    }

    /// The number of watches.
    pub fn streams(&self) -> usize {
        self.inner.streams.used()
    }
}

/// The caller's identity, from `x-consul-token` or a bearer token. Without either, the node's default token applies.
struct Caller {
    client: Claimant,
    meter: Meter,
    token: Credential,
    identity: Arc<AuthenticatedCaller>,
}

impl Caller {
    /// Validates a request. Another datacenter and a prepared query apply the permissions to their instances.
    fn selection(&self, request: InstanceRequest, reads: &Reads) -> Result<ServiceSelection, Status> {
        let service = request.service.clone();
        let selection = ServiceSelection::new(request, reads)?;
        if selection.local_service().is_some() {
            self.identity.rights.require(Resource::Service, Level::Read, &service).map_err(denied)?;
        }
        Ok(selection)
    }

    fn authorization(&self, reads: &Reads) -> Authorization {
        Authorization::new(&reads.authority, self.token.clone(), &self.identity)
    }
}

impl Inner {
    async fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        if let Err(fault @ ViewFault::Withheld) = self.reads.check_view(&self.reads.reader.load(), MODE) {
            return Err(Status::unavailable(fault.to_string()));
        }

        let text = |name| request.metadata().get(name).and_then(|value| value.to_str().ok());
        for (name, value) in
            request.metadata().as_ref().iter().filter(|(name, _)| tenancy::HEADERS.contains(&name.as_str()))
        {
            tenancy::require_default_or_all(name.as_str(), &String::from_utf8_lossy(value.as_bytes()))
                .map_err(other_tenant)?;
        }
        let bearer = || {
            let (scheme, token) = text(AUTHORIZATION)?.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
        };
        let sent = Credential::new(text(TOKEN).or_else(bearer).unwrap_or_default());
        let token = sent.or(&self.reads.authority.own().default);

        let client = ConnectInfo::claimant(request.extensions());
        let identity = self.reads.authority.identify_for(&token, client).await.map_err(denied)?;
        Ok(Caller { client, meter: Meter::of(request.extensions()), token, identity })
    }

    fn refuse_other_datacenter(&self, requested: &str) -> Result<(), Status> {
        if self.reads.is_local(requested) {
            return Ok(());
        }
        let ours = &self.reads.settings.datacenter;
        let requested: String = requested.chars().take(64).collect();
        Err(Status::failed_precondition(format!(
            "datacenter: this agent serves {ours:?}, not {requested:?} (use an agent in that datacenter)"
        )))
    }

    fn stream_permits(&self, caller: &Caller, watching: Watching) -> Result<StreamPermits, Status> {
        let lease = self.streams.take(caller.client, 1).map_err(metering::refusal)?;
        Ok(StreamPermits { _lease: lease, _watching: watching, meter: caller.meter.clone() })
    }

    fn watch<S: Selection>(
        &self,
        selection: S,
        feed: Arc<Feed<S::Subject>>,
        resume: Option<v1::Position>,
        caller: &Caller,
    ) -> Result<Response<Events<S::Response>>, Status> {
        let watching = match feed.subject.topic() {
            Topic::Service(name) => self.reads.usage.watch(name.as_str(), Interface::Grpc, caller.identity.accessor),
            _ => Watching::default(),
        };

        let stream_permits = self.stream_permits(caller, watching)?;
        let authorization = caller.authorization(&self.reads);
        let parameters =
            WatchParameters { selection, feed, resume, reads: self.reads.clone(), authorization, stream_permits };
        Ok(Response::new(stream::start(parameters, &self.tasks)))
    }

    /// Watches a service of another datacenter, or a prepared query.
    fn watch_lookup(
        &self,
        selection: ServiceSelection,
        resume: Option<v1::Position>,
        caller: &Caller,
    ) -> Result<Response<Events<WatchServiceResponse>>, Status> {
        let service = self.consumed_service(&selection);
        let watching = self.reads.usage.watch(&service, Interface::Grpc, caller.identity.accessor);
        let stream_permits = self.stream_permits(caller, watching)?;

        let subscription = match (&selection.question.target, &selection.question.datacenter) {
            (Target::Service(service), Some(datacenter)) => {
                let service = RemoteService { datacenter: datacenter.to_string(), service: service.to_string() };
                let subscription = self.reads.subscribe(service, &caller.token).ok_or_else(|| {
                    Status::resource_exhausted(format!(
                        "this agent follows {MAX_SUBSCRIBED_SERVICES} services of other datacenters (try again later)"
                    ))
                })?;
                Some(subscription)
            }
            _ => None,
        };

        let span = debug_span!("application watch", target = ?selection.question.target);
        let claimant = caller.client;
        let authorization = caller.authorization(&self.reads);
        let lookup = Lookup { reads: self.reads.clone(), selection, authorization, claimant, subscription };
        let watch = move |sender| lookup.watch(Outbox::new(sender, resume));
        Ok(Response::new(spawn_stream(&self.tasks, span, stream_permits, watch)))
    }

    /// The service whose usage a lookup counts for. Empty if it is none of this datacenter.
    fn consumed_service(&self, selection: &ServiceSelection) -> SmolStr {
        match &selection.question.target {
            _ if selection.question.datacenter.is_some() => SmolStr::default(),
            Target::Service(name) => name.clone(),
            Target::Query(name) => match self.reads.reader.load().find_query(name) {
                Ok(Some(query)) => query.service.service.clone(),
                Ok(None) | Err(_) => SmolStr::default(),
            },
        }
    }

    async fn resolve(&self, selection: &ServiceSelection, caller: &Caller) -> Result<Known, Unresolved> {
        // Waits for the first state, if it is on its way.
        self.reads.ensure(MODE).await?;
        let passes = |instance: &Instance| selection.passes_filter(instance);
        let question = Question { filter: Some(Filter(&passes)), ..selection.question.clone() };
        self.reads.resolve(&question, lictor_reads::Caller { token: &caller.token, claimant: caller.client }).await
    }

    fn response(&self, selection: &ServiceSelection, known: &Known, limit: u32) -> ResolveResponse {
        let mut selected: Vec<&Instance> = known.served().map(|candidate| &*candidate.instance).collect();
        // A prepared query has its own order.
        if let Target::Service(_) = selection.question.target {
            selected.shuffle(&mut rand::rng());
        }

        let limit = usize::try_from(limit).ok().filter(|limit| (1..MAX_RESOLVED).contains(limit));
        let mut bytes = 0;
        let sent = selected.iter().take(limit.unwrap_or(MAX_RESOLVED)).map(|instance| v1::Instance::from(*instance));
        let instances = sent.take_while(|instance| {
            let is_first = bytes == 0;
            bytes += instance.encoded_len();
            is_first || bytes <= MAX_RESOLVED_BYTES
        });

        let index = if selection.local_service().is_some() { known.index } else { self.reads.reader.load().index() };
        let contact = known.confirmed.map_or_else(|| self.reads.backend.contact(), Confirmed::contact);
        ResolveResponse {
            index: index.0,
            state: selection.state_of(known).into(),
            instances: instances.collect(),
            total: u32::try_from(selected.len()).unwrap_or(u32::MAX),
            freshness: Some(contact.into()),
            datacenter: selection.datacenter_of(known).to_owned(),
        }
    }
}

#[allow(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
fn denied(denial: Denial) -> Status {
    match denial {
        Denial::NotFound => Status::unauthenticated(denial.to_string()),
        Denial::Unknown(_) => Status::unavailable(denial.to_string()),
        Denial::Missing { .. } => Status::permission_denied(denial.to_string()),
    }
}

#[allow(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
pub(crate) fn other_tenant(other: tenancy::OtherTenant) -> Status {
    Status::invalid_argument(other.to_string())
}

#[tonic::async_trait]
impl Registry for RegistryService {
    type WatchServiceStream = Events<WatchServiceResponse>;
    type WatchServicesStream = Events<WatchServicesResponse>;
    type WatchNodeStream = Events<WatchNodeResponse>;
    type WatchKeysStream = Events<WatchKeysResponse>;

    async fn watch_service(
        &self,
        request: Request<WatchServiceRequest>,
    ) -> Result<Response<Self::WatchServiceStream>, Status> {
        let inner = &self.inner;
        let caller = inner.caller(&request).await?;
        let WatchServiceRequest { service, query, datacenter, wanted, tags, filter, resume } = request.into_inner();
        let request = InstanceRequest { service, query, datacenter, wanted, tags, filter };
        let selection = caller.selection(request, &inner.reads)?;
        self.check_lookup(&selection)?;

        match selection.local_service() {
            Some(key) => inner.watch(selection, inner.services.get(&key, ServiceSubject), resume, &caller),
            None => inner.watch_lookup(selection, resume, &caller),
        }
    }

    async fn watch_services(
        &self,
        request: Request<WatchServicesRequest>,
    ) -> Result<Response<Self::WatchServicesStream>, Status> {
        let inner = &self.inner;
        let caller = inner.caller(&request).await?;
        let request = request.into_inner();
        inner.refuse_other_datacenter(&request.datacenter)?;
        self.key_guard.check_data(Data::ServiceNames)?;
        let selection = NamesSelection { rights: caller.identity.rights.clone() };
        inner.watch(selection, inner.names.get(&Key::default(), |_| NamesSubject), request.resume, &caller)
    }

    async fn watch_node(&self, request: Request<WatchNodeRequest>) -> Result<Response<Self::WatchNodeStream>, Status> {
        let inner = &self.inner;
        let caller = inner.caller(&request).await?;
        let request = request.into_inner();
        inner.refuse_other_datacenter(&request.datacenter)?;
        let key = name("node", &request.node)?;
        caller.identity.rights.require(Resource::Node, Level::Read, &request.node).map_err(denied)?;
        self.key_guard.check_data(Data::Node(&request.node))?;
        self.key_guard.check_data(Data::Services)?;
        let selection = NodeSelection { rights: caller.identity.rights.clone() };
        inner.watch(selection, inner.nodes.get(&key, NodeSubject), request.resume, &caller)
    }

    async fn resolve(&self, request: Request<ResolveRequest>) -> Result<Response<ResolveResponse>, Status> {
        let inner = &self.inner;
        let caller = inner.caller(&request).await?;
        let ResolveRequest { service, query, datacenter, wanted, tags, filter, limit } = request.into_inner();
        let request = InstanceRequest { service, query, datacenter, wanted, tags, filter };
        let selection = caller.selection(request, &inner.reads)?;
        self.check_lookup(&selection)?;

        inner.reads.usage.count(&inner.consumed_service(&selection), Interface::Grpc, caller.identity.accessor);
        match inner.resolve(&selection, &caller).await {
            Ok(known) => Ok(Response::new(inner.response(&selection, &known, limit))),
            Err(error) if selection.local_service().is_none() => Err(refusal_of(&error)
                .unwrap_or_else(|| Status::unavailable(format!("the instances are not known: {error} (try again)")))),
            Err(Unresolved::Denied(denial)) => Err(denied(denial)),
            Err(Unresolved::Unknown(_)) => Err(Status::unavailable(
                "this agent has no copy of the service, and no server can be reached (try again)",
            )),
        }
    }

    async fn watch_keys(&self, request: Request<WatchKeysRequest>) -> Result<Response<Self::WatchKeysStream>, Status> {
        let inner = &self.inner;
        let caller = inner.caller(&request).await?;
        let WatchKeysRequest { subject, datacenter, resume } = request.into_inner();
        inner.refuse_other_datacenter(&datacenter)?;
        let subject = key_watch::subject(subject)?;
        let authorization = caller.authorization(&inner.reads);
        self.key_guard.check(&subject, &authorization)?;
        subject.require_read(&inner.reads.authority, &authorization.rights).map_err(denied)?;

        let stream_permits = inner.stream_permits(&caller, Watching::default())?;
        let origin = lictor_reads::Caller { token: &authorization.token, claimant: caller.client };
        let subscription = inner.reads.subscribe_to_keys(subject, origin, &authorization.rights);
        let watch = move |sender| KeyWatch::new(subscription, authorization, resume, sender).run();
        Ok(Response::new(spawn_stream(&inner.tasks, debug_span!("watch of keys"), stream_permits, watch)))
    }
}
