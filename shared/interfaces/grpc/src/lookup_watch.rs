//! A watch of instances that the view alone does not select: those of another datacenter, and those of a prepared query.
//!
//! The watch asks the common lookup again after each change. While the lookup has no answer, the watcher keeps its set, and the
//! heartbeats state the age of that set.

use std::{pin::pin, sync::Arc};

use futures_util::FutureExt;
use lictor_net::limits::Claimant;
use lictor_reads::{Confirmed, Filter, Known, Question, Reads, Subscription};
use lictor_registry::{
    state::Instance,
    view::{Age, Contact},
};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use crate::{
    outbox::Outbox,
    repeated_lookup::{self, Answer},
    selection::{ServiceSelection, refusal_of},
    sent_set::SentSet,
    stream::{Authorization, CloseReason, HEARTBEAT},
};

/// Asks a question again whenever its answer may have changed.
pub struct Lookup {
    pub reads: Arc<Reads>,
    pub selection: ServiceSelection,
    pub authorization: Authorization,
    pub claimant: Claimant,
    /// Follows a service of another datacenter. `None` for a prepared query.
    pub subscription: Option<Subscription>,
}

/// How current the watcher's set is.
#[derive(Clone, Copy)]
enum Currency {
    NoSet,
    OfView,
    /// Another node has confirmed the set.
    Confirmed(Confirmed),
    /// The lookup has failed since this confirmation.
    Interrupted(Confirmed),
}

impl Lookup {
    pub async fn watch(self, mut outbox: Outbox<ServiceSelection>) -> Result<!, CloseReason> {
        let mut currency = Currency::NoSet;
        loop {
            let Answer { resolution, index, outdated } = self.wait(self.ask(), &mut outbox, currency).await?;
            if let Some(reason) = self.subscription.as_ref().and_then(Subscription::denial) {
                return Err(CloseReason::Refused(Status::permission_denied(reason)));
            }

            match resolution {
                Ok(known) => {
                    currency = known.confirmed.map_or(Currency::OfView, Currency::Confirmed);
                    outbox.send_set(self.set_of(&known, &outbox), index).await?;
                }
                Err(error) => {
                    if let Some(status) = refusal_of(&error) {
                        return Err(CloseReason::Refused(status));
                    }
                    currency = match currency {
                        Currency::OfView => Currency::Interrupted(Confirmed::now(self.reads.backend.contact())),
                        Currency::Confirmed(confirmed) => Currency::Interrupted(confirmed),
                        Currency::NoSet | Currency::Interrupted(_) => currency,
                    };
                }
            }
            self.wait(outdated, &mut outbox, currency).await?;
        }
    }

    /// Waits for `event`. Meanwhile it sends heartbeats, and ends the watch if the permissions change.
    async fn wait<T>(
        &self,
        event: impl Future<Output = T>,
        outbox: &mut Outbox<ServiceSelection>,
        currency: Currency,
    ) -> Result<T, CloseReason> {
        let access = self.authorization.changes();
        let mut event = pin!(event);
        loop {
            let revoked = access.next();
            self.require_rights()?;
            if Instant::now() >= outbox.next_heartbeat {
                outbox.heartbeat(Instant::now(), self.contact(currency)).await?;
            }

            tokio::select! {
                output = &mut event => return self.require_rights().map(|()| output),
                () = outbox.sender.closed() => return Err(CloseReason::Disconnected),
                () = sleep_until(outbox.next_heartbeat) => {}
                () = revoked => {}
            }
        }
    }

    fn require_rights(&self) -> Result<(), CloseReason> {
        if self.authorization.is_current() { Ok(()) } else { Err(CloseReason::Revoked) }
    }

    fn contact(&self, currency: Currency) -> Contact {
        match currency {
            Currency::NoSet => Contact { age: Age::Unknown, ..self.reads.backend.contact() },
            Currency::OfView => self.reads.backend.contact(),
            Currency::Confirmed(confirmed) => confirmed.contact(),
            Currency::Interrupted(confirmed) => confirmed.in_outage(),
        }
    }

    fn set_of(&self, known: &Known, outbox: &Outbox<ServiceSelection>) -> SentSet<lictor_proto::v1::Instance> {
        let state = self.selection.state_of(known);
        SentSet::of_lookup(known, state, self.selection.datacenter_of(known), outbox.sent.as_ref())
    }

    async fn ask(&self) -> Answer {
        let Some(subscription) = &self.subscription else {
            return repeated_lookup::ask(&self.reads, &self.selection.question, &self.authorization, self.claimant)
                .await;
        };
        let changed = subscription.next();
        let passes = |instance: &Instance| self.selection.passes_filter(instance);
        let question = Question { filter: Some(Filter(&passes)), ..self.selection.question.clone() };

        // A copy that stands in, or that becomes too old, wakes no subscriber.
        let outdated = tokio::time::timeout(HEARTBEAT, changed).map(drop).boxed();
        Answer { resolution: subscription.resolve(&question), index: self.reads.reader.load().index(), outdated }
    }
}
