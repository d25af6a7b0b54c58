//! Starts a node. [`start`] lists the phases in their order.

use std::{net::SocketAddr, sync::Arc};

use lictor_acl::{Authority, Membership};
use lictor_backend::LocalInterface;
use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_config::{AgentFlags, Config, Listen};
use lictor_dns::{DnsInterface, LoadedSettings};
use lictor_doctor::Notices;
use lictor_http::{audit::Audit, control::Control};
use lictor_net::{
    limits::raise_descriptors, listeners::Listeners, peers::set_bound_address, resolve::set_own_dns, tls::Tls,
};
use lictor_registry::view::{self, Reader};
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    Configs, Running,
    components::{Components, ProcessHandles},
};
use crate::{
    Enrolled, Role, RoleError, TakeProfile,
    checkups::NextStart,
    first_contact,
    logging::{Logger, file::RotatingFile},
    membership::{
        duplicates,
        pools::{Identity, Pools},
    },
    mesh_proxies, metric_sinks,
    pid_file::PidFile,
    settings::{check_supported, own_tags},
    sockets::{Reservation, Serving, Sockets},
    task_groups::TaskGroups,
    tokens::own_tokens,
};

/// The inputs of [`start`].
pub(super) struct Startup {
    pub flags: AgentFlags,
    pub config: Config,
    pub logger: Logger,
    pub role: Box<dyn Role>,
    pub profiler: Option<TakeProfile>,
}

/// Returns when the node serves its clients. It then owns the `listeners`. `control` sends requests to the main loop.
pub(super) async fn start(startup: Startup, control: Control, listeners: &mut Listeners) -> Result<Running, RoleError> {
    let Startup { flags, config, logger, mut role, profiler } = startup;

    // Prepare the process. Look at the data directory before any phase writes to it.
    let pid_file = prepare_process(&config)?;
    let data_dir_was_used = config.data_dir.as_deref().is_some_and(lictor_agent::was_used);
    let groups = TaskGroups::default();
    let tasks = &groups.node;
    let dns = start_dns(&config, &groups.dns);

    // Enroll with the servers, which cannot be undone. The future is boxed because it is large for the stack of a debug build.
    check_supported(&config)?;
    let has_inherited_sockets = !listeners.is_empty();
    let reservation = Reservation::take(&config, &dns, listeners).await?;
    let enrolling = Box::pin(enroll(role.as_mut(), flags, config, &dns));
    let FinalSettings { flags, config, tls, membership } = reservation.hold_during(enrolling, listeners).await?;
    duplicates::check_stored(&config)?;

    // Bind the sockets and open the role's data, so that errors appear before the node joins a pool.
    let sockets = Sockets::bind(&config, &tls, listeners).await?;
    let identity = prepare_role(role.as_mut(), &config).await?;
    tls.start(tasks);

    // Join the gossip pools.
    let pools = Pools::start(&config, &identity, tasks).await?;
    log_startup(&config, identity.id);
    let retry_joins = pools.join(&config, &membership, tasks).await?;

    // Create the view and the other components that all later phases share.
    let (writer, reader) = view::new();
    let notices = Notices::default();
    let authority = new_authority(&config, membership, &reader)?;
    let node = Components {
        id: identity.id,
        config: &config,
        tls: &tls,
        pools: &pools,
        authority: &authority,
        tasks,
        notices: notices.clone(),
        interface: LocalInterface::default(),
        reader,
        mesh_ca: role.mesh_ca(),
    };

    // Start the role, which writes the view and connects to the servers.
    let leader_link = node.start_role(role.as_mut(), identity, writer).await?;
    let servers = node.start_server_access(leader_link);

    // Start the agent, which has this host's services and checks.
    let agent = node.new_agent(&servers);
    let containers = node.start_agent(&agent, data_dir_was_used, &groups.agent)?;
    node.start_monitors(&flags, &agent, &servers);

    // Build the interfaces.
    let reads = node.start_reads(&servers);
    let agentless = node.start_agentless(&agent, &reads, &servers);
    let audit = start_audit_log(&config)?;
    let process = ProcessHandles { control, monitor: logger.monitor(), profiler, audit: audit.clone() };
    let responder = dns.with_catalog(reads.clone());
    let http = node.open_http(reads, &agent, agentless.clone(), &responder, &servers, process);
    metric_sinks::start(&config.telemetry, &http, tasks);

    // Look for servers, and wait briefly for their current state.
    retry_joins.start(config.clone(), http.backend.clone(), tasks);
    first_contact::wait(&http.reads, has_inherited_sockets).await;

    // Serve the clients.
    let watches = node.start_watches(&http);
    let serving =
        Serving::start(sockets, node.interfaces(&http, &responder), std::mem::take(listeners), &groups.requests);
    mesh_proxies::start(&config.mesh.proxy_for, &http, &notices, &groups.requests)?;

    // Examine this process, and what the next one will find.
    let current = watch::Sender::new(config.clone());
    let left_out = watch::Sender::default();
    let binding_lock = Arc::default();
    let examiner = node.examiner(http, dns.clone(), servers.leader_link, logger.clone());
    examiner.start(role.connection_probe(), responder, current.subscribe(), tasks);
    let next_start = NextStart {
        flags: flags.clone(),
        role: role.start_check(),
        started: config.clone(),
        current: current.subscribe(),
        left_out: left_out.subscribe(),
        binding_lock: Arc::clone(&binding_lock),
        agent: agent.clone(),
        tls: tls.clone(),
        dns: dns.clone(),
    };
    next_start.start(notices.clone(), tasks);

    Ok(Running {
        configs: Configs { flags, started: config, current },
        logger,
        role,
        tls,
        pools,
        agent,
        agentless,
        containers,
        dns,
        serving,
        binding_lock,
        watches,
        groups,
        authority,
        audit,
        notices,
        pid_file,
        left_out,
    })
}

/// Returns the PID file, if the settings name one.
fn prepare_process(config: &Config) -> Result<Option<PidFile>, RoleError> {
    duplicates::check_before_enrollment(config)?;
    let pid_file = config.pid_file.as_deref().map(PidFile::create).transpose()?;
    raise_descriptors();
    super::memory_budget::install(config);
    set_bound_address(config.listen.bind);
    Ok(pid_file)
}

/// Starts the recursors and the local names, which the agent's own lookups may need from now on.
fn start_dns(config: &Config, tasks: &Tasks) -> Arc<DnsInterface> {
    let dns = DnsInterface::start(LoadedSettings::read(config.dns.clone()), config.listen.dns.clone(), tasks);
    set_own_dns(dns.clone());
    dns
}

/// The node's settings and certificates, including those that the servers have issued.
struct FinalSettings {
    flags: AgentFlags,
    config: Arc<Config>,
    tls: Arc<Tls>,
    membership: Membership,
}

/// Gets what the servers issue to this node, and applies the settings.
async fn enroll(
    role: &mut dyn Role,
    mut flags: AgentFlags,
    mut config: Config,
    dns: &DnsInterface,
) -> Result<FinalSettings, RoleError> {
    let Enrolled { certificates, settings, membership } = role.enroll(&config).await?;
    if settings != flags.issued_settings {
        flags.issued_settings = settings;
        config = Config::load(&flags)?;
        check_supported(&config)?;
        dns.apply(LoadedSettings::read_changed(config.dns.clone(), &[&dns.files()]));
    }

    // The damaged file may have asked for TLS. Without a CA, connections to servers then fail.
    config.tls.verify_server_hostname |= membership == Membership::Damaged;
    config.tls.wait_for_essential_files();
    let tls = Tls::open_issued(&config.tls, certificates)?;
    Ok(FinalSettings { flags, config: Arc::new(config), tls, membership })
}

async fn prepare_role(role: &mut dyn Role, config: &Config) -> Result<Identity, RoleError> {
    let cluster = OwnCluster::default();
    let id = role.prepare(config, &cluster).await?;
    Ok(Identity { id, cluster, tags: own_tags(config, id) })
}

fn new_authority(config: &Config, membership: Membership, reader: &Reader) -> Result<Arc<Authority>, RoleError> {
    let authority = Authority::new(config.acl.settings.clone(), own_tokens(config)?, reader.clone());
    authority.set_membership(membership);
    Ok(Arc::new(authority))
}

fn start_audit_log(config: &Config) -> Result<Option<Arc<Audit>>, RoleError> {
    let Some(file) = config.audit.clone() else { return Ok(None) };
    // The start cannot do without it, so it waits for a slow mount.
    drop(file.path.metadata());
    Ok(Some(Arc::new(Audit::start(RotatingFile::open(file)?)?)))
}

/// Logs one line about the node, and one per interface.
fn log_startup(config: &Config, id: Uuid) {
    let role = if config.is_server() { "server" } else { "sidecar" };
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!(version, role, node = %config.node_name, %id, datacenter = %config.datacenter, "Lictor agent");

    let Listen { http, https, grpc, grpc_tls, dns, dns_tls, dns_https, dns_quic, .. } = &config.listen;
    let lan = SocketAddr::new(config.listen.serf_lan_bind, config.listen.serf_lan);
    if !config.listen.http_paths.is_empty() {
        tracing::info!(http = ?config.listen.http_paths, "listening");
    }
    tracing::info!(?http, ?dns, ?grpc, %lan, advertise = %config.advertise, "listening");

    if [dns_tls, dns_https, dns_quic].iter().any(|port| !port.is_empty()) {
        tracing::info!(?dns_tls, ?dns_https, ?dns_quic, "encrypted DNS");
    }
    let rpc_tls = config.tls.secures_rpc();
    if rpc_tls || !https.is_empty() || !grpc_tls.is_empty() {
        let verify_incoming = config.tls.internal_rpc.verify_incoming;
        tracing::info!(?https, ?grpc_tls, rpc_tls, verify_incoming, "TLS");
    }

    config.log_warnings();
}
