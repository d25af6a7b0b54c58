//! `lictor lock`: runs a program while holding a lock or a semaphore slot, and stops it when the lock is lost.
//!
//! The protocols are those of Consul's client library, so both kinds of clients exclude each other. A lock is the key
//! `PREFIX/.lock`, acquired with a session (`mutex`). For a semaphore, that key lists the holders, and every contender
//! has its own key next to it (`semaphore`). The session (`session`) has a short TTL and is renewed. The lock is lost
//! when the session ends, or when the agent cannot be reached for too long.
//!
//! Whatever ends this program ends the child first, or on Linux at the same moment.

mod mutex;
mod semaphore;
mod session;
mod store;

use std::{
    io::{self, Write},
    process::{ExitCode, Stdio},
    time::Duration,
};

use anyhow::{Context, anyhow, bail};
use clap::Args;
use lictor_api_client::target::{self, HttpFlags};
use lictor_base::duration;
use lictor_process::Job;
use lictor_sys::{
    children::{self, shell},
    signals::Signals,
};
use lictor_terminal::warning::warn;

use self::{mutex::Mutex, semaphore::Semaphore, session::Session, store::Store};

const EXAMPLES: &str = "\
Examples:
  One host at a time:
    lictor lock service/backup ./backup.sh
  At most three:
    lictor lock -n=3 service/import ./import.sh
  Give up after a minute; exit code 2 if the program fails:
    lictor lock -timeout=1m -child-exit-code service/backup ./backup.sh

The program runs with CONSUL_LOCK_HELD=true in its environment. If the lock is lost or this command is ended, it
receives SIGTERM, and SIGKILL after five seconds.
Exit code 1: the lock was not acquired in time, or it was lost.";

/// Time limit for the cleanup after a failed acquisition.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Exit code if the child fails, with `-child-exit-code`.
const CHILD_FAILED: u8 = 2;

/// Flags of `lock`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct LockFlags {
    /// Maximum number of holders; more than one makes it a semaphore
    #[arg(short = 'n', long = "n", value_name = "NUMBER", default_value_t = 1)]
    limit: u32,
    /// Name of the session
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Exit with code 2 if the program fails
    #[arg(long)]
    child_exit_code: bool,
    /// Number of retries, one per second, before the lock counts as lost when the agent fails
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    monitor_retry: u32,
    /// Pass standard input to the program
    #[arg(long)]
    pass_stdin: bool,
    /// Run the program with a shell
    #[arg(long, default_value = "true")]
    shell: bool,
    /// Maximum time to wait for the lock, such as 10s [default: no limit]
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// Former name of -timeout
    #[arg(long = "try", value_name = "DURATION", conflicts_with = "timeout")]
    try_for: Option<String>,
    /// Print progress
    #[arg(long)]
    verbose: bool,
    /// Prefix of the lock's keys
    #[arg(value_name = "PREFIX")]
    prefix: String,
    /// The program to run, with its arguments
    #[arg(value_name = "CHILD", trailing_var_arg = true, required = true)]
    child: Vec<String>,
    #[command(flatten)]
    http: HttpFlags,
}

/// A lock or semaphore slot.
enum Lock {
    Mutex(Mutex),
    Semaphore(Semaphore),
}

impl Lock {
    async fn acquire(&self) -> anyhow::Result<()> {
        match self {
            Self::Mutex(mutex) => mutex.acquire().await,
            Self::Semaphore(semaphore) => semaphore.acquire().await,
        }
    }

    /// Returns when the lock is lost, with the reason.
    async fn lost(&self, retries: u32) -> String {
        match self {
            Self::Mutex(mutex) => store::watch(retries, async |index| mutex.still_held(index).await).await,
            Self::Semaphore(semaphore) => store::watch(retries, async |index| semaphore.still_held(index).await).await,
        }
    }

    async fn release(&self) -> anyhow::Result<()> {
        match self {
            Self::Mutex(mutex) => mutex.release().await,
            Self::Semaphore(semaphore) => semaphore.release().await,
        }
    }

    /// Removes the keys if they are not in use.
    async fn clean_up(&self) -> anyhow::Result<()> {
        match self {
            Self::Mutex(mutex) => mutex.clean_up().await,
            Self::Semaphore(semaphore) => semaphore.clean_up().await,
        }
    }
}

/// Runs the child while holding the lock.
///
/// # Errors
/// Invalid flags, a lock that is not acquired or is lost, a child that cannot be started, or a failed request.
pub async fn run(flags: LockFlags) -> anyhow::Result<ExitCode> {
    if flags.limit == 0 {
        bail!("Lock holder limit must be positive");
    }
    let prefix = flags.prefix.trim_start_matches('/').trim_end_matches('/').to_owned();
    if prefix.is_empty() {
        bail!("the prefix of the lock is empty");
    }
    let mut signals = Signals::termination()?;
    let acquire_timeout = acquire_timeout(&flags)?;

    let store = Store::new(target::agent(&flags.http)?, &flags.http);
    let line = flags.child.join(" ");
    let name = flags.name.clone().unwrap_or_else(|| format!("Consul lock for '{line}' at '{prefix}'"));
    let session = Session::create(store.clone(), &name).await?;
    let lock = if flags.limit == 1 {
        Lock::Mutex(Mutex::new(store, &prefix, &session.id))
    } else {
        Lock::Semaphore(Semaphore::new(store, &prefix, &session.id, flags.limit))
    };

    let exit = hold(&flags, &lock, &session, acquire_timeout, &mut signals).await;
    session.destroy().await;
    exit
}

async fn hold(
    flags: &LockFlags,
    lock: &Lock,
    session: &Session,
    acquire_timeout: Option<Duration>,
    signals: &mut Signals,
) -> anyhow::Result<ExitCode> {
    let log = |text: &str| {
        if flags.verbose {
            // The lock is held even if the output cannot be written.
            let _ = writeln!(io::stdout(), "{text}");
        }
    };

    log("Attempting lock acquisition");
    let deadline = async {
        match acquire_timeout {
            Some(limit) => tokio::time::sleep(limit).await,
            None => std::future::pending().await,
        }
    };
    let aborted = || Err(anyhow!("Shutdown triggered or timeout during lock acquisition"));
    let acquired = tokio::select! {
        acquired = lock.acquire() => acquired.map_err(|error| error.context("Lock acquisition failed")),
        reason = session.keep_alive() => Err(anyhow!("Lock acquisition failed: {reason}")),
        () = deadline => aborted(),
        _ = signals.next() => aborted(),
    };
    if let Err(error) = acquired {
        // The lock may have been acquired at the last moment. Anything that remains is removed with the session.
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, lock.release()).await;
        return Err(error);
    }

    let outcome = run_child(flags, lock, session, signals, &log).await;
    if !matches!(outcome, Ok(ChildOutcome::LockLost(_))) {
        log("Releasing lock");
        lock.release().await.map_err(|error| error.context("Lock release failed"))?;
        lock.clean_up().await.map_err(|error| error.context("Lock cleanup failed"))?;
    }

    match outcome? {
        ChildOutcome::LockLost(reason) => Err(anyhow!("Lock lost: {reason}")),
        ChildOutcome::Failed if flags.child_exit_code => Ok(ExitCode::from(CHILD_FAILED)),
        ChildOutcome::Succeeded | ChildOutcome::Failed | ChildOutcome::Interrupted => Ok(ExitCode::SUCCESS),
    }
}

/// Why the child no longer runs.
enum ChildOutcome {
    Succeeded,
    Failed,
    /// This program received a signal, and stopped the child.
    Interrupted,
    /// The child was stopped because the lock was lost, for this reason.
    LockLost(String),
}

/// Runs the child until it exits, the lock is lost, or a signal arrives.
async fn run_child(
    flags: &LockFlags,
    lock: &Lock,
    session: &Session,
    signals: &mut Signals,
    log: &impl Fn(&str),
) -> anyhow::Result<ChildOutcome> {
    log("Starting handler");
    // A suspended command would lose the lock while its job runs.
    lictor_sys::signals::ignore_suspension();
    let mut child = start_job(flags)?;
    let lost = tokio::select! {
        exit = child.wait() => {
            let exit = exit?;
            if !exit.success() {
                let reason = exit.code().map_or_else(|| exit.to_string(), |code| format!("exit status {code}"));
                warn(&format!("Error running handler: {reason}"));
            }
            log("Child terminated, releasing lock");
            return Ok(if exit.success() { ChildOutcome::Succeeded } else { ChildOutcome::Failed });
        }
        reason = lock.lost(flags.monitor_retry) => Some(reason),
        reason = session.keep_alive() => Some(reason),
        _ = signals.next() => None,
    };

    // Keep the session alive until the child has exited.
    tokio::select! {
        exit = child.terminate() => exit?,
        _ = session.keep_alive(), if lost.is_none() => child.terminate().await?,
    }
    // Only now, because the output may be stalled.
    log(if lost.is_some() { "Lock lost, killing child" } else { "Shutdown triggered, killing child" });
    Ok(lost.map_or(ChildOutcome::Interrupted, ChildOutcome::LockLost))
}

fn start_job(flags: &LockFlags) -> anyhow::Result<Job> {
    let words = if flags.shell { shell(flags.child.join(" ")) } else { flags.child.clone() };
    let (program, arguments) = words.split_first().context("no program given")?;
    let mut command = children::command(program, arguments);
    command.env("CONSUL_LOCK_HELD", "true");
    let started = if flags.pass_stdin {
        Job::start_in_terminal(command.stdin(Stdio::inherit()))
    } else {
        Job::start(command.stdin(Stdio::null()))
    };
    started.with_context(|| format!("Error executing handler: {program}"))
}

fn acquire_timeout(flags: &LockFlags) -> anyhow::Result<Option<Duration>> {
    let given = [("-timeout", &flags.timeout), ("-try", &flags.try_for)];
    let Some((name, text)) = given.into_iter().find_map(|(name, text)| Some((name, text.as_ref()?))) else {
        return Ok(None);
    };
    let limit = duration::parse(text).map_err(|problem| anyhow!("{name}: {}", problem.explain_for_flag()))?;
    Ok(Some(limit).filter(|limit| !limit.is_zero()))
}
