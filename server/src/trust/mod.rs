//! Decides whether the other end of a connection is a server of this cluster. Gossip and addresses prove nothing.
//!
//! Every connection between two servers of a datacenter begins with a handshake (`wire`, `handshake`). If access control denies by
//! default, a server sends nothing else to a peer without a proof, and Raft takes nothing from one. A proof is one of these (`keys`):
//!
//! | proof | counts |
//! |---|---|
//! | a server's certificate | always, but one that names a node makes only that node a member. With `verify_incoming`, nothing else does |
//! | the gossip key | with `encrypt_verify_incoming` |
//! | a token of the peer's configuration | if it has `acl:write`. Founders have no registry yet, and compare `initial_management` |
//! | the replication token | in a secondary datacenter, if both have the same |
//! | the servers' secret | always; a former one only for a member that has not shown the current one |
//! | nothing | if the founders had nothing: until `acl bootstrap`, which is open to all, and then like a former secret |
//!
//! The handshake also carries the settings of access control. A server applies the strictest of all members' configurations, so
//! they become laxer when the last strict server restarts.
//!
//! COMPAT(0.5.0): it has no handshake. Its members are accepted until the cluster's level rises, but no new server of that release is.
//! A new server follows a leader of that release only with a certificate, the gossip key or `upgrade.hold`. Delete this paragraph.
//!
//! Without TLS, a host that can read or change the traffic between servers is not kept out.

mod handshake;
mod keys;
mod memory;
mod refusals;
mod upkeep;
mod wire;

use std::{
    collections::BTreeSet,
    fmt, io,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use lictor_acl::Authority;
use lictor_base::tasks::Tasks;
use lictor_config::{Acl, Config};
use lictor_doctor::Notices;
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use lictor_net::tls::Tls;
use lictor_proto::connection::ConnectInfo;
use lictor_registry::{level::Feature, view::Reader};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::Status;

pub use self::wire::begins_handshake;
use self::{
    keys::Standing,
    memory::Memory,
    refusals::{Refusal, Refusals},
};
use crate::raft::{Members, ServerAddress};

/// The most peers whose settings a server notes before it is a member.
const MAX_PEERS: usize = 16;

/// The parts of a server that [`Trust`] uses.
pub struct TrustParts {
    pub raft_id: u64,
    pub address: ServerAddress,
    pub pool: Pool,
    pub tls: Arc<Tls>,
    pub authority: Arc<Authority>,
    pub reader: Reader,
    pub notices: Notices,
}

/// Proves this server to the others, and checks their proofs.
pub struct Trust {
    raft_id: u64,
    address: ServerAddress,
    /// The configured settings. `authority` has those in effect.
    acl: Acl,
    enforces_gossip_key: bool,
    /// `upgrade.hold`, by which the operator says that servers of the previous release are expected.
    // COMPAT(0.5.0): delete the field.
    holds_upgrade: bool,
    /// The file of the memory. `None` without a data directory.
    file: Option<PathBuf>,
    pool: Pool,
    tls: Arc<Tls>,
    authority: Arc<Authority>,
    reader: Reader,
    /// Set by [`Trust::start`], because Raft's own connections need this object first.
    members: OnceLock<Members>,
    known: Mutex<Known>,
    refusals: Refusals,
    /// Wakes the task that keeps the memory.
    changed: Notify,
    /// Wakes the task that meets members.
    unmet: Notify,
}

#[derive(Default)]
struct Known {
    memory: Memory,
    /// The Raft IDs of the members that have shown the current secret to this process.
    confirmed: BTreeSet<u64>,
    /// Ends the connections that were accepted without a proof.
    provisional: CancellationToken,
}

impl fmt::Debug for Trust {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Trust").finish_non_exhaustive()
    }
}

impl Trust {
    pub fn new(config: &Config, parts: TrustParts) -> Arc<Self> {
        let TrustParts { raft_id, address, pool, tls, authority, reader, notices } = parts;
        Arc::new(Self {
            raft_id,
            address,
            acl: config.acl.clone(),
            enforces_gossip_key: config.gossip.verify_incoming && pool.own_keyring().is_encrypted(),
            holds_upgrade: config.values.upgrade_hold,
            file: config.data_dir.as_deref().map(Memory::file),
            pool,
            tls,
            authority,
            reader,
            members: OnceLock::new(),
            known: Mutex::default(),
            refusals: Refusals::new(notices),
            changed: Notify::new(),
            unmet: Notify::new(),
        })
    }

    /// Applies the stored settings and starts the tasks. Call it when Raft has loaded the state, and before any port serves.
    ///
    /// # Errors
    /// The memory's file cannot be read.
    pub fn start(self: &Arc<Self>, members: Members, tasks: &Tasks) -> io::Result<()> {
        let stored = self.file.as_deref().map_or(Ok(None), Memory::load)?;
        let state = self.reader.load_full();
        let secret = state.servers_secret().and_then(|secret| secret.text());

        // A cluster that exists without a secret has had no access control so far.
        let is_open = secret.is_none() && !(members.is_empty() && self.founds_with_token());
        let mut memory = stored.clone().unwrap_or(Memory { is_open, ..Memory::default() });
        if let Some(secret) = secret {
            memory.note_secret(secret, state.log_index());
        }
        self.apply_settings(&memory);
        self.known.lock().memory = memory;
        self.members.get_or_init(|| members);

        let trust = self.clone();
        let stopping = tasks.stopping();
        tasks.spawn("the servers' proofs", async move {
            stopping.run_until_cancelled(trust.keep_memory(stored)).await.unwrap_or(Ok(()))
        });
        let trust = self.clone();
        tasks.spawn_loop("the handshakes with members", async move { trust.meet_members().await });
        Ok(())
    }

    /// Checks that a connection may carry Raft's requests. It may do so until the token is cancelled.
    pub fn admit(&self, connection: &ConnectInfo) -> Result<CancellationToken, Status> {
        match &connection.permit {
            Some(permit) if permit.is_cancelled() => Err(Status::unauthenticated("this connection needs a new proof")),
            Some(permit) => Ok(permit.clone()),
            None if self.is_certified(connection) => Ok(CancellationToken::new()),
            None => {
                let provisional = self.provisional();
                if self.admits_without_handshake() {
                    return Ok(provisional);
                }
                // COMPAT(0.5.0): below level 6, a member may have returned to it a moment ago. Delete the condition.
                if self.is_upgraded() || self.members().is_empty() {
                    let address = connection.remote.map_or_default(|remote| remote.ip().to_string());
                    self.refuse(&address, &address, Refusal::NoHandshake);
                }
                Err(Status::unauthenticated(Refusal::NoHandshake.to_string()))
            }
        }
    }

    /// Checks that the server with this claim may count as one, and become a member if it is none.
    pub async fn check_claim(&self, raft_id: u64, claimed: &ServerAddress) -> io::Result<()> {
        if self.tls.connects_with_tls() {
            return self.check_certificate(raft_id, claimed).await;
        }
        if !self.requires_proof() {
            return Ok(());
        }
        match self.meet(&claimed.rpc).await? {
            Some(Standing::Open | Standing::Proven) => Ok(()),
            Some(Standing::Presumed | Standing::Unproven) => Err(Refusal::NoProof.into()),
            // COMPAT(0.5.0): it has no handshake, but with the gossip key, the claim itself is a proof. Delete this arm.
            None if self.enforces_gossip_key || self.members().contains(raft_id) => Ok(()),
            None => Err(Refusal::NoHandshake.into()),
        }
    }

    fn requires_proof(&self) -> bool {
        let settings = self.authority.settings();
        settings.enabled && !settings.allows_by_default
    }

    /// Whether the configuration has a token that all founders of a cluster share.
    fn founds_with_token(&self) -> bool {
        let Acl { settings, initial_management, .. } = &self.acl;
        let replicates = settings.has_other_primary() && !self.authority.own().replication.is_none();
        settings.enabled && !settings.allows_by_default && (!initial_management.is_none() || replicates)
    }

    /// Whether no proof is required, or a server of a release without the handshake may belong to the cluster.
    // COMPAT(0.5.0): replace it by `!self.requires_proof()`.
    fn admits_without_handshake(&self) -> bool {
        if !self.requires_proof() {
            return true;
        }
        if self.is_upgraded() {
            return false;
        }

        // Without a gossip key, any host can show an earlier release to a new server, and would get the tokens of its files.
        let is_new = self.members().is_empty();
        if is_new && !self.own_tokens().is_empty() && !self.enforces_gossip_key && !self.holds_upgrade {
            return false;
        }

        let servers = self.pool.servers();
        let is_earlier = |server: &Member| tags::own_version(server) == "0.5.0";
        let is_alive = |member: &ServerAddress| {
            servers
                .iter()
                .any(|server| server.status == MemberStatus::Alive && tags::id(server) == Some(member.node_id))
        };
        servers.iter().any(is_earlier) || !self.members().addresses().values().all(is_alive)
    }

    // COMPAT(0.5.0): take it as true everywhere, and delete it.
    fn is_upgraded(&self) -> bool {
        self.reader.load().level().has(Feature::ServerProofs)
    }

    fn is_certified(&self, connection: &ConnectInfo) -> bool {
        connection.seen.peer().is_server_of(&self.acl.settings.datacenter)
    }

    fn members(&self) -> &Members {
        self.members.get().expect("no handshake begins before the start")
    }

    fn provisional(&self) -> CancellationToken {
        self.known.lock().provisional.clone()
    }

    fn refuse(&self, peer: &str, address: &str, refusal: Refusal) -> io::Error {
        self.refusals.report(peer, address, refusal);
        refusal.into()
    }

    fn apply_settings(&self, memory: &Memory) {
        let settings = self.authority.follow(memory.strictest(&self.acl.settings)).join(", ");
        if !settings.is_empty() {
            tracing::warn!(settings, "access control settings differ from the servers'; the stricter ones apply");
        }
    }
}
