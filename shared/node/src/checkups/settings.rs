//! The settings that should be equal on all agents, because clients would get different results from them.

use std::collections::BTreeMap;

use lictor_base::duration::show;
use lictor_config::{Config, dns};

/// The values by key. None of them is secret.
pub(super) fn compared(config: &Config, dns: &dns::Settings) -> BTreeMap<String, String> {
    let acl = &config.acl.settings;
    let values = &config.values;
    let protection = config.protection.map(|given| format!("{} within {}", given.threshold, show(given.window)));
    let mut settings = vec![
        ("acl.enabled", acl.enabled.to_string()),
        ("consul_version", config.consul_version.name().into()),
        ("discovery_protection", protection.unwrap_or_else(|| "off".into())),
        ("dns_config.only_passing", dns.only_passing.to_string()),
        ("domain", dns.domain.to_string()),
    ];
    if acl.enabled {
        settings.push(("acl.default_policy", if acl.allows_by_default { "allow" } else { "deny" }.into()));
    }
    if config.is_server() {
        settings.extend([
            ("history.enabled", values.history_enabled.to_string()),
            ("history.max_age", show(values.history_max_age)),
            ("usage.enabled", values.usage_enabled.to_string()),
        ]);
    }
    if let Some(backup) = &config.backup {
        settings.push(("backup.interval", show(backup.interval)));
        settings.push(("backup.retain", backup.retain.map_or(0, usize::from).to_string()));
    }
    settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
