//! Starts a node from its configuration, runs it, and stops it.

mod reload;
mod shutdown;
mod startup;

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
    let starting = startup::start(flags, config, level, role, profiler, control, &mut listeners);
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

/// The tokens that this node uses itself: those set at runtime, if they are stored, then those of the configuration.
fn own_tokens(config: &Config) -> Result<OwnTokens, TokensError> {
    let stored_in = config.data_dir.as_deref().filter(|_| config.acl.keeps_tokens);
    own_tokens::load(&config.acl.tokens, stored_in)
}
