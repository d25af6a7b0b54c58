//! Builds the parts of a node from the components that they share. `startup` calls these steps in order.

use std::sync::Arc;

use lictor_acl::Authority;
use lictor_agent::Agent;
use lictor_agentless::Agentless;
use lictor_backend::{Backend, CountedBackend, LocalInterface, MeasuredBackend, RateLimitedBackend};
use lictor_base::tasks::Tasks;
use lictor_config::{AgentFlags, Config};
use lictor_containers::Containers;
use lictor_dns::{DnsInterface, Responder};
use lictor_doctor::Notices;
use lictor_http::{Context, Host, HttpInterface, audit::Audit, control::Control};
use lictor_local_mesh::{Leaves, Signer};
use lictor_mesh::ca::CertificateAuthority;
use lictor_net::tls::Tls;
use lictor_reads::Reads;
use lictor_registry::view::{Reader, Writer};
use lictor_telemetry::monitor::Monitor;
use lictor_usage::Usage;
use lictor_watch::Watches;
use uuid::Uuid;

use crate::{
    NodeContext, Role, RoleError, TakeProfile,
    checkups::Examiner,
    former_cluster,
    hints::HintExchange,
    leader_link::LeaderLink,
    leaderless,
    logging::Logger,
    membership::{
        coordinates,
        pools::{Identity, Pools},
        unlisted_servers,
    },
    protection,
    settings::{agent_settings, agentless_settings, http_settings, read_settings},
    sockets::Interfaces,
    tokens,
    usage_reports::Reporter,
};

/// The components that exist before the role starts.
pub(super) struct Components<'a> {
    pub id: Uuid,
    pub config: &'a Arc<Config>,
    pub tls: &'a Arc<Tls>,
    pub pools: &'a Pools,
    pub authority: &'a Arc<Authority>,
    /// The group that stops last.
    pub tasks: &'a Tasks,
    pub notices: Notices,
    /// The HTTP interface without a socket. It answers after [`Self::open_http`].
    pub interface: LocalInterface,
    pub reader: Reader,
    /// `None` on a sidecar.
    pub mesh_ca: Option<&'static dyn CertificateAuthority>,
}

/// The node's two ways to the servers.
pub(super) struct ServerAccess {
    pub usage: Arc<Usage>,
    /// Requests on this way count in `usage`, in the metrics and against the rate limit.
    pub backend: Arc<dyn Backend>,
    /// For the node's own reports and probes, which do not count.
    pub leader_link: LeaderLink,
}

/// The facilities of the process that the HTTP interface uses.
pub(super) struct ProcessHandles {
    pub control: Control,
    pub monitor: Monitor,
    pub profiler: Option<TakeProfile>,
    pub audit: Option<Arc<Audit>>,
}

impl Components<'_> {
    pub async fn start_role(
        &self,
        role: &mut dyn Role,
        identity: Identity,
        writer: Writer,
    ) -> Result<LeaderLink, RoleError> {
        let context = NodeContext {
            config: self.config.clone(),
            cluster: identity.cluster,
            pool: self.pools.lan.clone(),
            wan: self.pools.wan.clone(),
            tags: identity.tags,
            writer,
            reader: self.reader.clone(),
            tls: self.tls.clone(),
            interface: self.interface.clone(),
            authority: self.authority.clone(),
            notices: self.notices.clone(),
            tasks: self.tasks.clone(),
        };
        Ok(LeaderLink {
            backend: role.start(context).await?,
            authority: self.authority.clone(),
            interface: self.config.is_server().then(|| self.interface.clone()),
        })
    }

    /// Wraps the role's backend in its layers, and starts to report usage and to resolve unknown tokens.
    pub fn start_server_access(&self, leader_link: LeaderLink) -> ServerAccess {
        let usage = Usage::new(self.config.values.usage_enabled, self.reader.clone());
        let mut backend = leader_link.backend.clone();
        if usage.is_enabled() {
            Reporter { node: self.config.node_name.clone(), usage: usage.clone(), link: leader_link.clone() }
                .start(self.tasks);
            backend = Arc::new(CountedBackend { backend, authority: self.authority.clone(), usage: usage.clone() });
        }

        backend = Arc::new(MeasuredBackend(backend));
        if let Some(rate) = self.config.rpc_rate {
            backend = Arc::new(RateLimitedBackend::new(backend, rate));
        }

        tokens::start(self.authority, backend.clone(), self.reader.clone(), self.tasks);
        ServerAccess { usage, backend, leader_link }
    }

    pub fn new_agent(&self, servers: &ServerAccess) -> Agent {
        let settings = agent_settings(self.config, self.id);
        Agent::new(settings, self.reader.clone(), servers.backend.clone(), self.authority.clone())
    }

    /// Starts the agent with the services and checks of the files, of the registration journal and of containers.
    pub fn start_agent(&self, agent: &Agent, data_dir_was_used: bool, tasks: &Tasks) -> Result<Containers, RoleError> {
        let config = self.config;
        agent.note_relaying(config.relays_for_other_hosts());
        agent.set_discards_output(config.values.discard_check_output);
        agent.load_files(&config.services, &config.checks)?;
        if let Some(directory) = config.data_dir.clone() {
            agent.open_journal(directory, data_dir_was_used, tasks)?;
        }

        agent.set_docker_socket(config.docker.socket.clone());
        agent.start(tasks);
        Ok(Containers::start(agent.clone(), config.docker.clone(), self.notices.clone(), tasks))
    }

    /// Starts the tasks that report unlisted servers, a missing leader, failed instances, protected services and the network coordinate.
    pub fn start_monitors(&self, flags: &AgentFlags, agent: &Agent, servers: &ServerAccess) {
        let lan = &self.pools.lan;
        unlisted_servers::watch(flags.clone(), self.config, lan.clone(), self.notices.clone(), self.tasks);
        leaderless::start(servers.backend.clone(), self.tasks);
        former_cluster::forget_after(self.config.values.discovery_max_stale, self.reader.clone(), self.tasks);
        if self.config.values.discovery_hints {
            let exchange = HintExchange {
                agent: agent.clone(),
                backend: servers.backend.clone(),
                pool: lan.clone(),
                reader: self.reader.clone(),
                has_protection: self.config.protection.is_some(),
            };
            exchange.start(self.tasks);
        }
        if let Some(settings) = self.config.protection {
            protection::start(settings, self.reader.clone(), self.tasks);
        }

        let uncounted = servers.leader_link.backend.clone();
        coordinates::start(agent.node().name.clone(), lan.clone(), uncounted, self.authority.clone(), self.tasks);
    }

    pub fn start_reads(&self, servers: &ServerAccess) -> Arc<Reads> {
        Reads::start(
            read_settings(self.config),
            self.reader.clone(),
            servers.backend.clone(),
            self.authority.clone(),
            self.pools.wan.clone(),
            servers.usage.clone(),
            self.tasks,
        )
    }

    pub fn start_agentless(&self, agent: &Agent, reads: &Arc<Reads>, servers: &ServerAccess) -> Arc<Agentless> {
        let node = lictor_agentless::Node {
            agent: agent.clone(),
            reads: reads.clone(),
            backend: servers.leader_link.backend.clone(),
            server_address: http_settings(self.config, self.id).identity.server_address,
            check_update_interval: self.config.values.check_update_interval,
        };
        Agentless::start(node, agentless_settings(self.config), self.tasks)
    }

    /// Builds the HTTP interface, and opens it to callers within this process. Its sockets are served later.
    pub fn open_http(
        &self,
        reads: Arc<Reads>,
        agent: &Agent,
        agentless: Arc<Agentless>,
        responder: &Arc<Responder>,
        servers: &ServerAccess,
        process: ProcessHandles,
    ) -> Arc<Context> {
        let ProcessHandles { control, monitor, profiler, audit } = process;
        let signer = Signer { reads: reads.clone(), ca: self.mesh_ca };
        let host = Host {
            agent: agent.clone(),
            agentless,
            leaves: Leaves::start(signer, self.config.data_dir.as_deref(), self.tasks),
            members: self.pools.lan.clone(),
            control,
            monitor,
            profiler,
            audit,
            explainer: Some(lictor_dns::explainer(responder.clone())),
            invitation_tls: self.config.enrollment.accepts_invitations.then(|| self.tls.clone()),
            own_backend: servers.leader_link.backend.clone(),
        };

        let context = Context::new(http_settings(self.config, self.id), reads, host, self.tasks);
        self.interface.open(HttpInterface::new(context.clone(), self.tasks.stopping()));
        context
    }

    /// Starts the `watches` of the configuration.
    pub fn start_watches(&self, context: &Arc<Context>) -> Watches<HttpInterface> {
        let interface = HttpInterface::new(context.clone(), self.tasks.stopping());
        let mut watches = Watches::new(interface, context.agent.outbound(), self.tasks.clone());
        watches.set(&self.config.watches);
        watches
    }

    pub fn interfaces<'a>(&'a self, http: &'a Arc<Context>, dns: &'a Arc<Responder>) -> Interfaces<'a> {
        Interfaces { config: self.config, tls: self.tls, http, local_http: self.interface.clone(), dns }
    }

    pub fn examiner(
        &self,
        context: Arc<Context>,
        dns: Arc<DnsInterface>,
        link: LeaderLink,
        logger: Logger,
    ) -> Examiner {
        Examiner {
            config: self.config.clone(),
            context,
            tls: self.tls.clone(),
            dns,
            notices: self.notices.clone(),
            link,
            logger,
        }
    }
}
