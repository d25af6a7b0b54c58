//! Keeps a restore from changing which hosts belong to the cluster.
//!
//! The present hosts and invitations stay. Those of the archive are restored too, because a new cluster needs them, unless the
//! name has a later admission, the host has ended, or the leader has left out its revoked tokens.

use std::{mem, sync::Arc};

use lictor_base::time::Time;

use super::key_of;
use crate::{
    model::{Host, HostStatus, Node},
    state::{AccessRow, State, apply::Changes, replay::Rule},
};

impl State {
    /// Completes this restored state, which is about to replace the `present` one.
    pub(in crate::state) fn restore_hosts(&mut self, present: &Self, now: Time) {
        // All readers get the whole state.
        let changes = &mut Changes::at(now);
        if !present.predates(Rule::ExplicitClaims) {
            self.rise.clone_from(&present.rise);
        }
        if self.hosts.rows.is_empty() {
            self.convert_descriptions(changes);
        }
        let archived = self.clone();
        self.merge_hosts(present);

        for host in self.hosts.rows.clone().values() {
            let name = &host.id.name;
            let Some(node) = self.node(name) else { continue };
            if self.is_node_of_ended(host, node, &archived) {
                self.deregister_node(name, changes);
                continue;
            }

            // A host that runs takes its node back. The token of any other one would write the restored node.
            let is_foreign = !self.may_be_node_of(host, node) && archived.current_host(name).is_none();
            let runs = present.node_of_host(host).is_some() && present.is_alive(name);
            if is_foreign && !runs && host.ended().is_none() {
                self.end_host(host, HostStatus::Replaced(now), changes);
            }
        }
    }

    /// Whether a restored `node` with the name of `host` belongs to a host that has ended.
    fn is_node_of_ended(&self, host: &Host, node: &Node, archived: &Self) -> bool {
        if self.is_server(&node.name) {
            return false;
        }
        // Its last node ID may be unknown, or another one than in the archive.
        let saved = archived.current_host(&node.name).filter(|saved| saved.id == host.id);
        let was_own = saved.is_some_and(|saved| archived.node_ending_with(saved).is_some());
        (was_own && self.current_host(&node.name).is_none()) || self.check_node_id(&node.name, node.id).is_err()
    }

    /// Whether this cluster has issued the host's tokens: those from an archive lack their secrets.
    fn has_issued(&self, host: &Host) -> bool {
        let mut tokens = host.tokens.iter().filter_map(|token| self.access_token(token.accessor));
        tokens.any(|token| token.secret.text().is_some())
    }

    fn merge_hosts(&mut self, present: &Self) {
        let archived = self.clone();
        let mut rows = mem::take(&mut self.hosts).rows;
        for token in archived.hosts().chain(present.hosts()).flat_map(|host| &host.tokens) {
            self.access.put(&AccessRow::TokenGone(token.accessor));
        }
        for host in present.hosts() {
            if rows.get(&key_of(&host.id)).is_some_and(|archived| archived.ended().is_some()) {
                continue;
            }
            rows.insert(key_of(&host.id), host.clone());
            if present.has_issued(host) {
                // Another cluster has admitted these.
                for later in archived.hosts_named(&host.id.name).filter(|other| other.id.admitted > host.id.admitted) {
                    rows.remove(&key_of(&later.id));
                }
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
