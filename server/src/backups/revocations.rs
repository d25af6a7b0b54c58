//! Corrects a staged archive before its last step, so that the revocations since it was saved outlast the restore.
//!
//! The registry's table of revocations says what was revoked. A token or an intention that the registry merely lacks comes from the archive.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use lictor_acl::{Authority, Level, Resource};
use lictor_archive::Manifest;
use lictor_backend::forward::AskError;
use lictor_base::time::Time;
use lictor_mesh::Calls;
use lictor_registry::{
    command::Premise,
    level::Feature,
    model::{
        AccessToken, Index, Key,
        timeline::{Action, Cause, Event, EventKind, Mark, Place},
    },
    state::{AccessRow, Loader, MeshRow, Record, Revoked, State, StateWithKeys},
};
use uuid::Uuid;

use super::{
    initial_tokens::InitialTokens,
    regrants::rights,
    warnings::{call_name, listing, token_name},
};
use crate::last_management::{find_manager, has_management_policy, lasts};

const UNDO: &str = "If that was a mistake, restore again with -undo-revocations";

/// The access control and the mesh of a restore in progress, and what they have kept so far.
pub struct Comparison {
    staged: Loader,
    saved: Mark,
    is_consul: bool,
    /// The revocations up to this index are undone.
    undone: Option<Index>,
    /// Whether the archive is of this cluster, or of one whose tokens this one has restored.
    is_related: bool,
    initial_tokens: InitialTokens,
    /// Whether the table of revocations is older than the archive.
    is_recorded: bool,
    has_revoked_manager: bool,
    deleted_tokens: Vec<Arc<AccessToken>>,
    /// The deleted tokens of present hosts, which `-undo-revocations` cannot bring back.
    host_tokens: Vec<Arc<AccessToken>>,
    newer_managers: Vec<Arc<AccessToken>>,
    denied_calls: BTreeSet<(Key, Key)>,
}

/// What the leader stages in addition, and what the last step assumes.
pub struct Corrections {
    pub records: Vec<Record>,
    pub premises: Vec<Premise>,
}

impl Comparison {
    pub fn new(manifest: &Manifest, is_related: bool, undone: Option<Index>, initial_tokens: InitialTokens) -> Self {
        Self {
            staged: Loader::default(),
            saved: manifest.saved(),
            is_consul: manifest.is_consul(),
            undone,
            is_related,
            initial_tokens,
            is_recorded: manifest.has_revocations,
            has_revoked_manager: false,
            deleted_tokens: Vec::new(),
            host_tokens: Vec::new(),
            newer_managers: Vec::new(),
            denied_calls: BTreeSet::new(),
        }
    }

    /// Call it for each staged record, also for those of the corrections.
    pub fn add(&mut self, record: &Record) {
        if let Record::Access(_) | Record::Host(_) | Record::Mesh(_) = record {
            self.staged.push(record.clone());
        }
    }

    /// Blocks. `caller` is the accessor ID of the token that restores.
    ///
    /// # Errors
    /// No management token would remain.
    pub fn correct(
        &mut self,
        present: &StateWithKeys,
        authority: &Authority,
        caller: Option<Uuid>,
    ) -> Result<Corrections, AskError> {
        let mut access = self.initial_tokens.against_recreation(&self.staged.clone().finish(Index(1)), present);
        self.has_revoked_manager |= !access.is_empty();
        let staged = self.staged_with(&access);
        let unrecorded = self.unrecorded(present);
        access.extend(self.delete_tokens(&staged.with_hosts(), present, &unrecorded, authority));
        if self.has_revoked_manager {
            access.extend(self.add_managers(&staged, present, authority, caller));
        }

        let manager = find_manager(authority, &self.staged_with(&access), caller.unwrap_or_default());
        let is_needed = self.has_revoked_manager && authority.is_enabled() && !authority.settings().has_other_primary();
        if is_needed && manager.is_none() {
            return Err(AskError::Rejected(
                "the snapshot's management tokens were deleted since, and nothing was changed: first create a token with the \
                 policy global-management, or restore with -undo-revocations"
                    .into(),
            ));
        }

        let premise = |accessor| Some(Premise::Token { accessor, version: present.grants_version(accessor)? });
        let premises = [caller, manager].into_iter().flatten().filter_map(premise).collect();
        let mesh = self.deny_calls(&staged, present, &unrecorded).into_iter().map(Record::Mesh);
        Ok(Corrections { records: access.into_iter().map(Record::Access).chain(mesh).collect(), premises })
    }

    fn staged_with(&self, rows: &[AccessRow]) -> StateWithKeys {
        let mut staged = self.staged.clone();
        rows.iter().for_each(|row| staged.push(Record::Access(row.clone())));
        staged.finish(Index(1))
    }

    /// The indexes of a rebuilt or recovered cluster say nothing about an archive, and clocks differ. So either is enough.
    fn follows_archive(&self, at: Mark) -> bool {
        at.index > self.saved.index || at.time > self.saved.time
    }

    /// Even a later archive of Consul knows nothing of the revocations here.
    fn is_unknown_to_archive(&self, at: Mark) -> bool {
        self.is_consul || self.follows_archive(at)
    }

    fn outlasts(&self, at: Mark) -> bool {
        self.undone.map_or_else(|| self.is_unknown_to_archive(at), |undone| at.index > undone)
    }

    /// COMPAT(0.5.0): delete `Unrecorded` and `Manifest::has_revocations` when no backup from below level 6 is in use.
    fn unrecorded(&self, present: &StateWithKeys) -> Unrecorded {
        let mut found = Unrecorded::default();
        if self.is_recorded && present.level().has(Feature::Revocations) {
            return found;
        }
        let is_wanted = |event: &Event| {
            event.kind == EventKind::Intentions || (event.kind == EventKind::Token && event.action == Action::Removed)
        };
        let recorded: BTreeSet<_> = present.revocations().map(|row| row.at).collect();
        for entry in present.events(Place::END, Index(0), is_wanted) {
            let at = entry.stamp.at;
            let Some(event) = entry.event().filter(|_| !recorded.contains(&at)) else { continue };
            if let Ok(accessor) = event.id.parse() {
                found.tokens.entry(accessor).or_insert(at);
            } else if entry.stamp.author.cause != Cause::Leader && self.follows_archive(at) && self.outlasts(at) {
                found.destinations.insert(Key::new(&event.name));
            }
        }
        found
    }

    fn delete_tokens(
        &mut self,
        staged: &State,
        present: &State,
        unrecorded: &Unrecorded,
        authority: &Authority,
    ) -> Vec<AccessRow> {
        let now = Time::now();
        let forgotten = present.revoked_at(&Revoked::Forgotten).filter(|_| self.is_related);
        let mut rows = Vec::new();
        for token in staged.access_tokens().filter(|token| token.is_valid_at(now)) {
            let secret = token.secret.digest();
            if present.access_token_by_secret(secret).is_some() {
                continue;
            }
            let recorded = present.revoked_at(&Revoked::Token(secret));
            let marks = [recorded, unrecorded.tokens.get(&token.accessor).copied(), forgotten];
            let marks = || marks.into_iter().flatten();
            let is_revoked = marks().any(|at| self.is_unknown_to_archive(at));
            let stays_revoked = marks().any(|at| self.outlasts(at));

            if is_spent(token, staged, present) {
                rows.extend(is_revoked.then_some(AccessRow::TokenGone(token.accessor)));
                if is_revoked && !stays_revoked && is_of_current_host(token, staged, present) {
                    self.host_tokens.push(token.clone());
                }
                continue;
            }
            if is_revoked && !self.has_revoked_manager {
                self.has_revoked_manager = manages(token, staged, authority);
            }
            if stays_revoked {
                rows.push(AccessRow::TokenGone(token.accessor));
                self.deleted_tokens.push(token.clone());
            }
        }
        rows
    }

    /// One of the present management tokens has replaced that of the archive, and may be the only one that the operator has.
    fn add_managers(
        &mut self,
        staged: &State,
        present: &State,
        authority: &Authority,
        caller: Option<Uuid>,
    ) -> Vec<AccessRow> {
        let mut rows = Vec::new();
        for token in present.access_tokens() {
            // If the deleted ones return, the others are not needed, and may be an intruder's.
            let may_be_successor = self.undone.is_none() && has_management_policy(present, &token.grants);
            let is_candidate = Some(token.accessor) == caller || may_be_successor;
            let is_newer = is_candidate && staged.access_token_by_secret(token.secret.digest()).is_none();
            if is_newer && manages(token, present, authority) && manages(token, staged, authority) {
                rows.push(AccessRow::Token(token.clone()));
                self.newer_managers.push(token.clone());
            }
        }
        rows
    }

    fn deny_calls(&mut self, staged: &State, present: &State, unrecorded: &Unrecorded) -> Vec<MeshRow> {
        // A replica stays as it is.
        let Some(ca) = present.mesh_ca().filter(|ca| !ca.is_copy()) else { return Vec::new() };
        // The history does not tell grants from revocations, and would deny nearly all calls of another mesh.
        let is_same_mesh = staged.mesh_ca().is_none_or(|archived| archived.id == ca.id);

        let archived = Calls::of(staged, ca.default_policy);
        let current = Calls::of(present, ca.default_policy);
        let mut revoked = archived.clone();
        for destination in unrecorded.destinations.iter().filter(|_| is_same_mesh) {
            revoked.copy_destination(&current, destination);
        }
        for revocation in present.revocations().filter(|row| self.outlasts(row.at)) {
            if revocation.of != Revoked::Forgotten || self.is_related {
                revoked.revoke(revocation);
            }
        }

        let narrowed = archived.narrowed(&current, &revoked);
        self.denied_calls.extend(archived.allowed_beyond(&narrowed));
        narrowed.changes_of(staged, present)
    }

    /// Logs what the restore has kept, and returns the warnings for the operator.
    pub fn report(mut self, before: &State, restored: &State) -> Vec<String> {
        // Logouts must not displace the other tokens from the warning.
        self.deleted_tokens.sort_by_key(|token| !token.auth_method.is_empty());
        let tokens: Vec<_> = self.deleted_tokens.iter().map(|token| token_name(token)).collect();
        let calls: Vec<_> = self.denied_calls.iter().map(call_name).collect();
        for revoked in tokens.iter().chain(&calls) {
            tracing::warn!(%revoked, "restore keeps a revocation");
        }

        let managers: Vec<_> = self.newer_managers.iter().map(|token| token_name(token)).collect();
        for token in &managers {
            tracing::warn!(%token, "restore keeps a newer management token");
        }

        let is_own = |token: &AccessToken| token.auth_method.is_empty() && !before.is_membership(token.accessor);
        let mut successors = Vec::new();
        if self.deleted_tokens.iter().any(|token| is_own(token)) {
            for token in before.access_tokens().filter(|token| is_own(token)) {
                if restored.access_token_by_secret(token.secret.digest()).is_none() {
                    let token = token_name(token);
                    tracing::warn!(%token, "restore removes a newer token");
                    successors.push(token);
                }
            }
        }

        let of_hosts: Vec<_> = self.host_tokens.iter().map(|token| token_name(token)).collect();
        let warnings = [
            listing("these tokens stay deleted", &tokens, UNDO),
            listing("these tokens of hosts stay deleted", &of_hosts, "Run `lictor invite -node=NAME` for their hosts"),
            listing("these calls stay denied", &calls, UNDO),
            listing("these newer management tokens stay", &managers, "One of the snapshot was deleted since"),
            listing(
                "the restore removes these newer tokens",
                &successors,
                "If one has replaced a deleted token, create it again with `lictor acl token create -secret`",
            ),
        ];
        warnings.into_iter().flatten().collect()
    }
}

/// What the timeline knows of the time before the table of revocations.
#[derive(Default)]
struct Unrecorded {
    /// The last deletion of each accessor ID.
    tokens: HashMap<Uuid, Mark>,
    /// The destinations whose intentions have changed.
    destinations: BTreeSet<Key>,
}

/// Whether the token is an invitation, or of a host that the registry still knows. Its end is then no mistake to undo.
fn is_spent(token: &AccessToken, staged: &State, present: &State) -> bool {
    let host = staged.host_of_token(token.accessor);
    token.invitee.is_some() || host.is_some_and(|host| present.hosts_named(&host.id.name).next().is_some())
}

fn is_of_current_host(token: &AccessToken, staged: &State, present: &State) -> bool {
    let Some(archived) = staged.host_of_token(token.accessor) else { return false };
    present.current_host(&archived.id.name).is_some_and(|current| current.id == archived.id)
}

/// Whether the token lasts, and would have `acl:write` in this state.
fn manages(token: &AccessToken, state: &State, authority: &Authority) -> bool {
    let settings = authority.settings();
    lasts(token)
        && rights(state, &token.grants, &settings.datacenter, settings.allows_by_default).allow(
            Resource::Acl,
            Level::Write,
            "",
        )
}
