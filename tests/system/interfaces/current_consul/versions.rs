//! The answers that depend on `consul_version`.

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{agent::Agent, dns::Transport};

use super::{ROOT, secured};

/// A request, and the status and a part of the response for 1.10 and for 1.21. `ID` stands for an unused ID.
type Row = (&'static str, &'static str, [(u16, &'static str); 2]);

const ROWS: [Row; 22] = [
    ("PUT agent/service/deregister/nope", "", [(500, "Unknown service \"nope"), (404, "Unknown service ID \"nope")]),
    ("PUT agent/check/pass/nope", "", [(500, "Unknown check \"nope"), (404, "Unknown check ID \"nope")]),
    (
        "PUT agent/check/register",
        r#"{"Name": "c", "ServiceID": "nope", "TTL": "5s"}"#,
        [(500, "does not exist"), (404, "does not exist")],
    ),
    ("GET acl/policy/ID", "", [(403, "ACL not found"), (404, "Requested policy does not exist: ACL not found")]),
    ("GET acl/role/name/nope", "", [(404, ""), (404, "Requested role does not exist: ACL not found")]),
    ("GET acl/token/ID", "", [(403, "ACL not found"), (403, "token does not exist: ACL not found")]),
    ("DELETE acl/token/ID", "", [(200, "true"), (200, "true")]),
    ("DELETE acl/policy/ID", "", [(200, "true"), (404, "Cannot find policy to delete")]),
    ("DELETE acl/auth-method/nope", "", [(200, "true"), (404, "Cannot find auth method to delete")]),
    ("anonymous POST acl/logout", "", [(403, "ACL not found"), (401, "Supplied token does not exist")]),
    ("anonymous GET acl/tokens", "", [(403, "Missing acl:read"), (403, "anonymous token lacks permission 'acl:read'")]),
    ("anonymous PUT kv/a", "", [(403, "Missing key:write on a"), (403, "lacks permission 'key:write' on \"a\"")]),
    ("GET acl/policies", "", [(200, "global-management"), (200, "builtin/global-read-only")]),
    ("GET acl/tokens?servicename=s&authmethod=a", "", [(200, "[]"), (500, "can only filter by one of")]),
    ("GET catalog/nodes?partition=x", "", [(400, "\"partition\""); 2]),
    (
        "PUT catalog/register",
        r#"{"Node": "n", "Address": "a", "Service": {"Port": 1}}"#,
        [(200, "true"), (500, "service name")],
    ),
    ("GET nope", "", [(404, ""), (404, "Invalid URL path")]),
    ("GET acl/list", "", [(410, "legacy"), (404, "Invalid URL path")]),
    ("GET agent/self", "", [(200, r#""Version":"1.10.12""#), (200, r#""consul-version":"1.21.4""#)]),
    ("GET agent/members", "", [(200, "1.10.12:lictor"), (200, "1.21.4:lictor")]),
    ("PUT acl/token", r#"{"Polices": []}"#, [(200, "SecretID"), (400, r#""Polices" (did you mean "policies"?)"#)]),
    ("PUT acl/token", r#"{"ExpirationTTL": "48h"}"#, [(200, "ExpirationTime"), (200, "ExpirationTime")]),
];

#[test]
fn each_version_has_its_own_answers() {
    for (column, version) in ["1.10", "1.21"].into_iter().enumerate() {
        let agent = secured(version);
        for (request, body, expected) in ROWS {
            let (token, request) =
                request.strip_prefix("anonymous ").map_or((Some(ROOT), request), |rest| (None, rest));
            let (method, path) = request.split_once(' ').unwrap();
            let path = format!("/v1/{}", path.replace("ID", "5ca1ab1e-0000-4000-8000-00000000dead"));
            let answer = agent.http().showing(token).send(method, &path, &[], body.as_bytes()).unwrap();
            let (status, words) = expected[column];
            assert!(
                answer.status == status && answer.text().contains(words),
                "{version} {request}: {} {}",
                answer.status,
                answer.text()
            );
        }
        let reverse = agent.dns().ask(Transport::Udp, "9.2.0.192.in-addr.arpa.", RecordType::PTR).unwrap();
        assert_eq!(reverse.metadata.response_code, [ResponseCode::ServFail, ResponseCode::NXDomain][column]);
        let grpc = &agent.http().json("/v1/agent/self").unwrap()["DebugConfig"]["GRPCPort"];
        assert_eq!(*grpc, [agent.ports.grpc.into(), -1][column]);
    }
}

#[test]
fn the_default_is_the_newer_version_with_the_same_names_of_metrics() {
    let agent = Agent::dev("server").started();
    assert_eq!(agent.http().json("/v1/agent/version").unwrap()["HumanVersion"], "1.21.4");
    let metrics = agent.http().json("/v1/agent/metrics").unwrap();
    let names = metrics["Gauges"].as_array().unwrap().iter().filter_map(|gauge| gauge["Name"].as_str());
    let names: Vec<&str> = names.filter(|name| name.ends_with(".members.servers")).collect();
    assert!(names.len() == 2 && names.contains(&"consul.members.servers"), "{names:?}");
}

#[test]
fn the_command_reports_the_deletion_of_a_missing_token() {
    let missing = "-accessor-id=5ca1ab1e-0000-4000-8000-00000000dead";
    let output = secured("1.21").command(&["acl", "token", "delete", missing, &format!("-token={ROOT}")]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("token does not exist"), "{output:?}");
}
