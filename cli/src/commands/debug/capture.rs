//! The available captures and the requests for them. This module sends nothing.
//!
//! Never add requests that return secrets, such as gossip keys (`/v1/operator/keyring`), tokens or stored keys.

use clap::{ValueEnum, builder::PossibleValue};
use lictor_api_client::{query::Query, target::HttpFlags};

/// A part of the bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capture {
    Agent,
    Host,
    Members,
    Metrics,
    Logs,
    Raft,
    Gossip,
    Pprof,
}

/// A request, and the file for its response.
#[derive(Clone, Copy, Debug)]
pub struct CapturedRequest {
    /// The name of the file.
    pub file: &'static str,
    path: &'static str,
    /// Whether the request is for the datacenter, not only for the agent.
    is_for_datacenter: bool,
}

/// The agent's log during the capture.
pub const LOGS: CapturedRequest = of_agent("logs.txt", "/v1/agent/monitor?loglevel=debug");
/// A CPU profile of the agent during the capture.
pub const PROFILE: CapturedRequest = of_agent("profile.prof", "/debug/pprof/profile");
/// All metrics, once per interval.
pub const METRICS: CapturedRequest = of_agent("metrics.json", "/v1/agent/metrics");

const AGENT: &[CapturedRequest] = &[of_agent("agent.json", "/v1/agent/self")];
const HOST: &[CapturedRequest] = &[of_agent("host.json", "/v1/agent/host")];
const MEMBERS: &[CapturedRequest] =
    &[of_agent("members.json", "/v1/agent/members"), of_agent("members-wan.json", "/v1/agent/members?wan=1")];
const RAFT: &[CapturedRequest] = &[
    of_datacenter("raft.json", "/v1/operator/raft/configuration"),
    of_datacenter("autopilot.json", "/v1/operator/autopilot/state"),
];
const GOSSIP: &[CapturedRequest] = &[of_datacenter("coordinates.json", "/v1/coordinate/nodes")];

const fn of_agent(file: &'static str, path: &'static str) -> CapturedRequest {
    CapturedRequest { file, path, is_for_datacenter: false }
}

const fn of_datacenter(file: &'static str, path: &'static str) -> CapturedRequest {
    CapturedRequest { file, path, is_for_datacenter: true }
}

impl CapturedRequest {
    /// The path with its parameters.
    pub fn path(&self, flags: &HttpFlags) -> String {
        let query = Query::new(self.path);
        let query = if self.is_for_datacenter { query.read(flags) } else { query };
        query.as_str().into()
    }
}

impl Capture {
    /// The named captures without duplicates, or all if none is named.
    pub fn chosen(named: &[Self]) -> Vec<Self> {
        let is_wanted = |capture: &&Self| named.is_empty() || named.contains(capture);
        Self::value_variants().iter().filter(is_wanted).copied().collect()
    }

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        self.name_and_help().0
    }

    /// The requests to send at the start.
    pub fn initial_requests(self) -> &'static [CapturedRequest] {
        match self {
            Self::Agent => AGENT,
            Self::Host => HOST,
            Self::Members => MEMBERS,
            Self::Raft => RAFT,
            Self::Gossip => GOSSIP,
            Self::Metrics | Self::Logs | Self::Pprof => &[],
        }
    }

    fn name_and_help(self) -> (&'static str, &'static str) {
        match self {
            Self::Agent => ("agent", "The agent's description of itself, without secrets"),
            Self::Host => ("host", "Its host: memory, processors, disk, system"),
            Self::Members => ("members", "The members of both pools"),
            Self::Metrics => ("metrics", "All metrics, once each interval; processor time and memory are among them"),
            Self::Logs => ("logs", "The log at level debug"),
            Self::Raft => ("raft", "The servers, who leads, and their health"),
            Self::Gossip => ("gossip", "The network coordinates of the nodes"),
            Self::Pprof => ("pprof", "What its processor time goes into: a profile for pprof"),
        }
    }
}

impl ValueEnum for Capture {
    fn value_variants<'a>() -> &'a [Self] {
        use Capture::{Agent, Gossip, Host, Logs, Members, Metrics, Pprof, Raft};
        &[Agent, Host, Members, Metrics, Logs, Raft, Gossip, Pprof]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let (name, help) = self.name_and_help();
        let value = PossibleValue::new(name).help(help);
        // The name in Consul before 1.10.
        Some(if *self == Self::Members { value.alias("cluster") } else { value })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_captures_are_taken() {
        let names = |named: &[Capture]| Capture::chosen(named).into_iter().map(Capture::name).collect::<Vec<_>>();
        assert_eq!(names(&[]), ["agent", "host", "members", "metrics", "logs", "raft", "gossip", "pprof"]);
        assert_eq!(names(&[Capture::Pprof, Capture::Host, Capture::Host]), ["host", "pprof"]);
        assert_eq!(Capture::from_str("cluster", false), Ok(Capture::Members));
    }

    #[test]
    fn only_questions_about_the_datacenter_take_its_name() {
        let flags = HttpFlags { datacenter: Some("dc2".into()), stale: true, ..HttpFlags::default() };
        assert_eq!(LOGS.path(&flags), "/v1/agent/monitor?loglevel=debug");
        assert_eq!(GOSSIP[0].path(&flags), "/v1/coordinate/nodes?dc=dc2&stale=");
    }
}
