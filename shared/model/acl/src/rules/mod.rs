//! Parses the rules of a policy (HCL or JSON, see "ACL rules" in Consul's documentation):
//!
//! ```hcl
//! service_prefix "web" { policy = "write" }
//! key "secret"         { policy = "deny" }
//! operator = "read"
//! ```
//!
//! `..._prefix` applies to all names that start with its label, the others to one name. `acl`, `agentless`, `keyring`,
//! `mesh` and `operator` have no label. Rules for intentions are a field of a service's block: `intentions = "write"`. `peering`
//! is parsed but has no effect.
//!
//! Several blocks for one name are combined by [`Level::merge`], also in JSON.
//!
//! Stored policies may have [`Flaw`]s, for which new rules are refused. Unknown resources and fields are then ignored with their
//! content, as in Consul. If one field has several values, the lowest level counts.

mod decode;
mod flaws;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt};

use lictor_base::hcl::Repeats;
use serde_json::Value;
use smol_str::SmolStr;

pub use self::flaws::{Flaw, FlawKind, flaws};

/// A level of access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    #[default]
    Deny,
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
    /// The checks of nodes without an agent: their definitions and their results. Consul does not have it.
    Agentless,
    /// User events, by name.
    Event,
    /// The intentions of the service mesh, by their destination.
    Intention,
    Key,
    /// The encryption keys of the gossip pools.
    Keyring,
    /// The config entries of the whole service mesh.
    Mesh,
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
    pub const NAMED: [Self; 8] =
        [Self::Agent, Self::Event, Self::Intention, Self::Key, Self::Node, Self::Query, Self::Service, Self::Session];
    /// The resources without names.
    pub const SINGLE: [Self; 5] = [Self::Acl, Self::Agentless, Self::Keyring, Self::Mesh, Self::Operator];

    /// The name in rules.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Acl => "acl",
            Self::Agent => "agent",
            Self::Agentless => "agentless",
            Self::Event => "event",
            Self::Intention => "intention",
            Self::Key => "key",
            Self::Keyring => "keyring",
            Self::Mesh => "mesh",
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
            for ((resource, name), level) in rules.iter().filter(|((resource, _), _)| *resource != Resource::Intention)
            {
                writeln!(formatter, "{resource}{ending} {} {{\n  policy = \"{level}\"", Value::from(name.as_str()))?;
                if *resource == Resource::Service
                    && let Some(level) = rules.get(&(Resource::Intention, name.clone()))
                {
                    writeln!(formatter, "  intentions = \"{level}\"")?;
                }
                writeln!(formatter, "}}")?;
            }
        }
        Ok(())
    }
}

impl Rules {
    /// Allows everything.
    pub fn management() -> Self {
        Self::uniform(Level::Write)
    }

    /// Denies everything, even if other rules allow all names.
    pub fn denial() -> Self {
        Self::uniform(Level::Deny)
    }

    fn uniform(level: Level) -> Self {
        Self {
            exact: BTreeMap::new(),
            prefix: Resource::NAMED.map(|resource| ((resource, SmolStr::default()), level)).into(),
            single: Resource::SINGLE.map(|resource| (resource, level)).into(),
        }
    }

    /// Parses the rules of a policy.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        decode::rules(decode::document(text)?, Repeats::KeepAll)
    }

    /// The results of [`Self::parse`] and of [`flaws()`], from one pass of the parser.
    pub fn parse_with_flaws(text: &str) -> (Result<Self, RulesError>, Vec<Flaw>) {
        match decode::document(text) {
            Ok(document) => {
                let flaws = flaws::of_document(&document);
                (decode::rules(document, Repeats::KeepAll), flaws)
            }
            Err(error) => (Err(error), Vec::new()),
        }
    }

    /// The rules of a stored policy, which Consul or another release may have validated. Those may read only the last
    /// value of a repeated key, and continue a comment after a carriage return.
    pub fn of_stored(text: &str) -> Result<Self, RulesError> {
        decode::stored(text).or_else(|error| decode::stored(&text.replace('\r', " ")).map_err(|_| error))
    }
}

/// Adds a rule. If there is already one for the same name, both are combined by [`Level::merge`].
pub(super) fn add<K: Ord>(map: &mut BTreeMap<K, Level>, key: K, level: Level) {
    map.entry(key).and_modify(|old| *old = old.merge(level)).or_insert(level);
}
