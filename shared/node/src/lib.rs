//! A running node: the common parts of servers and sidecars, and the order in which they start and
//! stop. [`Role`] has the differences.
//!
//! Begin with `run.rs`. `run/startup.rs` lists the phases of the start, and `run/shutdown.rs` those of the end. `parts.rs`
//! says which parts a node can do without.

mod changed_files;
mod checkups;
mod data_dir_lock;
mod debug_config;
pub mod exposure;
mod first_contact;
mod former_cluster;
mod handover;
mod hints;
mod leader_link;
mod leaderless;
mod logging;
mod membership;
mod mesh_proxies;
mod metric_sinks;
pub mod node_id;
mod note_file;
mod notify;
mod parts;
mod pid_file;
mod protection;
mod run;
mod service_proxy;
mod settings;
mod sockets;
mod task_groups;
mod tokens;
mod usage_reports;

use std::{collections::BTreeMap, error::Error, path::Path, sync::Arc};

use async_trait::async_trait;
use lictor_acl::{Authority, Membership};
use lictor_backend::{Backend, LocalInterface};
use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_config::{AgentFlags, Config};
use lictor_doctor::Notices;
use lictor_gossip::Pool;
use lictor_net::tls::{Issued, Tls};
use lictor_registry::view::{Reader, Writer};
use uuid::Uuid;

pub use self::{
    checkups::ConnectionProbe,
    data_dir_lock::{DataDirLock, LockError},
    exposure::rpc_gate,
    handover::inherit_sockets,
    hints::reports_role,
    logging::{Logger, file::LogFileError},
    membership::{
        duplicates::{DuplicateError, check_before_enrollment as check_duplicate},
        join_targets::JoinTargets,
        keyring::file as keyring_file,
        rejoin::rejoin,
        server_addresses::{NoServerAddress, server_addresses},
    },
    note_file::NoteFile,
    run::run,
};
pub use lictor_http::TakeProfile;

/// The error type of roles. `Display` gives the problem, its location and the remedy.
pub type RoleError = Box<dyn Error + Send + Sync>;

/// The resources that a role uses.
pub struct NodeContext {
    pub config: Arc<Config>,
    /// The node's cluster. The role sets and stores it; the pool of a sidecar may change it.
    pub cluster: OwnCluster,
    /// The LAN pool, which the node has already joined.
    pub pool: Pool,
    /// The WAN pool; `None` if this node is not in it.
    pub wan: Option<Pool>,
    /// The node's tags in the pool.
    pub tags: BTreeMap<String, String>,
    /// The only writer of the node's view.
    pub writer: Writer,
    /// The node's view.
    pub reader: Reader,
    /// The node's certificates.
    pub tls: Arc<Tls>,
    /// Serves requests with the node's HTTP interface once that has started.
    pub interface: LocalInterface,
    /// Authorizes requests on this node.
    pub authority: Arc<Authority>,
    /// The symptoms that the role's tasks report to `lictor doctor`.
    pub notices: Notices,
    pub tasks: Tasks,
}

/// What the servers have issued to a node before it joins.
#[derive(Default)]
pub struct Enrolled {
    /// Certificates, in addition to those of the files.
    pub certificates: Issued,
    /// Settings, as in a configuration file. Files and flags take precedence.
    pub settings: Option<serde_json::Value>,
    pub membership: Membership,
}

/// The steps of a role's start that can be tried while it runs. They block, and change nothing.
#[derive(Clone, Copy)]
pub struct StartCheck {
    /// Loads the configuration, given the flags of the running node.
    pub load_config: fn(AgentFlags) -> Result<Config, RoleError>,
    /// Fails if the role would refuse its data directory.
    pub check_data: fn(&Config) -> Result<(), RoleError>,
}

/// The role-specific part of a node: server or sidecar.
#[async_trait]
pub trait Role: Send {
    /// Tries a new connection to a server, for `lictor doctor`.
    fn connection_probe(&self) -> ConnectionProbe;

    /// Tries the next start, for `lictor doctor`.
    fn start_check(&self) -> StartCheck;

    /// The code that makes the certificates of the mesh. A sidecar has none.
    fn mesh_ca(&self) -> Option<&'static dyn lictor_mesh::ca::CertificateAuthority> {
        None
    }

    /// Takes the data directory for the life of the role. It is the first step of a start.
    ///
    /// # Errors
    /// Another process has it, or the role cannot use it.
    fn lock(&mut self, data_dir: &Path) -> Result<(), RoleError>;

    /// Gets the certificates and settings that the servers issue to this node, if it requests any. Waits for a server
    /// if necessary.
    ///
    /// # Errors
    /// The servers refuse the node's invitation.
    async fn enroll(&mut self, _config: &Config) -> Result<Enrolled, RoleError> {
        Ok(Enrolled::default())
    }

    /// Binds and opens what the role needs before the pool is joined, and sets the stored `cluster`. Returns the node's ID.
    ///
    /// # Errors
    /// A port is in use, or the data directory belongs to another node, is unreadable or has another version.
    async fn prepare(&mut self, config: &Config, cluster: &OwnCluster) -> Result<Uuid, RoleError>;

    /// Starts the role. Returns the node's connection to the servers.
    ///
    /// # Errors
    /// The stored state cannot be read.
    async fn start(&mut self, context: NodeContext) -> Result<Arc<dyn Backend>, RoleError>;

    /// The configuration was reloaded.
    fn reload(&mut self, _: &Config) {}

    /// Hands over responsibilities in the cluster before this node stops, whether permanently or for a restart.
    async fn hand_over(&mut self);

    /// Waits until the cluster no longer depends on this node, which has left the pool.
    ///
    /// # Errors
    /// The cluster still depends on this node. The message has the remedy.
    async fn finish_leaving(&mut self) -> Result<(), RoleError> {
        Ok(())
    }

    /// Stops everything that does not stop with the tasks.
    async fn stop(&mut self);
}
