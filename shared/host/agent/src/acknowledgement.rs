//! Decides when a change to this agent's registrations is acknowledged.
//!
//! A change is acknowledged when it survives a crash of this process: either the servers have committed it, or it is
//! synced to the journal in the data directory. The journal is used if the commit takes longer than [`COMMIT_WAIT`]
//! or there is no leader. An agent without a data directory keeps the change in memory only. The setting
//! `local_registrations_without_servers` decides whether the agent accepts registrations while no server responds.
//!
//! The journal has the groups that the servers may not have. A group is removed from it before
//! a later change to that group is acknowledged, so a restart never restores an older version.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use lictor_backend::coalesce::{Coalesce, SharedRequest};
use lictor_base::tasks::Tasks;
use lictor_registry::{
    model::{Check, Index, Key},
    state::Topic,
};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

use super::{
    Agent, AgentError, Inner, LOAD_LIMIT, containers,
    host_file::{self, HostFile},
    journal::{Entry, Journal, JournaledGroup},
    local_table::CommitOutcome,
};

/// How long a change waits for the servers before it is written to the journal.
const COMMIT_WAIT: Duration = Duration::from_secs(1);
/// How long a change waits for the servers if there is no journal.
const COMMIT_LIMIT: Duration = Duration::from_secs(10);
/// How often a waiting call checks whether there is still a leader.
const LEADER_LOOK: Duration = Duration::from_millis(100);
/// Maximum time to wait until this node's view shows a change that the servers do not have.
const SHOW_WAIT: Duration = Duration::from_secs(1);

/// The journal of a running agent.
pub(super) struct Durable {
    shared: Arc<Shared>,
    /// Calls that arrive during a sync share the next one.
    sync: Arc<Coalesce<Sync>>,
    tasks: Tasks,
}

struct Shared {
    /// Held while the file is synced, so lock it only where blocking is allowed.
    journal: Mutex<Journal>,
    /// The groups that may be in the file.
    groups: Mutex<BTreeSet<Key>>,
}

impl Shared {
    async fn write(self: &Arc<Self>, entries: Vec<Entry>) -> Result<(), String> {
        let shared = self.clone();
        let written = tokio::task::spawn_blocking(move || shared.journal.lock().write(&entries)).await;
        written.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

/// Writes the changes since the last sync to the journal.
struct Sync {
    agent: Weak<Inner>,
    shared: Arc<Shared>,
}

impl SharedRequest for Sync {
    type Output = Result<(), String>;
    const NAME: &'static str = "agent.journal";

    async fn ask(&self) -> Self::Output {
        let Some(agent) = self.agent.upgrade() else { return Ok(()) };
        let (entries, committed) = {
            let mut local = agent.local();
            let wanted = local.take_unjournaled();
            let mut groups = self.shared.groups.lock();
            let committed: Vec<Key> = groups.iter().filter(|group| local.is_committed(group)).cloned().collect();
            groups.extend(wanted.iter().map(|(group, _)| group.clone()));
            let wanted = wanted.into_iter().map(|(group, wanted)| Entry { group, wanted: Some(wanted) });
            let gone = committed.iter().map(|group| Entry { group: group.clone(), wanted: None });
            (wanted.chain(gone).collect::<Vec<_>>(), committed)
        };
        let changed: Vec<Key> = entries.iter().map(|entry| entry.group.clone()).collect();
        let written = self.shared.write(entries).await;
        if written.is_ok() {
            self.shared.groups.lock().retain(|group| !committed.contains(group));
        } else {
            agent.local().put_back_unjournaled(changed);
        }
        written
    }
}

impl Agent {
    /// Opens the journal in `data_dir` and restores the changes that an earlier process
    /// acknowledged. Call it before [`Agent::start`]; without it there is no journal. `was_used` is the result of
    /// [`was_used`](crate::was_used).
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn open_journal(&self, data_dir: PathBuf, was_used: bool, tasks: &Tasks) -> std::io::Result<()> {
        match HostFile::open(&data_dir, was_used) {
            Ok((file, content)) => {
                self.inner.local().prover.set_key(&content.key, content.leniency);
                self.inner.host_file.get_or_init(|| (file, content.registered));
            }
            Err(error) => host_file::report(&data_dir, &error),
        }
        let (journal, wanted) = Journal::open(data_dir)?;
        let groups = Mutex::new(journal.groups());
        let shared = Arc::new(Shared { journal: Mutex::new(journal), groups });
        let sync = Sync { agent: Arc::downgrade(&self.inner), shared: shared.clone() };
        let durable = Durable { shared, sync: Coalesce::new(sync, tasks.clone()), tasks: tasks.clone() };
        if self.inner.durable.set(durable).is_ok() && !wanted.is_empty() {
            tracing::info!(groups = wanted.len(), "restored unconfirmed registrations");
            self.change(|local| local.restore(wanted, Instant::now()));
        }
        Ok(())
    }

    /// Waits until a change to a group may be acknowledged. `fate` receives the result of the write to the servers.
    pub(super) async fn acknowledge(
        &self,
        group: &Key,
        fate: oneshot::Receiver<CommitOutcome>,
    ) -> Result<(), AgentError> {
        if self.inner.tasks.get().is_none() {
            // The agent has not started, so the change will not be written yet.
            return Ok(());
        }
        let durable = self.inner.durable.get();
        let fate = self.wait_for(fate, durable.is_some()).await;
        match durable {
            Some(durable) if fate != Some(CommitOutcome::Committed) || durable.shared.groups.lock().contains(group) => {
                let synced = durable.sync.ask().await.unwrap_or_else(|| Err("this agent is stopping".into()));
                synced.map_err(AgentError::NotSaved)?;
            }
            None if fate.is_none() && self.inner.backend.contact().known_leader => {
                return Err(AgentError::NotCommitted(COMMIT_LIMIT));
            }
            _ => {}
        }
        // After a commit, the view may still show an earlier change of the group on top of it.
        let may_be_hidden = fate == Some(CommitOutcome::Committed) && self.inner.unsent.load(Ordering::Relaxed) > 0;
        if fate.is_none() || may_be_hidden {
            self.shown(group).await;
        }
        Ok(())
    }

    /// Waits for the fate of a change; `None` if it is not known in time.
    async fn wait_for(&self, mut fate: oneshot::Receiver<CommitOutcome>, journaled: bool) -> Option<CommitOutcome> {
        let start = Instant::now();
        loop {
            // An agent that has just started will probably find a leader soon.
            let starting = !*self.inner.adopted.borrow();
            let limit = match self.inner.backend.contact().known_leader {
                true if journaled => COMMIT_WAIT,
                true => COMMIT_LIMIT,
                false if starting && !journaled => COMMIT_WAIT,
                false => Duration::ZERO,
            };
            let left = limit.saturating_sub(start.elapsed());
            match tokio::time::timeout(left.min(LEADER_LOOK), &mut fate).await {
                Ok(fate) => return fate.ok(),
                Err(_) if left.is_zero() => return None,
                Err(_) => {}
            }
        }
    }

    /// Waits until this node's view shows the change, so that a lookup after the acknowledgement includes it.
    async fn shown(&self, group: &Key) {
        let inner = &self.inner;
        inner.overdue().insert(group.clone());
        inner.changed.notify_one();
        // An empty view shows nothing. An agent that has just started soon has the servers' state or its stored one.
        if inner.reader.base().index() == Index(0) && inner.started.elapsed() >= LOAD_LIMIT {
            return;
        }
        let changes = inner.reader.wait_for(&Topic::Node(inner.node.name.key()));
        let shown = async {
            loop {
                let next = changes.next();
                let state = inner.reader.load_full();
                if state.index() > Index(0) && inner.local().commands(group, &state, Instant::now()).is_empty() {
                    return;
                }
                next.await;
            }
        };
        // The change is durable even if this times out.
        let _ = tokio::time::timeout(SHOW_WAIT, shown).await;
    }

    /// Removes a group that the servers have committed from the journal. Does not wait.
    pub(super) fn forget_journaled(&self, group: &Key) {
        let Some(durable) = self.inner.durable.get() else { return };
        if durable.shared.groups.lock().contains(group) {
            let agent = self.clone();
            durable.tasks.spawn_short(async move {
                if let Some(durable) = agent.inner.durable.get() {
                    // If this write fails, the next change writes it.
                    let _ = durable.sync.ask().await;
                }
            });
        }
    }

    /// Writes all HTTP registrations to the journal. A node that leaves removes its registrations from the
    /// registry, and restores them from the journal when it returns. Returns whether it may leave: not if the
    /// registry would lose the only copy. Call it after the agent's tasks have ended.
    pub async fn keep_for_return(&self) -> bool {
        let Some(durable) = self.inner.durable.get() else { return true };
        if !*self.inner.adopted.borrow() {
            tracing::warn!("not leaving the pool: registrations not loaded from the registry yet");
            return false;
        }
        let written = self.journal_all(durable, containers::suspend).await;
        if let Err(error) = &written {
            tracing::error!(%error, "not leaving the pool: cannot save registrations");
        }
        written.is_ok()
    }

    /// Writes all HTTP registrations to the journal, so that the next process has their tokens, which the registry lacks. Call
    /// it after the agent's tasks have ended.
    pub async fn keep_for_restart(&self) {
        let is_adopted = *self.inner.adopted.borrow();
        if let Some(durable) = self.inner.durable.get().filter(|_| is_adopted)
            && let Err(error) = self.journal_all(durable, |_| {}).await
        {
            tracing::warn!(%error, "cannot save registrations for the restart");
        }
    }

    async fn journal_all(&self, durable: &Durable, prepare: fn(&mut Check)) -> Result<(), String> {
        let mut all: Vec<(Key, JournaledGroup)> = self.inner.local().all_registered();
        all.iter_mut().flat_map(|(_, wanted)| &mut wanted.checks).for_each(prepare);
        let entries = all.into_iter().map(|(group, wanted)| Entry { group, wanted: Some(wanted) }).collect();
        durable.shared.write(entries).await
    }
}
