//! The local table: the services and checks that this agent
//! wants in the registry, and the current results of the checks.
//!
//! Plain data behind a mutex that is held only briefly. It does no I/O and reads no clock. Each change marks
//! its *group* (a service with its checks, or the node with its own checks) as dirty; `difference` compares
//! groups with a view, and `sync` writes the differences. `results` updates the status of checks, `commit`
//! tracks what the servers have committed, and `journaling` and `adoption` restore the registrations of an earlier
//! process. `files` and `containers` replace the services from these sources.

mod adoption;
mod commit;
mod containers;
mod files;
mod journaling;
mod results;
mod tokens;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
    time::Duration,
};

use lictor_acl::Credential;
use lictor_registry::{
    model::{
        Check, CheckDefinition, CheckId, Key, Node, Origin, Service, ServiceId, ServiceName, Status,
        mesh::SIDECAR_SUFFIX,
    },
    state::State,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use tokio::{sync::oneshot, time::Instant};
use tokio_util::sync::DropGuard;

use super::{
    AgentError,
    check::{self, CheckKind, ScriptChecks},
    containers::{ContainerService, container_of},
    definition::{CheckRegistration, ServiceDefinition},
    proof::{self, Prover},
    sidecar::SIDECAR_PORTS,
};

/// Maximum number of services, and of checks, of one agent.
pub const LOCAL_ROWS_MAX: usize = 65_536;
/// Maximum size of a check's output in bytes, unless its definition sets another. As in Consul.
pub const OUTPUT_MAX: usize = 4096;

/// The result of writing a change to the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    /// The servers have committed the change.
    Committed,
    /// The servers reject the change; the agent keeps trying.
    Refused,
}

/// A change that a caller waits for.
pub(super) struct PendingCommit {
    pub(super) group: Key,
    pub(super) outcome: oneshot::Receiver<CommitOutcome>,
}

/// Identifies a service or a check. The journal stores it as a pair of both keys, of which one is empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RowKey(Key, Key);

impl RowKey {
    fn service(key: Key) -> Self {
        Self(key, Key::default())
    }

    fn check(key: Key) -> Self {
        Self(Key::default(), key)
    }
}

/// The local table. See the module documentation.
pub(super) struct LocalTable {
    pub(super) node: Node,
    pub(super) is_server: bool,
    pub(super) services: BTreeMap<Key, Arc<Service>>,
    pub(super) checks: BTreeMap<Key, LocalCheck>,
    /// The group and ID of each check, to find the checks of a group.
    checks_by_group: BTreeSet<(Key, Key)>,

    /// Services and checks deregistered before adoption, which must not restore them.
    forgotten: BTreeSet<RowKey>,
    /// Groups that the journal has completely and in a newer version than the registry. Adoption skips them.
    restored: BTreeSet<Key>,
    /// Whether [`LocalTable::adopt`] has run.
    pub(super) adopted: bool,
    /// Whether the table has all registrations of the earlier process, from the journal or by adoption.
    pub(super) is_whole: bool,
    /// Services and checks restored from a state that may be
    /// outdated. They are removed if the registry does not have them.
    provisional: BTreeSet<RowKey>,

    /// Services whose tags must be written to the registry, even if other clients may change the tags afterwards.
    tags_to_write: BTreeSet<Key>,
    /// The token for each group, if a client has sent one. The agent's own tokens may be used as well.
    tokens: BTreeMap<Key, Credential>,
    /// The tokens that the settings have for groups that use the token of a heartbeat instead.
    configured_tokens: BTreeMap<Key, Credential>,
    /// The checks of files whose service is not in the files, by that service. They are loaded whenever it is registered.
    attached_checks: BTreeMap<Key, Vec<CheckRegistration>>,
    /// The services of containers as they were last loaded, to skip unchanged ones.
    containers: BTreeMap<Key, ContainerService>,

    /// Groups changed since the last [`LocalTable::take_dirty`].
    dirty: BTreeSet<Key>,
    /// Groups with changes that the servers may not have committed.
    uncommitted: BTreeSet<Key>,
    /// Groups changed since the journal was last written.
    unjournaled: BTreeSet<Key>,
    /// Groups with unjournaled changes that need no acknowledgement, such as a later end of a TTL.
    refreshed: BTreeSet<Key>,
    /// Uncommitted groups with an acknowledged change.
    only_journaled: BTreeSet<Key>,
    /// Callers that wait for the outcome of a group's changes.
    waiting: BTreeMap<Key, Vec<oneshot::Sender<CommitOutcome>>>,
    /// The groups whose last write the servers have rejected, with the reason.
    pub(super) rejections: BTreeMap<Key, String>,

    /// Whether `clock` must be woken for a new deadline.
    new_deadline: bool,
    /// The services that maintenance mode kept from removal at the last [`LocalTable::tick`].
    spared: BTreeSet<Key>,
    /// The checks that need a new runner.
    to_start: BTreeSet<Key>,
    /// The highest [`LocalCheck::run`] so far.
    last_run: u64,

    /// The setting `check_update_interval`.
    output_delay: Duration,
    script_checks: ScriptChecks,
    pub(super) prover: Prover,
    pub(super) sidecar_ports: RangeInclusive<u16>,
    /// The services whose proxy is this process.
    pub(super) proxy_for: Vec<Key>,
    /// The setting `discard_check_output`.
    pub(super) discards_output: bool,
}

/// A check as this agent wants it in the registry, and its local state.
pub(super) struct LocalCheck {
    pub(super) row: Arc<Check>,
    /// `None` if this agent cannot run the check.
    pub(super) kind: Option<&'static dyn CheckKind>,
    /// Identifies the current runner. Results of replaced runners are dropped.
    pub(super) run: u64,
    /// Stops the runner when it is dropped.
    pub(super) runner: Option<DropGuard>,
    /// The credential that has registered it. `None` if the check is restored from an earlier process.
    pub(super) registrant: Option<Credential>,
    /// Whether the status was given at registration or found by a run, rather than assumed.
    pub(super) status_is_known: bool,
    /// When to write a change of the output alone.
    pub(super) output_due: Option<Instant>,
    /// When the current series of critical results began. The status before the first result does not count.
    critical_since: Option<Instant>,
    ttl_ends: Option<Instant>,
    /// Whether a result has set the status since the registration.
    has_result: bool,
    /// Whether the check gets a run ahead of its schedule: it has a tag, or has lost its status with the earlier process.
    pub(super) runs_immediately: bool,
    streak: check::Streak,
}

impl LocalCheck {
    /// What the check runs; `None` if it was registered without a definition.
    pub(super) fn definition(&self) -> Option<&CheckDefinition> {
        self.row.runs.as_deref()
    }

    pub(super) fn is_maintenance_mode(&self) -> bool {
        self.row.is_set_by_operator()
    }

    /// When to deregister the service if the check stays critical.
    fn reap_at(&self) -> Option<Instant> {
        let after = self.definition()?.removes_service_after().filter(|_| !self.row.service_id.is_empty())?;
        self.critical_since?.checked_add(after)
    }

    /// Begins a new period, if this is a TTL check.
    fn start_ttl(&mut self, now: Instant) {
        if self.kind.is_some_and(CheckKind::is_reported) {
            self.ttl_ends = self.definition().and_then(|definition| now.checked_add(definition.ttl));
        }
    }

    /// Takes the result of its row in the registry or the journal.
    fn continue_from(&mut self, former: &Check) {
        Arc::make_mut(&mut self.row).continue_from(former);
        self.has_result = adoption::had_result(former);
        self.status_is_known = true;
    }

    /// Forgets the result of an earlier process. An empty output tells the leader that the check has not run.
    fn forget_result(&mut self) {
        let row = Arc::make_mut(&mut self.row);
        match &mut row.tag {
            Some(tag) => tag.result = None,
            None => row.status = Status::Critical,
        }
        row.output = SmolStr::default();
        self.has_result = false;
    }

    /// The role may have moved while no agent was running. A check with an interval decides about it immediately, so the registry
    /// may keep it until then. A TTL check may get no result for a long time.
    fn forget_role(&mut self) {
        if self.row.tag.is_none() || self.row.result() != Some(Status::Passing) {
            return;
        }
        self.forget_result();
        if self.kind.is_none_or(CheckKind::is_reported) {
            self.set(Status::Critical, SmolStr::default());
        }
    }

    fn set(&mut self, status: Status, output: SmolStr) {
        let row = Arc::make_mut(&mut self.row);
        row.set_result(status);
        row.output = output;
        self.status_is_known = true;
    }
}

/// The group of a check: its service, or the node (the empty key).
pub(super) fn group_of(check: &Check) -> Key {
    check.service_id.key()
}

/// Whether this is the group of the node and its own checks. The other groups have the key of their service.
pub(crate) fn is_node_group(group: &Key) -> bool {
    group.as_str().is_empty()
}

impl LocalTable {
    pub(super) fn new(
        node: Node,
        is_server: bool,
        output_delay: Duration,
        script_checks: ScriptChecks,
        prover: Prover,
    ) -> Self {
        Self {
            node,
            is_server,
            services: BTreeMap::new(),
            checks: BTreeMap::new(),
            checks_by_group: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            restored: BTreeSet::new(),
            adopted: false,
            is_whole: false,
            provisional: BTreeSet::new(),
            tags_to_write: BTreeSet::new(),
            tokens: BTreeMap::new(),
            configured_tokens: BTreeMap::new(),
            attached_checks: BTreeMap::new(),
            containers: BTreeMap::new(),
            dirty: BTreeSet::new(),
            uncommitted: BTreeSet::new(),
            unjournaled: BTreeSet::new(),
            refreshed: BTreeSet::new(),
            only_journaled: BTreeSet::new(),
            waiting: BTreeMap::new(),
            rejections: BTreeMap::new(),
            new_deadline: false,
            spared: BTreeSet::new(),
            to_start: BTreeSet::new(),
            last_run: 0,
            output_delay,
            discards_output: false,
            script_checks,
            prover,
            sidecar_ports: SIDECAR_PORTS,
            proxy_for: Vec::new(),
        }
    }

    /// Whether the group is a service from a configuration file.
    pub(super) fn is_from_file(&self, group: &Key) -> bool {
        self.services.get(group).is_some_and(|service| service.origin == Origin::File)
    }

    /// Whether the group is that of a service which the table does not have.
    fn is_deregistered(&self, group: &Key) -> bool {
        !is_node_group(group) && !self.services.contains_key(group)
    }

    /// Marks a group as changed, so that it is written to the servers.
    fn mark_changed(&mut self, group: Key) {
        self.uncommitted.insert(group.clone());
        self.unjournaled.insert(group.clone());
        self.dirty.insert(group);
    }

    /// Whether a group was changed since the last [`LocalTable::take_dirty`].
    pub(super) fn is_dirty(&self, group: &Key) -> bool {
        self.dirty.contains(group)
    }

    /// The number of groups changed since the last [`LocalTable::take_dirty`].
    pub(super) fn dirty_count(&self) -> usize {
        self.dirty.len()
    }

    /// The groups changed since the last call.
    pub(super) fn take_dirty(&mut self) -> BTreeSet<Key> {
        std::mem::take(&mut self.dirty)
    }

    /// The checks that need a new runner.
    pub(super) fn take_to_start(&mut self) -> BTreeSet<Key> {
        std::mem::take(&mut self.to_start)
    }

    /// Adds or replaces a service with its checks and its proxy. Checks that the same service has already keep their state.
    pub(super) fn put_service(
        &mut self,
        definition: &ServiceDefinition,
        origin: Origin,
        replace_checks: bool,
        token: &Credential,
        now: Instant,
    ) -> Result<(), AgentError> {
        let services = self.with_sidecars(std::slice::from_ref(definition))?;
        let new = services.iter().filter(|new| !self.services.contains_key(&new.service.id.key())).count();
        let checks = services.iter().flat_map(|service| &service.checks);
        let new_checks = checks.filter(|check| !self.checks.contains_key(&check.id.key())).count();
        self.ensure_capacity(new, new_checks)?;
        services.iter().for_each(|service| self.insert_service(service, origin, replace_checks, token, now));
        Ok(())
    }

    fn insert_service(
        &mut self,
        definition: &ServiceDefinition,
        origin: Origin,
        replace_checks: bool,
        token: &Credential,
        now: Instant,
    ) {
        let key = definition.service.id.key();
        let service = Service { node: self.node.name.clone(), origin, ..definition.service.clone() };
        if origin == Origin::File {
            self.set_token(&key, definition.token.clone());
        }
        // The checks of another service, or of a container, do not apply to the service that takes its ID.
        let takes_over = self.has_other_service(&key, &service.name);
        if takes_over || (self.is_from_container(&key) && container_of(&service).is_none()) {
            self.remove_registered_checks(&key, |_| true);
        }
        if takes_over && definition.sidecar.is_none() {
            self.remove_sidecar_of(&key);
        }

        self.containers.remove(&key);
        let before = self.services.insert(key.clone(), Arc::new(service));
        // Reading an unchanged file again must not overwrite tags that other clients have changed.
        let has_own_tags = origin == Origin::Agent
            || takes_over
            || before.is_some_and(|before| before.tags != definition.service.tags);
        if definition.service.enable_tag_override && has_own_tags {
            self.tags_to_write.insert(key.clone());
        }
        self.provisional.remove(&RowKey::service(key.clone()));
        self.mark_changed(key.clone());

        if replace_checks {
            let attached = self.attached_checks.get(&key).into_iter().flatten();
            let wanted: BTreeSet<Key> = definition.checks.iter().chain(attached).map(|check| check.id.key()).collect();
            self.remove_registered_checks(&key, |id| !wanted.contains(id));
        }
        for check in &definition.checks {
            self.insert_check(check, origin, &definition.token.or(token), true, now);
        }
        self.attach_file_checks(&key, now);
        self.rename_checks_of(&key);
    }

    /// Whether the instance with this ID belongs to a service with another name.
    fn has_other_service(&self, id: &Key, name: &ServiceName) -> bool {
        self.services.get(id).is_some_and(|found| !found.is_instance_of(name))
    }

    /// Whether a check of an earlier process was registered for a service whose ID another one has taken since.
    fn is_of_former_service(&self, check: &Check) -> bool {
        self.has_other_service(&group_of(check), &check.service_name) && !check.is_set_by_operator()
    }

    /// Adds or replaces a check that a client registers.
    pub(super) fn put_check(
        &mut self,
        registration: &CheckRegistration,
        token: &Credential,
        now: Instant,
    ) -> Result<(), AgentError> {
        let service_id = &registration.service_id;
        if !service_id.is_empty() && !self.services.contains_key(&service_id.key()) {
            return Err(AgentError::UnknownService(service_id.clone()));
        }
        self.ensure_capacity(0, usize::from(!self.checks.contains_key(&registration.id.key())))?;
        self.insert_check(registration, Origin::Agent, token, registration.status.is_none(), now);
        Ok(())
    }

    fn ensure_capacity(&self, services: usize, checks: usize) -> Result<(), AgentError> {
        let fits = self.services.len() + services <= LOCAL_ROWS_MAX && self.checks.len() + checks <= LOCAL_ROWS_MAX;
        if fits { Ok(()) } else { Err(AgentError::TooMany(LOCAL_ROWS_MAX)) }
    }

    /// Adds or replaces a check. With `keep_state`, an existing check keeps its status and output. It keeps its runner
    /// if its definition is unchanged. Maintenance mode is never replaced.
    fn insert_check(
        &mut self,
        registration: &CheckRegistration,
        origin: Origin,
        token: &Credential,
        keep_state: bool,
        now: Instant,
    ) {
        if self.checks.get(&registration.id.key()).is_some_and(LocalCheck::is_maintenance_mode) {
            return;
        }

        let mut row = self.row(registration, origin);
        let token = registration.token.or(token);
        if let Some(definition) = row.runs.as_mut().filter(|_| origin == Origin::Agent) {
            self.prover.set_registrant(definition, &token);
            self.prover.sign(&mut row);
        }

        let key = row.id.key();
        self.provisional.remove(&RowKey::check(key.clone()));
        self.mark_changed(group_of(&row));

        // The status in a file is that of a new check. After a restart, the registry has the current one.
        let mut status_is_known = registration.status.is_some() && (origin != Origin::File || self.adopted);
        if let Some(old_group) = self.checks.get(&key).map(|old| group_of(&old.row)) {
            self.checks_by_group.remove(&(old_group.clone(), key.clone()));
            self.checks_by_group.insert((group_of(&row), key.clone()));
            self.mark_changed(old_group);
        }

        // Before adoption, the registry may have the result of an earlier process.
        let is_continued = self.checks.get(&key).is_some_and(|old| row.decides_as(&old.row));
        if row.result().is_none() && self.adopted && !is_continued {
            row.set_result(Status::Critical);
        }

        if let Some(old) = self.checks.get_mut(&key) {
            if keep_state && is_continued {
                row.continue_from(&old.row);
                status_is_known = old.status_is_known;
            }
            if proof::same_definition(&old.row, &row) && old.kind.is_some() {
                // The thresholds count from the status that the registration sets.
                if old.row.result() != row.result() {
                    old.streak = check::Streak::default();
                }
                old.row = Arc::new(row);
                old.registrant = Some(token);
                old.status_is_known = status_is_known;
                // A new registration gives the service time to recover. An alias has no next result that would start that time.
                let is_failing_alias = old.kind.is_some_and(|kind| !kind.is_reported())
                    && old.row.any_definition().interval.is_zero()
                    && old.row.status == Status::Critical;
                old.critical_since = old.critical_since.filter(|_| is_failing_alias).map(|_| now);
                // Reading a file again is no sign of life. But only the end of a TTL lets a dead service fail again.
                if origin != Origin::File || old.ttl_ends.is_none() {
                    old.start_ttl(now);
                }
                return;
            }
        }

        let kind = check::runnable_kind(&registration.definition, origin, self.script_checks).ok();
        self.start(row, kind, status_is_known, now).registrant = Some(token);
    }

    fn row(&self, registration: &CheckRegistration, origin: Origin) -> Check {
        let service_name = self.service_name(&registration.service_id);
        Check { node: self.node.name.clone(), service_name, origin, ..registration.row() }
    }

    /// Empty for the node, and for an unknown ID.
    fn service_name(&self, id: &ServiceId) -> ServiceName {
        self.services.get(&id.key()).map_or_default(|service| service.name.clone())
    }

    /// Inserts a check with fresh local state, and requests a runner if its kind needs one.
    fn start(
        &mut self,
        row: Check,
        kind: Option<&'static dyn CheckKind>,
        status_is_known: bool,
        now: Instant,
    ) -> &mut LocalCheck {
        self.last_run += 1;
        let key = row.id.key();
        let is_reported = kind.is_some_and(CheckKind::is_reported);
        // The registry may still have the tag of an earlier process.
        let runs_immediately = row.tag.is_some() && !row.any_definition().interval.is_zero();
        let mut check = LocalCheck {
            row: Arc::new(row),
            kind,
            run: self.last_run,
            runner: None,
            registrant: None,
            status_is_known,
            output_due: None,
            critical_since: None,
            ttl_ends: None,
            has_result: false,
            runs_immediately,
            streak: check::Streak::default(),
        };
        check.start_ttl(now);

        if kind.is_some() && !is_reported {
            self.to_start.insert(key.clone());
        }
        self.checks_by_group.insert((group_of(&check.row), key.clone()));
        self.checks.remove(&key);
        self.checks.entry(key).or_insert(check)
    }

    /// Signs the checks again, after the agent's token has changed.
    pub(super) fn renew_proofs(&mut self) {
        let signed = self.checks.values_mut().filter(|check| check.kind.is_some() && check.row.origin == Origin::Agent);
        let changed =
            signed.filter_map(|check| self.prover.sign(Arc::make_mut(&mut check.row)).then(|| group_of(&check.row)));
        self.dirty.extend(changed);
    }

    /// Adds a check that has its final status and is not run.
    pub(super) fn add_reported_check(&mut self, row: Check, now: Instant) {
        self.mark_changed(group_of(&row));
        self.start(row, None, true, now).has_result = true;
    }

    /// Whether this service's tags must be written to the registry, even if other clients may change them afterwards.
    pub(super) fn overwrites_tags(&self, group: &Key) -> bool {
        self.tags_to_write.contains(group)
    }

    /// The checks of a group.
    pub(super) fn checks_of<'a>(&'a self, group: &'a Key) -> impl Iterator<Item = &'a LocalCheck> {
        let entries =
            self.checks_by_group.range((group.clone(), Key::default())..).take_while(move |(other, _)| other == group);
        entries.filter_map(|(_, check)| self.checks.get(check))
    }

    /// Updates the service name in a service's checks.
    fn rename_checks_of(&mut self, service: &Key) {
        let Some(name) = self.services.get(service).map(|service| service.name.clone()) else { return };
        let stale = self.checks_of(service).filter(|check| check.row.service_name != name);
        let stale: Vec<Key> = stale.map(|check| check.row.id.key()).collect();
        for check in stale {
            if let Some(check) = self.checks.get_mut(&check) {
                Arc::make_mut(&mut check.row).service_name = name.clone();
            }
        }
    }

    /// Removes checks that a new registration replaces. Maintenance mode is no part of a registration, so it stays.
    fn remove_registered_checks(&mut self, group: &Key, is_gone: impl Fn(&Key) -> bool) {
        self.remove_checks_of(group, |check| !check.is_maintenance_mode() && is_gone(&check.row.id.key()));
    }

    fn remove_checks_of(&mut self, group: &Key, is_gone: impl Fn(&LocalCheck) -> bool) {
        let gone = self.checks_of(group).filter(|check| is_gone(check));
        let checks: Vec<Key> = gone.map(|check| check.row.id.key()).collect();
        checks.iter().for_each(|check| _ = self.remove_check_entry(check));
    }

    /// Removes a check, which stops its runner, and returns its group.
    fn remove_check_entry(&mut self, key: &Key) -> Option<Key> {
        let group = self.checks.remove(key).map(|check| group_of(&check.row))?;
        self.checks_by_group.remove(&(group.clone(), key.clone()));
        self.forget(RowKey::check(key.clone()));
        self.mark_changed(group.clone());
        Some(group)
    }

    /// Keeps adoption from restoring a deregistered service or check.
    fn forget(&mut self, row: RowKey) {
        if !self.adopted && self.forgotten.len() < LOCAL_ROWS_MAX {
            self.forgotten.insert(row);
        }
    }

    /// Removes a service with its checks, and the proxy registered with it.
    /// Does nothing if the service does not exist. Returns the changed groups.
    pub(super) fn remove_service(&mut self, id: &ServiceId) -> Vec<Key> {
        let key = id.key();
        self.remove_service_entry(key.clone());
        let sidecar = self.remove_sidecar_of(&key);
        std::iter::once(key).chain(sidecar).collect()
    }

    /// The group of the proxy that is registered with a service.
    pub(super) fn sidecar_group(&self, service: &Key) -> Option<Key> {
        let sidecar = Key::new(&format!("{service}{SIDECAR_SUFFIX}"));
        let belongs_to_it = self.services.get(&sidecar)?.sidecar_of().as_ref() == Some(service);
        belongs_to_it.then_some(sidecar)
    }

    fn remove_sidecar_of(&mut self, service: &Key) -> Option<Key> {
        let sidecar = self.sidecar_group(service)?;
        self.remove_service_entry(sidecar.clone());
        Some(sidecar)
    }

    fn remove_service_entry(&mut self, key: Key) {
        self.services.remove(&key);
        self.containers.remove(&key);
        self.configured_tokens.remove(&key);
        self.tags_to_write.remove(&key);
        self.remove_checks_of(&key, |_| true);
        self.forget(RowKey::service(key.clone()));
        self.mark_changed(key);
    }

    /// Removes a check and returns its group. Does nothing if the check does not exist.
    pub(super) fn remove_check(&mut self, id: &CheckId, state: &State) -> Key {
        let key = id.key();
        let removed = self.remove_check_entry(&key);
        let group = removed.or_else(|| state.node_check(&self.node.name, id).map(|check| group_of(check)));
        self.forget(RowKey::check(key));
        let group = group.unwrap_or_default();
        self.mark_changed(group.clone());
        group
    }
}
