//! Prepared queries: stored queries for instances of a service, executed by name
//! or ID. Plain data: `state` stores and finds them, the crate `reads` executes them.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{CheckId, Index, Meta, SentEmpty};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQuery {
    /// The unique ID. It is never reused.
    pub id: Uuid,
    /// The name by which it is executed, in any letter case; for a template, the prefix of such names. May be empty.
    pub name: SmolStr,
    /// The query is deleted when this session ends.
    pub session: Option<Uuid>,
    /// Set if the query is a template.
    pub template: Option<Template>,
    /// The token that the query is executed with.
    pub token: Token,
    /// The instances to find.
    pub service: ServiceQuery,
    /// The TTL of DNS responses, as the client wrote it; empty: the service's TTL.
    pub dns_ttl: SmolStr,
    /// The index of the creation.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

impl PreparedQuery {
    /// Whether there is no name to which a permission could apply. In that case, any client that
    /// knows the ID may read and change the query. A template without a name applies to all names.
    pub fn is_only_known_by_id(&self) -> bool {
        self.name.is_empty() && self.template.is_none()
    }

    /// The name for which a change needs a permission, if it needs one.
    pub fn protected_name(&self) -> Option<&str> {
        (!self.is_only_known_by_id()).then_some(&self.name)
    }

    /// A copy that shows that the query has a token, but not which one. Only servers have the token.
    #[must_use]
    pub fn without_secret(self: &Arc<Self>) -> Arc<Self> {
        if self.token.is_hidden_or_none() {
            return self.clone();
        }
        Arc::new(Self { token: Token::hidden(), ..(**self).clone() })
    }
}

/// Makes a query apply to all names with its prefix (Consul's `name_prefix_match`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Template {
    /// A regular expression that splits the name for `${match(N)}`; empty: none.
    pub regexp: SmolStr,
    /// Ignore tags that are empty after the substitution.
    pub remove_empty_tags: bool,
}

/// The instances that a query selects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceQuery {
    /// The service's name.
    pub service: SmolStr,
    /// The datacenters to query if there are no instances in this one.
    pub failover: Failover,
    /// Exclude instances in the warning state as well.
    pub only_passing: bool,
    /// Checks to ignore.
    pub ignored_checks: Vec<CheckId>,
    /// Sort by distance from this node. `_agent` is the node of the
    /// agent that receives the query, `_ip` is the client's node.
    pub near: SmolStr,
    /// Tags that an instance must have or, with the prefix `!`, must not have.
    pub tags: Vec<SmolStr>,
    /// Metadata that the instance's node must have.
    pub node_meta: Meta,
    /// Metadata that the instance must have.
    pub service_meta: Meta,
    /// Return only mesh proxies.
    pub connect: bool,
    /// The lists and maps that the client sent empty.
    #[serde(default)]
    pub sent_empty: SentEmpty,
}

/// The other datacenters to query if this one has no instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// The number of nearest datacenters to query first.
    pub nearest: u32,
    /// The datacenters to query after those.
    pub datacenters: Vec<SmolStr>,
    /// The targets to query after those.
    pub targets: Vec<FailoverTarget>,
}

impl Failover {
    /// Whether any other datacenter is configured.
    pub fn names_others(&self) -> bool {
        self.nearest > 0 || !self.datacenters.is_empty() || !self.targets.is_empty()
    }
}

/// A datacenter or peer to query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverTarget {
    pub datacenter: SmolStr,
    pub peer: SmolStr,
}

/// A token's secret. `Debug` does not print it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token(pub SmolStr);

impl Token {
    /// Consul's placeholder for a token that may not be seen.
    pub const HIDDEN: &'static str = "<hidden>";

    fn hidden() -> Self {
        Self(SmolStr::new_static(Self::HIDDEN))
    }

    fn is_hidden_or_none(&self) -> bool {
        self.0.is_empty() || self.0 == Self::HIDDEN
    }

    /// The placeholder, or an empty text without a token.
    pub fn redacted(&self) -> &'static str {
        if self.0.is_empty() { "" } else { Self::HIDDEN }
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.redacted().fmt(formatter)
    }
}
