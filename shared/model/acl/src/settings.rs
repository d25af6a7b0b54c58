//! The access control settings of a node, and how those of the servers restrict a sidecar's.

use std::{cmp::Ordering, time::Duration};

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// The policy for a sidecar that has had no contact with a leader for too long, from the laxest to the strictest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DownPolicy {
    /// Allow everything except access control operations.
    Allow,
    /// Use the last known tokens and policies (Consul's `extend-cache` and `async-cache`).
    #[default]
    ExtendCache,
    /// Deny everything.
    Deny,
}

/// The access control settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Whether access control is enabled. If not, everything is allowed.
    pub enabled: bool,
    /// Whether requests that no rule covers are allowed (`default_policy`).
    pub allows_by_default: bool,
    /// The policy while there is no contact with a leader.
    pub down_policy: DownPolicy,
    /// Time since the last contact with a leader after which a sidecar applies `down_policy`.
    pub policy_ttl: Duration,
    /// Whether this node is a sidecar. Servers hold the tokens themselves.
    pub is_sidecar: bool,
    /// Whether the servers are known not to replicate the global tokens of another primary datacenter.
    pub lacks_global_tokens: bool,
    /// Whether listing keys requires the level `list` (`enable_key_list_policy`).
    pub key_list_policy: bool,
    /// This node's datacenter.
    pub datacenter: SmolStr,
    /// The datacenter that manages policies, roles and global tokens; empty: this one.
    pub primary_datacenter: SmolStr,
    pub node_name: SmolStr,
}

impl DownPolicy {
    /// The name in the configuration.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::ExtendCache => "extend-cache",
        }
    }
}

impl Settings {
    /// Whether another datacenter manages policies, roles and global tokens.
    pub fn has_other_primary(&self) -> bool {
        !self.primary_datacenter.is_empty() && !self.names_as_primary(&self.datacenter)
    }

    /// Whether `primary_datacenter` is this name, ignoring case.
    pub fn names_as_primary(&self, datacenter: &str) -> bool {
        self.primary_datacenter.eq_ignore_ascii_case(datacenter)
    }
}

/// The settings of the servers that also hold at their sidecars. They are stored with a sidecar's copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerSettings {
    pub enabled: bool,
    #[serde(rename = "allowed_otherwise")]
    pub allows_by_default: bool,
    pub down_policy: DownPolicy,
    pub policy_ttl: Duration,
    pub key_list_policy: bool,
    pub primary_datacenter: SmolStr,
    /// The opposite of [`Settings::lacks_global_tokens`].
    pub has_global_tokens: bool,
}

impl Settings {
    /// The settings that a server sends to its sidecars.
    pub fn for_sidecars(&self) -> ServerSettings {
        ServerSettings {
            enabled: self.enabled,
            allows_by_default: self.allows_by_default,
            down_policy: self.down_policy,
            policy_ttl: self.policy_ttl,
            key_list_policy: self.key_list_policy,
            primary_datacenter: self.primary_datacenter.clone(),
            has_global_tokens: !self.lacks_global_tokens,
        }
    }

    /// The stricter of a sidecar's own settings and those of its servers.
    pub fn restricted_by(&self, servers: &ServerSettings) -> Self {
        if !servers.enabled {
            return self.clone();
        }

        let own = (self.down_policy, self.policy_ttl);
        let theirs = (servers.down_policy, servers.policy_ttl);
        let (down_policy, policy_ttl) = match self.down_policy.cmp(&servers.down_policy) {
            // `allow` is stricter the later it begins.
            Ordering::Equal if self.down_policy == DownPolicy::Allow => own.max(theirs),
            Ordering::Equal => own.min(theirs),
            Ordering::Less | Ordering::Greater => own.max(theirs),
        };

        Self {
            enabled: true,
            allows_by_default: self.allows_by_default && servers.allows_by_default,
            down_policy,
            policy_ttl,
            key_list_policy: self.key_list_policy || servers.key_list_policy,
            primary_datacenter: servers.primary_datacenter.clone(),
            lacks_global_tokens: !servers.has_global_tokens,
            ..self.clone()
        }
    }

    /// The names of the settings in which a sidecar's own differ from those of its servers.
    pub fn differences(&self, servers: &ServerSettings) -> Vec<&'static str> {
        if self.enabled != servers.enabled {
            return vec!["acl.enabled"];
        }
        let compared = [
            ("acl.default_policy", self.allows_by_default != servers.allows_by_default),
            ("acl.down_policy", self.down_policy != servers.down_policy),
            ("acl.enable_key_list_policy", self.key_list_policy != servers.key_list_policy),
        ];
        compared.into_iter().filter(|(_, differs)| self.enabled && *differs).map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{DownPolicy::*, *};

    #[test]
    fn a_sidecar_applies_the_stricter_settings() {
        let of = |enabled, allows_by_default, down_policy, ttl_s| Settings {
            enabled,
            allows_by_default,
            down_policy,
            policy_ttl: Duration::from_secs(ttl_s),
            ..Settings::default()
        };
        let table = [
            // sidecar, servers, result
            (of(false, true, ExtendCache, 30), of(true, false, ExtendCache, 30), of(true, false, ExtendCache, 30)),
            (of(true, true, ExtendCache, 30), of(true, false, ExtendCache, 30), of(true, false, ExtendCache, 30)),
            (of(true, false, ExtendCache, 30), of(true, true, ExtendCache, 30), of(true, false, ExtendCache, 30)),
            (of(true, false, Allow, 30), of(false, true, Deny, 1), of(true, false, Allow, 30)),
            (of(true, false, Allow, 1), of(true, false, ExtendCache, 30), of(true, false, ExtendCache, 30)),
            (of(true, false, Allow, 1), of(true, false, Allow, 30), of(true, false, Allow, 30)),
            (of(true, false, Deny, 60), of(true, false, ExtendCache, 30), of(true, false, Deny, 60)),
            (of(true, false, Deny, 60), of(true, false, Deny, 30), of(true, false, Deny, 30)),
        ];
        for (sidecar, servers, expected) in table {
            assert_eq!(sidecar.restricted_by(&servers.for_sidecars()), expected, "{sidecar:?} with {servers:?}");
        }
    }

    #[test]
    fn the_default_policy_keeps_its_stored_name() {
        let stored: ServerSettings = serde_json::from_str(r#"{"allowed_otherwise": true}"#).unwrap();
        assert!(stored.allows_by_default);
    }
}
