//! A leader, a follower and a sidecar in one process. The test decides what the follower has, and where the sidecar's requests go.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use lictor_acl::{Authority, Credential, OwnTokens, Settings};
use lictor_backend::{Backend, BackendError, Fetch, Fetched, Request, Response};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_reads::{Reads, Usage};
use lictor_registry::{
    command::{AccessCommand, Command, KeyCommand, KeyEntry, Named, Presence, RestoreCommand},
    level::{ClusterLevel, LevelRise},
    lineage::{Epoch, EpochCause, EpochId},
    model::{AccessToken, Index, Policy, Secret},
    state::{AccessRow, ChangedTopics, StateWithKeys},
    view::{self, Contact, Reader, Writer},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use uuid::Uuid;

use crate::RegistryService;

/// The scans of a process take turns. A paused clock would run on while a test waits for the scan of another one.
static ALONE: Mutex<()> = Mutex::new(());

/// Where the sidecar's requests go. A change breaks the open ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Leader,
    Follower,
    Nowhere,
}

/// What the sidecar has asked and received.
#[derive(Default)]
pub struct Traffic {
    pub requests: AtomicUsize,
    pub bytes: AtomicUsize,
}

struct Link {
    leader: Reader,
    /// The leader and the follower. Empty at a server.
    servers: Vec<Arc<Reads>>,
    route: watch::Receiver<Route>,
    traffic: Arc<Traffic>,
}

impl Link {
    async fn fetch(&self, fetch: Fetch) -> Result<Fetched, BackendError> {
        let mut route = self.route.clone();
        let server = match *route.borrow_and_update() {
            Route::Leader => &self.servers[0],
            Route::Follower => &self.servers[1],
            Route::Nowhere => return Err(BackendError::NoServers),
        };

        self.traffic.requests.fetch_add(1, SeqCst);
        let (status, body) = tokio::select! {
            biased;
            _ = route.changed() => return Err(BackendError::NoServers),
            answer = server.answer_key_changes(&fetch) => match answer {
                Ok(body) => (200, body),
                Err(error) => (error.status().as_u16(), error.to_string().into()),
            },
        };
        self.traffic.bytes.fetch_add(body.len(), SeqCst);
        Ok(Fetched { status, body, ..Fetched::default() })
    }
}

#[tonic::async_trait]
impl Backend for Link {
    async fn send(&self, request: Request, _: &Credential) -> Result<Response, BackendError> {
        match request {
            Request::Fetch(fetch) => self.fetch(fetch).await.map(Response::Fetched),
            Request::Barrier => Ok(Response::Index(self.leader.load().index())),
            _ => Err(BackendError::NoLeader),
        }
    }

    fn contact(&self) -> Contact {
        Contact::new(true, Duration::ZERO)
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

pub struct Datacenter {
    pub sidecar: RegistryService,
    pub at_leader: RegistryService,
    pub route: watch::Sender<Route>,
    pub traffic: Arc<Traffic>,
    /// Whether the sidecar's view gets no changes.
    pub holds_view: bool,
    leader: Writer,
    follower: Writer,
    view: Writer,
    /// What the follower lacks. `None` if it needs the whole state.
    unreplicated: Option<ChangedTopics>,
    lineages: u64,
    _alone: MutexGuard<'static, ()>,
}

impl Datacenter {
    pub fn new() -> Self {
        Self::with(&Settings::default())
    }

    /// With access control, which allows nothing.
    pub fn denying(key_list_policy: bool) -> Self {
        Self::with(&Settings { enabled: true, allows_by_default: false, key_list_policy, ..Settings::default() })
    }

    fn with(access: &Settings) -> Self {
        let [leader, follower, view] = [(); 3].map(|()| view::new().0);
        let route = watch::Sender::new(Route::Leader);
        let traffic = Arc::new(Traffic::default());
        let tasks = Tasks::new();
        let start = |reader: Reader, servers: Vec<Arc<Reads>>| {
            let settings =
                lictor_reads::Settings { is_server: servers.is_empty(), ..lictor_reads::Settings::new("n1", "dc1") };
            let link = Link { leader: leader.reader(), servers, route: route.subscribe(), traffic: traffic.clone() };
            let authority = Arc::new(Authority::new(access.clone(), OwnTokens::default(), reader.clone()));
            Reads::start(settings, reader.clone(), Arc::new(link), authority, None, Usage::new(true, reader), &tasks)
        };

        let servers = vec![start(leader.reader(), Vec::new()), start(follower.reader(), Vec::new())];
        let at_leader = RegistryService::new(&servers[0], usize::MAX, &tasks);
        let sidecar = RegistryService::new(&start(view.reader(), servers), usize::MAX, &tasks);
        let mut datacenter = Self {
            sidecar,
            at_leader,
            route,
            traffic,
            holds_view: false,
            leader,
            follower,
            view,
            unreplicated: None,
            lineages: 0,
            _alone: ALONE.lock(),
        };
        datacenter.begin_lineage(StateWithKeys::default());
        // From this level on, a large tree is deleted as a whole.
        datacenter.apply(&Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::SUPPORTED).into()));
        datacenter.replicate();
        datacenter
    }

    /// The leader's state.
    pub fn state(&self) -> Arc<StateWithKeys> {
        self.leader.state()
    }

    pub fn apply(&mut self, command: &Command) {
        let mut state = StateWithKeys::clone(&self.state());
        let index = Index(state.index().0 + 1);
        let applied = state.apply(index, Time(index.0), command);
        if applied.replaced {
            self.leader.replace(state);
            self.unreplicated = None;
        } else {
            self.leader.publish(state, &applied.touched);
            self.unreplicated.iter_mut().for_each(|topics| topics.extend(applied.touched.iter().cloned()));
        }
        self.update_view();
    }

    pub fn update_view(&mut self) {
        if !self.holds_view {
            self.view.replace(self.state().without_keys());
        }
    }

    /// Gives the follower the leader's state, with all changes as one batch.
    pub fn replicate(&mut self) {
        let state = StateWithKeys::clone(&self.state());
        match self.unreplicated.replace(ChangedTopics::default()) {
            Some(touched) => self.follower.publish(state, &touched),
            None => self.follower.replace(state),
        }
    }

    /// The leader forgets its log of keys, as in a restart.
    pub fn restart_leader(&mut self) {
        self.leader.replace(StateWithKeys::clone(&self.state()));
    }

    pub fn restore(&mut self, saved: &StateWithKeys) {
        let id = Uuid::from_u128(7);
        let records = saved.saved_records().collect();
        self.apply(&Command::Restore(RestoreCommand::Begin(id)));
        self.apply(&Command::Restore(RestoreCommand::Records { id, number: 0, records }));
        self.apply(&Command::Restore(RestoreCommand::Commit { id, parts: 1, saved: saved.index(), compared: None }));
    }

    /// All nodes continue from an earlier state, and use its next indexes again.
    pub fn begin_lineage(&mut self, mut state: StateWithKeys) {
        self.lineages += 1;
        let start = Index(state.index().0 + 1);
        state.begin_epoch(Epoch { id: EpochId::derive(&[self.lineages]), start, cause: EpochCause::Recovery });
        state.skip_to(start);

        self.view.replace_lineage(state.without_keys());
        self.follower.replace_lineage(state.clone());
        self.leader.replace_lineage(state);
        self.unreplicated = Some(ChangedTopics::default());
    }

    pub fn set(&mut self, key: &str, value: &str) {
        self.apply(&Command::Key(set(key, value)));
    }

    /// Creates a token with its own policy, and returns its secret.
    pub fn token(&mut self, number: u128, rules: &str) -> String {
        let id = Uuid::from_u128(1000 + number);
        self.put_policy(number, rules, Presence::Absent);
        let row = AccessRow::Token(Arc::new(AccessToken::new(id, Secret::new(id.to_string()))));
        let named = Named { policies: vec![format!("policy-{number}").into()], roles: Vec::new() };
        self.apply(&Command::Access(AccessCommand::Put { row, named, presence: Presence::Absent }));
        id.to_string()
    }

    pub fn put_policy(&mut self, number: u128, rules: &str, presence: Presence) {
        let name = format!("policy-{number}").into();
        let policy = Policy { id: Uuid::from_u128(2000 + number), name, rules: rules.into(), ..Policy::default() };
        let row = AccessRow::Policy(Arc::new(policy));
        self.apply(&Command::Access(AccessCommand::Put { row, named: Named::default(), presence }));
    }

    pub fn delete_token(&mut self, number: u128) {
        self.apply(&Command::Access(AccessCommand::Remove(vec![AccessRow::TokenGone(Uuid::from_u128(1000 + number))])));
    }
}

pub fn set(key: &str, value: &str) -> KeyCommand {
    KeyCommand::Set(KeyEntry { key: key.into(), value: value.to_owned().into(), flags: 0 })
}
