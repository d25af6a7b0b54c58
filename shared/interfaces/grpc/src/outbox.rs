//! The messages of a watch of the catalog. Each new set becomes a whole set, `resumed`, a delta or nothing.

use lictor_proto::v1;
use lictor_registry::{model::Index, view::Contact};
use tokio::{sync::mpsc, time::Instant};

use crate::{
    chunks::Parts,
    selection::{Event, RowOf, Selection},
    sent_set::SentSet,
    stream::{CloseReason, HEARTBEAT, enqueue},
};

/// What a watcher has received, and the queue to it.
pub struct Outbox<S: Selection> {
    pub sender: mpsc::Sender<S::Response>,
    /// The position from an earlier stream, until the first set is sent.
    resume: Option<v1::Position>,
    /// The last sent set. `None` until the watcher has one.
    pub sent: Option<SentSet<RowOf<S>>>,
    /// The index up to which the watcher has everything.
    index: Index,
    pub next_heartbeat: Instant,
}

impl<S: Selection> Outbox<S> {
    pub fn new(sender: mpsc::Sender<S::Response>, resume: Option<v1::Position>) -> Self {
        Self { sender, resume, sent: None, index: Index(0), next_heartbeat: Instant::now() }
    }

    /// Records that the last sent set is also that of this index.
    pub fn advance(&mut self, index: Index) {
        self.index = self.index.max(index);
    }

    /// Sends the difference between the set at this index and the last sent one.
    pub async fn send_set(&mut self, sent: SentSet<RowOf<S>>, index: Index) -> Result<(), CloseReason> {
        self.advance(index);
        let Some(before) = &self.sent else { return self.send_initial(sent).await };

        let difference = sent.since(before);
        let has_changed =
            sent.trailer != before.trailer || !difference.upserted.is_empty() || !difference.removed.is_empty();
        let trailer = sent.trailer.clone();
        let digest = sent.digest;
        self.sent = Some(sent);

        if has_changed {
            for part in Parts::new(&difference.upserted, &difference.removed, trailer) {
                self.send(if part.is_last() { digest } else { 0 }, Event::Delta(part)).await?;
            }
        }
        Ok(())
    }

    /// Sends the whole set, unless the watcher has it from an earlier stream.
    async fn send_initial(&mut self, sent: SentSet<RowOf<S>>) -> Result<(), CloseReason> {
        let digest = sent.digest;
        let trailer = sent.trailer.clone();
        let can_resume = self.resume.take().is_some_and(|at| at.digest == digest && at.index <= self.index.0);
        let rows: Vec<_> = if can_resume { Vec::new() } else { sent.selected().cloned().collect() };
        self.sent = Some(sent);

        if can_resume {
            return self.send(digest, Event::Resumed).await;
        }
        for part in Parts::new(&rows, &[], trailer) {
            self.send(if part.is_last() { digest } else { 0 }, Event::Whole(part)).await?;
        }
        Ok(())
    }

    pub async fn heartbeat(&mut self, now: Instant, contact: Contact) -> Result<(), CloseReason> {
        self.next_heartbeat = now + HEARTBEAT;
        let digest = self.sent.as_ref().map_or(0, |sent| sent.digest);
        self.send(digest, Event::Heartbeat(contact.into())).await
    }

    async fn send(&self, digest: u64, event: Event<RowOf<S>>) -> Result<(), CloseReason> {
        let response = S::response(v1::Position { index: self.index.0, digest }, event);
        enqueue(&self.sender, response).await
    }
}
