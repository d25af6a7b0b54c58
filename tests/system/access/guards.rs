//! Guards that show only in a whole agent: its log, its audit log, and what a sidecar copies for a caller.

use std::time::Duration;

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{agent::Agent, dns::Transport, wait};
use serde_json::{Value, json};

const MANAGEMENT: &str = "9e1d1e4f-0000-4000-8000-000000000001";
/// A secret that the cluster does not know, such as that of another cluster.
const FOREIGN: &str = "9e1d1e4f-0000-4000-8000-000000000002";
/// Longest time until a change is visible, on a busy machine.
const LIMIT: Duration = Duration::from_secs(40);

/// An agent that denies by default. The test's requests have the management token.
fn denying(agent: Agent) -> Agent {
    let tokens = format!(r#"tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }}"#);
    agent.argument(format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" {tokens} }}"#)).with_token(MANAGEMENT)
}

fn ready(agent: Agent) -> Agent {
    let agent = agent.started();
    wait::until("the management token works", LIMIT, || agent.http().json("/v1/acl/token/self"));
    agent
}

#[test]
fn logs_have_the_peer_and_no_secret() {
    let agent = denying(Agent::server("server", 1)).argument("-log-level=debug");
    let file = agent.directory().join("audit.json");
    let sink = format!(r#"sink "file" {{ type = "file" path = "{}" }}"#, file.display());
    let agent = ready(agent.argument(format!("-hcl=audit {{ enabled = true {sink} }}")));
    for (method, path, status) in [
        ("DELETE", format!("/v1/kv/a?recurse&cas=1&token={FOREIGN}"), 400),
        ("PUT", format!("/v1/kv/a?cas=1?token={FOREIGN}"), 500),
        ("GET", format!("/v1/acl/info/{FOREIGN}"), 404),
        ("GET", format!("/v1/acl/destroy/{FOREIGN}"), 405),
        ("PUT", format!("//v1/acl/clone/{FOREIGN}"), 301),
        ("GET", format!("/v1/acl/token/{MANAGEMENT}"), 403),
    ] {
        assert_eq!(agent.http().send(method, &path, &[], b"").unwrap().status, status, "{method} {path}");
    }
    agent.http().send("DELETE", "/v1/kv/last", &[("X-Forwarded-For", "127.0.0.99")], b"").unwrap();
    let audit = wait::until("the last request is in the audit log", LIMIT, || {
        let files = std::fs::read_dir(agent.directory()).unwrap().map(|entry| entry.unwrap().path());
        let files = files.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("audit"));
        let text: String = files.map(|path| std::fs::read_to_string(path).unwrap()).collect();
        wait::ensure(text.contains("/v1/kv/last") && text.ends_with('\n'), || text.clone()).map(|()| text)
    });
    let last: Value = serde_json::from_str(audit.lines().last().unwrap()).unwrap();
    assert_eq!((&last["address"], &last["forwarded_for"]), (&json!("127.0.0.1"), &json!("127.0.0.99")));
    let log = agent.log();
    assert!(log.contains("Conflicting flags") && audit.contains("/v1/acl/info/<hidden>"), "{log}\n{audit}");
    for line in log.lines().chain(audit.lines()) {
        assert!(!line.contains(MANAGEMENT) && !line.contains(FOREIGN), "{line}");
    }
}

#[test]
fn discarded_output_is_neither_stored_nor_logged() {
    let agent =
        Agent::dev("quiet").argument("-enable-script-checks").argument("-hcl=discard_check_output = true").started();
    for check in [
        json!({"Name": "passing", "TTL": "1h"}),
        json!({"Name": "failing", "TTL": "1h", "Status": "passing"}),
        json!({"Name": "script", "Args": ["sh", "-c", "echo hunter$((1 + 1)); exit 1"], "Interval": "1s"}),
    ] {
        agent.http().put("/v1/agent/check/register", &check).unwrap();
    }
    agent.http().require("PUT", "/v1/agent/check/pass/passing?note=hunter2", b"").unwrap();
    agent.http().put("/v1/agent/check/update/failing", &json!({"Status": "critical", "Output": "hunter2"})).unwrap();
    wait::until("the catalog has all results", LIMIT, || {
        let found = ["passing", "script", "failing"].map(|check| agent.check_status("quiet", check).ok().flatten());
        wait::ensure(found == ["passing", "warning", "critical"].map(|status| Some(status.into())), || {
            format!("{found:?}")
        })
    });

    for path in ["/v1/health/node/quiet", "/v1/agent/checks", "/v1/lictor/history/events"] {
        let text = agent.http().json(path).unwrap().to_string();
        assert!(!text.contains("hunter2"), "{path}: {text}");
    }
    assert!(!agent.log().contains("hunter2"), "{}", agent.log());
}

#[test]
fn a_sidecar_copies_nothing_for_a_caller_without_permissions() {
    let server = ready(denying(Agent::server("server", 1)));
    for name in ["hidden", "last"] {
        let instance = json!({"Node": format!("on-{name}"), "Address": "192.0.2.1", "Service": {"Service": name}});
        server.http().put("/v1/catalog/register", &instance).unwrap();
    }
    let query = json!({"Name": "find", "Service": {"Service": "hidden"}}).to_string();
    assert_eq!(server.http().send("POST", "/v1/query", &[], query.as_bytes()).unwrap().status, 200);
    let sidecar = Agent::sidecar("sidecar").joining([&server.ports]).argument(r#"-hcl=catalog_copy { mode = "used" }"#);
    let sidecar = ready(denying(sidecar));
    wait::until("the sidecar has the query", LIMIT, || sidecar.http().showing(None).json("/v1/query/find/execute"));
    assert_eq!(sidecar.http().showing(None).get("/v1/query/find/explain").unwrap().status, 403);
    for path in ["/v1/health/service/hidden", "/v1/health/node/on-hidden", "/v1/catalog/service/hidden?index=1"] {
        assert_eq!(sidecar.http().showing(None).json(path), Ok(json!([])), "{path}");
    }
    for name in ["hidden.service.consul", "on-hidden.node.consul"] {
        let answer = sidecar.dns().ask(Transport::Udp, name, RecordType::A).unwrap();
        assert_eq!(answer.metadata.response_code, ResponseCode::NXDomain, "{name}");
    }
    // A blocking query waits for its copy, and the copies requested earlier arrive no later.
    sidecar.http().json("/v1/health/service/last?index=1").unwrap();

    let mut server = server;
    server.kill();
    let has_copy = |path: &str| sidecar.http().get(&format!("{path}?stale")).unwrap().status == 200;
    let copied = ["/v1/health/service/last", "/v1/health/service/hidden", "/v1/health/node/on-hidden"].map(has_copy);
    assert_eq!(copied, [true, false, false]);
}
