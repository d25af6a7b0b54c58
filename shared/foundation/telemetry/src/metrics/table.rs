//! All metrics. Values that the registry and the gossip pool always have (members, services, the index) are read when
//! the metrics are requested; only their names are here.

use std::{
    mem,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;

use super::{
    ExceededLimit, LeaderlessAnswer, consul,
    instrument::{Counter, Gauge, Histogram, Sizes},
    series::{Reading, Series},
};

/// DNS questions by response code.
pub static DNS_QUESTIONS: Counter<8> =
    Counter::labelled("lictor_dns_questions_total", "DNS questions by response code.", "outcome", DNS_OUTCOMES);
/// Response codes by number (RFC 1035, section 4.1.1), then all higher ones, and packets without an answer.
const DNS_OUTCOMES: [&str; 8] =
    ["noerror", "formerr", "servfail", "nxdomain", "notimp", "refused", "other", "unanswered"];
/// Time between receiving a DNS question and sending its answer.
pub static DNS_SECONDS: Histogram = Histogram::new("lictor_dns_answer_seconds", "Time to answer a DNS question.");

/// Runs of checks by result: a `lictor_registry::model::Status`.
pub static CHECK_RUNS: Counter<3> = Counter::labelled(
    "lictor_check_runs_total",
    "Runs of this agent's checks by result.",
    "status",
    ["passing", "warning", "critical"],
);

/// Writes sent to the servers, by outcome.
pub static WRITES: Counter<2> =
    Counter::labelled("lictor_writes_total", "Writes of this agent by outcome.", "outcome", OUTCOMES);
/// Duration of writes.
pub static WRITE_SECONDS: Histogram =
    Histogram::new("lictor_write_seconds", "Time until a write of this agent was committed and visible to it.");
/// Requests for the leader's index, by outcome.
pub static BARRIERS: Counter<2> =
    Counter::labelled("lictor_barriers_total", "Requests for the leader's index by outcome.", "outcome", OUTCOMES);
/// Duration of requests for the leader's index.
pub static BARRIER_SECONDS: Histogram =
    Histogram::new("lictor_barrier_seconds", "Time until the leader returned its index.");
const OUTCOMES: [&str; 2] = ["done", "failed"];

/// Lookups of members at cloud providers, by outcome.
pub static DISCOVERIES: Counter<2> = Counter::labelled(
    "lictor_discoveries_total",
    "Lookups of members at cloud providers by outcome.",
    "outcome",
    OUTCOMES,
);

/// Services with local changes that the servers have not received yet.
pub static UNSENT_GROUPS: Gauge =
    Gauge::new("lictor_unsent_services", "Services with local changes that the servers have not received yet.");
/// Instances that are still returned although their nodes disappeared.
pub static PROTECTED_INSTANCES: Gauge =
    Gauge::new("lictor_protected_instances", "Instances that are still returned although their nodes disappeared.");
pub static DOUBTED_INSTANCES: Gauge =
    Gauge::new("lictor_doubted_instances", "Instances that have failed according to gossip, but not to the servers.");
pub static REACHABLE_INSTANCES: Gauge = Gauge::new(
    "lictor_reachable_instances",
    "Instances that are kept after an outage, because gossip still reaches their hosts.",
);
/// Counted through `LeaderlessAnswer`.
pub static LEADERLESS_ANSWERS: Counter<2> = Counter::labelled(
    "lictor_leaderless_answers_total",
    "Lookups answered without a known leader.",
    "interface",
    ["http", "dns"],
);
/// Whether there has been no known leader for some time.
static LEADERLESS: AtomicBool = AtomicBool::new(false);

/// Counted through `CatalogResponse`.
pub static HTTP_READS: Counter<2> = Counter::labelled(
    "lictor_http_reads_total",
    "Responses to reads of the catalog, from the response cache (kept) or newly encoded.",
    "answer",
    ["kept", "encoded"],
);
/// Counted through `WakeUp`.
pub static WAKE_UPS: Counter<2> = Counter::labelled(
    "lictor_http_wake_ups_total",
    "Wake-ups of blocking reads, by whether the requested data had changed.",
    "found",
    ["change", "nothing"],
);
/// Blocking reads that wait for a change.
pub static BLOCKED_READERS: Gauge = Gauge::new("lictor_http_blocked_readers", "Blocking reads that wait for a change.");
/// Lost lines of the audit log.
pub static AUDIT_LOST: Counter<1> =
    Counter::labelled("lictor_audit_lost_total", "Lost lines of the audit log.", "reason", ["full"]);
/// Open connections to the HTTP interface.
pub static HTTP_CONNECTIONS: Gauge = Gauge::new("lictor_http_connections", "Open connections to the HTTP interface.");
/// Open watch streams of applications.
pub static APPLICATION_STREAMS: Gauge =
    Gauge::new("lictor_application_streams", "Open watch streams of applications at this agent.");
/// Client addresses by their number of blocking HTTP reads.
pub static HTTP_WATCHING_CLIENTS: Sizes =
    Sizes::new("lictor_http_watching_clients", "Client addresses with blocking reads, by the number of reads.");
/// Client addresses by their number of watch streams.
pub static GRPC_WATCHING_CLIENTS: Sizes = Sizes::new(
    "lictor_application_watching_clients",
    "Client addresses with watch streams at this agent, by the number of streams.",
);
/// Connections, requests and packets refused because of a limit, by [`ExceededLimit`].
pub static REFUSED: Counter<{ ExceededLimit::COUNT }> = Counter::labelled(
    "lictor_refused_total",
    "Connections, requests and packets refused because of a limit, by limit.",
    "limit",
    ExceededLimit::LABELS,
);

/// Counted through `SpanExport`.
pub static SPANS: Counter<2> = Counter::labelled(
    "lictor_spans_total",
    "Recorded spans, by whether the collector accepted them.",
    "outcome",
    ["sent", "lost"],
);
/// Metric sinks that get no metrics.
pub static UNREACHABLE_SINKS: Gauge =
    Gauge::new("lictor_unreachable_metric_sinks", "Metric sinks (statsd, statsite, DogStatsD) that cannot be reached.");
/// Counted through `LogOutput`.
pub static LOG_LOST: Counter<2> = Counter::labelled(
    "lictor_log_lost_total",
    "Log lines that an output did not take in time, or refused.",
    "output",
    ["stdout", "file"],
);
/// Counted through `SyslogLoss`.
pub static SYSLOG_LOST: Counter<2> = Counter::labelled(
    "lictor_syslog_lost_total",
    "Log lines that the local syslog did not accept.",
    "reason",
    ["full", "closed"],
);
/// Requests answered with 403.
pub static HTTP_DENIED: Counter<1> = Counter::labelled(
    "lictor_denied_requests_total",
    "Requests answered with 403: the token is invalid or lacks the permission, or the endpoint is blocked.",
    "interface",
    ["http"],
);
/// Requests to the issuers of auth methods, by outcome.
pub static ISSUER_REQUESTS: Counter<2> = Counter::labelled(
    "lictor_issuer_requests_total",
    "Requests of this server to the issuers of auth methods by outcome.",
    "outcome",
    OUTCOMES,
);
/// Certificates of the mesh that this server has signed.
pub static MESH_SIGNATURES: Counter<2> = Counter::labelled(
    "lictor_mesh_signatures_total",
    "Certificates of the mesh that this server has signed by kind.",
    "kind",
    ["leaf", "intermediate"],
);
/// Time between the headers of an HTTP request and those of its response, without blocking requests.
pub static HTTP_SECONDS: Histogram = Histogram::new(
    "lictor_http_answer_seconds",
    "Time to answer an HTTP request, including the transfer of its body. Blocking requests are excluded.",
);

/// The current Raft term of this server; 0 on sidecars.
pub static RAFT_TERM: Gauge = Gauge::new("lictor_raft_term", "The current Raft term of this server.");
/// The level of the cluster, at this server.
pub static RAFT_CLUSTER_LEVEL: Gauge =
    Gauge::new("lictor_raft_cluster_level", "The level of the cluster, at this server.");
/// Whether this server is the leader.
pub static RAFT_LEADS: Gauge =
    Gauge::new("lictor_raft_leader", "Whether this server is the leader and a majority follows it.");
/// The last index of this server's Raft log.
pub static RAFT_LAST_INDEX: Gauge =
    Gauge::new("lictor_raft_last_log_index", "The index of the last entry of this server's Raft log.");
/// The last index applied to the registry.
pub static RAFT_APPLIED_INDEX: Gauge =
    Gauge::new("lictor_raft_applied_index", "The index of the last Raft log entry that this server has applied.");
/// The last index included in the latest snapshot.
pub static RAFT_SNAPSHOT_INDEX: Gauge =
    Gauge::new("lictor_raft_snapshot_index", "The index of the last Raft log entry in this server's latest snapshot.");
/// The configured time between backups.
pub static BACKUP_INTERVAL: Gauge =
    Gauge::new("lictor_backup_interval_seconds", "The time between two backups; 0 if this server takes none.");
/// The newest backup that this server has seen as the leader.
pub static LAST_BACKUP: Gauge = Gauge::new(
    "lictor_backup_last_good_seconds",
    "Time of the last good backup that this server knows, in seconds since 1970.",
);
/// The age of the oldest version of the database that is still read.
pub static RAFT_OLDEST_READER: Gauge = Gauge::new(
    "lictor_raft_oldest_reader_seconds",
    "How long the oldest version of this server's database that is still read had been outdated at the latest commit.",
);
/// The free space of a server's disk.
pub static RAFT_DISK_FREE: Gauge =
    Gauge::new("lictor_raft_disk_free_bytes", "The free space of the disk that has this server's data directory.");
/// The size of a server's disk.
pub static RAFT_DISK_SIZE: Gauge =
    Gauge::new("lictor_raft_disk_size_bytes", "The size of the disk that has this server's data directory.");
/// Duration of writes on the leader: from the proposal until a majority has it and it is applied.
pub static RAFT_COMMIT_SECONDS: Histogram = Histogram::new(
    "lictor_raft_commit_seconds",
    "Time until a batch of writes proposed by this server was committed and applied, including failed batches.",
);
/// Duration of one write to the log, including its fsync.
pub static RAFT_LOG_WRITE_SECONDS: Histogram = Histogram::new(
    "lictor_raft_log_write_seconds",
    "Time to write entries to this server's Raft log, including the fsync.",
);

/// The local health score of the LAN pool's failure detector.
pub static GOSSIP_HEALTH: Gauge = Gauge::new(
    "lictor_gossip_health_score",
    "This agent's estimate of its own health problems, from 0 (healthy) to 8, by late timers and lost probes.",
);

/// Open watch streams of sidecars at this server.
pub static WATCH_STREAMS: Gauge = Gauge::new("lictor_watch_streams", "Open watch streams of sidecars at this server.");

/// Counted through `DatacenterRequest`.
pub static DATACENTER_REQUESTS: Counter<3> = Counter::labelled(
    "lictor_datacenter_requests_total",
    "Requests of this server to servers of other datacenters by outcome.",
    "outcome",
    ["answered", "failed", "refused"],
);
/// Other datacenters that get no requests because none of their servers answers.
pub static UNREACHABLE_DATACENTERS: Gauge = Gauge::new(
    "lictor_unreachable_datacenters",
    "Other datacenters that get no requests from this server because none of their servers answers.",
);

/// Copies of services of other datacenters that cannot be updated.
pub static STALE_COPIES: Gauge =
    Gauge::new("lictor_stale_copies", "Copies of services of other datacenters that cannot be updated at the moment.");

/// Nodes that gossip reports as failed, but that still have a watch stream.
pub static CONNECTED_SUSPECTS: Gauge = Gauge::new(
    "lictor_witnessed_nodes",
    "Nodes that gossip reports as failed and that stay passing because of their watch streams.",
);
/// Failed nodes that are not critical yet, because too many failed at the same time.
pub static HELD_BACK_NODES: Gauge = Gauge::new(
    "lictor_held_back_nodes",
    "Failed nodes that are not critical yet, because too many failed at the same time.",
);

/// Refusals between this node and nodes of another cluster or lineage, by [`Protocol`](crate::refusals::Protocol).
pub static CLUSTER_REFUSALS: Counter<3> = Counter::labelled(
    "lictor_cluster_refusals_total",
    "Refusals between this node and nodes of another cluster or lineage, by protocol.",
    "protocol",
    crate::refusals::PROTOCOLS,
);

/// Dropped gossip packets and requests, by [`GossipDrop`].
pub static GOSSIP_DROPPED: Counter<9> = Counter::labelled(
    "lictor_gossip_dropped_total",
    "Dropped gossip packets and requests, by reason.",
    "reason",
    ["foreign", "other_pool", "plain", "no_key", "unopened", "replayed", "malformed", "too_large", "no_room"],
);

/// Why a gossip packet is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GossipDrop {
    /// Another protocol.
    Foreign = 0,
    /// From another pool, such as that of another datacenter.
    OtherPool = 1,
    /// Unencrypted, in an encrypted pool.
    Plain = 2,
    /// Encrypted, but this node has no key.
    NoKey = 3,
    /// Encrypted with another key, or modified.
    Unopened = 4,
    /// Received before.
    Replayed = 5,
    /// Not a message of the failure detector.
    Malformed = 6,
    /// Longer than the maximum packet size.
    TooLarge = 7,
    /// From a new member while the member table is full.
    NoRoom = 8,
}

/// The reasons for refusals because of TLS: the label values of [`TLS_REFUSED`].
pub const TLS_REFUSALS: [&str; 10] = [
    "plain",
    "untrusted",
    "expired",
    "not_yet_valid",
    "no_certificate",
    "role",
    "unsupported",
    "too_slow",
    "by_peer",
    "malformed",
];

/// Connections and calls refused because of TLS, by `lictor_net::tls::TlsRejection`: incoming ones, and those of this
/// node to servers with an invalid certificate.
pub static TLS_REFUSED: Counter<10> = Counter::labelled(
    "lictor_tls_refused_total",
    "Connections and calls refused because of TLS or a certificate, by reason.",
    "reason",
    crate::metrics::TLS_REFUSALS,
);

/// The labels and the value of the metric for a certificate in use.
pub struct CertificateExpiry {
    pub interface: &'static str,
    /// `own` or `ca`.
    pub kind: &'static str,
    pub path: String,
    /// In seconds since 1970.
    pub expires: i64,
}

/// The certificates in use on this node.
static CERTIFICATES: Mutex<Vec<CertificateExpiry>> = Mutex::new(Vec::new());

/// Replaces the exported certificates.
pub fn set_certificates(certificates: Vec<CertificateExpiry>) {
    *CERTIFICATES.lock() = certificates;
}

fn certificates() -> Vec<Series> {
    let certificates = CERTIFICATES.lock();
    let series = |CertificateExpiry { interface, kind, path, expires }: &CertificateExpiry| {
        #[expect(clippy::cast_precision_loss, reason = "a time, in seconds")]
        let expires = *expires as f64;
        Series::gauge(
            "lictor_tls_certificate_expires_seconds",
            "Expiry time of a certificate in use, in seconds since 1970.",
            expires,
        )
        .with("interface", *interface)
        .with("kind", *kind)
        .with("file", path.clone())
    };
    certificates.iter().map(series).collect()
}

/// HTTP requests by endpoint and status class.
pub const HTTP_REQUESTS: &str = "lictor_http_requests_total";
/// Members of the LAN pool by status.
pub const GOSSIP_MEMBERS: &str = "lictor_gossip_members";
/// The index of this node's view.
pub const VIEW_INDEX: &str = "lictor_view_index";
/// Whether a leader is known.
pub const KNOWS_LEADER: &str = "lictor_leader_known";
/// The age of this node's view.
pub const LAST_CONTACT: &str = "lictor_leader_last_contact_seconds";
/// Nodes, services and instances in this node's view.
pub const VIEW_ROWS: &str = "lictor_view_rows";
/// How far `lictor mirror` is behind Consul.
pub const MIRROR_LAG: &str = "lictor_mirror_lag_seconds";
/// Kubernetes clusters whose sync is silent; only on servers.
pub const SILENT_SYNCS: &str = "lictor_kubernetes_silent_syncs";
/// Always 1, with this program's version as a label.
pub const BUILD: &str = "lictor_build_info";
/// Resident memory of the process.
pub const RESIDENT_BYTES: &str = "process_resident_memory_bytes";
/// Open file descriptors of the process.
pub const OPEN_FILES: &str = "process_open_fds";
/// Maximum number of open file descriptors.
pub const MAX_OPEN_FILES: &str = "process_max_fds";
/// CPU time of the process.
pub const CPU_SECONDS: &str = "process_cpu_seconds_total";
/// Start time of the process.
pub const START_SECONDS: &str = "process_start_time_seconds";

/// Sets whether this node answers without a known leader.
pub fn set_leaderless(leaderless: bool) {
    LEADERLESS.store(leaderless, Relaxed);
}

/// Counts a DNS question by its response packet; `None`: no response was sent.
pub fn count_dns(answer: Option<&[u8]>) {
    DNS_QUESTIONS.count(dns_outcome(answer));
    if LEADERLESS.load(Relaxed) && answer.is_some() {
        LeaderlessAnswer::Dns.count();
    }
}

fn dns_outcome(answer: Option<&[u8]>) -> usize {
    answer.map_or(DNS_OUTCOMES.len() - 1, |packet| {
        packet.get(3).map_or(0, |flags| usize::from(flags & 0x0f)).min(DNS_OUTCOMES.len() - 2)
    })
}

/// Whether the question of a DNS response is a reverse lookup (type PTR).
fn is_reverse_lookup(answer: &[u8]) -> bool {
    // The question follows the header of 12 bytes. Its name consists of labels of up to 63 bytes, and ends with a zero.
    let mut offset = 12;
    while let Some(length @ 1..=63) = answer.get(offset) {
        offset += 1 + usize::from(*length);
    }
    answer.get(offset..offset + 3) == Some(&[0, 0, 12])
}

/// Records the time to answer a DNS question from this node's view.
pub fn observe_dns(answer: Option<&[u8]>, took: Duration) {
    DNS_SECONDS.observe(took);
    if answer.is_some_and(is_reverse_lookup) {
        consul::REVERSE_LOOKUPS.observe(took);
    }
}

/// Counts a batch of DNS answers with only a few atomic operations.
#[derive(Debug, Default)]
pub struct DnsTally {
    outcomes: [u32; DNS_OUTCOMES.len()],
    reverse_lookups: u32,
}

impl DnsTally {
    /// Like [`count_dns`], but takes effect with [`Self::add_up`].
    pub fn count(&mut self, answer: Option<&[u8]>) {
        self.outcomes[dns_outcome(answer)] += 1;
        self.reverse_lookups += u32::from(answer.is_some_and(is_reverse_lookup));
    }

    /// Adds the batch to the metrics, with the duration of each answer, and resets it.
    pub fn add_up(&mut self, took: Duration) {
        let outcomes = mem::take(&mut self.outcomes);
        for (outcome, times) in outcomes.iter().enumerate().filter(|(_, times)| **times > 0) {
            DNS_QUESTIONS.add(outcome, u64::from(*times));
        }
        DNS_SECONDS.observe_many(took, outcomes.iter().sum());
        consul::REVERSE_LOOKUPS.observe_many(took, mem::take(&mut self.reverse_lookups));
        if LEADERLESS.load(Relaxed) {
            let [answered @ .., _unanswered] = outcomes;
            LeaderlessAnswer::Dns.count_many(answered.into_iter().map(u64::from).sum());
        }
    }
}

/// The Raft metrics of a server; empty on sidecars.
fn raft() -> Vec<Series> {
    let gauges = [
        &RAFT_TERM,
        &RAFT_LEADS,
        &RAFT_LAST_INDEX,
        &RAFT_APPLIED_INDEX,
        &RAFT_SNAPSHOT_INDEX,
        &RAFT_OLDEST_READER,
        &RAFT_DISK_FREE,
        &RAFT_DISK_SIZE,
        &RAFT_CLUSTER_LEVEL,
    ]
    .map(Gauge::read);
    if matches!(gauges[0].reading, Reading::Gauge(term) if term < 1.0) {
        return Vec::new();
    }
    let histograms = [&RAFT_COMMIT_SECONDS, &RAFT_LOG_WRITE_SECONDS].map(Histogram::read);
    gauges.into_iter().chain(histograms).chain([&BACKUP_INTERVAL, &LAST_BACKUP].map(Gauge::read)).collect()
}

/// Reads all metrics of this table.
pub fn read() -> Vec<Series> {
    let counters = [DNS_QUESTIONS.read(), CHECK_RUNS.read(), WRITES.read(), BARRIERS.read(), LEADERLESS_ANSWERS.read()];
    let reads =
        [HTTP_READS.read(), WAKE_UPS.read(), GOSSIP_DROPPED.read(), DATACENTER_REQUESTS.read(), DISCOVERIES.read()];
    let tls = [TLS_REFUSED.read(), certificates()];
    let limits = [
        AUDIT_LOST.read(),
        REFUSED.read(),
        HTTP_WATCHING_CLIENTS.read(),
        GRPC_WATCHING_CLIENTS.read(),
        HTTP_DENIED.read(),
        ISSUER_REQUESTS.read(),
        MESH_SIGNATURES.read(),
        SPANS.read(),
        LOG_LOST.read(),
        SYSLOG_LOST.read(),
        CLUSTER_REFUSALS.read(),
    ];
    let mut all: Vec<Series> = counters.into_iter().chain(reads).chain(tls).chain(limits).flatten().collect();
    all.extend([&DNS_SECONDS, &HTTP_SECONDS, &WRITE_SECONDS, &BARRIER_SECONDS].map(Histogram::read));
    all.extend(super::recursors::read());
    all.extend(super::proxy::read());
    all.extend(
        [&UNSENT_GROUPS, &PROTECTED_INSTANCES, &DOUBTED_INSTANCES, &REACHABLE_INSTANCES, &BLOCKED_READERS]
            .map(Gauge::read),
    );
    all.extend(
        [&CONNECTED_SUSPECTS, &HELD_BACK_NODES, &UNREACHABLE_DATACENTERS, &STALE_COPIES, &UNREACHABLE_SINKS]
            .map(Gauge::read),
    );
    all.extend(raft());
    all.extend([&GOSSIP_HEALTH, &HTTP_CONNECTIONS, &WATCH_STREAMS, &APPLICATION_STREAMS].map(Gauge::read));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reverse_lookups_are_recognized_by_their_question() {
        let answer = |question: &[u8]| [&[0; 12], question].concat();
        for (question, expected) in [
            (&b"\x011\x010\x010\x03127\x07in-addr\x04arpa\0\0\x0c\0\x01"[..], true),
            (b"\0\0\x0c\0\x01", true),
            (b"\x03web\x07service\x06consul\0\0\x01\0\x01", false),
            (b"\x03web\xc0\x0c\0\x0c\0\x01", false),
            (b"\x3fcut", false),
            (b"", false),
        ] {
            assert_eq!(is_reverse_lookup(&answer(question)), expected, "{question:?}");
        }
        assert!(!is_reverse_lookup(&[]));
    }

    #[test]
    fn names_keep_the_conventions() {
        for series in read() {
            assert!(series.name.starts_with("lictor_"), "{}", series.name);
            let is_counter = matches!(series.reading, super::super::Reading::Counter(_));
            assert_eq!(series.name.ends_with("_total"), is_counter, "{}", series.name);
            assert!(series.help.ends_with('.'), "{}", series.help);
        }
    }
}
