//! The metrics that have a name in Consul, by that name without its prefix.
//!
//! Most of them are Lictor's own metrics under another name: [`EQUIVALENTS`]. The others are measured only for Consul's
//! dashboards, each in a `static` here. Values that an agent computes when its metrics are read are in `lictor-http`.

use super::super::{
    instrument::{Counter, Gauge, Histogram},
    series::Series,
};

/// The agents that report a metric, as in Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// All agents.
    Any,
    Server,
    Leader,
    Sidecar,
}

/// A metric of Consul, and the metric of Lictor with the same meaning.
pub struct Equivalent {
    /// Consul's name.
    pub consul: &'static str,
    /// Lictor's name.
    pub lictor: &'static str,
    /// Only the series with these labels count. Several series are added up.
    pub labels: &'static [(&'static str, &'static str)],
    /// The agents that report it.
    pub role: Role,
}

const fn equivalent(role: Role, consul: &'static str, lictor: &'static str) -> Equivalent {
    Equivalent { consul, lictor, labels: &[], role }
}

impl Equivalent {
    const fn of(self, labels: &'static [(&'static str, &'static str)]) -> Self {
        Self { labels, ..self }
    }
}

/// Lictor's metrics that have a name in Consul.
pub const EQUIVALENTS: &[Equivalent] = &[
    equivalent(Role::Any, "catalog.service.query", "lictor_http_requests_total").of(&[
        ("method", "GET"),
        ("path", "/v1/catalog/service/*"),
        ("status", "2xx"),
    ]),
    equivalent(Role::Any, "health.service.query", "lictor_http_requests_total").of(&[
        ("method", "GET"),
        ("path", "/v1/health/service/*"),
        ("status", "2xx"),
    ]),
    equivalent(Role::Any, "dns.domain_query", "lictor_dns_answer_seconds"),
    equivalent(Role::Any, "dns.stale_queries", "lictor_leaderless_answers_total").of(&[("interface", "dns")]),
    equivalent(Role::Any, "memberlist.health.score", "lictor_gossip_health_score"),
    equivalent(Role::Any, "runtime.alloc_bytes", "process_resident_memory_bytes"),
    equivalent(Role::Any, "runtime.sys_bytes", "process_resident_memory_bytes"),
    equivalent(Role::Server, "raft.applied_index", "lictor_raft_applied_index"),
    equivalent(Role::Server, "raft.boltdb.storeLogs", "lictor_raft_log_write_seconds"),
    equivalent(Role::Server, "raft.commitTime", "lictor_raft_commit_seconds"),
    equivalent(Role::Server, "raft.last_index", "lictor_raft_last_log_index"),
    equivalent(Role::Leader, "raft.leader.dispatchLog", "lictor_raft_log_write_seconds"),
    equivalent(Role::Server, "rpc.queries_blocking", "lictor_http_blocked_readers"),
    equivalent(Role::Server, "server.isLeader", "lictor_raft_leader"),
    equivalent(Role::Server, "state.nodes", "lictor_view_rows").of(&[("kind", "nodes")]),
    equivalent(Role::Server, "state.service_instances", "lictor_view_rows").of(&[("kind", "instances")]),
    equivalent(Role::Server, "state.services", "lictor_view_rows").of(&[("kind", "services")]),
];

/// Requests of a sidecar to the servers.
pub static CLIENT_RPC: Counter<1> = Counter::new("client.rpc", "Requests of this sidecar to the servers.");
/// Requests of a sidecar that failed.
pub static CLIENT_RPC_FAILED: Counter<1> =
    Counter::new("client.rpc.failed", "Requests of this sidecar to the servers that failed.");
/// Requests of a sidecar that exceeded `limits.rpc_rate`.
pub static CLIENT_RPC_EXCEEDED: Counter<1> =
    Counter::new("client.rpc.exceeded", "Requests of this sidecar to the servers that exceeded limits.rpc_rate.");

/// Time to resolve a token to its permissions.
pub static RESOLVE_TOKEN: Histogram = Histogram::new("acl.ResolveToken", "Time to resolve the token of a request.");

/// Members that joined a pool.
pub static MEMBER_JOIN: Counter<1> = Counter::new("serf.member.join", "Members that joined a gossip pool.");
pub static MEMBER_FAILED: Counter<1> = Counter::new("serf.member.failed", "Members of the gossip pools that failed.");
pub static MEMBER_LEFT: Counter<1> = Counter::new("serf.member.left", "Members that left a gossip pool.");
/// Members that changed their tags.
pub static MEMBER_UPDATE: Counter<1> =
    Counter::new("serf.member.update", "Members of the gossip pools that changed their description, such as tags.");
/// Changes of this agent's network coordinate.
pub static COORDINATE_ADJUSTMENT: Histogram =
    Histogram::new("serf.coordinate.adjustment-ms", "How far a measurement moved this agent's network coordinate.");

/// Time to send gossip packets.
pub static GOSSIP_SENDING: Histogram =
    Histogram::new("memberlist.gossip", "Time to send the gossip packets that are due.");
/// Bytes sent in gossip packets.
pub static GOSSIP_UDP_SENT: Counter<1> = Counter::new("memberlist.udp.sent", "Bytes of sent gossip packets.");
/// Bytes received in gossip packets.
pub static GOSSIP_UDP_RECEIVED: Counter<1> =
    Counter::new("memberlist.udp.received", "Bytes of received gossip packets.");
/// Gossip connections to other members.
pub static GOSSIP_TCP_CONNECT: Counter<1> =
    Counter::new("memberlist.tcp.connect", "Gossip exchanges over TCP that this agent started.");
/// Gossip connections from other members.
pub static GOSSIP_TCP_ACCEPT: Counter<1> = Counter::new("memberlist.tcp.accept", "Accepted gossip connections.");
/// Bytes sent over gossip connections.
pub static GOSSIP_TCP_SENT: Counter<1> = Counter::new("memberlist.tcp.sent", "Bytes sent over gossip connections.");

/// Time to answer reverse lookups.
pub static REVERSE_LOOKUPS: Histogram = Histogram::new("dns.ptr_query", "Time to answer a reverse DNS lookup.");

/// Requests that other nodes sent to this server.
pub static RPC_REQUEST: Counter<1> = Counter::new("rpc.request", "Requests that this server received.");
/// Those that only read.
pub static RPC_QUERY: Counter<1> = Counter::new("rpc.query", "Read requests that this server received.");

/// Commands proposed to Raft.
pub static RAFT_APPLY: Counter<1> = Counter::new("raft.apply", "Commands that this server proposed to Raft.");
/// Elections that this server started.
pub static RAFT_CANDIDATE: Counter<1> =
    Counter::new("raft.state.candidate", "How often this server became a candidate.");
/// Elections that this server won.
pub static RAFT_LEADER: Counter<1> = Counter::new("raft.state.leader", "How often this server became the leader.");
/// How often this server followed another one.
pub static RAFT_FOLLOWER: Counter<1> = Counter::new("raft.state.follower", "How often this server became a follower.");
/// Age of the leader's last confirmation.
pub static RAFT_LAST_CONTACT: Histogram = Histogram::new(
    "raft.leader.lastContact",
    "Time since a majority last confirmed this leader, measured at each heartbeat.",
);
/// Time of heartbeats.
pub static RAFT_HEARTBEAT: Histogram =
    Histogram::new("raft.replication.heartbeat", "Time until a follower answered a heartbeat of this leader.");
/// Time to replicate log entries.
pub static RAFT_APPEND_ENTRIES: Histogram = Histogram::new(
    "raft.replication.appendEntries.rpc",
    "Time until a follower stored and acknowledged log entries of this leader.",
);
/// Log entries sent to followers.
pub static RAFT_APPENDED_ENTRIES: Counter<1> =
    Counter::new("raft.replication.appendEntries.logs", "Log entries that followers acknowledged to this leader.");

/// Time to write keys.
pub static KEY_WRITES: Histogram = Histogram::new("kvs.apply", "Time to commit and apply a write of a key.");
/// Time of transactions.
pub static TRANSACTIONS: Histogram = Histogram::new("txn.apply", "Time to commit and apply a transaction.");
/// Time to register.
pub static REGISTRATIONS: Histogram = Histogram::new("catalog.register", "Time to commit and apply a registration.");
/// Time to deregister.
pub static DEREGISTRATIONS: Histogram =
    Histogram::new("catalog.deregister", "Time to commit and apply a deregistration.");
/// Time to write sessions.
pub static SESSION_WRITES: Histogram =
    Histogram::new("session.apply", "Time to commit and apply the creation or the end of a session.");
/// Time to write prepared queries.
pub static QUERY_WRITES: Histogram =
    Histogram::new("prepared-query.apply", "Time to commit and apply a write of a prepared query.");
/// Time to write tokens, policies, roles and auth methods.
pub static ACCESS_WRITES: Histogram =
    Histogram::new("acl.apply", "Time to commit and apply a write of a token, policy, role or auth method.");

/// Time to write a token.
pub static TOKEN_WRITES: Histogram = Histogram::new("acl.token.upsert", "Time to commit and apply a write of a token.");
/// Time to write a policy.
pub static POLICY_WRITES: Histogram =
    Histogram::new("acl.policy.upsert", "Time to commit and apply a write of a policy.");

/// Time to apply the write of a key.
pub static APPLIED_KEYS: Histogram = Histogram::new("fsm.kvs", "Time to apply a committed write of a key.");
/// Time to apply a transaction.
pub static APPLIED_TRANSACTIONS: Histogram = Histogram::new("fsm.txn", "Time to apply a committed transaction.");
/// Time to apply a registration.
pub static APPLIED_REGISTRATIONS: Histogram = Histogram::new("fsm.register", "Time to apply a committed registration.");
/// Time to apply a deregistration.
pub static APPLIED_DEREGISTRATIONS: Histogram =
    Histogram::new("fsm.deregister", "Time to apply a committed deregistration.");
/// Time to apply the creation or the end of a session.
pub static APPLIED_SESSIONS: Histogram =
    Histogram::new("fsm.session", "Time to apply the committed creation or end of a session.");
/// Time to apply the write of a prepared query.
pub static APPLIED_QUERIES: Histogram =
    Histogram::new("fsm.prepared-query", "Time to apply a committed write of a prepared query.");
/// Time to apply the write of a token.
pub static APPLIED_TOKENS: Histogram =
    Histogram::new("fsm.acl.token", "Time to apply a committed write of a token.").with("op", "upsert");
/// Time to apply the write of a policy.
pub static APPLIED_POLICIES: Histogram =
    Histogram::new("fsm.acl.policy", "Time to apply a committed write of a policy.").with("op", "upsert");

/// Time to reconcile the catalog with the gossip pool.
pub static RECONCILE: Histogram =
    Histogram::new("leader.reconcile", "Time of a comparison of the catalog with the gossip pool.");
/// Sessions with a TTL.
pub static SESSION_TTLS: Gauge = Gauge::new("session_ttl.active", "Sessions with a TTL.");
/// Whether all servers are healthy.
pub static AUTOPILOT_HEALTHY: Gauge = Gauge::new("autopilot.healthy", "Whether all servers are healthy.");
/// Servers that may fail.
pub static FAILURE_TOLERANCE: Gauge =
    Gauge::new("autopilot.failure_tolerance", "Servers that may fail without losing the quorum.");

static COUNTERS: [(Role, &Counter<1>); 19] = [
    (Role::Any, &MEMBER_JOIN),
    (Role::Any, &MEMBER_FAILED),
    (Role::Any, &MEMBER_LEFT),
    (Role::Any, &MEMBER_UPDATE),
    (Role::Any, &GOSSIP_UDP_SENT),
    (Role::Any, &GOSSIP_UDP_RECEIVED),
    (Role::Any, &GOSSIP_TCP_CONNECT),
    (Role::Any, &GOSSIP_TCP_ACCEPT),
    (Role::Any, &GOSSIP_TCP_SENT),
    (Role::Sidecar, &CLIENT_RPC),
    (Role::Sidecar, &CLIENT_RPC_FAILED),
    (Role::Sidecar, &CLIENT_RPC_EXCEEDED),
    (Role::Server, &RPC_REQUEST),
    (Role::Server, &RPC_QUERY),
    (Role::Server, &RAFT_APPLY),
    (Role::Server, &RAFT_CANDIDATE),
    (Role::Server, &RAFT_LEADER),
    (Role::Server, &RAFT_FOLLOWER),
    (Role::Server, &RAFT_APPENDED_ENTRIES),
];
static HISTOGRAMS: [(Role, &Histogram); 25] = [
    (Role::Any, &RESOLVE_TOKEN),
    (Role::Any, &COORDINATE_ADJUSTMENT),
    (Role::Any, &GOSSIP_SENDING),
    (Role::Any, &REVERSE_LOOKUPS),
    (Role::Server, &RAFT_LAST_CONTACT),
    (Role::Server, &RAFT_HEARTBEAT),
    (Role::Server, &RAFT_APPEND_ENTRIES),
    (Role::Server, &KEY_WRITES),
    (Role::Server, &TRANSACTIONS),
    (Role::Server, &REGISTRATIONS),
    (Role::Server, &DEREGISTRATIONS),
    (Role::Server, &SESSION_WRITES),
    (Role::Server, &QUERY_WRITES),
    (Role::Server, &ACCESS_WRITES),
    (Role::Server, &TOKEN_WRITES),
    (Role::Server, &POLICY_WRITES),
    (Role::Server, &APPLIED_KEYS),
    (Role::Server, &APPLIED_TRANSACTIONS),
    (Role::Server, &APPLIED_REGISTRATIONS),
    (Role::Server, &APPLIED_DEREGISTRATIONS),
    (Role::Server, &APPLIED_SESSIONS),
    (Role::Server, &APPLIED_QUERIES),
    (Role::Server, &APPLIED_TOKENS),
    (Role::Server, &APPLIED_POLICIES),
    (Role::Server, &RECONCILE),
];
static GAUGES: [(Role, &Gauge); 3] =
    [(Role::Leader, &SESSION_TTLS), (Role::Leader, &AUTOPILOT_HEALTHY), (Role::Leader, &FAILURE_TOLERANCE)];

/// Reads the metrics that are measured only for Consul's names.
pub(super) fn measured() -> impl Iterator<Item = (Role, Series)> {
    let counters = COUNTERS.iter().flat_map(|(role, counter)| counter.read().into_iter().map(|read| (*role, read)));
    let histograms = HISTOGRAMS.iter().map(|(role, histogram)| (*role, histogram.read()));
    counters.chain(histograms).chain(GAUGES.iter().map(|(role, gauge)| (*role, gauge.read())))
}
