//! Access control.
//!
//! A caller presents a [`Credential`], which may be empty. `resolver` finds the matching token in the node's own view
//! and compiles its policies, roles and identities into [`Rights`], which are cached and shared between equal ones.
//!
//! - `rules` parses policies, `permissions` evaluates them.
//! - `settings` has the settings. A sidecar applies its servers' settings where they are stricter.
//! - `identity` has the rules of service and node identities, `template` those of templated policies.
//! - `command` defines the permissions that each write requires.
//! - `login` issues tokens to clients that an external issuer has authenticated, and `invitation` admits new hosts.
//! - `authorities_proof` gives such hosts a CA that they have missed, and `membership` says whether this one still belongs to the cluster.
//!
//! The node that receives a read authorizes it, with its own copy of tokens and policies (a sidecar has digests of
//! secrets, never secrets). The server that proposes a write authorizes it, whichever node forwarded it. The table of
//! endpoints (`http::endpoints`) has the permissions that each endpoint requires.
//!
//! This crate does no I/O itself: a [`TokenSource`] asks other nodes.

mod authorities_proof;
mod command;
mod identity;
pub mod invitation;
pub mod issuer;
pub mod login;
mod membership;
pub mod own_tokens;
mod permissions;
mod resolver;
mod rules;
mod settings;
mod template;

use std::fmt;

use lictor_base::error_phrases::{ACL_NOT_FOUND, MissingPermission};
use smol_str::SmolStr;

pub use self::{
    authorities_proof::AuthoritiesProof,
    command::{Authorizer, Rows, affects_whole_node, authorize, authorize_service},
    identity::{is_node_identity_name, is_policy_name, is_service_identity_name},
    membership::Membership,
    permissions::Rights,
    resolver::{
        AccessPositions, AuthenticatedCaller, Authority, OwnTokens, Replication, SeenPosition, TOKENS_AT_ONCE,
        TokenAnswer, TokenRows, TokenSource, TokenSourceError, new_servers_secret, rules_of,
    },
    rules::{Flaw, FlawKind, Level, Resource, Rules, RulesError, flaws},
    settings::{DownPolicy, ServerSettings, Settings},
    template::{TEMPLATES, Template, TemplateError, check_template, dns_grants, implied_policies},
};

/// The credential of a caller: the secret of a token, or nothing. `Debug` does not reveal it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credential(SmolStr);

impl Credential {
    /// Creates a credential from a secret; empty: no credential.
    pub fn new(secret: &str) -> Self {
        Self(secret.into())
    }

    /// The empty credential.
    pub fn none() -> Self {
        Self::default()
    }

    /// The secret, for sending it to another node.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether the credential is empty.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns this credential or, if it is empty, the other one.
    pub fn or(&self, other: &Self) -> Self {
        if self.is_none() { other.clone() } else { self.clone() }
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.is_none() { "none" } else { "<hidden>" })
    }
}

/// Why a request is not allowed. `Display` gives the message that clients see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// No token has this secret, or the token has expired: 403.
    #[error("{ACL_NOT_FOUND}")]
    NotFound,
    /// This node does not have the token, and cannot ask whether it exists: 500. Has the reason.
    #[error("{0} (the token cannot be checked)")]
    Unknown(String),
    /// The token lacks a permission: 403.
    #[error("{}", MissingPermission { permission: &format!("{resource}:{level}"), name })]
    Missing {
        resource: Resource,
        /// The required level.
        level: Level,
        /// The name of the resource; empty if the type has no names.
        name: SmolStr,
    },
}

impl Denial {
    /// Creates the error for a missing permission.
    pub fn missing(resource: Resource, level: Level, name: &str) -> Self {
        Self::Missing { resource, level, name: name.into() }
    }
}
