//! No caller can take what others need, on the cluster of `lictor init`.

mod budget;
mod client;
mod listeners;
mod log;
mod streams;
mod watches;

use std::time::Duration;

use lictor_tests::{agent::Agent, wait};
use serde_json::json;

const WITHIN: Duration = Duration::from_secs(90);
const HTTPS: u16 = 8501;

fn refusals(agent: &Agent, limit: &str) -> Result<u64, String> {
    agent.gauge(&format!(r#"lictor_refused_total{{limit="{limit}"}}"#))
}

fn wait_for_refusal(agent: &Agent, limit: &str) {
    wait::until(&format!("{} reaches {limit}", agent.name), WITHIN, || {
        wait::ensure(refusals(agent, limit)? > 0, || "nothing was refused".into())
    });
}

/// Creates a token with full access, and returns its accessor ID and its secret.
fn create_token(agent: &Agent) -> [String; 2] {
    let created = agent.http().put("/v1/acl/token", &json!({"Policies": [{"Name": "global-management"}]})).unwrap();
    let token: serde_json::Value = serde_json::from_slice(&created.body).unwrap();
    ["AccessorID", "SecretID"].map(|field| token[field].as_str().unwrap().to_owned())
}

/// Checks that lookups and writes work at `agent`, and that it learns of a token's deletion at `primary`.
fn assert_serves_others(agent: &Agent, primary: &Agent) {
    assert_eq!(agent.dns().addresses("consul.service.consul").unwrap().len(), 1);
    assert_eq!(agent.dns().over_tcp().addresses("consul.service.consul").unwrap().len(), 1);
    assert_eq!(agent.passing("consul").unwrap(), ["consul"]);

    let [accessor, secret] = create_token(primary);
    let write = || agent.http().showing(None).send("PUT", "/v1/kv/a", &[("X-Consul-Token", &secret)], b"1");
    assert_eq!(write().unwrap().text().trim(), "true");

    primary.http().require("DELETE", &format!("/v1/acl/token/{accessor}"), b"").unwrap();
    wait::until("the token is revoked", WITHIN, || {
        let answer = write()?;
        wait::ensure(answer.status == 403, || answer.text())
    });
}
