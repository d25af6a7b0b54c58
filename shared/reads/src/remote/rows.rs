//! The instances of a service as a server has sent them.

use std::sync::{Arc, OnceLock};

use lictor_acl::Rights;
use lictor_backend::contact_of;
use lictor_consul_json::{remote, translate::translate};
use lictor_registry::{
    model::{Index, ServiceQuery},
    state::{Instance, Requester},
    view::Contact,
};
use serde_json::{Value, value::RawValue};
use tokio::time::Instant;

use super::verdicts::Verdict;
use crate::{Known, LookupError, Question, Reply, Standing, resolve::select::Selector};

/// When a server has sent some data, and how current that server was.
#[derive(Clone, Copy, Debug)]
pub struct Confirmed {
    at: Instant,
    pub(crate) contact: Contact,
}

impl Confirmed {
    /// Data with this contact has just arrived.
    pub fn now(contact: Contact) -> Self {
        Self { at: Instant::now(), contact }
    }

    /// How current the data is now.
    pub fn contact(self) -> Contact {
        let silence = self.at.elapsed();
        Contact { silence, age: self.contact.age.after(silence), ..self.contact }
    }

    /// As [`Self::contact`], while its source does not answer.
    pub fn in_outage(self) -> Contact {
        Contact { known_leader: false, ..self.contact() }
    }
}

/// An instance in the forms that the interfaces need.
pub struct RemoteRow {
    instance: Arc<Instance>,
    verdict: Verdict,
    /// The row as it was sent, with the fields that this release does not know.
    pub text: String,
    value: OnceLock<Value>,
}

impl RemoteRow {
    /// The parsed text.
    pub fn value(&self) -> &Value {
        self.value.get_or_init(|| serde_json::from_str(&self.text).unwrap_or_default())
    }
}

/// The instances of a service, for one caller.
#[derive(Clone)]
pub struct RemoteInstances {
    pub(super) rows: Arc<[RemoteRow]>,
    /// `None` if the server has applied the caller's permissions.
    pub(super) rights: Option<Arc<Rights>>,
    /// Their index in that datacenter; 0 unless they are kept.
    pub index: Index,
    pub(super) confirmed: Confirmed,
    /// Whether the last request for them has succeeded.
    pub(super) is_reachable: bool,
}

impl RemoteInstances {
    /// Decodes a response of `/v1/health/service/NAME`. If `in_wan`, WAN addresses are used where they exist.
    pub(crate) fn decode(reply: &Reply, in_wan: bool) -> Result<Self, LookupError> {
        let body = if in_wan { translate(reply.body.clone()) } else { reply.body.clone() };
        let texts: Option<Vec<&RawValue>> = serde_json::from_slice(&body)?;
        let row = |(text, verdict): (&RawValue, _)| {
            let instance = Arc::new(remote::instance(text.get(), in_wan)?);
            Ok(RemoteRow { instance, verdict, text: text.get().to_owned(), value: OnceLock::new() })
        };
        let rows = texts.into_iter().flatten().zip(Verdict::of_rows(&reply.headers)).map(row);
        let rows = rows.collect::<serde_json::Result<_>>()?;

        let confirmed = Confirmed::now(contact_of(&reply.headers));
        Ok(Self { rows, rights: None, index: Index(0), confirmed, is_reachable: true })
    }

    /// Frees the texts, which only HTTP needs.
    pub(super) fn forget_texts(&mut self) {
        Arc::get_mut(&mut self.rows).into_iter().flatten().for_each(|row| row.text = String::new());
    }

    /// The time since that datacenter's leader has confirmed them. No leader is known while it cannot be reached.
    pub fn contact(&self) -> Contact {
        Contact { known_leader: self.is_reachable && self.confirmed.contact.known_leader, ..self.confirmed.in_outage() }
    }

    /// `requester` is this agent, if the instances are of its own datacenter.
    pub(crate) fn select(
        &self,
        question: &Question<'_>,
        query: Option<&ServiceQuery>,
        requester: Option<&Requester>,
    ) -> Known {
        let selector = Selector { question, query, rights: self.rights.as_deref(), requester };
        let worst = selector.worst();
        let known = selector.select(self.rows.iter().map(|row| (&row.instance, row.verdict.protects(worst))));
        let mut confirmed = self.confirmed;
        confirmed.contact.known_leader &= self.is_reachable;
        Known { datacenter: question.datacenter.clone(), confirmed: Some(confirmed), ..known }
    }

    /// The rows that answer a question, or a prepared query with these conditions.
    pub fn served(&self, question: &Question<'_>, query: Option<&ServiceQuery>) -> Vec<(&RemoteRow, Standing)> {
        let known = self.select(question, query, None);
        self.rows.iter().zip(known.standings()).filter(|(_, standing)| standing.is_served()).collect()
    }
}
