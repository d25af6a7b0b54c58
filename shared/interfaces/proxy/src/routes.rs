//! A *route* is a name that clients call. Its *plan* has the instances at one moment.
//!
//! A request never uses a plan that the view has outdated: by a change of the service, of a prepared query or of a
//! permission. Everything else, such as another datacenter, is looked up again each second while the route is used.
//! Requests do not wait for that, and the last instances stay while the servers do not answer, up to `discovery_max_stale`.

use std::{
    collections::HashMap,
    hash::BuildHasher,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use lictor_acl::AuthenticatedCaller;
use lictor_backend::BackendError;
use lictor_reads::{Unresolved, ViewFault, destination::Destination};
use lictor_registry::{
    model::{Index, Key},
    state::{State, Topic},
};
use lictor_telemetry::metrics::proxy::ServiceMetrics;
use parking_lot::RwLock;
use smol_str::{SmolStr, StrExt};
use tokio::{
    sync::{Mutex, OnceCell, OwnedMutexGuard},
    task::JoinHandle,
    time::{Instant, timeout},
};

use crate::{
    Shared,
    balancer::{Balancer, RetryBudget, Turns},
    failure::Failure,
    headers::Pseudonym,
    why,
};

/// Further names are resolved for each request.
const MAX_ROUTES: usize = 8192;
const REFRESH_AFTER: Duration = Duration::from_secs(1);
/// A request waits for the refresh of a plan of this age.
const EXPIRES_AFTER: Duration = Duration::from_secs(5);
/// How often a plan from the view is made again without requests. That counts as a use of its copy.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(30);
const RESOLVE_LIMIT: Duration = Duration::from_secs(3);
/// How long an unused route with instances is kept.
const RETENTION: Duration = Duration::from_hours(1);

/// The routes by the host name that clients use.
#[derive(Default)]
pub(crate) struct Routes {
    by_host: RwLock<HashMap<SmolStr, Arc<Route>>>,
    generation: AtomicU64,
}

impl Routes {
    pub fn get(&self, shared: &Shared, host: &str) -> Result<Arc<Route>, Failure> {
        let host = host.trim_end_matches('.').to_ascii_lowercase_smolstr();
        if let Some(route) = self.by_host.read().get(&host) {
            return Ok(route.clone());
        }

        let name = shared.node.resolver.dns_name(&host).ok_or_else(|| Failure::NoService(host.clone()))?;
        let mut routes = self.by_host.write();
        // The hasher is random for each process.
        let pseudonym = Pseudonym::new(routes.hasher().hash_one(&name));
        let route = Arc::new(Route::new(name, pseudonym));
        Ok(if routes.len() < MAX_ROUTES { routes.entry(host).or_insert(route).clone() } else { route })
    }

    pub fn clear(&self) {
        self.by_host.write().clear();
        self.generation.fetch_add(1, SeqCst);
    }

    /// Changes when earlier routes must no longer be used.
    pub fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    /// Drops the unused routes, except those whose instances may be called again.
    pub fn sweep(&self, view: &State) {
        let is_useful =
            |plan: &Arc<Plan>| !plan.balancer.is_empty() && plan.made.elapsed() < RETENTION && !plan.has_ended(view);
        self.by_host
            .write()
            .retain(|_, route| Arc::strong_count(route) > 1 || route.plan.load().as_ref().is_some_and(is_useful));
    }
}

pub(crate) struct Route {
    /// The DNS name.
    pub name: String,
    /// It differs between routes, because a service may pass `Via` on to another one.
    pub pseudonym: Pseudonym,
    pub turns: Turns,
    pub budget: RetryBudget,
    plan: ArcSwapOption<Plan>,
    refreshing: Arc<Mutex<()>>,
}

impl Route {
    pub fn new(name: String, pseudonym: Pseudonym) -> Self {
        Self {
            name,
            pseudonym,
            turns: Turns::default(),
            budget: RetryBudget::default(),
            plan: ArcSwapOption::default(),
            refreshing: Arc::default(),
        }
    }

    pub async fn plan(self: &Arc<Self>, shared: &Arc<Shared>) -> Arc<Plan> {
        self.plan_at(shared, Instant::now()).await
    }

    pub async fn plan_at(self: &Arc<Self>, shared: &Arc<Shared>, now: Instant) -> Arc<Plan> {
        if let Some(plan) = self.valid_plan(shared, now) {
            if now - plan.made >= REFRESH_AFTER
                && let Ok(turn) = self.refreshing.clone().try_lock_owned()
            {
                self.refresh(shared, turn);
            }
            return plan;
        }

        let turn = self.refreshing.clone().lock_owned().await;
        // A refresh that began after this request is current enough, even if the view has changed again.
        let recent = self.plan.load_full().filter(|plan| plan.begun >= now);
        if let Some(plan) = recent.or_else(|| self.valid_plan(shared, now)) {
            return plan;
        }
        // The task ends early only when the node stops.
        let stopped = |_| Arc::new(Plan::new(shared, Err(ViewFault::Unfilled.into()), &Basis::default(), now));
        self.refresh(shared, turn).await.unwrap_or_else(stopped)
    }

    /// Keeps the plan current without requests. Returns the last one immediately.
    pub fn follow(self: &Arc<Self>, shared: &Arc<Shared>) -> Option<Arc<Plan>> {
        let plan = self.plan.load_full();
        let is_current = plan.as_ref().is_some_and(|plan| {
            let is_from_view = plan.destination.running.is_some() && plan.destination.confirmed.is_none();
            let max_age = if is_from_view { FOLLOW_INTERVAL } else { REFRESH_AFTER };
            plan.made.elapsed() < max_age && plan.matches_view(shared)
        });
        if !is_current && let Ok(turn) = self.refreshing.clone().try_lock_owned() {
            self.refresh(shared, turn);
        }
        plan
    }

    fn valid_plan(&self, shared: &Shared, now: Instant) -> Option<Arc<Plan>> {
        self.plan.load_full().filter(|plan| now - plan.made < EXPIRES_AFTER && plan.matches_view(shared))
    }

    fn refresh(self: &Arc<Self>, shared: &Arc<Shared>, turn: OwnedMutexGuard<()>) -> JoinHandle<Arc<Plan>> {
        let route = self.clone();
        let threads = &shared.node_threads;
        let shared = shared.clone();
        threads.spawn(async move {
            // Read first, so that a change during the resolution outdates the plan.
            let begun = Instant::now();
            let basis = Basis { state: shared.node.reads.reader.load_full(), caller: caller_of(&shared) };

            let plan = Arc::new(Plan::new(&shared, route.resolve(&shared).await, &basis, begun));
            route.plan.store(Some(plan.clone()));
            drop(turn);
            plan
        })
    }

    async fn resolve(&self, shared: &Shared) -> Result<Destination, Unresolved> {
        let token = shared.settings.load().token.clone();
        let resolved = timeout(RESOLVE_LIMIT, shared.node.resolver.resolve(&self.name, &token)).await;
        let resolved = resolved.unwrap_or(Err(BackendError::NoServers.into()));
        let max_stale = shared.node.reads.settings.max_stale;
        let may_stay = |last: &Destination| last.confirmed.is_some_and(|own| !own.in_outage().is_too_old(max_stale));
        match (resolved, self.plan.load_full()) {
            (Err(error), Some(last)) if error.is_outage() && may_stay(&last.destination) => {
                Ok(last.destination.clone())
            }
            (resolved, _) => resolved,
        }
    }
}

/// What a plan is made from.
#[derive(Default)]
struct Basis {
    state: Arc<State>,
    caller: Option<Arc<AuthenticatedCaller>>,
}

/// The proxy's token, or else that of DNS, if this node knows it.
fn caller_of(shared: &Shared) -> Option<Arc<AuthenticatedCaller>> {
    let authority = &shared.node.reads.authority;
    authority.identify_locally(&shared.settings.load().token.or(&authority.dns_credential()))
}

/// The indexes of the rows that a plan depends on in the view.
fn indexes(state: &State, service: Option<&Key>) -> [Index; 2] {
    let service =
        service.map_or(state.index().min(Index(1)), |service| state.index_of(&Topic::Service(service.clone())));
    [service, state.index_of(&Topic::Queries)]
}

pub(crate) struct Plan {
    pub destination: Destination,
    /// The service, if it is of this datacenter.
    pub local_service: Option<Key>,
    pub balancer: Balancer,
    pub metrics: Arc<ServiceMetrics>,
    /// Why instances are missing.
    reasons: OnceCell<String>,
    /// The view at `begun`. While it is the current one, no index needs a lookup.
    state: Weak<State>,
    indexes: [Index; 2],
    access_index: Index,
    /// `None` if the plan may depend on other tokens, as that of a prepared query.
    caller: Option<Arc<AuthenticatedCaller>>,
    begun: Instant,
    made: Instant,
}

impl Plan {
    fn new(shared: &Shared, resolved: Result<Destination, Unresolved>, basis: &Basis, begun: Instant) -> Self {
        let state = &basis.state;
        let reasons = OnceCell::new_with(resolved.as_ref().err().map(|error| match error {
            Unresolved::Denied(denial) => {
                format!("\nthe proxy's token is not accepted: {denial} (see service_proxy.token)")
            }
            Unresolved::Unknown(reason) => format!("\n{reason}"),
        }));
        let destination = resolved.unwrap_or_default();

        let service = Key::new(&destination.service);
        let label = match &destination.datacenter {
            Some(datacenter) => format!("{service}@{datacenter}"),
            None => service.to_string(),
        };
        let local_service = (destination.datacenter.is_none() && !destination.service.is_empty()).then_some(service);

        Self {
            balancer: Balancer::new(&destination, &shared.endpoints),
            metrics: ServiceMetrics::of(destination.exists.then_some(label)),
            reasons,
            state: Arc::downgrade(state),
            indexes: indexes(state, local_service.as_ref()),
            access_index: state.index_of(&Topic::Access),
            caller: basis.caller.clone().filter(|_| !destination.is_query && destination.confirmed.is_none()),
            local_service,
            destination,
            begun,
            made: Instant::now(),
        }
    }

    fn matches_view(&self, shared: &Shared) -> bool {
        let view = shared.node.reads.reader.load();
        if self.state.as_ptr() == Arc::as_ptr(&view) {
            return true;
        }
        // Each login changes the index, but no permission of this token.
        let has_same_caller =
            || self.caller.as_ref().zip(caller_of(shared)).is_some_and(|(own, now)| Arc::ptr_eq(own, &now));
        self.indexes == indexes(&view, self.local_service.as_ref())
            && (self.access_index == view.index_of(&Topic::Access) || has_same_caller())
    }

    /// Whether the instances were from the view, which has none of them any more.
    fn has_ended(&self, view: &State) -> bool {
        let is_gone = |service: &Key| view.service(service.as_str()).is_none();
        self.destination.confirmed.is_none() && self.local_service.as_ref().is_some_and(is_gone)
    }

    pub async fn require_instances(&self, shared: &Arc<Shared>, route: &Route) -> Result<(), Failure> {
        if !self.balancer.is_empty() {
            return Ok(());
        }
        Err(Failure::NoInstance { name: route.name.clone(), reasons: self.reasons(shared, route).await })
    }

    /// Why instances are left out. Each reason begins with a line feed.
    pub async fn reasons(&self, shared: &Arc<Shared>, route: &Route) -> String {
        let ask = || async {
            shared.node_threads.spawn(why::reasons(shared.clone(), route.name.clone())).await.unwrap_or_default()
        };
        self.reasons.get_or_init(ask).await.clone()
    }
}
