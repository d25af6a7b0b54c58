//! Waits for what the snapshot lacks, and answers the query again: with another datacenter's data, a new copy, or a server's rows.
//!
//! An unreachable datacenter results in SERVFAIL, an unknown one in NXDOMAIN.

use std::{sync::Arc, time::Duration};

use lictor_backend::BackendError;
use lictor_config::dns::Settings;
use lictor_reads::{Caller, LookupSubject, Unresolved};
use lictor_registry::state::State;
use rand::{SeedableRng, rngs::SmallRng};
use tokio::time::timeout;

use crate::{
    answer::{Pending, QueryContext},
    handler::{PendingQuery, Reply, Step, Transport, evaluate_query},
    responder::Responder,
};

/// Timeout of one query.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Responder {
    /// Returns the next step, within the time limit.
    pub(super) async fn complete(
        &self,
        query: PendingQuery,
        transport: Transport,
        settings: &Settings,
    ) -> Option<Step> {
        let datacenter = match &query.pending {
            Pending::Instances(question) => question.datacenter.as_ref().unwrap_or(&settings.datacenter),
            Pending::Rows(lookup) => &lookup.datacenter,
        };
        // A search list makes `db.service.consul.consul`, and musl ends its search at a failure. Only a server can tell whether a
        // datacenter really has the name of the domain.
        let is_from_search_list = !self.reads.is_local(datacenter) && is_domain(datacenter, settings);
        if is_from_search_list && self.reads.backend.leader().is_none() {
            return query.give_up().map(Reply::uncached);
        }

        let mut context =
            QueryContext { has_only_subject: true, ..QueryContext::new(SmallRng::seed_from_u64(rand::random()), None) };
        let state = match self.fetch(&query.pending, &mut context, settings).await {
            Ok(Some(state)) => state,
            Err(error) if !is_from_search_list => {
                tracing::debug!(%error, lookup = ?query.pending, "DNS: lookup failed");
                return query.fail().map(Reply::uncached);
            }
            _ => return query.give_up().map(Reply::uncached),
        };
        // The names in the response belong to the datacenter of the data, to which a query may have failed over.
        let of_instances = context.awaited.as_ref().and_then(|(_, known)| known.datacenter.as_ref());
        let settings = settings.of_datacenter(of_instances.unwrap_or(datacenter));
        evaluate_query(&query.packet, transport, &state, &settings, &mut context)
    }

    /// Returns the state to answer from, and completes the context. `None` if the datacenter or the prepared query does not exist.
    async fn fetch(
        &self,
        pending: &Pending,
        context: &mut QueryContext<SmallRng>,
        settings: &Settings,
    ) -> Result<Option<Arc<State>>, Unresolved> {
        let token = self.reads.authority.dns_credential();
        let lookup = match pending {
            Pending::Rows(lookup) => lookup,
            Pending::Instances(question) => {
                let known = in_time(self.reads.resolve(question, Caller::agent(&token))).await?;
                // The view has the other names that the answer may depend on.
                let rights =
                    self.rights().ok().filter(|_| known.datacenter.is_none() && !self.reads.reader.is_withheld());
                let state = if rights.is_some() { self.reads.reader.load_full() } else { Arc::default() };
                context.rights = rights.flatten();
                let state = known.missing.is_none().then_some(state);
                context.awaited = Some((question.clone(), Box::new(known)));
                return Ok(state);
            }
        };

        if self.reads.is_local(&lookup.datacenter) {
            // Without the permissions, every name would seem not to exist.
            context.rights = Some(in_time(self.reads.authority.identify(&token)).await?.rights.clone());
        }
        match in_time(self.reads.look_up(lookup, &token)).await {
            // Most addresses are not in the registry. The recursors must still be asked about them.
            Err(_) if settings.has_other_names() && matches!(lookup.subject, LookupSubject::Address(_)) => {
                Ok(Some(Arc::new(self.reads.reader.load().assume_whole())))
            }
            rows => rows,
        }
    }
}

/// Applies the time limit of a query.
pub(super) async fn in_time<T>(work: impl Future<Output = Result<T, impl Into<Unresolved>>>) -> Result<T, Unresolved> {
    let late = |_| BackendError::Failed(format!("no response within {TIMEOUT:?}"));
    timeout(TIMEOUT, work).await.map_err(late)?.map_err(Into::into)
}

fn is_domain(datacenter: &str, settings: &Settings) -> bool {
    let mut domains = settings.alt_domain.iter().chain([&settings.domain]);
    domains.any(|domain| domain.iter().all(|label| label.eq_ignore_ascii_case(datacenter.as_bytes())))
}
