//! The description of an endpoint, as the table in `endpoints` has it.

use schemars::{Schema, SchemaGenerator};

/// Returns the schema of a type, and adds those that it refers to.
pub(crate) type Describe = fn(&mut SchemaGenerator) -> Schema;

/// How an endpoint is answered, which determines its common parameters and statuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndpointKind {
    /// From the node's view, with consistency modes and blocking queries.
    View,
    /// By a server from tables that only servers have, with consistency modes.
    ServerRead,
    /// By the servers, without blocking queries: all writes of the registry, and some reads.
    Server,
    /// By this agent only.
    Local,
    /// By this agent only, without common parameters.
    Plain,
}

/// The description of one endpoint.
#[derive(Clone, Copy)]
pub(crate) struct Operation {
    pub method: &'static str,
    /// As in the table of endpoints, but with the parameter's name instead of `*`, and any fixed text after it.
    pub path: &'static str,
    pub kind: EndpointKind,
    pub summary: &'static str,
    /// The required permission if the guard leaves the decision to the handler.
    pub right: &'static str,
    pub query: &'static str,
    pub body: Option<Body>,
    /// Statuses, each with the schema of its body, if the table names one.
    pub responses: &'static [(u16, &'static [Describe])],
}

/// The body of a request.
#[derive(Clone, Copy)]
pub(crate) struct Body {
    pub schema: Describe,
    pub is_required: bool,
}
