//! The phrases by which programs recognise an error. Code that writes or searches for such a phrase takes it from here.
//!
//! Consul's HTTP API has no error codes, and released nodes send some errors only as text. So these phrases never change.
//! All other decisions use the type of an error, or its code (`lictor_proto::errors`).

use std::fmt;

/// A fixed part of an error message. `Display` writes it.
#[derive(Clone, Copy, Debug)]
pub struct Phrase(&'static str);

// Consul has the same phrases.
pub const NO_LEADER: Phrase = Phrase("No cluster leader");
pub const NO_SERVERS: Phrase = Phrase("No known Consul servers");
pub const NO_PATH: Phrase = Phrase("No path to datacenter");
pub const NO_TTL: Phrase = Phrase("does not have associated TTL");
pub const ACL_DISABLED: Phrase = Phrase("ACL support disabled");
/// The caller's token is unknown, or the requested token, policy or role.
pub const ACL_NOT_FOUND: Phrase = Phrase("ACL not found");
pub const PERMISSION_DENIED: Phrase = Phrase("Permission denied");
pub const NOT_BOOTSTRAPPED: Phrase = Phrase("must be bootstrapped");
pub const ALREADY_BOOTSTRAPPED: Phrase = Phrase("bootstrap no longer allowed");
pub const SECRET_IN_USE: Phrase = Phrase("SecretID is already in use");
pub const STALE_INDEX: Phrase = Phrase("index is stale");
pub const LOCK_HELD: Phrase = Phrase("already held");
pub const LOCK_DELAY: Phrase = Phrase("lock delay");
pub const MESH_OFF: Phrase = Phrase("Connect must be enabled in order to use this endpoint");
/// Followed by the session's ID in quotes.
pub const INVALID_SESSION: Phrase = Phrase("invalid session");

/// A server rejects a request beyond its limits.
pub const SHED: Phrase = Phrase("rate limit exceeded at the servers (limits.request_limits); try again later");
/// Ends the refusal of a destructive request that succeeds with `force`.
pub const FORCE: Phrase = Phrase("force it if that is intended");
/// Likewise for a drain that selects no instance.
pub const FORCE_EMPTY_DRAIN: Phrase = Phrase("force the drain to cover later ones");
/// A gossip member refuses a node of another cluster.
pub const WRONG_CLUSTER: Phrase = Phrase("wrong cluster: ");
/// Another datacenter has refused a valid token. The status is 503, because its replication may only be late.
pub const LACKS_GLOBAL_TOKEN: Phrase = Phrase("lacks a global token");

impl Phrase {
    pub const fn as_str(self) -> &'static str {
        self.0
    }

    /// Whether the message starts with this phrase. Unlike [`Self::is_in`], a name in the message cannot imitate that.
    pub fn begins(self, message: &str) -> bool {
        message.starts_with(self.0)
    }

    pub fn is_in(self, message: &str) -> bool {
        message.contains(self.0)
    }
}

impl fmt::Display for Phrase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}

/// The message about a permission that a token lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingPermission<'a> {
    /// For example `key:write`.
    pub permission: &'a str,
    /// The resource's name; empty if its type has no names.
    pub name: &'a str,
}

impl<'a> MissingPermission<'a> {
    /// Parses the end of a message.
    pub fn find(message: &'a str) -> Option<Self> {
        let (_, missing) = message.split_once(&format!("{PERMISSION_DENIED}: Missing "))?;
        let (permission, name) = missing.split_once(" on ").unwrap_or((missing, ""));
        Some(Self { permission, name })
    }
}

impl fmt::Display for MissingPermission<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{PERMISSION_DENIED}: Missing {}", self.permission)?;
        if self.name.is_empty() { Ok(()) } else { write!(formatter, " on {}", self.name) }
    }
}

/// Whether an operation of a transaction has failed because it names no session, which is stored as the nil UUID.
pub fn is_missing_session(message: &str) -> bool {
    message.ends_with(&format!("{INVALID_SESSION} \"{}\"", uuid::Uuid::nil()))
}

/// Whether an operation of a transaction has failed because another client changed or locked its key.
pub fn is_conflict(message: &str) -> bool {
    [STALE_INDEX, LOCK_HELD, LOCK_DELAY].iter().any(|phrase| phrase.is_in(message))
}

/// Whether the body of a status 500 is about the servers or the network. Consul has the same status for invalid requests.
pub fn is_outage(message: &str) -> bool {
    ["leader", "EOF", "connection", "timeout", "timed out"].iter().any(|word| message.contains(word))
}

/// Whether another datacenter's response to a lookup refuses its token, so that another token may succeed.
pub fn refuses_token(status: u16, message: &str) -> bool {
    status == 403 || (status == 503 && LACKS_GLOBAL_TOKEN.is_in(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_permission_is_read_as_it_is_written() {
        for (permission, name, message) in [
            ("acl:read", "", "Permission denied: Missing acl:read"),
            ("key:write", "a on b", "Permission denied: Missing key:write on a on b"),
        ] {
            let missing = MissingPermission { permission, name };
            assert_eq!(missing.to_string(), message);
            assert_eq!(MissingPermission::find(&format!("rpc error: {message}")), Some(missing));
        }
        assert_eq!(MissingPermission::find("Permission denied"), None);
    }
}
