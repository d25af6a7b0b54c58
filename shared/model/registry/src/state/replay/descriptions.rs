//! Hosts and invitations below level 4, and in the archives of such clusters and of Consul. There, they are ordinary tokens
//! that only their descriptions mark. No other module parses a description.
//!
//! That state has no node IDs, no reserved names and no ended hosts.

use std::{borrow::Cow, cmp::Reverse, collections::BTreeMap, sync::Arc};

use lictor_base::time::parse_moment;
use smol_str::SmolStr;

use super::Rule;
use crate::{
    model::{AccessToken, Grants, Host, HostId, HostStatus, HostToken, Index, Invitee, Key, TokenPurpose},
    state::{AccessRow, State, apply::Changes},
};

/// Ends the description of a host's token while the catalog lacks its node, followed by the time.
const ABSENT: &str = "; absent since ";

/// The parsed description of a host's token.
struct Description<'a> {
    node: &'a str,
    purpose: TokenPurpose,
    status: HostStatus,
}

impl<'a> Description<'a> {
    fn of(token: &'a AccessToken) -> Option<Self> {
        // A caller who logs in chooses a part of the description.
        if !token.auth_method.is_empty() || token.invitee.is_some() {
            return None;
        }
        Self::parse(&token.description)
    }

    fn parse(text: &'a str) -> Option<Self> {
        let (purpose, rest) = match text.split_once(" of node ")? {
            ("Agent", rest) => (TokenPurpose::Agent, rest),
            ("DNS", rest) => (TokenPurpose::Dns, rest),
            _ => return None,
        };
        let (node, note) = rest.rsplit_once(", issued by auto_config")?;
        let status = match note {
            "" => HostStatus::Joined,
            note => HostStatus::Absent(parse_moment(note.strip_prefix(ABSENT)?)?),
        };
        Some(Self { node, purpose, status })
    }
}

/// The token as an invitation, if only its description says that it is one.
fn as_invitation(token: &AccessToken) -> Option<AccessToken> {
    let is_bare = token.grants == Grants::default() && token.auth_method.is_empty() && token.invitee.is_none();
    if !is_bare || !token.is_local || token.expires.is_none() {
        return None;
    }
    Some(AccessToken { invitee: Some(described_invitee(&token.description)?), ..token.clone() })
}

fn described_invitee(description: &str) -> Option<Invitee> {
    match description.strip_prefix("Invitation for ")? {
        "any new node" => Some(Invitee::AnyNewNode),
        rest => Some(Invitee::Node(rest.strip_prefix("node ")?.into())),
    }
}

/// Whether servers give this description to a host's token or to an invitation.
pub fn describes_membership(description: &str) -> bool {
    Description::parse(description).is_some() || described_invitee(description).is_some()
}

impl State {
    /// This state of an archive with its hosts and invitations. If it has no records of hosts, that reads all tokens.
    pub fn with_hosts(&self) -> Cow<'_, Self> {
        if !self.predates(Rule::Hosts) || !self.hosts.rows.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut state = self.clone();
        for invitation in self.access_tokens().filter_map(|token| as_invitation(token)) {
            state.access.put(&AccessRow::Token(Arc::new(invitation)));
        }
        for host in self.described_hosts() {
            state.hosts.put(Arc::new(host));
        }
        Cow::Owned(state)
    }

    fn described_hosts(&self) -> Vec<Host> {
        // Only a primary datacenter is bootstrapped. In another one, global tokens are copies, and belong to no host of its own.
        let is_primary = self.access_bootstrapped() > Index(0);
        let mut by_name: BTreeMap<Key, Vec<_>> = BTreeMap::new();
        for token in self.access_tokens().filter(|token| token.is_local || is_primary) {
            if let Some(description) = Description::of(token) {
                by_name.entry(Key::new(description.node)).or_default().push((description, token));
            }
        }

        let mut hosts = Vec::new();
        for mut tokens in by_name.into_values() {
            // The latest token of the agent comes first.
            tokens.sort_by_key(|(own, token)| (own.purpose != TokenPurpose::Agent, Reverse(token.created)));
            let (description, first) = &tokens[0];
            let mut host = Host {
                id: HostId { name: description.node.into(), admitted: first.created },
                node_id: None,
                invitation: None,
                address: None,
                tokens: tokens.iter().map(|(own, token)| HostToken::new(own.purpose, token)).collect(),
                status: description.status,
                node_address: SmolStr::default(),
            };
            if let Some(node) = self.node_of_host(&host) {
                host.node_id = node.id;
                host.node_address = node.address.clone();
            }
            hosts.push(host);
        }
        hosts
    }

    /// Creates the records, after which descriptions have no effect.
    pub(in crate::state) fn convert_descriptions(&mut self, changes: &mut Changes) {
        let hosts = self.described_hosts();
        let mut changed: Vec<_> = self.access_tokens().filter_map(|token| as_invitation(token)).collect();
        // Nothing would remove the note of an absence.
        changed.extend(hosts.iter().flat_map(|host| self.without_absence(host)));
        for token in changed {
            let create_index = token.create_index;
            self.change_token(token, create_index, changes);
        }

        for host in hosts {
            if self.has_lost_name(&host) {
                self.end_host(&host, HostStatus::Replaced(changes.time), changes);
            } else {
                self.hosts.put(Arc::new(host));
            }
        }
    }

    /// Whether a server has the host's name, or a node without an agent has taken it after the admission.
    fn has_lost_name(&self, host: &Host) -> bool {
        let Some(node) = self.node(&host.id.name) else { return false };
        let mut tokens = host.tokens.iter().filter_map(|token| self.access_token(token.accessor));
        // The leader may not have added the check of an agent's node yet.
        let is_like_agent =
            node.id.is_some() && ["lan", "wan"].iter().all(|tag| node.tagged_addresses.contains_key(*tag));
        let is_external = self.node_of_host(host).is_none() && !is_like_agent;
        self.is_server(&node.name) || (is_external && tokens.all(|token| token.create_index < node.create_index))
    }

    /// The host's tokens whose descriptions have a note, without it.
    fn without_absence(&self, host: &Host) -> Vec<AccessToken> {
        let mut changed = Vec::new();
        for HostToken { purpose, accessor, .. } in &host.tokens {
            let description = purpose.description(&host.id.name);
            if let Some(token) = self.access_token(*accessor).filter(|token| token.description != description) {
                changed.push(AccessToken { description, ..AccessToken::clone(token) });
            }
        }
        changed
    }
}
