//! The messages of a watch of the catalog. Each new set becomes a whole set, `resumed`, a delta or nothing.

use lictor_proto::v1;
use lictor_registry::{model::Index, view::Contact};
use tokio::time::Instant;

use crate::{
    chunks::{Chunk, next_chunk},
    queue::Sender,
    selection::{Event, Part, RowOf, Selection},
    sent_set::{Difference, SentSet},
    stream::{CloseReason, HEARTBEAT},
};

/// What a watcher has received, and the queue to it.
pub struct Outbox<S: Selection> {
    pub sender: Sender<S::Response>,
    /// The position from an earlier stream, until the first set is sent.
    resume: Option<v1::Position>,
    /// The last sent set. `None` until the watcher has one.
    pub sent: Option<SentSet<RowOf<S>>>,
    /// The index up to which the watcher has everything.
    index: Index,
    pub next_heartbeat: Instant,
}

impl<S: Selection> Outbox<S> {
    pub fn new(sender: Sender<S::Response>, resume: Option<v1::Position>) -> Self {
        Self { sender, resume, sent: None, index: Index(0), next_heartbeat: Instant::now() }
    }

    /// Records that the last sent set is also that of this index.
    pub fn advance(&mut self, index: Index) {
        self.index = self.index.max(index);
    }

    /// Sends the difference between the set at this index and the last sent one. The first set is sent whole, unless the
    /// watcher has it from an earlier stream.
    pub async fn send_set(&mut self, set: SentSet<RowOf<S>>, index: Index) -> Result<(), CloseReason> {
        self.advance(index);
        if self.sent.as_ref().is_none_or(|before| before.bytes != set.bytes) {
            self.sender.meter.hold(set.bytes).map_err(CloseReason::Refused)?;
        }

        let can_resume = self.resume.take().is_some_and(|at| at.digest == set.digest && at.index <= self.index.0);
        match &self.sent {
            Some(before) => {
                let mut difference = set.since(before);
                if difference.has_rows() || set.trailer != before.trailer {
                    self.send_parts(difference, set.digest, Event::Delta).await?;
                }
            }
            None if can_resume => self.send(set.digest, Event::Resumed).await?,
            None => self.send_parts(set.whole(), set.digest, Event::Whole).await?,
        }
        self.sent = Some(set);
        Ok(())
    }

    pub async fn heartbeat(&mut self, now: Instant, contact: Contact) -> Result<(), CloseReason> {
        self.next_heartbeat = now + HEARTBEAT;
        let digest = self.sent.as_ref().map_or(0, |sent| sent.digest);
        self.send(digest, Event::Heartbeat(contact.into())).await
    }

    async fn send_parts(
        &self,
        difference: Difference<'_, RowOf<S>>,
        digest: u64,
        event: fn(Part<RowOf<S>>) -> Event<RowOf<S>>,
    ) -> Result<(), CloseReason> {
        let mut rest = difference.peekable();
        loop {
            let Chunk { changes, is_last, room } = next_chunk(&mut rest, &self.sender).await?;
            let position = v1::Position { index: self.index.0, digest: if is_last { digest } else { 0 } };
            self.sender.send_in(room, &S::response(position, event(Part::of(changes))))?;
            if is_last {
                return Ok(());
            }
        }
    }

    async fn send(&self, digest: u64, event: Event<RowOf<S>>) -> Result<(), CloseReason> {
        self.sender.send(S::response(v1::Position { index: self.index.0, digest }, event)).await
    }
}
