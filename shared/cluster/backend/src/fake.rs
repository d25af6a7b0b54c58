//! A backend for tests: one server without Raft, whose log is a counter. The tests can simulate the loss of the leader.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, clippy::must_use_candidate, reason = "for tests only")]

use std::{
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use lictor_acl::{Authority, Credential};
use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, SessionCommand, Written},
    model::Index,
    state::StateWithKeys,
    view::{self, Contact, Reader, Writer},
};
use uuid::Uuid;

use crate::{
    Archive, Backend, BackendError, ByteStream, Fetch, Fetched, LocalInterface, Request, Response, Restored,
    ServerReport, ServersReport,
};

/// The index of the first write. It differs from 1, the index of an empty table.
const FIRST_INDEX: u64 = 10;
/// The size in bytes of the first part of a fetched body; the rest is streamed.
const BEGINNING_BYTES: usize = 64;

/// Applies commands directly to a view.
pub struct Fake {
    reader: Reader,
    /// The server that answers fetches.
    server: LocalInterface,
    /// A server of another datacenter.
    remote: LocalInterface,
    fetches: Mutex<Vec<Fetch>>,
    /// Whether the connection to other datacenters is interrupted.
    is_cut: AtomicBool,
    inner: Mutex<Inner>,
    authority: OnceLock<Arc<Authority>>,
    /// The last restored archive.
    restored: Mutex<Bytes>,
}

struct Inner {
    writer: Writer,
    next: u64,
    contact: Contact,
    barriers: usize,
    /// Committed commands that the view gets at the next barrier.
    delayed: Vec<Command>,
}

impl Fake {
    /// Creates a backend with an empty registry, which is its own leader.
    pub fn new() -> Arc<Self> {
        let (writer, reader) = view::new();
        let contact = Contact::new(true, Duration::ZERO);
        let inner = Inner { writer, next: FIRST_INDEX, contact, barriers: 0, delayed: Vec::new() };
        Arc::new(Self {
            reader,
            server: LocalInterface::default(),
            remote: LocalInterface::default(),
            fetches: Mutex::default(),
            is_cut: AtomicBool::new(false),
            inner: Mutex::new(inner),
            authority: OnceLock::new(),
            restored: Mutex::default(),
        })
    }

    /// A reader of the backend's view.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Authorizes requests. Everything is allowed until [`Fake::set_authority`] is called.
    pub fn authority(&self) -> Arc<Authority> {
        self.authority.get().cloned().unwrap_or_else(|| Arc::new(Authority::open(self.reader())))
    }

    /// Sets the authority. Can be called once.
    pub fn set_authority(&self, authority: Arc<Authority>) {
        assert!(self.authority.set(authority).is_ok());
    }

    /// The server that answers fetches; unavailable until it is opened.
    pub fn server(&self) -> &LocalInterface {
        &self.server
    }

    /// The server of another datacenter, which is reached through a local server; unavailable until it is opened.
    pub fn remote(&self) -> &LocalInterface {
        &self.remote
    }

    /// Interrupts or restores the connection to other datacenters.
    pub fn cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Relaxed);
    }

    /// The received requests.
    pub fn fetches(&self) -> Vec<Fetch> {
        self.fetches.lock().unwrap().clone()
    }

    /// The last restored archive.
    pub fn restored(&self) -> Bytes {
        self.restored.lock().unwrap().clone()
    }

    /// Applies a command even if there is no leader.
    pub fn apply(&self, command: &Command) -> Written {
        let mut inner = self.inner.lock().unwrap();
        let mut state = StateWithKeys::clone(&inner.writer.state());
        let index = Index(inner.next);
        inner.next += 1;
        let applied = state.apply(index, Time(index.0 * 1000), command);
        inner.writer.publish(state, &applied.touched);
        Written { index, outcome: applied.outcome }
    }

    /// Simulates a view that lags: it gets this command when a read waits for it.
    pub fn apply_at_barrier(&self, command: Command) {
        self.inner.lock().unwrap().delayed.push(command);
    }

    /// Simulates a view of this age that has a leader.
    pub fn lag(&self, age: Duration) {
        self.inner.lock().unwrap().contact = Contact::new(true, age);
    }

    /// Simulates the loss of the leader; `last` is the time since the last contact.
    pub fn lose_leader(&self, last: Duration) {
        self.inner.lock().unwrap().contact = Contact::new(false, last);
    }

    /// The number of requested barriers.
    pub fn barriers(&self) -> usize {
        self.inner.lock().unwrap().barriers
    }

    fn write(&self, command: &Command, by: &Credential) -> Result<Written, BackendError> {
        if !self.contact().known_leader {
            return Err(BackendError::NoLeader);
        }
        self.authority().authorize(by, command).now_or_never().expect("it has no source of tokens")?;
        let mut command = command.clone();
        command.set_token(self.authority().accessor(by));
        Ok(self.apply(&command))
    }

    fn barrier(&self) -> Result<Index, BackendError> {
        self.inner.lock().unwrap().barriers += 1;
        let delayed = std::mem::take(&mut self.inner.lock().unwrap().delayed);
        delayed.iter().for_each(|command| _ = self.apply(command));
        if self.contact().known_leader { Ok(self.reader.load().index()) } else { Err(BackendError::NoLeader) }
    }

    fn servers(&self) -> Result<ServersReport, BackendError> {
        let server = ServerReport {
            name: "node-a".into(),
            node_id: Uuid::from_u128(1),
            address: "127.0.0.1:8300".into(),
            voter: true,
            leader: true,
            last_contact: Some(Duration::ZERO),
            last_term: 2,
            last_index: self.reader.load().index(),
            stable_since: Time(1_700_000_000_000),
            support: None,
        };
        let last_index = server.last_index;
        if self.contact().known_leader {
            Ok(ServersReport { servers: vec![server], last_index, ..ServersReport::default() })
        } else {
            Err(BackendError::NoLeader)
        }
    }

    async fn fetch(&self, fetch: Fetch) -> Result<Fetched, BackendError> {
        self.fetches.lock().unwrap().push(fetch.clone());
        if self.is_cut.load(Relaxed) && !fetch.datacenter.is_empty() {
            let datacenter = fetch.datacenter;
            let reason = "it is cut off".into();
            return Err(BackendError::DatacenterUnavailable { datacenter, reason });
        }
        let remote = Fetch { crossed: true, ..fetch.clone() };
        let mut fetched = match self.remote.answer(remote).await.filter(|_| !fetch.datacenter.is_empty()) {
            Some(fetched) => fetched,
            None if fetch.datacenter.is_empty() => self.server.answer(fetch).await.ok_or(BackendError::NoServers)?,
            None => self.server.answer(fetch).await.ok_or(BackendError::NoPath)?,
        };
        if fetched.body.len() > BEGINNING_BYTES {
            let rest = fetched.body.split_off(BEGINNING_BYTES);
            fetched.rest_bytes = rest.len() as u64;
            fetched.rest = Some(ByteStream::new(stream::iter([Ok(rest)])));
        }
        Ok(fetched)
    }

    fn save_archive(&self) -> Archive {
        let pieces = ["the ", "snapshot"].map(|piece| Ok(Bytes::from_static(piece.as_bytes())));
        let index = self.reader.load().index();
        let contact = self.contact();
        Archive { index, contact, warnings: Vec::new(), pieces: ByteStream::new(stream::iter(pieces)) }
    }

    async fn restore_archive(&self, mut pieces: ByteStream) -> Result<Restored, BackendError> {
        let mut whole = Vec::new();
        while let Some(piece) = pieces.next().await {
            whole.extend_from_slice(&piece?);
        }
        *self.restored.lock().unwrap() = whole.into();
        Ok(Restored { index: self.reader.load().index(), ..Restored::default() })
    }

    fn renew(&self, session: Uuid, by: &Credential) -> Result<bool, BackendError> {
        self.authority()
            .authorize(by, &Command::Session(SessionCommand::Destroy(session)))
            .now_or_never()
            .expect("it has no source of tokens")?;
        if !self.contact().known_leader {
            return Err(BackendError::NoLeader);
        }
        Ok(self.reader.load().session(session).is_some())
    }
}

#[async_trait]
impl Backend for Fake {
    async fn send(&self, request: Request, by: &Credential) -> Result<Response, BackendError> {
        match request {
            Request::Write(command) | Request::Commit(command) => self.write(&command, by).map(Response::Written),
            Request::Barrier => self.barrier().map(Response::Index),
            Request::Servers { .. } => self.servers().map(Response::Servers),
            Request::Fetch(fetch) => self.fetch(fetch).await.map(Response::Fetched),
            Request::Renew(session) => self.renew(session, by).map(Response::Renewed),
            Request::SaveArchive(_) => Ok(Response::Archive(self.save_archive())),
            Request::RestoreArchive { pieces, .. } => self.restore_archive(pieces).await.map(Response::Restored),
            _ => Err(BackendError::NoServers),
        }
    }

    fn contact(&self) -> Contact {
        self.inner.lock().unwrap().contact
    }

    fn leader(&self) -> Option<String> {
        self.contact().known_leader.then(|| "127.0.0.1:8300".to_string())
    }

    fn peers(&self) -> Vec<String> {
        vec!["127.0.0.1:8300".to_string()]
    }
}
