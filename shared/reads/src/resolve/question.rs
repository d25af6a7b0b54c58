//! What an interface asks. Every intended difference between the interfaces is a field here.

use std::{fmt, net::IpAddr, num::NonZero};

use lictor_registry::{model::Status, state::Instance};
use smol_str::SmolStr;

use crate::Mode;

/// A question about the instances behind a name.
#[derive(Clone, Debug)]
pub struct Question<'a> {
    pub target: Target,
    /// `None`: this one.
    pub datacenter: Option<SmolStr>,
    /// Whether the service's mesh proxies are wanted, and its instances that need none.
    pub wants_proxies: bool,
    /// An instance needs all of them.
    pub tags: Vec<SmolStr>,
    /// An instance needs a port with this name.
    pub port: Option<SmolStr>,
    pub filter: Option<Filter<'a>>,
    /// Whether the interface can pass the instance's address on.
    pub has_valid_address: fn(&Instance) -> bool,
    /// The worst status that counts as healthy. `Critical` selects all instances, whatever the hints and policies say.
    pub worst: Status,
    /// Whether the lookup policies in the service's metadata apply.
    pub has_policies: bool,
    pub mode: Mode,
    /// Only for a prepared query.
    pub execution: Execution,
}

/// The name in a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Service(SmolStr),
    /// The name or the ID of a prepared query.
    Query(SmolStr),
}

/// A further condition for instances.
#[derive(Clone, Copy)]
pub struct Filter<'a>(pub &'a (dyn Fn(&Instance) -> bool + Sync));

impl fmt::Debug for Filter<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Filter")
    }
}

/// How a prepared query is executed.
#[derive(Clone, Debug, Default)]
pub struct Execution {
    /// The node to measure distances from; empty: the one that the query names.
    pub near: SmolStr,
    /// The client's address, for [`ASKER`](crate::ASKER).
    pub client: Option<IpAddr>,
    pub limit: Option<NonZero<usize>>,
    /// Whether another datacenter asks. Its agent is no node here, and the query does not fail over.
    pub is_for_other_datacenter: bool,
    /// Whether the caller's permissions also limit a query that has its own token.
    pub is_limited_by_caller: bool,
}

impl Question<'_> {
    /// Asks for the healthy instances of a service, as DNS does.
    pub fn service(name: impl Into<SmolStr>) -> Self {
        Self {
            target: Target::Service(name.into()),
            datacenter: None,
            wants_proxies: false,
            tags: Vec::new(),
            port: None,
            filter: None,
            has_valid_address: |_| true,
            worst: Status::Warning,
            has_policies: true,
            mode: Mode::Recent,
            execution: Execution::default(),
        }
    }

    /// Asks for the result of a prepared query. It has its own conditions in place of the lookup policies.
    pub fn query(name: impl Into<SmolStr>) -> Self {
        Self { target: Target::Query(name.into()), has_policies: false, ..Self::service("") }
    }

    /// The name of the service or the query.
    pub fn name(&self) -> &SmolStr {
        let (Target::Service(name) | Target::Query(name)) = &self.target;
        name
    }
}
