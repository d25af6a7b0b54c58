//! The settings of access control that servers send to their sidecars.

use std::time::Duration;

use lictor_acl::{DownPolicy, ServerSettings};

use crate::internal::{AccessSettings, access_settings};

impl From<ServerSettings> for AccessSettings {
    fn from(settings: ServerSettings) -> Self {
        let down_policy = match settings.down_policy {
            DownPolicy::Allow => access_settings::DownPolicy::Allow,
            DownPolicy::ExtendCache => access_settings::DownPolicy::ExtendCache,
            DownPolicy::Deny => access_settings::DownPolicy::Deny,
        };
        Self {
            enabled: settings.enabled,
            allows_by_default: settings.allows_by_default,
            down_policy: down_policy.into(),
            policy_ttl_ms: u64::try_from(settings.policy_ttl.as_millis()).unwrap_or(u64::MAX),
            key_list_policy: settings.key_list_policy,
            primary_datacenter: settings.primary_datacenter.into(),
            has_global_tokens: settings.has_global_tokens,
        }
    }
}

impl From<AccessSettings> for ServerSettings {
    fn from(settings: AccessSettings) -> Self {
        let down_policy = match settings.down_policy() {
            access_settings::DownPolicy::Allow => DownPolicy::Allow,
            access_settings::DownPolicy::ExtendCache => DownPolicy::ExtendCache,
            access_settings::DownPolicy::Deny => DownPolicy::Deny,
        };
        Self {
            enabled: settings.enabled,
            allows_by_default: settings.allows_by_default,
            down_policy,
            policy_ttl: Duration::from_millis(settings.policy_ttl_ms),
            key_list_policy: settings.key_list_policy,
            primary_datacenter: settings.primary_datacenter.into(),
            has_global_tokens: settings.has_global_tokens,
        }
    }
}
