//! Parses the rules of a policy (HCL or JSON, see "ACL rules" in Consul's documentation):
//!
//! ```hcl
//! service_prefix "web" { policy = "write" }
//! key "secret"         { policy = "deny" }
//! operator = "read"
//! ```
//!
//! `..._prefix` applies to all names that start with its label, the others to one name. `acl`, `keyring`, `operator`
//! and the service mesh's resources have no label. `intentions` in a service's block, `mesh` and `peering` are parsed
//! but have no effect, because Lictor has no service mesh.
//!
//! A repeated key never replaces a rule. Several blocks for one name are combined by [`Level::merge`], also in JSON. If one
//! field has several values, the lowest level counts.
//!
//! Unknown resources and fields are ignored with their content, as in Consul. This accepts policies for its enterprise
//! edition (`namespace_prefix`, `partition`) and for newer versions (`identity`).

use std::{collections::BTreeMap, fmt};

use lictor_base::hcl;
use lictor_registry::fields::fold;
use serde_json::{Map, Value};
use smol_str::SmolStr;

/// Length limit of a policy's rules in bytes, since every node holds all of them.
pub const MAX_RULES_BYTES: usize = 64 * 1024;
/// Length limit of a label in bytes.
const MAX_LABEL_BYTES: usize = 1024;

/// A level of access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// No access.
    #[default]
    Deny,
    /// Read access.
    Read,
    /// Read access, including listing all keys with a prefix.
    List,
    /// Read and write access.
    Write,
}

impl Level {
    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "deny" => Self::Deny,
            "read" => Self::Read,
            "list" => Self::List,
            "write" => Self::Write,
            _ => return None,
        })
    }

    /// Combines two rules for the same name: a denial wins, then the higher level (Consul's "Rule precedence").
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        if self == Self::Deny || other == Self::Deny { Self::Deny } else { self.max(other) }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Deny => "deny",
            Self::Read => "read",
            Self::List => "list",
            Self::Write => "write",
        })
    }
}

/// A type of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// Tokens, policies, roles, and everything else that requires the same permission.
    Acl,
    /// An agent, by its node's name.
    Agent,
    /// User events, by name.
    Event,
    Key,
    /// The encryption keys of the gossip pools.
    Keyring,
    /// Nodes of the catalog, by name.
    Node,
    /// The servers and their configuration.
    Operator,
    /// Prepared queries, by name.
    Query,
    /// Services, by name.
    Service,
    /// Sessions, by their node's name.
    Session,
}

impl Resource {
    /// The resources whose rules apply to names.
    pub const NAMED: [Self; 7] =
        [Self::Agent, Self::Event, Self::Key, Self::Node, Self::Query, Self::Service, Self::Session];
    /// The resources without names.
    pub const SINGLE: [Self; 3] = [Self::Acl, Self::Keyring, Self::Operator];

    /// The name in rules.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Acl => "acl",
            Self::Agent => "agent",
            Self::Event => "event",
            Self::Key => "key",
            Self::Keyring => "keyring",
            Self::Node => "node",
            Self::Operator => "operator",
            Self::Query => "query",
            Self::Service => "service",
            Self::Session => "session",
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// Why rules are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Failed to parse ACL rules: {0}")]
pub struct RulesError(String);

/// The rules of one policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The rules for exact names.
    pub exact: BTreeMap<(Resource, SmolStr), Level>,
    /// The rules for prefixes.
    pub prefix: BTreeMap<(Resource, SmolStr), Level>,
    /// The rules for resources without names.
    pub single: BTreeMap<Resource, Level>,
}

impl fmt::Display for Rules {
    /// Writes HCL.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (resource, level) in &self.single {
            writeln!(formatter, "{resource} = \"{level}\"")?;
        }
        for (ending, rules) in [("", &self.exact), ("_prefix", &self.prefix)] {
            for ((resource, name), level) in rules {
                writeln!(
                    formatter,
                    "{resource}{ending} {} {{\n  policy = \"{level}\"\n}}",
                    Value::from(name.as_str())
                )?;
            }
        }
        Ok(())
    }
}

impl Rules {
    /// Allows everything.
    #[must_use]
    pub fn management() -> Self {
        Self::about_all(Level::Write)
    }

    /// Denies everything, even if other rules allow all names.
    #[must_use]
    pub fn denial() -> Self {
        Self::about_all(Level::Deny)
    }

    fn about_all(level: Level) -> Self {
        Self {
            exact: BTreeMap::new(),
            prefix: Resource::NAMED.map(|resource| ((resource, SmolStr::default()), level)).into(),
            single: Resource::SINGLE.map(|resource| (resource, level)).into(),
        }
    }

    /// Parses the rules of a policy.
    ///
    /// # Errors
    /// The error and its position.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        Self::parse_with(text, hcl::parse_with_repeats)
    }

    /// The rules of a stored policy, which another version may have validated. Release 0.1.0 read only the last value of a
    /// repeated key. Rules that cannot be parsed deny everything, since their denials are unknown.
    #[must_use]
    pub fn of_stored(text: &str) -> Self {
        Self::parse(text).or_else(|_| Self::parse_with(text, hcl::parse)).unwrap_or_else(|_| Self::denial())
    }

    fn parse_with(
        text: &str,
        parse: fn(&str) -> Result<Map<String, Value>, hcl::SyntaxError>,
    ) -> Result<Self, RulesError> {
        if text.len() > MAX_RULES_BYTES {
            return Err(RulesError(format!("the rules exceed {MAX_RULES_BYTES} bytes")));
        }
        let body = parse(text).map_err(|error| RulesError(error.to_string()))?;
        let mut rules = Self::default();
        for (key, value) in &body {
            rules.add(key, value)?;
        }
        Ok(rules)
    }

    fn add(&mut self, key: &str, value: &Value) -> Result<(), RulesError> {
        let folded = fold(key);
        if let Some(resource) = Resource::SINGLE.into_iter().find(|resource| resource.as_str() == folded) {
            let level = single(key, value)?;
            add(&mut self.single, resource, level);
            return Ok(());
        }
        // These resources belong to the service mesh, which does not exist here. Validate
        // them nevertheless, to report mistakes.
        if matches!(folded.as_str(), "mesh" | "peering") {
            return single(key, value).map(drop);
        }
        let (name, is_prefix) = match folded.strip_suffix("prefix") {
            Some(name) => (name, true),
            None => (folded.as_str(), false),
        };
        let Some(resource) = Resource::NAMED.into_iter().find(|resource| resource.as_str() == name) else {
            return Ok(());
        };
        let rules = if is_prefix { &mut self.prefix } else { &mut self.exact };
        for (label, block) in blocks(key, value)? {
            if label.len() > MAX_LABEL_BYTES {
                return Err(RulesError(format!("{key}: a name exceeds {MAX_LABEL_BYTES} bytes")));
            }
            let level = block_level(key, resource, &label, block)?;
            add(rules, (resource, label), level);
        }
        Ok(())
    }
}

/// Adds a rule. If there is already one for the same name, both are combined by [`Level::merge`].
pub(super) fn add<K: Ord>(map: &mut BTreeMap<K, Level>, key: K, level: Level) {
    map.entry(key).and_modify(|old| *old = old.merge(level)).or_insert(level);
}

/// The values of a field: several if it is repeated.
fn values(field: &Value) -> &[Value] {
    field.as_array().filter(|list| !list.is_empty()).map_or(std::slice::from_ref(field), Vec::as_slice)
}

fn single(key: &str, value: &Value) -> Result<Level, RulesError> {
    let fields = values(value).iter().map(|value| value.get("policy").unwrap_or(value));
    fields.flat_map(values).try_fold(Level::Write, |lowest, value| {
        let text = value.as_str().ok_or_else(|| RulesError(format!("{key}: write it as {key} = \"read\"")))?;
        let wrong = || RulesError(format!("Invalid {key} policy: {text:?} (give read, write or deny)"));
        let level = Level::parse(text).filter(|level| *level != Level::List).ok_or_else(wrong)?;
        Ok(lowest.min(level))
    })
}

/// A label with its block.
type Labelled<'a> = (SmolStr, &'a Map<String, Value>);

/// Returns each label with its block. The HCL parser returns a list for several blocks, and for a repeated label.
fn blocks<'a>(key: &str, value: &'a Value) -> Result<Vec<Labelled<'a>>, RulesError> {
    let wrong = || RulesError(format!("{key}: write it as {key} \"name\" {{ policy = \"read\" }}"));
    let mut found = Vec::new();
    let labelled = match value {
        Value::Object(map) => vec![map],
        Value::Array(list) => list.iter().map(|item| item.as_object().ok_or_else(wrong)).collect::<Result<_, _>>()?,
        _ => return Err(wrong()),
    };
    for map in labelled {
        for (label, block) in map {
            match block {
                Value::Object(block) => found.push((label.as_str().into(), block)),
                Value::Array(list) => {
                    for block in list {
                        found.push((label.as_str().into(), block.as_object().ok_or_else(wrong)?));
                    }
                }
                _ => return Err(wrong()),
            }
        }
    }
    Ok(found)
}

fn block_level(key: &str, resource: Resource, label: &str, block: &Map<String, Value>) -> Result<Level, RulesError> {
    let mut levels = Vec::new();
    for (field, value) in block.iter().flat_map(|(field, all)| values(all).iter().map(move |value| (field, value))) {
        match (fold(field).as_str(), value.as_str()) {
            ("policy", Some(text)) => {
                let read = Level::parse(text).filter(|level| *level != Level::List || resource == Resource::Key);
                let choices =
                    if resource == Resource::Key { "read, list, write or deny" } else { "read, write or deny" };
                let wrong = || RulesError(format!("Invalid {key} policy: {label:?} has {text:?} (give {choices})"));
                levels.push(read.ok_or_else(wrong)?);
            }
            ("intentions", Some(text)) if resource == Resource::Service => {
                let wrong = || RulesError(format!("Invalid {key} intentions policy: {label:?} has {text:?}"));
                Level::parse(text).ok_or_else(wrong)?;
            }
            ("policy" | "intentions", None) => {
                return Err(RulesError(format!("{key} {label:?}: {field} must be a string such as \"read\"")));
            }
            _ => {}
        }
    }
    levels.into_iter().min().ok_or_else(|| RulesError(format!("{key} {label:?}: missing policy")))
}

#[cfg(test)]
mod tests {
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
        assert_eq!(Ok(Rules::of_stored(stored)), Rules::parse(r#"operator = "read""#));
        assert_eq!(Rules::of_stored(r#"operator = "maybe""#), Rules::denial());
    }
}
