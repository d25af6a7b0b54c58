//! `lictor acl`: its requests, output and errors.

use crate::mock_agent::{CommandOutput, LICTOR, MockAgent, command, reply};

const POLICY_ID: &str = "3f8a0000-0000-0000-0000-000000000001";
const POLICY: &str = r#"{"ID":"3f8a0000-0000-0000-0000-000000000001","Name":"web","Description":"d","Rules":"key \"a\" {}","Hash":"AAEC","CreateIndex":5,"ModifyIndex":9}"#;
const ROLE: &str = r#"{"ID":"7c000000-0000-0000-0000-000000000001","Name":"ops","Description":"","Policies":[{"ID":"3f8a0000-0000-0000-0000-000000000001","Name":"web"}],"Hash":"AAEC","CreateIndex":5,"ModifyIndex":9}"#;
const TOKEN_ID: &str = "ab000000-0000-0000-0000-000000000001";
const TOKEN: &str = r#"{"AccessorID":"ab000000-0000-0000-0000-000000000001","SecretID":"5ec2e700-0000-0000-0000-000000000001","Description":"for web","Policies":[{"ID":"3f8a0000-0000-0000-0000-000000000001","Name":"web"}],"Local":false,"CreateTime":"2026-01-01T00:00:00Z","Hash":"AAEC","CreateIndex":5,"ModifyIndex":9}"#;
const TOKEN_TEXT: &str = "AccessorID:       ab000000-0000-0000-0000-000000000001\n\
     SecretID:         5ec2e700-0000-0000-0000-000000000001\nDescription:      for web\nLocal:            false\n\
     Create Time:      2026-01-01T00:00:00Z\nPolicies:\n   3f8a0000-0000-0000-0000-000000000001 - web\n";
const RULE: &str = r#"{"ID":"9b000000-0000-0000-0000-000000000001","Description":"","AuthMethod":"builds","Selector":"","BindType":"service","BindName":"web","CreateIndex":5,"ModifyIndex":9}"#;
const METHOD: &str =
    r#"{"Name":"builds","Type":"jwt","Description":"d","Config":{"a":1},"CreateIndex":5,"ModifyIndex":9}"#;

/// An agent with one object of each kind, also in lists. Longer keys come first, because the first match is used.
fn agent() -> MockAgent {
    let listed = |row: &str| format!("[{row}]");
    MockAgent::new(&[
        ("/v1/acl/policies", &listed(POLICY)),
        ("/v1/acl/policy", POLICY),
        ("/v1/acl/roles", &listed(ROLE)),
        ("/v1/acl/role", ROLE),
        ("/v1/acl/tokens", &listed(&TOKEN.replace(r#""SecretID":"5ec2e700-0000-0000-0000-000000000001","#, ""))),
        ("/v1/acl/token", TOKEN),
        ("/v1/acl/auth-methods", &listed(METHOD)),
        ("/v1/acl/auth-method", METHOD),
        ("/v1/acl/binding-rules", &listed(RULE)),
        ("/v1/acl/binding-rule", RULE),
        ("/v1/acl/bootstrap", TOKEN),
        ("/v1/agent/token", ""),
    ])
}

fn invoke(line: &str) -> (CommandOutput, Vec<String>) {
    let agent = agent();
    (agent.invoke(line), agent.asked())
}

#[test]
fn each_command_asks_its_endpoint() {
    let policy = format!("/v1/acl/policy/{POLICY_ID}");
    let token = format!("/v1/acl/token/{TOKEN_ID}");
    let rule = "/v1/acl/binding-rule/9b000000-0000-0000-0000-000000000001";
    let role = "/v1/acl/role/7c000000-0000-0000-0000-000000000001";
    for (line, request) in [
        ("acl policy create -name=web -rules=x -valid-datacenter=dc1 -description=d",
            r#"PUT /v1/acl/policy {"Datacenters":["dc1"],"Description":"d","Name":"web","Rules":"x"}"#.into()),
        ("acl policy read -name=web -stale", "GET /v1/acl/policy/name/web?stale=".into()),
        ("acl policy read -id=3f", format!("GET {policy}")),
        ("acl policy update -name=web -description=e",
            format!(r#"PUT {policy} {{"Description":"e","ID":"{POLICY_ID}","Name":"web","Rules":"key \"a\" {{}}"}}"#)),
        ("acl policy update -id=3f8a -name=w -no-merge -rules=x",
            format!(r#"PUT {policy} {{"ID":"{POLICY_ID}","Name":"w","Rules":"x"}}"#)),
        ("acl policy delete -name=web -datacenter=dc2", format!("DELETE {policy}?dc=dc2")),
        ("acl policy update -name=web -no-merge -rules= -force",
            format!(r#"PUT {policy}?force= {{"ID":"{POLICY_ID}","Name":"web","Rules":""}}"#)),
        ("acl policy list", "GET /v1/acl/policies".into()),
        ("acl role create -name=ops -policy-id=3f -service-identity=web:dc1 -node-identity=n:dc1",
            format!(r#"PUT /v1/acl/role {{"Name":"ops","NodeIdentities":[{{"Datacenter":"dc1","NodeName":"n"}}],"Policies":[{{"ID":"{POLICY_ID}"}}],"ServiceIdentities":[{{"Datacenters":["dc1"],"ServiceName":"web"}}]}}"#)),
        ("acl role read -name=ops", "GET /v1/acl/role/name/ops".into()),
        ("acl role update -name=ops -policy-name=web -no-merge -description=x",
            format!(r#"PUT {role} {{"Description":"x","ID":"7c000000-0000-0000-0000-000000000001","Name":"ops","Policies":[{{"Name":"web"}}]}}"#)),
        ("acl role delete -id=7", format!("DELETE {role}")),
        ("acl role list", "GET /v1/acl/roles".into()),
        ("acl token create -policy-name=web -role-name=ops -local -expires-ttl=1h",
            r#"PUT /v1/acl/token {"ExpirationTTL":"1h","Local":true,"Policies":[{"Name":"web"}],"Roles":[{"Name":"ops"}]}"#.into()),
        ("acl token read -self -expanded", "GET /v1/acl/token/self?expanded=true".into()),
        ("acl token read -id=ab", format!("GET {token}")),
        ("acl token read -id=anonymous", "GET /v1/acl/token/00000000-0000-0000-0000-000000000002".into()),
        ("acl token delete -accessor-id=ab", format!("DELETE {token}")),
        ("acl token delete -accessor-id=ab -force", format!("DELETE {token}?force=")),
        ("acl token list", "GET /v1/acl/tokens".into()),
        ("acl token clone -accessor-id=ab -description=x", format!(r#"PUT {token}/clone {{"Description":"x"}}"#)),
        ("acl set-agent-token agent s", r#"PUT /v1/agent/token/agent {"Token":"s"}"#.into()),
        ("acl set-agent-token config_file_service_registration s",
            r#"PUT /v1/agent/token/config_file_service_registration {"Token":"s"}"#.into()),
        ("acl set-agent-token agent_master s", r#"PUT /v1/agent/token/recovery {"Token":"s"}"#.into()),
        ("acl auth-method create -name=builds -type=jwt -config={} -max-token-ttl=1h",
            r#"PUT /v1/acl/auth-method {"Config":{},"MaxTokenTTL":"1h","Name":"builds","Type":"jwt"}"#.into()),
        ("acl auth-method read -name=builds", "GET /v1/acl/auth-method/builds".into()),
        ("acl auth-method update -name=builds -display-name=b",
            r#"PUT /v1/acl/auth-method/builds {"Config":{"a":1},"Description":"d","DisplayName":"b","Name":"builds","Type":"jwt"}"#.into()),
        ("acl auth-method delete -name=builds", "DELETE /v1/acl/auth-method/builds".into()),
        ("acl auth-method list", "GET /v1/acl/auth-methods".into()),
        ("acl binding-rule create -method=builds -bind-name=web",
            r#"PUT /v1/acl/binding-rule {"AuthMethod":"builds","BindName":"web","BindType":"service"}"#.into()),
        ("acl binding-rule create -method=b -bind-type=templated-policy -bind-name=builtin/node -bind-vars=name=a",
            r#"PUT /v1/acl/binding-rule {"AuthMethod":"b","BindName":"builtin/node","BindType":"templated-policy","BindVars":{"Name":"a"}}"#.into()),
        ("acl binding-rule read -id=9b", format!("GET {rule}")),
        ("acl binding-rule update -id=9b -bind-type=role",
            format!(r#"PUT {rule} {{"AuthMethod":"builds","BindName":"web","BindType":"role","Description":"","ID":"9b000000-0000-0000-0000-000000000001","Selector":""}}"#)),
        ("acl binding-rule delete -id=9b", format!("DELETE {rule}")),
        ("acl binding-rule list -method=builds", "GET /v1/acl/binding-rules?authmethod=builds".into()),
    ] {
        let (printed, asked) = invoke(line);
        assert_eq!((printed.code, printed.err.as_str()), (0, ""), "{line}");
        assert_eq!(asked.last(), Some(&request), "{line}");
    }
}

#[test]
fn a_policy_is_not_emptied_by_accident() {
    let (printed, asked) = invoke("acl policy update -name=web -rules=");
    assert!(printed.code == 1 && printed.err.contains("(-force)"), "{printed:?}");
    assert_eq!(asked, ["GET /v1/acl/policy/name/web"]);
}

#[test]
fn an_updated_token_has_what_is_named_and_what_is_merged() {
    let granted = r#""Policies":[{"Name":"web"}],"Roles":[{"Name":"admins"}],"ServiceIdentities":[{"ServiceName":"a"}],"NodeIdentities":[{"NodeName":"n","Datacenter":"dc1"}]"#;
    let token = format!(r#"{{"AccessorID":"{TOKEN_ID}","SecretID":"s","Description":"d",{granted}}}"#);
    // The expected names of policies, roles, services and nodes in the request.
    for (flags, expected) in [
        ("-policy-name=narrow", "narrow|||"),
        ("-description=new", "|||"),
        ("-policy-name=b -merge-policies", "web b|||"),
        ("-merge-policies -merge-roles", "web|admins||"),
        ("-role-name=b -merge-service-identities -merge-node-identities", "|b|a|n"),
        ("-append-policy-name=b", "web b|admins|a|n"),
        ("-append-node-identity=m:dc1 -policy-name=b", "b|admins|a|n m"),
    ] {
        let agent = MockAgent::new(&[("/v1/acl/token/", &token)]);
        assert_eq!(agent.invoke(&format!("acl token update -id={TOKEN_ID} {flags}")).code, 0, "{flags}");
        let asked = agent.asked();
        let (_, body) = asked.last().unwrap().split_once(" {").unwrap();
        let body: serde_json::Value = serde_json::from_str(&format!("{{{body}")).unwrap();
        let names = |kind: &str, name: &str| {
            let things = body[kind].as_array().into_iter().flatten();
            things.map(|thing| thing[name].as_str().unwrap()).collect::<Vec<_>>().join(" ")
        };
        let found = [
            names("Policies", "Name"),
            names("Roles", "Name"),
            names("ServiceIdentities", "ServiceName"),
            names("NodeIdentities", "NodeName"),
        ];
        assert_eq!(found.join("|"), expected, "{flags}");
    }
}

#[test]
fn output_has_consuls_labels_or_is_json() {
    let policy = format!("ID:           {POLICY_ID}\nName:         web\nDescription:  d\nDatacenters:\n");
    let listed = TOKEN_TEXT.replace("SecretID:         5ec2e700-0000-0000-0000-000000000001\n", "");
    for (line, out) in [
        ("acl policy read -name=web", format!("{policy}Rules:\nkey \"a\" {{}}\n")),
        (
            "acl policy read -name=web -meta",
            format!("{policy}Hash:         000102\nCreate Index: 5\nModify Index: 9\nRules:\nkey \"a\" {{}}\n"),
        ),
        ("acl policy delete -id=3f", format!("Policy \"{POLICY_ID}\" deleted successfully\n")),
        ("acl token read -self", TOKEN_TEXT.into()),
        ("acl token create -policy-name=web", TOKEN_TEXT.into()),
        ("acl token list", listed),
        ("acl token delete -accessor-id=ab", format!("Token \"{TOKEN_ID}\" deleted successfully\n")),
        ("acl set-agent-token default s", "ACL token \"default\" set successfully\n".into()),
    ] {
        assert_eq!(invoke(line).0.out, out, "{line}");
    }
    let agent = MockAgent::new(&[("/v1/acl/tokens", &format!("[{TOKEN}]"))]);
    let json = agent.invoke("acl token list -format=json").out;
    assert!(
        json.starts_with("[\n    {\n        \"AccessorID\": \"ab000000-") && json.ends_with("    }\n]\n"),
        "{json}"
    );
    assert!(json.contains("\"SecretID\": \"5ec2e700-"), "a secret that the agent gives is shown: {json}");
}

#[test]
fn the_first_token_is_printed_and_its_holder_warned() {
    let (first, asked) = invoke("acl bootstrap");
    assert_eq!((first.code, first.out.as_str()), (0, TOKEN_TEXT));
    assert!(first.err.starts_with("Warning: ") && first.err.lines().count() == 1, "{first:?}");
    assert!(!first.err.contains("SecretID"), "`2>&1 | grep SecretID` finds one line: {first:?}");
    assert_eq!(asked, ["PUT /v1/acl/bootstrap"]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    std::fs::write(&file, "5ec2e700-0000-0000-0000-000000000001\n").unwrap();
    let (given, asked) = invoke(&format!("acl bootstrap -format=json {}", file.display()));
    assert!(given.code == 0 && given.out.starts_with("{\n    \"AccessorID\""), "{given:?}");
    assert_eq!(given.err, "", "`2>&1 | jq` reads JSON alone");
    assert_eq!(asked, [r#"PUT /v1/acl/bootstrap {"BootstrapSecret":"5ec2e700-0000-0000-0000-000000000001"}"#]);
}

#[test]
fn failure_prints_one_line_and_writes_no_file() {
    for (line, err) in [
        ("acl policy create -rules=x", "Missing required '-name' flag"),
        (
            "acl policy create -name=a -rules=@/nonexistent",
            "Error loading rules: Failed to read file \"/nonexistent\": No such file or directory (os error 2)",
        ),
        ("acl policy read", "Must specify either the -id or -name parameters"),
        ("acl policy read -id=4", "No policy has an ID that starts with \"4\""),
        (
            "acl token create",
            "A token needs permissions: give at least one -policy-name, -policy-id, -role-name, -role-id, -service-identity, -node-identity or -templated-policy",
        ),
        (
            "acl token create -policy-name=a -expires-ttl=5",
            "-expires-ttl: time: missing unit in duration \"5\" (try \"5s\")",
        ),
        (
            "acl token create -policy-id=4",
            "Error resolving policy ID \"4\": No policy has an ID that starts with \"4\"",
        ),
        ("acl token update -description=x", "Must specify the -accessor-id parameter"),
        (
            "acl token update -accessor-id=ab -policy-name=a -append-policy-id=3f",
            "-policy... replaces and -append-policy... adds: give one of them",
        ),
        (
            "acl token create -node-identity=n",
            "invalid value 'n' for '--node-identity <NAME:DC>': \"n\" is not NAME:DATACENTER (try host-1:dc1) (see lictor acl token create --help)",
        ),
        ("acl token update -accessor-id=ab -upgrade-legacy", "Can't use -upgrade-legacy on a non-legacy token"),
        (
            "acl policy create -name=a -from-token=ab",
            "-from-token: tokens have no rules in this version (give the rules with -rules)",
        ),
        ("acl auth-method create -name=a", "Missing required '-type' flag"),
        ("acl binding-rule create -method=a", "Missing required '-bind-name' flag"),
        (
            "acl binding-rule create -method=a -bind-name=b -bind-vars=name=c",
            "Cannot specify -bind-vars when -bind-type is not templated-policy",
        ),
        ("acl binding-rule update -id=9b -no-merge -bind-type=role", "Missing required '-bind-name' flag"),
    ] {
        let (printed, asked) = invoke(line);
        assert_eq!(printed, CommandOutput { code: 1, out: String::new(), err: format!("{err}\n") }, "{line}");
        assert!(asked.iter().all(|request| request.starts_with("GET ")), "{line}: {asked:?}");
    }
    let two = format!("[{POLICY},{}]", POLICY.replace("3f8a0000", "3f8b0000"));
    let several = MockAgent::new(&[("/v1/acl/policies", &two)]).invoke("acl policy read -id=3F8");
    assert_eq!(several.err, "2 policies have IDs that start with \"3F8\": give a longer prefix\n");
}

/// An agent that refuses every request except reading the client's own token.
fn refusing(status: &'static str, reason: &'static str, caller: Result<&'static str, ()>) -> MockAgent {
    MockAgent::answering(move |request| match caller {
        Ok(accessor) if request.contains("/v1/acl/token/self") => {
            reply("200 OK", &format!(r#"{{"AccessorID":"{accessor}"}}"#))
        }
        Err(()) if request.contains("/v1/acl/token/self") => reply("403 Forbidden", "ACL not found"),
        _ => reply(status, reason),
    })
}

#[test]
#[allow(clippy::too_many_lines, reason = "a table")]
fn denied_request_names_the_token_and_the_remedy() {
    let missing = "Permission denied: Missing key:write on a";
    let anonymous = "00000000-0000-0000-0000-000000000002";
    for (status, reason, caller, arguments, expected) in [
        (
            "403 Forbidden",
            missing,
            Ok(anonymous),
            &["kv", "put", "a", "x"][..],
            &["No token was given. Give one with -token-file=FILE", "lictor acl bootstrap"][..],
        ),
        (
            "403 Forbidden",
            missing,
            Ok("acc-1"),
            &["kv", "put", "a", "x"],
            &["No token was given, and the agent's default token (accessor acc-1)"],
        ),
        (
            "403 Forbidden",
            missing,
            Ok("acc-1"),
            &["kv", "put", "-token=secret-1", "a", "x"],
            &[
                "The token from -token (accessor acc-1) lacks the permission",
                "lictor acl token read -accessor-id=acc-1 -expanded",
            ],
        ),
        (
            "403 Forbidden",
            missing,
            Err(()),
            &["members", "-token=secret-1"],
            &["The token from -token lacks the permission"],
        ),
        (
            "403 Forbidden",
            "ACL not found",
            Err(()),
            &["members", "-token=secret-1"],
            &["Unknown token from -token", "expired or deleted"],
        ),
        (
            "403 Forbidden",
            "ACL not found",
            Ok("acc-1"),
            &["acl", "policy", "read", "-name=a", "-token=secret-1"],
            &["(accessor acc-1) is valid, so the requested object does not exist"],
        ),
        (
            "401 Unauthorized",
            "ACL support disabled",
            Err(()),
            &["acl", "policy", "list"],
            &["Access control is disabled at this agent", "enabled = true"],
        ),
        (
            "403 Forbidden",
            "Permission denied: ACL bootstrap no longer allowed (reset index: 7)",
            Err(()),
            &["acl", "bootstrap"],
            &["acl-bootstrap-reset"],
        ),
    ] {
        let agent = refusing(status, reason, caller);
        let printed = crate::mock_agent::invoke(LICTOR, arguments, agent.address);
        let lines: Vec<&str> = printed.err.lines().collect();
        let code = status.split(' ').next().unwrap();
        assert_eq!((printed.code, lines.len()), (1, 2), "{printed:?}");
        assert!(lines[0].ends_with(&format!("Unexpected response code: {code} ({reason})")), "{printed:?}");
        assert!(expected.iter().all(|part| lines[1].contains(part)), "{printed:?}");
        let ends_with_command = lines[1].contains(": lictor ");
        assert_eq!(lines[1].ends_with('.'), !ends_with_command, "{printed:?}");
        assert!(!printed.err.contains("secret-1"), "{printed:?}");
    }
}

#[test]
fn a_secret_in_the_place_of_an_accessor_is_not_repeated() {
    // A secret that is passed as an accessor ID by mistake must not end up in build logs.
    let secret = "5ec2e700-0000-0000-0000-000000000001";
    for command in ["read", "update", "delete", "clone"] {
        let mistaken = refusing("403 Forbidden", "ACL not found", Err(()));
        let printed = mistaken.invoke(&format!("acl token {command} -accessor-id={secret}"));
        assert!(
            printed.code == 1 && printed.err.contains("token \"5ec2e700\"...") && !printed.err.contains(secret),
            "{printed:?}"
        );
    }
}

#[test]
fn not_every_403_is_about_rights() {
    let other = refusing("403 Forbidden", "Remote exec is disabled", Err(())).invoke("event -name=a");
    assert_eq!(other.err.lines().count(), 1, "{other:?}");
}

#[test]
fn a_token_of_a_file_or_the_environment_is_sent_and_named() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, "secret-1\n").unwrap();
    let file = file.to_str().unwrap();
    for (arguments, variables, origin) in [
        (&["members", "-token-file", file][..], &[("CONSUL_HTTP_TOKEN", "secret-2")][..], "-token-file"),
        (&["members"][..], &[("CONSUL_HTTP_TOKEN", "secret-2")][..], "CONSUL_HTTP_TOKEN"),
        (&["members"][..], &[("CONSUL_HTTP_TOKEN_FILE", file)][..], "CONSUL_HTTP_TOKEN_FILE"),
    ] {
        let agent = refusing("403 Forbidden", "Permission denied: Missing node:read", Ok("acc-1"));
        let mut command = command(LICTOR, arguments, &agent.address.to_string());
        let output = command.envs(variables.iter().copied()).output().unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(
            printed.contains(&format!("The token from {origin} (accessor acc-1)")) && !printed.contains("secret-"),
            "{printed}"
        );
    }
}
