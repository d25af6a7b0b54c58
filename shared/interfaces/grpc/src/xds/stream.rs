//! The session of a client outside the mesh: it sends what a client has asked for, and then each change.
//!
//! The stream waits for changes of the services that the client names, or of the whole catalog. It compares only resources
//! whose data has changed. While the client does not read, it waits, and all changes in the meantime become one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::select_all};
use lictor_acl::{Credential, Level, Resource};
use lictor_base::blocked_endpoints::Data;
use lictor_net::limits::Claimant;
use lictor_proto::{discovery::Any, metering::Room};
use lictor_reads::{Known, MAX_SUBSCRIBED_SERVICES, Mode, Reads, Resolution, Unresolved, ViewFault};
use lictor_registry::{
    model::{Index, Key},
    state::{State, Topic},
    view::{RequiresWhole, TopicWatch},
};
use lictor_usage::{ALL_SERVICES, Interface, Watching};
use tokio::time::sleep;
use tonic::{Status, Streaming};

use super::{
    DiscoveryService,
    client::ClientSettings,
    cluster_name::ClusterName,
    connection::{Connection, for_log, kind_of, log_rejection, memory_of, next_request},
    endpoints::endpoints,
    request::{NamedResource, Update, Variant, XdsRequest},
    resources::{ResourceType, SERVICES, client_listener, cluster, proxy_listener, routes},
    service_list::ServiceList,
    subscription::{Basis, Item, MAX_NAMES, Subscription, Version},
};
use crate::{
    queue::Sender,
    stream::{Authorization, CloseReason},
    subject::digest,
};

/// The most services of other datacenters that one stream follows.
const MAX_REMOTE_SERVICES: usize = 1024;
/// The memory for following a service of another datacenter, in bytes.
const REMOTE_BYTES: usize = 24 << 10;
/// The most bytes of several resources in a response that need not have all. gRPC clients accept 4 MiB by default.
const RESPONSE_BYTES: usize = 1 << 20;
/// The shortest time between two reads of the catalog.
const PACE: Duration = Duration::from_millis(5);
/// While a stream waits for the whole catalog or for a leader, it checks its contact with the servers this often.
const CONTACT_PAUSE: Duration = Duration::from_millis(500);

/// Serves a client outside the mesh.
pub(super) async fn serve<V: Variant>(connection: Connection<V>, first: XdsRequest) -> Result<!, CloseReason> {
    let Connection { service, authorization, claimant, requests, sender } = connection;
    let mut session = Session {
        reads: service.registry.reads().clone(),
        service,
        authorization,
        claimant,
        requests,
        sender,
        client: ClientSettings::default(),
        subscriptions: Default::default(),
        remotes: BTreeMap::new(),
        consumed: BTreeMap::new(),
        responses: 0,
    };
    session.handle_request(first).await.map_err(CloseReason::Refused)?;
    session.run().await
}

struct Session<V: Variant> {
    service: DiscoveryService,
    reads: Arc<Reads>,
    authorization: Authorization,
    claimant: Claimant,
    requests: Streaming<V::Request>,
    sender: Sender<V>,
    client: ClientSettings,
    /// By kind; `None` until the client asks.
    subscriptions: [Option<Subscription>; ResourceType::ALL.len()],
    /// The instances in other datacenters, by the name of their cluster.
    remotes: BTreeMap<ClusterName, lictor_reads::Subscription>,
    /// Counts the client as a consumer of these services.
    consumed: BTreeMap<Key, Watching>,
    /// The number of responses.
    responses: u64,
}

/// The next response.
struct Changes {
    update: Update,
    /// Whether further changes did not fit into it.
    has_more: bool,
}

/// What a stream waits for.
struct Watched {
    waiting: Vec<TopicWatch>,
    whole: Option<RequiresWhole>,
}

impl<V: Variant> Session<V> {
    async fn run(mut self) -> Result<!, CloseReason> {
        let reader = self.reads.reader.clone();
        let access = self.authorization.changes();
        let mut watched = self.watched().map_err(CloseReason::Refused)?;
        loop {
            // Register before reading the state, so that no change is missed in between.
            let local = watched.waiting.iter().map(|waiting| waiting.next().boxed());
            let changed = select_all(local.chain(self.remotes.values().map(|remote| remote.next().boxed())));
            let revoked = access.next();
            if !self.authorization.is_current() {
                return Err(CloseReason::Revoked);
            }

            let state = reader.load_full();
            // A proxy would drop the services that a partial view lacks. Without servers, a part is better than nothing.
            let awaits_whole =
                watched.whole.is_some() && state.is_partial() && self.reads.backend.contact().known_leader;
            let fault = self.reads.check_view(&state, Mode::Recent).err();
            let may_miss_names = |session: &Self| {
                session.reads.may_miss_names(Some(&session.authorization.rights)) || state.has_uncertain_names()
            };
            // These end without a change of the view. A leader may come or go during the update.
            let mut must_poll =
                awaits_whole || fault.is_some_and(|own| own != ViewFault::Unfilled) || may_miss_names(&self);
            if fault.is_none() && !awaits_whole {
                self.update(&state).await?;
                must_poll |= may_miss_names(&self);
            }

            tokio::select! {
                request = next_request::<V>(&mut self.requests) => {
                    self.handle_request(request?).await.map_err(CloseReason::Refused)?;
                    watched = self.watched().map_err(CloseReason::Refused)?;
                    continue;
                }
                _ = changed => {}
                () = revoked => {}
                // The change that fills the view need not touch the watched topics.
                () = reader.reach(Index(1)), if fault == Some(ViewFault::Unfilled) => {}
                () = sleep(CONTACT_PAUSE), if must_poll => {}
            }
            sleep(PACE).await;
        }
    }

    async fn handle_request(&mut self, mut request: XdsRequest) -> Result<(), Status> {
        if let Some(client) = request.client.take() {
            self.set_client(client.into(), &request).await?;
        }

        let Some(kind) = kind_of(&request, &ResourceType::ALL, &self.client.id) else { return Ok(()) };
        log_rejection(&request, kind, &self.client.id);

        let is_first = self.subscriptions[kind as usize].is_none();
        let mut subscription = self.subscriptions[kind as usize].take().unwrap_or_default();
        let applied = subscription.apply(&request, is_first, |name| self.parse(name));
        self.subscriptions[kind as usize] = Some(subscription);
        applied
    }

    /// Applies the settings in the first request, and identifies their token.
    async fn set_client(&mut self, client: ClientSettings, request: &XdsRequest) -> Result<(), Status> {
        self.client = client;
        self.client.id = for_log(&self.client.id);
        let count = self.client.services.len();
        if count > MAX_NAMES {
            let reason = format!("{count} services in the node's metadata: at most {MAX_NAMES} are possible");
            return Err(Status::invalid_argument(reason));
        }
        if !self.client.token.is_empty() {
            self.count_memory(self.remotes.len(), Some(request))?;
            let token = Credential::new(&self.client.token);
            self.authorization = self.service.registry.authorization(token, self.claimant).await?;
        }
        Ok(())
    }

    /// A partial view copies what streams wait for, so a stream waits only for services that its client may read.
    fn watched(&mut self) -> Result<Watched, Status> {
        let reader = self.reads.reader.clone();
        let subscriptions = self.subscriptions.iter().flatten();
        let is_whole = self.client.services.is_empty()
            && self.sees_list()
            && subscriptions.clone().any(|subscription| subscription.wants_all);
        let clusters =
            subscriptions.flat_map(|subscription| subscription.items.values()).filter_map(|item| item.cluster.clone());
        let proxied = self.client.services.iter().filter_map(|name| self.parse(name));
        let clusters: BTreeSet<ClusterName> = clusters.chain(proxied).collect();
        let services = clusters.iter().flat_map(|cluster| cluster.whole.iter().chain([&cluster.service]));
        let mut topics: BTreeSet<Topic> =
            services.filter(|name| self.sees(name)).cloned().map(Topic::Service).collect();

        let state = reader.load_full();
        self.follow_remotes(&state, clusters.clone())?;
        self.count_as_consumer(&state, &clusters, is_whole);

        if is_whole || topics.is_empty() {
            topics = [Topic::Services, Topic::Checks, Topic::Nodes].into();
        }
        let waiting = topics.iter().map(|topic| reader.wait_for(topic)).collect();
        Ok(Watched { waiting, whole: is_whole.then(|| reader.require_whole()) })
    }

    /// Counts the client as a consumer of those clusters that are in this datacenter, or of all services.
    fn count_as_consumer(&mut self, state: &State, clusters: &BTreeSet<ClusterName>, is_whole: bool) {
        let usage = &self.reads.usage;
        let service = |cluster: &ClusterName| match cluster.exact(state) {
            Some(exact) => Some(exact.service),
            None => (!self.remotes.contains_key(cluster)).then(|| cluster.service.clone()),
        };
        let services: BTreeSet<Key> = match is_whole {
            true => [Key::new(ALL_SERVICES)].into(),
            false => clusters.iter().filter_map(service).collect(),
        };
        let token = self.authorization.authority.accessor(&self.authorization.token);
        self.consumed.retain(|name, _| services.contains(name));
        for name in services {
            self.consumed.entry(name).or_insert_with_key(|name| usage.watch(name.as_str(), Interface::Xds, token));
        }
    }

    /// Follows those of the clusters that may be in other datacenters, and no others.
    fn follow_remotes(&mut self, state: &State, clusters: BTreeSet<ClusterName>) -> Result<(), Status> {
        let remote = |cluster: ClusterName| {
            let (name, is_certain) = cluster.remote()?;
            let is_local =
                !is_certain && self.sees(&cluster.service) && state.service(cluster.service.as_str()).is_some();
            (!is_local && self.is_open(Data::Service(&name.service))).then_some((cluster, name))
        };
        let wanted: Vec<_> = clusters.into_iter().filter_map(remote).collect();
        if wanted.len() > MAX_REMOTE_SERVICES {
            let reason =
                format!("{} clusters of other datacenters: at most {MAX_REMOTE_SERVICES} are possible", wanted.len());
            return Err(Status::invalid_argument(reason));
        }
        self.count_memory(wanted.len(), None)?;

        let mut known = std::mem::take(&mut self.remotes);
        for (cluster, name) in wanted {
            let remote = known.remove(&cluster).or_else(|| self.reads.subscribe(name, &self.authorization.token));
            let reason = || {
                format!(
                    "this agent has reached its limit of {MAX_SUBSCRIBED_SERVICES} services of other datacenters (try again later)"
                )
            };
            self.remotes.insert(cluster, remote.ok_or_else(|| Status::resource_exhausted(reason()))?);
        }
        Ok(())
    }

    /// Counts what the client has made this stream keep.
    fn count_memory(&self, remotes: usize, pending: Option<&XdsRequest>) -> Result<(), Status> {
        let requested = self.subscriptions.iter().flatten().flat_map(Subscription::requested);
        let names = requested.chain(&self.client.services).chain(pending.into_iter().flat_map(XdsRequest::all_names));
        let selected: usize = self.subscriptions.iter().flatten().map(Subscription::selected_bytes).sum();
        self.sender.meter.hold(memory_of(names) + selected + remotes * REMOTE_BYTES)
    }

    /// Sends everything that the client does not have.
    async fn update(&mut self, state: &State) -> Result<(), CloseReason> {
        // A cluster is removed after the routes that lead to it.
        let has_routes = self.subscriptions[ResourceType::Routes as usize].is_some();
        for kind in ResourceType::ALL {
            self.send_changes(state, kind, kind != ResourceType::Cluster || !has_routes).await?;
        }
        if self.subscriptions[ResourceType::Cluster as usize].as_ref().is_some_and(|clusters| !clusters.gone.is_empty())
        {
            self.send_changes(state, ResourceType::Cluster, true).await?;
        }
        Ok(())
    }

    async fn send_changes(&mut self, state: &State, kind: ResourceType, removes: bool) -> Result<(), CloseReason> {
        let mut room = Room::default();
        while self.subscriptions[kind as usize].is_some() {
            self.sender.ready().await?;
            let Some(Changes { update, has_more }) = self.next_changes(state, kind, removes)? else { break };

            let bytes = update.bytes();
            if !room.fits(bytes) {
                drop(room);
                let Some(free) = self.sender.meter.room_if_free(bytes) else {
                    // Only now the size is known. The response is built again, so that a waiting stream holds none.
                    self.subscriptions[kind as usize].get_or_insert_default().retract(update);
                    room = self.sender.room(bytes).await?;
                    continue;
                };
                room = free;
            }
            self.send(std::mem::take(&mut room), update)?;
            if !has_more {
                break;
            }
        }
        Ok(())
    }

    /// As [`Self::changes`], and counts the resources that `*` has added.
    fn next_changes(
        &mut self,
        state: &State,
        kind: ResourceType,
        removes: bool,
    ) -> Result<Option<Changes>, CloseReason> {
        let mut subscription = self.subscriptions[kind as usize].take().unwrap_or_default();
        let before = subscription.items.len();
        let changes = self.changes(state, kind, &mut subscription, removes);
        let is_resized = subscription.items.len() != before;
        self.subscriptions[kind as usize] = Some(subscription);

        if is_resized {
            self.count_memory(self.remotes.len(), None).map_err(CloseReason::Refused)?;
        }
        Ok(changes)
    }

    fn send(&mut self, room: Room, mut update: Update) -> Result<(), CloseReason> {
        let kind = update.kind;
        self.responses += 1;
        update.nonce = self.responses.to_string();
        self.subscriptions[kind as usize].get_or_insert_default().nonce.clone_from(&update.nonce);

        // A client that receives a cluster or a listener waits for its endpoints or routes.
        let dependent = match kind {
            ResourceType::Cluster => Some(ResourceType::Endpoints),
            ResourceType::Listener => Some(ResourceType::Routes),
            ResourceType::Endpoints | ResourceType::Routes | ResourceType::Secret => None,
        };
        if let Some(dependent) = dependent.and_then(|kind| self.subscriptions[kind as usize].as_mut()) {
            update.resources.iter().for_each(|resource| dependent.send_again(&resource.name));
        }
        self.sender.send_in(room, &update.into())
    }

    /// The changed resources of one type, or all if the protocol requires that.
    fn changes(
        &self,
        state: &State,
        kind: ResourceType,
        subscription: &mut Subscription,
        removes: bool,
    ) -> Option<Changes> {
        let services = self.service.lists.at(state);
        subscription.expand_wildcard(services.version, || self.all(&services, kind));
        let removed = if removes { subscription.remove_gone() } else { Vec::new() };
        let mut update = Update { kind, nonce: String::new(), index: state.index().0, resources: Vec::new(), removed };

        // In the non-incremental variant, a response must have all clusters or listeners.
        let needs_all = !V::IS_INCREMENTAL && matches!(kind, ResourceType::Cluster | ResourceType::Listener);
        let mut is_complete = true;
        let mut has_more = false;
        let mut bytes = 0;
        for (name, item) in subscription.items.iter_mut().filter(|(name, _)| !subscription.gone.contains(*name)) {
            let basis = self.basis(state, &services, kind, item.cluster.as_ref());
            if item.compared_with == Some(basis) && item.version != Version::Unsent {
                continue;
            }
            if let Some(cluster) = item.cluster.as_ref().filter(|_| basis == Basis::Service(Index(0))) {
                self.reads.reader.request_copy(&cluster.topic());
                is_complete = false;
                continue;
            }

            let resolution = self.resolve(state, kind, item.cluster.as_ref()).transpose();
            item.compared_with = resolution.is_ok().then_some(basis);
            match &resolution {
                Ok(known) => item.settings = known.as_ref().map(Known::settings),
                // The client keeps what it has. A response with all resources repeats the last settings, or has the default ones.
                Err(_) if needs_all => _ = item.settings.get_or_insert_default(),
                Err(_) => continue,
            }
            let resource = self.resource(&services, kind, name, item, resolution.ok().flatten());
            let version = resource.as_ref().map_or(Version::Missing, |resource| Version::Sent(digest(resource)));
            if item.version == version {
                continue;
            }
            match (resource, version) {
                (Some(resource), Version::Sent(version)) => {
                    let named = NamedResource { name: name.clone(), version, resource };
                    bytes += named.bytes();
                    if bytes > RESPONSE_BYTES && !needs_all && !update.resources.is_empty() {
                        item.compared_with = None;
                        has_more = true;
                        break;
                    }
                    update.resources.push(named);
                }
                _ => update.removed.push(name.clone()),
            }
            item.version = version;
        }

        if update.resources.is_empty() && update.removed.is_empty() && !subscription.must_answer {
            return None;
        }

        if needs_all {
            subscription.must_answer = !is_complete;
            if !is_complete {
                return None;
            }
            let all = subscription.items.iter().filter_map(|(name, item)| {
                let resource = self.resource(&services, kind, name, item, None)?;
                Some(NamedResource { name: name.clone(), version: 0, resource })
            });
            update.resources = all.collect();
        }

        subscription.must_answer = false;
        Some(Changes { update, has_more })
    }

    /// All resources of a kind.
    fn all(&self, services: &ServiceList, kind: ResourceType) -> BTreeMap<String, Option<ClusterName>> {
        let named = |name: &str| Some((name.to_owned(), Some(self.parse(name)?)));
        match kind {
            ResourceType::Cluster if self.client.services.is_empty() && !self.sees_list() => BTreeMap::new(),
            ResourceType::Cluster if self.client.services.is_empty() => {
                let visible = services.names.iter().filter(|service| self.sees(service));
                visible
                    .filter_map(|name| Some((name.to_string(), Some(ClusterName::of_service(name.as_str())?))))
                    .collect()
            }
            ResourceType::Cluster => self.client.services.iter().filter_map(|name| named(name)).collect(),
            ResourceType::Listener => [(SERVICES.to_owned(), None)].into(),
            ResourceType::Endpoints | ResourceType::Routes | ResourceType::Secret => BTreeMap::new(),
        }
    }

    /// The instances of a resource. `None` if it has no cluster, or the client may not read its service.
    fn resolve(&self, state: &State, kind: ResourceType, cluster: Option<&ClusterName>) -> Option<Resolution> {
        let cluster = cluster.filter(|_| kind != ResourceType::Routes)?;
        let snapshot = self.reads.snapshot(state, &self.authorization.rights, Mode::Recent);
        let select = |cluster: &ClusterName| snapshot.select(&cluster.question(false)).or_else(Unresolved::for_stream);
        if let Some(exact) = self.exact(state, cluster) {
            return Some(select(&exact));
        }
        match self.remote(state, cluster) {
            // Another datacenter checks the permissions itself.
            Some(remote) => Some(remote.resolve(&cluster.question(true))),
            None => self.sees(&cluster.service).then(|| select(cluster)),
        }
    }

    /// A resource, if it exists for this client. Only endpoints need the instances.
    fn resource(
        &self,
        services: &ServiceList,
        kind: ResourceType,
        name: &str,
        item: &Item,
        known: Option<Known>,
    ) -> Option<Any> {
        match kind {
            ResourceType::Listener if name == SERVICES && !self.client.is_grpc => {
                Some(kind.wrap(&proxy_listener(&self.client)))
            }
            ResourceType::Listener => Some(kind.wrap(&client_listener(name, item.settings?))),
            ResourceType::Routes if name == SERVICES => {
                let datacenter = &self.reads.settings.datacenter;
                let domain = &self.service.domain;
                let clusters = self.all(services, ResourceType::Cluster).into_iter();
                let hosts = clusters.filter_map(|(name, cluster)| Some((name, cluster?.hosts(datacenter, domain))));
                Some(kind.wrap(&routes(hosts)))
            }
            ResourceType::Routes | ResourceType::Secret => None,
            ResourceType::Cluster => Some(kind.wrap(&cluster(name, item.settings?, &self.client))),
            ResourceType::Endpoints => {
                Some(kind.wrap(&endpoints(name, item.cluster.as_ref()?.port.as_deref(), &known?)))
            }
        }
    }

    /// The cluster of the service that has exactly the requested name, if the client sees one.
    fn exact(&self, state: &State, cluster: &ClusterName) -> Option<ClusterName> {
        cluster.exact(state).filter(|exact| self.sees(&exact.service))
    }

    fn sees(&self, service: &Key) -> bool {
        self.authorization.rights.allow(Resource::Service, Level::Read, service.as_str())
            && self.is_open(Data::Service(service.as_str()))
    }

    /// Whether the client may ask for all services.
    fn sees_list(&self) -> bool {
        self.authorization.rights.sees_any_service() && self.is_open(Data::ServiceNames)
    }

    /// Blocked data is left out, as without the permission: an error would also end the client's other subscriptions.
    fn is_open(&self, data: Data<'_>) -> bool {
        self.service.registry.key_guard().check_data(data).is_ok()
    }

    fn parse(&self, name: &str) -> Option<ClusterName> {
        ClusterName::parse(name, &self.reads.settings.datacenter, &self.service.domain)
    }

    /// The instances of a cluster in another datacenter; `None` if it is not there.
    fn remote(&self, state: &State, cluster: &ClusterName) -> Option<&lictor_reads::Subscription> {
        let remote = self.remotes.get(cluster)?;
        let (_, is_certain) = cluster.remote()?;
        let has_service = || !state.covers(&cluster.topic()) || state.service(cluster.service.as_str()).is_some();
        (is_certain || !self.sees(&cluster.service) || !has_service()).then_some(remote)
    }

    /// The data that a resource is made of. A service that this node does not have yet has the index 0.
    fn basis(&self, state: &State, services: &ServiceList, kind: ResourceType, cluster: Option<&ClusterName>) -> Basis {
        let has_instances = matches!(kind, ResourceType::Cluster | ResourceType::Endpoints)
            || kind == ResourceType::Listener && self.client.is_grpc;
        match (kind, cluster) {
            (_, Some(cluster)) if has_instances => match (self.exact(state, cluster), self.remote(state, cluster)) {
                (Some(exact), _) => Basis::WholeName(state.index_of(&exact.topic())),
                (None, Some(remote)) => Basis::Remote(remote.version()),
                (None, None) if self.sees(&cluster.service) => Basis::Service(state.index_of(&cluster.topic())),
                (None, None) => Basis::Client,
            },
            (ResourceType::Routes, _) => Basis::Services(services.version),
            _ => Basis::Client,
        }
    }
}
