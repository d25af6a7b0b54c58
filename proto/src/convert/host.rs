//! Admitted hosts and their commands.

use bytes::Bytes;
use lictor_base::time::Time;
use lictor_registry::{
    command::{Applicant, HostClaim, HostCommand},
    model::{Host, HostId, HostStatus, HostToken, SecretDigest, TokenPurpose},
};

use super::{
    DecodeError,
    ids::{decode_address, decode_id, decode_optional_id, encode_address, encode_id},
    required,
};
use crate::internal::{self, host, host_command};

fn encode_digest(digest: SecretDigest) -> Bytes {
    Bytes::copy_from_slice(&digest.0)
}

fn decode_digest(bytes: &[u8]) -> Option<SecretDigest> {
    bytes.try_into().ok().map(SecretDigest)
}

impl From<&HostId> for internal::HostId {
    fn from(HostId { name, admitted }: &HostId) -> Self {
        Self { name: name.to_string(), admitted_ms: admitted.0 }
    }
}

impl From<internal::HostId> for HostId {
    fn from(id: internal::HostId) -> Self {
        Self { name: id.name.into(), admitted: Time(id.admitted_ms) }
    }
}

impl From<&HostToken> for internal::HostToken {
    fn from(HostToken { purpose, accessor, digest }: &HostToken) -> Self {
        Self {
            accessor: encode_id(*accessor),
            digest: encode_digest(*digest),
            is_for_dns: *purpose == TokenPurpose::Dns,
        }
    }
}

impl TryFrom<internal::HostToken> for HostToken {
    type Error = DecodeError;

    fn try_from(token: internal::HostToken) -> Result<Self, DecodeError> {
        Ok(Self {
            purpose: if token.is_for_dns { TokenPurpose::Dns } else { TokenPurpose::Agent },
            accessor: decode_id(&token.accessor, "HostToken.accessor")?,
            digest: required(decode_digest(&token.digest), "HostToken.digest")?,
        })
    }
}

impl From<&Host> for internal::Host {
    fn from(Host { id, node_id, invitation, address, tokens, status, node_address }: &Host) -> Self {
        let status = match status {
            HostStatus::Expected => host::Status::HasJoined(false),
            HostStatus::Joined => host::Status::HasJoined(true),
            HostStatus::Absent(time) => host::Status::AbsentMs(time.0),
            HostStatus::Replaced(time) => host::Status::ReplacedMs(time.0),
            HostStatus::Removed(time) => host::Status::RemovedMs(time.0),
        };
        Self {
            id: Some(id.into()),
            node_id: node_id.map_or_default(encode_id),
            invitation: invitation.map_or_default(encode_id),
            address: encode_address(*address),
            tokens: tokens.iter().map(Into::into).collect(),
            status: Some(status),
            node_address: node_address.to_string(),
        }
    }
}

impl TryFrom<internal::Host> for Host {
    type Error = DecodeError;

    fn try_from(host: internal::Host) -> Result<Self, DecodeError> {
        let status = match required(host.status, "Host.status")? {
            host::Status::HasJoined(false) => HostStatus::Expected,
            host::Status::HasJoined(true) => HostStatus::Joined,
            host::Status::AbsentMs(time) => HostStatus::Absent(Time(time)),
            host::Status::ReplacedMs(time) => HostStatus::Replaced(Time(time)),
            host::Status::RemovedMs(time) => HostStatus::Removed(Time(time)),
        };
        Ok(Self {
            id: required(host.id, "Host.id")?.into(),
            node_id: decode_optional_id(&host.node_id, "Host.node_id")?,
            invitation: decode_optional_id(&host.invitation, "Host.invitation")?,
            address: decode_address(&host.address),
            tokens: host.tokens.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            status,
            node_address: host.node_address.into(),
        })
    }
}

impl From<&HostClaim> for internal::HostClaim {
    fn from(HostClaim { applicant, invitation, agent_token, dns_token }: &HostClaim) -> Self {
        let Applicant { name, node_id, address, token } = applicant;
        Self {
            name: name.to_string(),
            node_id: node_id.map_or_default(encode_id),
            address: encode_address(*address),
            token: token.map_or_default(encode_digest),
            invitation: invitation.map_or_default(encode_id),
            agent_token: Some(agent_token.into()),
            dns_token: dns_token.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<internal::HostClaim> for HostClaim {
    type Error = DecodeError;

    fn try_from(claim: internal::HostClaim) -> Result<Self, DecodeError> {
        let applicant = Applicant {
            name: claim.name.into(),
            node_id: decode_optional_id(&claim.node_id, "HostClaim.node_id")?,
            address: decode_address(&claim.address),
            token: decode_digest(&claim.token),
        };
        Ok(Self {
            applicant,
            invitation: decode_optional_id(&claim.invitation, "HostClaim.invitation")?,
            agent_token: required(claim.agent_token, "HostClaim.agent_token")?.try_into()?,
            dns_token: claim.dns_token.map(TryInto::try_into).transpose()?,
        })
    }
}

impl From<&HostCommand> for internal::HostCommand {
    fn from(command: &HostCommand) -> Self {
        let command = match command {
            HostCommand::Admit(claim) => host_command::Command::Admit((&**claim).into()),
            HostCommand::Remove(id) => host_command::Command::Remove(id.into()),
            HostCommand::Forget(id) => host_command::Command::Forget(id.into()),
            HostCommand::NotePresence(id) => host_command::Command::NotePresence(id.into()),
        };
        Self { command: Some(command) }
    }
}

impl TryFrom<internal::HostCommand> for HostCommand {
    type Error = DecodeError;

    fn try_from(command: internal::HostCommand) -> Result<Self, DecodeError> {
        Ok(match required(command.command, "HostCommand.command")? {
            host_command::Command::Admit(claim) => Self::Admit(Box::new(claim.try_into()?)),
            host_command::Command::Remove(id) => Self::Remove(id.into()),
            host_command::Command::Forget(id) => Self::Forget(id.into()),
            host_command::Command::NotePresence(id) => Self::NotePresence(id.into()),
        })
    }
}
