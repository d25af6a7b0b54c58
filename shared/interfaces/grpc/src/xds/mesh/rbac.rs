//! The decisions about a service's callers as rules of Envoy, and the patterns for a service's URI.
//!
//! `lictor_mesh::callers` has decided already, so the rules need no order. They always list who is allowed: a certificate of the CA that
//! names no service gets in nowhere.

use std::{
    collections::{BTreeSet, HashMap},
    sync::LazyLock,
};

use lictor_base::query::encode;
use lictor_mesh::{Callers, KELVIN_SIGN, ServiceUri};
use lictor_proto::discovery::{
    Authenticated, Permission, Policy, Principal, PrincipalSet, RbacFilter, RbacRules, RegexMatcher, StringMatcher,
    principal::Identifier, string_matcher::MatchPattern,
};
use lictor_registry::model::Key;

const BEFORE_NAME: &str = "/svc/";
/// The only lower case of a letter that has two characters.
const DOTTED_I: &str = "i\u{307}";
/// No later letter has a case.
const LAST_CASED: char = '\u{1FFFF}';

pub(super) fn filter(callers: &Callers, trust_domain: &str) -> RbacFilter {
    let of_service = with_uri(text(MatchPattern::Prefix(format!("spiffe://{trust_domain}/ns/default/dc/"))));
    // Only Consul's CA signs such a name.
    let with_kelvin_sign = with_uri(text(MatchPattern::Contains(encode(&KELVIN_SIGN.to_string()))));
    let valid = vec![of_service, principal(Identifier::NotId(Box::new(with_kelvin_sign)))];
    let any_service = principal(Identifier::AndIds(PrincipalSet { ids: valid }));
    let named = callers.exceptions.iter().flat_map(ending_in).map(with_uri);
    let named = principal(Identifier::OrIds(PrincipalSet { ids: named.collect() }));
    let conditions = match (callers.allows_others, callers.exceptions.is_empty()) {
        (false, true) => None,
        (false, false) => Some(vec![any_service, named]),
        (true, true) => Some(vec![any_service]),
        (true, false) => Some(vec![any_service, principal(Identifier::NotId(Box::new(named)))]),
    };

    let policy = conditions.map(|ids| Policy {
        permissions: vec![Permission { any: true }],
        principals: vec![principal(Identifier::AndIds(PrincipalSet { ids }))],
    });
    // Empty rules deny everybody, and absent ones would allow everybody.
    let rules = RbacRules { policies: policy.map(|policy| ("intentions".to_owned(), policy)).into_iter().collect() };
    RbacFilter { rules: Some(rules), stat_prefix: "connect_authz".to_owned() }
}

/// Any of these matches the URI of this service in this datacenter.
pub(super) fn exactly(identity: &ServiceUri) -> Vec<StringMatcher> {
    let start = ServiceUri { service: String::new(), ..identity.clone() };
    let names: BTreeSet<_> =
        encodings(&identity.service).into_iter().chain(encodings(Key::new(&identity.service).as_str())).collect();
    names.iter().map(|name| text(MatchPattern::Exact(format!("{start}{name}")))).collect()
}

/// Any of these matches a URI that ends with the name, in any letter case. A slash in a name is always encoded.
///
/// Envoy limits the size of an expression unless its bootstrap says otherwise, so only a name that needs one gets one.
fn ending_in(name: &Key) -> Vec<StringMatcher> {
    let name = name.as_str();
    if name.contains(DOTTED_I) || name.chars().any(|letter| OTHER_CASES.contains_key(&letter)) {
        return vec![expression(name)];
    }
    encodings(name).iter().map(|name| text(MatchPattern::Suffix(format!("{BEFORE_NAME}{name}")))).collect()
}

/// The name in a URI of Lictor's CA, and of Consul's, which leaves more signs as they are.
fn encodings(name: &str) -> BTreeSet<String> {
    let as_in_go =
        |letter: char| if "$&+,;=@".contains(letter) { letter.to_string() } else { encode(&letter.to_string()) };
    [encode(name), name.chars().map(as_in_go).collect()].into()
}

fn is_unreserved(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-._~".contains(letter)
}

/// The letters whose lower case is one other letter beyond ASCII, by that. No name has the Kelvin sign.
static OTHER_CASES: LazyLock<HashMap<char, Vec<char>>> = LazyLock::new(|| {
    let mut cases: HashMap<char, Vec<char>> = HashMap::new();
    for letter in '\u{80}'..=LAST_CASED {
        let mut lower = letter.to_lowercase();
        if let (Some(lower), None) = (lower.next().filter(|lower| *lower != letter && !lower.is_ascii()), lower.next())
        {
            cases.entry(lower).or_default().push(letter);
        }
    }
    // At the end of a word, a sigma has another lower case.
    cases.entry('ς').or_default().push('Σ');
    cases
});

/// An expression for a URI that ends with the name, in every letter case and every encoding that a CA writes.
fn expression(name: &str) -> StringMatcher {
    let mut regex = format!("(?i).*{BEFORE_NAME}");
    for (number, run) in name.split(DOTTED_I).enumerate() {
        if number > 0 {
            regex.push_str("(?:i%CC%87|%C4%B0)");
        }
        run.chars().for_each(|letter| regex.push_str(&spellings(letter)));
    }
    StringMatcher { match_pattern: Some(MatchPattern::SafeRegex(RegexMatcher { regex })), ignore_case: false }
}

fn spellings(letter: char) -> String {
    let mut spellings = Vec::new();
    if letter.is_ascii() && !matches!(letter, '/' | '%') {
        spellings.push(format!(r"\x{:02X}", u32::from(letter)));
    }
    // Consul leaves some signs as they are, and Lictor encodes them.
    if letter.is_ascii() && !is_unreserved(letter) {
        spellings.push(format!("%{:02X}", u32::from(letter)));
    }
    let others = OTHER_CASES.get(&letter).into_iter().flatten().copied();
    spellings.extend(others.chain([letter]).filter(|own| !own.is_ascii()).map(|own| encode(&own.to_string())));
    format!("(?:{})", spellings.join("|"))
}

fn text(pattern: MatchPattern) -> StringMatcher {
    StringMatcher { match_pattern: Some(pattern), ignore_case: true }
}

fn with_uri(matcher: StringMatcher) -> Principal {
    principal(Identifier::Authenticated(Authenticated { principal_name: Some(matcher) }))
}

fn principal(identifier: Identifier) -> Principal {
    Principal { identifier: Some(identifier) }
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_mesh::{callers, decide};
    use lictor_registry::{
        command::{Command, MeshCommand},
        model::{DefaultPolicy, EntryId, EntryKind, Index, MeshCa},
        state::StateWithKeys,
    };
    use proptest::{collection::btree_map, prelude::*, sample::select};
    use regex::Regex;
    use serde_json::json;

    use super::*;

    const DOMAIN: &str = "t.consul";
    const NAMES: [&str; 10] = ["*", "web", "web.api", "web-api", "x/svc/web", "kv", "é", "a+b:c", "i\u{307}", "ας"];
    /// Other spellings of these, and names that no intention has.
    const OTHERS: [&str; 8] = ["WEB", "aweb", "web2", "KV", "É", "İ", "ΑΣ", "aab:c"];

    /// As Envoy matches.
    fn matches(matcher: &StringMatcher, uri: &str) -> bool {
        let folded = |text: &str| if matcher.ignore_case { text.to_ascii_lowercase() } else { text.to_owned() };
        match matcher.match_pattern.as_ref().unwrap() {
            MatchPattern::Exact(text) => folded(uri) == folded(text),
            MatchPattern::Prefix(text) => folded(uri).starts_with(&folded(text)),
            MatchPattern::Suffix(text) => folded(uri).ends_with(&folded(text)),
            MatchPattern::Contains(text) => folded(uri).contains(&folded(text)),
            MatchPattern::SafeRegex(own) => {
                Regex::new(&format!("(?-u)^(?:{})$", own.regex.replace(".*", "[ -~]*"))).unwrap().is_match(uri)
            }
        }
    }

    fn holds(principal: &Principal, uri: &str) -> bool {
        match principal.identifier.as_ref().unwrap() {
            Identifier::AndIds(set) | Identifier::OrIds(set) if set.ids.is_empty() => {
                panic!("Envoy rejects an empty set")
            }
            Identifier::AndIds(set) => set.ids.iter().all(|own| holds(own, uri)),
            Identifier::OrIds(set) => set.ids.iter().any(|own| holds(own, uri)),
            Identifier::NotId(own) => !holds(own, uri),
            Identifier::Authenticated(own) => matches(own.principal_name.as_ref().unwrap(), uri),
        }
    }

    fn allows(filter: &RbacFilter, uri: &str) -> bool {
        let mut principals = filter.rules.as_ref().unwrap().policies.values().flat_map(|policy| &policy.principals);
        principals.any(|principal| holds(principal, uri))
    }

    fn identity(datacenter: &str, service: &str) -> ServiceUri {
        ServiceUri { trust_domain: DOMAIN.into(), datacenter: datacenter.into(), service: service.into() }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn the_rules_decide_as_authorize_does(
            allows_by_default: bool,
            rules in btree_map(select(&["*", "db"][..]), btree_map(select(&NAMES[..]), any::<bool>(), 1..6), 0..3),
        ) {
            let default_policy = DefaultPolicy { allows: allows_by_default, is_explicit: true };
            let ca = Box::new(MeshCa { default_policy, ..MeshCa::default() });
            let entries = rules.iter().map(|(name, sources)| {
                let row = |(name, allows): (&&str, &bool)| json!({"Name": name, "Action": if *allows { "allow" } else { "deny" }});
                let content = json!({"Sources": Vec::from_iter(sources.iter().map(row))}).to_string();
                let id = EntryId::new(EntryKind::ServiceIntentions, name);
                MeshCommand::SetEntry { id, content: Some(content.into()), expected: None }
            });
            let mut state = StateWithKeys::default();
            for command in entries.chain([MeshCommand::SetCa { ca, key: None, expected: Index(0) }]) {
                state.apply(Index(state.index().0 + 1), Time(1), &Command::Mesh(command));
            }

            let filter = filter(&callers(&state, "db").unwrap(), DOMAIN);
            for source in NAMES[1..].iter().chain(&OTHERS) {
                let expected = decide(&state, source, "db").unwrap().is_allowed();
                prop_assert_eq!(allows(&filter, &identity("dc2", source).to_string()), expected, "{}", source);
            }
            for uri in ["spiffe://other.consul/ns/default/dc/dc1/svc/web", "spiffe://t.consul/agent/client/dc/dc1/id/web", "spiffe://t.consul/ns/default/dc/dc1/svc/%E2%84%AAv"] {
                prop_assert!(!allows(&filter, uri));
            }
        }
    }

    #[test]
    fn no_name_in_ascii_needs_an_expression() {
        let name = Key::new(&String::from_iter(' '..='~'));
        assert!(ending_in(&name).iter().all(|own| matches!(own.match_pattern, Some(MatchPattern::Suffix(_)))));
        assert!(lictor_mesh::check_service_name("\u{212A}v").is_err());
    }

    #[test]
    fn an_upstream_is_one_service_in_one_datacenter() {
        let accepts = |wanted: &str, uri: &str| exactly(&identity("dc1", wanted)).iter().any(|own| matches(own, uri));
        for wanted in &NAMES[1..] {
            for found in &NAMES[1..] {
                assert_eq!(accepts(wanted, &identity("dc1", found).to_string()), wanted == found, "{wanted} {found}");
            }
            assert!(accepts(&wanted.to_uppercase(), &identity("dc1", wanted).to_string()), "{wanted}");
            assert!(!accepts(wanted, &identity("dc2", wanted).to_string()));
        }
        assert!(accepts("a+b:c", "spiffe://t.consul/ns/default/dc/dc1/svc/a+b:c"), "Consul's form");
    }
}
