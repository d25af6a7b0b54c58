//! The errors of requests, with their HTTP statuses. No other module maps errors to statuses.

use http::{HeaderValue, StatusCode, header};
use lictor_acl::Denial;
use lictor_agent::AgentError;
use lictor_agentless::registrations::InvalidRegistration;
use lictor_backend::BackendError;
use lictor_base::error_phrases::{ACL_DISABLED, NO_PATH};
use lictor_consul_json::BodyError;
use lictor_filter::FilterError;
use lictor_local_mesh::LeafError;
use lictor_net::limits::Exhausted;
use lictor_reads::{LookupError, Unknown, Unresolved};
use lictor_registry::{
    command::{Refusal, sizes::TooLarge},
    fields::DefinitionError,
    state::Incomplete,
};

use super::answer::Answer;

/// The value of `Retry-After` in seconds; an election takes less.
const RETRY_AFTER_S: u64 = 5;
/// The most bytes of an error's text, which may repeat a part of the request.
const TEXT_BYTES: usize = 4096;

/// Why a request failed. `Display` gives the body of the response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The request is invalid: 400.
    #[error("{0}")]
    BadRequest(String),
    /// The object does not exist: 404. For some endpoints the body is empty, as in Consul.
    #[error("{0}")]
    NotFound(String),
    /// The configuration forbids the request: 403.
    #[error("{0}")]
    Forbidden(&'static str),
    /// The caller's token does not allow the request, with a message that [`Denial`] does not have: 403.
    #[error("{0}")]
    NotAllowed(String),
    /// The request is about the caller's token, but carries no token: 401.
    #[error("Supplied token does not exist")]
    NoToken,
    /// The caller has used up its share of a resource: 429. Or all callers have used up the total: 503.
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
    /// The caller's token is invalid or lacks a permission: 403.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The request requires access control, which is disabled: 401, as in Consul.
    #[error("{ACL_DISABLED}")]
    NoAccessControl,
    /// The path has no endpoint: 404 without a body, as in Consul.
    #[error("")]
    NoEndpoint,
    /// The endpoint does not support the method: 405.
    #[error("method {method} not allowed")]
    Method {
        /// The requested method.
        method: String,
        /// The supported methods, comma-separated, for the `Allow` header.
        allowed: String,
    },
    /// The body exceeds this size in bytes: 413.
    #[error("Request body too large, max size is {0} bytes")]
    TooLarge(usize),
    /// A transaction has too many operations: 413.
    #[error("Transaction contains too many operations ({found} > {limit}, limits.txn_max_ops)")]
    TooManyOperations {
        /// The number of operations.
        found: usize,
        limit: usize,
    },
    /// The body was not received in time: 408.
    #[error("The request body was not received in time")]
    BodyTimeout,
    /// The path and query exceed this size in bytes: 414.
    #[error("The request's path and query are too long (at most {0} bytes)")]
    LongTarget(usize),
    /// The headers exceed this size in bytes: 431.
    #[error("The request's headers are too large (at most {0} bytes, http_config.max_header_bytes)")]
    LargeHead(usize),
    /// The caller exceeds a rate limit: 429.
    #[error("Too many requests ({setting}); try again in {retry_after_s} s")]
    RateLimited {
        /// The name of the setting.
        setting: &'static str,
        /// The time until the next request is accepted, in seconds.
        retry_after_s: u64,
    },
    /// A large response has no room in the memory budget: 503.
    #[error("{0}; try again, or ask for fewer rows")]
    TooManyLargeResponses(Exhausted),
    /// Another profile is in progress, and only one is allowed at a time: 503.
    #[error("Another profile is being taken; try again later")]
    ProfileInProgress,
    /// The issuer of an auth method does not answer: 503.
    #[error("The issuer of this auth method is not available; try again")]
    NoIssuer,
    /// A restore has removed the servers' secret, and the leader has not created the next one yet: 503.
    #[error("The servers have not initialized access control yet; try again")]
    AccessNotInitialized,
    /// This program cannot take profiles: 501.
    #[error("This program has no profiler; use `lictor agent` on Linux")]
    NoProfiler,
    /// A profile of Go's runtime: 501.
    #[error("Only /debug/pprof/profile exists; for memory, see the metric process_resident_memory_bytes")]
    NoSuchProfile,
    /// An invalid request for which Consul returns 500, or one that this node cannot answer now.
    #[error("{0}")]
    Rejected(String),
    /// The request belongs to this other datacenter and is forwarded there. If that is impossible, the status is 500.
    #[error("{NO_PATH}")]
    OtherDatacenter(String),
    /// An error of the agent: 400 for an unsupported type of check, 404 for an unknown service, 503 for a registration
    /// that cannot be sent to the servers and must not wait, otherwise 500, as in Consul.
    #[error(transparent)]
    Agent(AgentError),
    /// The servers did not answer: 500, or 503 for those of another known datacenter.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// A server has refused the request with this status.
    #[error("{1}")]
    OfServer(StatusCode, String),
    /// The filter expression is invalid: 500, as in Consul.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// A value in a registration exceeds its size limit: 400.
    #[error(transparent)]
    Size(#[from] TooLarge),
    /// The cluster's state or settings do not allow the request: 409.
    #[error("{0}")]
    Conflict(String),
    /// The history cannot answer: 409.
    #[error(transparent)]
    Incomplete(#[from] Incomplete),
    /// The registry refused the write: 500.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl Failure {
    /// The HTTP status.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::BadRequest(_)
            | Self::Size(_)
            | Self::Agent(AgentError::Unsupported(_) | AgentError::NoSidecarPort(_)) => StatusCode::BAD_REQUEST,
            Self::Forbidden(_)
            | Self::NotAllowed(_)
            | Self::Denied(Denial::NotFound | Denial::Missing { .. })
            | Self::Backend(BackendError::Denied(_))
            | Self::Refused(Refusal::Bootstrapped(_)) => StatusCode::FORBIDDEN,
            Self::NoAccessControl | Self::NoToken => StatusCode::UNAUTHORIZED,
            Self::NotFound(_) | Self::NoEndpoint | Self::Agent(AgentError::NoService(_)) => StatusCode::NOT_FOUND,
            Self::Conflict(_)
            | Self::Backend(BackendError::Harmful(_))
            | Self::Incomplete(_)
            | Self::Refused(Refusal::Drain(_)) => StatusCode::CONFLICT,
            Self::Method { .. } => StatusCode::METHOD_NOT_ALLOWED,
            Self::TooLarge(_) | Self::TooManyOperations { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::LongTarget(_) => StatusCode::URI_TOO_LONG,
            Self::LargeHead(_) => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::RateLimited { .. }
            | Self::Exhausted(Exhausted { is_of_client: true, .. })
            | Self::Backend(BackendError::RateExceeded | BackendError::Shed) => StatusCode::TOO_MANY_REQUESTS,
            Self::NoProfiler | Self::NoSuchProfile => StatusCode::NOT_IMPLEMENTED,
            Self::Exhausted(_)
            | Self::TooManyLargeResponses(_)
            | Self::ProfileInProgress
            | Self::NoIssuer
            | Self::AccessNotInitialized
            | Self::Agent(AgentError::NoServers | AgentError::TooManyUnsent(_) | AgentError::NotLoaded)
            | Self::Backend(BackendError::DatacenterUnavailable { .. }) => StatusCode::SERVICE_UNAVAILABLE,
            Self::OfServer(status, _) => *status,
            Self::Rejected(_)
            | Self::Denied(Denial::Unknown(_))
            | Self::OtherDatacenter(_)
            | Self::Agent(_)
            | Self::Backend(_)
            | Self::Filter(_)
            | Self::Refused(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

impl From<AgentError> for Failure {
    fn from(error: AgentError) -> Self {
        match error {
            AgentError::Denied(denial) => Self::Denied(denial),
            error => Self::Agent(error),
        }
    }
}

impl From<Unresolved> for Failure {
    fn from(error: Unresolved) -> Self {
        match error {
            Unresolved::Denied(denial) => denial.into(),
            Unresolved::Unknown(Unknown::Servers(LookupError::Unavailable(error))) => error.into(),
            Unresolved::Unknown(Unknown::Servers(LookupError::Refused(status, text))) => {
                Self::OfServer(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), text)
            }
            Unresolved::Unknown(reason) => Self::Rejected(reason.to_string()),
        }
    }
}

impl From<BodyError> for Failure {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::Invalid(reason) => Self::BadRequest(reason),
            BodyError::Rejected(reason) => Self::Rejected(reason),
            BodyError::TooLarge(limit) => Self::TooLarge(limit),
        }
    }
}

impl From<LeafError> for Failure {
    fn from(error: LeafError) -> Self {
        match error {
            LeafError::Denied(reason) => Self::NotAllowed(reason),
            LeafError::Invalid(reason) => Self::BadRequest(reason),
            LeafError::Unavailable(reason) => Self::Rejected(reason),
        }
    }
}

impl From<DefinitionError> for Failure {
    fn from(error: DefinitionError) -> Self {
        BodyError::from(error).into()
    }
}

impl From<InvalidRegistration> for Failure {
    fn from(error: InvalidRegistration) -> Self {
        Self::BadRequest(error.to_string())
    }
}

impl From<Failure> for Answer {
    fn from(failure: Failure) -> Self {
        let mut message = failure.to_string();
        if message.len() > TEXT_BYTES {
            // The end often has the limit or the remedy.
            let start = &message[..message.ceil_char_boundary(TEXT_BYTES / 2)];
            let end = &message[message.ceil_char_boundary(message.len() - TEXT_BYTES / 2)..];
            message = format!("{start}...{end}");
        }
        if message.is_empty() {
            return Self::empty().with_status(failure.status());
        }

        let answer = Self::text(message).with_status(failure.status());
        match &failure {
            Failure::Method { allowed, .. } => match HeaderValue::from_str(allowed) {
                Ok(allowed) => answer.with_header(header::ALLOW, allowed),
                Err(_) => answer,
            },
            Failure::RateLimited { retry_after_s, .. } => answer.with_header(header::RETRY_AFTER, *retry_after_s),
            _ if matches!(failure.status(), StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) => {
                answer.with_header(header::RETRY_AFTER, RETRY_AFTER_S)
            }
            _ => answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overloaded_server_sends_retry_after() {
        let unavailable =
            BackendError::DatacenterUnavailable { datacenter: "dc2".into(), reason: "nobody answers".into() };
        let agent = [AgentError::NoServers, AgentError::TooManyUnsent(7)].map(Failure::from);
        for refused in agent.into_iter().chain([unavailable.into()]) {
            let response = Answer::from(refused).into_response(false);
            assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
            assert_eq!(response.headers()[header::RETRY_AFTER], "5");
        }
    }
}
