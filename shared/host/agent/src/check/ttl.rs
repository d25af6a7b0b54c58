//! TTL checks: the service reports its status, at least once per `ttl`. `clock` expires the reports.

use futures_util::future::BoxFuture;
use lictor_registry::model::CheckDefinition;

use super::{CheckKind, runner::Runner};

/// `ttl`: the service reports its status.
pub(super) struct Ttl;

impl CheckKind for Ttl {
    fn name(&self) -> &'static str {
        "ttl"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.ttl.is_zero()
    }

    fn validate(&self, definition: &CheckDefinition) -> Result<(), &'static str> {
        if definition.ttl.is_zero() { Err("TTL must be > 0 for TTL checks") } else { Ok(()) }
    }

    fn is_reported(&self) -> bool {
        true
    }

    /// Never called, because the service reports the status.
    fn run<'a>(&self, _: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }
}
