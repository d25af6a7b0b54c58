//! `lictor kubernetes sync`: the life of a replica.
//!
//! Every replica follows Kubernetes. It takes the lock only with a current inventory, and gives it up if it loses the API server. So
//! another replica takes over, or else `doctor` finds the lock free.

use std::{collections::BTreeSet, time::Duration};

use lictor_base::text::beginning;
use lictor_doctor::kubernetes::{MAX_PROBLEMS, SyncReport};
use lictor_sys::signals::Signals;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::{
    arguments::SyncFlags,
    catalog::{
        Catalog,
        lock::{LockLost, Session},
        node::{self, Claimant, ForeignNode},
        writer::Writer,
    },
    log::{StatusLog, log},
    source::{api::Api, follow::Source},
};

/// The pause after a failure, and between two reads of a held lock.
const PAUSE: Duration = Duration::from_secs(1);
/// How often the writer checks its lock and looks for a restore.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a replica keeps the lock without the API server.
const OUTAGE_LIMIT: Duration = Duration::from_secs(5);
const RELEASE_LIMIT: Duration = Duration::from_secs(2);
const MAX_PROBLEM_BYTES: usize = 1024;

/// Syncs until SIGINT or SIGTERM. The instances then stay.
///
/// # Errors
/// Invalid flags or files, or a node that belongs to someone else.
pub async fn run(flags: SyncFlags) -> anyhow::Result<()> {
    let catalog = Catalog::new(flags.catalog)?;
    let source = Source::new(Api::open(&flags.api).await?, flags.selection);
    let mut signals = Signals::termination()?;
    log(&format!("syncing the cluster {:?} to the node {:?}", catalog.cluster, catalog.node));

    let mut session = None;
    let mut replica = Replica {
        catalog: &catalog,
        source: &source,
        takes_over: flags.take_over,
        status: StatusLog::default(),
        problems: BTreeSet::new(),
    };
    let outcome = tokio::select! {
        never = source.run() => match never {},
        foreign = replica.run(&mut session) => Err(foreign.into()),
        _ = signals.next() => Ok(()),
    };
    replica.release(&mut session).await;
    outcome
}

struct Replica<'a> {
    catalog: &'a Catalog,
    source: &'a Source,
    takes_over: bool,
    status: StatusLog,
    /// Those that are in the log.
    problems: BTreeSet<String>,
}

impl Replica<'_> {
    /// The caller owns the session, so that it can release the lock after it has cancelled this.
    async fn run(&mut self, session: &mut Option<Session>) -> ForeignNode {
        loop {
            if let Err(error) = self.serve_one_term(session).await {
                match error.downcast() {
                    Ok(foreign) => return foreign,
                    Err(error) => self.status.set(&format!("{error:#}")),
                }
            }
            self.release(session).await;
            self.pause().await;
        }
    }

    async fn release(&self, session: &mut Option<Session>) {
        if let Some(session) = session
            && !matches!(timeout(RELEASE_LIMIT, session.destroy(self.catalog)).await, Ok(Ok(())))
        {
            log("cannot release the lock; it will expire");
        }
        *session = None;
    }

    /// Waits without a writer. The next one compares everything, so the recorded changes would only grow.
    async fn pause(&self) {
        self.source.inventory.borrow_mut().take_changes();
        sleep(PAUSE).await;
    }

    async fn serve_one_term(&mut self, session: &mut Option<Session>) -> anyhow::Result<()> {
        while self.source.outage().is_some() {
            self.source.inventory.borrow_mut().take_changes();
            self.source.changed.notified().await;
        }
        let cluster_id = self.source.api.cluster_id().await?;
        let claimant = Claimant { cluster_id, takes_over: self.takes_over };
        node::prepare(self.catalog, claimant).await?;

        while self.catalog.read_lock().await?.session.is_some() {
            self.status.set("standing by: another replica holds the lock");
            self.pause().await;
        }
        // The node may have been purged since.
        node::prepare(self.catalog, claimant).await?;
        if self.source.outage().is_some() {
            return Ok(());
        }

        let catalog = self.catalog;
        let session = session.insert(Session::create(catalog).await?);
        if !session.acquire(catalog).await? {
            return Ok(());
        }
        node::take(catalog, session, claimant).await?;

        tokio::select! {
            lost = session.keep_alive(catalog) => Err(lost.into()),
            Err(error) = self.hold(session, cluster_id) => Err(error),
        }
    }

    /// Writes, also after failures of the catalog, until the lock or the API server is lost.
    async fn hold(&mut self, session: &Session, cluster_id: &str) -> anyhow::Result<!> {
        loop {
            let problem = match self.source.outage() {
                Some(outage) if outage.since.elapsed() >= OUTAGE_LIMIT => {
                    session.confirm(self.catalog, &report([&outage.reason])).await?;
                    anyhow::bail!("giving up the lock until the API server answers; the instances stay");
                }
                Some(_) => {
                    // A new list usually ends the outage at once.
                    let _ = timeout(PAUSE, self.source.changed.notified()).await;
                    continue;
                }
                None => match self.write_until_outage(session, cluster_id).await {
                    Ok(()) => continue,
                    Err(error) => format!("{error:#}"),
                },
            };

            self.status.set(&problem);
            match session.confirm(self.catalog, &report([&problem])).await {
                Err(error) if error.is::<LockLost>() => return Err(error),
                Ok(()) | Err(_) => self.pause().await,
            }
        }
    }

    async fn write_until_outage(&mut self, session: &Session, cluster_id: &str) -> anyhow::Result<()> {
        let mut writer = Writer::start(self.catalog, session, cluster_id, &self.source.inventory).await?;
        self.status.set(&format!("in sync: {} instances", writer.instance_count()));

        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_check_due = tokio::select! {
                () = self.source.changed.notified() => false,
                _ = checks.tick() => true,
            };
            if self.source.outage().is_some() {
                return Ok(());
            }

            writer.write_changes().await?;
            if is_check_due {
                self.log_problems(&writer);
                session.confirm(self.catalog, &report(&self.problems)).await?;
                writer.audit_if_due().await?;
            }
        }
    }

    fn log_problems(&mut self, writer: &Writer<'_>) {
        let refusals = writer
            .refusals
            .iter()
            .map(|(service, reason)| format!("the catalog refuses the service {service:?}: {reason}"));
        let mut inventory = self.source.inventory.borrow_mut();
        let mut problems: BTreeSet<_> = refusals.chain(inventory.conflicts()).collect();
        problems.extend(inventory.problems.values().cloned());

        problems.difference(&self.problems).for_each(|problem| log(problem));
        self.problems = problems;
    }
}

fn report<'a>(problems: impl IntoIterator<Item = &'a String>) -> SyncReport {
    let problems = problems.into_iter().take(MAX_PROBLEMS);
    SyncReport { problems: problems.map(|problem| beginning(problem, MAX_PROBLEM_BYTES).into()).collect() }
}
