//! Sends information about this node and others to the pool, and handles received broadcast items.
//!
//! A new item is queued again, so that it reaches all members. A known item is dropped.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use foca::Member as Update;

use super::{Presence, Protocol, broadcast::Broadcast};
use crate::{
    error::UnknownMember,
    identity::Identity,
    limits::MAX_BACKLOG,
    member::{DepartureFacts, MemberStatus, Record, RecordError, check_tags},
    table::Merge,
    tags::{CLUSTER, REPORTS},
    user_event::{EventError, UserEvent},
};

impl Protocol {
    /// Handles an item received in a packet.
    pub(crate) fn handle_broadcast(&mut self, item: Broadcast, now: Duration) {
        match &item {
            Broadcast::Description(record) if self.check_cluster(record).is_err() || !self.admits(record) => {
                if record.identity.address != self.foca.identity().address {
                    self.expel(now, record.identity);
                }
            }
            Broadcast::Description(record) if self.is_about_us(record) => {
                self.handle_own_record(now, record.clone());
            }
            Broadcast::Description(record) => match self.merge_description(record, now) {
                Merge::Changed => {
                    self.missing_descriptions.remove(&record.identity.address);
                    self.update_foca(vec![Update::alive(record.identity)]);
                    // Foca may know that the member is alive although its description says otherwise.
                    self.pending_updates.note(record.identity.address);
                    self.broadcast(&item);
                }
                Merge::Conflict(holder) => self.note_conflict(now, &record.name, holder, record.identity.address),
                Merge::Unchanged | Merge::Full => {}
            },
            Broadcast::Notice { identity, revision } if *identity == *self.foca.identity() => {
                self.advance_revision(now, *revision);
            }
            Broadcast::Notice { identity, revision } => {
                if self.table.notice(*identity, *revision) {
                    self.missing_descriptions.insert(identity.address, now);
                    self.broadcast(&item);
                }
            }
            Broadcast::Event(event) => {
                if let Some(event) = self.user_events.take(event.clone()) {
                    self.output.events.push(event);
                    if self.foca.custom_broadcast_backlog() < MAX_BACKLOG {
                        self.broadcast(&item);
                    }
                }
            }
            Broadcast::Suspicion { identity, incarnation, by } => {
                self.confirm_suspicion(now, *identity, *incarnation, *by);
            }
            Broadcast::Departure { identity, facts } if *identity == *self.foca.identity() => self.refute(*facts),
            Broadcast::Departure { identity, facts } => {
                if self.table.observe(*identity, *facts, now) {
                    if facts.down {
                        self.update_foca(vec![Update::down(*identity)]);
                    }
                    self.forward_departure(*identity);
                }
            }
        }
    }

    fn merge_description(&mut self, record: &Record, now: Duration) -> Merge {
        let merged = self.table.merge(record.clone(), now);
        // The same packet may report that the holder of the name is down.
        let news = matches!(merged, Merge::Conflict(_)) && self.apply_pending_updates(now);
        if news { self.table.merge(record.clone(), now) } else { merged }
    }

    /// Sends an event to every node, including this one, and sets its Lamport time.
    pub fn fire(&mut self, now: Duration, event: UserEvent) -> Result<Arc<UserEvent>, EventError> {
        event.check()?;
        if self.presence != Presence::Present {
            return Err(EventError::Left);
        }
        let event = self.user_events.stamp(event);
        self.output.events.push(event.clone());
        if self.foca.custom_broadcast_backlog() < MAX_BACKLOG {
            self.broadcast(&Broadcast::Event(UserEvent::clone(&event)));
        }
        self.settle(now);
        Ok(event)
    }

    /// Forwards the news that a member leaves or has left. Foca's "down" update is in the same packets, so members that
    /// missed the intent do not report a failure.
    pub(crate) fn forward_departure(&mut self, identity: Identity) {
        let known = self.table.facts(identity).filter(|facts| facts.leaves);
        if let Some(facts) = known {
            self.broadcast(&Broadcast::Departure { identity, facts });
        }
    }

    /// Replaces this node's tags, except those of its cluster and its reports, and announces them.
    pub fn set_tags(&mut self, now: Duration, mut tags: BTreeMap<String, String>) -> Result<(), RecordError> {
        for kept in REPORTS.into_iter().chain([CLUSTER]) {
            tags.extend(self.own().tags.get(kept).map(|value| (kept.to_owned(), value.clone())));
        }
        self.announce_tags(now, tags)
    }

    /// Sets one of the [`REPORTS`], or removes it if `report` is empty.
    pub fn report(&mut self, now: Duration, tag: &str, report: String) -> Result<(), RecordError> {
        let mut tags = self.own().tags.clone();
        if report.is_empty() {
            tags.remove(tag);
        } else {
            tags.insert(tag.to_owned(), report);
        }
        self.announce_tags(now, tags)
    }

    fn announce_tags(&mut self, now: Duration, tags: BTreeMap<String, String>) -> Result<(), RecordError> {
        let own = self.own().clone();
        check_tags(&self.name, &tags)?;
        if own.tags == tags {
            return Ok(());
        }
        self.announce_own_record(now, Record { tags, revision: own.revision.saturating_add(1), ..own });
        self.settle(now);
        Ok(())
    }

    /// Replaces this node's record and announces it.
    pub(crate) fn announce_own_record(&mut self, now: Duration, own: Record) {
        self.broadcast(&Broadcast::describing(&own));
        self.table.set_own(own, now);
    }

    /// Marks a failed member as left. With `prune`, a failed or left member is also hidden. Members that answer are not
    /// changed, because they would refute it.
    pub fn force_leave(&mut self, now: Duration, name: &str, prune: bool) -> Result<(), UnknownMember> {
        let record = self.table.record(name).filter(|record| !record.facts.pruned);
        let Some(record) = record else { return Err(UnknownMember(name.to_owned())) };
        let identity = record.identity;
        let facts = DepartureFacts { leaves: true, down: true, pruned: prune };
        if matches!(record.facts.status(), MemberStatus::Failed | MemberStatus::Left)
            && self.table.observe(identity, facts, now)
        {
            self.broadcast(&Broadcast::Departure { identity, facts });
        }
        self.settle(now);
        Ok(())
    }

    /// Starts to leave: announces the intent, so that others do not report a failure when this node stops answering.
    pub fn begin_leave(&mut self, now: Duration) {
        if self.presence != Presence::Present {
            return;
        }
        self.presence = Presence::Leaving;
        let facts = DepartureFacts { leaves: true, ..DepartureFacts::default() };
        let identity: Identity = *self.foca.identity();
        self.table.set_own(Record { facts, ..self.own().clone() }, now);
        self.broadcast(&Broadcast::Departure { identity, facts });
        if let Err(error) = self.foca.gossip(&mut self.foca_output) {
            tracing::debug!(%error, "leave message delayed until the next gossip round");
        }
        self.settle(now);
    }

    /// True if all queued items were sent often enough, or if there are no other members.
    pub fn is_spread(&self) -> bool {
        self.foca.num_members() == 0 || self.foca.custom_broadcast_backlog() == 0
    }

    /// Leaves the pool: announces the departure, and neither sends nor answers probes afterwards.
    pub fn complete_leave(&mut self, now: Duration) {
        if self.presence == Presence::Left {
            return;
        }
        let facts = DepartureFacts { leaves: true, down: true, pruned: false };
        let identity = *self.foca.identity();
        self.broadcast(&Broadcast::Departure { identity, facts });
        if let Err(error) = self.foca.leave_cluster(&mut self.foca_output) {
            tracing::debug!(%error, "cannot announce departure; the pool will detect it");
        }
        self.presence = Presence::Left;
        self.table.set_own(Record { facts, ..self.own().clone() }, now);
        self.settle(now);
    }
}
