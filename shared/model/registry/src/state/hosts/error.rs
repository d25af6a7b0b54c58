//! Why a host or a node does not get a name.

use super::admission::MAX_NAME_BYTES;
use crate::{command::Refusal, model::NodeName};

/// [`Refusal::Access`] stores the message, so all servers must have the same one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    #[error("Invalid node name {:?}: use 1 to {MAX_NAME_BYTES} letters, digits and dashes of ASCII", .0.as_str())]
    InvalidName(NodeName),
    #[error("the invitation has expired or was revoked (create another one with `lictor invite`)")]
    NoInvitation,
    #[error("the invitation is for the node {:?} (set -node to that name)", .0.as_str())]
    OtherInvitee(NodeName),
    #[error(
        "a node named {:?} exists (choose another name with -node, or replace that node with an invitation from \
         `lictor invite -node=NAME`)", .0.as_str()
    )]
    NameInUse(NodeName),
    #[error(
        "a node named {:?} exists, and is a server (choose another name with -node, or let that server leave first)", .0.as_str()
    )]
    NameOfServer(NodeName),
    #[error(
        "the name {:?} belongs to an invited host with another node ID (give the agent a token for its node, or run \
         `lictor hosts remove`)", .0.as_str()
    )]
    NameOfHost(NodeName),
    #[error(
        "the node ID belongs to the invited host {:?} (use another ID, or run `lictor hosts remove` for that host)", .0.as_str()
    )]
    IdOfHost(NodeName),
    #[error(
        "the host {:?} was removed (to admit it again, restart it with a new invitation from `lictor invite`)", .0.as_str()
    )]
    Removed(NodeName),
    #[error(
        "another node has taken the name of the host {:?} (stop this agent, or restart it with a new invitation from \
         `lictor invite -node=NAME`)", .0.as_str()
    )]
    Replaced(NodeName),
    #[error("the host {:?} has just changed, so nothing was done (see `lictor hosts show`, and try again)", .0.as_str())]
    NotCurrent(NodeName),
}

impl From<HostError> for Refusal {
    fn from(error: HostError) -> Self {
        Self::Access(error.to_string())
    }
}
