//! Decodes the tree of a file into settings. Keys may be in any letter case. A file may have settings,
//! `service`, `services`, `check`, `checks` and `watches` in any combination. An unknown key is an error.
//!
//! `settings/table.rs` lists the keys of simple settings, and `keys` those that are ignored or rejected.

use lictor_agent::definition::{CheckRegistration, ServiceDefinition};
use lictor_registry::fields::{DefinitionError, Fields, Strictness};
use serde_json::Value;

use super::{keys, layer::Partial, stanzas::Stanzas};
use crate::sections::{acl, audit, definitions, mesh, tls};

/// The default threshold of `discovery_protection`, as a share of a service's instances.
const PROTECTION_THRESHOLD: f64 = 0.5;

/// Decodes the settings of one file.
///
/// # Errors
/// Names the key: it is unknown, has another type, or requests a feature that this version does not have.
pub fn decode(value: &Value) -> Result<Partial, DefinitionError> {
    decode_with(value, Strictness::File)
}

/// Decodes the stored settings that servers have issued. Unknown keys are ignored, because a later release may have stored them.
///
/// # Errors
/// Names a key with another type.
pub fn decode_issued(value: &Value) -> Result<Partial, DefinitionError> {
    decode_with(value, Strictness::Lenient)
}

fn decode_with(value: &Value, strictness: Strictness) -> Result<Partial, DefinitionError> {
    let mut file = Stanzas::new(Fields::of(value, strictness)?);
    let mut partial = Partial::default();
    keys::refuse(value, file.top())?;
    mesh::keep(value, &mut partial);

    // Setting this key has always enabled ACLs.
    let enables_acl = file.top().has("acldatacenter");
    let policy_ttl = acl::policy_ttl(&mut file)?;
    partial.read_file(&mut file)?;
    partial.acl_datacenter = enables_acl.then_some(true);
    partial.acl_policy_ttl = policy_ttl.or(partial.acl_policy_ttl);

    partial.tag_addresses();
    partial.recursors.extend(partial.recursor.take());
    if file.get("discovery_protection")?.is_some() {
        partial.protection_threshold.get_or_insert(PROTECTION_THRESHOLD);
    }
    let unknown = partial.ui_dashboards.keys().filter(|name| *name != "service");
    partial.ignored.extend(unknown.map(|name| format!("ui_config.dashboard_url_templates.{name}")));

    let fields = file.top();
    tls::decode(fields, &mut partial)?;
    audit::decode(fields, &mut partial)?;
    definitions(fields, &mut partial)?;
    file.finish(&mut partial)?;
    Ok(partial)
}

impl Partial {
    /// Moves `advertise_addr_wan` and similar addresses to `tagged_addresses`.
    pub fn tag_addresses(&mut self) {
        let tagged = [
            ("wan", self.advertise_addr_wan.take()),
            ("lan_ipv4", self.advertise_addr_ipv4.take()),
            ("lan_ipv6", self.advertise_addr_ipv6.take()),
            ("wan_ipv4", self.advertise_addr_wan_ipv4.take()),
            ("wan_ipv6", self.advertise_addr_wan_ipv6.take()),
        ];
        let tagged = tagged.into_iter().filter_map(|(network, address)| Some((network.into(), address?)));
        self.tagged_addresses.extend(tagged);
    }
}

fn definitions(fields: &mut Fields<'_>, partial: &mut Partial) -> Result<(), DefinitionError> {
    for service in fields.one_or_several("service", "services")? {
        partial.services.push(ServiceDefinition::from_file(service)?);
        definitions::review("service", service, partial);
    }
    for check in fields.one_or_several("check", "checks")? {
        partial.checks.push(CheckRegistration::from_file(check)?);
        definitions::review("check", check, partial);
    }
    for (number, watch) in fields.one_or_several("watch", "watches")?.into_iter().enumerate() {
        let read = lictor_watch::Definition::from_file(watch);
        partial.watches.push(read.map_err(|error| error.within(format!("watch {}", number + 1)))?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn issued_settings_of_a_later_release_are_ignored() {
        let settings =
            json!({"node_name": "a", "later": 1, "acl": {"later": 1}, "tls": {"internal_rpc": {"later": 1}}});
        assert_eq!(decode_issued(&settings).unwrap().node_name.as_deref(), Some("a"));
        assert!(decode(&settings).is_err());
    }
}
