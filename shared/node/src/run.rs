//! The life of a node: [`run`] starts it, handles events until it must stop, and stops it.
//!
//! - `startup` has the order in which the parts start, and `components` connects each part to the others.
//! - `memory_budget` finds how much memory the node may use.
//! - `main_loop` handles signals, control requests, changed files and failed tasks.
//! - `reload` applies a changed configuration, and `left_out` tries the parts again that could not start.
//! - `shutdown` has the order in which the parts stop, and `deadline` ends a stop that hangs.

mod components;
mod deadline;
mod left_out;
mod main_loop;
mod memory_budget;
mod reload;
mod shutdown;
mod startup;

use std::{path::Path, sync::Arc};

use futures_util::future::LocalBoxFuture;
use lictor_acl::Authority;
use lictor_agent::Agent;
use lictor_agentless::Agentless;
use lictor_config::{AgentFlags, Config};
use lictor_containers::Containers;
use lictor_dns::DnsInterface;
use lictor_doctor::Notices;
use lictor_http::{HttpInterface, audit::Audit, control};
use lictor_net::{listeners::Listeners, tls::Tls};
use lictor_sys::signals::{Signal, Signals};
use lictor_watch::Watches;
use tokio::sync::{Mutex, watch};

use self::{main_loop::EventSources, shutdown::StopReason, startup::Startup};
use super::{
    Role, RoleError, TakeProfile,
    changed_files::ChangedFiles,
    handover,
    logging::Logger,
    membership::pools::Pools,
    notify::{Notifier, State},
    parts::Fault,
    pid_file::PidFile,
    sockets::Serving,
    task_groups::TaskGroups,
};

/// Runs a node until it is asked to stop or a component fails. `profiler` takes CPU profiles if the program supports them.
/// `listeners` is the result of [`inherit_sockets`](crate::inherit_sockets).
///
/// # Errors
/// What could not start or has failed, with a remedy if there is one.
pub fn run(
    flags: AgentFlags,
    mut config: Config,
    mut role: Box<dyn Role>,
    profiler: Option<TakeProfile>,
    listeners: Listeners,
) -> LocalBoxFuture<'static, Result<(), RoleError>> {
    Box::pin(async move {
        // Even before the log, whose file may be in that directory.
        let locked = config.data_dir.as_deref().map_or(Ok(()), |data_dir| role.lock(data_dir));
        if let (Err(_), Some(data_dir)) = (&locked, &config.data_dir) {
            config.log.file.take_if(|file| is_within(&file.path, data_dir));
        }
        let logger = Logger::start(&config.log)?;
        let has_own_log = config.log.file.is_some() || config.log.syslog.is_some();

        let result = match locked {
            Ok(()) => live(Startup { flags, config, logger: logger.clone(), role, profiler }, listeners).await,
            refused => refused,
        };
        // The caller prints it to standard error, which readers of these logs may not have.
        if has_own_log && let Err(error) = &result {
            tracing::error!(%error, "the agent has failed");
        }
        logger.flush();
        deadline::exit_after(deadline::UNTIL_EXIT, logger, result.as_ref().err().map(ToString::to_string));
        result
    })
}

fn is_within(path: &Path, directory: &Path) -> bool {
    let (Ok(path), Ok(directory)) = (std::path::absolute(path), directory.canonicalize()) else { return false };
    path.ancestors().any(|ancestor| ancestor.canonicalize().is_ok_and(|ancestor| ancestor.starts_with(&directory)))
}

async fn live(startup: Startup, mut listeners: Listeners) -> Result<(), RoleError> {
    lictor_sys::process::note_start();
    let mut signals = Signals::listen(&[Signal::Interrupt, Signal::Terminate, Signal::Restart, Signal::Hangup])?;
    let unanswered_signals = deadline::watch_signals(startup.logger.clone())?;
    let notifier = Notifier::from_environment();
    let (control, mut requests) = control::channel();
    let mut files = ChangedFiles::new(&startup.flags, &startup.config);

    // Boxed, because this large future would otherwise keep its memory for the life of the node.
    let starting = Box::pin(startup::start(startup, control, &mut listeners));
    let mut running = match until_started(&mut signals, starting).await {
        Ok(started) => started?,
        Err(signal) => {
            if signal == Signal::Restart {
                handover::store_sockets(&mut listeners, &notifier);
            }
            tracing::info!("stopped during startup");
            return Ok(());
        }
    };
    running.retry_left_out().await;
    tracing::info!("Consul agent running!");
    notifier.report(State::Ready);

    let events = EventSources { signals: &mut signals, requests: &mut requests, files: &mut files };
    let reason = running.handle_events(events, &notifier).await;
    drop(unanswered_signals);

    notifier.report(State::Stopping);
    drop(requests);
    if matches!(reason, StopReason::Restart) {
        handover::store_sockets(&mut running.serving.listeners, &notifier);
    }
    running.stop(reason).await
}

/// Waits for `starting`. Returns the signal if the operator stops the process first (because a join
/// gets no response, or a log is long).
async fn until_started<T>(signals: &mut Signals, starting: impl Future<Output = T>) -> Result<T, Signal> {
    tokio::pin!(starting);
    loop {
        tokio::select! {
            started = &mut starting => return Ok(started),
            signal = signals.next() => match signal {
                // The configuration was just read, or is about to be.
                Signal::Hangup => {}
                Signal::Interrupt | Signal::Terminate | Signal::Quit | Signal::Restart => return Err(signal),
            },
        }
    }
}

/// A started node: the parts that a reload or the shutdown needs.
struct Running {
    configs: Configs,
    logger: Logger,
    role: Box<dyn Role>,
    tls: Arc<Tls>,
    pools: Pools,
    agent: Agent,
    agentless: Arc<Agentless>,
    containers: Containers,
    dns: Arc<DnsInterface>,
    serving: Serving,
    /// Held while a reload or a trial of the next start binds new ports.
    binding_lock: Arc<Mutex<()>>,
    watches: Watches<HttpInterface>,
    groups: TaskGroups,
    authority: Arc<Authority>,
    audit: Option<Arc<Audit>>,
    notices: Notices,
    pid_file: Option<PidFile>,
    /// The optional parts that do not run.
    left_out: watch::Sender<Vec<Fault>>,
}

/// The configuration of a running node.
struct Configs {
    flags: AgentFlags,
    /// As at startup, for settings that cannot change at runtime.
    started: Arc<Config>,
    /// As last loaded.
    current: watch::Sender<Arc<Config>>,
}

impl Configs {
    fn current(&self) -> Arc<Config> {
        self.current.borrow().clone()
    }
}
