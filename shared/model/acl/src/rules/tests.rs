//! Texts of policies, and their rules or errors.

use super::*;

#[test]
fn unknown_resources_and_fields_are_ignored() {
    let own = r#"operator = "write" node_prefix "" { policy = "read" } service "web" { policy = "write" }"#;
    let rules = Rules::parse(own).unwrap();
    for others in [
        r#"namespace_prefix "prod" { key_prefix "" { policy = "write" } acl = "write" }"#,
        r#"namespace "a" { policy = "write" } partition "b" { node_prefix "" { policy = "write" } }"#,
        r#"partition_prefix "" {} identity "x" { policy = "read" } identity_prefix "" { policy = "write" }"#,
        r#"keys = "write" colour "red" { policy = "maybe" }"#,
    ] {
        assert_eq!(Rules::parse(&format!("{own} {others}")).as_ref(), Ok(&rules), "{others}");
    }
    let sentinel = r#"key "a" { policy = "write" sentinel { code = "x" } colour = "red" }"#;
    assert_eq!(Rules::parse(sentinel), Rules::parse(r#"key "a" { policy = "write" }"#));
}

#[test]
fn errors_in_known_resources_are_reported() {
    for (rules, expected) in [
        (r#"key "a" { polcy = "write" }"#, "missing policy"),
        (r#"key "a" { policy = "maybe" }"#, "Invalid key policy"),
        (r#"key "a" { policy = 1 }"#, "policy must be a string"),
        (r#"service "a" { policy = "read" intentions = "maybe" }"#, "Invalid service intentions policy"),
        (r#"operator = "maybe""#, "Invalid operator policy"),
        (r#"node_prefix = "read""#, "write it as node_prefix"),
    ] {
        let error = Rules::parse(rules).unwrap_err().to_string();
        assert!(error.contains(expected), "{rules}: {error}");
    }
}

#[test]
fn a_repeated_key_replaces_no_rule() {
    let denied = r#"key "a" { policy = "deny" }"#;
    for (repeated, expected) in [
        (r#"{"key": {"a": {"policy": "deny"}, "a": {"policy": "write"}}}"#, denied),
        (r#"{"key": {"a": {"policy": "deny"}}, "key": {"a": {"policy": "write"}}}"#, denied),
        (r#"{"key": {"a": {"policy": "deny", "policy": "write"}}}"#, denied),
        (r#"{"key": {"a": {"policy": "deny"}}, "key": {}}"#, denied),
        (r#"key "a" { policy = "deny" policy = "write" }"#, denied),
        (r#"key "a" { Policy = "deny" policy = "write" }"#, denied),
        (r#"key "a" { policy = "deny" } key = [{ a { policy = "write" } }]"#, denied),
        (r#"key "a" { policy = "read" policy = "write" }"#, r#"key "a" { policy = "read" }"#),
        (r#"key "a" { policy = "write" policy = "read" }"#, r#"key "a" { policy = "read" }"#),
        (r#"operator = "deny" operator = "write""#, r#"operator = "deny""#),
        (r#"{"acl": "read", "acl": {"policy": "write"}}"#, r#"acl = "read""#),
    ] {
        assert_eq!(Rules::parse(repeated).unwrap(), Rules::parse(expected).unwrap(), "{repeated}");
    }
}

#[test]
fn a_stored_policy_may_have_an_invalid_value_that_was_replaced() {
    let stored = r#"operator = "maybe" operator = "read""#;
    assert!(Rules::parse(stored).is_err());
    assert_eq!(Rules::of_stored(stored).unwrap(), Rules::parse(r#"operator = "read""#).unwrap());
    assert!(Rules::of_stored(r#"operator = "maybe""#).is_err());
}

const READ: &str = r#"key "a" { policy = "read" }"#;

/// Consul 1.7.3 accepts each text, and grants the same.
#[test]
fn spellings_of_consul_have_its_meaning() {
    for (text, expected) in [
        (r#"KEY a { POLICY = "read", },"#, READ),
        (r#""key" = { "a" = { "policy" = "re\x61d" } }"#, READ),
        ("# a\r\nkey \"a\" {\r\npolicy = \"read\"\r\n}\r\n", READ),
        (r#"{"Key": [{"a": [{"Policy": "read"}]}], "node": [], "event": {}}"#, READ),
        (r#"key "a" { policy = "READ" }"#, READ),
        (r#"key_prefix "A" { policy = "List" }"#, r#"key_prefix "A" { policy = "list" }"#),
        (r#"node "a" { policy = "Deny" }"#, r#"node "a" { policy = "deny" }"#),
        (
            r#"service "a" { policy = "read" intentions = "Write" }"#,
            r#"service "a" { policy = "read" intentions = "write" }"#,
        ),
        (r#"service "a" { policy = "read" intentions = "" }"#, r#"service "a" { policy = "read" }"#),
        (r#"key "a" { policy = "read" intentions = true }"#, READ),
        (r#"acl = "Write" operator = "READ""#, ""),
        (r#"acl = "" keyring = "" mesh = """#, ""),
        (r#"acl = "write" acl = """#, ""),
        (r#"acl = "" acl = "read""#, r#"acl = "read""#),
        (r#"key "a" { policy = "read" } service ="#, READ),
        (r#"key "a" { policy = "read" } owners = [, "b",, "c"]"#, READ),
        (r#"key { policy = "read" }"#, r#"key "policy" { policy = "read" }"#),
        (r#"{"key": {"Policy": "read"}}"#, r#"key "Policy" { policy = "read" }"#),
        (r#"{"operator": null}"#, ""),
        (r#"{"key": {"a": {"policy": "read",},},}"#, READ),
        (r#"{"key": {"a": {"policy": "read"}"#, READ),
        (r#"{"key": {"a": {"policy": "read"}}}} # end"#, READ),
        (r#"{"key": {"a": {"policy": "read"}}, "node": }"#, READ),
        (r#"{"key": [, {} {"\x61": {"policy": "re\141d"}},,]}"#, READ),
        (r#"{"key" "a": {"policy": "read"}}"#, READ),
        (r#"{"note": "${", "key": {"a": {"policy": "read"}},}"#, READ),
    ] {
        assert_eq!(Rules::parse(text), Ok(Rules::parse(expected).unwrap()), "{text}");
    }
}

/// Consul accepts each text, and ignores its denial.
#[test]
fn no_denial_is_lost() {
    let denied = Rules::parse(r#"operator = "deny""#).ok();
    for (text, expected) in [
        (r#"operator = "Deny""#, &denied),
        ("# a\roperator = \"deny\"\r", &denied),
        (r#"{"acl": "read" "operator": "deny"}"#, &None),
        (r#"{"key": {}}, "operator": "deny"}"#, &None),
        (r#"node "a" "b" "c" { policy = "deny" }"#, &None),
    ] {
        assert_eq!(Rules::of_stored(text).ok(), *expected, "{text}");
    }
}

#[test]
fn a_stored_comment_may_continue_after_a_carriage_return() {
    assert_eq!(Rules::of_stored(&format!("# a\rb: c\n{READ}")).unwrap(), Rules::parse(READ).unwrap());
}

#[test]
fn intentions_and_the_mesh_follow_other_rules_unless_they_have_their_own() {
    use Level::{Deny, Read, Write};
    use lictor_registry::model::{EntryId, EntryKind};

    let owner = r#"service "db" { policy = "read" intentions = "write" }"#;
    let all = r#"service_prefix "" { policy = "read" intentions = "write" }"#;
    for (policies, [of_db, of_wildcard, of_mesh]) in [
        (vec![r#"service "db" { policy = "write" }"#], [Read, Read, Read]),
        (vec![r#"service "db" { policy = "write" intentions = "deny" }"#], [Deny, Deny, Read]),
        (vec![r#"service "db" { policy = "read" intentions = "list" }"#], [Read, Read, Read]),
        (vec![r#"intention "db" { policy = "write" }"#], [Deny, Deny, Read]),
        (vec![owner, r#"service "DB" { policy = "write" }"#], [Write, Read, Read]),
        (vec![all], [Write, Write, Read]),
        (vec![all, r#"service "db" { policy = "deny" }"#], [Deny, Read, Read]),
        (vec![r#"operator = "write""#], [Deny, Deny, Write]),
        (vec![r#"operator = "write" mesh = "read""#], [Deny, Deny, Read]),
    ] {
        let rules = Vec::from_iter(policies.iter().map(|text| Rules::parse(text).unwrap()));
        let rights = crate::Rights::new(&rules, false);
        let level = |kind, name| {
            let allows = |level: &Level| rights.require_entry(*level, &EntryId::new(kind, name)).is_ok();
            [Write, Read].into_iter().find(allows).unwrap_or(Deny)
        };
        let intentions = EntryKind::ServiceIntentions;
        let found = [level(intentions, "db"), level(intentions, "*"), level(EntryKind::Mesh, "mesh")];
        assert_eq!(found, [of_db, of_wildcard, of_mesh], "{policies:?}");
    }
}

#[test]
fn flaws_are_named_with_their_line() {
    use FlawKind::{Mistake, Sentinel, Tenant};

    for (text, kind, expected) in [
        (
            "\nkey_prefx \"a\" { policy = \"deny\" }",
            Mistake,
            r#"unknown rule "key_prefx" (did you mean "key_prefix"?)"#,
        ),
        ("{\n\"Services\": {\"a\": {\"policy\": \"deny\"}},}", Mistake, r#"(did you mean "service"?)"#),
        ("\nintention \"db\" { policy = \"deny\" }", Mistake, r#"unknown rule "intention" (remove it)"#),
        ("\nacl_prefix \"\" { policy = \"deny\" }", Mistake, r#"unknown rule "acl_prefix""#),
        ("service \"a\" { policy = \"write\"\nintention = \"deny\" }", Mistake, r#"(did you mean "intentions"?)"#),
        ("node \"a\" { policy = \"write\"\nintentions = \"deny\" }", Mistake, r#"unknown key "intentions""#),
        ("key \"a\" { policy = \"write\"\nkey \"b\" { policy = \"deny\" } }", Mistake, r#"unknown key "key""#),
        ("operator { policy = \"write\"\npolcy = \"deny\" }", Mistake, r#"(did you mean "policy"?)"#),
        ("key \"a\" { policy = \"deny\"\nPolicy = \"write\" }", Mistake, r#""Policy" repeats "policy" of line 1"#),
        ("key \"a\" {\npolicy = [\"deny\", \"write\"] }", Mistake, "with another value"),
        ("\nkey_prefix { policy = \"deny\" }", Mistake, r#"key_prefix has no name, so it applies only to "policy""#),
        ("{\n\"node\": [{\"Policy\": \"read\"}]}", Mistake, "node has no name"),
        ("\nacl = \"Write\"", Mistake, r#"acl = "Write" grants nothing (write "write", or remove it)"#),
        ("\noperator { policy = \"READ\" }", Mistake, r#"operator = "READ" grants nothing"#),
        ("{\"key\": {\"a\": {\"policy\": \"deny\",\n\"policy\": \"write\"}}}", Mistake, "with another value"),
        ("acl = \"read\"\nACL = \"write\"", Mistake, r#""ACL" repeats "acl" of line 1"#),
        ("acl = \"read\"\nacl { policy = \"write\" }", Mistake, r#""policy" repeats "acl" of line 1"#),
        ("\nnamespace_prefix \"\" { acl = \"deny\" }", Tenant, "within namespace_prefix have no effect"),
        ("key \"a\" { policy = \"write\"\nsentinel { code = \"x\" } }", Sentinel, "sentinel has no effect"),
    ] {
        let [flaw] = &flaws(text)[..] else { panic!("{text}: {:?}", flaws(text)) };
        let message = flaw.to_string();
        assert!(flaw.kind == kind && message.starts_with("line 2: ") && message.contains(expected), "{text}: {flaw}");
    }
}

#[test]
fn repeated_blocks_and_the_rules_of_every_consul_are_no_flaws() {
    for text in [
        r#"key "a" { policy = "deny" } key "a" { policy = "write" } key "A" { policy = "read" }"#,
        r#"{"key": {"a": {"policy": "deny"}, "a": {"policy": "write"}}, "key": [{"b": [{"policy": "read"}]}]}"#,
        r#"acl = "read" acl = "read" KeyPrefix "" { policy = "read" Policy = "read" }"#,
        r#"peering = "read" identity_prefix "" { policy = "read" intentions = "read" }"#,
        r#"acl = "Deny" operator = "" key "policy" { policy = "Write" } service "a" { policy = "READ" intentions = "Read" }"#,
        r#"{"key": {"policy": [{"policy": "read"}]}, "acl": {"policy": "write"}, "mesh": null}"#,
        &Rules::management().to_string(),
    ] {
        assert_eq!(flaws(text), [], "{text}");
    }
}
