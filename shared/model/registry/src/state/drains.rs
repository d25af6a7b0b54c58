//! The table of drains, and their effect on the catalog.
//!
//! Only servers have the table. Its effect is part of the catalog's rows, so it reaches every host like a registration:
//! a drained instance has a critical maintenance check, and one with another weight has `drain_weight`. Both are added
//! by the command that registers the instance, so it is never served in between. Clients cannot change such a check.
//!
//! So sidecars, other datacenters and Consul's clients need nothing new. `drain_weight` is separate from the registered
//! weights, so that an agent never takes it for its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::OrdMap;
use lictor_base::{
    error_phrases::{FORCE, FORCE_EMPTY_DRAIN},
    time::moment,
};

use super::{Instance, Policies, Row, State, apply::Changes, keys::time_after, roles::Holders};
use crate::{
    command::{DrainCommand, NewDrain, Refusal},
    level::Feature,
    model::{Check, Drain, Key, MAINTENANCE, SERVICE_MAINTENANCE_NAME, Selector, Service, ServiceName, Status},
};

/// Limit on the number of drains.
const MAX_DRAINS: usize = 65_536;

/// The drains by the keys of their selectors.
pub(super) type Drains = OrdMap<(Key, Key, Key), Arc<Drain>>;

/// Why a drain was not begun or ended. [`Refusal::Drain`] stores the message, so all servers must have the same one.
#[derive(Debug, thiserror::Error)]
enum DrainError {
    #[error("The limit of {MAX_DRAINS} drains is reached: end some")]
    TooMany,
    #[error("No instance of {0} is registered: check the names, or {FORCE_EMPTY_DRAIN}")]
    NoInstance(Selector),
    #[error("The drain would leave {:?} without a healthy instance: {FORCE}", .0.as_str())]
    LastHealthy(ServiceName),
    #[error("The drain would leave {:?} without a healthy instance in the role {roles}: {FORCE}", .service.as_str())]
    LastOfRole { service: ServiceName, roles: String },
    #[error("There is no drain of {selector}, but one of {other}: end that one")]
    OtherSelector { selector: Selector, other: Box<Selector> },
    #[error("There is no drain of {0}")]
    NotFound(Selector),
}

/// The lookups that a drain would leave without an instance.
#[derive(Debug)]
pub struct LastInstances<'a> {
    pub of_service: bool,
    /// The tags that checks give.
    pub of_roles: Vec<&'a str>,
}

impl State {
    /// All drains, by service, node and ID.
    pub fn drains(&self) -> impl Iterator<Item = &Arc<Drain>> {
        self.drains.values()
    }

    /// The drains of a service, by node and ID.
    pub fn drains_of(&self, service: &str) -> impl Iterator<Item = &Arc<Drain>> {
        let name = Key::new(service);
        let from = self.drains.range((name.clone(), Key::default(), Key::default())..);
        from.take_while(move |((own, _, _), _)| *own == name).map(|(_, drain)| drain)
    }

    /// The registered instances that a selector selects.
    pub fn selected_by<'a>(&'a self, selector: &'a Selector) -> impl Iterator<Item = &'a Arc<Service>> {
        let on_node = (!selector.node.is_empty()).then(|| self.node_services(&selector.node));
        let anywhere = selector.node.is_empty().then(|| self.instances(&selector.service).map(|row| &row.service));
        on_node.into_iter().flatten().chain(anywhere.into_iter().flatten()).filter(|row| selector.selects(row))
    }

    /// The drains that select an instance.
    fn drains_on(&self, service: &Service) -> impl Iterator<Item = &Arc<Drain>> {
        let keys = (!self.drains.is_empty()).then(|| {
            let node = service.node.key();
            let id = service.id.key();
            let any = Key::default;
            let places = [(node.clone(), id.clone()), (node, any()), (any(), id), (any(), any())];
            places.map(|(node, id)| (service.name.key(), node, id))
        });
        keys.into_iter().flatten().filter_map(|key| self.drains.get(&key))
    }

    /// The lowest weight that a drain gives an instance.
    pub(super) fn drain_weight(&self, service: &Service) -> Option<u32> {
        self.drains_on(service).filter_map(|drain| drain.weight).min()
    }

    /// The drain that keeps an instance out of traffic for the longest time.
    fn removing_drain(&self, service: &Service) -> Option<&Arc<Drain>> {
        self.drains_on(service).filter(|drain| drain.weight.is_none()).max_by_key(|drain| drain.until)
    }

    /// Whether a drain holds the check with this ID. No other write changes or removes it.
    pub(super) fn is_held_by_drain(&self, node: &str, id: &str) -> bool {
        let check = (!self.drains.is_empty()).then(|| self.node_check(node, id)).flatten();
        let service =
            check.filter(|check| check.is_drain()).and_then(|check| self.node_service(node, &check.service_id));
        service.is_some_and(|service| self.removing_drain(service).is_some())
    }

    pub(super) fn write_drain(&mut self, command: &DrainCommand, changes: &mut Changes) -> Result<(), Refusal> {
        let refusal = |error: DrainError| Refusal::Drain(error.to_string());
        match command {
            DrainCommand::Begin(new) => self.begin_drain(new, changes).map_err(refusal),
            DrainCommand::End(selector) => self.end_drains(selector, changes).map_err(refusal),
            DrainCommand::Expire => {
                self.expire_drains(changes);
                Ok(())
            }
        }
    }

    fn expire_drains(&mut self, changes: &mut Changes) {
        let expired: Vec<_> = self.drains().filter(|drain| drain.until <= changes.time).cloned().collect();
        expired.iter().for_each(|drain| _ = self.drains.remove(&drain.selector.key()));

        let services: BTreeSet<Key> = expired.iter().map(|drain| drain.selector.service.key()).collect();
        for service in services {
            self.apply_drains_to(&Selector { service: service.as_str().into(), ..Selector::default() }, changes);
        }
    }

    fn begin_drain(&mut self, new: &NewDrain, changes: &mut Changes) -> Result<(), DrainError> {
        let NewDrain { selector, weight, reason, duration, is_forced } = new.clone();
        let is_new = !self.drains.contains_key(&selector.key());
        if is_new && self.drains.len() >= MAX_DRAINS {
            return Err(DrainError::TooMany);
        }
        if !is_forced && is_new && self.selected_by(&selector).next().is_none() {
            return Err(DrainError::NoInstance(selector));
        }
        if !is_forced && weight.is_none() {
            self.refuse_last_instances(&selector)?;
        }

        let until = time_after(changes.time, duration);
        let drain = Drain { selector, weight, reason, until, stamp: self.stamp(changes) };
        self.drains.insert(new.selector.key(), Arc::new(drain));
        self.apply_drains_to(&new.selector, changes);
        Ok(())
    }

    fn refuse_last_instances(&self, selector: &Selector) -> Result<(), DrainError> {
        let service = selector.service.clone();
        let last = self.last_instances(selector);
        if last.of_service {
            return Err(DrainError::LastHealthy(service));
        }
        if !last.of_roles.is_empty() && self.level().has(Feature::Safeguards) {
            let roles: Vec<String> = last.of_roles.iter().map(|role| format!("{role:?}")).collect();
            return Err(DrainError::LastOfRole { service, roles: roles.join(" or ") });
        }
        Ok(())
    }

    /// What a drain with this selector would take from the clients.
    pub fn last_instances(&self, selector: &Selector) -> LastInstances<'_> {
        let instances: Vec<&Instance> = self.instances(&selector.service).map(|instance| &**instance).collect();
        let offered = instances.iter().flat_map(|instance| instance.offered_roles());
        let roles: BTreeMap<Key, &str> = offered.map(|role| (Key::new(role), role)).collect();
        let holders = Holders::new(self, &selector.service);
        LastInstances {
            of_service: selects_last_served(selector, &instances),
            of_roles: roles.into_values().filter(|role| selects_last_served(selector, holders.of(role))).collect(),
        }
    }

    fn end_drains(&mut self, selector: &Selector, changes: &mut Changes) -> Result<(), DrainError> {
        let of_service = || self.drains_of(&selector.service).map(|drain| &drain.selector);
        let ended: Vec<_> = of_service().filter(|own| selector.covers(own)).map(Selector::key).collect();
        if ended.is_empty() {
            let selected: Vec<_> = self.selected_by(selector).collect();
            let wider = selected.iter().find_map(|service| self.drains_on(service).next());
            if let Some(other) = wider.map(|drain| &drain.selector).or(of_service().find(|own| own.covers(selector))) {
                return Err(DrainError::OtherSelector { selector: selector.clone(), other: Box::new(other.clone()) });
            }
            // A client may have copied a drain's check from another registry.
            if selected.iter().all(|service| self.drain_check(service).is_none()) {
                return Err(DrainError::NotFound(selector.clone()));
            }
        }

        ended.iter().for_each(|key| _ = self.drains.remove(key));
        self.apply_drains_to(selector, changes);
        Ok(())
    }

    /// The check by which a drain keeps an instance out of traffic.
    pub fn drain_check(&self, service: &Service) -> Option<&Arc<Check>> {
        self.node_check(&service.node, &Drain::check_id(&service.id)).filter(|check| check.is_drain())
    }

    fn apply_drains_to(&mut self, selector: &Selector, changes: &mut Changes) {
        for service in self.selected_by(selector).cloned().collect::<Vec<_>>() {
            let drain_weight = self.drain_weight(&service);
            if drain_weight != service.drain_weight {
                // Its index stays, because the last registration of a service decides its policies.
                self.change(Row::Service(Arc::new(Service { drain_weight, ..Service::clone(&service) })), changes);
            }
            self.update_drain_check(&service, true, changes);
        }
    }

    /// Adds or updates the check of a drained instance. If the instance is not drained and `may_have_one`, removes it.
    pub(super) fn update_drain_check(&mut self, service: &Service, may_have_one: bool, changes: &mut Changes) {
        if let Some(drain) = self.removing_drain(service) {
            let check = Check {
                id: Drain::check_id(&service.id),
                name: SERVICE_MAINTENANCE_NAME.into(),
                kind: MAINTENANCE.into(),
                status: Status::Critical,
                notes: drain.reason.clone(),
                output: format!("Drained until {}", moment(drain.until)).into(),
                service_id: service.id.clone(),
                ..Check::default()
            };
            self.register_check(&service.node, &check, changes);
        } else if let Some(check) = may_have_one.then(|| self.drain_check(service).cloned()).flatten() {
            self.change(Row::CheckGone(check.node.clone(), check.id.clone()), changes);
        }
    }
}

/// Whether a lookup among these instances returns some, and the selector selects all of those. All servers must agree on that, so
/// no setting counts.
fn selects_last_served(selector: &Selector, instances: &[&Instance]) -> bool {
    let all = || instances.iter().copied();
    let is_healthy = |instance: &Instance| instance.status() != Status::Critical;
    let is_last_resort = !all().any(is_healthy) && Policies::of(all()).has_last_resort;
    let mut served =
        all().filter(|instance| is_healthy(instance) || (is_last_resort && !instance.is_in_maintenance())).peekable();
    served.peek().is_some() && served.all(|instance| selector.selects(&instance.service))
}
