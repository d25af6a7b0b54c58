//! The loop that keeps one kind of object equal in both registries.
//!
//! A pass reads every side that has changed since the last pass completely, compares both with the journal
//! ([`super::merge`]), and writes the differences. It begins after all writes of the last pass were acknowledged, and a
//! written side is read again, so a pass never sees a state from before its own writes. Between two passes,
//! blocking queries wait for a change. Their indexes are from before the pass, so no change is missed.
//!
//! The lineages of the registries are read after the items and after each batch of writes ([`crate::memory::lineage`]). So the
//! journal never describes a later state than its positions, and [`crate::memory::review`] can tell whether it still holds.

use std::{collections::HashMap, mem, sync::Arc, time::Duration};

use anyhow::bail;
use lictor_base::backoff::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use super::{
    domain::{BATCH_MAX_BYTES, Batch, Change, Domain, Outcome, UnwrittenItem},
    fence::Replaced,
    item::{Both, Items, join},
    merge::{Content, Memory, Rule, Step, Write, decide},
    progress::{PassSummary, Progress},
    registry::Registry,
    side::{Pair, Side},
};
use crate::memory::{
    journal::Journal,
    lineage::{self, Interrupted, Lineages, Positions},
    review::Review,
    upgrade,
};

/// Minimum pause between two passes, which collects changes.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Maximum pause. A pause takes half the time of the last pass, which limits the load of large registries.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Pause after the first failure. It doubles with each further one.
const RETRY_MIN: Duration = Duration::from_millis(250);
/// How long a registry must refuse an item until this counts as a problem. Some items need others that are written later.
const REFUSED_MIN: Duration = Duration::from_secs(2);
/// Maximum pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The settings and state that all loops share.
#[derive(Clone)]
pub struct Shared {
    pub registries: Arc<Pair<Registry>>,
    /// The sides that the mirror writes to.
    pub targets: &'static [Side],
    /// Whether to delete items here, at the first copy, that Consul does not have.
    pub restored: bool,
    /// Whether this cluster had no mark of this mirror at the start, so that the first copy is repeated.
    pub has_foreign_fence: bool,
    /// The progress of all loops.
    pub progress: Arc<Progress>,
    /// Changes after each election and restore.
    pub interruptions: watch::Receiver<()>,
}

/// The loop of one kind of object.
pub struct Follower<D> {
    domain: D,
    shared: Shared,
    journal: Journal,
    /// The items of each side as they were last read.
    last: Pair<CachedItems>,
    /// Items that a registry refuses, and when to try them again.
    refused: HashMap<String, RefusedItem>,
    /// When to repeat writes that failed because of a concurrent change or a lock delay, whose end changes no index.
    retry_at: Option<Instant>,
    /// The positions since which there was no election and no restore; `None` if the loop must restart.
    since: Option<Positions>,
    /// Whether the journal was reviewed since the mirror was started.
    is_reviewed: bool,
}

/// All items of one side.
#[derive(Default)]
struct CachedItems {
    /// The side's index before it was read; `None` if the side was written since.
    index: Option<u64>,
    items: Items,
}

struct RefusedItem {
    reason: String,
    since: Instant,
    backoff: Backoff,
    until: Instant,
}

/// A batch's number, and the earlier journal entries of its items, which are put back if a write is refused.
#[derive(Default)]
struct Intent {
    number: u64,
    before: HashMap<String, Memory>,
}

/// The items to write to each side.
type Plan<'a> = Pair<Vec<Change<'a>>>;

impl<D: Domain> Follower<D> {
    /// Creates the loop with its journal.
    pub fn new(domain: D, shared: Shared, journal: Journal) -> Self {
        Self {
            domain,
            shared,
            journal,
            last: Pair::default(),
            refused: HashMap::new(),
            retry_at: None,
            since: None,
            is_reviewed: false,
        }
    }

    /// Runs until another mirror replaces this one.
    ///
    /// # Errors
    /// [`Replaced`]. All other errors are reported, and the pass is repeated.
    pub async fn run(mut self) -> anyhow::Result<!> {
        let mut indexes = Pair::default();
        let mut retry = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            let started = Instant::now();
            match self.follow(&mut indexes).await {
                Ok(()) => retry.reset(),
                Err(error) if error.is::<Replaced>() => return Err(error),
                Err(error) if error.is::<Interrupted>() => {
                    indexes = Pair::default();
                    self.last = Pair::default();
                    self.since = None;
                }
                Err(error) => {
                    indexes = Pair::default();
                    self.last = Pair::default();
                    self.shared.progress.failed(D::NAME, format!("{error:#}"));
                    sleep(retry.pause()).await;
                    continue;
                }
            }
            sleep((started.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    /// Waits for a change, unless the indexes are 0, and copies it.
    async fn follow(&mut self, indexes: &mut Pair<u64>) -> anyhow::Result<()> {
        if self.since.is_none() {
            let lineages = lineage::read(&self.shared.registries).await?;
            self.domain.detect_features(&self.shared.registries).await?;
            self.domain.restart(&self.shared.registries, &lineages).await?;
            self.since = Some(lineage::positions(&lineages));
        }

        self.wait(indexes).await?;
        let started = Instant::now();
        let copied = self.pass(indexes).await?;
        // The first copy is not complete while items wait for others that they need.
        if copied.refused.len() == self.refused.len() || self.shared.progress.has_copied(D::NAME) {
            self.shared.progress.copied(D::NAME, started.into(), copied);
        }
        Ok(())
    }

    /// Waits until a side or its lineage has changed, or a refused item is due.
    async fn wait(&mut self, indexes: &mut Pair<u64>) -> anyhow::Result<()> {
        let registries = &self.shared.registries;
        let due = self.refused.values().map(|refused| refused.until).chain(self.retry_at.take()).min();
        let due = async {
            match due {
                Some(due) => sleep_until(due).await,
                None => std::future::pending().await,
            }
        };

        if indexes.consul == 0 {
            *indexes = Self::present_indexes(registries).await?;
            return Ok(());
        }

        let idle = async {
            // A change that is already known returns before this.
            sleep(PAUSE_MIN).await;
            self.shared.progress.set_idle(D::NAME, true);
            std::future::pending::<()>().await;
        };
        // Both sides may have changed. A pass that knows one change only could overwrite the other.
        tokio::select! {
            index = registries.consul.changed(D::WATCHED, indexes.consul) => {
                indexes.consul = index?;
                indexes.lictor = registries.lictor.changed(D::WATCHED, 0).await?;
            }
            index = registries.lictor.changed(D::WATCHED, indexes.lictor) => {
                indexes.lictor = index?;
                indexes.consul = registries.consul.changed(D::WATCHED, 0).await?;
            }
            Ok(()) = self.shared.interruptions.changed() => *indexes = Self::present_indexes(registries).await?,
            () = due => *indexes = Self::present_indexes(registries).await?,
            () = idle => {}
        }
        self.shared.progress.set_idle(D::NAME, false);
        Ok(())
    }

    async fn present_indexes(registries: &Pair<Registry>) -> anyhow::Result<Pair<u64>> {
        let (consul, lictor) =
            tokio::try_join!(registries.consul.changed(D::WATCHED, 0), registries.lictor.changed(D::WATCHED, 0))?;
        Ok(Pair { consul, lictor })
    }

    /// The items of one side, read again if its index has changed.
    async fn read(&self, side: Side, last: CachedItems, index: u64) -> anyhow::Result<Items> {
        if last.index == Some(index) {
            return Ok(last.items);
        }
        self.domain.read_again(&self.shared.registries[side], last.items).await
    }

    /// Makes both sides equal.
    async fn pass(&mut self, indexes: &Pair<u64>) -> anyhow::Result<PassSummary> {
        let registries = self.shared.registries.clone();
        self.domain.prepare(&registries, &mut self.journal).await?;

        let last = mem::take(&mut self.last);
        let (consul, lictor) = tokio::try_join!(
            self.read(Side::Consul, last.consul, indexes.consul),
            self.read(Side::Lictor, last.lictor, indexes.lictor)
        )?;
        let seen = Pair { consul, lictor };

        let lineages = lineage::read(&registries).await?;
        self.check_uninterrupted(&lineages)?;
        if !self.is_reviewed {
            upgrade::update_digests(&mut self.journal, &seen);
        }
        self.review(&seen, &lineages, false).await?;
        self.domain.resolve_interrupted_writes(&mut self.journal);

        self.domain.prepare_writes(&registries, &seen).await?;
        let mut plan = self.plan(&seen);
        let deletes = |changes: &Vec<Change<'_>>| changes.iter().any(|change| change.wanted.is_none());
        if (deletes(&plan.consul) || deletes(&plan.lictor)) && self.review(&seen, &lineages, true).await? {
            plan = self.plan(&seen);
        }
        let is_written = Pair::each(|side| !plan[side].is_empty());
        self.write(&seen, &plan).await?;

        let persistent = self.refused.iter().filter(|(_, refused)| refused.since.elapsed() >= REFUSED_MIN);
        let copied = PassSummary {
            items: seen.consul.len().max(seen.lictor.len()),
            refused: persistent.map(|(name, refused)| format!("{} {name}: {}", D::NAME, refused.reason)).collect(),
            remaining: self.domain.remaining(&seen),
            since: self.since.and_then(|since| since.lictor),
        };

        let cached = |side, items| CachedItems { index: (!is_written[side]).then_some(indexes[side]), items };
        self.last = Pair { consul: cached(Side::Consul, seen.consul), lictor: cached(Side::Lictor, seen.lictor) };
        Ok(copied)
    }

    /// Checks that all requests since the loop's last restart have reached these lineages.
    fn check_uninterrupted(&self, lineages: &Lineages) -> Result<(), Interrupted> {
        self.since.filter(|since| lineage::are_uninterrupted(since, lineages)).map(drop).ok_or(Interrupted)
    }

    /// See [`Review::run`].
    async fn review(&mut self, seen: &Pair<Items>, lineages: &Lineages, deletes: bool) -> anyhow::Result<bool> {
        let review = Review { domain: &self.domain, shared: &self.shared, seen, lineages, is_start: !self.is_reviewed };
        let is_new = review.run(&mut self.journal, deletes).await?;
        self.is_reviewed = true;
        Ok(is_new)
    }

    /// Moves the journal's position past the writes to one side. Otherwise a write that the servers lose later would look
    /// like a client's deletion.
    async fn advance_position(&mut self, side: Side) -> anyhow::Result<()> {
        let mut origins = self.journal.origins().clone();
        if origins.positions[side].is_none() {
            return Ok(());
        }

        let mut lineages = Lineages::default();
        lineages[side] = self.shared.registries[side].lineage().await?;
        self.check_uninterrupted(&lineages)?;
        origins.positions[side] = lineage::positions(&lineages)[side].or(origins.positions[side]);
        self.journal.set_origins(origins);
        Ok(())
    }

    /// Decides what to write, and remembers equal items.
    fn plan<'a>(&mut self, seen: &'a Pair<Items>) -> Plan<'a> {
        let default_rule =
            if self.shared.targets.contains(&Side::Consul) { Rule::BothWays } else { Rule::From(Side::Consul) };
        let rule_of = self.domain.rules(seen, default_rule);
        let now = Instant::now();
        let mut plan = Plan::default();
        let mut remembered = 0;

        for (name, items) in join(seen) {
            let contents = contents(&items);
            let memory = self.journal.memory(name);
            remembered += usize::from(memory != Memory::default());
            // Without `-both`, Consul is right even if its content is outdated.
            let is_usable = memory.outdated().is_none_or(|outdated| self.shared.targets.contains(&outdated.side));
            let usable = if is_usable { memory } else { Memory::default() };

            let (to, locks) = match decide(&contents, &usable, rule_of(name, &items)) {
                Step::Nothing => continue,
                Step::Remember => {
                    remembered += usize::from(memory == Memory::default());
                    self.journal.set(name, Memory::Agreed(contents.consul));
                    continue;
                }
                Step::Copy(to) => (to, false),
                Step::Lock(to) => (to, true),
            };
            if self.refused.get(name).is_none_or(|refused| refused.until <= now) {
                plan[to].push(Change { name, wanted: items[to.other()], present: items[to], locks });
            }
        }
        drop(rule_of);

        if self.journal.items().len() > remembered {
            self.forget_gone(seen);
        }
        let is_planned =
            |name: &String| Side::BOTH.iter().any(|side| plan[*side].iter().any(|change| change.name == name));
        self.refused.retain(|name, refused| refused.until > now || is_planned(name));
        plan
    }

    /// Forgets the items that neither side has any more.
    fn forget_gone(&mut self, seen: &Pair<Items>) {
        let is_gone = |name: &&str| !seen.consul.contains_key(*name) && !seen.lictor.contains_key(*name);
        let gone: Vec<String> = self.journal.items().map(|(name, _)| name).filter(is_gone).map(str::to_owned).collect();
        gone.iter().for_each(|name| self.journal.set(name, Memory::default()));
    }

    /// Writes the planned items in batches, to both sides at the same time.
    async fn write(&mut self, seen: &Pair<Items>, plan: &Plan<'_>) -> anyhow::Result<()> {
        let all = plan.consul.len() + plan.lictor.len();
        let mut done = 0;
        let mut rest = Pair::each(|side| plan[side].as_slice());
        while done < all {
            let batches = Pair::each(|side| {
                let (batch, others) = rest[side].split_at(batch_length::<D>(rest[side]));
                rest[side] = others;
                done += batch.len();
                batch.to_vec()
            });
            self.write_batches(seen, batches).await?;
            self.shared.progress.report_writes(D::NAME, done, all);
        }
        self.journal.write()
    }

    async fn write_batches(&mut self, seen: &Pair<Items>, mut batches: Plan<'_>) -> anyhow::Result<()> {
        while !batches.consul.is_empty() || !batches.lictor.is_empty() {
            let consul = self.record_intent(Side::Consul, &batches.consul);
            let lictor = self.record_intent(Side::Lictor, &batches.lictor);
            self.journal.sync()?;

            let (consul_outcome, lictor_outcome) = tokio::try_join!(
                self.send(seen, Side::Consul, consul.number, &batches.consul),
                self.send(seen, Side::Lictor, lictor.number, &batches.lictor)
            )?;
            for side in Side::BOTH.into_iter().filter(|side| !batches[*side].is_empty()) {
                self.advance_position(side).await?;
            }

            self.record_outcome(Side::Consul, &consul, &mut batches.consul, consul_outcome)?;
            self.record_outcome(Side::Lictor, &lictor, &mut batches.lictor, lictor_outcome)?;
        }
        Ok(())
    }

    /// Records the intended writes in the journal.
    fn record_intent(&mut self, to: Side, changes: &[Change<'_>]) -> Intent {
        if changes.is_empty() {
            return Intent::default();
        }
        let number = self.domain.next_batch_number(&self.shared.registries[to], changes);
        let mut before = HashMap::new();
        for change in changes {
            let memory = self.journal.memory(change.name);
            self.journal.set(change.name, intended(change, to, number, &memory));
            before.insert(change.name.to_owned(), memory);
        }
        Intent { number, before }
    }

    async fn send(&self, seen: &Pair<Items>, to: Side, number: u64, changes: &[Change<'_>]) -> anyhow::Result<Outcome> {
        if changes.is_empty() {
            return Ok(Outcome::Written(Vec::new()));
        }
        self.domain.write(&Batch { registries: &self.shared.registries, seen, to, number, changes }).await
    }

    /// Notes the result in the journal, and leaves only the changes that must be sent again.
    fn record_outcome(
        &mut self,
        to: Side,
        intent: &Intent,
        changes: &mut Vec<Change<'_>>,
        outcome: Outcome,
    ) -> anyhow::Result<()> {
        let (refusals, is_written) = match outcome {
            Outcome::Written(refusals) => (refusals, true),
            Outcome::Aborted(refusals) if refusals.is_empty() => bail!("{to}: a batch failed without a reason"),
            Outcome::Aborted(refusals) => (refusals, false),
        };

        for refusal in refusals {
            self.journal.set(&refusal.name, intent.before.get(&refusal.name).copied().unwrap_or_default());
            changes.retain(|change| change.name != refusal.name);
            self.postpone(refusal, to);
        }
        if is_written {
            for change in changes.drain(..) {
                self.refused.remove(change.name);
                self.journal.set(change.name, Memory::Agreed(change.wanted.map(|item| item.digest)));
            }
        }
        Ok(())
    }

    /// Postpones an item that a registry refuses. After a conflict, the item is read again in the next pass.
    fn postpone(&mut self, refusal: UnwrittenItem, by: Side) {
        let Some(reason) = refusal.reason else {
            self.retry_at = Some(Instant::now() + RETRY_MIN);
            return;
        };

        let reason = format!("{by}: {reason}");
        let now = Instant::now();
        let first = (now, Backoff::new(RETRY_MIN, RETRY_MAX));
        let (since, mut backoff) = self.refused.get(&refusal.name).map_or(first, |last| (last.since, last.backoff));
        let refused = RefusedItem { reason, since, until: now + backoff.pause(), backoff };
        self.refused.insert(refusal.name, refused);
    }
}

/// The digests of an item on both sides.
fn contents(items: &Both<'_>) -> Pair<Content> {
    Pair::each(|side| items[side].map(|item| item.digest))
}

/// The number of changes in the next batch.
fn batch_length<D: Domain>(changes: &[Change<'_>]) -> usize {
    let mut operations = 0;
    let mut bytes = 0;
    let fits = changes.iter().take_while(|change| {
        operations += if change.locks { 2 } else { 1 };
        bytes += change.wanted.map_or(0, |item| item.content.len());
        operations <= D::BATCH && bytes <= BATCH_MAX_BYTES
    });
    // An item that is too large for a batch is sent alone.
    fits.count().max(1).min(changes.len())
}

/// What the journal remembers while a change is written.
fn intended(change: &Change<'_>, to: Side, number: u64, memory: &Memory) -> Memory {
    let before = change.present.map(|item| item.digest);
    let after = change.wanted.map(|item| item.digest);
    let outdated = memory.outdated().filter(|outdated| outdated.side == to && outdated.content == before);
    let outdated = outdated.map(|outdated| outdated.leftover);
    Memory::Writing(Write { to, before, after, agreed: memory.agreed(), number, outdated })
}
