//! Tests the connections to other datacenters, with simulated servers and paused time.

use std::{collections::BTreeMap, sync::atomic::AtomicUsize, sync::atomic::Ordering::Relaxed};

use lictor_gossip::{Member, MemberStatus, tags};
use lictor_net::limits::Claimant;
use uuid::Uuid;

use super::*;

/// The behaviour of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServerBehavior {
    Answers,
    /// Responds after this time, and answers probes.
    Slow(Duration),
    /// Responds after 30 seconds, and to probes after two seconds.
    Busy,
    /// Never responds.
    Silent,
    Refuses,
    /// Refuses requests because of its older state, and answers probes.
    Behind,
    /// Receives the request, and then the connection breaks.
    Breaks,
}

#[derive(Clone, Default)]
struct World {
    manners: Arc<Mutex<BTreeMap<String, ServerBehavior>>>,
    asked: Arc<Mutex<Vec<(String, bool)>>>,
    looks: Arc<AtomicUsize>,
}

impl World {
    fn set(&self, server: u16, manner: ServerBehavior) {
        self.manners.lock().insert(format!("10.0.0.1:{server}"), manner);
    }

    fn manner(&self, server: &str) -> ServerBehavior {
        self.manners.lock()[server]
    }

    fn asked(&self) -> usize {
        self.asked.lock().len()
    }

    /// Creates connections to `dc2`, which has these servers.
    fn datacenters(&self, servers: &[(u16, ServerBehavior)]) -> Datacenters {
        let member = |port: &u16| Member {
            name: format!("{port}.dc2"),
            address: "10.0.0.1:8302".parse().unwrap(),
            tags: tags::own("dc2", Uuid::nil(), Some((*port, 8302))),
            status: MemberStatus::Alive,
            incarnation: 1,
        };
        servers.iter().for_each(|(server, manner)| self.set(*server, *manner));
        let members: Vec<Member> = servers.iter().map(|(server, _)| member(server)).collect();
        Datacenters::of(Directory::new(move || members.clone()), self.clone(), &Tasks::new())
    }
}

#[async_trait]
impl RemoteServers for World {
    async fn fetch(&self, server: &str, fetch: &Fetch) -> Result<Fetched, AskError> {
        self.asked.lock().push((server.to_owned(), fetch.crossed));
        match self.manner(server) {
            ServerBehavior::Answers => {}
            ServerBehavior::Slow(time) => sleep(time).await,
            ServerBehavior::Busy => sleep(Duration::from_secs(30)).await,
            ServerBehavior::Silent => std::future::pending().await,
            ServerBehavior::Refuses => return Err(AskError::Unsent("connection refused".into())),
            ServerBehavior::Behind => return Err(AskError::Behind),
            ServerBehavior::Breaks => return Err(AskError::Unknown("connection reset".into())),
        }
        Ok(Fetched { status: 200, body: server.to_owned().into(), ..Fetched::default() })
    }

    async fn is_reachable(&self, server: &str, _: &str) -> bool {
        self.looks.fetch_add(1, Relaxed);
        match self.manner(server) {
            ServerBehavior::Silent => std::future::pending().await,
            ServerBehavior::Busy => {
                sleep(Duration::from_secs(2)).await;
                true
            }
            manner => matches!(manner, ServerBehavior::Answers | ServerBehavior::Behind | ServerBehavior::Slow(_)),
        }
    }
}

fn read() -> Fetch {
    Fetch { datacenter: "dc2".into(), limit: Duration::from_secs(60), ..Fetch::default() }
}

async fn timed(datacenters: &Datacenters, fetch: Fetch) -> (Result<String, BackendError>, Duration) {
    let began = tokio::time::Instant::now();
    let body = |fetched: Fetched| String::from_utf8(fetched.body.to_vec()).unwrap();
    (datacenters.fetch(fetch).await.map(body), began.elapsed())
}

fn is_unavailable(result: &Result<String, BackendError>) -> bool {
    matches!(result, Err(BackendError::DatacenterUnavailable { .. }))
}

#[tokio::test(start_paused = true)]
async fn an_unknown_datacenter_has_no_path() {
    let datacenters = World::default().datacenters(&[(1, ServerBehavior::Answers)]);
    let fetch = Fetch { datacenter: "dc3".into(), ..read() };
    assert_eq!(timed(&datacenters, fetch).await.0, Err(BackendError::NoPath));
    assert!(datacenters.inner.connections().is_empty(), "what callers name takes no memory");
}

#[tokio::test(start_paused = true)]
async fn another_server_answers_if_one_fails() {
    use ServerBehavior::{Answers, Breaks, Refuses, Silent, Slow};
    for (other, limit_ms) in [(Refuses, 0), (Breaks, 0), (Silent, 1000)] {
        let world = World::default();
        let datacenters = world.datacenters(&[(1, Answers), (2, other)]);
        for _ in 0..10 {
            // Remove the preference for the server that answered last.
            *datacenters.inner.connection("dc2").preferred() = None;
            let (body, took) = timed(&datacenters, read()).await;
            assert_eq!(body.as_deref(), Ok("10.0.0.1:1"), "{other:?}");
            assert!(took <= Duration::from_millis(limit_ms), "{other:?} {took:?}");
        }
        assert!(world.asked.lock().iter().all(|(_, crossed)| *crossed));
    }
    let long = Duration::from_secs(30);
    let datacenters = World::default().datacenters(&[(1, Slow(long))]);
    assert_eq!(timed(&datacenters, read()).await, (Ok("10.0.0.1:1".into()), long), "one that lives is waited for");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_behind_does_not_open_the_breaker() {
    let world = World::default();
    let datacenters = world.datacenters(&[(1, ServerBehavior::Behind), (2, ServerBehavior::Refuses)]);
    for _ in 0..20 {
        assert!(is_unavailable(&timed(&datacenters, read()).await.0));
    }
    world.set(2, ServerBehavior::Answers);
    assert_eq!(timed(&datacenters, Fetch { once: true, ..read() }).await.0.as_deref(), Ok("10.0.0.1:2"));
}

#[tokio::test(start_paused = true)]
async fn at_most_once_request_is_retried_only_if_undelivered() {
    for (first, times) in [(ServerBehavior::Breaks, 1), (ServerBehavior::Silent, 1), (ServerBehavior::Refuses, 2)] {
        let world = World::default();
        let datacenters = world.datacenters(&[(1, first), (2, ServerBehavior::Answers)]);
        *datacenters.inner.connection("dc2").preferred() = Some("10.0.0.1:1".into());
        let (result, _) = timed(&datacenters, Fetch { once: true, ..read() }).await;
        assert_eq!((world.asked(), result.is_ok()), (times, times == 2), "{first:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn writes_to_a_server_that_dies_do_not_make_a_datacenter_unreachable() {
    for dying in [ServerBehavior::Breaks, ServerBehavior::Silent] {
        let world = World::default();
        let datacenters = world.datacenters(&[(1, dying), (2, ServerBehavior::Answers)]);
        let preferred = || datacenters.inner.connection("dc2").preferred().clone();
        for _ in 0..2 * breaker::FAILURES {
            // Prefer the server that answered last.
            *datacenters.inner.connection("dc2").preferred() = Some("10.0.0.1:1".into());
            assert!(is_unavailable(&timed(&datacenters, Fetch { once: true, ..read() }).await.0), "{dying:?}");
            assert_eq!(preferred(), None, "{dying:?}: the next does not begin with it");
        }
        assert_eq!(timed(&datacenters, read()).await.0.as_deref(), Ok("10.0.0.1:2"), "{dying:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_callers_of_a_silent_datacenter_hear_it_within_about_a_second_and_then_at_once() {
    let world = World::default();
    let datacenters = world.datacenters(&[(1, ServerBehavior::Silent), (2, ServerBehavior::Silent)]);
    let callers = (0..200).map(|_| timed(&datacenters, read()));
    for (result, took) in join_all(callers).await {
        assert!(is_unavailable(&result) && took <= SILENCE + PROBE_LIMIT, "{took:?} {result:?}");
    }
    assert_eq!(world.looks.load(Relaxed), 2, "one look for all of them, at both servers");
    let asked = world.asked();
    for _ in 0..100 {
        let (result, took) = timed(&datacenters, read()).await;
        assert!(is_unavailable(&result) && took.is_zero());
    }
    assert_eq!(world.asked(), asked, "no server receives a request");
}

#[tokio::test(start_paused = true)]
async fn probes_back_off_until_the_datacenter_returns() {
    let world = World::default();
    let datacenters = world.datacenters(&[(1, ServerBehavior::Refuses)]);
    for _ in 0..breaker::FAILURES {
        assert!(is_unavailable(&timed(&datacenters, read()).await.0));
    }
    sleep(Duration::from_secs(60)).await;
    let looks = world.looks.load(Relaxed);
    assert!((10..30).contains(&looks), "{looks}");
    world.set(1, ServerBehavior::Answers);
    sleep(LONGEST_PAUSE * 2).await;
    assert_eq!(timed(&datacenters, read()).await.0.as_deref(), Ok("10.0.0.1:1"));
    sleep(Duration::from_secs(60)).await;
    assert!(world.looks.load(Relaxed) <= looks + 2, "the lookup has stopped");
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_one_client_is_paced_and_delays_no_other() {
    let world = World::default();
    let datacenters = world.datacenters(&[(1, ServerBehavior::Slow(Duration::from_secs(30)))]);
    let mut burst = tokio::task::JoinSet::new();
    for datacenters in std::iter::repeat_n(datacenters.clone(), 5000) {
        burst.spawn(async move { timed(&datacenters, Fetch { claimant: Claimant::client(None), ..read() }).await });
    }
    sleep(SILENCE / 2).await;
    assert_eq!(world.asked(), connection::UNCONFIRMED_OF_CLIENT);

    assert_eq!(timed(&datacenters, read()).await, (Ok("10.0.0.1:1".into()), Duration::from_secs(30)));
    assert_eq!(world.asked(), 5001, "a confirmed request keeps no turn");
    assert!(burst.join_all().await.iter().all(|(result, _)| result.is_ok()));
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_delays_the_probes_does_not_open_the_breaker() {
    for (behavior, succeeds) in [(ServerBehavior::Busy, true), (ServerBehavior::Silent, false)] {
        let datacenters = World::default().datacenters(&[(1, behavior)]);
        let watch = || Fetch { path_and_query: "/v1/kv/a?index=1".into(), ..read() };
        let results = join_all((0..200).map(|_| timed(&datacenters, watch()))).await;
        assert!(results.iter().all(|(result, _)| result.is_ok() == succeeds), "{behavior:?}");
    }
}
