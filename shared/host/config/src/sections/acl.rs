//! ACL settings: the `acl` stanza, Consul's older keys, and `primary_datacenter`.

use std::time::Duration;

use lictor_acl::{Credential, DownPolicy, OwnTokens, Settings};
use lictor_registry::fields::DefinitionError;
use smol_str::SmolStr;

use crate::{error::ConfigError, layer::Partial, stanzas::Stanzas};

/// Default of `policy_ttl`: how old a sidecar's copy of tokens and policies may be before `down_policy` applies.
const POLICY_TTL: Duration = Duration::from_secs(30);

/// The ACL settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    /// The settings for evaluating permissions.
    pub settings: Settings,
    /// The tokens that this node uses for its own requests.
    pub tokens: OwnTokens,
    /// The secret of a token with all permissions, which the first leader creates; none: no such token.
    pub initial_management: Credential,
    /// The secret of a token for DNS, which the first leader creates; none: no such token.
    pub initial_dns: Credential,
    /// The names of the policies that a restore leaves as they are, with their tokens.
    pub keep_on_restore: Vec<SmolStr>,
    /// Creates the replication token in the primary datacenter, and stands in for it.
    pub replication_setup: Credential,
    /// Whether tokens that are set while the agent runs are stored in the data directory.
    pub keeps_tokens: bool,
    /// Whether a server outside the primary datacenter copies global tokens, in addition to policies and roles.
    pub replicates_tokens: bool,
}

/// Reads the keys of `acl_policy_ttl` in the stanza. The lowest value applies, not the first key's.
pub(crate) fn policy_ttl(file: &mut Stanzas<'_>) -> Result<Option<Duration>, DefinitionError> {
    let Some(acl) = file.get("acl")? else { return Ok(None) };
    let ttl =
        [acl.optional_duration("policyttl")?, acl.optional_duration("tokenttl")?, acl.optional_duration("rolettl")?];
    Ok(ttl.into_iter().flatten().min())
}

/// Resolves the ACL settings of a node.
pub(crate) fn acl(given: &Partial, datacenter: &str, node_name: &str, is_server: bool) -> Result<Acl, ConfigError> {
    let enabled = given.acl_enabled.or(given.acl_datacenter).unwrap_or(false);
    let allows_by_default = match given.acl_default_policy.as_deref() {
        None | Some("allow") => true,
        Some("deny") => false,
        Some(other) => {
            return Err(ConfigError::setting(
                "acl.default_policy",
                format!("invalid value {other:?} (give allow or deny)"),
            ));
        }
    };
    let down_policy = match given.acl_down_policy.as_deref() {
        None | Some("extend-cache" | "async-cache") => DownPolicy::ExtendCache,
        Some("allow") => DownPolicy::Allow,
        Some("deny") => DownPolicy::Deny,
        Some(other) => {
            let problem = format!("invalid value {other:?} (give allow, deny, extend-cache or async-cache)");
            return Err(ConfigError::setting("acl.down_policy", problem));
        }
    };

    let primary = given.primary_datacenter.clone().unwrap_or_default().to_lowercase();
    let is_secondary = !primary.is_empty() && !primary.eq_ignore_ascii_case(datacenter);
    let replicates_tokens = given.acl_token_replication.unwrap_or(false);
    let secret = |given: &Option<SmolStr>| given.as_deref().map_or_default(Credential::new);
    Ok(Acl {
        settings: Settings {
            enabled,
            allows_by_default,
            down_policy,
            policy_ttl: given.acl_policy_ttl.unwrap_or(POLICY_TTL),
            is_sidecar: !is_server,
            lacks_global_tokens: is_server && is_secondary && !replicates_tokens,
            key_list_policy: given.acl_key_list_policy.unwrap_or(false),
            datacenter: datacenter.into(),
            primary_datacenter: primary.into(),
            node_name: node_name.into(),
        },
        tokens: OwnTokens {
            default: secret(&given.acl_default_token),
            agent: secret(&given.acl_agent_token),
            replication: secret(&given.acl_replication_token),
            recovery: secret(&given.acl_recovery_token),
            dns: secret(&given.acl_dns_token).or(&secret(&given.acl_initial_dns)),
            registration: secret(&given.acl_registration_token),
        },
        initial_management: secret(&given.acl_initial_management),
        initial_dns: secret(&given.acl_initial_dns),
        keep_on_restore: given.acl_keep_on_restore.clone(),
        replication_setup: secret(&given.acl_replication_setup),
        keeps_tokens: given.acl_token_persistence.unwrap_or(false),
        replicates_tokens,
    })
}
