//! Envoy as a proxy of the service mesh. Its node's ID is that of a registration at this agent.
//!
//! The session follows that registration, the mesh's rows, the leaf of the service and the instances of its upstreams. Each change makes
//! its part of the `config` again, and `delivery` sends what differs from the client's versions. What is not known stays as the client has
//! it, so an agent that restarts cuts no connection.
//!
//! `listeners`, `clusters`, `tls` and `rbac` make the messages, and `inputs` follows what needs a wait. The leaf and the roots are secrets
//! of their own, because Envoy ends the connections of a listener that changes. Only a distrust changes the listeners, for that purpose.

mod clusters;
mod config;
mod delivery;
mod inputs;
mod listeners;
mod rbac;
mod tls;

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures_util::StreamExt;
use lictor_acl::{Level, Resource};
use lictor_agent::Agent;
use lictor_base::ticks::next_tick;
use lictor_local_mesh::{
    Leaves,
    plan::{Refusal, Role, Settings},
};
use lictor_mesh::{
    callers,
    proxy::{ProxyDefaults, Registration, ServiceDefaults},
};
use lictor_reads::{Mode, Reads};
use lictor_registry::{
    model::{Index, Service},
    state::Topic,
};
use tokio::time::Instant;
use tonic::{Code, Status};

use self::{
    config::{Config, KINDS, Setup},
    delivery::Delivery,
    inputs::{Input, Inputs},
};
use super::{
    connection::{Connection, for_log, kind_of, log_rejection, memory_of, next_request},
    request::{Variant, XdsRequest},
};
use crate::{
    stream::{CloseReason, HEARTBEAT},
    subject::digest,
};

/// How long a proxy without a registration keeps its public port, whose intentions cannot be updated. Nomad registers its services again
/// every 30 seconds.
const REGISTRATION_LIMIT: Duration = Duration::from_secs(40);
const MAX_REJECTIONS: usize = 64;

/// The parts of a node that the proxies of its host need.
#[derive(Clone)]
pub struct MeshHost {
    pub agent: Agent,
    pub leaves: Arc<Leaves>,
}

pub(super) async fn serve<V: Variant>(
    connection: Connection<V>,
    host: MeshHost,
    id: String,
    first: XdsRequest,
) -> Result<!, CloseReason> {
    let mut session = Session {
        reads: connection.service.registry.reads().clone(),
        connection,
        host,
        id: for_log(&id),
        registration: None,
        basis: None,
        problems: String::new(),
        rejections: HashSet::new(),
        inputs: Inputs::default(),
        config: Config::default(),
        delivery: Delivery::default(),
    };
    session.handle_request(&first)?;
    let Err(reason) = session.run().await;

    // Envoy would keep its ports open, with intentions that no longer change.
    if matches!(&reason, CloseReason::Refused(status) if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated))
    {
        session.config.withdraw([]);
        session.send().await?;
    }
    Err(reason)
}

struct Session<V: Variant> {
    connection: Connection<V>,
    reads: Arc<Reads>,
    host: MeshHost,
    id: String,
    /// The last one stays in use while there is none, so that the intentions stay current.
    registration: Option<(Arc<Service>, Registration)>,
    /// What the setup was made from: the index of the mesh, and whether the view may decide. `None` if it must be made again.
    basis: Option<(Index, bool)>,
    /// As they were logged last.
    problems: String,
    /// The digests of those that have been logged.
    rejections: HashSet<u64>,
    inputs: Inputs,
    config: Config,
    delivery: Delivery,
}

impl<V: Variant> Session<V> {
    async fn run(&mut self) -> Result<!, CloseReason> {
        let reader = self.reads.reader.clone();
        // Every change of a registration shows in the view of this node, also without servers.
        let own_node = reader.wait_for(&Topic::Node(self.host.agent.node().name.key()));
        let mesh = reader.wait_for(&Topic::Mesh);
        let access = self.connection.authorization.changes();
        let started = Instant::now();
        loop {
            // Register before reading the state, so that no change is missed in between.
            let registered = own_node.next();
            let changed = mesh.next();
            let revoked = access.next();
            self.read_registration();
            self.authorize().await.map_err(CloseReason::Refused)?;
            self.update_setup();
            if self.registration.is_none() && started.elapsed() >= REGISTRATION_LIMIT {
                self.config.withdraw(self.delivery.listeners().filter(|name| !name.starts_with(listeners::PUBLIC)));
            }
            self.send().await?;

            tokio::select! {
                request = next_request::<V>(&mut self.connection.requests) => self.handle_request(&request?)?,
                Some(input) = self.inputs.streams.next() => match input {
                    Input::Leaf(leaf) => self.config.set_leaf(&leaf),
                    Input::Upstream(name, known) => self.config.set_instances(name, *known),
                    Input::Denied(reason) => return Err(CloseReason::Refused(Status::permission_denied(reason))),
                },
                () = registered => {}
                () = changed => {}
                () = revoked => {}
                // The faults of a view begin and end without a change of it, and a rejected listener is tried again.
                () = next_tick(HEARTBEAT) => {}
            }
        }
    }

    fn handle_request(&mut self, request: &XdsRequest) -> Result<(), CloseReason> {
        let Some(kind) = kind_of(request, &KINDS, &self.id) else { return Ok(()) };
        // A port that stays taken is rejected again and again.
        if request.error.as_ref().is_some_and(|error| self.rejections.insert(digest(error))) {
            log_rejection(request, kind, &self.id);
        }
        if self.rejections.len() > MAX_REJECTIONS {
            self.rejections.clear();
        }
        self.delivery.apply(kind, request).map_err(CloseReason::Refused)
    }

    fn read_registration(&mut self) {
        let Some(service) = self.host.agent.service(&self.id).filter(|service| service.proxied().is_some()) else {
            if self.registration.is_none() {
                self.report("no proxy with this ID is registered at this agent; waiting for it".into());
            }
            return;
        };
        if self.registration.as_ref().is_some_and(|(known, _)| Arc::ptr_eq(known, &service)) {
            return;
        }
        match Registration::of(&service) {
            Ok(registration) => {
                self.registration = Some((service, registration));
                self.basis = None;
            }
            Err(error) => self.report(format!("its registration cannot be used: {error}")),
        }
    }

    /// A proxy outlasts a change of its permissions, as long as they include the identity of its service.
    async fn authorize(&mut self) -> Result<(), Status> {
        let Connection { service, authorization, claimant, .. } = &mut self.connection;
        if let lictor_acl::Membership::Ended(reason) = &**self.reads.authority.membership() {
            return Err(Status::permission_denied(reason.to_string()));
        }
        if !authorization.is_current() {
            let was_authenticated = authorization.is_authenticated;
            *authorization = service.registry.authorization(authorization.token.clone(), *claimant).await?;
            // Under the `down_policy` `allow`, no token is verified any more.
            authorization.is_authenticated |= was_authenticated;
            self.inputs = Inputs::default();
            self.basis = None;
        }

        let Some((_, registration)) = &self.registration else { return Ok(()) };
        let name = &registration.proxy.destination_service_name;
        let allowed = authorization.rights.require(Resource::Service, Level::Write, name);
        allowed.map_err(|denial| Status::permission_denied(denial.to_string()))?;
        service.registry.key_guard().check_leaf(name, authorization)
    }

    fn update_setup(&mut self) {
        let state = self.reads.reader.load_full();
        let (Some((_, registration)), Some(ca)) = (&self.registration, state.mesh_ca()) else { return };
        let may_decide = self.reads.check_view(&state, Mode::Cached).is_ok();
        let basis = Some((state.index_of(&Topic::Mesh), may_decide));
        if std::mem::replace(&mut self.basis, basis) == basis {
            return;
        }

        let service = &registration.proxy.destination_service_name;
        let service_defaults = &ServiceDefaults::of(&state, service);
        let proxy_defaults = &ProxyDefaults::of(&state);
        let mut plan = Settings { registration, service_defaults, proxy_defaults }.plan();
        if let Some(setting) = registration.proxy.unsupported_guard(proxy_defaults) {
            plan.ports.retain(|_, role| !matches!(role, Role::Public(_)));
            plan.refusals.push(Refusal::Guard(setting));
        }
        let ignored =
            registration.proxy.without_effect(proxy_defaults).into_iter().map(|name| format!("{name} has no effect"));
        let problems = Vec::from_iter(plan.refusals.iter().map(Refusal::to_string).chain(ignored)).join("; ");

        let setup = Setup {
            service: service.clone(),
            ports: plan.ports,
            // As in `authorize`, a view that must not answer lets nobody in.
            callers: callers(&state, service).filter(|_| may_decide).unwrap_or_default(),
            ca: ca.clone(),
            datacenter: self.reads.settings.datacenter.clone(),
        };
        self.inputs.follow(&setup, &self.connection, &self.host.leaves);
        self.config.set_up(setup);
        self.report(problems);
    }

    fn report(&mut self, problems: String) {
        if problems != self.problems && !problems.is_empty() {
            tracing::warn!(proxy = self.id, reason = problems, "Envoy does not get all that its registration asks for");
        }
        self.problems = problems;
    }

    /// Counts what the session keeps, and sends what the client lacks.
    async fn send(&mut self) -> Result<(), CloseReason> {
        let sender = &self.connection.sender;
        sender.meter.hold(memory_of(self.delivery.requested()) + self.config.bytes()).map_err(CloseReason::Refused)?;

        let index = self.reads.reader.load().index().0;
        for update in self.delivery.updates(&self.config, V::IS_INCREMENTAL, index) {
            sender.send(update.into()).await?;
        }
        Ok(())
    }
}
