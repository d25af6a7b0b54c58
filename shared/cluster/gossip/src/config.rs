//! The configuration of a pool: its identity, addresses and timing.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    num::{NonZeroU8, NonZeroUsize},
    time::Duration,
};

use lictor_base::{cluster::OwnCluster, time::Time};

use super::{admission::Admission, envelope::SEAL_BYTES, keyring::Keyring, limits::MAX_PACKET_BYTES};

/// Minimum of all intervals.
const MIN_INTERVAL: Duration = Duration::from_millis(5);

/// The configuration for [`super::Pool::start`].
#[derive(Clone, Debug)]
pub struct PoolConfig {
    /// The node name, unique in the pool.
    pub name: String,
    /// Distinguishes pools that must not mix, such as `lan dc1` and `wan`. Members with another label are rejected.
    pub label: String,
    /// Whether this pool exports its health score as a metric. Only one pool does.
    pub exports_health: bool,
    /// The address to listen on, for UDP and TCP. Port 0 selects a port that is free for both.
    pub bind: SocketAddr,
    /// The address that other members use; `None`: [`PoolConfig::bind`], which must not be
    /// unspecified then. Port 0 means the bound port.
    pub advertise: Option<SocketAddr>,
    /// The node's tags. At most 64 keys and 4096 bytes.
    pub tags: BTreeMap<String, String>,
    pub timing: Timing,
    /// Addresses of members from the previous run. While no other member is alive, they are tried in turn, about one
    /// per [`Timing::probe_period`]. Empty: wait until another node joins.
    pub rejoin: Vec<SocketAddr>,
    /// Addresses of members from before this node has left. They are asked whether its cluster still exists, and joined only
    /// by [`super::Pool::join_former_members`].
    pub former_members: Vec<SocketAddr>,
    /// The other datacenters of the previous run, and since when each is missing.
    pub former_datacenters: BTreeMap<String, Time>,
    /// The encryption keys; empty: no encryption.
    pub keyring: Keyring,
    pub admission: Admission,
    /// The node's cluster, which the pool publishes and keeps apart from others. `None`: any member is accepted.
    pub cluster: Option<OwnCluster>,
}

impl PoolConfig {
    /// Creates a configuration without tags, with LAN timing.
    pub fn new(name: impl Into<String>, bind: SocketAddr) -> Self {
        Self {
            name: name.into(),
            label: String::new(),
            exports_health: false,
            bind,
            advertise: None,
            tags: BTreeMap::new(),
            timing: Timing::lan(),
            rejoin: Vec::new(),
            former_members: Vec::new(),
            former_datacenters: BTreeMap::new(),
            keyring: Keyring::default(),
            admission: Admission::default(),
            cluster: None,
        }
    }
}

/// The intervals and timeouts of a pool. The presets keep the relations that the protocol needs (the probe timeout is
/// well below the probe period, gossip is more frequent than probes). Values below 5 ms are raised to 5 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Interval between probes; each probes one member.
    pub probe_period: Duration,
    /// Timeout of a direct probe, after which other members are asked to probe. Must be below half of the period.
    pub probe_rtt: Duration,
    /// How long a suspected member may take to refute the suspicion if several members suspect it, in a
    /// pool of at most ten. Grows with the logarithm of the pool's size. If only one member suspects
    /// it, the time is half as long again.
    pub suspicion: Duration,
    /// Interval at which updates are sent to three random members.
    pub gossip: Duration,
    /// Approximate interval at which tables are exchanged with a random member over TCP (plus or minus a fifth).
    pub push_pull: Duration,
    /// Interval between attempts to reach a failed member.
    pub reconnect: Duration,
    /// How long failed members are kept.
    pub reap: Duration,
    /// How long members that have left are kept.
    pub reap_left: Duration,
    /// Limit on the time that a leaving node waits until its intent has spread.
    pub leave: Duration,
}

impl Timing {
    /// For one datacenter: in a pool of ten, a killed process is reported as failed after 4 to 5
    /// seconds. Consul probes every second and has a longer suspicion timeout. Frequent probes detect a
    /// crash earlier without a shorter timeout.
    pub const fn lan() -> Self {
        Self {
            probe_period: Duration::from_millis(600),
            probe_rtt: Duration::from_millis(250),
            suspicion: Duration::from_secs(3),
            gossip: Duration::from_millis(200),
            push_pull: Duration::from_secs(30),
            reconnect: Duration::from_secs(30),
            reap: Duration::from_hours(72),
            reap_left: Duration::from_hours(24),
            leave: Duration::from_secs(5),
        }
    }

    /// For the servers of all datacenters, with longer round trips and more packet loss.
    pub const fn wan() -> Self {
        Self {
            probe_period: Duration::from_secs(2),
            probe_rtt: Duration::from_secs(1),
            suspicion: Duration::from_secs(10),
            gossip: Duration::from_millis(500),
            push_pull: Duration::from_secs(60),
            ..Self::lan()
        }
    }

    /// For processes on one host (tests, `lictor demo`): a killed process is
    /// reported as failed after about 1.5 seconds.
    pub const fn local() -> Self {
        Self {
            probe_period: Duration::from_millis(250),
            probe_rtt: Duration::from_millis(100),
            suspicion: Duration::from_secs(1),
            gossip: Duration::from_millis(50),
            push_pull: Duration::from_secs(5),
            reconnect: Duration::from_secs(1),
            reap: Duration::from_hours(72),
            reap_left: Duration::from_hours(24),
            leave: Duration::from_secs(2),
        }
    }

    /// Raises intervals that would cause busy loops or that foca rejects.
    pub(super) fn clamped(self) -> Self {
        let probe_period = self.probe_period.max(4 * MIN_INTERVAL);
        Self {
            probe_period,
            probe_rtt: self.probe_rtt.clamp(MIN_INTERVAL, probe_period / 2),
            suspicion: self.suspicion.max(MIN_INTERVAL),
            gossip: self.gossip.max(MIN_INTERVAL),
            push_pull: self.push_pull.max(MIN_INTERVAL),
            reconnect: self.reconnect.max(MIN_INTERVAL),
            reap: self.reap.max(Duration::from_secs(1)),
            reap_left: self.reap_left.max(Duration::from_secs(1)),
            leave: self.leave,
        }
    }

    /// The suspicion timeout in a pool of `size` members, if enough members suspect the same one.
    pub(super) fn suspicion_in(&self, size: usize) -> Duration {
        self.suspicion.mul_f64(log10(size).max(1.0))
    }

    /// Foca's configuration for a pool of `size` members.
    pub(super) fn foca(&self, size: usize) -> foca::Config {
        let periodic = |frequency, members| {
            Some(foca::PeriodicParams {
                frequency,
                num_members: NonZeroUsize::new(members).unwrap_or(NonZeroUsize::MIN),
            })
        };
        foca::Config {
            probe_period: self.probe_period,
            probe_rtt: self.probe_rtt,
            num_indirect_probes: NonZeroUsize::new(3).unwrap_or(NonZeroUsize::MIN),
            max_transmissions: transmissions(size),
            // The protocol sets this timer itself (`suspicion`).
            suspect_to_down_after: self.suspicion_in(size),
            // Foca would keep a timer for each member ever declared down. The protocol removes them instead.
            remove_down_after: None,
            max_packet_size: NonZeroUsize::new(MAX_PACKET_BYTES - SEAL_BYTES).unwrap_or(NonZeroUsize::MIN),
            notify_down_members: true,
            periodic_announce: None,
            // Failed members are contacted over TCP (`Timing::reconnect`), which also exchanges the tables.
            periodic_announce_to_down_members: None,
            periodic_gossip: periodic(self.gossip, 3),
        }
    }
}

/// The decimal logarithm of the pool's size.
fn log10(size: usize) -> f64 {
    f64::from(u32::try_from(size.max(1)).unwrap_or(u32::MAX)).log10()
}

/// How often each member forwards an update. If each sends it `k` times to random members, a share of about `exp(-k)`
/// never receives it (SWIM paper, section 4.1). With memberlist's `4 log(n)`, one in a thousand has to wait for the
/// next table exchange. Packets have room for more transmissions. In small pools, two per member are enough.
fn transmissions(size: usize) -> NonZeroU8 {
    let enough = f64::from(u32::try_from(2 * size + 2).unwrap_or(u32::MAX));
    let count = (8.0 + 4.0 * log10(size + 1)).min(enough).ceil().clamp(1.0, 255.0);
    // The clamp keeps the value in range.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    NonZeroU8::new(count as u8).unwrap_or(NonZeroU8::MIN)
}
