//! The services that belong to the cluster.
//!
//! They share one node, because Consul's `agent/...` routes name a service or a check only by its ID. Any agent changes
//! them with ordinary commands and the caller's token. Sidecars get their rows without the definitions of checks.

use std::{sync::Arc, time::Duration};

use lictor_agent::{
    check::{RemoteCheck, kind_name},
    definition::{CheckRegistration, ServiceDefinition},
    service_maintenance,
};
use lictor_backend::BackendError;
use lictor_base::ticks::next_tick;
use lictor_reads::Mode;
use lictor_registry::{
    command::{Command, Deregistration, Registration},
    model::{
        AGENTLESS_NODE, Check, CheckId, Key, NODE_MAINTENANCE, Node, Origin, SERF_HEALTH, SERVICE_MAINTENANCE, Service,
        ServiceName, Status,
    },
    state::{Instance, State, Topic},
};

use crate::{Agentless, Caller, protocol::CreateNode};

const LOCAL_COPIES_INTERVAL: Duration = Duration::from_secs(1);

/// Why a registration cannot belong to the cluster.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRegistration {
    #[error("Invalid check {:?}: a service of another host cannot have a {kind} check (use ttl, http, tcp, udp, grpc or h2ping)", .id.as_str())]
    Kind { id: CheckId, kind: &'static str },
    #[error("Invalid check {:?}: this ID is reserved for nodes (choose another one)", .0.as_str())]
    ReservedId(CheckId),
    #[error("Invalid check {:?}: this ID is reserved for the maintenance of another instance (choose another one)", .0.as_str())]
    MaintenanceId(CheckId),
    #[error("Invalid check {:?}: another instance has this ID (give each one its own, or omit it)", .0.as_str())]
    TakenId(CheckId),
    #[error("Invalid SidecarService: a service of another host cannot have one (register the proxy separately)")]
    Sidecar,
}

/// The cluster's registrations at one index. Empty at an agent without the setting.
#[derive(Default)]
pub struct Registrations(pub(crate) Option<Arc<State>>);

impl Registrations {
    pub fn topic() -> Topic {
        Topic::Node(Key::new(AGENTLESS_NODE))
    }

    pub fn service(&self, id: &str) -> Option<&Arc<Service>> {
        self.0.as_ref()?.node_service(AGENTLESS_NODE, id)
    }

    pub fn check(&self, id: &str) -> Option<&Arc<Check>> {
        self.0.as_ref()?.node_check(AGENTLESS_NODE, id)
    }

    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.0.iter().flat_map(|state| state.node_services(AGENTLESS_NODE))
    }

    pub fn checks_of(&self, service: &Service) -> Vec<Arc<Check>> {
        let node = Key::new(AGENTLESS_NODE);
        let id = service.id.key();
        self.0.iter().flat_map(|state| state.checks_about(&node, &id)).cloned().collect()
    }

    /// The commands for a registration, in their order.
    pub fn register_service(
        &self,
        definition: &ServiceDefinition,
        replaces_checks: bool,
    ) -> Result<Vec<Command>, InvalidRegistration> {
        if definition.sidecar.is_some() {
            return Err(InvalidRegistration::Sidecar);
        }
        let service = Service { node: AGENTLESS_NODE.into(), origin: Origin::Agent, ..definition.service.clone() };
        let takes_over = self.service(&service.id).is_some_and(|former| !former.is_instance_of(&service.name));
        let rows = definition.checks.iter().map(|check| self.row(check, !takes_over));
        let mut checks = rows.collect::<Result<Vec<_>, _>>()?;

        if let Some(copy) = self.former_copy(&service) {
            inherit(&mut checks, copy);
        }

        // The servers then remove the former checks, and a service's token may not deregister a missing one.
        if self.0.as_ref().is_some_and(|state| state.takes_over_id(AGENTLESS_NODE, &service)) {
            return Ok(vec![register(Some(service), checks)]);
        }

        let mut commands = Vec::new();
        for old in self.checks_of(&service) {
            if old.is_drain() || checks.iter().any(|new| new.id.key() == old.id.key()) {
                continue;
            }
            // A check that stays as it is would keep the former name, and with it the permissions for that.
            let has_former_name = !service.is_instance_of(&old.service_name);
            if old.is_set_by_operator() {
                checks.extend(has_former_name.then(|| Check::clone(&old)));
            } else if replaces_checks || has_former_name {
                commands.push(deregister_check(&old));
            }
        }
        commands.insert(0, register(Some(service), checks));
        Ok(commands)
    }

    pub fn register_check(&self, check: &CheckRegistration) -> Result<Command, InvalidRegistration> {
        Ok(register(None, vec![self.row(check, check.status.is_none())?]))
    }

    /// Enables maintenance mode with a reason, or disables it. `None` if that changes nothing.
    pub fn set_maintenance(&self, service: &Service, reason: Option<&str>) -> Option<Command> {
        let row = service_maintenance(service, reason);
        // Through the catalog, another instance may have taken the ID.
        let current = self.check(&row.id).filter(|check| check.service_id.key() == service.id.key());
        match (current, reason) {
            (Some(check), Some(_)) if check.is_set_by_operator() => None,
            (_, Some(_)) => Some(register(None, vec![row])),
            (check, None) => check.map(|check| deregister_check(check)),
        }
    }

    /// The healthiest copy of a new instance among those that agents have from before the setting.
    fn former_copy(&self, service: &Service) -> Option<&Arc<Instance>> {
        let state = self.0.as_ref().filter(|_| self.service(&service.id).is_none())?;
        let copies = state
            .instances_at(&service.address)
            .filter(|other| other.service.origin == Origin::Agent && is_same(&other.service, service));
        copies.min_by_key(|copy| copy.status())
    }

    fn row(&self, check: &CheckRegistration, keeps_status: bool) -> Result<Check, InvalidRegistration> {
        let kind = kind_name(&check.definition);
        if kind != "ttl" && RemoteCheck::of(&check.definition).is_none() {
            return Err(InvalidRegistration::Kind { id: check.id.clone(), kind });
        } else if [SERF_HEALTH, NODE_MAINTENANCE].into_iter().any(|id| check.id.key() == Key::new(id)) {
            return Err(InvalidRegistration::ReservedId(check.id.clone()));
        } else if let Some(instance) = check.id.key().as_str().strip_prefix(SERVICE_MAINTENANCE)
            && instance != check.service_id.key().as_str()
        {
            return Err(InvalidRegistration::MaintenanceId(check.id.clone()));
        } else if self.check(&check.id).is_some_and(|old| old.service_id.key() != check.service_id.key()) {
            // The other instance would have no check left, and pass for ever.
            return Err(InvalidRegistration::TakenId(check.id.clone()));
        }

        if let Some(maintenance) = self.check(&check.id).filter(|old| old.is_set_by_operator()) {
            return Ok(Check::clone(maintenance));
        }

        let mut row = Check { node: AGENTLESS_NODE.into(), origin: Origin::Agent, ..check.row() };
        // The registry keeps the result for a tag itself.
        if let Some(old) = self.check(&check.id).filter(|old| keeps_status && row.tag.is_none() && old.tag.is_none()) {
            row.status = old.status;
            // Without its output, the leader gives a failing service time to recover.
            if old.status != Status::Critical {
                row.output = old.output.clone();
            }
        }
        Ok(row)
    }
}

/// Takes over the statuses and the maintenance mode of a former copy.
fn inherit(checks: &mut Vec<Check>, copy: &Instance) {
    for old in copy.checks.iter().filter(|old| !old.service_id.is_empty() && !old.is_drain()) {
        if let Some(check) = checks.iter_mut().find(|check| check.id.key() == old.id.key()) {
            if let Some(result) = old.result().filter(|_| check.decides_as(old)) {
                check.set_result(result);
            }
        } else if old.is_maintenance() {
            checks.push(Check { node: AGENTLESS_NODE.into(), ..Check::clone(old) });
        }
    }
}

pub(crate) fn register(service: Option<Service>, checks: Vec<Check>) -> Command {
    // Consul requires an address. Each of the services has its own.
    let node = Node { name: AGENTLESS_NODE.into(), address: "0.0.0.0".into(), ..Node::default() };
    Command::Register(Box::new(Registration { node, skip_node_update: true, service, checks }))
}

pub fn deregister_service(service: &Service) -> Command {
    Command::Deregister(Deregistration::Service(service.node.clone(), service.id.clone()))
}

pub fn deregister_check(check: &Check) -> Command {
    Command::Deregister(Deregistration::Check(check.node.clone(), check.id.clone()))
}

impl Agentless {
    pub fn takes_registrations(&self) -> bool {
        self.settings.borrow().registrations
    }

    /// Whether a service that a client registers here belongs to the cluster.
    pub fn takes(&self, service: &Service) -> bool {
        self.takes_registrations()
            && (!is_own_address(self.node.agent.node(), &service.address)
                || has_same(&self.node.reads.reader.load(), service))
    }

    /// The registrations in this node's view, without asking a server.
    pub fn known_registrations(&self) -> Registrations {
        Registrations(self.takes_registrations().then(|| self.node.reads.reader.load_full()))
    }

    /// The current registrations, or without servers the last known ones.
    pub async fn registrations(&self) -> Result<Registrations, BackendError> {
        self.registrations_after(self.node.reads.ensure(Mode::Leader)).await
    }

    /// The current registrations, as the basis of a write. Waits for an election.
    pub async fn registrations_to_change(&self) -> Result<Registrations, BackendError> {
        self.registrations_after(self.node.reads.require(Mode::Leader)).await
    }

    async fn registrations_after<T>(
        &self,
        barrier: impl Future<Output = Result<T, BackendError>>,
    ) -> Result<Registrations, BackendError> {
        if !self.takes_registrations() {
            return Ok(Registrations::default());
        }
        barrier.await?;
        Ok(Registrations(Some(self.node.backend.copy(&self.node.reads.reader, &Registrations::topic()).await?)))
    }

    /// Lets the leader create the shared node if it is missing, because a service's token may not.
    pub async fn ensure_node(
        &self,
        known: &Registrations,
        service: &ServiceName,
        caller: Caller<'_>,
    ) -> Result<(), BackendError> {
        if known.0.as_ref().is_some_and(|state| state.node(AGENTLESS_NODE).is_some()) {
            return Ok(());
        }
        self.call(CreateNode(service.clone()), caller).await
    }
}

/// Names are not resolved, so that the result does not change between two registrations.
fn is_own_address(node: &Node, address: &str) -> bool {
    let known = ["", "localhost", &node.name, &node.address].into_iter();
    known.chain(node.tagged_addresses.values().map(|own| own.as_str())).any(|own| own.eq_ignore_ascii_case(address))
        || address.parse().is_ok_and(lictor_sys::interfaces::has_address)
}

fn is_same(one: &Service, other: &Service) -> bool {
    one.id.key() == other.id.key() && one.name.key() == other.name.key() && one.address == other.address
}

/// Whether the cluster has this instance.
fn has_same(state: &State, service: &Service) -> bool {
    state.node_service(AGENTLESS_NODE, &service.id).is_some_and(|shared| is_same(shared, service))
}

/// The instances of the cluster that an agent has too. An agent with the setting drops its copy within a second.
pub fn copies_at_agents(state: &State) -> impl Iterator<Item = &Arc<Service>> {
    let agents = state.nodes().filter(|node| node.name.as_str() != AGENTLESS_NODE);
    let services = agents.flat_map(|node| state.node_services(&node.name));
    services.filter(|service| service.origin == Origin::Agent && has_same(state, service))
}

/// Deregisters this agent's own copy of an instance once the cluster has it. Such a copy is from before the setting.
pub(crate) async fn drop_local_copies(agentless: Arc<Agentless>) {
    let crate::Node { agent, reads, .. } = &agentless.node;
    let mut settings = agentless.settings.subscribe();
    while settings.wait_for(|settings| settings.registrations).await.is_ok() {
        let state = reads.reader.copy(&Registrations::topic()).await;
        let mut copies = agent.services();
        copies.retain(|service| service.origin == Origin::Agent && has_same(&state, service));
        for service in copies {
            if let Err(error) = agent.deregister_service(&service.id).await {
                tracing::debug!(%error, "cannot deregister a local copy; retrying");
            }
        }
        next_tick(LOCAL_COPIES_INTERVAL).await;
    }
}
