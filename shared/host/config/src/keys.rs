//! Consul's configuration keys that Lictor does not support. Most are ignored; the agent refuses to start with some.
//!
//! Keys are listed in their usual spelling. Letter case and underscores do not matter. `decode` has the supported keys.

use lictor_registry::fields::{DefinitionError, Fields, fold};
use serde_json::Value;

use super::layer::Partial;

/// Top-level keys that are accepted and ignored: enterprise edition, internals and removed features of
/// Consul, and its keys for the mesh unless `sections/mesh.rs` reads them. One warning lists those that are set.
pub const IGNORED: &[&str] = &[
    "acl_disabled_ttl",
    "acl_enforce_version_8",
    "advertise_reconnect_timeout",
    "ae_interval",
    "atlas_acl_token",
    "atlas_endpoint",
    "atlas_infrastructure",
    "atlas_join",
    "atlas_token",
    "build_date",
    "check_deregister_interval_min",
    "check_output_max_size",
    "check_reap_interval",
    "cloud",
    "config_entries",
    "connect",
    "consul",
    "default_intention_policy",
    "default_query_time",
    "disable_anonymous_signature",
    "disable_coordinates",
    "disable_host_node_id",
    "disable_http_unprintable_char_filter",
    "disable_kv_key_validation",
    "disable_remote_exec",
    "disable_update_check",
    "enable_central_service_config",
    "experiments",
    "gossip_lan",
    "gossip_wan",
    "license",
    "license_path",
    "license_poll_base_time",
    "license_poll_max_time",
    "license_update_base_time",
    "license_update_max_time",
    "log_sublevels",
    "max_query_time",
    "peering",
    "primary_gateways",
    "primary_gateways_interval",
    "protocol",
    "raft_boltdb",
    "raft_logstore",
    "raft_prevote_disabled",
    "raft_protocol",
    "raft_snapshot_interval",
    "reap",
    "rejoin_after_leave",
    "reporting",
    "revision",
    "rpc",
    "segment_limit",
    "segment_name_limit",
    "server_name",
    "session_ttl_min",
    "snapshot_agent",
    "sync_coordinate_interval_min",
    "sync_coordinate_rate_target",
    "tls_prefer_server_cipher_suites",
    "ui_dir",
    "use_streaming_backend",
    "version",
    "version_metadata",
    "version_prerelease",
    "xds",
];

/// Ignored keys in stanzas. `tls.*` stands for all stanzas of `tls`.
pub const IGNORED_WITHIN: &[(&str, &[&str])] = &[
    ("acl", &["disabled_ttl", "msp", "msp_disable_bootstrap"]),
    ("acl.tokens", &["managed_service_provider"]),
    ("addresses", &["rpc"]),
    ("audit", &["rpc_enabled"]),
    ("audit.sink", &["delivery_guarantee", "mode", "name"]),
    ("autopilot", &["disable_upgrade_migration", "redundancy_zone_tag", "upgrade_version_tag"]),
    ("cache", &["entry_fetch_max_burst", "entry_fetch_rate"]),
    ("dns_config", &["cache_max_age", "prefer_namespace", "use_cache"]),
    ("http_config", &["idle_timeout", "read_header_timeout", "read_timeout", "use_cache", "write_timeout"]),
    ("limits", &["https_handshake_timeout"]),
    (
        "performance",
        &["enable_xds_load_balancing", "grpc_keepalive_interval", "grpc_keepalive_timeout", "leave_drain_time"],
    ),
    ("ports", &["expose_max_port", "expose_min_port", "proxy_max_port", "proxy_min_port", "rpc"]),
    (
        "telemetry",
        &[
            "circonus_api_app",
            "circonus_api_token",
            "circonus_api_url",
            "circonus_broker_id",
            "circonus_broker_select_tag",
            "circonus_check_display_name",
            "circonus_check_force_metric_activation",
            "circonus_check_id",
            "circonus_check_instance_id",
            "circonus_check_search_tag",
            "circonus_check_tags",
            "circonus_submission_interval",
            "circonus_submission_url",
            "disable_compat_1.9",
            "disable_per_tenancy_usage_metrics",
            "enable_host_metrics",
            "retry_failed_connection",
        ],
    ),
    ("tls.*", &["use_auto_cert"]),
    (
        "ui_config",
        &["dir", "metrics_provider", "metrics_provider_files", "metrics_provider_options_json", "metrics_proxy"],
    ),
];

pub const ALL_VOTE: &str = "every server votes, and so counts for the quorum";
pub const NO_SEGMENTS: &str = "there are no network segments, so all agents of a datacenter share one pool";

/// Settings that request a protection Lictor does not provide. The agent refuses to start with them. A key in a stanza is
/// also among the ignored ones, for its harmless values.
pub const REFUSED: &[(&str, &str)] = &[
    (
        "acl.msp_disable_bootstrap",
        "only an existing management token, such as `initial_management`, prevents a bootstrap",
    ),
    ("audit.rpc_enabled", "the audit log covers only HTTP"),
    ("enable_agent_tls_for_checks", "checks show no certificate in this version"),
    ("non_voting_server", ALL_VOTE),
    ("partition", "there are no admin partitions, so all agents share one catalog"),
    ("read_replica", ALL_VOTE),
    ("segment", NO_SEGMENTS),
    ("segments", NO_SEGMENTS),
];

/// The remedy in errors about rejected settings.
pub const REMEDY: &str = "remove it, or do not use this version";

/// Removes ignored top-level keys and records those that are set.
pub fn ignore(fields: &mut Fields<'_>, partial: &mut Partial) {
    partial.ignored.extend(take_keys(fields, IGNORED).into_iter().map(String::from));
}

/// Removes ignored keys of a stanza and records those that are set.
pub fn ignore_within(stanza: &str, fields: &mut Fields<'_>, partial: &mut Partial) {
    let place = if stanza.starts_with("tls.") { "tls.*" } else { stanza };
    let keys = IGNORED_WITHIN.iter().find(|(other, _)| *other == place).map_or(&[][..], |(_, keys)| keys);
    let mut ignored = take_keys(fields, keys);
    if stanza == "telemetry" {
        // A wrong key costs some metrics. That is no reason not to start.
        ignored.extend(fields.take_unknown());
    }
    partial.ignored.extend(ignored.into_iter().map(|key| format!("{stanza}.{key}")));
}

fn take_keys<'a>(fields: &mut Fields<'a>, keys: &[&str]) -> Vec<&'a str> {
    let folded: Vec<String> = keys.iter().map(|key| fold(key)).collect();
    fields.ignore(&folded.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Refuses the settings in [`REFUSED`]. `fields` are those of `file`.
///
/// # Errors
/// Names the first refused setting.
pub fn refuse(file: &Value, fields: &mut Fields<'_>) -> Result<(), DefinitionError> {
    for (setting, reason) in REFUSED {
        let is_requested = match setting.split_once('.') {
            None => fields.take(&fold(setting)).is_some_and(|(_, value)| is_enabled(value, "")),
            Some((stanza, key)) => {
                let mut members = file.as_object().into_iter().flatten();
                members.any(|(name, value)| fold(name) == stanza && is_enabled(value, &fold(key)))
            }
        };
        if is_requested {
            return Err(DefinitionError::invalid(format!("{setting}: {reason} ({REMEDY})")));
        }
    }
    Ok(())
}

/// Returns whether a setting, or its key `subkey` if that is not empty, has a value other than `false`, `0`, `""`, `"default"` or
/// `{}`.
fn is_enabled(value: &Value, subkey: &str) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(on) => *on,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !["", "default", "false"].iter().any(|off| text.eq_ignore_ascii_case(off)),
        Value::Array(list) => list.iter().any(|value| is_enabled(value, subkey)),
        Value::Object(map) => {
            map.iter().any(|(key, value)| (subkey.is_empty() || fold(key) == subkey) && is_enabled(value, ""))
        }
    }
}
