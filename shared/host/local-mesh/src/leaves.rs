//! The table of this host's leaves, and their renewal.

use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, Once},
    time::Duration,
};

use lictor_base::{tasks::Tasks, time::Time};
use lictor_mesh::ca::SignRequest;
use lictor_reads::Caller;
use lictor_registry::{model::Index, state::Topic};
use parking_lot::Mutex;
use smol_str::SmolStr;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};

use crate::{Leaf, LeafError, Signer, key, leaf::Condition, signing::SIGN_LIMIT, store::Store};

/// The most leaves of an agent. Beyond it, the one that was read least recently makes room.
pub const MAX_LEAVES: usize = 4096;
/// The time between two attempts to renew a leaf that still serves.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long a caller with [`Patience::Brief`] waits for such a renewal.
const BRIEF_LIMIT: Duration = Duration::from_secs(1);
/// Renewals that have failed for this long are a finding.
const FAILING_AFTER: Duration = Duration::from_mins(1);
/// A failure is forgotten after this time. It is above the longest blocking query, so nobody follows that leaf.
const FAILURE_MEMORY: Duration = Duration::from_mins(15);
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);

/// How long a caller waits for a renewal while the former leaf still serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// It may be in a handshake.
    Brief,
    /// It follows the leaf.
    Long,
}

/// A leaf that will end unless something changes.
pub struct FailingRenewal {
    pub valid_before: Time,
    pub reason: String,
}

pub struct Leaves {
    signer: Signer,
    store: Option<Store>,
    slots: Mutex<HashMap<SmolStr, Arc<Slot>>>,
    store_error: Mutex<Option<String>>,
    sweeper: Once,
    tasks: Tasks,
}

#[derive(Default)]
struct Slot {
    /// Held during a renewal, so that concurrent callers share it.
    renewal: tokio::sync::Mutex<()>,
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    leaf: Option<Arc<Leaf>>,
    last_read: Option<Instant>,
    failure: Option<Failure>,
}

struct Failure {
    first: Instant,
    last: Instant,
    reason: String,
}

impl Leaves {
    /// Loads the stored leaves. Without any, it starts nothing.
    pub fn start(signer: Signer, data_dir: Option<&Path>, tasks: &Tasks) -> Arc<Self> {
        let store = data_dir.map(Store::new);
        let mut slots = HashMap::new();
        for leaf in store.iter().flat_map(Store::load) {
            let slot: &mut Arc<Slot> = slots.entry(leaf.service.clone()).or_default();
            slot.state.lock().leaf = Some(Arc::new(leaf));
        }

        let has_leaves = !slots.is_empty();
        let leaves = Arc::new(Self {
            signer,
            store,
            slots: Mutex::new(slots),
            store_error: Mutex::default(),
            sweeper: Once::new(),
            tasks: tasks.clone(),
        });
        if has_leaves {
            leaves.start_sweeper();
        }
        leaves
    }

    pub fn signer(&self) -> &Signer {
        &self.signer
    }

    /// The leaf of a service, renewed if that is due and possible. The caller has checked the permission.
    ///
    /// # Errors
    /// There is no leaf that a peer would accept, or the servers refuse the token.
    pub async fn get(
        self: &Arc<Self>,
        service: &str,
        caller: Caller<'_>,
        patience: Patience,
    ) -> Result<Arc<Leaf>, LeafError> {
        let slot = self.slot(service);
        let _renewal = match self.usable(&slot) {
            Some((leaf, Condition::Current)) => return Ok(leaf),
            Some((leaf, _)) if slot.has_just_failed() => return Ok(leaf),
            Some((leaf, _)) => match slot.renewal.try_lock() {
                Ok(renewal) => renewal,
                Err(_) => return Ok(leaf),
            },
            None => timeout(SIGN_LIMIT, slot.renewal.lock()).await.map_err(|_| no_answer())?,
        };

        // Another caller may have renewed it during the wait.
        let limit = match self.usable(&slot) {
            Some((leaf, Condition::Current)) => return Ok(leaf),
            Some(_) if !self.signer.reads.backend.contact().known_leader => Duration::ZERO,
            Some(_) if patience == Patience::Brief => BRIEF_LIMIT,
            Some(_) | None => SIGN_LIMIT,
        };
        let former_index = slot.state.lock().leaf.as_ref().map_or(Index(0), |leaf| leaf.index);
        let requested = timeout(limit, self.request(service, former_index, caller)).await;
        match requested.unwrap_or_else(|_| Err(no_answer())) {
            Ok(leaf) => Ok(self.keep(&slot, leaf).await),
            Err(error @ LeafError::Denied(_)) => Err(error),
            Err(error) => {
                slot.record_failure(&error);
                let unknown = || LeafError::Unavailable(format!("No leaf for {service:?} (try again): {error}"));
                self.usable(&slot).map(|(leaf, _)| leaf).ok_or_else(unknown)
            }
        }
    }

    /// Returns when [`Self::get`] may have another result than `leaf`. It subscribes at the call.
    pub fn outdated(&self, leaf: &Leaf) -> impl Future<Output = ()> + use<> {
        let reader = &self.signer.reads.reader;
        let roots = reader.wait_for(&Topic::Roots);
        let next = roots.next();

        let now = Time::now();
        let is_current = reader.load().mesh_ca().is_some_and(|ca| leaf.condition(ca, now) == Condition::Current);
        let pause = if is_current { Duration::from_millis(leaf.renew_at.0 - now.0) } else { RETRY_PAUSE / 4 };
        async move {
            drop(timeout(pause, next).await);
            drop(roots);
        }
    }

    /// Of the leaves whose renewal keeps failing, the one that ends first.
    pub fn failing_renewal(&self) -> Option<FailingRenewal> {
        let mut failing = Vec::new();
        for slot in self.slots.lock().values() {
            let state = slot.state.lock();
            let (Some(leaf), Some(Failure { first, last, reason })) = (&state.leaf, &state.failure) else { continue };
            if *last - *first >= FAILING_AFTER && last.elapsed() < FAILURE_MEMORY {
                let valid_before = leaf.certificate.valid_before;
                failing.push(FailingRenewal { valid_before, reason: reason.clone() });
            }
        }
        failing.into_iter().min_by_key(|renewal| renewal.valid_before)
    }

    /// Why the last leaf was not stored.
    pub fn store_error(&self) -> Option<String> {
        self.store_error.lock().clone()
    }

    fn slot(&self, service: &str) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        if slots.len() >= MAX_LEAVES && !slots.contains_key(service) {
            // Failed requests go first, so that they displace no leaf during an outage.
            let value = |slot: &Slot| {
                let state = slot.state.lock();
                (state.leaf.is_some(), state.last_read)
            };
            // A slot in use stays: its new leaf would have a file that nothing removes.
            let idle = slots.iter().filter(|(_, slot)| !slot.is_in_use());
            let least = idle.min_by_key(|(_, slot)| value(slot)).map(|(name, _)| name.clone());
            self.remove(&mut slots, Vec::from_iter(least));
        }
        let slot = slots.entry(service.into()).or_default();
        slot.state.lock().last_read = Some(Instant::now());
        slot.clone()
    }

    fn usable(&self, slot: &Slot) -> Option<(Arc<Leaf>, Condition)> {
        let leaf = slot.state.lock().leaf.clone()?;
        let condition = leaf.condition(self.signer.reads.reader.load().mesh_ca()?, Time::now());
        (condition != Condition::Worthless).then_some((leaf, condition))
    }

    async fn request(&self, service: &str, former_index: Index, caller: Caller<'_>) -> Result<Leaf, LeafError> {
        let key = key::generate().map_err(|_| LeafError::unavailable("this host cannot make a key"))?;
        let request = SignRequest { service: service.into(), public_key: key.public };
        let certificate = self.signer.sign(&request, caller).await?;

        // The server may have a root that this view still lacks.
        let reads = &self.signer.reads;
        if reads.reader.load().mesh_ca().is_none_or(|ca| ca.active.id != certificate.root_id) {
            reads.catch_up().await.map_err(LeafError::unavailable)?;
        }

        let now = Time::now();
        let index = reads.reader.load().index().max(Index(former_index.0 + 1));
        let leaf = Leaf::new(service, key.private, certificate, index, now);
        if leaf.has_expired(now) {
            return Err(LeafError::unavailable("by this host's clock, a new leaf has expired: check the clocks"));
        }
        Ok(leaf)
    }

    async fn keep(self: &Arc<Self>, slot: &Slot, leaf: Leaf) -> Arc<Leaf> {
        let leaf = Arc::new(leaf);
        *slot.state.lock() = SlotState { leaf: Some(leaf.clone()), last_read: Some(Instant::now()), failure: None };
        self.start_sweeper();

        if let Some(store) = self.store.clone() {
            let stored = leaf.clone();
            let authority = self.signer.reads.authority.clone();
            let save = move || {
                let saved = store.save(&stored);
                // The sweeper may have run since the leaf was signed.
                if authority.membership().has_ended() {
                    store.remove(&stored.service);
                }
                saved
            };
            let saved = spawn_blocking(save).await;
            *self.store_error.lock() = saved.ok().and_then(Result::err).map(|error| error.to_string());
        }
        leaf
    }

    fn start_sweeper(self: &Arc<Self>) {
        self.sweeper.call_once(|| self.tasks.spawn_loop("removal of leaves", self.clone().sweep()));
    }

    /// Removes expired leaves, and all of them when this host has been removed from the cluster.
    async fn sweep(self: Arc<Self>) {
        let reads = &self.signer.reads;
        let membership = reads.reader.wait_for(&Topic::AnyToken);
        loop {
            let next = membership.next();
            self.remove_ended(reads.authority.membership().has_ended());
            tokio::select! {
                () = next => {}
                () = sleep(SWEEP_INTERVAL) => {}
            }
        }
    }

    fn remove_ended(&self, has_host_ended: bool) {
        let now = Time::now();
        let has_ended = |slot: &Arc<Slot>| {
            has_host_ended
                || (!slot.is_in_use() && slot.state.lock().leaf.as_ref().is_none_or(|leaf| leaf.has_expired(now)))
        };
        let mut slots = self.slots.lock();
        let ended = slots.iter().filter(|(_, slot)| has_ended(slot)).map(|(name, _)| name.clone()).collect();
        self.remove(&mut slots, ended);
    }

    fn remove(&self, slots: &mut HashMap<SmolStr, Arc<Slot>>, mut services: Vec<SmolStr>) {
        services.retain(|service| slots.remove(service).is_some_and(|slot| slot.state.lock().leaf.is_some()));
        if let Some(store) = self.store.clone().filter(|_| !services.is_empty()) {
            spawn_blocking(move || services.iter().for_each(|service| store.remove(service)));
        }
    }
}

impl Slot {
    fn is_in_use(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }

    fn has_just_failed(&self) -> bool {
        self.state.lock().failure.as_ref().is_some_and(|failure| failure.last.elapsed() < RETRY_PAUSE)
    }

    fn record_failure(&self, error: &LeafError) {
        let now = Instant::now();
        let mut state = self.state.lock();
        let recent = state.failure.as_ref().filter(|failure| failure.last.elapsed() < FAILURE_MEMORY);
        let first = recent.map_or(now, |failure| failure.first);
        state.failure = Some(Failure { first, last: now, reason: error.to_string() });
    }
}

fn no_answer() -> LeafError {
    LeafError::unavailable("no server has signed it in time")
}
