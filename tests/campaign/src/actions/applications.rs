//! An application with heartbeats, whose token is rotated as access-control.md describes.

use serde_json::{Value, json};

use super::{Outcome, Performed, gather, one_target};
use crate::{
    clients::TTL,
    installation::{Installation, tokens},
    oracles::Violation,
    schedule::Step,
};

pub const SERVICE: &str = "rotating";

/// The application registers with one token, and goes on with another, which outlasts restores. Then the first is deleted.
pub fn rotate_token(installation: &mut Installation, step: Step) -> Performed {
    gather(installation)?;
    let at = one_target(installation, step);
    let primary = installation.operator(0);
    let created =
        installation.retry(|_| Ok(primary.put("/v1/acl/token", &json!({"Policies": [{"Name": SERVICE}]}))?))?;
    let created: Value = serde_json::from_slice(&created.body).map_err(|error| error.to_string())?;
    let [accessor, secret] = ["AccessorID", "SecretID"].map(|key| created[key].as_str().unwrap_or_default().to_owned());

    let agent = installation.nodes[at].http().showing(Some(secret.leak()));
    let service = json!({"Name": SERVICE, "Port": 100 + at, "Check": {"TTL": TTL, "Status": "passing"}});
    installation.retry(|_| Ok(agent.put("/v1/agent/service/register", &service)?))?;
    send_heartbeats(installation)?;
    installation.retry(|_| Ok(primary.require("DELETE", &format!("/v1/acl/token/{accessor}"), b"")?))?;

    installation.suspects.insert(at);
    Ok(Outcome::Done)
}

/// Sends one at each agent that has the application. All agents must run.
pub fn send_heartbeats(installation: &mut Installation) -> Result<(), Violation> {
    let check = format!("service:{SERVICE}");
    for at in installation.select(|_| true) {
        let agent = installation.nodes[at].http();
        installation.retry(|_| {
            if agent.json("/v1/agent/checks")?.get(&check).is_some() {
                agent.showing(Some(tokens::ROTATED)).put(&format!("/v1/agent/check/pass/{check}"), &Value::Null)?;
            }
            Ok(())
        })?;
    }
    Ok(())
}
