//! The suspicion timeout: the time that a suspected member has to refute the suspicion. It shrinks with
//! the number of members that suspect it independently (Lifeguard, section IV B), and the member is
//! notified immediately (section IV C).
//!
//! Foca starts a timeout when a local probe fails. It also receives the suspicions of others, but not their origin. So
//! each member whose probe fails broadcasts that separately, until [`MAX_CONFIRMATIONS`] such members are known. If
//! only this node suspects the member, the fault may be its own, and the timeout is [`UNCONFIRMED_FACTOR`] times as
//! long.
//!
//! *Buddy notice*: before a suspected member is probed, it is sent the suspicion in a separate packet, so that it can
//! refute it without waiting for gossip.

use std::{
    collections::{HashMap, hash_map::Entry},
    net::SocketAddr,
    time::Duration,
};

use bytes::BufMut;
use foca::{Codec, Header, Incarnation, Message, State, Timer};

use super::{Protocol, broadcast::Broadcast};
use crate::{
    envelope::MessageKind,
    identity::{CheckedCodec, Identity},
    limits::MAX_MEMBERS,
};

/// The paper's `K`: the number of confirmations that gives the shortest timeout. (The
/// paper uses 3, memberlist by default 2.)
const MAX_CONFIRMATIONS: usize = 2;
/// The paper's `beta`: the factor on the shortest timeout if there are no confirmations. (The paper uses 6. Here a
/// probe fails only if TCP fails, too (`tcp_probe`), so suspicions are wrong far less often. A small factor also
/// detects a crash quickly in a small pool whose other members happen to probe late.)
const UNCONFIRMED_FACTOR: f64 = 1.5;

/// The state of one suspicion.
#[derive(Debug)]
struct Suspicion {
    identity: Identity,
    incarnation: Incarnation,
    /// Other members whose probe failed, at most [`MAX_CONFIRMATIONS`].
    confirmers: Vec<SocketAddr>,
    /// When this node's own probe failed, with the timer that declares the member down.
    /// `None` while only others suspect it.
    own: Option<(Duration, Timer<Identity>)>,
    /// Whether the timeout has expired.
    has_expired: bool,
    /// When to remove this entry.
    until: Duration,
}

/// The current suspicions by the member's address, at most [`MAX_MEMBERS`].
#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    by_address: HashMap<SocketAddr, Suspicion>,
}

impl Suspicions {
    /// The suspicion of this incarnation. A later incarnation replaces an earlier one.
    fn get_or_insert(
        &mut self,
        identity: Identity,
        incarnation: Incarnation,
        until: Duration,
    ) -> Option<&mut Suspicion> {
        let full = self.by_address.len() >= MAX_MEMBERS;
        let fresh = Suspicion { identity, incarnation, confirmers: Vec::new(), own: None, has_expired: false, until };
        match self.by_address.entry(identity.address) {
            Entry::Vacant(_) if full => None,
            Entry::Vacant(vacant) => Some(vacant.insert(fresh)),
            Entry::Occupied(occupied) => {
                let entry = occupied.into_mut();
                let ours = (entry.identity.order(), entry.incarnation);
                let theirs = (identity.order(), incarnation);
                if theirs > ours {
                    *entry = fresh;
                }
                (theirs >= ours).then_some(entry)
            }
        }
    }

    /// Marks a suspicion as expired. Returns false if an earlier timer has already done so.
    pub fn expire(&mut self, identity: Identity, incarnation: Incarnation) -> bool {
        let entry = self.by_address.get_mut(&identity.address);
        let entry = entry.filter(|entry| entry.identity == identity && entry.incarnation == incarnation);
        entry.is_none_or(|entry| !std::mem::replace(&mut entry.has_expired, true))
    }

    /// Removes old entries.
    pub fn forget(&mut self, now: Duration) {
        self.by_address.retain(|_, entry| entry.until > now);
    }
}

/// The timeout for a number of confirmations, where `needed` confirmations give the `shortest` one.
fn timeout(shortest: Duration, confirmations: usize, needed: usize) -> Duration {
    if needed == 0 {
        return shortest;
    }
    let log = |count: usize| f64::from(u32::try_from(count + 1).unwrap_or(u32::MAX)).ln();
    let share = (log(confirmations) / log(needed)).min(1.0);
    let longest = shortest.mul_f64(UNCONFIRMED_FACTOR);
    longest - (longest - shortest).mul_f64(share)
}

impl Protocol {
    fn suspicion_timeout(&self, confirmations: usize) -> Duration {
        // All members except this node and the suspected one, which is in foca's list.
        let confirmers = self.foca.num_members().saturating_sub(1);
        timeout(self.timing.suspicion_in(self.foca.num_members() + 1), confirmations, confirmers.min(MAX_CONFIRMATIONS))
    }

    /// Handles a failed probe of this node; `timer` declares the member down. Returns the timeout.
    pub(crate) fn begin_suspicion(&mut self, now: Duration, timer: &Timer<Identity>) -> Option<Duration> {
        let Timer::ChangeSuspectToDown { member_id: identity, incarnation, .. } = *timer else { return None };
        let longest = self.suspicion_timeout(0);
        let Some(entry) = self.suspicions.get_or_insert(identity, incarnation, now + 4 * longest) else {
            return Some(longest);
        };
        let first = entry.own.is_none();
        let (since, _) = *entry.own.get_or_insert_with(|| (now, timer.clone()));
        let confirmations = entry.confirmers.len();
        if first && confirmations < MAX_CONFIRMATIONS {
            let by = self.foca.identity().address;
            self.broadcast(&Broadcast::Suspicion { identity, incarnation, by });
        }
        self.notify_buddy(identity, incarnation);
        Some((since + self.suspicion_timeout(confirmations)).saturating_sub(now))
    }

    /// Handles the failed probe of another member.
    pub(crate) fn confirm_suspicion(
        &mut self,
        now: Duration,
        identity: Identity,
        incarnation: Incarnation,
        by: SocketAddr,
    ) {
        let own = self.foca.identity().address;
        if by == own || by == identity.address || identity.address == own || !self.table.is_up(identity) {
            return;
        }
        let until = now + 4 * self.suspicion_timeout(0);
        let Some(entry) = self.suspicions.get_or_insert(identity, incarnation, until) else { return };
        if entry.confirmers.len() >= MAX_CONFIRMATIONS || entry.confirmers.contains(&by) {
            return;
        }
        entry.confirmers.push(by);
        let waiting = entry.own.clone();
        let confirmations = entry.confirmers.len();
        self.broadcast(&Broadcast::Suspicion { identity, incarnation, by });
        if let Some((since, timer)) = waiting {
            self.set_timer((since + self.suspicion_timeout(confirmations)).max(now), timer);
        }
    }

    /// Handles an expired timeout. Returns whether the member is still suspected. If not, foca's timer must be dropped:
    /// foca would tell the member that it is down, and the member would take a new identity unnecessarily.
    pub(crate) fn confirm_timeout(&mut self, identity: Identity, incarnation: Incarnation) -> bool {
        let entry = self.foca.iter_members().find(|member| *member.id() == identity);
        let suspected =
            entry.is_some_and(|entry| entry.state() == State::Suspect && entry.incarnation() == incarnation);
        self.suspicions.expire(identity, incarnation) && suspected
    }

    /// Notifies a suspected member, so that it can refute the suspicion immediately.
    fn notify_buddy(&mut self, identity: Identity, incarnation: Incarnation) {
        let message = Message::Gossip;
        let header =
            Header { src: *self.foca.identity(), src_incarnation: self.health.incarnation, dst: identity, message };
        let suspect = foca::Member::new(identity, incarnation, State::Suspect);
        let mut packet = Vec::new();
        let encoded = CheckedCodec.encode_header(&header, &mut packet).and_then(|()| {
            packet.put_u16(1);
            CheckedCodec.encode_member(&suspect, &mut packet)
        });
        match encoded {
            Ok(()) => self.output.packets.push((identity.address, self.envelope.seal(MessageKind::Swim, &packet))),
            Err(error) => tracing::debug!(%error, "cannot notify suspected member"),
        }
    }

    /// Called before a probe of `identity` is sent. Notifies the member if it is suspected.
    pub(crate) fn notify_probed(&mut self, identity: Identity) {
        if !self.suspicions.by_address.contains_key(&identity.address) {
            return;
        }
        let entry = self.foca.iter_members().find(|member| *member.id() == identity);
        let suspected = entry.filter(|member| member.state() == State::Suspect).map(foca::Member::incarnation);
        if let Some(incarnation) = suspected {
            self.notify_buddy(identity, incarnation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_confirmation_shortens_the_time_out() {
        let shortest = Duration::from_secs(3);
        let ms = |confirmations, needed| timeout(shortest, confirmations, needed).as_millis();
        assert_eq!([0, 1, 2, 3, 4].map(|count| ms(count, 3)), [4500, 3750, 3311, 3000, 3000]);
        assert_eq!([0, 1, 2].map(|count| ms(count, 1)), [4500, 3000, 3000], "no other node could");
        assert_eq!(ms(0, 0), 3000, "no node could");
    }

    #[test]
    fn a_suspicion_is_of_one_incarnation_and_is_decided_once() {
        let identity = Identity { address: SocketAddr::from(([10, 0, 0, 1], 1)), generation: 5, renewal: 0 };
        let mut suspicions = Suspicions::default();
        let until = Duration::from_secs(9);
        suspicions.get_or_insert(identity, 2, until).unwrap().confirmers.push(identity.address);
        assert!(suspicions.get_or_insert(identity, 1, until).is_none(), "an earlier one is over");
        assert_eq!(suspicions.get_or_insert(identity, 2, until).unwrap().confirmers.len(), 1);
        assert!(suspicions.expire(identity, 2) && !suspicions.expire(identity, 2));
        assert!(
            suspicions.get_or_insert(identity, 3, until).unwrap().confirmers.is_empty(),
            "a later suspicion restarts the timer"
        );
        assert!(suspicions.expire(identity, 3));
        let renewed = Identity { renewal: 1, ..identity };
        assert!(!suspicions.get_or_insert(renewed, 0, until).unwrap().has_expired);
        suspicions.forget(Duration::from_secs(8));
        assert_eq!(suspicions.by_address.len(), 1);
        suspicions.forget(until);
        assert!(suspicions.by_address.is_empty());
    }
}
