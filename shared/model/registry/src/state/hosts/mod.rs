//! The table of admitted hosts, which only servers have. A credential belongs to one host, and not to its name.
//!
//! A name has a record for each admission. Only the latest one can have tokens: it is the name's *current* host. A host
//! that was removed or replaced has *ended*. Its record stays, so that neither an earlier invitation nor a restore brings
//! it back. Only a decision ends a host: its removal, its expiry, another admission, or an explicit claim of its name. An invitation is a token with an [`Invitee`](crate::model::Invitee).
//!
//! - `admission` decides who gets a name, and `nodes` what a registration under that name means.
//! - `restore` merges the hosts of an archive with the present ones.

mod admission;
mod error;
mod nodes;
mod restore;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use lictor_base::time::Time;
use uuid::Uuid;

pub use self::{admission::check_host_name, error::HostError};
use super::{AccessRow, State, apply::Changes};
use crate::{
    command::{Applicant, HostCommand, Refusal},
    model::{AccessToken, Host, HostId, HostStatus, Key},
};

/// The most records of hosts that have ended. Those of replaced hosts are dropped first, the oldest before the others.
const MAX_ENDED: usize = 10_000;

/// The folded name, and the time of admission.
type HostKey = (Key, u64);

fn key_of(id: &HostId) -> HostKey {
    (id.name.key(), id.admitted.0)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Hosts {
    pub rows: OrdMap<HostKey, Arc<Host>>,
    /// The current hosts, by the accessor IDs of their tokens.
    by_token: OrdMap<Uuid, HostKey>,
    /// The current hosts, by their node IDs. In older data, several may have the same one.
    by_node_id: OrdSet<(Uuid, HostKey)>,
}

impl Hosts {
    pub fn put(&mut self, host: Arc<Host>) {
        self.remove(&host.id);
        if host.ended().is_none() {
            self.by_token.extend(host.tokens.iter().map(|token| (token.accessor, key_of(&host.id))));
            self.by_node_id.extend(host.node_id.map(|node_id| (node_id, key_of(&host.id))));
        }
        self.rows.insert(key_of(&host.id), host);
    }

    fn remove(&mut self, id: &HostId) {
        let Some(former) = self.rows.remove(&key_of(id)) else { return };
        for token in &former.tokens {
            self.by_token.remove(&token.accessor);
        }
        if let Some(node_id) = former.node_id {
            self.by_node_id.remove(&(node_id, key_of(id)));
        }
    }

    /// A host is forgotten with its last token.
    pub fn remove_token(&mut self, accessor: Uuid) {
        let Some(host) = self.of_token(accessor) else { return };
        let mut host = Host::clone(host);
        host.tokens.retain(|token| token.accessor != accessor);
        if host.tokens.is_empty() {
            self.remove(&host.id);
        } else {
            self.put(Arc::new(host));
        }
    }

    fn of_token(&self, accessor: Uuid) -> Option<&Arc<Host>> {
        self.rows.get(self.by_token.get(&accessor)?)
    }

    fn with_node_id(&self, node_id: Uuid) -> impl Iterator<Item = &Arc<Host>> {
        let keys = self.by_node_id.range((node_id, HostKey::default())..).take_while(move |(id, _)| *id == node_id);
        keys.filter_map(|(_, key)| self.rows.get(key))
    }

    /// Makes room for another host that has ended.
    fn limit_ended(&mut self) {
        let ended = || self.rows.values().filter(|host| host.ended().is_some());
        if self.rows.len() < MAX_ENDED || ended().count() < MAX_ENDED {
            return;
        }
        let least_needed = ended().min_by_key(|host| (matches!(host.status, HostStatus::Removed(_)), host.ended()));
        if let Some(host) = least_needed.cloned() {
            self.remove(&host.id);
        }
    }
}

/// Reads.
impl State {
    /// All records, by name and time of admission.
    pub fn hosts(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.hosts.rows.values()
    }

    /// The records of a name, the latest first.
    pub fn hosts_named(&self, name: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let name = Key::new(name);
        self.hosts.rows.range((name.clone(), 0)..=(name, u64::MAX)).rev().map(|(_, host)| host)
    }

    pub fn current_host(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts_named(name).next().filter(|host| host.ended().is_none())
    }

    /// The invitations that have not expired.
    pub fn invitations(&self, now: Time) -> impl Iterator<Item = &Arc<AccessToken>> {
        self.access_tokens().filter(move |token| token.invitee.is_some() && token.is_valid_at(now))
    }

    /// Those of them that are for this node alone.
    pub fn invitations_for(&self, name: &str, now: Time) -> Vec<Uuid> {
        let invited = |token: &AccessToken| Some(token.invitee.as_ref()?.node()?.key());
        let name = Some(Key::new(name));
        self.invitations(now).filter(|token| invited(token) == name).map(|token| token.accessor).collect()
    }

    /// The current host that has this token.
    pub fn host_of_token(&self, accessor: Uuid) -> Option<&Arc<Host>> {
        self.hosts.of_token(accessor)
    }

    pub fn is_host_token(&self, token: &AccessToken) -> bool {
        self.host_of_token(token.accessor).is_some()
    }

    /// Whether an agent has the token that was issued for its name.
    pub fn is_admitted(&self, applicant: &Applicant) -> bool {
        self.current_host(&applicant.name).is_some_and(|host| applicant.proves_to_be(host))
    }

    /// Whether a token is an invitation, or belongs to a host.
    pub fn is_membership(&self, accessor: Uuid) -> bool {
        self.host_of_token(accessor).is_some() || self.access_token(accessor).is_some_and(|own| own.invitee.is_some())
    }
}

/// Writes.
impl State {
    pub(super) fn write_host(&mut self, command: &HostCommand, changes: &mut Changes) -> Result<(), Refusal> {
        match command {
            HostCommand::Admit(claim) => self.admit_host(claim, changes)?,
            HostCommand::Remove(id) => self.remove_host(self.require_latest(id)?, changes),
            HostCommand::Forget(id) => self.delete_tokens(&self.require_current(id)?, changes),
            HostCommand::NotePresence(id) => {
                let host = self.require_current(id)?;
                self.hosts.put(Arc::new(Host { status: self.presence_of(&host, changes.time), ..host }));
            }
        }
        Ok(())
    }

    fn require_current(&self, id: &HostId) -> Result<Host, HostError> {
        let host = self.require_latest(id)?;
        if host.ended().is_some() {
            return Err(HostError::NotCurrent(id.name.clone()));
        }
        Ok(host)
    }

    fn require_latest(&self, id: &HostId) -> Result<Host, HostError> {
        match self.hosts_named(&id.name).next() {
            Some(host) if host.id.admitted == id.admitted => Ok(Host::clone(host)),
            _ => Err(HostError::NotCurrent(id.name.clone())),
        }
    }

    fn presence_of(&self, host: &Host, now: Time) -> HostStatus {
        if self.is_present(host) { HostStatus::Joined } else { HostStatus::Absent(now) }
    }

    /// For a host that has ended, it ends what would have admitted it since.
    fn remove_host(&mut self, mut host: Host, changes: &mut Changes) {
        if host.ended().is_none()
            && let Some(node) = self.node_ending_with(&host)
        {
            host.node_id = host.node_id.or(node.id);
            self.deregister_node(&host.id.name, changes);
        }
        for invitation in self.invitations_for(&host.id.name, changes.time) {
            self.change_access(AccessRow::TokenGone(invitation), changes);
        }
        self.end_host(&host, HostStatus::Removed(changes.time), changes);
    }

    pub(super) fn end_host(&mut self, host: &Host, status: HostStatus, changes: &mut Changes) {
        self.delete_tokens(host, changes);
        self.hosts.limit_ended();
        self.hosts.put(Arc::new(Host { status, ..host.clone() }));
    }

    /// Also removes the record.
    fn delete_tokens(&mut self, host: &Host, changes: &mut Changes) {
        for token in &host.tokens {
            self.change_access(AccessRow::TokenGone(token.accessor), changes);
        }
    }
}
