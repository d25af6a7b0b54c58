//! The kinds of checks. Each kind is a file that implements `CheckKind`, and a line in `KINDS`.
//!
//! `runner` starts a task for each check and runs it until the check is removed.
//! The local table derives the check's status from the `streak` of its results. `remote` runs the checks of other nodes.

mod alias;
mod docker;
mod error;
mod grpc;
mod h2ping;
mod http;
mod os_service;
pub mod output;
mod remote;
mod runner;
mod script;
mod streak;
mod tcp;
#[cfg(test)]
mod tests;
mod ttl;
mod udp;

use futures_util::future::BoxFuture;
use lictor_net::outbound::Trust;
use lictor_registry::model::{CheckDefinition, Origin};

use self::runner::Runner;
pub use self::{
    error::UnsupportedCheck,
    remote::{RemoteCheck, RemoteEvent, RemoteResult, RemoteRunner},
    script::ScriptChecks,
    streak::Streak,
};
pub(super) use self::{http::expectations::validate as validate_expectations, runner::start};

/// All kinds. If a definition selects several, the first one applies, as in Consul.
const KINDS: [&dyn CheckKind; 10] = [
    &alias::Alias,
    &docker::Docker,
    &script::Script,
    &http::Http,
    &tcp::Tcp,
    &udp::Udp,
    &grpc::Grpc,
    &h2ping::H2Ping,
    &os_service::OsService,
    &ttl::Ttl,
];

/// A kind of check.
pub(super) trait CheckKind: Send + Sync {
    /// Consul's name for the kind, which clients see as the check's `Type`.
    fn name(&self) -> &'static str;

    /// Whether the definition has a field that selects this kind.
    fn is_selected(&self, definition: &CheckDefinition) -> bool;

    /// Checks that the definition has the fields that this kind needs. By default, that is an interval.
    ///
    /// # Errors
    /// Consul's message for the client.
    fn validate(&self, definition: &CheckDefinition) -> Result<(), &'static str> {
        if definition.interval.is_zero() {
            return Err("Interval must be > 0 for Script, HTTP, H2PING, or TCP checks");
        }
        Ok(())
    }

    /// Checks that this agent can run the check and may do so. `origin` is the check's source.
    fn ensure_runnable(&self, _: &CheckDefinition, _: Origin, _: ScriptChecks) -> Result<(), UnsupportedCheck> {
        Ok(())
    }

    /// Whether the service reports the status itself. The agent does not run such a check.
    fn is_reported(&self) -> bool {
        false
    }

    /// Runs the check until it is cancelled. Most kinds call [`Runner::repeat_request`] or [`Runner::repeat_command`].
    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()>;
}

/// The kind of check that the definition describes; TTL if it selects none.
pub(super) fn kind(definition: &CheckDefinition) -> &'static dyn CheckKind {
    KINDS.into_iter().find(|kind| kind.is_selected(definition)).unwrap_or(&ttl::Ttl)
}

/// Consul's name for the kind of check that the definition describes; `ttl` if it selects none.
pub fn kind_name(definition: &CheckDefinition) -> &'static str {
    kind(definition).name()
}

/// Whether the service reports the status of such a check, so that the agent runs nothing.
pub(super) fn is_reported(definition: &CheckDefinition) -> bool {
    kind(definition).is_reported()
}

/// The kind of check that the definition describes, if this agent can run it.
pub(super) fn runnable_kind(
    definition: &CheckDefinition,
    origin: Origin,
    scripts: ScriptChecks,
) -> Result<&'static dyn CheckKind, UnsupportedCheck> {
    let kind = kind(definition);
    kind.ensure_runnable(definition, origin, scripts).map(|()| kind)
}

/// The server certificate that a check accepts.
fn trust(definition: &CheckDefinition) -> Trust<'_> {
    Trust { name: &definition.tls_server_name, accept_any: definition.tls_skip_verify }
}
