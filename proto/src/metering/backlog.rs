//! The large messages of streams that the connections have not written yet.
//!
//! A change can be due to thousands of streams at once. Their messages wait for room before they are built, so a burst
//! neither exceeds a client's share nor takes the room of its new calls.

use std::{collections::HashMap, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{BufMut, Bytes};
use lictor_net::limits::{Capacity, Claimant, Exhausted, Lease, Turns, keeping};
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, timeout_at},
};

use super::{PREFIX_BYTES, SMALL_MESSAGE_BYTES};

/// How long the first message of a connection's queue waits. Stalled streams of applications are reset before that.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// The unsent messages of a port.
pub struct Backlog {
    unsent: Mutex<Unsent>,
    sent: Notify,
    turns: Turns,
}

impl Default for Backlog {
    fn default() -> Self {
        Self { unsent: Mutex::default(), sent: Notify::new(), turns: Turns::new(Semaphore::MAX_PERMITS, 1) }
    }
}

/// The bytes of unsent messages.
#[derive(Default)]
struct Unsent {
    total: usize,
    /// For each client and each connection that has any.
    by_party: HashMap<Claimant, usize>,
}

/// The party for which the messages of a call count.
pub(super) struct Share {
    pub backlog: Arc<Backlog>,
    pub capacity: Capacity,
    pub claimant: Claimant,
    /// Tells the connections of the claimant apart.
    pub remote: Option<SocketAddr>,
    pub waits: bool,
}

impl Share {
    /// Whether a message could be sent without a wait.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.admits(&self.backlog.unsent.lock(), bytes)
    }

    pub fn room_if_free(&self, bytes: usize) -> Option<Room> {
        let mut unsent = self.backlog.unsent.lock();
        if !self.admits(&unsent, bytes) {
            return None;
        }
        self.take(&mut unsent, bytes).ok()
    }

    /// Waits until other messages have left room.
    ///
    /// # Errors
    /// The message does not fit, although no other one is unsent, or after [`WAIT_LIMIT`].
    pub async fn room(&self, bytes: usize) -> Result<Room, Exhausted> {
        let _turn = self.backlog.turns.wait(self.connection()).await;
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            let sent = self.backlog.sent.notified();
            {
                let mut unsent = self.backlog.unsent.lock();
                if self.admits(&unsent, bytes) || unsent.total == 0 || Instant::now() >= deadline {
                    return self.take(&mut unsent, bytes);
                }
            }
            // The next round looks at the deadline.
            let _ = timeout_at(deadline, sent).await;
        }
    }

    fn connection(&self) -> Claimant {
        self.claimant.part(self.remote)
    }

    /// Unsent messages take at most a third of what the calls leave, both of a client's share and of the total. The first message of
    /// each connection may use a second third, so a program that does not read delays no neighbour. A single message may take all.
    fn admits(&self, unsent: &Unsent, bytes: usize) -> bool {
        let is_first = !unsent.by_party.contains_key(&self.connection());
        let fits = |used: usize, claimant| {
            let free = self.capacity.waiting_lease(claimant).room();
            let limit = if is_first { free.saturating_mul(2) } else { free / 2 };
            bytes <= free && (used == 0 || used + bytes <= limit)
        };

        let of_client = unsent.by_party.get(&self.claimant).copied().unwrap_or_default();
        // The agent holds nothing here, so its room is what all clients leave.
        fits(of_client, self.claimant) && fits(unsent.total, Claimant::AGENT)
    }

    fn take(&self, unsent: &mut Unsent, bytes: usize) -> Result<Room, Exhausted> {
        // Only a single message may use the room of short calls, which keeps a sidecar's stream going at a full server.
        let lease = self.capacity.take_for(self.claimant, bytes, self.waits || unsent.total > 0)?;
        let parties = [self.claimant, self.connection()];
        unsent.total += bytes;
        for party in parties {
            *unsent.by_party.entry(party).or_default() += bytes;
        }
        Ok(Room(Some(Reservation { backlog: self.backlog.clone(), parties, lease })))
    }
}

/// The memory for one message. The default is that for a small one, which its call has already.
#[derive(Default)]
#[must_use = "it is given back when it is dropped"]
pub struct Room(Option<Reservation>);

struct Reservation {
    backlog: Arc<Backlog>,
    parties: [Claimant; 2],
    lease: Lease,
}

impl Room {
    pub fn fits(&self, bytes: usize) -> bool {
        bytes <= self.0.as_ref().map_or(SMALL_MESSAGE_BYTES, |reservation| reservation.lease.amount())
    }

    /// Encodes a message with its prefix. The room is given back when the last slice of the result is dropped.
    pub fn encode(self, message: &impl Message) -> Encoded {
        let length = message.encoded_len();
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
        bytes.put_u8(0);
        bytes.put_u32(u32::try_from(length).expect("no share has 4 GiB for one message"));
        message.encode(&mut bytes).expect("a vector grows");

        match self.0 {
            None => Encoded(bytes.into()),
            Some(reservation) => Encoded(keeping(bytes, reservation)),
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut unsent = self.backlog.unsent.lock();
        unsent.total -= self.lease.amount();
        for party in self.parties {
            let left = unsent.by_party.remove(&party).unwrap_or_default() - self.lease.amount();
            if left > 0 {
                unsent.by_party.insert(party, left);
            }
        }
        // The streams that wake must find the room. Lowering a lease never fails.
        let _ = self.lease.resize(0);
        drop(unsent);
        self.backlog.sent.notify_waiters();
    }
}

/// A message as it goes into the body of a response.
#[derive(Debug)]
pub struct Encoded(pub(super) Bytes);

impl Encoded {
    /// The message without its prefix.
    pub(super) fn content(&self) -> &[u8] {
        &self.0[PREFIX_BYTES..]
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use futures_util::{FutureExt, future::join_all};
    use lictor_telemetry::metrics::ExceededLimit;
    use tokio::time::sleep;

    use super::*;

    const SHARE: usize = 9 << 20;
    const MESSAGE: usize = 300 << 10;

    fn share() -> Share {
        Share {
            backlog: Arc::default(),
            capacity: Capacity::memory(ExceededLimit::GrpcMemory, SHARE),
            claimant: Claimant::client(None),
            remote: None,
            waits: false,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_waits_and_leaves_room_for_new_calls() {
        let share = share();
        let send = async || {
            let _room = share.room(MESSAGE).await.unwrap();
            assert!(share.capacity.used() <= SHARE / 3 + MESSAGE);
            sleep(Duration::from_secs(1)).await;
        };
        join_all((0..2000).map(|_| send())).await;
        assert_eq!((share.capacity.used(), share.backlog.unsent.lock().by_party.len()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_counts_until_its_last_slice_is_dropped() {
        let share = share();
        let Encoded(bytes) = share.room(MESSAGE).await.unwrap().encode(&vec![7_u8; 1000]);
        let rest = bytes.slice(900..);
        drop(bytes);
        assert_eq!(share.capacity.used(), MESSAGE);
        drop(rest);
        assert_eq!(share.capacity.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_cannot_fit_is_refused_with_the_setting() {
        let share = share();
        for (other_bytes, wait) in [(None, Duration::ZERO), (Some(MESSAGE), WAIT_LIMIT)] {
            let _other = other_bytes.map(|bytes| share.room_if_free(bytes).unwrap());
            let began = Instant::now();
            let refusal = share.room(SHARE + 1).await.err().unwrap();
            assert!(refusal.to_string().contains("limits.request_memory_per_client"), "{refusal}");
            assert_eq!(began.elapsed(), wait);
        }
        assert!(share.room_if_free(SHARE * 3 / 4).is_some());
    }

    fn neighbour(of: &Share, claimant: Claimant) -> Share {
        let remote = Some(([127, 0, 0, 1], 1).into());
        Share { backlog: of.backlog.clone(), capacity: of.capacity.clone(), claimant, remote, waits: false }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_does_not_read_delays_no_other() {
        let stalled = share();
        let _held: Vec<Room> = from_fn(|| stalled.room_if_free(MESSAGE)).collect();
        let mut waiting = Box::pin(stalled.room(MESSAGE));
        assert!((&mut waiting).now_or_never().is_none());

        let sound = neighbour(&stalled, stalled.claimant);
        for _ in 0..3 {
            assert!(sound.room(2 * MESSAGE).now_or_never().is_some_and(|room| room.is_ok()));
        }
    }

    #[test]
    fn the_messages_of_many_clients_leave_room_for_calls() {
        let first = share();
        let send = |number| neighbour(&first, first.claimant.part(("client", number))).room_if_free(MESSAGE);
        let held: Vec<Room> = (0..1000).filter_map(send).collect();
        assert!(held.len() > 1 && first.capacity.take(first.claimant, SHARE).is_ok(), "{} messages", held.len());
    }
}
