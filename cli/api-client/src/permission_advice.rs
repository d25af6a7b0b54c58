//! Advice for errors with status 401 or 403, and for empty lists: which token the agent saw, and how to use another one.
//!
//! The error message itself is Consul's, because scripts match on it; the advice is
//! a second line below it. It names a token by its accessor ID and its source, never
//! by its secret. To find the accessor ID, it sends one more request to the agent.

use std::time::Duration;

use hyper::StatusCode;
use lictor_base::error_phrases::{
    ACL_DISABLED, ACL_NOT_FOUND, ALREADY_BOOTSTRAPPED, NOT_BOOTSTRAPPED, PERMISSION_DENIED,
};
use lictor_registry::model::ANONYMOUS;
use lictor_terminal::warning::warn;
use serde::Deserialize;

use crate::client::{Agent, ClientError};

/// Timeout for the request for the accessor ID. It is short because the agent has just responded.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The ways to specify a token.
const TOKEN_SOURCES: &str = "-token-file=FILE, -token=SECRET, CONSUL_HTTP_TOKEN or CONSUL_HTTP_TOKEN_FILE";

const DISABLED: &str = "Access control is disabled at this agent, so it has no tokens. To enable it, add acl { \
    enabled = true, default_policy = \"deny\" } to the configuration of every agent, restart the servers first, and \
    create the first token with: lictor acl bootstrap";

const NO_TOKENS: &str = "This cluster has no tokens yet. To create the first one: lictor acl bootstrap";

const BOOTSTRAPPED: &str = "The first token was already created: use a management token. If all of them are lost, \
    write the reset index to the file acl-bootstrap-reset in the leader's data directory, and repeat this command.";

/// The caller's token according to the agent.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Caller {
    #[serde(rename = "AccessorID")]
    accessor: String,
}

/// Advice for an error that is caused by missing permissions. No full stop follows a command, because users copy it.
pub async fn advice(error: &anyhow::Error) -> Option<String> {
    let refusal = error.chain().find_map(|cause| cause.downcast_ref::<ClientError>());
    let Some(ClientError::Status { status, reason, agent }) = refusal else { return None };
    match *status {
        StatusCode::UNAUTHORIZED if ACL_DISABLED.is_in(reason) => Some(DISABLED.into()),
        StatusCode::FORBIDDEN if ALREADY_BOOTSTRAPPED.is_in(reason) => Some(BOOTSTRAPPED.into()),
        StatusCode::FORBIDDEN if PERMISSION_DENIED.is_in(reason) => Some(missing_permission(agent).await),
        StatusCode::FORBIDDEN if NOT_BOOTSTRAPPED.is_in(reason) => Some(NO_TOKENS.into()),
        StatusCode::FORBIDDEN if ACL_NOT_FOUND.is_in(reason) => Some(not_found(agent).await),
        _ => None,
    }
}

/// Says on standard error if access control may be the reason for an empty list.
pub fn explain_empty_list(agent: &Agent) {
    match agent.token_origin() {
        _ if !agent.may_lack_rows() => {}
        Some(origin) => warn(&format!("Results are limited to what the token from {origin} may read.")),
        None => {
            warn(&format!("No token was given, so access control may hide results. Give one with {TOKEN_SOURCES}."))
        }
    }
}

/// Advice for a missing permission.
async fn missing_permission(agent: &Agent) -> String {
    let caller = caller(agent).await.ok();
    let Some(origin) = agent.token_origin() else {
        return match caller {
            Some(accessor) if accessor != ANONYMOUS.to_string() => format!(
                "No token was given, and the agent's default token (accessor {accessor}) lacks the permission. Give \
                 a token with {TOKEN_SOURCES}."
            ),
            _ if agent.is_subject && agent.is_on_localhost() => format!(
                "No token was given. Give one with {TOKEN_SOURCES}. On a cluster from `lictor init`, create one on the \
                 machine with admin.env. That file selects a server, so to use it for this host's agent, add -http-addr={}",
                agent.address()
            ),
            _ => format!(
                "No token was given. Give one with {TOKEN_SOURCES}. A cluster from `lictor init` has its first token \
                 in admin.env. To create that of another cluster: lictor acl bootstrap"
            ),
        };
    };
    match caller {
        Some(accessor) => format!(
            "The token from {origin} (accessor {accessor}) lacks the permission. To show its permissions, with a \
             token that has acl:read: lictor acl token read -accessor-id={accessor} -expanded"
        ),
        None => format!("The token from {origin} lacks the permission. Give another one with {TOKEN_SOURCES}."),
    }
}

/// Advice for "not found": either the token or the requested object does not exist.
async fn not_found(agent: &Agent) -> String {
    let Some(origin) = agent.token_origin() else {
        return "The requested object does not exist: check its name or ID.".into();
    };
    match caller(agent).await {
        Ok(accessor) => format!(
            "The token from {origin} (accessor {accessor}) is valid, so the requested object does not exist: check \
             its name or ID."
        ),
        Err(ClientError::Status { status: StatusCode::FORBIDDEN, .. }) => format!(
            "Unknown token from {origin}: it is misspelled, expired or deleted, or it is an accessor ID instead of a \
             secret. Give another one with {TOKEN_SOURCES}."
        ),
        Err(_) => format!("The token from {origin} is unknown, or the requested object does not exist."),
    }
}

async fn caller(agent: &Agent) -> Result<String, ClientError> {
    let agent = agent.clone().with_timeout(TIMEOUT);
    Ok(agent.get::<Caller>("/v1/acl/token/self").await?.accessor)
}
