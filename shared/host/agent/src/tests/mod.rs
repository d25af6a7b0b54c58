//! Tests the agent with an in-memory registry.

mod acknowledgement;
mod check_tags;
mod journaling;
mod kinds;
mod lag;
mod maintenance;
mod mesh;
mod real_targets;
mod registration;
mod restart;
mod results;
mod servers;
mod sidecar;
mod takeover;
mod thresholds;
mod without_servers;

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use lictor_acl::{Authority, Credential};
use lictor_backend::{BackendError, Request, Response};
use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, Deregistration, Outcome, Registration, Written},
    model::Index,
    state::{State, StateWithKeys, Topic},
    view::{self, Contact, Writer},
};
use serde_json::json;

use super::*;

/// Servers that apply every command immediately, or have no leader.
struct Registry {
    writer: Mutex<Writer>,
    reader: Reader,
    /// The servers' state while the view lags.
    ahead: Mutex<Option<StateWithKeys>>,
    leads: AtomicBool,
    /// Writes fail although there is a leader.
    stuck: AtomicBool,
    /// Writes take five seconds.
    is_slow: AtomicBool,
    /// The next write is committed, but the servers return to older disks before the view has it.
    loses_next_write: AtomicBool,
    /// Writes with another token are denied.
    required_token: Mutex<Option<Credential>>,
}

impl Registry {
    fn new() -> Arc<Self> {
        let (writer, reader) = view::new();
        Arc::new(Self {
            writer: Mutex::new(writer),
            reader,
            ahead: Mutex::default(),
            leads: AtomicBool::new(true),
            stuck: AtomicBool::new(false),
            is_slow: AtomicBool::new(false),
            loses_next_write: AtomicBool::new(false),
            required_token: Mutex::default(),
        })
    }

    fn apply(&self, command: &Command) -> Written {
        let mut writer = self.writer.lock();
        let mut state = self.servers_state();
        let index = Index(state.index().0 + 1);
        let applied = state.apply(index, Time(index.0), command);
        match &mut *self.ahead.lock() {
            Some(ahead) => *ahead = state,
            None => writer.publish(state, &applied.touched),
        }
        Written { index, outcome: applied.outcome }
    }

    fn index(&self) -> Index {
        self.servers_state().index()
    }

    fn servers_state(&self) -> StateWithKeys {
        self.ahead.lock().clone().unwrap_or_else(|| StateWithKeys::clone(&self.reader.base_with_keys()))
    }

    /// The view gets no changes until [`Self::catch_up`].
    fn begin_lag(&self) {
        let state = self.servers_state();
        *self.ahead.lock() = Some(state);
    }

    fn catch_up(&self) {
        let state = self.ahead.lock().take().unwrap();
        self.writer.lock().replace(state);
    }

    /// Waits until the registry matches a condition, for ten seconds at most.
    async fn shows(&self, what: &str, is: impl Fn(&State) -> bool) {
        self.shows_within(Duration::from_secs(10), what, is).await;
    }

    /// Waits until the servers' state matches a condition.
    async fn base_shows(&self, what: &str, is: impl Fn(&State) -> bool) {
        self.shows(what, |_| is(&self.reader.base())).await;
    }

    async fn shows_within(&self, limit: Duration, what: &str, is: impl Fn(&State) -> bool) {
        let own = self.reader.wait_for(&Topic::Node(Key::new("here")));
        let seen = async {
            loop {
                let next = own.next();
                if is(&self.reader.load()) {
                    return;
                }
                next.await;
            }
        };
        let seen = tokio::time::timeout(limit, seen).await;
        let rows = |state: &State| {
            let services = state.node_services("here").map(|s| format!("{}:{}", s.id, s.port));
            let checks = state.node_checks("here").map(|c| format!("{} {} {}", c.id, c.status, c.output));
            services.chain(checks).collect::<Vec<_>>().join(", ")
        };
        let shown = rows(&self.reader.load());
        let base = rows(&self.reader.base());
        assert!(seen.is_ok(), "{what}: shown {shown}; the servers have {base}");
    }
}

#[async_trait]
impl Backend for Registry {
    async fn send(&self, request: Request, token: &Credential) -> Result<Response, BackendError> {
        match request {
            Request::Commit(_) if self.required_token.lock().as_ref().is_some_and(|required| required != token) => {
                Err(BackendError::Denied("Permission denied".into()))
            }
            Request::Commit(_) if self.loses_next_write.swap(false, Ordering::SeqCst) => {
                let index = Index(self.index().0 + 1000);
                Ok(Response::Written(Written { index, outcome: Outcome::Done }))
            }
            Request::Commit(command) => {
                tokio::task::yield_now().await;
                if self.is_slow.load(Ordering::SeqCst) {
                    tokio::time::sleep(Duration::from_secs(5)).await;
                }
                let takes = self.leads.load(Ordering::SeqCst) && !self.stuck.load(Ordering::SeqCst);
                if takes { Ok(Response::Written(self.apply(&command))) } else { Err(BackendError::NoLeader) }
            }
            Request::Barrier if self.leads.load(Ordering::SeqCst) => Ok(Response::Index(self.index())),
            _ => Err(BackendError::NoLeader),
        }
    }

    fn contact(&self) -> Contact {
        Contact::new(self.leads.load(Ordering::SeqCst), Duration::ZERO)
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

fn settings(is_server: bool) -> AgentSettings {
    AgentSettings {
        node: Node { name: "here".into(), address: "127.0.0.1".into(), ..Node::default() },
        datacenter: "dc1".into(),
        is_server,
        check_update_interval: Duration::from_secs(300),
        script_checks: ScriptChecks::Off,
        sync_interval: Duration::from_secs(60),
        without_servers: OfflineRegistrations::Queue,
        sidecar_ports: crate::sidecar::SIDECAR_PORTS,
        proxy_for: Vec::new(),
    }
}

fn idle(registry: &Arc<Registry>, is_server: bool) -> Agent {
    Agent::new(settings(is_server), registry.reader.clone(), registry.clone(), open_to_all(registry))
}

async fn started(registry: &Arc<Registry>) -> (Agent, Tasks) {
    let agent = idle(registry, false);
    let tasks = Tasks::new();
    agent.start(&tasks);
    agent.adopted().await;
    (agent, tasks)
}

fn service(body: &serde_json::Value) -> ServiceDefinition {
    ServiceDefinition::from_json(body).unwrap()
}

/// An authority that allows everything.
fn open_to_all(registry: &Registry) -> Arc<Authority> {
    Arc::new(Authority::open(registry.reader.clone()))
}

fn check(body: &serde_json::Value) -> CheckRegistration {
    CheckRegistration::from_json(body).unwrap()
}

fn status(state: &State, id: &str) -> Option<Status> {
    state.node_check("here", id).map(|check| check.status)
}

fn foreign(service: Option<Service>, checks: Vec<Check>) -> Command {
    let node = Node { name: "here".into(), ..Node::default() };
    Command::Register(Box::new(Registration { node, skip_node_update: true, service, checks }))
}
