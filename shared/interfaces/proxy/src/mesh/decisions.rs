//! Asks the agent whether a client may connect, and whether it may stay.
//!
//! Answers belong to a *round*, which ends when an intention may have changed. An answer is stored in the round in which it was
//! asked, so a change can never be followed by an older answer. Each open connection asks again in each round.

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_base::query::encode;
use parking_lot::Mutex;
use serde_json::json;
use tokio::{
    sync::{OnceCell, Semaphore, watch},
    time::{sleep, timeout},
};

use super::{
    api::{Agent, ApiError, Reply},
    documents::Authorization,
    follower::{Follower, position},
    verifier::Identity,
};

/// The longest round. An agent may also change its answers without an intention, as when its host is removed.
const ROUND: Duration = Duration::from_secs(30);
/// The length of a round while the intentions cannot be followed, and the pause after a failed review.
const BLIND_ROUND: Duration = Duration::from_secs(2);
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The most identities whose answers a round keeps.
const MAX_IDENTITIES: usize = 4096;
/// An agent limits the connections of one address, which all programs of the host share.
const MAX_QUESTIONS: usize = 16;
/// The other questions are left to new connections, which must not wait for the review of all open ones.
const MAX_REVIEWS: usize = MAX_QUESTIONS / 2;

#[derive(Clone)]
enum Decision {
    Allowed,
    Denied(String),
    Unknown(ApiError),
}

pub(super) struct Decisions {
    agent: Agent,
    service: String,
    round: watch::Sender<Arc<Round>>,
    questions: Semaphore,
    reviews: Semaphore,
}

#[derive(Default)]
struct Round {
    /// Whether a change of the intentions ends it. Otherwise each new connection needs its own answer.
    is_followed: bool,
    /// By URI. Concurrent connections wait for the same answer.
    answers: Mutex<HashMap<String, Arc<OnceCell<Decision>>>>,
}

/// The permission for one connection.
pub(super) struct Admission<'a> {
    decisions: &'a Decisions,
    client: &'a Identity,
    rounds: watch::Receiver<Arc<Round>>,
}

impl Decisions {
    pub fn new(agent: &Agent, service: &str) -> Self {
        Self {
            agent: agent.clone(),
            service: service.into(),
            round: watch::Sender::default(),
            questions: Semaphore::new(MAX_QUESTIONS),
            reviews: Semaphore::new(MAX_REVIEWS),
        }
    }

    /// The query whose index changes with every intention of the service, and with the default policy.
    pub fn path(&self) -> String {
        format!("/v1/connect/intentions/match?by=destination&name={}", encode(&self.service))
    }

    /// Begins the rounds. Never returns.
    pub async fn follow(&self, mut intentions: Follower) {
        let blocks = |reply: &Reply| Ok(reply.found && position(&reply.headers).is_some());
        loop {
            let is_followed = self.round.borrow().is_followed;
            let interval = if is_followed { ROUND } else { BLIND_ROUND };
            let mut next = std::pin::pin!(intentions.next(blocks));
            let result = loop {
                match timeout(interval, &mut next).await {
                    Ok(result) => break result,
                    Err(_) => self.begin_round(is_followed),
                }
            };
            self.begin_round(result.unwrap_or(false));
        }
    }

    fn begin_round(&self, is_followed: bool) {
        self.round.send_replace(Arc::new(Round { is_followed, answers: Mutex::default() }));
    }

    /// # Errors
    /// The reason for a denial, or why the agent has not decided.
    pub async fn admit<'a>(&'a self, client: &'a Identity) -> Result<Admission<'a>, String> {
        // Before the question, so that the connection is reviewed if the round ends meanwhile.
        let mut rounds = self.round.subscribe();
        let decision = loop {
            let round = rounds.borrow_and_update().clone();
            if !round.is_followed {
                break self.ask(client).await;
            }
            let decision = self.decide(&round, client).await;
            // An answer that a change has overtaken must not let the first bytes through.
            if !rounds.has_changed().unwrap_or(false) {
                break decision;
            }
        };
        match decision {
            Decision::Allowed => Ok(Admission { decisions: self, client, rounds }),
            Decision::Denied(reason) => Err(format!("denied: {reason}")),
            Decision::Unknown(error) => Err(format!("no decision: {error}")),
        }
    }

    async fn decide(&self, round: &Round, client: &Identity) -> Decision {
        let answer = round.answer(client);
        let question = || async {
            let decision = self.ask(client).await;
            if let Decision::Unknown(_) = decision {
                // Only those who wait already share a failure.
                round.answers.lock().remove(&client.uri);
            }
            decision
        };
        answer.get_or_init(question).await.clone()
    }

    async fn ask(&self, client: &Identity) -> Decision {
        let body = json!({"Target": self.service, "ClientCertURI": client.uri}).to_string();
        let _turn = self.questions.acquire().await;
        let reply = self.agent.send("/v1/agent/connect/authorize".into(), Some(body.into()), ANSWER_LIMIT).await;
        match reply.and_then(|reply| reply.parse()) {
            Ok(Authorization { authorized: true, .. }) => Decision::Allowed,
            Ok(Authorization { reason, .. }) => Decision::Denied(reason),
            Err(error) => Decision::Unknown(error),
        }
    }
}

impl Round {
    fn answer(&self, client: &Identity) -> Arc<OnceCell<Decision>> {
        let mut answers = self.answers.lock();
        if let Some(known) = answers.get(&client.uri) {
            return known.clone();
        }
        let answer = Arc::<OnceCell<_>>::default();
        if answers.len() < MAX_IDENTITIES {
            answers.insert(client.uri.clone(), answer.clone());
        }
        answer
    }
}

impl Admission<'_> {
    /// Returns the reason once the agent denies the client. A failure of the agent ends no connection, but its refusal to decide
    /// does: no intention could end that connection any more.
    pub async fn denial(mut self) -> String {
        // The first refusal may only concern a token that is being replaced.
        let mut was_refused = false;
        // The sender is borrowed, so it outlives this.
        while self.rounds.changed().await.is_ok() {
            // Boxed, because each connection has this future, and most end within their round.
            match Box::pin(self.review()).await {
                Decision::Allowed => was_refused = false,
                Decision::Denied(reason) => return reason,
                Decision::Unknown(error) if error.is_denial() && was_refused => return error.to_string(),
                Decision::Unknown(error) => {
                    was_refused = error.is_denial();
                    sleep(BLIND_ROUND).await;
                    self.rounds.mark_changed();
                }
            }
        }
        "the proxy has stopped".into()
    }

    /// Asks in the round that is current at its turn.
    async fn review(&mut self) -> Decision {
        let _turn = self.decisions.reviews.acquire().await;
        let round = self.rounds.borrow_and_update().clone();
        self.decisions.decide(&round, self.client).await
    }
}
