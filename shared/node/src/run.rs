//! Starts a node from its configuration, runs it, and stops it.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use lictor_acl::{
    Authority, OwnTokens,
    own_tokens::{self, TokensError},
};
use lictor_agent::Agent;
use lictor_backend::{Backend, CountedBackend, LocalInterface, MeasuredBackend, RateLimitedBackend};
use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_config::{AgentFlags, Config, Join, needs_restart};
use lictor_containers::Containers;
use lictor_dns::{DnsInterface, LoadedSettings};
use lictor_doctor::Notices;
use lictor_gossip::{MemberStatus, Pool};
use lictor_http::{
    audit::Audit,
    control::{self, Control, Request},
};
use lictor_net::{
    limits::raise_descriptors, listeners::Listeners, peers::set_bound_address, resolve::set_own_dns, tls::Tls,
};
use lictor_reads::Reads;
use lictor_registry::view;
use lictor_usage::Usage;
use lictor_watch::Watches;
use uuid::Uuid;

use super::{
    Enrolled, NodeContext, Role, RoleError, TakeProfile,
    changed_files::ChangedFiles,
    checkups::Examiner,
    first_contact, handover,
    leader_link::LeaderLink,
    leaderless,
    logging::{Level, file::RotatingFile},
    membership::{coordinates, join::Joining, rejoin, rejoin_addresses, unlisted_servers, wan, wan_flood_join},
    metric_sinks,
    notify::{Notifier, State},
    pid_file::PidFile,
    protection,
    settings::{agent_settings, http_settings, own_tags, pool_config, read_settings},
    signals::{ReceivedSignal, Signals},
    sockets::Sockets,
    task_groups::TaskGroups,
    tokens,
    usage_reports::Reporter,
};

/// Time limit for tasks to end.
const DRAIN: Duration = Duration::from_secs(5);
/// How long a node that leaves waits to read its registrations from the servers.
const ADOPTION_LIMIT: Duration = Duration::from_secs(2);

/// Runs a node until it is asked to stop or a component fails. `profiler` takes CPU profiles if the program supports them.
/// `listeners` is the result of [`inherit_sockets`](crate::inherit_sockets).
///
/// # Errors
/// What could not start or has failed, with a remedy if there is one.
pub async fn run(
    flags: AgentFlags,
    config: Config,
    level: Level,
    role: impl Role,
    profiler: Option<TakeProfile>,
    mut listeners: Listeners,
) -> Result<(), RoleError> {
    let mut signals = Signals::install()?;
    let notifier = Notifier::from_environment();
    let _pid_file = config.pid_file.as_deref().map(PidFile::create).transpose()?;
    let (control, mut requests) = control::channel();
    let mut files = ChangedFiles::new(&flags, &config);
    let starting = start(flags, config, level, role, profiler, control, &mut listeners);
    let mut running = match until_started(&mut signals, starting).await {
        Ok(started) => started?,
        Err(signal) => {
            if signal == ReceivedSignal::Restart {
                handover::store_sockets(&mut listeners, &notifier);
            }
            tracing::info!("stopped during startup");
            return Ok(());
        }
    };
    tracing::info!("Consul agent running!");
    notifier.tell(State::Ready);
    let ended = loop {
        tokio::select! {
            asked = signals.next() => match asked {
                ReceivedSignal::Reload => drop(running.reload(&notifier)),
                ReceivedSignal::Interrupt => break Ended::Requested { leave: !running.configs.current.skip_leave_on_interrupt, answer: None },
                ReceivedSignal::Terminate => break Ended::Requested { leave: running.configs.current.leave_on_terminate, answer: None },
                ReceivedSignal::Restart => break Ended::Restart,
            },
            request = requests.recv() => match request {
                Some(Request::Reload(answer)) => drop(answer.send(running.reload(&notifier))),
                Some(Request::FlushDns(answer)) => {
                    running.dns.flush();
                    drop(answer.send(Ok(())));
                }
                Some(Request::Leave(answer)) => break Ended::Requested { leave: true, answer: Some(answer) },
                None => break Ended::Failed("no channel is left to control this agent".into()),
            },
            () = files.next(&running.configs.flags, &running.configs.current), if running.configs.current.values.auto_reload_config => {
                tracing::info!("a file has changed (auto_reload_config)");
                drop(running.reload(&notifier));
            }
            reason = running.groups.failed() => break Ended::Failed(reason),
        }
    };
    notifier.tell(State::Stopping);
    drop(requests);
    if matches!(ended, Ended::Restart) {
        handover::store_sockets(&mut listeners, &notifier);
    }
    running.stop(ended, listeners).await
}

/// Waits for `starting`. Returns the signal if the operator stops the process first (because a join
/// gets no response, or a log is long).
async fn until_started<T>(signals: &mut Signals, starting: impl Future<Output = T>) -> Result<T, ReceivedSignal> {
    tokio::pin!(starting);
    loop {
        tokio::select! {
            started = &mut starting => return Ok(started),
            asked = signals.next() => match asked {
                // The configuration was just read, or is about to be.
                ReceivedSignal::Reload => {}
                ReceivedSignal::Interrupt | ReceivedSignal::Terminate | ReceivedSignal::Restart => return Err(asked),
            },
        }
    }
}

/// Why a node stops.
enum Ended {
    Requested { leave: bool, answer: Option<control::Reply> },
    Restart,
    Failed(String),
}

/// The configuration of a running node.
struct Configs {
    flags: AgentFlags,
    /// As at startup, for settings that cannot change at runtime.
    started: Arc<Config>,
    /// As last loaded.
    current: Arc<Config>,
}

struct Running<R> {
    configs: Configs,
    level: Level,
    role: R,
    tls: Arc<Tls>,
    pool: Pool,
    wan: Option<Pool>,
    agent: Agent,
    containers: Containers,
    dns: Arc<DnsInterface>,
    watches: Watches<lictor_http::HttpInterface>,
    groups: TaskGroups,
    authority: Arc<Authority>,
}

async fn start<R: Role>(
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

impl<R: Role> Running<R> {
    /// Reloads the configuration and applies all settings that can change at runtime, or none of them.
    fn reload(&mut self, notifier: &Notifier) -> Result<(), RoleError> {
        notifier.tell(State::Reloading);
        let result = self.read_again();
        notifier.tell(State::Ready);
        result
    }

    fn read_again(&mut self) -> Result<(), RoleError> {
        let result = Config::load(&self.configs.flags).map_err(RoleError::from).and_then(|new| {
            let certificates = self.tls.read(&new.tls)?;
            let tokens = own_tokens(&new)?;
            let dns = LoadedSettings::read(self.configs.started.dns.reloaded(&new.dns))?;
            self.agent.load_files(&new.services, &new.checks)?;
            self.tls.take(certificates);
            self.dns.apply(dns);
            Ok((new, tokens))
        });
        match result {
            Ok((new, tokens)) => {
                self.authority.set_own(tokens);
                self.watches.set(&new.watches);
                self.agent.set_docker_socket(new.docker.socket.clone());
                self.containers.set(new.docker.clone());
                self.level.set(&new.log.level);
                for setting in needs_restart(&self.configs.started, &new) {
                    tracing::warn!(setting, "changed setting requires a restart");
                }
                new.log_warnings();
                self.configs.current = Arc::new(new);
                self.role.reload(&self.configs.current);
                tracing::info!("configuration reloaded");
                Ok(())
            }
            Err(error) => {
                tracing::error!(%error, "configuration not reloaded; keeping the previous one");
                Err(error)
            }
        }
    }

    async fn leave(&mut self) -> Result<(), RoleError> {
        tracing::info!("leaving");
        if let Some(wan) = &self.wan {
            wan.leave().await;
        }
        self.pool.leave().await;
        self.role
            .finish_leaving()
            .await
            .inspect_err(|reason| tracing::warn!(reason = reason.to_string(), "leave is incomplete"))
    }

    async fn stop(mut self, ended: Ended, listeners: Listeners) -> Result<(), RoleError> {
        if matches!(ended, Ended::Restart) {
            tracing::info!("stopping for a restart");
            self.role.hand_over().await;
            self.groups.requests.shutdown(DRAIN).await;
        }
        let has_server = || self.pool.servers().iter().any(|server| server.status == MemberStatus::Alive);
        if matches!(ended, Ended::Requested { leave: true, .. }) && has_server() {
            // A node leaves only with its registrations, which one that has just joined is about to read.
            let _ = tokio::time::timeout(ADOPTION_LIMIT, self.agent.adopted()).await;
        }
        // Stop the agent first, so that it does not restore the registrations that leaving removes.
        self.groups.agent.shutdown(DRAIN).await;
        let mut left = false;
        let result = match ended {
            Ended::Failed(reason) => Err(reason.into()),
            Ended::Restart => {
                self.agent.keep_for_restart().await;
                self.groups.dns.shutdown(DRAIN).await;
                Ok(())
            }
            Ended::Requested { leave, answer } => {
                self.role.hand_over().await;
                left = leave && self.agent.keep_for_return().await;
                if !left {
                    self.agent.keep_for_next_start().await;
                }
                let outcome = if left { self.leave().await } else { Ok(()) };
                if let Some(answer) = answer {
                    // An error means that the caller gave up. The agent leaves nevertheless.
                    let _ = answer.send(outcome);
                }
                Ok(())
            }
        };
        drop(listeners);
        if !self.groups.shutdown(DRAIN).await {
            tracing::warn!(limit = ?DRAIN, "some tasks did not stop in time");
        }
        if left {
            rejoin_addresses::set_aside(&self.configs.started);
        }
        self.role.stop().await;
        tracing::info!("stopped");
        result
    }
}

/// The tokens that this node uses itself: those set at runtime, if they are stored, then those of the configuration.
fn own_tokens(config: &Config) -> Result<OwnTokens, TokensError> {
    let stored_in = config.data_dir.as_deref().filter(|_| config.acl.keeps_tokens);
    own_tokens::load(&config.acl.tokens, stored_in)
}
