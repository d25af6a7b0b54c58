//! Answers a question for a stream, and tells when to ask again: after a change of the view, or after a pause if a server has answered.

use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt, select_all};
use lictor_acl::Rights;
use lictor_base::ticks::next_tick;
use lictor_net::limits::Claimant;
use lictor_reads::{Caller, Question, Reads, Resolution, Target, Unresolved};
use lictor_registry::{
    model::{Index, Key},
    state::Topic,
    view::TopicWatch,
};
use tokio::time::{Instant, sleep_until};

use crate::stream::{Authorization, HEARTBEAT};

/// How often a question is asked while its result needs more than the view. Streams with the same token share these requests.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two such requests, however often the view changes.
const POLL_PACE: Duration = Duration::from_millis(100);

/// One answer of a lookup.
pub struct Answer {
    pub resolution: Resolution,
    /// The index of the view before the question.
    pub index: Index,
    /// Returns when the question must be asked again.
    pub outdated: BoxFuture<'static, ()>,
}

pub async fn ask(reads: &Reads, question: &Question<'_>, authorization: &Authorization, claimant: Claimant) -> Answer {
    let started = Instant::now();
    // Register before reading the state, so that no change is missed in between.
    let changes = Changes::of(reads, question, &authorization.rights);

    let state = reads.reader.load_full();
    let index = state.index();
    let snapshot = reads.snapshot(&state, &authorization.rights, question.mode);
    if reads.check_view(&state, question.mode).is_ok()
        && let Some(Ok(known)) = snapshot.resolve(question)
    {
        // Coordinates and the end of a protection change a result without touching its topics.
        return Answer { resolution: Ok(known), index, outdated: changes.first_or(next_tick(HEARTBEAT)).boxed() };
    }

    let resolution = reads.resolve(question, Caller { token: &authorization.token, claimant }).await;
    let resolution = resolution.or_else(Unresolved::for_stream);
    let outdated = async move {
        sleep_until(started + POLL_PACE).await;
        changes.first_or(next_tick(POLL_INTERVAL)).await;
    };
    Answer { resolution, index, outdated: outdated.boxed() }
}

/// The next changes of the topics of a question, which stay subscribed until then.
#[derive(Default)]
struct Changes {
    topics: Vec<TopicWatch>,
    next: Vec<BoxFuture<'static, ()>>,
}

impl Changes {
    fn of(reads: &Reads, question: &Question<'_>, rights: &Rights) -> Self {
        let mut changes = Self::default();
        match &question.target {
            Target::Query(name) => {
                changes.add(reads, &Topic::Queries);
                if let Ok(Some(query)) = reads.reader.load().find_query(name) {
                    changes.add_service(reads, &query.service.service, question.wants_proxies || query.service.connect);
                }
            }
            // A partial view copies what streams wait for.
            Target::Service(name)
                if question.datacenter.is_none() && rights.sees_topic(&Topic::Service(Key::new(name))) =>
            {
                changes.add_service(reads, name, question.wants_proxies);
            }
            Target::Service(_) => {}
        }
        changes
    }

    fn add_service(&mut self, reads: &Reads, name: &str, with_proxies: bool) {
        self.add(reads, &Topic::Service(Key::new(name)));
        if with_proxies {
            self.add(reads, &Topic::Proxies(Key::new(name)));
        }
    }

    fn add(&mut self, reads: &Reads, topic: &Topic) {
        let watch = reads.reader.wait_for(topic);
        self.next.push(watch.next().boxed());
        self.topics.push(watch);
    }

    async fn first_or(mut self, timer: impl Future<Output = ()> + Send + 'static) {
        self.next.push(timer.boxed());
        select_all(self.next).await;
        drop(self.topics);
    }
}
