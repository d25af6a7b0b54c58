//! The task that keeps a copy of keys up to date, with the token of any of its subscribers.

use std::{sync::Arc, time::Duration};

use lictor_acl::Rights;
use lictor_backend::{BackendError, Fetch, Fetched, routes::KEY_CHANGES_PATH};
use lictor_base::backoff::Backoff;
use lictor_net::limits::{Claimant, Lease};
use lictor_registry::view::Contact;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    KeySet, KeySubject, KeyUpdate, KeyWatchError, MAX_WATCHED_BYTES,
    messages::{Access, Cursor, KeyRequest, KeyResponse, WAIT},
    subscriptions::{Content, Subscriber, Subscribers},
};
use crate::{Confirmed, LookupError, Reads, scans};

/// The shortest time between two requests. Faster changes arrive together.
const PACE: Duration = Duration::from_millis(5);
/// The pauses while requests fail.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The time for a response without a wait. A page waits for its turn among the scans.
const ANSWER_LIMIT: Duration = Duration::from_mins(1);
/// The time for a response after the wait. A silent server may go unnoticed for the sum of both.
const AFTER_WAIT_LIMIT: Duration = Duration::from_secs(5);
/// How long the view may take to get the tokens and policies that a server has.
const ACCESS_LIMIT: Duration = Duration::from_secs(5);
/// Applying more changes is a scan.
const MAX_DIRECT_CHANGES: usize = 1024;
/// A copy counts this many times. It needs the room again when it begins again, or when all its keys change while subscribers send them.
const COPIES: usize = 2;

pub(super) struct Updater {
    pub reads: Arc<Reads>,
    pub subject: KeySubject,
    /// The permissions of all subscribers.
    pub rights: Arc<Rights>,
    pub subscribers: Subscribers,
    pub content: watch::Sender<Content>,
}

/// The keys as the last response has left them. Subscribers get them when no page is missing.
struct Received {
    keys: KeySet,
    cursor: Option<Cursor>,
    generation: u64,
    /// The fingerprint of the permissions at the servers, which may have laxer settings than this node.
    fingerprint: Option<String>,
    /// The size of the folder that the server has announced, until all pages have arrived.
    announced_bytes: usize,
    memory: Lease,
}

enum Failure {
    /// The request is repeated.
    Passing(LookupError),
    /// The token's subscribers end. Others may continue.
    Denied(String),
    Final(KeyWatchError),
}

impl From<BackendError> for Failure {
    fn from(error: BackendError) -> Self {
        Self::Passing(error.into())
    }
}

impl Updater {
    /// Returns when the last subscription is dropped, or the node stops.
    pub async fn run(self, claimant: Claimant) {
        let stopping = self.reads.tasks.stopping();
        tokio::select! {
            () = self.content.closed() => {}
            () = stopping.cancelled() => {}
            Err(failure) = self.follow(claimant) => {
                self.content.send_replace(Content { failure: Some(failure), is_retired: true, ..Content::default() });
            }
        }
    }

    async fn follow(&self, claimant: Claimant) -> Result<!, KeyWatchError> {
        let keys = KeySet::empty(&self.subject);
        let memory = self.reads.key_sources.memory.waiting_lease(claimant);
        let mut received =
            Received { keys, cursor: None, generation: 0, fingerprint: None, announced_bytes: 0, memory };
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let started = Instant::now();
            let Some(subscriber) = self.usable_subscriber() else {
                // The subscriptions are about to end, unless a new one arrives.
                sleep(FIRST_PAUSE).await;
                continue;
            };

            match self.update(&mut received, &subscriber).await {
                Ok(()) => {
                    backoff.reset();
                    sleep_until(started + PACE).await;
                }
                Err(Failure::Passing(error)) => {
                    tracing::debug!(%error, "watched keys cannot be read");
                    self.content.send_if_modified(|content| std::mem::take(&mut content.is_following));
                    sleep(backoff.pause().mul_f64(rand::random_range(0.75..1.25))).await;
                }
                Err(Failure::Denied(reason)) => self.deny(&subscriber, &reason),
                Err(Failure::Final(failure)) => return Err(failure),
            }
        }
    }

    /// The oldest subscriber whose token still has the permissions of this copy.
    fn usable_subscriber(&self) -> Option<Arc<Subscriber>> {
        let subscribers = self.subscribers.lock();
        let mut present = subscribers.iter().filter_map(std::sync::Weak::upgrade);
        present.find(|one| one.denial.get().is_none() && self.reads.authority.still_has(&one.token, &self.rights))
    }

    /// Ends the subscriptions with this subscriber's token.
    fn deny(&self, denied: &Subscriber, reason: &str) {
        for subscriber in self.subscribers.lock().iter().filter_map(std::sync::Weak::upgrade) {
            if subscriber.token == denied.token {
                subscriber.denial.get_or_init(|| reason.to_owned());
            }
        }
        self.content.send_modify(|_| {});
    }

    /// Applies the next response.
    async fn update(&self, received: &mut Received, subscriber: &Subscriber) -> Result<(), Failure> {
        let (response, _memory) = self.ask(received, subscriber).await?;
        let confirmed = Confirmed::now(Contact::new(response.known_leader, Duration::from_millis(response.age_ms)));
        self.check_access(received, response.access).await?;

        let KeyResponse { cursor, begins_again, changes, size, .. } = response;
        if begins_again {
            received.keys.clear(&self.subject);
            received.generation += 1;
            received.announced_bytes = size.unwrap_or(0);
        }
        let is_large =
            !changes.deleted_trees.is_empty() || changes.written.len() + changes.deleted.len() > MAX_DIRECT_CHANGES;
        scans::run_if(is_large, subscriber.claimant, || received.keys.apply(changes, &self.rights)).await;

        let is_complete = cursor.next_page.is_none();
        let index = cursor.position.index;
        received.cursor = Some(cursor);
        self.count_memory(received, is_complete).map_err(Failure::Final)?;

        self.content.send_modify(|content| {
            content.is_following = is_complete;
            if is_complete {
                let keys = received.keys.clone();
                content.latest = Some(KeyUpdate { keys, index, generation: received.generation, confirmed });
            }
        });
        Ok(())
    }

    /// Returns the response with the memory that it takes.
    async fn ask(&self, received: &Received, subscriber: &Subscriber) -> Result<(KeyResponse, Lease), Failure> {
        // After a failure, the response comes at once, so that the subscribers learn of the recovery.
        let waits = self.content.borrow().is_following;
        // `index` marks a blocking query, which moves to the server that the view follows.
        let index = received.cursor.as_ref().filter(|_| waits).map_or(0, |cursor| cursor.position.index.0);
        let request = KeyRequest {
            subject: self.subject.clone(),
            cursor: received.cursor.clone(),
            waits,
            fingerprint: received.fingerprint.clone(),
            room: Some(MAX_WATCHED_BYTES.min((received.memory.amount() + received.memory.room()) / COPIES)),
        };
        let fetch = Fetch {
            method: "GET".into(),
            path_and_query: format!("{KEY_CHANGES_PATH}?index={index}"),
            body: serde_json::to_vec(&request).map_err(|error| Failure::Passing(error.into()))?.into(),
            token: subscriber.token.clone(),
            any_server: true,
            limit: if waits { WAIT + AFTER_WAIT_LIMIT } else { ANSWER_LIMIT },
            claimant: subscriber.claimant,
            ..Fetch::default()
        };

        let fetched = self.send(fetch).await?;
        let memory = self.count_response(&fetched, subscriber.claimant)?;
        let status = fetched.status;
        let body = timeout(ANSWER_LIMIT, fetched.whole(MAX_WATCHED_BYTES)).await;
        let body = body.map_err(|_| BackendError::Failed("no response in time".into()))??;
        match status {
            200 => Ok((serde_json::from_slice(&body).map_err(|error| Failure::Passing(error.into()))?, memory)),
            403 => Err(Failure::Denied(String::from_utf8_lossy(&body).into_owned())),
            _ => Err(Failure::Passing(LookupError::of_response(status, &body))),
        }
    }

    /// A server answers its own request.
    async fn send(&self, fetch: Fetch) -> Result<Fetched, BackendError> {
        if !self.reads.settings.is_server {
            return self.reads.backend.fetch(fetch).await;
        }

        let (status, body) = match self.reads.answer_key_changes(&fetch).await {
            Ok(body) => (200, body),
            Err(error) => (error.status().as_u16(), error.to_string().into()),
        };
        Ok(Fetched { status, body, ..Fetched::default() })
    }

    /// Counts a response before its rest is received. It is in memory twice: as JSON, and as keys.
    fn count_response(&self, fetched: &Fetched, claimant: Claimant) -> Result<Lease, Failure> {
        let taken = self.reads.key_sources.response_memory.take(claimant, fetched.body_bytes().saturating_mul(2));
        taken.map_err(|exhausted| match self.content.borrow().latest {
            // The responses for other copies soon make room.
            Some(_) => BackendError::Failed(exhausted.to_string()).into(),
            None => Failure::Final(exhausted.into()),
        })
    }

    /// Makes sure that a response may go to all subscribers, although the server has seen only one token.
    async fn check_access(&self, received: &mut Received, access: Option<Access>) -> Result<(), Failure> {
        let Some(access) = access else { return Ok(()) };

        // A subscriber must learn of its revocation before it gets a later write. And an agent that has just started
        // takes all tokens for equal, until it has the servers' settings.
        let is_reached = timeout(ACCESS_LIMIT, self.reads.reader.reach(access.index)).await.is_ok();
        if !is_reached || !self.reads.authority.is_enabled() {
            return Err(BackendError::Failed("this agent lacks the servers' latest tokens".into()).into());
        }

        if *received.fingerprint.get_or_insert_with(|| access.fingerprint.clone()) != access.fingerprint {
            // If the first token was the odd one, each further subscriber would be denied, too.
            self.content.send_modify(|content| content.is_retired = true);
            let reason = "the permissions of this token have changed (start the watch again with a valid token)";
            return Err(Failure::Denied(reason.into()));
        }
        Ok(())
    }

    fn count_memory(&self, received: &mut Received, is_complete: bool) -> Result<(), KeyWatchError> {
        let expected = if is_complete { 0 } else { received.announced_bytes };
        let bytes = received.keys.bytes().max(expected);
        if bytes > MAX_WATCHED_BYTES {
            return Err(KeyWatchError::TooLarge);
        }

        // Subscribers have the former copy until the new one is complete.
        let former = match &self.content.borrow().latest {
            Some(latest) if !is_complete => latest.keys.bytes(),
            _ => 0,
        };
        Ok(received.memory.resize(COPIES * bytes.max(former))?)
    }
}
