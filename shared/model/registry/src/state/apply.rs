//! Applies each [`Command`] to the state.
//!
//! A row that is written again without changes keeps its index, so that no reader wakes for
//! it. A refused command changes nothing.

use std::sync::Arc;

use lictor_base::time::Time;

use super::{Change, ChangedTopics, Row, State, StateWithKeys, check_tags};
use crate::{
    command::{Command, Deregistration, Outcome, Refusal, Registration},
    level::Feature,
    model::{Autopilot, Check, Index, Key, Node, NodeCoordinate, NodeName, Service, timeline::Author},
};

/// The result of [`StateWithKeys::apply`].
#[derive(Clone, Debug)]
pub struct Applied {
    /// The changed rows, for nodes that hold a copy.
    pub change: Change,
    /// The topics whose waiting readers must be woken.
    pub touched: ChangedTopics,
    /// The result for the caller.
    pub outcome: Outcome,
    /// Whether the whole state was replaced. `change` and `touched` are then incomplete.
    pub replaced: bool,
}

impl StateWithKeys {
    /// Applies the command with this `index` (see [`State::next_index`]) and the leader's timestamp `time`.
    /// Deterministic. After a restore, the state has a later index.
    pub fn apply(&mut self, index: Index, time: Time, command: &Command) -> Applied {
        self.index = index;
        self.expire_keys(time);
        self.timeline.forget(time);
        self.forget_stale_restore(time);

        let mut changes = Changes::at(time);
        let outcome = self.execute(command, &mut changes);

        let change = Change { position: self.position(), rows: changes.rows };
        Applied { change, touched: changes.touched, outcome, replaced: changes.replaced }
    }
}

impl State {
    fn execute(&mut self, command: &Command, changes: &mut Changes) -> Outcome {
        match command {
            Command::Once(id, command) => self.earlier_outcome(*id).unwrap_or_else(|| {
                let outcome = self.execute(command, changes);
                self.writers.remember(*id, self.index, &outcome);
                outcome
            }),
            Command::Assuming(premises, command) if premises.iter().all(|premise| self.holds(premise)) => {
                self.execute(command, changes)
            }
            Command::Assuming(..) => Outcome::Refused(Refusal::FalsePremise),
            Command::By(author, command) => {
                changes.author = author.clone();
                self.execute(command, changes)
            }
            Command::Timeline(command) => {
                self.write_timeline(command, changes);
                Outcome::Done
            }
            Command::Register(registration) => outcome(self.register(registration, changes)),
            Command::Drain(command) => outcome(self.write_drain(command, changes)),
            Command::Host(command) => outcome(self.write_host(command, changes)),
            Command::Mesh(command) => self.write_mesh(command, changes),
            Command::Deregister(target) => {
                self.deregister(target, changes);
                Outcome::Done
            }
            Command::UpdateCoordinates(updates) => {
                self.update_coordinates(updates, changes);
                Outcome::Done
            }
            Command::SetAutopilot { autopilot, expected } => self.set_autopilot(autopilot, *expected, changes),
            Command::Key(command) => match self.write_key(command, changes) {
                Ok(true) => Outcome::Done,
                Ok(false) => Outcome::Mismatch,
                Err(refusal) => Outcome::Refused(refusal),
            },
            Command::Session(command) => outcome(self.write_session(command, changes)),
            Command::Query(command) => outcome(self.write_query(command, changes)),
            Command::Access(command) => outcome(self.write_access(command, changes)),
            Command::Identify(cluster) => {
                self.identify(*cluster, changes.time);
                Outcome::Done
            }
            Command::RaiseLevel(rise) => {
                self.raise_level(rise, changes);
                Outcome::Done
            }
            Command::Transaction(operations) => self.transact(operations, changes),
            Command::Restore(command) => outcome(self.restore(command, changes)),
        }
    }

    /// Advances to `index` for a log entry without a command.
    pub fn skip_to(&mut self, index: Index) {
        self.index = index;
    }

    pub(super) fn register(&mut self, registration: &Registration, changes: &mut Changes) -> Result<(), Refusal> {
        let node = &registration.node;
        let existing = self.nodes.get(&node.name.key()).map(|entry| entry.node.clone());
        let writes_node = !registration.skip_node_update || existing.is_none();

        // Validate first, because a refused command must change nothing.
        if writes_node {
            self.refuse_taken_name(node, existing.as_deref())?;
        }
        for check in &registration.checks {
            self.refuse_unknown_service(node, registration.service.as_ref(), check)?;
            self.refuse_unchecked_node(registration, check)?;
        }

        // This is the last step that can refuse.
        self.update_host_of_node(registration, changes)?;
        if writes_node {
            self.register_node(node, existing.as_deref(), changes);
        }
        if let Some(service) = &registration.service {
            self.register_service(&node.name, service, &registration.checks, changes);
        }
        for check in &registration.checks {
            if !self.is_held_by_drain(&node.name, &check.id) {
                self.register_check(&node.name, check, changes);
            }
        }
        Ok(())
    }

    /// A name may be taken over by another node (with another ID) only if its current holder is not alive.
    fn refuse_taken_name(&self, node: &Node, existing: Option<&Node>) -> Result<(), Refusal> {
        let Some(existing) = existing else { return Ok(()) };
        let Some((holder, id)) = existing.id.zip(node.id) else { return Ok(()) };
        if holder == id || !self.is_alive(&existing.name) {
            return Ok(());
        }
        Err(Refusal::NameTaken {
            name: node.name.clone(),
            holder: holder.to_string(),
            address: existing.address.to_string(),
        })
    }

    fn refuse_unknown_service(&self, node: &Node, new: Option<&Service>, check: &Check) -> Result<(), Refusal> {
        if check.service_id.is_empty() {
            return Ok(());
        }
        let id = check.service_id.key();
        let known =
            new.is_some_and(|new| new.id.key() == id) || self.node_service(&node.name, &check.service_id).is_some();
        if known { Ok(()) } else { Err(Refusal::MissingService) }
    }

    fn register_node(&mut self, node: &Node, existing: Option<&Node>, changes: &mut Changes) {
        let mut row = Node { create_index: self.index, modify_index: self.index, ..node.clone() };

        // A known ID under a new name renames the node. Its services and checks are removed.
        let renamed = node.id.and_then(|id| self.node_by_id(id)).filter(|old| old.name.key() != node.name.key());
        if let Some(old) = renamed.cloned() {
            row.create_index = old.create_index;
            self.deregister_node(&old.name, changes);
        }

        if let Some(old) = existing {
            row.create_index = old.create_index;
            row.id = row.id.or(old.id);
            let unchanged = Node { modify_index: old.modify_index, ..row.clone() };
            if unchanged == *old {
                return;
            }
        }
        self.change(Row::Node(Arc::new(row)), changes);
    }

    /// Whether this instance takes the ID of another service's instance, whose checks then end.
    pub fn takes_over_id(&self, node: &str, service: &Service) -> bool {
        let former = self.node_service(node, &service.id);
        former.is_some_and(|former| !former.is_instance_of(&service.name)) && self.level().has(Feature::Safeguards)
    }

    /// Removes the checks of an instance, with their sessions. Returns those of an operator, which stay.
    fn remove_registered_checks(&mut self, service: &Service, changes: &mut Changes) -> Vec<Arc<Check>> {
        let (kept, removed): (Vec<_>, Vec<_>) = self
            .checks_about(&service.node.key(), &service.id.key())
            .cloned()
            .partition(|check| check.is_set_by_operator());
        for check in removed {
            self.change(Row::CheckGone(check.node.clone(), check.id.clone()), changes);
        }
        kept
    }

    fn register_service(&mut self, node: &NodeName, service: &Service, checks: &[Check], changes: &mut Changes) {
        let mut row =
            Service { node: node.clone(), create_index: self.index, modify_index: self.index, ..service.clone() };
        row.tags = self.tags_with_checks(&row, checks);
        // A check of the former service must not decide about the health or the tags of this one, even with the same ID.
        let takes_over = self.takes_over_id(node, service);
        let maintenance = if takes_over { self.remove_registered_checks(&row, changes) } else { Vec::new() };

        let old = self.node_service(node, &row.id);
        // Under the same name, the same drains select it. Copy their weight, because a sidecar that applies its pending
        // commands has no drains.
        let same_name = old.filter(|old| old.is_instance_of(&row.name));
        row.drain_weight = same_name.map_or_else(|| self.drain_weight(&row), |old| old.drain_weight);
        if let Some(old) = old {
            row.create_index = old.create_index;
            let unchanged = Service { modify_index: old.modify_index, ..row.clone() };
            if unchanged == **old {
                return;
            }
        }

        let row = Arc::new(row);
        let has_new_name = same_name.is_none();
        let existed = old.is_some();
        self.change(Row::Service(row.clone()), changes);
        for check in maintenance {
            // It gets the new name of its service, on which permissions depend.
            self.register_check(node, &check, changes);
        }
        if has_new_name {
            self.update_drain_check(&row, existed, changes);
        }
    }

    pub(super) fn register_check(&mut self, node: &NodeName, check: &Check, changes: &mut Changes) {
        let service_name = self.node_service(node, &check.service_id).map(|s| s.name.clone());
        let mut row = Check {
            node: node.clone(),
            service_name: service_name.unwrap_or_default(),
            since: changes.time,
            create_index: self.index,
            modify_index: self.index,
            ..check.clone()
        };
        let old = self.node_check(node, &check.id).cloned();
        check_tags::complete_result(&mut row, old.as_deref());
        if let Some(old) = &old {
            row.create_index = old.create_index;
            if row.result() == old.result() {
                row.since = old.since;
            }
            let unchanged = Check { modify_index: old.modify_index, ..row.clone() };
            if unchanged == **old {
                return;
            }
        }

        let row = Arc::new(row);
        self.change(Row::Check(row.clone()), changes);
        self.update_check_tags(old.as_deref(), Some(&row), changes);
    }

    pub(super) fn deregister(&mut self, target: &Deregistration, changes: &mut Changes) {
        match target {
            Deregistration::Node(node) => self.deregister_node(node, changes),
            Deregistration::Service(node, id) => {
                let Some(service) = self.node_service(node, id).cloned() else { return };
                self.deregister_service(&service, changes);
            }
            Deregistration::Check(node, id) => {
                if let Some(check) = self.node_check(node, id).filter(|_| !self.is_held_by_drain(node, id)).cloned() {
                    self.change(Row::CheckGone(check.node.clone(), check.id.clone()), changes);
                    self.update_check_tags(Some(&check), None, changes);
                }
            }
        }
    }

    pub(super) fn deregister_node(&mut self, node: &NodeName, changes: &mut Changes) {
        let Some(entry) = self.nodes.get(&node.key()) else { return };
        let name = entry.node.name.clone();
        let checks: Vec<_> = self.checks_about(&node.key(), &Key::default()).cloned().collect();
        let services: Vec<_> = self.node_services(node).cloned().collect();

        for service in services {
            self.deregister_service(&service, changes);
        }
        for check in checks {
            self.change(Row::CheckGone(check.node.clone(), check.id.clone()), changes);
        }
        if self.coordinates.contains_key(&node.key()) {
            self.change(Row::CoordinateGone(name.clone()), changes);
        }
        self.change(Row::NodeGone(name), changes);
    }

    fn deregister_service(&mut self, service: &Service, changes: &mut Changes) {
        self.record_removal(service, changes);
        let checks: Vec<_> = self.checks_about(&service.node.key(), &service.id.key()).cloned().collect();
        for check in checks {
            self.change(Row::CheckGone(check.node.clone(), check.id.clone()), changes);
        }
        self.change(Row::ServiceGone(service.node.clone(), service.id.clone()), changes);
    }

    fn update_coordinates(&mut self, updates: &[NodeCoordinate], changes: &mut Changes) {
        for update in updates.iter().filter(|update| update.coordinate.is_valid()) {
            // Use the registered letter case of the name.
            let Some(node) = self.node(&update.node).map(|node| node.name.clone()) else { continue };
            let row = NodeCoordinate { node, coordinate: update.coordinate };
            if self.coordinate(&row.node).is_none_or(|old| **old != row) {
                self.change(Row::Coordinate(Arc::new(row)), changes);
            }
        }
    }

    fn set_autopilot(&mut self, new: &Autopilot, expected: Option<Index>, changes: &mut Changes) -> Outcome {
        let old = self.autopilot.clone();
        let current = old.as_ref().map_or(Index(0), |old| old.modify_index);
        if expected.is_some_and(|expected| expected != current) {
            return Outcome::Mismatch;
        }

        let create_index = old.as_ref().map_or(self.index, |old| old.create_index);
        let row = Autopilot { create_index, modify_index: self.index, ..new.clone() };
        let unchanged = old.is_some_and(|old| Autopilot { modify_index: old.modify_index, ..row.clone() } == *old);
        if !unchanged {
            self.change(Row::Autopilot(Arc::new(row)), changes);
        }
        Outcome::Done
    }

    /// Writes a row as part of a command: records it, updates the tables, and ends the sessions that depend on it.
    pub(super) fn change(&mut self, row: Row, changes: &mut Changes) {
        self.record_row(&row, changes);
        self.change_unrecorded(row, changes);
    }

    /// As [`Self::change`], for a caller that records its own event.
    pub(super) fn change_unrecorded(&mut self, row: Row, changes: &mut Changes) {
        self.put(&row, &mut changes.touched);
        // Add the row first, because ending a session may change the same check again.
        changes.push_row(row.clone());
        self.end_sessions_of(&row, changes);
    }
}

fn outcome(result: Result<(), Refusal>) -> Outcome {
    result.map_or_else(Outcome::Refused, |()| Outcome::Done)
}

/// The effects of a command, collected while it is applied.
pub(super) struct Changes {
    /// The leader's timestamp of the command.
    pub time: Time,
    pub author: Author,
    /// The rows that sidecars receive.
    rows: Vec<Row>,
    pub touched: ChangedTopics,
    /// Whether a restore has replaced the whole state.
    pub replaced: bool,
}

impl Changes {
    /// Creates an empty set of changes for a command with this timestamp.
    pub fn at(time: Time) -> Self {
        Self { time, author: Author::default(), rows: Vec::new(), touched: ChangedTopics::default(), replaced: false }
    }

    /// Creates an empty set of changes for a part of the command.
    pub fn part(&self) -> Self {
        Self { author: self.author.clone(), ..Self::at(self.time) }
    }

    /// Adds a row for the sidecars. The caller has removed its secrets.
    pub fn push_row(&mut self, row: Row) {
        self.rows.push(row);
    }

    /// Adds the changes of a part of the command.
    pub fn add(&mut self, part: Self) {
        self.rows.extend(part.rows);
        self.touched.extend(part.touched);
    }
}
