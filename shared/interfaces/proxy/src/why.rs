//! Asks the node's HTTP interface for the reasons that `lictor why` gives, with the proxy's token.
//!
//! The output of checks is omitted: the proxy's clients present no token, and may pass an error on to their users.

use std::{sync::Arc, time::Duration};

use lictor_backend::Fetch;
use lictor_base::query::encode;
use serde::Deserialize;
use tokio::time::timeout;

use crate::Shared;

const TIME_LIMIT: Duration = Duration::from_secs(1);
const RESPONSE_BYTES: usize = 16 << 20;
const MAX_REASONS: usize = 10;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Why {
    findings: Vec<Reason>,
    instances: Vec<Instance>,
    similar: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance {
    node: String,
    #[serde(rename = "ID")]
    id: String,
    port: u16,
    reasons: Vec<Reason>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reason {
    kind: String,
    summary: String,
}

/// Each reason begins with a line feed.
pub(crate) async fn reasons(shared: Arc<Shared>, name: String) -> String {
    let lines = timeout(TIME_LIMIT, ask(&shared, &name)).await.ok().flatten().unwrap_or_default();
    let more = (lines.len() > MAX_REASONS).then(|| format!("For more: lictor why {name}"));
    lines.into_iter().take(MAX_REASONS).chain(more).map(|line| format!("\n{line}")).collect()
}

async fn ask(shared: &Shared, name: &str) -> Option<Vec<String>> {
    let fetch = Fetch {
        method: "GET".into(),
        path_and_query: format!("/v1/lictor/why/{}", encode(name)),
        token: shared.token(),
        limit: TIME_LIMIT,
        ..Fetch::default()
    };
    let response = shared.node.http.fetch(fetch).await?;
    let status = response.status;
    let body = response.whole(RESPONSE_BYTES).await.ok()?;
    match status {
        200 => Some(serde_json::from_slice::<Why>(&body).ok()?.lines()),
        _ => Some(vec![format!("For the proxy's token: {}", String::from_utf8_lossy(&body))]),
    }
}

impl Why {
    fn lines(self) -> Vec<String> {
        let mut lines: Vec<String> = summaries(self.findings).collect();
        if !self.similar.is_empty() {
            lines.push(format!("Similar names: {}", self.similar.join(", ")));
        }
        for Instance { node, id, port, reasons } in self.instances {
            let without_port = (port == 0).then(|| "It is registered without a port".into());
            lines.extend(summaries(reasons).chain(without_port).map(|reason| format!("{id} on {node}: {reason}")));
        }
        lines
    }
}

/// Omits what concerns only the port and the token of DNS.
fn summaries(reasons: Vec<Reason>) -> impl Iterator<Item = String> {
    let concerns_dns = |kind: &str| kind == "no-dns" || kind.starts_with("dns-");
    reasons.into_iter().filter(move |reason| !concerns_dns(&reason.kind)).map(|reason| reason.summary)
}
