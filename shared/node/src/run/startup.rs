//! Starts a node.

use super::*;

pub(super) async fn start<R: Role>(
    flags: AgentFlags,
    config: Config,
    level: Level,
    mut role: R,
    profiler: Option<TakeProfile>,
    control: Control,
    listeners: &mut Listeners,
) -> Result<Running<R>, RoleError> {
    raise_descriptors();
    set_bound_address(config.listen.bind);
    let was_used = config.data_dir.as_deref().is_some_and(lictor_agent::was_used);
    let groups = TaskGroups::default();
    let dns = start_dns(&config, &groups.dns)?;
    let (flags, config, tls) = listeners.hold_during(Box::pin(enroll(&mut role, flags, config, &dns))).await?;
    let has_inherited_sockets = !listeners.is_empty();
    let sockets = Sockets::bind(&config, &tls, listeners).await?;
    let cluster = OwnCluster::default();
    let tasks = groups.node.clone();
    let id = role.prepare(&config, &cluster).await?;
    tls.start(&tasks);
    let tags = own_tags(&config, id);
    let (pool, wan) = start_pools(&config, &tags, &cluster, &tasks).await?;
    announce(&config, id);
    let (lan_joining, wan_joining) = join_all(&config, &pool, wan.as_ref(), &tasks).await?;
    let (writer, reader) = view::new();
    let interface = LocalInterface::default();
    let notices = Notices::default();
    let authority = Arc::new(Authority::new(config.acl.settings.clone(), own_tokens(&config)?, reader.clone()));
    let node = NodeContext {
        config: config.clone(),
        cluster,
        pool: pool.clone(),
        wan: wan.clone(),
        tags,
        writer,
        reader: reader.clone(),
        tls: tls.clone(),
        interface: interface.clone(),
        authority: authority.clone(),
        notices: notices.clone(),
        tasks: tasks.clone(),
    };
    let own_interface = config.is_server().then(|| interface.clone());
    let link = LeaderLink { backend: role.start(node).await?, authority: authority.clone(), interface: own_interface };
    let (backend, usage) = count_usage(&link, &config, &reader, &tasks);
    tokens::start(&authority, backend.clone(), reader.clone(), &tasks);
    let agent = Agent::new(agent_settings(&config, id), reader.clone(), backend.clone(), authority.clone());
    let containers = start_agent(&agent, &config, was_used, &notices, &groups.agent)?;
    unlisted_servers::watch(flags.clone(), &config, pool.clone(), notices.clone(), &tasks);
    leaderless::start(backend.clone(), &tasks);
    if let Some(settings) = config.protection {
        protection::start(settings, reader.clone(), &tasks);
    }
    coordinates::start(agent.node().name.clone(), pool.clone(), link.backend.clone(), authority.clone(), &tasks);
    let reads =
        Reads::start(read_settings(&config), reader.clone(), backend, authority.clone(), wan.clone(), usage, &tasks);
    let members = pool.clone();
    let monitor = level.monitor();
    let audit = audit(&config)?;
    let responder = dns.with_catalog(reads.clone());
    let explainer = Some(lictor_dns::explainer(responder.clone()));
    let inviting = config.enrollment.accepts_invitations.then(|| tls.clone());
    let host =
        lictor_http::Host { agent: agent.clone(), members, control, monitor, profiler, audit, explainer, inviting };
    let context = lictor_http::Context::new(http_settings(&config, id), reads, host, &tasks);
    interface.open(lictor_http::HttpInterface::new(context.clone(), tasks.stopping()));
    metric_sinks::start(&config.telemetry, &context, &tasks);
    lan_joining.retry(rejoin::run(config.clone(), pool.clone(), context.backend.clone()), &tasks);
    wan_joining.into_iter().for_each(|pool| pool.retry(async {}, &tasks));
    first_contact::wait(&context.reads, has_inherited_sockets).await;
    let watches = start_watches(&config, &context, &tasks);
    sockets.serve(&config, &context, interface, &tls, &responder, &groups.requests);
    Examiner { config: config.clone(), context, tls: tls.clone(), dns: dns.clone(), notices, link }
        .start(R::CONNECTION_PROBE, &tasks);
    let configs = Configs { flags, started: config.clone(), current: config };
    Ok(Running { configs, level, role, tls, authority, pool, wan, agent, containers, dns, watches, groups })
}

/// Starts the recursors and the local names, which the agent's own lookups may need from now on.
fn start_dns(config: &Config, tasks: &Tasks) -> Result<Arc<DnsInterface>, RoleError> {
    let dns = DnsInterface::start(LoadedSettings::read(config.dns.clone())?, config.listen.dns.clone(), tasks);
    set_own_dns(dns.clone());
    Ok(dns)
}

/// Starts the LAN pool and, on a server, the WAN pool.
async fn start_pools(
    config: &Config,
    tags: &BTreeMap<String, String>,
    cluster: &OwnCluster,
    tasks: &Tasks,
) -> Result<(Pool, Option<Pool>), RoleError> {
    let lan = Pool::start(pool_config(config, tags.clone(), cluster)?, tasks).await?;
    let wan = wan::start(config, tags.clone(), cluster, tasks).await?;
    rejoin_addresses::keep_all(config, &lan, wan.as_ref(), tasks);
    Ok((lan, wan))
}

/// Starts the watches of the configuration.
fn start_watches(
    config: &Config,
    context: &Arc<lictor_http::Context>,
    tasks: &Tasks,
) -> Watches<lictor_http::HttpInterface> {
    let interface = lictor_http::HttpInterface::new(context.clone(), tasks.stopping());
    let mut watches = Watches::new(interface, context.agent.outbound(), tasks.clone());
    watches.set(&config.watches);
    watches
}

/// Gets what the servers issue to this node, and applies the settings.
async fn enroll<R: Role>(
    role: &mut R,
    mut flags: AgentFlags,
    mut config: Config,
    dns: &DnsInterface,
) -> Result<(AgentFlags, Arc<Config>, Arc<Tls>), RoleError> {
    let Enrolled { certificates, settings } = role.enroll(&config).await?;
    if settings.is_some() {
        flags.issued_settings = settings;
        config = Config::load(&flags)?;
        dns.apply(LoadedSettings::read(config.dns.clone())?);
    }
    let tls = Tls::open_issued(&config.tls, certificates)?;
    Ok((flags, Arc::new(config), tls))
}

/// Starts the agent with the services and checks of the files, of the registration journal and of containers.
fn start_agent(
    agent: &Agent,
    config: &Config,
    was_used: bool,
    notices: &Notices,
    tasks: &Tasks,
) -> Result<Containers, RoleError> {
    agent.load_files(&config.services, &config.checks)?;
    if let Some(directory) = config.data_dir.clone() {
        let opened = agent.open_journal(directory, was_used, tasks);
        opened.map_err(|error| format!("cannot read the registration journal in data_dir: {error}"))?;
    }
    agent.set_docker_socket(config.docker.socket.clone());
    agent.start(tasks);
    Ok(Containers::start(agent.clone(), config.docker.clone(), notices.clone(), tasks))
}

/// Joins the configured targets. Returns the pools, whose other targets are still to be retried.
async fn join_all(
    config: &Config,
    lan: &Pool,
    wan: Option<&Pool>,
    tasks: &Tasks,
) -> Result<(Joining, Option<Joining>), RoleError> {
    let of = |pool: &Pool, name, default_port, join: &Join| Joining {
        pool: pool.clone(),
        name,
        default_port,
        join: join.clone(),
    };
    let lan = of(lan, "LAN", config.listen.serf_lan, &config.join);
    lan.start().await?;
    let wan = wan.map(|pool| of(pool, "WAN", config.listen.serf_wan, &config.join_wan));
    if let Some(wan) = &wan {
        wan.start().await?;
        wan_flood_join::start(config.datacenter.clone(), lan.pool.clone(), wan.pool.clone(), tasks);
    }
    Ok((lan, wan))
}

fn audit(config: &Config) -> Result<Option<Arc<Audit>>, RoleError> {
    let Some(file) = config.audit.clone() else { return Ok(None) };
    Ok(Some(Arc::new(Audit::start(RotatingFile::open(file)?)?)))
}

/// Starts to count and report usage, unless that is switched off. Returns the connection to the servers for all other requests.
fn count_usage(
    link: &LeaderLink,
    config: &Config,
    reader: &view::Reader,
    tasks: &Tasks,
) -> (Arc<dyn Backend>, Arc<Usage>) {
    let usage = Usage::new(config.values.usage_enabled, reader.clone());
    let backend = link.backend.clone();
    if !usage.is_enabled() {
        return (measured(backend, config), usage);
    }
    Reporter { node: config.node_name.clone(), usage: usage.clone(), link: link.clone() }.start(tasks);
    (
        measured(Arc::new(CountedBackend { backend, authority: link.authority.clone(), usage: usage.clone() }), config),
        usage,
    )
}

/// Adds metrics and the configured rate limit to the connection to the servers.
fn measured(backend: Arc<dyn Backend>, config: &Config) -> Arc<dyn Backend> {
    let measured = Arc::new(MeasuredBackend(backend));
    match config.rpc_rate {
        Some(rate) => Arc::new(RateLimitedBackend::new(measured, rate)),
        None => measured,
    }
}

/// Logs one line about the node, and one per interface.
fn announce(config: &Config, id: Uuid) {
    let role = if config.is_server() { "server" } else { "sidecar" };
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!(version, role, node = %config.node_name, %id, datacenter = %config.datacenter, "Lictor agent");
    let lan = SocketAddr::new(config.listen.serf_lan_bind, config.listen.serf_lan);
    if !config.listen.http_paths.is_empty() {
        tracing::info!(http = ?config.listen.http_paths, "listening");
    }
    let http = &config.listen.http;
    let dns = &config.listen.dns;
    let grpc = &config.listen.grpc;
    tracing::info!(?http, ?dns, ?grpc, %lan, advertise = %config.advertise, "listening");
    let https = &config.listen.https;
    let grpc_tls = &config.listen.grpc_tls;
    let rpc_tls = config.tls.secures_rpc();
    let dns_tls = &config.listen.dns_tls;
    let dns_https = &config.listen.dns_https;
    let dns_quic = &config.listen.dns_quic;
    if [dns_tls, dns_https, dns_quic].iter().any(|port| !port.is_empty()) {
        tracing::info!(?dns_tls, ?dns_https, ?dns_quic, "encrypted DNS");
    }
    if rpc_tls || !https.is_empty() || !grpc_tls.is_empty() {
        let verify_incoming = config.tls.internal_rpc.verify_incoming;
        tracing::info!(?https, ?grpc_tls, rpc_tls, verify_incoming, "TLS");
    }
    config.log_warnings();
}
