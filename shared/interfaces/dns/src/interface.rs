//! The DNS interface of a node. It exists from the start of the process, so that the agent can resolve its servers before it has a catalog.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use lictor_base::{
    tasks::{Tasks, detached},
    ticks::next_tick,
};
use lictor_config::dns::Settings;
use lictor_net::resolve::{OwnDns, is_served_by};
use lictor_reads::Reads;
use lictor_registry::state::State;
use lictor_telemetry::metrics::recursors::FAILING;
use tokio::time::sleep;

use crate::{
    LoadedSettings, RecursorFault, Responder,
    answer::QueryContext,
    client::Client,
    handler::{Step, Wait, evaluate_query},
    setup::Setup,
};

/// The time between two rounds of probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two checks of the followed files.
const FILE_INTERVAL: Duration = Duration::from_secs(2);
/// A changed file is read if it then stays the same for this time, so that it is complete.
const FILE_SETTLING: Duration = Duration::from_millis(100);

/// The settings, the local names and the recursors of a node.
pub struct DnsInterface {
    pub(crate) setup: ArcSwap<Setup>,
    pub(crate) tasks: Tasks,
    listeners: ArcSwap<Vec<SocketAddr>>,
    responder: OnceLock<Weak<Responder>>,
    flush_count: AtomicU64,
}

impl DnsInterface {
    /// `listeners` are the addresses at which it will serve plain DNS.
    pub fn start(settings: LoadedSettings, listeners: Vec<SocketAddr>, tasks: &Tasks) -> Arc<Self> {
        let setup = ArcSwap::from_pointee(Setup::new(settings, None, &listeners, tasks));
        let interface = Arc::new(Self {
            setup,
            tasks: tasks.clone(),
            listeners: ArcSwap::from_pointee(listeners),
            responder: OnceLock::new(),
            flush_count: AtomicU64::new(0),
        });
        tasks.spawn_loop("DNS files", interface.clone().follow_files());
        tasks.spawn_loop("DNS probes", interface.clone().probe_recursors());
        interface
    }

    /// Adds the names of the catalog.
    pub fn with_catalog(self: &Arc<Self>, reads: Arc<Reads>) -> Arc<Responder> {
        let responder = Arc::new(Responder::new(self.clone(), reads, self.tasks.clone()));
        self.responder.get_or_init(|| Arc::downgrade(&responder));
        responder
    }

    /// A responder for the time before [`Self::with_catalog`], whose sockets are served until `tasks` stop.
    pub fn before_catalog(self: &Arc<Self>, reads: Arc<Reads>, tasks: &Tasks) -> Arc<Responder> {
        Arc::new(Responder::new(self.clone(), reads, tasks.clone()))
    }

    /// Answers further queries with these settings.
    pub fn apply(&self, settings: LoadedSettings) {
        self.setup.store(self.successor(&self.setup.load(), settings));
    }

    /// Replaces the addresses of [`Self::start`], so that none that has appeared since is used as a recursor.
    pub fn set_listeners(&self, listeners: Vec<SocketAddr>) {
        if **self.listeners.load() != listeners {
            self.listeners.store(Arc::new(listeners));
            self.apply(self.files());
        }
    }

    fn successor(&self, former: &Setup, settings: LoadedSettings) -> Arc<Setup> {
        Arc::new(Setup::new(settings, Some(former), &self.listeners.load(), &self.tasks))
    }

    /// The current settings, with the recursors of the file.
    pub fn settings(&self) -> Arc<Settings> {
        self.setup.load().settings.clone()
    }

    /// The files as they are served.
    pub fn files(&self) -> LoadedSettings {
        self.setup.load().loaded.clone()
    }

    /// The path of `recursors_file`, if it is missing or names no recursor.
    pub fn empty_recursors_file(&self) -> Option<PathBuf> {
        self.setup.load().empty_file.clone()
    }

    /// Forgets the responses of the recursors.
    pub fn flush(&self) {
        self.setup.load().recursors.flush();
        self.flush_count.fetch_add(1, Ordering::Release);
    }

    /// The number of flushes so far. The UDP threads discard their caches when it changes.
    pub(crate) fn flush_count(&self) -> u64 {
        self.flush_count.load(Ordering::Acquire)
    }

    /// The recursors that have failed their last probe in this way.
    pub fn recursors_with(&self, fault: RecursorFault) -> Vec<SocketAddr> {
        let faults = self.setup.load().recursors.faults();
        faults.into_iter().filter_map(|(address, found)| (found == fault).then_some(address)).collect()
    }

    async fn probe_recursors(self: Arc<Self>) {
        loop {
            next_tick(PROBE_INTERVAL).await;
            let recursors = self.setup.load().recursors.clone();
            recursors.probe_suspects().await;
            FAILING.set(recursors.faults().len());
        }
    }

    async fn follow_files(self: Arc<Self>) {
        let mut applied = None;
        loop {
            next_tick(FILE_INTERVAL).await;
            let setup = self.setup.load_full();
            if !setup.loaded.needs_refresh() {
                continue;
            }
            let stamps = setup.loaded.stamps_now();
            sleep(FILE_SETTLING).await;
            let former = setup.clone();
            let Ok(settings) = detached("dns-files", move || former.loaded.refreshed()).await else { continue };

            // An unreadable file is tried each time, and a new setup would empty the response caches.
            let is_unchanged = applied.as_ref() == Some(&stamps) && settings.problems().eq(setup.loaded.problems());
            if stamps.are_current() && !is_unchanged {
                // A reload in the meantime has read the files, too.
                let replaced = self.setup.compare_and_swap(&setup, self.successor(&setup, settings));
                applied = Arc::ptr_eq(&replaced, &setup).then_some(stamps);
            }
        }
    }

    /// Answers as with an empty view, so that the names of the catalog fail.
    fn answer_without_catalog(&self, packet: Vec<u8>, client: Client) -> BoxFuture<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            let setup = self.setup.load_full();
            let step = evaluate_query(
                &packet,
                client.transport,
                &State::default(),
                &setup.settings,
                &mut QueryContext::new(rand::rng(), None),
            )?;
            match setup.advance(step, client)? {
                Step::Reply(reply) => Some(reply.message),
                Step::Wait(Wait::Forward(forward)) => setup.forward(forward, client).await,
                Step::Wait(Wait::Follow(follow)) => {
                    follow.resolve(client, |packet, client| self.answer_without_catalog(packet, client)).await
                }
                Step::Wait(wait) => wait.fail(),
            }
        })
    }
}

impl OwnDns for DnsInterface {
    fn serves(&self, address: SocketAddr) -> bool {
        is_served_by(address, &self.listeners.load())
    }

    fn answer(&self, query: Vec<u8>) -> BoxFuture<'_, Option<Vec<u8>>> {
        match self.responder.get().and_then(Weak::upgrade) {
            Some(responder) => responder.resolve(&query, Client::AGENT),
            None => self.answer_without_catalog(query, Client::AGENT),
        }
    }
}
