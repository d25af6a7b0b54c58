//! The part of `lictor status` for an agent without a leader: the age of its data, the missing servers, and the hints of gossip.

use std::time::Duration;

use hyper::HeaderMap;
use lictor_api_client::{
    client::{Agent, ClientError},
    query::Query,
    target::HttpFlags,
};
use lictor_http::json::outage::OutageRow;
use lictor_registry::view::Age;
use lictor_terminal::{age::rounded, table::aligned, text::one_line};

use super::Report;

/// The age of a response's data, unless it is unknown.
pub(super) fn age(headers: &HeaderMap) -> Option<Duration> {
    let milliseconds = headers.get("x-consul-lastcontact")?.to_str().ok()?.parse().ok()?;
    match Age::from_reported(Duration::from_millis(milliseconds)) {
        Age::Known(age) => Some(age),
        Age::Assumed(_) | Age::Unknown => None,
    }
}

/// The agent's description of the outage. It is empty at an agent of Consul, which lacks the endpoint.
pub(super) async fn fetch(agent: &Agent, http: &HttpFlags) -> Result<OutageRow, ClientError> {
    let query = Query::new("/v1/lictor/outage").in_datacenter(http);
    let response = agent.find(query.as_str()).await?;
    if response.found { agent.decode(query.as_str(), &response.body) } else { Ok(OutageRow::default()) }
}

pub(super) fn missing_servers(outage: &OutageRow) -> Vec<String> {
    outage.servers.iter().filter(|server| server.missing).map(|server| server.node.clone()).collect()
}

/// A line that names these servers; `None` if there is none.
pub(super) fn missing_line(names: &[String]) -> Option<String> {
    let names: Vec<String> = names.iter().map(|name| one_line(name)).collect();
    (!names.is_empty()).then(|| format!("Missing servers: {}", names.join(", ")))
}

impl Report {
    /// The table of hints, followed by an empty line; empty without hints.
    pub(super) fn hint_table(&self) -> String {
        if self.hints.is_empty() {
            return String::new();
        }
        let rows = self.hints.iter().map(|hint| {
            let (instance, service) = match hint.service_id.as_str() {
                "" => ("(host)", "-"),
                id => (id, hint.service.as_str()),
            };
            Vec::from([&hint.node, instance, service, &hint.state, &hint.reason].map(one_line))
        });
        aligned(&["Node", "Instance", "Service", "Status", "Gossip"], rows) + "\n"
    }

    /// The warning for data that no leader has confirmed.
    pub(super) fn outage_warning(&self) -> String {
        let age = match self.age_seconds {
            Some(seconds) => format!("The data is {} old", rounded(seconds)),
            None => "The age of the data is unknown".into(),
        };
        let first = "No leader is known: this is the last state that the agent has received (see: lictor doctor)";
        let lines = [first.into(), age].into_iter().chain(missing_line(&self.missing_servers));
        lines.collect::<Vec<_>>().join("\n")
    }
}
