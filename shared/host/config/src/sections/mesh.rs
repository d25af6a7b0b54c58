//! Settings of the service mesh: the `mesh` stanza, which Consul does not have, and Consul's own keys.
//!
//! Existing files have Consul's keys, with any content. So only a server with `mesh.enabled` decodes them, and all other agents ignore them.

use std::collections::BTreeMap;

use lictor_acl::Settings as AclSettings;
use lictor_mesh::{
    Action,
    ca::{CaSettings, check_provider},
    check_service_name,
    entries::{self, NewEntry},
};
use lictor_registry::{
    fields::{DefinitionError, Fields, Strictness, fold},
    model::{DefaultPolicy, Lives},
};
use serde_json::{Map, Value};
use smol_str::SmolStr;

use crate::{error::ConfigError, layer::Partial};

const CONSUL_KEYS: [&str; 3] = ["connect", "configentries", "defaultintentionpolicy"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshSettings {
    /// `None` at a sidecar, and at a server without `mesh.enabled`.
    pub switch: Option<MeshSwitch>,
    /// The services whose `sidecar_service` this agent serves itself.
    pub proxy_for: Vec<SmolStr>,
}

/// What a leader turns the mesh on with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshSwitch {
    /// For the first root.
    pub ca: CaSettings,
    /// Each is written once, unless it exists.
    pub entries: Vec<NewEntry>,
    pub default_policy: DefaultPolicy,
    /// The origin of a mesh that a further datacenter copies, although it has another one.
    pub replace_with: Option<SmolStr>,
}

pub(crate) fn is_consul_key(key: &str) -> bool {
    CONSUL_KEYS.contains(&fold(key).as_str())
}

/// Keeps Consul's keys of a file, until it is known whether any file has the switch.
pub(crate) fn keep(file: &Value, partial: &mut Partial) {
    for (key, value) in file.as_object().into_iter().flatten().filter(|(key, _)| is_consul_key(key)) {
        // A repeated block is a list.
        let blocks = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        partial.mesh_keys.extend(blocks.iter().map(|block| Map::from_iter([(key.clone(), block.clone())])));
    }
}

pub(crate) fn mesh(given: &Partial, acl: &AclSettings, is_server: bool) -> Result<MeshSettings, ConfigError> {
    for service in &given.mesh_proxy_for {
        check_service_name(service).map_err(|error| ConfigError::setting("mesh.proxy_for", error.explain()))?;
    }
    let proxy_for = given.mesh_proxy_for.clone();
    if !is_server || given.mesh_enabled != Some(true) {
        return Ok(MeshSettings { switch: None, proxy_for });
    }

    let default_policy = DefaultPolicy { allows: !acl.enabled || acl.allows_by_default, is_explicit: false };
    let mut switch =
        MeshSwitch { default_policy, replace_with: given.mesh_replace_with.clone(), ..MeshSwitch::default() };
    for keys in &given.mesh_keys {
        let name = keys.keys().next().map_or("", String::as_str);
        let read = switch.read(Fields::of_map(keys, Strictness::File));
        read.map_err(|error| ConfigError::setting("mesh.enabled", error.within(name).explain()))?;
    }
    check_repeated(&switch.entries)?;
    switch.ca.lives(Lives::default()).map_err(|error| ConfigError::setting("connect.ca_config", error.explain()))?;
    Ok(MeshSettings { switch: Some(switch), proxy_for })
}

/// Only the first of two entries with one name would be written, and the other may have a denial.
fn check_repeated(entries: &[NewEntry]) -> Result<(), ConfigError> {
    let mut contents = BTreeMap::new();
    for NewEntry { id, content } in entries {
        if contents.insert(id.key(), content).is_some_and(|first| first != content) {
            let problem = format!("{}/{} is repeated with other content (merge them)", id.kind.as_str(), id.name);
            return Err(ConfigError::setting("config_entries.bootstrap", problem));
        }
    }
    Ok(())
}

/// Advice for a server whose files seem to want the mesh.
pub(crate) fn warning(given: &Partial, is_server: bool) -> Option<String> {
    let enables_connect = |keys: &Map<String, Value>| {
        let connect = Fields::of_map(keys, Strictness::File).fields("connect");
        connect.is_ok_and(|connect| connect.is_some_and(|mut connect| connect.flag("enabled") == Ok(true)))
    };
    let is_wanted = is_server && given.mesh_enabled.is_none() && given.mesh_keys.iter().any(enables_connect);
    is_wanted.then(|| "connect.enabled: the service mesh stays off (set mesh.enabled to true, or to false)".into())
}

impl MeshSwitch {
    fn read(&mut self, mut file: Fields<'_>) -> Result<(), DefinitionError> {
        if let Some(connect) = file.fields("connect")? {
            self.read_connect(connect)?;
        }
        if let Some(mut config_entries) = file.fields("configentries")? {
            for entry in config_entries.blocks("bootstrap")? {
                self.entries.push(entries::decode(entry, Strictness::File)?);
            }
            config_entries.finish()?;
        }

        let policy = file.text("defaultintentionpolicy")?;
        if !policy.is_empty() {
            self.default_policy = DefaultPolicy { allows: Action::parse(&policy)? == Action::Allow, is_explicit: true };
        }
        Ok(())
    }

    fn read_connect(&mut self, mut connect: Fields<'_>) -> Result<(), DefinitionError> {
        if connect.optional_flag("enabled")? == Some(false) {
            return Err(DefinitionError::invalid("enabled is false, which contradicts it (remove one)"));
        }
        if connect.flag("enablemeshgatewaywanfederation")? {
            return Err(DefinitionError::invalid("there are no mesh gateways (remove their setting)"));
        }
        check_provider(&connect.text("caprovider")?)?;
        if let Some(config) = connect.fields("caconfig")? {
            self.ca.read(config).map_err(|error| error.within("ca_config"))?;
        }
        connect.finish()
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::hcl;

    use super::*;

    fn switch(files: &[&str], is_server: bool) -> Result<Option<MeshSwitch>, String> {
        let layers = files.iter().map(|text| crate::decode::decode(&hcl::parse(text).unwrap().into()).unwrap());
        let given = layers.fold(Partial::default(), Partial::then);
        mesh(&given, &AclSettings::default(), is_server).map(|mesh| mesh.switch).map_err(|error| error.to_string())
    }

    const ON: &str = "mesh { enabled = true }";

    #[test]
    fn only_a_server_with_the_switch_decodes_the_keys_of_consul() {
        for (file, reason) in [
            (r#"connect { enabled = true ca_provider = "vault" }"#, "\"vault\" is not supported"),
            ("connect { enabled = false }", "contradicts"),
            (r#"connect { ca_config { leaf_cert_ttl = "1m" } }"#, "LeafCertTTL is"),
            (r#"config_entries { bootstrap { kind = "service-router" name = "a" } }"#, "not supported"),
            (r#"config_entries { bootstrap = [{ kind = "mesh" }, { kind = "mesh" meta { a = "b" } }] }"#, "repeated"),
            (r#"default_intention_policy = "maybe""#, "\"maybe\""),
        ] {
            assert_eq!((switch(&[file], true), switch(&[file, ON], false)), (Ok(None), Ok(None)), "{file}");
            let error = switch(&[file, ON], true).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn the_files_add_up() {
        let first = r#"connect { ca_config { leaf_cert_ttl = "96h" } } default_intention_policy = "deny""#;
        let second = r#"connect { enabled = true } config_entries { bootstrap = [{ kind = "mesh" }] }"#;
        let merged = switch(&[first, ON, second], true).unwrap().unwrap();
        assert_eq!((merged.ca.leaf_life.unwrap().as_secs(), merged.entries.len()), (96 * 3600, 1));
        assert_eq!(merged.default_policy, DefaultPolicy { allows: false, is_explicit: true });
        assert!(switch(&[ON], true).unwrap().unwrap().default_policy.allows);
    }
}
