//! A host in responses.

use lictor_base::time::moment;
use lictor_registry::{
    model::{Host, HostStatus, HostToken, SERF_HEALTH, Status, TokenPurpose},
    state::State,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A host that an invitation or an introduction has admitted.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename = "AdmittedHost", rename_all = "PascalCase")]
pub struct HostRow {
    node: String,
    /// Empty if it is not known yet.
    #[serde(rename = "NodeID")]
    node_id: String,
    /// `joining`, `alive`, `failed`, `absent`, `replaced` or `removed`.
    status: String,
    /// When it was replaced or removed, or when the leader has noted its absence. Otherwise empty.
    since: String,
    /// The address of its node. Empty if that is not in the catalog.
    address: String,
    admitted: String,
    /// The source address of its request. Empty if it was not recorded.
    admitted_from: String,
    /// The ID of the invitation. Empty for an introduction, and if it was not recorded.
    invitation: String,
    /// Its valid tokens.
    pub(super) tokens: Vec<HostTokenRow>,
}

/// A token that was issued to a host.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename = "HostToken", rename_all = "PascalCase")]
pub struct HostTokenRow {
    #[serde(rename = "AccessorID")]
    pub(super) accessor: String,
    /// `agent` or `dns`.
    purpose: String,
}

impl HostRow {
    pub(super) fn new(host: &Host, state: &State) -> Self {
        let is_current = host.ended().is_none();
        let node = if is_current { state.node_of_host(host) } else { None };
        let health = node.and_then(|node| state.node_check(&node.name, SERF_HEALTH));
        let (status, since) = match (health.map(|check| check.status), host.status) {
            (Some(Status::Critical), _) => ("failed", None),
            (Some(_), _) => ("alive", None),
            (None, HostStatus::Expected) => ("joining", None),
            (None, HostStatus::Joined) => ("absent", None),
            (None, HostStatus::Absent(time)) => ("absent", Some(time)),
            (None, HostStatus::Replaced(time)) => ("replaced", Some(time)),
            (None, HostStatus::Removed(time)) => ("removed", Some(time)),
        };

        Self {
            node: host.id.name.to_string(),
            node_id: or_empty(host.node_id),
            status: status.into(),
            since: or_empty(since.map(moment)),
            address: or_empty(node.map(|node| &node.address)),
            admitted: moment(host.id.admitted),
            admitted_from: or_empty(host.address),
            invitation: or_empty(host.invitation),
            tokens: if is_current { host.tokens.iter().map(HostTokenRow::new).collect() } else { Vec::new() },
        }
    }
}

impl HostTokenRow {
    pub(super) fn new(token: &HostToken) -> Self {
        let purpose = match token.purpose {
            TokenPurpose::Agent => "agent",
            TokenPurpose::Dns => "dns",
        };
        Self { accessor: token.accessor.to_string(), purpose: purpose.into() }
    }
}

fn or_empty(value: Option<impl ToString>) -> String {
    value.map_or_default(|value| value.to_string())
}
