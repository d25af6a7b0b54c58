//! Hands out this host's leaves, renews them, and removes those that have ended.

use std::{
    path::Path,
    sync::{Arc, Once},
    time::Duration,
};

use lictor_acl::{Level, Resource};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_mesh::ca::SignRequest;
use lictor_reads::Caller;
use lictor_registry::{model::Index, state::Topic};
use parking_lot::Mutex;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};
use uuid::Uuid;

use crate::{Leaf, LeafError, Signer, key, leaf::Condition, signing::SIGN_LIMIT, store::Store, table::Table};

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
    table: Mutex<Table>,
    store_error: Mutex<Option<String>>,
    sweeper: Once,
    tasks: Tasks,
}

/// The place of one name's leaf.
#[derive(Default)]
pub(crate) struct Slot {
    /// The accessor ID of the token that has asked first.
    pub owner: Option<Uuid>,
    /// Held during a renewal, so that concurrent callers share it.
    renewal: tokio::sync::Mutex<()>,
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    leaf: Option<Arc<Leaf>>,
    /// That of the last leaf, also if that is discarded.
    index: Index,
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
        let stored = store.as_ref().map_or_default(Store::load);
        let has_leaves = !stored.is_empty();
        let leaves = Arc::new(Self {
            signer,
            store,
            table: Mutex::new(Table::new(stored)),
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
    /// There is no leaf that a peer would accept, the servers refuse the token, or the token has no room for another leaf.
    pub async fn get(
        self: &Arc<Self>,
        service: &str,
        caller: Caller<'_>,
        patience: Patience,
    ) -> Result<Arc<Leaf>, LeafError> {
        let leaf = self.find_or_request(service, caller, patience).await?;
        // Another token may have got it, from a root that was made after the revocation of this one.
        let authority = &self.signer.reads.authority;
        let identity = authority.identify_since_root(caller.token, caller.claimant, &leaf.certificate.root_id).await?;
        identity.rights.require(Resource::Service, Level::Write, service)?;
        Ok(leaf)
    }

    async fn find_or_request(
        self: &Arc<Self>,
        service: &str,
        caller: Caller<'_>,
        patience: Patience,
    ) -> Result<Arc<Leaf>, LeafError> {
        let reader = self.signer.reads.authority.accessor(caller.token);
        let slot = self.change_table(|table| table.read(service, reader))?;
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
        let former_index = slot.state.lock().index;
        let requested = timeout(limit, self.request(service, former_index, caller)).await;
        match requested.unwrap_or_else(|_| Err(no_answer())) {
            Ok(leaf) => {
                self.keep(&slot, leaf).await;
                // The disk may be slow, so the roots are compared again.
                self.usable(&slot).map(|(leaf, _)| leaf).ok_or_else(just_distrusted)
            }
            Err(error @ LeafError::Denied(_)) => Err(error),
            Err(error) => {
                slot.record_failure(&error);
                let unknown = || LeafError::Unavailable(format!("No leaf for {service:?} (try again): {error}"));
                self.usable(&slot).map(|(leaf, _)| leaf).ok_or_else(unknown)
            }
        }
    }

    /// Returns when [`Self::get`] may have another result than `leaf`. It subscribes at the call, and the leaf counts as followed
    /// until then.
    pub fn outdated(&self, leaf: &Leaf) -> impl Future<Output = ()> + use<> {
        let reader = &self.signer.reads.reader;
        let roots = reader.wait_for(&Topic::Roots);
        let next = roots.next();
        let followed = self.table.lock().get(&leaf.service);

        let now = Time::now();
        let is_current = reader.load().mesh_ca().is_some_and(|ca| leaf.condition(ca, now) == Condition::Current);
        let pause = if is_current { Duration::from_millis(leaf.renew_at.0 - now.0) } else { RETRY_PAUSE / 4 };
        async move {
            drop(timeout(pause, next).await);
            drop((roots, followed));
        }
    }

    /// Of the leaves whose renewal keeps failing, the one that ends first.
    pub fn failing_renewal(&self) -> Option<FailingRenewal> {
        let mut failing = Vec::new();
        for slot in self.table.lock().slots() {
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

    /// Also removes the files of the leaves that leave the table.
    fn change_table<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock();
        let result = change(&mut table);
        let removed = table.take_removed();
        if let Some(store) = self.store.as_ref().filter(|_| !removed.is_empty()).cloned() {
            spawn_blocking(move || removed.iter().for_each(|leaf| store.remove(&leaf.service)));
        }
        result
    }

    fn usable(&self, slot: &Slot) -> Option<(Arc<Leaf>, Condition)> {
        let leaf = slot.leaf()?;
        let condition = leaf.condition(self.signer.reads.reader.load().mesh_ca()?, Time::now());
        (condition != Condition::Worthless).then_some((leaf, condition))
    }

    async fn request(&self, service: &str, former_index: Index, caller: Caller<'_>) -> Result<Leaf, LeafError> {
        let key = key::generate().map_err(|_| LeafError::unavailable("this host cannot make a key"))?;
        let request = SignRequest { service: service.into(), public_key: key.public };
        let certificate = self.signer.sign(&request, caller).await?;

        // The server may have a root that this view still lacks, and with it the revocations before it.
        let reads = &self.signer.reads;
        if reads.reader.load().mesh_ca().is_none_or(|ca| ca.signing_root_id() != Some(&certificate.root_id)) {
            reads.catch_up().await.map_err(LeafError::unavailable)?;
        }

        let now = Time::now();
        let index = reads.reader.load().index().max(Index(former_index.0 + 1));
        let leaf = Leaf::new(service, key.private, certificate, index, now);
        if leaf.has_expired(now) {
            return Err(LeafError::unavailable("by this host's clock, a new leaf has expired: check the clocks"));
        }
        if self.is_distrusted(&leaf) {
            return Err(just_distrusted());
        }
        Ok(leaf)
    }

    /// Whether the view has roots, but not that of this leaf.
    fn is_distrusted(&self, leaf: &Leaf) -> bool {
        let state = self.signer.reads.reader.load();
        state.mesh_ca().is_some_and(|ca| ca.roots().all(|root| root.id != leaf.certificate.root_id))
    }

    async fn keep(self: &Arc<Self>, slot: &Slot, leaf: Leaf) {
        let leaf = Arc::new(Leaf { owner: slot.owner, ..leaf });
        let former = std::mem::replace(&mut *slot.state.lock(), SlotState::of(leaf.clone())).leaf;
        self.start_sweeper();

        if let Some(store) = self.store.clone() {
            let authority = self.signer.reads.authority.clone();
            let save = move || {
                let saved = store.save(&leaf);
                // Each spelling has its own file.
                if let Some(former) = former.filter(|former| saved.is_ok() && former.service != leaf.service) {
                    store.remove(&former.service);
                }
                // The sweeper may have run since the leaf was signed.
                if authority.membership().has_ended() {
                    store.remove(&leaf.service);
                }
                saved
            };
            let saved = spawn_blocking(save).await;
            *self.store_error.lock() = saved.ok().and_then(Result::err).map(|error| error.to_string());
        }
    }

    fn start_sweeper(self: &Arc<Self>) {
        self.sweeper.call_once(|| self.tasks.spawn_loop("removal of leaves", self.clone().sweep()));
    }

    /// Removes expired and distrusted leaves, and all of them when this host has been removed from the cluster.
    async fn sweep(self: Arc<Self>) {
        let reads = &self.signer.reads;
        let membership = reads.reader.wait_for(&Topic::AnyToken);
        let roots = reads.reader.wait_for(&Topic::Roots);
        loop {
            let next_membership = membership.next();
            let next_roots = roots.next();
            self.remove_ended(reads.authority.membership().has_ended());
            // A view without servers may be older than a stored leaf.
            if reads.backend.contact().known_leader {
                self.discard_distrusted().await;
            }
            tokio::select! {
                () = next_membership => {}
                () = next_roots => {}
                () = sleep(SWEEP_INTERVAL) => {}
            }
        }
    }

    fn remove_ended(&self, has_host_ended: bool) {
        let now = Time::now();
        let has_ended =
            |slot: &Slot, is_idle| has_host_ended || (is_idle && slot.leaf().is_none_or(|leaf| leaf.has_expired(now)));
        self.change_table(|table| table.remove_ended(has_ended));
    }

    /// Without its file, a leaf cannot return with an older view.
    async fn discard_distrusted(&self) {
        let has_distrusted = |slot: &&Arc<Slot>| slot.leaf().is_some_and(|leaf| self.is_distrusted(&leaf));
        let slots: Vec<_> = self.table.lock().slots().filter(has_distrusted).cloned().collect();
        for slot in slots {
            // A renewal writes the same file.
            let _renewal = slot.renewal.lock().await;
            let leaf = slot.state.lock().leaf.take_if(|leaf| self.is_distrusted(leaf));
            if let Some((leaf, store)) = leaf.zip(self.store.clone()) {
                drop(spawn_blocking(move || store.remove(&leaf.service)).await);
            }
        }
    }
}

impl SlotState {
    fn of(leaf: Arc<Leaf>) -> Self {
        Self { index: leaf.index, leaf: Some(leaf), failure: None }
    }
}

impl Slot {
    pub fn empty(owner: Option<Uuid>) -> Self {
        Self { owner, ..Self::default() }
    }

    pub fn stored(leaf: Leaf) -> Self {
        Self { owner: leaf.owner, state: Mutex::new(SlotState::of(Arc::new(leaf))), ..Self::default() }
    }

    pub fn leaf(&self) -> Option<Arc<Leaf>> {
        self.state.lock().leaf.clone()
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

fn just_distrusted() -> LeafError {
    LeafError::unavailable("its root has just been distrusted")
}
