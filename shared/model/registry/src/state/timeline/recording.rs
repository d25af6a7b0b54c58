//! Appends the entries for the changes of a command. Each function is called before its change, while the state has the
//! former row.

use std::{sync::Arc, time::Duration};

use lictor_base::{duration, text::beginning, time::Time};
use smol_str::{SmolStr, format_smolstr};

use super::logs::TreeSnapshot;
use crate::{
    model::{
        Check, EntryKind, Grants, Index, KeyValue, MAINTENANCE, Node, SERF_HEALTH, Service, Status,
        timeline::{
            Action, Cause, Content, Entry, Event, EventKind, KeyOperation, Log, Mark, Past, Scope, Series, Stamp,
            Version,
        },
    },
    state::{AccessRow, MeshRow, Row, State, Topic, apply::Changes},
};

/// A change of a check's status continues a series if it follows the previous one within this many milliseconds.
pub(super) const SERIES_GAP_MS: u64 = 5 * 60_000;
/// An agent counts the time that a check is critical from up to this long before the registry does.
const REPORT_DELAY: Duration = Duration::from_secs(5);
/// The most bytes that an event has of a check's output, and a stamp of a token's description.
const MAX_TEXT_BYTES: usize = 1024;

impl State {
    fn is_recording(&self) -> bool {
        self.timeline.head.exclusions.is_some()
    }

    /// The stamp and the number of this command's next item.
    fn next_item(&self, log: Log, changes: &Changes) -> (Arc<Stamp>, u64) {
        self.timeline.logs.continuation(log, self.index).unwrap_or_else(|| (Arc::new(self.stamp(changes)), 0))
    }

    /// The index, the time and the author of this command.
    pub(in crate::state) fn stamp(&self, changes: &Changes) -> Stamp {
        let at = Mark { index: self.index, time: changes.time };
        let author = changes.author.clone();
        let token = author.token.and_then(|accessor| self.access_token(accessor));
        Stamp { at, author, description: token.map_or_default(|token| shortened(&token.description)) }
    }

    fn append(&mut self, log: Log, content: Content, changes: &Changes) {
        let (stamp, number) = self.next_item(log, changes);
        self.timeline.logs.push(Entry { stamp, number, content });
    }

    pub(super) fn record(&mut self, event: Event, changes: &mut Changes) {
        if self.is_recording() {
            self.append(Log::Events, Content::Event(Arc::new(event)), changes);
            self.timeline.head.last_event = self.index;
            changes.touched.insert(Topic::Timeline);
        }
    }

    /// Records a change of a key. Of an excluded lock, only the beginning and the end are recorded.
    pub(in crate::state) fn record_key(
        &mut self,
        key: &SmolStr,
        operation: KeyOperation,
        former: Option<Arc<KeyValue>>,
        changes: &Changes,
    ) {
        let Some(exclusions) = self.timeline.head.exclusions.as_ref().filter(|excluded| !excluded.has(key)) else {
            return;
        };
        let former = exclusions.past(former);
        if former != Past::Locked || operation != KeyOperation::Update {
            self.append(Log::Versions, Content::Version(Version { key: key.clone(), operation, former }), changes);
        }
    }

    /// Records the deletion of a tree as a whole. The cost does not depend on its size.
    pub(in crate::state) fn record_tree(&mut self, prefix: &SmolStr, changes: &Changes) {
        let Some(exclusions) = self.timeline.head.exclusions.clone().filter(|excluded| !excluded.has(prefix)) else {
            return;
        };
        let (stamp, number) = self.next_item(Log::Versions, changes);
        let tree = TreeSnapshot { prefix: prefix.clone(), rows: self.keys.rows.clone(), exclusions };
        self.timeline.logs.push_tree(stamp, number, tree);
    }

    pub(super) fn record_purge(&mut self, scope: &Scope, operation: KeyOperation, changes: &Changes) {
        let version = Version { key: scope.key.clone(), operation, former: Past::Absent };
        self.append(Log::Versions, Content::Version(version), changes);
    }

    /// Records a restore that has just replaced the state. `saved` is the index of the archive.
    pub(in crate::state) fn record_restore(&mut self, saved: Index, changes: &mut Changes) {
        if self.is_recording() {
            self.timeline.head.restored = Mark { index: self.index, time: changes.time };
            let detail = format!("saved at index {saved}").into();
            self.record(Event { kind: EventKind::Restore, detail, ..Event::default() }, changes);
        }
    }

    /// Records the change of a row of the catalog, except for the removal of a service.
    pub(in crate::state) fn record_row(&mut self, row: &Row, changes: &mut Changes) {
        if !self.is_recording() {
            return;
        }

        let event = match row {
            Row::Node(node) => Some(node_event(self.node(&node.name), node)),
            Row::NodeGone(node) => Some(Event { action: Action::Removed, node: node.clone(), ..Event::default() }),
            Row::Service(service) => {
                let old = self.node_service(&service.node, &service.id).cloned();
                let is_renamed = |old: &&Arc<Service>| old.name.key() != service.name.key();
                let renamed = old.as_ref().filter(is_renamed);
                renamed.iter().for_each(|old| self.record_removal(old, changes));
                Some(service_event(old.as_ref().filter(|_| renamed.is_none()), service))
            }
            Row::Check(check) => self.check_event(check, Some(check.status), changes.time),
            Row::CheckGone(node, id) => {
                self.node_check(node, id).cloned().and_then(|check| self.check_event(&check, None, changes.time))
            }
            Row::Mesh(row) => Some(self.mesh_event(row)),
            Row::ServiceGone(..)
            | Row::Coordinate(_)
            | Row::CoordinateGone(_)
            | Row::Autopilot(_)
            | Row::Query(_)
            | Row::QueryGone(_)
            | Row::Access(_) => None,
        };
        event.into_iter().for_each(|event| self.record(event, changes));
    }

    /// The event has the former content of an entry, or the active root.
    fn mesh_event(&self, row: &MeshRow) -> Event {
        let (id, exists) = match row {
            MeshRow::Entry(entry) => (&entry.id, true),
            MeshRow::EntryGone(id) => (id, false),
            MeshRow::Ca(ca) => {
                let action = action(self.mesh_ca().is_some(), true);
                let detail = format_smolstr!("active root {}", ca.active.id);
                return Event {
                    kind: EventKind::Mesh,
                    action,
                    name: "the mesh's CA".into(),
                    detail,
                    ..Event::default()
                };
            }
        };

        let old = self.config_entry(id.kind, &id.name);
        let detail = old.map_or_default(|old| shortened(&old.content));
        let event = Event { action: action(old.is_some(), exists), detail, ..Event::default() };
        match id.kind {
            EntryKind::ServiceIntentions => Event { kind: EventKind::Intentions, name: id.name.0.clone(), ..event },
            kind => Event { kind: EventKind::Mesh, name: format_smolstr!("{}/{}", kind.as_str(), id.name), ..event },
        }
    }

    /// Records the removal of a service, while it still has its checks.
    pub(in crate::state) fn record_removal(&mut self, service: &Service, changes: &mut Changes) {
        if !self.is_recording() {
            return;
        }

        let node = service.node.key();
        let id = service.id.key();
        let may_reap = matches!(changes.author.cause, Cause::Agent | Cause::Leader);
        let reason =
            self.checks_about(&node, &id).filter(|_| may_reap).find_map(|check| reap_reason(check, changes.time));
        let detail = reason.unwrap_or_default().into();
        self.record(Event { action: Action::Removed, detail, ..about_service(service) }, changes);
    }

    /// Records that checks have changed the tags of an instance. A new order of them is no event.
    pub(in crate::state) fn record_check_tags(&mut self, old: &Service, new: &Service, changes: &mut Changes) {
        for (verb, with, without) in [("lost", old, new), ("gained", new, old)] {
            for tag in with.tags.iter().filter(|tag| !without.tags.contains(tag)) {
                let detail = format_smolstr!("{verb} the tag {tag:?}");
                self.record(Event { detail, ..about_service(new) }, changes);
            }
        }
    }

    /// The event for a check that gets this status, or is removed. A passing check comes and goes without one, because
    /// it does not affect the health of an instance.
    fn check_event(&mut self, check: &Check, is: Option<Status>, time: Time) -> Option<Event> {
        let old = self.node_check(&check.node, &check.id).cloned();
        let was = old.as_ref().map(|old| old.status);
        if was.unwrap_or(Status::Passing) == is.unwrap_or(Status::Passing) {
            return None;
        }

        let (kind, detail) = match check.kind.as_str() {
            _ if check.id.as_str() == SERF_HEALTH => (EventKind::Node, &check.output),
            MAINTENANCE => (EventKind::Maintenance, &check.notes),
            _ => (EventKind::Health, &check.output),
        };
        let action = action(was.is_some(), is.is_some());
        let series = (action == Action::Changed).then(|| self.continue_series(check, time));
        let detail = match (is, old) {
            (None, _) => SmolStr::default(),
            // This event stands for its whole series.
            (Some(Status::Passing), Some(old)) if series.is_some_and(Series::is_flapping) => {
                format!("last failure: {}", shortened(&old.output)).into()
            }
            _ => shortened(detail),
        };

        Some(Event {
            kind,
            action,
            node: check.node.clone(),
            service: check.service_name.clone(),
            service_id: check.service_id.clone(),
            id: check.id.0.clone(),
            name: check.name.clone(),
            was,
            is,
            detail,
            series,
        })
    }

    fn continue_series(&mut self, check: &Check, time: Time) -> Series {
        let name: SmolStr = format!("{}\0{}", check.node.key(), check.id.key()).into();
        let series = match self.timeline.series.get(&name).filter(|(end, _)| *end > time) {
            Some((_, series)) => Series { count: series.count.saturating_add(1), ..*series },
            None => Series { count: 1, since: Mark { index: self.index, time } },
        };
        self.timeline.series.insert(name, Time(time.0.saturating_add(SERIES_GAP_MS)), series);
        series
    }

    /// Records the change of a row of access control, with its former grants. Secrets and the configurations of auth
    /// methods, which may contain some, are left out.
    pub(in crate::state) fn record_access(&mut self, row: &AccessRow, changes: &mut Changes) {
        if !self.is_recording() {
            return;
        }

        let access = &self.access;
        // Each closure returns the name and the detail of the former row.
        let token = |id| access.tokens.get(id).map(|old| (old.description.clone(), self.describe(&old.grants)));
        let policy = |id| access.policies.get(id).map(|old| (old.name.clone(), old.rules.clone()));
        let role = |id| access.roles.get(id).map(|old| (old.name.clone(), self.describe(&old.grants)));
        let method = |name| access.auth_methods.get(name).map(|old| (old.name.clone(), SmolStr::default()));
        let rule = |id| access.binding_rules.get(id).map(|old| (old.auth_method.clone(), old.selector.clone()));

        let (kind, id, old, new_name) = match row {
            AccessRow::Token(new) => {
                (EventKind::Token, Some(new.accessor), token(&new.accessor), Some(&new.description))
            }
            AccessRow::TokenGone(id) => (EventKind::Token, Some(*id), token(id), None),
            AccessRow::Policy(new) => (EventKind::Policy, Some(new.id), policy(&new.id), Some(&new.name)),
            AccessRow::PolicyGone(id) => (EventKind::Policy, Some(*id), policy(id), None),
            AccessRow::Role(new) => (EventKind::Role, Some(new.id), role(&new.id), Some(&new.name)),
            AccessRow::RoleGone(id) => (EventKind::Role, Some(*id), role(id), None),
            AccessRow::AuthMethod(new) => (EventKind::AuthMethod, None, method(&new.name), Some(&new.name)),
            AccessRow::AuthMethodGone(name) => (EventKind::AuthMethod, None, method(name), None),
            AccessRow::BindingRule(new) => {
                (EventKind::BindingRule, Some(new.id), rule(&new.id), Some(&new.auth_method))
            }
            AccessRow::BindingRuleGone(id) => (EventKind::BindingRule, Some(*id), rule(id), None),
            AccessRow::Bootstrapped(_) | AccessRow::Servers(_) => return,
        };
        if old.is_none() && new_name.is_none() {
            return;
        }

        let action = action(old.is_some(), new_name.is_some());
        let (old_name, detail) = old.unwrap_or_default();
        let id = id.map_or_default(|id| id.to_string().into());
        let name = new_name.unwrap_or(&old_name);
        self.record(Event { kind, action, id, name: shortened(name), detail, ..Event::default() }, changes);
    }

    /// One line for each grant.
    fn describe(&self, grants: &Grants) -> SmolStr {
        let policies = grants.policies.iter().filter_map(|id| self.access.policies.get(id));
        let roles = grants.roles.iter().filter_map(|id| self.access.roles.get(id));
        let lines = (policies.map(|policy| format!("policy {}", policy.name)))
            .chain(roles.map(|role| format!("role {}", role.name)))
            .chain(grants.services.iter().map(|identity| format!("service identity {}", identity.service)))
            .chain(grants.nodes.iter().map(|identity| format!("node identity {}", identity.node)))
            .chain(grants.templated.iter().map(|policy| format!("template {} {}", policy.template, policy.name)));
        lines.collect::<Vec<_>>().join("\n").into()
    }
}

/// Explains the removal of a service if this check has been critical for long enough to cause it.
fn reap_reason(check: &Check, now: Time) -> Option<String> {
    let limit = check.runs.as_ref()?.removes_service_after().filter(|_| check.status == Status::Critical)?;
    let critical = Duration::from_secs((now.0.saturating_sub(check.since.0) + 500) / 1000);
    if critical + REPORT_DELAY < limit {
        return None;
    }

    let critical = duration::show(critical);
    let limit = duration::show(limit);
    Some(format!("check {:?} was critical for {critical}; DeregisterCriticalServiceAfter is {limit}", check.name))
}

fn action(existed: bool, exists: bool) -> Action {
    match (existed, exists) {
        (true, true) => Action::Changed,
        (false, _) => Action::Added,
        (true, false) => Action::Removed,
    }
}

/// Shares the memory of a text that is short enough.
fn shortened(text: &SmolStr) -> SmolStr {
    if text.len() <= MAX_TEXT_BYTES { text.clone() } else { beginning(text, MAX_TEXT_BYTES).into() }
}

/// The names of the fields that differ.
fn differences<const N: usize>(fields: [(&str, bool); N]) -> SmolStr {
    let names: Vec<_> = fields.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect();
    names.join(", ").into()
}

fn node_event(old: Option<&Arc<Node>>, new: &Node) -> Event {
    let detail = old.map_or_else(
        || new.address.clone(),
        |old| {
            let has_moved = old.address != new.address;
            let moved = if has_moved { format!("address {} to {}", old.address, new.address) } else { String::new() };
            differences([
                (&moved, has_moved),
                ("ID", old.id != new.id),
                ("tagged addresses", old.tagged_addresses != new.tagged_addresses),
                ("metadata", old.meta != new.meta),
                ("locality", old.locality != new.locality),
            ])
        },
    );
    Event { action: action(old.is_some(), true), node: new.name.clone(), detail, ..Event::default() }
}

fn about_service(service: &Service) -> Event {
    Event {
        kind: EventKind::Service,
        node: service.node.clone(),
        service: service.name.clone(),
        service_id: service.id.clone(),
        ..Event::default()
    }
}

fn service_event(old: Option<&Arc<Service>>, new: &Service) -> Event {
    let endpoint = |service: &Service| match service.address.trim_start() {
        "" => format_smolstr!("port {}", service.port),
        address => format_smolstr!("{address} port {}", service.port),
    };
    let detail = old.map_or_else(
        || endpoint(new),
        |old| {
            let has_moved = (&old.address, old.port) != (&new.address, new.port);
            let moved = if has_moved { [endpoint(old), endpoint(new)].join(" to ") } else { String::new() };
            let drained = new.drain_weight.map(|weight| format!("weight {weight} by a drain"));
            differences([
                (&moved, has_moved),
                (drained.as_deref().unwrap_or("weight as registered"), old.drain_weight != new.drain_weight),
                ("ports", old.ports != new.ports),
                ("tags", old.tags != new.tags),
                ("tagged addresses", old.tagged_addresses != new.tagged_addresses),
                ("metadata", old.meta != new.meta),
                ("weights", old.weights != new.weights),
                ("locality", old.locality != new.locality),
            ])
        },
    );
    Event { action: action(old.is_some(), true), detail, ..about_service(new) }
}
