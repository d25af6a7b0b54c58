//! Starts the loops, reports their state to the cluster, and stops them.

use std::{process::ExitCode, sync::Arc, time::Duration};

use anyhow::Context;
use lictor_base::time::Time;
use lictor_sys::signals::Signals;
use lictor_terminal::warning::warn_line;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, interval, timeout},
};

use super::{
    arguments::MirrorFlags,
    connect::connect,
    domain::Domain,
    domains::{self, Visitor},
    fence::{Fence, Replaced},
    follow::{Follower, Shared},
    node::{self, State},
    progress::Progress,
    registry::Registry,
    side::{Pair, Side},
};
use crate::memory::{directory::Directory, lineage};

/// How often the state is compared with the reported one.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// How often the state is reported if it stays the same.
pub const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Time limit for the last report.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts a loop for each kind of object.
struct Spawner<'a> {
    directory: &'a Directory,
    shared: Shared,
    tasks: JoinSet<anyhow::Result<!>>,
}

impl Visitor for Spawner<'_> {
    fn visit<D: Domain>(&mut self, domain: D) -> anyhow::Result<()> {
        let journal = self.directory.journal(D::NAME)?;
        self.shared.progress.start_first_copy(D::NAME);
        self.tasks.spawn(Follower::new(domain, self.shared.clone(), journal).run());
        Ok(())
    }
}

/// Mirrors until SIGINT or SIGTERM.
///
/// # Errors
/// Invalid flags, a missing permission at the start, or another mirror that replaces this one.
pub async fn run(flags: MirrorFlags) -> anyhow::Result<ExitCode> {
    let registries = Arc::new(flags.consul.registries(&flags.http)?);
    let targets = if flags.both { &Side::BOTH[..] } else { &[Side::Lictor] };
    let directory = Directory::open(flags.state_dir.as_deref())?;
    let fence = Arc::new(Fence::new(directory.id.clone()));
    connect(&registries, targets, &flags, &fence).await?;

    let has_foreign_fence = !fence.is_own(&registries.lictor).await?;
    if has_foreign_fence {
        // Another mirror has written since, or this cluster is new or restored. The journals are outdated.
        directory.forget()?;
    }

    let progress = Arc::new(Progress::default());
    let interruptions = watch::Sender::new(());
    let shared = Shared {
        registries: registries.clone(),
        targets,
        restored: flags.restored,
        has_foreign_fence,
        progress: progress.clone(),
        interruptions: interruptions.subscribe(),
    };
    let mut signals = Signals::termination()?;
    let mut spawner = Spawner { directory: &directory, shared, tasks: JoinSet::new() };
    domains::each(&registries, fence.clone(), targets, &mut spawner).await?;

    let state = || State {
        from: registries.consul.url(),
        both_ways: flags.both,
        lag: progress.lag(),
        reported_ms: Time::now().0,
        // This comes first: the fields read afterwards are at least as complete.
        comparison: progress.comparison(),
        problems: progress.problems(),
        remaining: progress.remaining(),
    };
    tokio::select! {
        Some(joined) = spawner.tasks.join_next() => match joined.context("a loop of the mirror has failed")? {
            Err(error) => return Err(error),
            Ok(never) => match never {},
        },
        replaced = report(&registries, &fence, &state) => return Err(replaced.into()),
        never = lineage::watch(&registries, &interruptions) => match never {},
        _ = signals.next() => {}
    }

    spawner.tasks.shutdown().await;
    let stopped = State { problems: vec!["the mirror was stopped".into()], ..state() };
    if !matches!(timeout(STOP_TIMEOUT, node::publish(&registries.lictor, &stopped)).await, Ok(Ok(()))) {
        warn_line("the end of the mirror could not be reported");
    }
    Ok(ExitCode::SUCCESS)
}

/// Reports the state when it changes, and from time to time. Ends if another mirror has replaced this one.
async fn report(registries: &Pair<Registry>, fence: &Fence, state: &impl Fn() -> State) -> Replaced {
    let mut ticks = interval(POLL_EVERY);
    let mut reported: Option<(Instant, State)> = None;
    loop {
        ticks.tick().await;
        let state = state();
        let is_due = reported
            .as_ref()
            .is_none_or(|(at, reported)| at.elapsed() >= REPORT_EVERY || !reported.has_findings_of(&state));

        // The loops report the failures of the registry.
        if is_due
            && fence.is_claimed(&registries.lictor)
            && let Err(error) = fence.check_owner(&registries.lictor).await
            && let Ok(replaced) = error.downcast::<Replaced>()
        {
            return replaced;
        }
        if is_due && node::publish(&registries.lictor, &state).await.is_ok() {
            reported = Some((Instant::now(), state));
        }
    }
}
