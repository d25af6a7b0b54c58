//! An agent's report to the leader, and the response. Nodes of different releases exchange these as JSON.

use std::{
    ops::{AddAssign, Not},
    time::Duration,
};

use lictor_registry::model::Key;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

/// The path to which agents post their reports.
pub const REPORT_PATH: &str = "/v1/lictor/usage/report";
/// The name under which a proxy counts that follows all services.
pub const ALL_SERVICES: &str = "*";
/// The longest time between two reports of an agent without news.
pub const MAX_REPORT_INTERVAL: Duration = Duration::from_mins(1);
/// The rate of lookups is an average over one to two times this duration.
pub(crate) const LOOKUP_PERIOD: Duration = Duration::from_mins(1);
/// How long a lookup is remembered.
pub(crate) const RETENTION: Duration = Duration::from_hours(7 * 24);

/// How a lookup has reached an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Interface {
    Dns,
    Http,
    Grpc,
    Xds,
    /// From another datacenter, at a server.
    Wan,
}

impl Interface {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Dns => "dns",
            Self::Http => "http",
            Self::Grpc => "grpc",
            Self::Xds => "xds",
            Self::Wan => "wan",
        }
    }
}

/// The lookups that are counted together, with the accessor ID of their token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Lookup(pub Key, pub Interface, pub Option<Uuid>);

impl Lookup {
    pub fn service(&self) -> &Key {
        &self.0
    }
}

/// The requests to the servers that are counted together: by token and key prefix. The prefix is empty for other requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Spender(pub Option<Uuid>, pub SmolStr);

/// Requests to the servers, per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Cost {
    pub reads: f32,
    pub writes: f32,
    /// Of values and responses.
    pub bytes: f32,
}

impl Cost {
    /// A rough measure by which costs are ranked: a write counts as five reads, and so do 50 kB.
    #[must_use]
    pub fn load(self) -> f32 {
        self.reads + 5.0 * self.writes + self.bytes / 10_000.0
    }
}

impl AddAssign for Cost {
    fn add_assign(&mut self, other: Self) {
        *self = Self {
            reads: self.reads + other.reads,
            writes: self.writes + other.writes,
            bytes: self.bytes + other.bytes,
        };
    }
}

/// The calls of a service through a host's proxy, over the last one to two minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Traffic {
    /// Requests and TCP connections per second.
    pub requests: f32,
    /// Per second.
    pub errors: f32,
    /// The mean time until a response begins.
    pub latency_ms: f32,
}

/// An agent's report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Report {
    pub node: SmolStr,
    /// How long the agent has been counting, in seconds.
    pub(crate) age: u32,
    /// Increases by one with each report of a process.
    // COMPAT(0.5.0): its agents send none, and repeat all lookups that have a rate or watches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) number: Option<u32>,
    /// Whether the lookups that it lacks are as in the previous report.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) has_only_changes: bool,
    pub(crate) lookups: Vec<LookupRow>,
    /// For each of `lookups`, the previous period and the current one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) periods: Vec<[PeriodRow; 2]>,
    pub(crate) costs: Vec<(Spender, Cost)>,
    /// By service.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) traffic: Vec<(Key, Traffic)>,
}

impl Report {
    /// Whether nothing has happened lately.
    pub fn is_empty(&self) -> bool {
        self.lookups.is_empty() && self.costs.is_empty() && self.traffic.is_empty()
    }
}

/// Lookups, their rate per second, the open watches, and the seconds since the last use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LookupRow(pub Lookup, pub f32, pub u32, pub u32);

/// The number of lookups in a period, and the milliseconds since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PeriodRow(pub u64, pub u32);

/// The response to a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "UsageReceipt", rename_all = "PascalCase")]
pub struct Receipt {
    /// Identifies the receiver's memory. If it changes, the agent reports all that it remembers.
    pub ledger: u32,
    /// The time until the next report, which grows with the number of nodes.
    pub interval_ms: u32,
    /// Whether the receiver has all lookups so far, so that the next report needs only changes.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub takes_changes: bool,
}
