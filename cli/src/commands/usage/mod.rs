//! `lictor consumers` and `lictor top`: what the agents have counted.

pub mod consumers;
pub mod top;

use lictor_api_client::{client::Agent, own_endpoints::explain, query::Query};
use lictor_usage::Coverage;
use serde::de::DeserializeOwned;

async fn get<T: DeserializeOwned>(agent: &Agent, query: &Query) -> anyhow::Result<T> {
    agent.get(query.as_str()).await.map_err(explain)
}

/// A rate per second, with fewer decimals the higher it is.
fn rate(rate: f32) -> String {
    match rate {
        0.0 => "0".into(),
        ..0.01 => "<0.01".into(),
        ..10.0 => format!("{rate:.2}"),
        _ => format!("{rate:.0}"),
    }
}

/// The first few of these names, and how many of all are left out.
fn abbreviated_list(names: &[String], all: usize) -> String {
    let listed = &names[..names.len().min(5)];
    let more = (all > listed.len()).then(|| format!(" and {} more", all - listed.len()));
    listed.join(", ") + &more.unwrap_or_default()
}

/// A sentence about the agents that do not report.
fn silent_agents(Coverage { agents, reporting, silent, .. }: &Coverage) -> Option<String> {
    let names = abbreviated_list(silent, agents - reporting);
    (reporting < agents).then(|| format!("Only {reporting} of {agents} agents have reported. Missing: {names}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_short() {
        assert_eq!([0.0, 0.004, 0.5, 1234.6].map(rate), ["0", "<0.01", "0.50", "1235"]);
    }
}
