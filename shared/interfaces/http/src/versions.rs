//! The failures whose status or text depends on `consul_version`.

use lictor_acl::Denial;
use lictor_agent::AgentError;
use lictor_base::{
    consul_version::Change,
    error_phrases::{ACL_NOT_FOUND, MissingPermission, NOT_BOOTSTRAPPED, PERMISSION_DENIED},
};
use lictor_registry::{fields::Strictness, model::ANONYMOUS};
use uuid::Uuid;

use crate::{Context, Failure};

/// An object of access control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AclObject {
    Token,
    Policy,
    Role,
    AuthMethod,
    BindingRule,
}

impl AclObject {
    fn noun(self) -> &'static str {
        match self {
            Self::Token => "token",
            Self::Policy => "policy",
            Self::Role => "role",
            Self::AuthMethod => "auth method",
            Self::BindingRule => "binding rule",
        }
    }
}

impl Context {
    /// Whether this agent has the newer behaviour.
    pub(crate) fn has(&self, change: Change) -> bool {
        self.settings.versions.consul.has(change)
    }

    /// The failure of a read for an object that does not exist.
    pub(crate) fn missing(&self, object: AclObject) -> Failure {
        match (self.has(Change::MissingAclObjects), object) {
            (false, AclObject::Token | AclObject::Policy) => Denial::NotFound.into(),
            (false, _) => Failure::NotFound(String::new()),
            (true, AclObject::Token) => Failure::NotAllowed(format!("token does not exist: {ACL_NOT_FOUND}")),
            (true, _) => Failure::NotFound(format!("Requested {} does not exist: {ACL_NOT_FOUND}", object.noun())),
        }
    }

    /// Fails if this agent's version refuses the deletion of an object that does not exist.
    pub(crate) fn delete_missing(&self, object: AclObject) -> Result<(), Failure> {
        let failure = || Failure::NotFound(format!("Cannot find {} to delete", object.noun()));
        if self.has(Change::MissingAclObjects) { Err(failure()) } else { Ok(()) }
    }

    /// The failure of a logout without a token.
    pub(crate) fn nothing_to_log_out(&self) -> Failure {
        if self.has(Change::MissingAclObjects) { Failure::NoToken } else { Denial::NotFound.into() }
    }

    /// Whether a write for a service or a check that this agent does not have fails. Without access control it may not.
    pub(crate) fn refuses_unknown_ids(&self) -> bool {
        self.has(Change::UnknownAtAgent) || self.authority.is_enabled()
    }

    /// The failure for an ID that this agent does not have. `kind` is `service` or `check`.
    pub(crate) fn unknown_at_agent(&self, kind: &str, id: &str) -> Failure {
        match self.has(Change::UnknownAtAgent) {
            true => Failure::NotFound(format!("Unknown {kind} ID {id:?}. Give the {kind}'s ID, not its name.")),
            false => Failure::Rejected(format!("Unknown {kind} {id:?}")),
        }
    }

    /// How the bodies of access control and of the keyring are decoded.
    pub(crate) fn strictness(&self) -> Strictness {
        if self.has(Change::RefusesIgnoredParts) { Strictness::Body } else { Strictness::Lenient }
    }

    /// Gives a failure the status and text of this agent's version. `accessor` identifies the caller's token.
    pub(crate) fn adapt_to_version(&self, failure: Failure, accessor: impl FnOnce() -> Option<Uuid>) -> Failure {
        match failure {
            Failure::NoEndpoint if self.has(Change::UnknownPaths) => {
                Failure::NotFound("Invalid URL path: no endpoint has it (/v1/openapi.json lists them)".into())
            }
            Failure::Agent(error @ AgentError::UnknownService(_)) if self.has(Change::UnknownAtAgent) => {
                Failure::NotFound(error.to_string())
            }
            _ if !self.has(Change::DenialsNameTheToken) => failure,
            Failure::Denied(Denial::NotFound) if self.awaits_bootstrap() => Failure::NotAllowed(format!(
                "ACL system {NOT_BOOTSTRAPPED} before making any requests that require authorization: {ACL_NOT_FOUND}"
            )),
            // The leader's denial of a write arrives as a text.
            Failure::Denied(_) | Failure::Backend(_) => {
                with_token(&failure.to_string(), accessor).map_or(failure, Failure::NotAllowed)
            }
            _ => failure,
        }
    }

    /// Whether the primary datacenter certainly has no token yet. A sidecar may not have all of them.
    fn awaits_bootstrap(&self) -> bool {
        let state = self.reader.load();
        let has_all = self.is_server() && !self.authority.settings().has_other_primary();
        has_all && state.access_tokens().all(|token| token.accessor == ANONYMOUS)
    }
}

/// Rewrites the text of [`Denial::Missing`]; `None` for any other.
fn with_token(denial: &str, accessor: impl FnOnce() -> Option<Uuid>) -> Option<String> {
    let MissingPermission { permission, name } = MissingPermission::find(denial)?;
    let lacks = match name {
        "" => format!("lacks permission '{permission}'"),
        name => format!("lacks permission '{permission}' on {name:?}"),
    };
    Some(match accessor()? {
        // Clients compare the whole text.
        ANONYMOUS => format!(
            "{PERMISSION_DENIED}: anonymous token {lacks}. \
             The anonymous token is used implicitly when a request does not specify a token."
        ),
        accessor => format!("{PERMISSION_DENIED}: token with AccessorID '{accessor}' {lacks}"),
    })
}
