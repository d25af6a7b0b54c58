//! The shared context of all handlers: this node's settings, and access to its data and to the servers.

use std::{path::PathBuf, sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_agent::{Agent, events::Events};
use lictor_agentless::Agentless;
use lictor_backend::Backend;
use lictor_base::{consul_version::ConsulVersion, query::Query, tasks::Tasks};
use lictor_config::http::{Access, Limits, Page};
use lictor_doctor::Records;
use lictor_gossip::Pool;
use lictor_local_mesh::Leaves;
use lictor_net::tls::Tls;
use lictor_reads::{Mode, Reads, explanation::Explainer, spool::Spools};
use lictor_registry::{
    command::{Command, Outcome, Written},
    level::Feature,
    model::{
        Key, SERF_HEALTH, Status,
        timeline::{Author, Cause, Sender},
    },
    state::{State, Topic},
    view::Reader,
};
use lictor_telemetry::monitor::Monitor;
use lictor_usage::Ledger;
use serde_json::{Map, Value};
use uuid::Uuid;

use super::{
    Failure,
    answer::{Answer, encode},
    handlers::kv::listing::MAX_SPOOLED_BYTES,
    params::Near,
    route::{Origin, Request},
};
use crate::{
    TakeProfile,
    audit::Audit,
    cache::{
        key_copies::KeyCopies, response_cache::ResponseCache, shared_reads::SharedReads, written_keys::WrittenKeys,
    },
    control::Control,
    handlers::{
        agent::{consul_metrics::ConsulMetrics, profile::Profiler},
        login::Authenticators,
    },
    listener::connection_limits::ConnectionLimiter,
    memory::RequestMemory,
};

/// The identity of this node.
#[derive(Clone, Debug)]
pub struct Identity {
    pub datacenter: String,
    pub node_name: String,
    pub node_id: Uuid,
    /// The RPC address of a server (`ip:port`); `None` on a sidecar.
    pub server_address: Option<String>,
}

/// The versions reported to clients.
#[derive(Clone, Debug)]
pub struct Versions {
    /// The version of Consul that this agent behaves like.
    pub consul: ConsulVersion,
    /// Lictor's own version.
    pub own: String,
}

/// How long a request waits for this node's own registration.
const REGISTRATION_WAIT: Duration = Duration::from_secs(5);
/// How long a view may lack the cluster's level: a sidecar learns it from a heartbeat, and a new cluster first has to rise.
const LEVEL_WAIT: Duration = Duration::from_secs(3);

/// The settings of the HTTP interface.
#[derive(Clone, Debug)]
pub struct Settings {
    pub identity: Identity,
    pub versions: Versions,
    /// The default port for joining the LAN pool.
    pub serf_lan_port: u16,
    /// The default port for joining the WAN pool.
    pub serf_wan_port: u16,
    /// The resource limits, per client and in total.
    pub limits: Limits,
    /// Access restrictions and additional response headers.
    pub access: Access,
    /// The web UI.
    pub page: Page,
    /// The page's files by path; none if the program was built without it.
    pub page_files: &'static [(&'static str, &'static str)],
    /// The domain and the port of this agent's DNS interface.
    pub dns: (String, u16),
    /// Whether profiles are allowed without access control.
    pub debug: bool,
    /// The data directory, if there is one.
    pub data_dir: Option<PathBuf>,
    /// The directory for tokens set at runtime, if they are stored.
    pub token_dir: Option<PathBuf>,
    /// The metrics with Consul's names.
    pub consul_metrics: ConsulMetrics,
    /// Additional settings in the response of `agent/self`, by Consul's names.
    pub debug_config: Map<String, Value>,
}

/// The shared context of all handlers.
pub struct Context {
    pub settings: Settings,
    /// This node's view of the registry.
    pub reader: Reader,
    /// The connection to the servers.
    pub backend: Arc<dyn Backend>,
    /// This node's own services and checks.
    pub agent: Agent,
    /// The checks and registrations of hosts without an agent.
    pub agentless: Arc<Agentless>,
    /// The certificates of this host's services in the mesh.
    pub leaves: Arc<Leaves>,
    /// The LAN pool.
    pub members: Pool,
    /// The WAN pool; `None` if this node is not in it.
    pub wan: Option<Pool>,
    /// The user events for this node.
    pub events: Events,
    /// Sends requests to the process's main loop.
    pub control: Control,
    /// Streams log events.
    pub monitor: Monitor,
    /// Decides where reads get their data. `reader`, `backend`, `authority` and `wan` are clones of its fields.
    pub reads: Arc<Reads>,
    /// The resources in use by clients, shared by all listeners of this node.
    pub connection_limiter: Arc<ConnectionLimiter>,
    /// The memory of open requests.
    pub(crate) memory: RequestMemory,
    /// Copies of the keys that clients read repeatedly.
    pub key_copies: KeyCopies,
    /// The long listings of keys that clients have not received yet.
    pub(crate) spools: Arc<Spools>,
    /// The forwarded reads in progress.
    pub shared_reads: SharedReads,
    /// The response cache, shared by all listeners of this node.
    pub response_cache: Arc<ResponseCache>,
    /// Authorizes requests.
    pub authority: Arc<Authority>,
    /// Authenticates clients that log in.
    pub authenticators: Authenticators,
    /// Takes CPU profiles of this process.
    pub profiler: Profiler,
    /// The audit log, if enabled.
    pub audit: Option<Arc<Audit>>,
    /// Explains DNS answers.
    pub explainer: Option<Arc<dyn Explainer>>,
    /// The certificates of a server that creates invitations.
    pub invitation_tls: Option<Arc<Tls>>,
    /// Without the rate limit and the counters of clients' requests.
    pub own_backend: Arc<dyn Backend>,
    /// The usage reports of all agents, while this node leads.
    pub ledger: Ledger,
    /// This agent's checkup, and those of all agents while it leads.
    pub checkups: Records,
}

/// The parts of a node that only its HTTP interface needs.
pub struct Host {
    /// This node's own services and checks.
    pub agent: Agent,
    /// The checks and registrations of hosts without an agent.
    pub agentless: Arc<Agentless>,
    /// The certificates of this host's services in the mesh.
    pub leaves: Arc<Leaves>,
    /// The LAN pool.
    pub members: Pool,
    /// Sends requests to the process's main loop.
    pub control: Control,
    /// Streams log events.
    pub monitor: Monitor,
    /// Takes CPU profiles, if the program can.
    pub profiler: Option<TakeProfile>,
    /// The audit log, if enabled.
    pub audit: Option<Arc<Audit>>,
    /// Explains DNS answers, if the node has that interface.
    pub explainer: Option<Arc<dyn Explainer>>,
    /// The certificates of a server that creates invitations.
    pub invitation_tls: Option<Arc<Tls>>,
    /// Without the rate limit and the counters of clients' requests.
    pub own_backend: Arc<dyn Backend>,
}

impl Context {
    /// Creates the context, whose tasks end with `tasks`.
    pub fn new(settings: Settings, reads: Arc<Reads>, host: Host, tasks: &Tasks) -> Arc<Self> {
        let Host {
            agent,
            agentless,
            leaves,
            members,
            control,
            monitor,
            profiler,
            audit,
            explainer,
            invitation_tls,
            own_backend,
        } = host;
        Arc::new(Self {
            reader: reads.reader.clone(),
            backend: reads.backend.clone(),
            authority: reads.authority.clone(),
            wan: reads.wan.clone(),
            events: Events::start(&members, &agent, tasks),
            connection_limiter: Arc::new(ConnectionLimiter::new(&settings.limits)),
            memory: RequestMemory::new(settings.limits.memory_per_client),
            key_copies: KeyCopies::new(tasks.clone()),
            spools: Spools::with_limit(settings.data_dir.as_deref(), MAX_SPOOLED_BYTES),
            shared_reads: SharedReads::new(tasks.clone()),
            response_cache: Arc::default(),
            authenticators: Authenticators::default(),
            profiler: Profiler::new(profiler),
            settings,
            reads,
            agent,
            agentless,
            leaves,
            members,
            control,
            monitor,
            audit,
            explainer,
            invitation_tls,
            own_backend,
            ledger: Ledger::default(),
            checkups: Records::default(),
        })
    }

    /// The pool that a request refers to; `?wan` selects the WAN pool.
    pub(super) fn pool(&self, wan: bool) -> Option<&Pool> {
        if wan { self.wan.as_ref() } else { Some(&self.members) }
    }

    pub(super) fn datacenter(&self) -> &str {
        &self.settings.identity.datacenter
    }

    /// Only a server's view has keys, sessions and secrets. A sidecar forwards requests for them.
    pub(super) fn is_server(&self) -> bool {
        self.settings.identity.server_address.is_some()
    }

    /// Whether this agent is the leader.
    pub(super) fn leads(&self) -> bool {
        self.is_server() && self.backend.leader() == self.settings.identity.server_address
    }

    /// The node from which lists are sorted by distance.
    pub(super) fn near(&self, request: &Request) -> Near {
        Near::parse(&request.query, self.receiving_agent(request))
    }

    /// The name of the agent that received the caller's request. For a request from another datacenter it is empty,
    /// because that agent's node is unknown here.
    pub(super) fn receiving_agent(&self, request: &Request) -> &str {
        match request.origin {
            Origin::Client | Origin::OtherNode => &self.settings.identity.node_name,
            Origin::OtherDatacenter => "",
        }
    }

    /// Whether this is the name of the local datacenter.
    pub(super) fn is_own_datacenter(&self, name: &str) -> bool {
        name.eq_ignore_ascii_case(self.datacenter())
    }

    /// Fails if `?dc` names another datacenter. The router then forwards the request there.
    pub(super) fn require_local_datacenter(&self, request: &Request) -> Result<(), Failure> {
        self.refuse_other_datacenter(requested_datacenter(&request.query))
    }

    /// Fails if this is the name of another datacenter. The router then forwards the request there.
    pub(super) fn refuse_other_datacenter(&self, name: &str) -> Result<(), Failure> {
        if name.is_empty() || self.is_own_datacenter(name) {
            Ok(())
        } else {
            Err(Failure::OtherDatacenter(name.to_owned()))
        }
    }

    /// Where a request has entered the cluster, as the servers of a datacenter name it. The empty name is this datacenter's.
    pub(super) fn sender(&self, request: &Request, datacenter: &str) -> Sender {
        let own = || Sender { node: self.settings.identity.node_name.as_str().into(), address: request.peer };
        let mut sender = request.sender.clone().unwrap_or_else(own);
        if !datacenter.is_empty() && !self.is_own_datacenter(datacenter) {
            sender.node = format!("{}.{}", sender.node, self.datacenter()).into();
        }
        sender
    }

    /// The author of the commands for a request. The servers add its token.
    pub(super) fn author(&self, request: &Request, cause: Cause) -> Author {
        Author { cause, token: None, sender: self.sender(request, "") }
    }

    /// Checks the size limits of a command and proposes it with the caller's credential.
    pub(super) async fn propose(&self, request: &Request, command: Command) -> Result<Written, Failure> {
        self.propose_for(Cause::Request, request, command).await
    }

    /// As [`Context::propose`], with another cause.
    pub(super) async fn propose_for(
        &self,
        cause: Cause,
        request: &Request,
        command: Command,
    ) -> Result<Written, Failure> {
        command.check_sizes()?;
        let node = &self.settings.identity.node_name;
        if command.needs_node(node) && !self.reader.is_withheld() && !is_alive(&self.reader.load(), node) {
            self.wait_for_registration().await;
        }

        let keys = WrittenKeys::of_command(&command);
        let written = self.backend.write(command.by(self.author(request, cause)), &request.token).await;
        self.key_copies.invalidate(&keys);
        Ok(written?)
    }

    /// Whether the leader confirms that the cluster's level is below that of a feature.
    pub(super) async fn lacks(&self, feature: Feature) -> bool {
        if self.reader.load().level().has(feature) || self.reads.require(Mode::Leader).await.is_err() {
            return false;
        }
        let own_node = Topic::Node(Key::new(&self.settings.identity.node_name));
        self.wait_until(own_node, LEVEL_WAIT, |state| state.level_rise().is_some()).await;
        !self.reader.load().level().has(feature)
    }

    /// Waits until this node is registered and alive, which takes a moment after startup. If that takes longer than
    /// [`REGISTRATION_WAIT`], the registry refuses the command with the reason.
    async fn wait_for_registration(&self) {
        let node = &self.settings.identity.node_name;
        self.wait_until(Topic::Node(Key::new(node)), REGISTRATION_WAIT, |state| is_alive(state, node)).await;
    }

    /// Waits until the view meets a condition, which is checked at each change of `topic`. Returns false on timeout.
    pub(super) async fn wait_until(&self, topic: Topic, limit: Duration, condition: impl Fn(&State) -> bool) -> bool {
        let changes = self.reader.wait_for(&topic);
        let met = async {
            loop {
                // Subscribe before reading the state, so that no change is missed.
                let next = changes.next();
                if condition(&self.reader.load()) {
                    return;
                }
                next.await;
            }
        };
        tokio::time::timeout(limit, met).await.is_ok()
    }

    /// Proposes a command with the caller's credential. The response states whether it succeeded.
    pub(super) async fn write(&self, request: &Request, command: Command) -> Result<Answer, Failure> {
        match self.propose(request, command).await?.outcome {
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome => Ok(Answer::json(encode(&outcome.is_done(), false))),
        }
    }
}

fn is_alive(state: &State, node: &str) -> bool {
    state.node_check(node, SERF_HEALTH).is_some_and(|check| check.status == Status::Passing)
}

/// The requested datacenter; empty if none is specified.
pub(super) fn requested_datacenter(query: &Query) -> &str {
    query.filled("dc").or_else(|| query.filled("datacenter")).unwrap_or_default()
}
