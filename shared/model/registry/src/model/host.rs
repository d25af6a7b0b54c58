//! The hosts that the servers have admitted, and the invitations that admit them. Plain data: `state::hosts` has the rules.

use std::net::IpAddr;

use lictor_base::time::Time;
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};
use uuid::Uuid;

use super::{AccessToken, Node, NodeName, SecretDigest};

/// One admission of a host, by an invitation or an introduction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    pub id: HostId,
    /// `None` until its node is registered, if the agent or the servers were older than 0.4.0 at the admission.
    pub node_id: Option<Uuid>,
    /// The accessor ID of the invitation. `None` for an introduction, and for an admission below level 4.
    pub invitation: Option<Uuid>,
    /// The source address of the request for admission. `None` for an admission below level 4.
    pub address: Option<IpAddr>,
    /// Never empty. The tokens of a host that has ended no longer exist, and only identify it.
    pub tokens: Vec<HostToken>,
    pub status: HostStatus,
    /// The latest address of its node. Empty until that is registered.
    pub node_address: SmolStr,
}

/// Identifies an admission, also in the archives of other clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostId {
    pub name: NodeName,
    /// Increases with each admission under this name.
    pub admitted: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostStatus {
    /// Its node has not been registered since the admission.
    Expected,
    Joined,
    /// A leader has noted at this time that the catalog lacks its node.
    Absent(Time),
    /// Another host or node has taken its name at this time.
    Replaced(Time),
    /// An operator has excluded it at this time.
    Removed(Time),
}

/// A token that was issued to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostToken {
    pub purpose: TokenPurpose,
    pub accessor: Uuid,
    pub digest: SecretDigest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenPurpose {
    Agent,
    Dns,
}

/// The nodes that may use an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Invitee {
    /// Any number of nodes with names that are not in use.
    AnyNewNode,
    /// The node with this name, even if it is known.
    Node(NodeName),
}

impl Host {
    /// When its credentials have ended.
    pub fn ended(&self) -> Option<Time> {
        match self.status {
            HostStatus::Expected | HostStatus::Joined | HostStatus::Absent(_) => None,
            HostStatus::Replaced(time) | HostStatus::Removed(time) => Some(time),
        }
    }

    pub fn has_agent_token(&self, digest: SecretDigest) -> bool {
        self.tokens.iter().any(|token| token.purpose == TokenPurpose::Agent && token.digest == digest)
    }

    /// Whether a node of its name describes the host's own machine, whoever has registered it.
    pub fn has_address_of(&self, node: &Node) -> bool {
        !self.node_address.is_empty() && self.node_address == node.address
    }

    /// Whether a node of its name says that it is another machine. Another address alone may be this host's DNS name.
    pub fn is_claimed_by(&self, node: &Node) -> bool {
        let has_other_id = self.node_id.zip(node.id).is_some_and(|(own, other)| own != other);
        has_other_id || node.is_external()
    }

    /// False if either ID is unknown.
    pub fn has_node_id(&self, id: Option<Uuid>) -> bool {
        id.is_some() && id == self.node_id
    }
}

impl HostToken {
    pub fn new(purpose: TokenPurpose, token: &AccessToken) -> Self {
        Self { purpose, accessor: token.accessor, digest: token.secret.digest() }
    }
}

impl TokenPurpose {
    /// The description of a new token. Consul's archives have no other mark of a host's token.
    pub fn description(self, node: &str) -> SmolStr {
        match self {
            Self::Agent => format_smolstr!("Agent of node {node}, issued by auto_config"),
            Self::Dns => format_smolstr!("DNS of node {node}, issued by auto_config"),
        }
    }
}

impl Invitee {
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            Self::AnyNewNode => None,
            Self::Node(node) => Some(node),
        }
    }

    /// The default description of the token. Consul's archives have no other mark of an invitation.
    pub fn description(&self) -> SmolStr {
        match self {
            Self::AnyNewNode => "Invitation for any new node".into(),
            Self::Node(node) => format_smolstr!("Invitation for node {node}"),
        }
    }
}
