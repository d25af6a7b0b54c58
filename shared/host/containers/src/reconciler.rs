//! The loop that keeps the agent's services equal to the engine's containers.
//!
//! It subscribes to events, then lists the containers, so that no change falls between the two. An event only selects
//! the container to inspect, except that the end of a container removes its services immediately. Every minute it
//! inspects all containers, because engines drop events for slow readers.
//!
//! Unknown is not empty: without a connection nothing is removed, and a container that cannot be inspected keeps its services.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use lictor_agent::{
    Agent, LOCAL_ROWS_MAX,
    docker_api::{EngineError, Socket},
};
use lictor_base::backoff::Backoff;
use lictor_config::Docker;
use lictor_doctor::{Notices, Symptom, SymptomKind};
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, sleep},
};

use crate::{
    container::Container,
    engine::{Engine, Event},
    services::{is_selected, services},
    tracked::TrackedContainer,
};

const RECONNECT_FIRST: Duration = Duration::from_millis(100);
const RECONNECT_MAX: Duration = Duration::from_secs(1);
/// The interval of further attempts for containers that could not be inspected or registered, or have just changed.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between two inspections of all containers.
const LIST_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum number of concurrent inspections. One waits while the engine works on its container.
const CONCURRENT_INSPECTIONS_MAX: usize = 32;

/// Follows the engine, and connects again after each failure. Never returns.
pub async fn run(agent: &Agent, settings: &Docker, notices: &Notices) {
    let mut reconciler = Reconciler {
        agent,
        settings,
        notices,
        containers: BTreeMap::new(),
        is_failing: false,
        has_explained_swarm: false,
    };
    let mut backoff = Backoff::new(RECONNECT_FIRST, RECONNECT_MAX);
    loop {
        let began = Instant::now();
        let Err(error) = reconciler.follow().await;
        if !std::mem::replace(&mut reconciler.is_failing, true) {
            tracing::warn!(%error, "cannot follow the container engine; keeping its services and retrying");
        }

        let remedy = "Start the engine, and let the agent's user use its socket";
        let symptom = Symptom::error(SymptomKind::Containers, "Agents cannot follow their container engine", remedy);
        notices.set(SymptomKind::Containers, Some(symptom.with(error.to_string())));

        if began.elapsed() > RECONNECT_MAX {
            backoff.reset();
        }
        sleep(backoff.pause()).await;
    }
}

struct Reconciler<'a> {
    agent: &'a Agent,
    settings: &'a Docker,
    notices: &'a Notices,
    /// The containers that may be running, by ID.
    containers: BTreeMap<String, TrackedContainer>,
    /// Whether a failure was logged since the last connection.
    is_failing: bool,
    has_explained_swarm: bool,
}

type InspectionResult = Result<Option<Container>, EngineError>;

/// The inspections of one connection. A container has one at a time, so that results arrive in order.
#[derive(Default)]
struct Inspections {
    waiting: BTreeSet<String>,
    /// By container; `false` if the inspection was cancelled, so that its result is dropped.
    running: BTreeMap<String, bool>,
    results: JoinSet<(String, InspectionResult)>,
}

impl Inspections {
    fn start(&mut self, engine: &Engine) {
        let ready = self.waiting.iter().filter(|id| !self.running.contains_key(*id));
        let ready: Vec<String> = ready.take(CONCURRENT_INSPECTIONS_MAX - self.running.len()).cloned().collect();
        for id in ready {
            self.waiting.remove(&id);
            self.running.insert(id.clone(), true);
            let engine = engine.clone();
            self.results.spawn(async move {
                let inspected = engine.inspect(&id).await;
                (id, inspected)
            });
        }
    }

    /// Discards the inspections of a container that has ended: a running inspection may still find it alive.
    fn cancel(&mut self, id: &str) {
        self.waiting.remove(id);
        if let Some(is_current) = self.running.get_mut(id) {
            *is_current = false;
        }
    }
}

impl Reconciler<'_> {
    async fn follow(&mut self) -> Result<!, EngineError> {
        let engine = Engine { socket: Socket::select(self.settings.socket.clone())?.into() };
        let mut events = engine.events().await?;
        let mut inspections = Inspections::default();
        self.list(&engine, &mut inspections).await?;
        tracing::info!(socket = %engine.socket, "following the container engine");
        self.is_failing = false;

        let [mut retries, mut lists] = [RETRY_INTERVAL, LIST_INTERVAL].map(|period| {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks.reset();
            ticks
        });

        self.update_agent();
        loop {
            inspections.start(&engine);
            let has_changed = tokio::select! {
                event = events.next() => self.handle(event?, &mut inspections)?,
                Some(done) = inspections.results.join_next() => {
                    let (id, inspected) = done.map_err(EngineError::failed)?;
                    inspections.running.remove(&id) == Some(true) && self.record(&id, inspected)
                }
                now = retries.tick() => {
                    let due = self.containers.iter_mut().filter_map(|(id, tracked)| tracked.tick(now).then_some(id));
                    inspections.waiting.extend(due.cloned());
                    // An ID may have become free, or a client may have deregistered a service.
                    true
                }
                _ = lists.tick() => self.list(&engine, &mut inspections).await.map(|()| true)?,
            };
            if has_changed {
                self.update_agent();
            }
        }
    }

    /// Replaces the tracked containers by the running ones, and inspects each.
    async fn list(&mut self, engine: &Engine, inspections: &mut Inspections) -> Result<(), EngineError> {
        let listed = engine.list().await?.into_iter().filter(|listed| is_selected(&listed.labels, self.settings));
        let running: BTreeSet<String> = listed.map(|listed| listed.id).collect();
        self.containers.retain(|id, _| running.contains(id));
        running.into_iter().try_for_each(|id| self.track(id, inspections).map(drop))
    }

    fn track(&mut self, id: String, inspections: &mut Inspections) -> Result<&mut TrackedContainer, EngineError> {
        if self.containers.len() >= LOCAL_ROWS_MAX && !self.containers.contains_key(&id) {
            return Err(EngineError::Failed(format!("the engine reports more than {LOCAL_ROWS_MAX} containers")));
        }
        inspections.waiting.insert(id.clone());
        Ok(self.containers.entry(id).or_default())
    }

    /// Returns whether the event has changed any services.
    fn handle(&mut self, event: Event, inspections: &mut Inspections) -> Result<bool, EngineError> {
        let (Event::Started(id, _) | Event::Changed(id) | Event::Signalled(id, _) | Event::Exited(id)) = &event;
        let dependants = self.containers.iter().filter(|(_, tracked)| tracked.network_of.as_ref() == Some(id));
        inspections.waiting.extend(dependants.map(|(id, _)| id.clone()));

        match event {
            Event::Started(id, labels) if is_selected(&labels, self.settings) => {
                self.track(id, inspections)?.on_start()
            }
            Event::Changed(id) if self.containers.contains_key(&id) => self.track(id, inspections)?.on_change(),
            Event::Started(..) | Event::Changed(_) => {}
            Event::Signalled(id, signal) => {
                return Ok(self
                    .containers
                    .get_mut(&id)
                    .is_some_and(|tracked| tracked.on_signal(signal, Instant::now())));
            }
            Event::Exited(id) => {
                inspections.cancel(&id);
                return Ok(self.containers.remove(&id).is_some());
            }
        }
        Ok(false)
    }

    /// Returns whether the result changes the container's services.
    fn record(&mut self, id: &str, inspected: InspectionResult) -> bool {
        let Some(tracked) = self.containers.get_mut(id) else { return false };
        let was_unreadable = std::mem::replace(&mut tracked.is_unreadable, inspected.is_err());
        tracked.problem = None;

        let found = match inspected {
            // The attributes of its event include its name and its image, which are no labels.
            Ok(Some(container)) if !is_selected(&container.config.labels, self.settings) => Vec::new(),
            Ok(Some(container)) => {
                let declared = services(&container, self.agent.node(), self.settings);
                if let Some(service) =
                    container.swarm_service().filter(|_| declared.is_empty() && !self.has_explained_swarm)
                {
                    tracing::info!(service, "task of Swarm declares no service; only labels of containers count");
                    self.has_explained_swarm = true;
                }
                tracked.record_inspection(&container, declared)
            }
            // It stays tracked: the event of its next start may have arrived already.
            Ok(None) => Vec::new(),
            Err(error) => {
                if !was_unreadable {
                    tracing::warn!(container = id, %error, "cannot inspect container; keeping its services and retrying");
                }
                tracked.problem = Some(format!("{id:.12}: {error}"));
                return false;
            }
        };
        tracked.services.replace(found) != tracked.services
    }

    /// Gives the agent the services of all containers.
    fn update_agent(&mut self) {
        let wanted: Vec<_> = self.containers.values().flat_map(|tracked| tracked.services.iter().flatten()).collect();
        let unknown = self.containers.iter().filter(|(_, tracked)| tracked.services.is_none());
        let refused = self.agent.load_containers(&wanted, &unknown.map(|(id, _)| id.as_str()).collect());
        let refused: Vec<_> = refused.into_iter().map(|(service, error)| (service.container.clone(), error)).collect();

        let mut problems: BTreeMap<String, String> =
            self.containers.iter().filter_map(|(id, tracked)| Some((id.clone(), tracked.problem.clone()?))).collect();
        for (id, error) in refused {
            if let Some(tracked) = self.containers.get_mut(id.as_str()) {
                tracked.warn_once(&error.to_string());
                problems.entry(id.into()).or_insert_with(|| format!("{}: {error}", tracked.name));
            }
        }
        self.report_problems(problems);
    }

    /// Gives the doctor the number of containers with a problem, and the first problem. The keys are their IDs.
    fn report_problems(&self, mut problems: BTreeMap<String, String>) {
        let symptom = Symptom::error(
            SymptomKind::Containers,
            "Containers are not registered",
            "Correct their labels, or docker.token. The agent's log names each of them",
        );
        let more = if problems.len() > 1 { format!("{} containers, such as ", problems.len()) } else { String::new() };
        self.notices.set(SymptomKind::Containers, problems.pop_first().map(|(_, first)| symptom.with(more + &first)));
    }
}
