//! The leader's report on the servers, and what a server says about itself.

use std::time::Duration;

use lictor_backend::{ServerName, ServerReport, ServersChange, ServersReport, forward::ServerCondition};
use lictor_base::time::Time;
use lictor_registry::{model::Index, view::Age};

use super::{
    DecodeError,
    ids::{decode_id, encode_id},
    required,
};
use crate::internal::{self, change_servers_request::Change};

impl From<&ServersReport> for internal::ServersReport {
    fn from(report: &ServersReport) -> Self {
        Self {
            servers: report.servers.iter().map(Into::into).collect(),
            last_index: report.last_index.0,
            level: Some((&report.level).into()),
        }
    }
}

impl TryFrom<internal::ServersReport> for ServersReport {
    type Error = DecodeError;

    fn try_from(report: internal::ServersReport) -> Result<Self, DecodeError> {
        let servers = report.servers.into_iter().map(ServerReport::try_from).collect::<Result<_, DecodeError>>()?;
        let level = required(report.level, "ServersReport.level")?.into();
        Ok(Self { servers, last_index: Index(report.last_index), level })
    }
}

impl From<&ServerReport> for internal::ServerReport {
    fn from(server: &ServerReport) -> Self {
        let milliseconds = |contact: Duration| u64::try_from(contact.as_millis()).unwrap_or(u64::MAX);
        Self {
            name: server.name.to_string(),
            node_id: encode_id(server.node_id),
            address: server.address.clone(),
            voter: server.voter,
            leader: server.leader,
            last_contact_ms: server.last_contact.map(milliseconds),
            last_term: server.last_term,
            last_index: server.last_index.0,
            stable_since_ms: server.stable_since.0,
            support: server.support.map(Into::into),
        }
    }
}

impl TryFrom<internal::ServerReport> for ServerReport {
    type Error = DecodeError;

    fn try_from(server: internal::ServerReport) -> Result<Self, DecodeError> {
        let node_id = decode_id(&server.node_id, "ServerReport.node_id")?;
        Ok(Self {
            name: server.name.into(),
            node_id,
            address: server.address,
            voter: server.voter,
            leader: server.leader,
            last_contact: server.last_contact_ms.map(Duration::from_millis),
            last_term: server.last_term,
            last_index: Index(server.last_index),
            stable_since: Time(server.stable_since_ms),
            support: server.support.map(Into::into),
        })
    }
}

impl From<internal::Heartbeat> for ServerCondition {
    fn from(heartbeat: internal::Heartbeat) -> Self {
        Self { age: heartbeat.age(), leader: Some(heartbeat.leader).filter(|leader| !leader.is_empty()) }
    }
}

impl internal::Heartbeat {
    /// The age of the server's state when it made this heartbeat.
    pub fn age(&self) -> Age {
        Age::from_reported(Duration::from_millis(self.leader_contact_ms))
    }
}

impl From<&ServersChange> for internal::ChangeServersRequest {
    fn from(change: &ServersChange) -> Self {
        let change = match change {
            ServersChange::TransferLeader(None) => Change::TransferLeader(internal::ServerName::default()),
            ServersChange::TransferLeader(Some(to)) => Change::TransferLeader(to.into()),
            ServersChange::Remove(server) => Change::Remove(server.into()),
            ServersChange::CheckRemoval(server) => Change::CheckRemoval(server.into()),
        };
        Self { change: Some(change) }
    }
}

impl TryFrom<internal::ChangeServersRequest> for ServersChange {
    type Error = DecodeError;

    fn try_from(request: internal::ChangeServersRequest) -> Result<Self, DecodeError> {
        Ok(match required(request.change, "ChangeServersRequest.change")? {
            Change::TransferLeader(to) => Self::TransferLeader(name(to)),
            Change::Remove(server) => Self::Remove(required(name(server), "ChangeServersRequest.remove")?),
            Change::CheckRemoval(server) => {
                Self::CheckRemoval(required(name(server), "ChangeServersRequest.check_removal")?)
            }
        })
    }
}

impl From<&ServerName> for internal::ServerName {
    fn from(name: &ServerName) -> Self {
        match name {
            ServerName::Id(id) => Self { id: id.clone(), address: String::new() },
            ServerName::Address(address) => Self { id: String::new(), address: address.clone() },
        }
    }
}

fn name(name: internal::ServerName) -> Option<ServerName> {
    match (name.id.is_empty(), name.address.is_empty()) {
        (false, _) => Some(ServerName::Id(name.id)),
        (true, false) => Some(ServerName::Address(name.address)),
        (true, true) => None,
    }
}
