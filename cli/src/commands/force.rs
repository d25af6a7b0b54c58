//! `-force`, which overrides a refusal.

use lictor_api_client::query::Query;
use lictor_base::error_phrases::{FORCE, FORCE_EMPTY_DRAIN};

/// Passes the flag on to the servers.
pub fn add(query: Query, is_forced: bool) -> Query {
    query.maybe("force", is_forced.then_some(""))
}

/// Adds the flag to a refusal. The servers do not know whether their caller is a command.
pub fn name_flag(error: impl Into<anyhow::Error>) -> anyhow::Error {
    let error = error.into();
    let can_be_forced = [FORCE, FORCE_EMPTY_DRAIN].iter().any(|remedy| remedy.is_in(&error.to_string()));
    if can_be_forced { anyhow::anyhow!("{error} (-force)") } else { error }
}
