//! Asks the other datacenters whether they get the revocations of this primary one. Without a valid token, they cannot report here themselves.

use std::time::Duration;

use futures_util::future::join_all;
use lictor_backend::Fetch;
use lictor_base::query::encode;
use lictor_doctor::{Diagnosis, NOT_REPLICATED, Symptom, SymptomKind};
use tokio::time::timeout;

use crate::{Context, answer::MAX_BUFFERED_BYTES, remote::DOCTOR, route::Request};

/// A datacenter that does not answer has its own finding.
const LIMIT: Duration = Duration::from_secs(2);
/// Marks the request, so that two datacenters that both count as the primary one form no loop.
const FROM_PRIMARY: &str = "from-primary";

pub(super) async fn symptoms(context: &Context, request: &Request) -> Vec<Symptom> {
    let authority = &context.authority;
    // A local token is not sent to other datacenters.
    if authority.settings().has_other_primary()
        || !authority.is_global(&request.token)
        || request.query.has(FROM_PRIMARY)
    {
        return Vec::new();
    }
    let mut others = context.reads.known_datacenters();
    others.retain(|name| !context.is_own_datacenter(name));
    let symptoms = join_all(others.iter().map(|name| timeout(LIMIT, symptom_of(context, request, name)))).await;
    symptoms.into_iter().flatten().flatten().collect()
}

async fn symptom_of(context: &Context, request: &Request, datacenter: &str) -> Option<Symptom> {
    let fetch = Fetch {
        method: "GET".into(),
        path_and_query: format!("{DOCTOR}?{FROM_PRIMARY}&dc={}", encode(datacenter)),
        datacenter: datacenter.into(),
        token: request.token.clone(),
        limit: LIMIT,
        claimant: request.claimant,
        ..Fetch::default()
    };
    let body = context.backend.fetch(fetch).await.ok()?.whole(MAX_BUFFERED_BYTES).await.ok()?;
    let diagnosis: Diagnosis = serde_json::from_slice(&body).ok()?;
    if !diagnosis.findings.iter().any(|finding| finding.summary == NOT_REPLICATED) {
        return None;
    }

    let summary = format!("The datacenter {datacenter:?} does not replicate, so deleted tokens may stay valid there");
    let remedy = format!("Run `lictor doctor -datacenter={datacenter}`, and remove the cause that it names");
    Some(Symptom::warning(SymptomKind::Replication, &summary, &remedy))
}
