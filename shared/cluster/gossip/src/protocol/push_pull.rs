//! The exchange of complete member tables: requests, responses, and how a peer's table is merged.
//!
//! The periodic exchange first compares digests, so that the traffic of a quiet pool does not grow with its size.
//!
//! If a peer reports that a member is down but this node considers it alive, the report only causes a suspicion,
//! which the member can refute. After a healed partition, each side considers the other one down; accepting that
//! would mark all members as failed again.

use std::{collections::HashMap, net::SocketAddr, time::Duration};

use aws_lc_rs::digest::{Context, SHA256};
use foca::{Member as Update, State};

use super::{Presence, Protocol};
use crate::{
    envelope::SEAL_BYTES,
    identity::{Identity, MAX_GENERATION},
    limits::{MAX_EVENTS, MAX_FRAME_BYTES, MAX_NAME_BYTES, MAX_SEALED_EVENT_BYTES},
    member::{DepartureFacts, Record},
    table::Merge,
    user_event::UserEvent,
    wire::{self, PoolState, Reply, Request},
};

impl Protocol {
    /// The request that starts an exchange, with this node's data. Only a join has no `addressee`.
    pub fn push_pull_request(&self, now: Duration, addressee: Option<String>) -> Request {
        Request::PushPull(PoolState { addressee, ..self.pool_state(now) })
    }

    /// The request that replaces an exchange if both tables are equal.
    pub(super) fn comparison(&self) -> Request {
        Request::Compare(self.digest(), self.recent_events())
    }

    fn pool_state(&self, now: Duration) -> PoolState {
        PoolState { records: self.records(now), ..self.recent_events() }
    }

    fn recent_events(&self) -> PoolState {
        let events = self.user_events.events().map(|event| UserEvent::clone(event)).collect();
        PoolState { events, event_time: self.user_events.time(), ..PoolState::default() }
    }

    /// Covers the records without their ages, and the number of members that foca probes, which an exchange also repairs.
    fn digest(&self) -> [u8; 16] {
        let mut context = Context::new(&SHA256);
        context.update(&wire::encode(&self.foca.num_members()));
        for Record { name, identity, tags, revision, facts, age_s: _ } in self.table.all() {
            context.update(&wire::encode(&(name, identity, tags, revision, facts)));
        }
        let digest = context.finish();
        std::array::from_fn(|index| digest.as_ref()[index])
    }

    /// This node's record first, then as many others as fit into a frame. Gossip spreads the rest.
    fn records(&self, now: Duration) -> Vec<Record> {
        let mut room = MAX_FRAME_BYTES - SEAL_BYTES - MAX_EVENTS * MAX_SEALED_EVENT_BYTES - MAX_NAME_BYTES - 32;
        let others = self.table.records(now).filter(|record| record.name != self.name);
        let all = std::iter::once(self.own().clone()).chain(others);
        all.take_while(|record| {
            let bytes = wire::encode(record).len();
            let fits = bytes <= room;
            room = room.saturating_sub(bytes);
            fits
        })
        .collect()
    }

    /// Merges the data of a peer's request, and returns the response.
    pub fn answer(&mut self, now: Duration, request: Request) -> Reply {
        match request {
            _ if self.presence == Presence::Left => Reply::Refused("this node has left the pool".into()),
            Request::Describe => Reply::Known(PoolState { records: vec![self.own().clone()], ..PoolState::default() }),
            Request::Compare(digest, _) if digest != self.digest() => Reply::Refused("the tables differ".into()),
            Request::Compare(_, theirs) => {
                self.merge_remote(now, PoolState { records: Vec::new(), ..theirs });
                // The record also answers a probe over TCP.
                Reply::Known(PoolState { records: vec![self.own().clone()], ..self.recent_events() })
            }
            Request::PushPull(theirs) => {
                if let Some(sender) = theirs.records.first()
                    && let Err(refusal) = self.admission.enforce(sender.identity.address.ip())
                {
                    return Reply::Refused(refusal.to_string());
                }
                let refusal_reason = self.cluster_refusal_reason(&theirs);
                if let Some(reason) = refusal_reason.or_else(|| self.refusal_reason(now, theirs.records.first()?)) {
                    return Reply::Refused(reason);
                }
                self.merge_remote(now, theirs);
                Reply::Known(self.pool_state(now))
            }
        }
    }

    /// Merges a peer's records into the table and into foca, and handles its new events.
    pub(crate) fn merge_remote(&mut self, now: Duration, theirs: PoolState) {
        if self.presence == Presence::Left {
            return;
        }
        let PoolState { mut records, events, event_time, .. } = theirs;
        // A single record without a time is a description, or comes from a member that has just started too.
        if event_time > 0 || records.len() != 1 {
            self.user_events.observe_pool(event_time);
        }
        let new_events: Vec<_> = events.into_iter().filter_map(|event| self.user_events.take(event)).collect();
        self.output.events.extend(new_events);

        let clusters = self.known_clusters();
        records.retain(|record| clusters.check(record).is_ok() && self.admits(record));
        let foca_members: HashMap<SocketAddr, Update<Identity>> =
            self.foca.iter_membership_state().map(|member| (member.id().address, member.clone())).collect();
        let mut updates = Vec::with_capacity(records.len());
        for record in records {
            if self.is_about_us(&record) {
                self.handle_own_record(now, record);
            } else {
                let ours = foca_members.get(&record.identity.address).filter(|member| *member.id() == record.identity);
                updates.extend(self.merge_record(now, record, ours));
            }
        }
        self.update_foca(updates);
        self.settle(now);
    }

    /// Merges the record of another member into the table. `ours` is foca's entry for the same identity. Returns
    /// the update that foca needs.
    fn merge_record(
        &mut self,
        now: Duration,
        mut record: Record,
        ours: Option<&Update<Identity>>,
    ) -> Option<Update<Identity>> {
        let identity = record.identity;
        let name = record.name.clone();
        if record.cluster().is_some() {
            self.expelled.forget(identity.address);
        }

        let is_alive = !record.facts.down;
        let answers_us = ours.is_some_and(|member| member.state() != State::Down);
        let (incarnation, state) = match (record.facts.down, record.facts.leaves) {
            (true, false) if answers_us => {
                record.facts.down = false;
                (ours.map_or(0, Update::incarnation), State::Suspect)
            }
            (true, _) => (0, State::Down),
            (false, _) => (0, State::Alive),
        };

        let merged = self.table.merge(record, now);
        if merged == Merge::Changed {
            self.pending_updates.note(identity.address);
        }
        match merged {
            Merge::Conflict(holder) => self.note_conflict(now, &name, holder, identity.address),
            Merge::Unchanged if self.table.record(&name).is_none() => {}
            // Foca would search all members for this update, which changes nothing.
            Merge::Unchanged | Merge::Changed if is_alive && ours.is_some() => {}
            Merge::Unchanged | Merge::Changed => {
                self.pending_updates.note(identity.address);
                return Some(Update::new(identity, incarnation, state));
            }
            Merge::Full => tracing::warn!(member = name, "member table full: member ignored"),
        }
        None
    }

    pub(crate) fn is_about_us(&self, record: &Record) -> bool {
        record.name == self.name || record.identity.address == self.foca.identity().address
    }

    /// Handles a record with this node's name or address. It describes this run, a previous
    /// one, or another node that claims them.
    pub(crate) fn handle_own_record(&mut self, now: Duration, mut record: Record) {
        let own = *self.foca.identity();
        if record.identity.address != own.address {
            if record.facts == DepartureFacts::default() {
                self.note_conflict(now, &record.name, own.address, record.identity.address);
            }
            return;
        }
        if record.identity.order() > own.order() {
            self.advance_generation(now, record.identity);
        } else if record.identity == own && record.name == self.name {
            // A record with the current revision but other tags was damaged in transit.
            let garbled = record.revision == self.own().revision && record.tags != self.own().tags;
            self.advance_revision(now, record.revision.saturating_add(u64::from(garbled)));
            self.refute(record.facts);
        }
        if record.name != self.name {
            // A previous process at this address had another name. It no longer runs.
            record.facts.down = true;
            self.table.merge(record, now);
        }
    }

    /// Reacts to facts against this node's current identity: takes the next one, unless the facts are true.
    pub(crate) fn refute(&mut self, facts: DepartureFacts) {
        let wrong = match self.presence {
            Presence::Present => facts.down || facts.leaves,
            Presence::Leaving => facts.down && !facts.leaves,
            Presence::Left => false,
        };
        if wrong {
            self.update_foca(vec![Update::down(*self.foca.identity())]);
        }
    }

    /// Reacts to a revision of this node's tags that is later than its own: takes the next revision.
    pub(crate) fn advance_revision(&mut self, now: Duration, revision: u64) {
        if let Some(revision) = revision.checked_add(1).filter(|next| *next > self.own().revision + 1) {
            self.announce_own_record(now, Record { revision, ..self.own().clone() });
        }
    }

    /// Reacts to a previous run with a later generation, which means that the clock was
    /// set back: takes the next generation.
    pub(crate) fn advance_generation(&mut self, now: Duration, former: Identity) {
        if self.take_generation(now, former.generation + 1) {
            self.log_new_identity();
        }
    }

    /// Takes a new identity with this generation. Returns false if that is not possible.
    pub(crate) fn take_generation(&mut self, now: Duration, generation: u64) -> bool {
        if generation > MAX_GENERATION {
            return false;
        }
        let identity = Identity { generation, renewal: 0, ..*self.foca.identity() };
        let changed = self.foca.change_identity(identity, &mut self.foca_output);
        changed
            .map(|()| self.identity_changed(now))
            .inspect_err(|error| tracing::debug!(%error, "cannot change identity"))
            .is_ok()
    }
}
