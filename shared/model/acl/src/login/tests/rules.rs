//! Which identities binding rules match, and which permissions they give.

use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::{Bind, BindingRule, Grants, Index, NodeIdentity, Policy, Role, ServiceIdentity, TemplatedPolicy},
    state::{AccessRow, StateWithKeys},
};
use uuid::Uuid;

use super::*;

const ROLE: Uuid = Uuid::from_u128(7);
const POLICY: Uuid = Uuid::from_u128(8);

fn alice() -> Identity {
    let values = [("name", Some("Alice")), ("team", Some("payments")), ("empty", Some("")), ("missing", None)];
    let lists = [("groups", vec!["ops", "dev"]), ("none", vec![])];
    Identity::Claims(Claims {
        values: values.map(|(name, value)| (name.into(), value.map(str::to_string))).into(),
        lists: lists.map(|(name, list)| (name.into(), list.into_iter().map(str::to_string).collect())).into(),
    })
}

fn method_of_alice() -> Method {
    let mut config = config(&Issuer::of("RS256"), "RS256");
    config["ClaimMappings"] = json!({"sub": "name", "team": "team", "e": "empty", "m": "missing"});
    config["ListClaimMappings"] = json!({"g": "groups", "n": "none"});
    Method::Jwt(method(&config))
}

fn rule(bind: Bind, name: &str, selector: &str) -> BindingRule {
    let id = Uuid::from_u128(1);
    BindingRule { id, bind, bind_name: name.into(), selector: selector.into(), ..BindingRule::default() }
}

/// A registry with a role and a policy.
fn state() -> StateWithKeys {
    let mut state = StateWithKeys::default();
    let row = AccessRow::Role(std::sync::Arc::new(Role { id: ROLE, name: "Ops".into(), ..Role::default() }));
    let policy = Policy { id: POLICY, name: "team/Read".into(), ..Policy::default() };
    for (index, row) in [(1, row), (2, AccessRow::Policy(std::sync::Arc::new(policy)))] {
        let put = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
        state.apply(Index(index), Time(1), &Command::Access(put));
    }
    state
}

fn service(name: &str) -> Grants {
    let service = ServiceIdentity { service: name.into(), datacenters: Vec::new() };
    Grants { services: vec![service], ..Grants::default() }
}

#[test]
fn rule_applies_to_identities_that_match_its_selector() {
    for (selector, is_for) in [
        ("", true),
        ("value.team == payments", true),
        ("value.team == Payments", false),
        ("value.team != payments", false),
        ("value.name matches \"^A\" and ops in list.groups", true),
        ("ops not in list.groups", false),
        ("list.groups contains dev or value.team == x", true),
        ("list.none is empty", true),
        ("list.groups is empty", false),
        ("value.empty == \"\"", true),
        ("empty in value", true),
        ("missing in value", false),
        ("missing not in value", true),
        ("value.missing == \"\"", false),
        ("value.missing != x", true),
        ("not (value[\"team\"] == payments)", false),
        ("\"/value/team\" == payments", true),
        ("team in value", true),
        ("unmapped in value", false),
        ("value is empty", false),
    ] {
        let rule = rule(Bind::Service, "web", selector);
        assert_eq!(check_rule(&rule, &method_of_alice()), Ok(()), "{selector}");
        let found = grants(&alice(), [&rule].into_iter(), &state(), "dc1");
        let expected = if is_for { Ok(service("web")) } else { Err(LoginError::NoRule) };
        assert_eq!(found, expected, "{selector}");
    }
}

#[test]
fn a_rule_that_names_what_is_not_mapped_is_for_nobody() {
    for selector in [
        "value.unmapped == x",
        "value.unmapped != x",
        "x in list.unmapped",
        "value.groups == x",
        "x in list.team",
        "value.team == payments or value.unmapped == x",
    ] {
        let rule = rule(Bind::Service, "web", selector);
        assert_eq!(check_rule(&rule, &method_of_alice()), Ok(()), "{selector}");
        assert_eq!(grants(&alice(), [&rule].into_iter(), &state(), "dc1"), Err(LoginError::NoRule), "{selector}");
    }
}

#[test]
fn selectors_that_can_never_be_evaluated_are_refused() {
    for selector in [
        "list is empty",
        "list.groups == x",
        "value.team.x == x",
        "other == x",
        "not not-an-expression",
        "value.team matches \"(\"",
    ] {
        let rule = rule(Bind::Service, "web", selector);
        let found = check_rule(&rule, &method_of_alice());
        assert!(matches!(found, Err(RuleError::Selector(_))), "{selector}: {found:?}");
        assert_eq!(grants(&alice(), [&rule].into_iter(), &state(), "dc1"), Err(LoginError::NoRule), "{selector}");
    }
}

#[test]
fn names_are_made_of_what_is_known() {
    for (bind, template, made) in [
        (Bind::Service, "web", Some("web")),
        (Bind::Service, "${value.team}-api", Some("payments-api")),
        (Bind::Service, "x-${ value.name }-${value.team}", Some("x-alice-payments")),
        (Bind::Service, "${value.empty}", None),
        (Bind::Service, "${value.empty}-x", None),
        (Bind::Node, "${value.name}", Some("alice")),
        (Bind::Role, "Ops", Some("Ops")),
        (Bind::Policy, "team/Read", Some("team/Read")),
    ] {
        let rule = rule(bind, template, "");
        assert_eq!(check_rule(&rule, &method_of_alice()), Ok(()), "{template}");
        let found = grants(&alice(), [&rule].into_iter(), &state(), "dc1");
        let Some(made) = made else {
            assert!(matches!(found, Err(LoginError::Name { .. })), "{template}: {found:?}");
            continue;
        };
        let expected = match bind {
            Bind::Service => service(made),
            Bind::Node => {
                let node = NodeIdentity { node: made.into(), datacenter: "dc1".into() };
                Grants { nodes: vec![node], ..Grants::default() }
            }
            Bind::Role => Grants { roles: vec![ROLE], ..Grants::default() },
            Bind::Policy | Bind::TemplatedPolicy => Grants { policies: vec![POLICY], ..Grants::default() },
        };
        assert_eq!(found, Ok(expected), "{template}");
    }
}

#[test]
fn names_that_can_never_be_made_are_refused() {
    let long = "x".repeat(2000);
    for (bind, template, expected) in [
        (Bind::Service, "Web", "is not a valid name of a service"),
        (Bind::Service, "${value.unmapped}", "\"value.unmapped\" is not mapped"),
        (Bind::Service, "${list.groups}", "\"list.groups\" is not mapped"),
        (Bind::Service, "${team}", "\"team\" is not mapped"),
        (Bind::Service, "${upper(value.team)}", "is not mapped"),
        (Bind::Service, "${value.team", "unterminated"),
        (Bind::Service, "$${value.team}", "the result \"${value.team}\""),
        (Bind::Node, "a b", "is not a valid name of a node"),
        (Bind::Role, "a/b", "is not a valid name of a role"),
        (Bind::Policy, "a/b/c", "is not a valid name of a policy"),
        (Bind::Role, &long, "longer than"),
    ] {
        let found = check_rule(&rule(bind, template, ""), &method_of_alice()).unwrap_err().to_string();
        assert!(found.contains(expected), "{template}: {found}");
    }
}

#[test]
fn duplicate_permissions_are_merged() {
    let rules = [
        rule(Bind::Service, "web", ""),
        rule(Bind::Service, "${value.team}", "ops in list.groups"),
        rule(Bind::Service, "web", "value.team == payments"),
        rule(Bind::Service, "secret", "admins in list.groups"),
        rule(Bind::Role, "Ops", ""),
        rule(Bind::Role, "Ops", ""),
        rule(Bind::Role, "absent", ""),
    ];
    let found = grants(&alice(), rules.iter(), &state(), "dc1").unwrap();
    let services: Vec<&str> = found.services.iter().map(|service| service.service.as_str()).collect();
    assert_eq!((services, found.roles, found.nodes), (vec!["web", "payments"], vec![ROLE], Vec::new()));
    // A role that does not exist gives no permissions, and without permissions there is no token.
    assert_eq!(grants(&alice(), rules[6..].iter(), &state(), "dc1"), Err(LoginError::NoRule));
    assert_eq!(grants(&alice(), [].into_iter(), &state(), "dc1"), Err(LoginError::NoRule));
    let many: Vec<BindingRule> = (0..257).map(|number| rule(Bind::Service, &format!("s{number}"), "")).collect();
    assert_eq!(grants(&alice(), many.iter(), &state(), "dc1"), Err(LoginError::TooMany(256)));
    assert_eq!(grants(&alice(), many[1..].iter(), &state(), "dc1").unwrap().services.len(), 256);
}

#[test]
fn templated_policies_get_a_rendered_name() {
    let rule = |template: &str, variable: &str| BindingRule {
        template_variable: variable.into(),
        ..rule(Bind::TemplatedPolicy, template, "")
    };
    for (template, variable, expected) in [
        ("builtin/service", "${value.team}-api", Ok("payments-api")),
        ("builtin/node", "${value.name}", Ok("alice")),
        ("builtin/dns", "", Ok("")),
        ("builtin/service", "", Err("\"\" is not a valid Name")),
        ("builtin/service", "${value.unmapped}", Err("\"value.unmapped\" is not mapped")),
        ("builtin/${value.team}", "web", Err("no such ACL templated policy")),
    ] {
        let rule = rule(template, variable);
        let checked = check_rule(&rule, &method_of_alice()).map_err(|error| error.to_string());
        let found = grants(&alice(), [&rule].into_iter(), &state(), "dc1").map_err(|error| error.to_string());
        match expected {
            Ok(name) => {
                let policy = TemplatedPolicy { template: template.into(), name: name.into(), datacenters: Vec::new() };
                assert_eq!(checked, Ok(()), "{template}");
                assert_eq!(found, Ok(Grants { templated: vec![policy], ..Grants::default() }), "{template}");
            }
            Err(expected) => {
                assert!(checked.unwrap_err().contains(expected), "{template} {variable}");
                assert!(found.unwrap_err().contains(expected), "{template} {variable}");
            }
        }
    }
}
