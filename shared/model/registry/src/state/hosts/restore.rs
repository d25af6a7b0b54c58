//! Keeps a restore from changing which hosts belong to the cluster.
//!
//! The present hosts and invitations stay. Those of the archive are restored too, because a new cluster needs them, unless the
//! name has a later admission, the host has ended, or the timeline has the deletion of the token.

use std::{collections::HashSet, mem, sync::Arc};

use lictor_base::time::Time;
use uuid::Uuid;

use super::key_of;
use crate::{
    level::Feature,
    model::{
        AccessToken, Host, HostStatus, Index,
        timeline::{Action, Event, EventKind, Place},
    },
    state::{AccessRow, Record, State, StateWithKeys, apply::Changes},
};

impl StateWithKeys {
    /// The invitations and the tokens of hosts that the leader proposes instead of the `archived` ones. Blocks.
    pub fn restored_memberships(&self, archived: &State) -> Vec<Record> {
        let mut restored = archived.with_hosts().into_owned();
        let memberships = restored.membership_tokens().map(|token| token.accessor);
        let missing: HashSet<Uuid> = memberships.filter(|id| self.access_token(*id).is_none()).collect();
        if !missing.is_empty() {
            for accessor in self.deleted_tokens().filter(|id| missing.contains(id)) {
                restored.access.put(&AccessRow::TokenGone(accessor));
            }
        }

        // From that level on, the last step of the restore does this, so that it misses no change.
        if !self.level().has(Feature::Hosts) {
            restored.merge_hosts(&self.with_hosts());
        }
        let tokens = restored.membership_tokens().map(|token| AccessToken::clone(token).at_level(self.level()));
        tokens.map(|token| Record::Access(AccessRow::Token(Arc::new(token)))).collect()
    }

    fn deleted_tokens(&self) -> impl Iterator<Item = Uuid> {
        let is_deletion = |event: &Event| event.kind == EventKind::Token && event.action == Action::Removed;
        self.events(Place::END, Index(0), is_deletion).filter_map(|entry| entry.event()?.id.parse().ok())
    }
}

impl State {
    fn membership_tokens(&self) -> impl Iterator<Item = &Arc<AccessToken>> {
        self.access_tokens().filter(|token| self.is_membership(token.accessor))
    }

    /// Completes this restored state, which is about to replace the `present` one.
    pub(in crate::state) fn restore_hosts(&mut self, present: &Self, now: Time) {
        // All readers get the whole state.
        let changes = &mut Changes::at(now);
        if self.hosts.rows.is_empty() {
            self.convert_descriptions(changes);
        }
        let archived = self.clone();
        self.merge_hosts(present);

        for host in self.hosts.rows.clone().values() {
            let name = &host.id.name;
            let Some(node) = self.node(name) else { continue };
            let is_foreign = archived.current_host(name).is_none() && self.node_of_host(host).is_none();
            if self.check_node_id(name, node.id).is_err() && !self.is_server(name) {
                self.deregister_node(name, changes);
            } else if is_foreign && host.ended().is_none() && present.node_of_host(host).is_none() {
                // A host that runs takes its node back. The token of an absent one would write the restored node.
                self.end_host(host, HostStatus::Replaced(now), changes);
            }
        }
    }

    fn merge_hosts(&mut self, present: &Self) {
        let archived = self.clone();
        let mut rows = mem::take(&mut self.hosts).rows;
        for token in archived.hosts().chain(present.hosts()).flat_map(|host| &host.tokens) {
            self.access.put(&AccessRow::TokenGone(token.accessor));
        }
        for host in present.hosts() {
            if rows.get(&key_of(&host.id)).is_none_or(|archived| archived.ended().is_none()) {
                rows.insert(key_of(&host.id), host.clone());
            }
        }

        // An archive lacks the secrets.
        let find = |accessor| present.access_token(accessor).or_else(|| archived.access_token(accessor));
        let mut tokens: Vec<_> = present.access_tokens().filter(|token| token.invitee.is_some()).collect();
        for host in rows.values().rev() {
            if host.ended().is_some() {
                self.hosts.put(host.clone());
                continue;
            }
            let mut host = Host::clone(host);
            host.tokens.retain(|token| find(token.accessor).is_some());
            let is_latest = self.hosts_named(&host.id.name).next().is_none();
            if is_latest && !host.tokens.is_empty() {
                tokens.extend(host.tokens.iter().filter_map(|token| find(token.accessor)));
                self.hosts.put(Arc::new(host));
            }
        }
        for token in tokens {
            self.access.put(&AccessRow::Token(token.clone()));
        }
    }
}
