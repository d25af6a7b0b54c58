//! Writes of the records of hosts.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::{AccessToken, Host, HostId, NodeName, SecretDigest, TokenPurpose};

/// The content of [`Command::Host`](super::Command::Host).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostCommand {
    /// Check that a host may have a name, create its tokens, and end those of the name's former host.
    Admit(Box<HostClaim>),
    /// End a host's tokens, its node and the invitations for its name, and refuse it from now on.
    Remove(HostId),
    /// End a host's tokens. Any valid invitation admits it again.
    Forget(HostId),
    /// Record whether the catalog has the host's node.
    NotePresence(HostId),
}

/// What an agent shows of itself in a request for credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applicant {
    pub name: NodeName,
    /// `None` in older logs. IDs are public, so this is no proof.
    pub node_id: Option<Uuid>,
    /// The source address of the request.
    pub address: Option<IpAddr>,
    /// The token that it presents, which need not exist.
    pub token: Option<SecretDigest>,
}

/// A request for a name, with the tokens that the host gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostClaim {
    pub applicant: Applicant,
    /// The accessor ID of the invitation. `None`: the leader has verified an introduction for the name.
    pub invitation: Option<Uuid>,
    pub agent_token: AccessToken,
    pub dns_token: Option<AccessToken>,
}

impl Applicant {
    /// Whether it has the secret of the host's agent.
    pub fn proves_to_be(&self, host: &Host) -> bool {
        self.token.is_some_and(|digest| host.has_agent_token(digest))
    }

    /// Whether it has that secret, or the host's node ID.
    pub fn claims_to_be(&self, host: &Host) -> bool {
        self.proves_to_be(host) || host.has_node_id(self.node_id)
    }
}

impl HostClaim {
    pub fn tokens(&self) -> impl Iterator<Item = (TokenPurpose, &AccessToken)> {
        let dns = self.dns_token.iter().map(|token| (TokenPurpose::Dns, token));
        std::iter::once((TokenPurpose::Agent, &self.agent_token)).chain(dns)
    }
}
