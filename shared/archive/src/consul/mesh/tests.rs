//! The meshes in archives of the real Consul, and records that only later releases write.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use lictor_base::time::Time;
use lictor_mesh::{decide, intentions};
use lictor_registry::{
    command::{Command, MeshCommand},
    model::{EntryId, Index},
    state::{Loader, StateWithKeys},
};
use serde_json::{Value, json};

use super::{loose::Nested, *};
use crate::{
    Manifest,
    consul::tests::{CONSUL_1_8, CONSUL_1_10},
};

fn records_of(archive: &[u8]) -> Vec<Record> {
    let mut records = Vec::new();
    let collect = |entry: crate::Entry| {
        records.extend(entry.records);
        Ok(())
    };
    crate::read(archive, collect).unwrap();
    records
}

/// The state after a restore with a mesh, and the losses.
fn restore(records: Vec<Record>) -> (StateWithKeys, Vec<String>) {
    let mut import = Import::default();
    records.iter().for_each(|record| import.add(record));
    let Imported { rows, key, losses } = import.finish().unwrap();

    let mut loader = Loader::default();
    let kept = records.into_iter().filter(|record| !replaces(record));
    kept.chain(rows.into_iter().map(Record::Mesh)).chain(key).for_each(|record| loader.push(record));
    let losses = losses.iter().flat_map(|loss| loss.names.iter().map(|name| format!("{:?} {name}", loss.kind)));
    (loader.finish(Index(1000)), losses.collect())
}

fn way_back(state: &StateWithKeys) -> Vec<Record> {
    let mut archive = Vec::new();
    crate::write(&mut archive, Manifest::default(), state, true).unwrap();
    records_of(&archive)
}

fn entry(members: &Value) -> Record {
    let encode = |value: &Value| rmp_serde::to_vec_named(value).unwrap();
    let nested = Nested([encode(&members["Kind"]), encode(&json!({"Op": "", "Entry": members}))].concat());
    Record::Consul(Arc::new(ConsulRecord {
        kind: kinds::CONFIG_ENTRY,
        value: rmp_serde::to_vec(&nested).unwrap().into(),
    }))
}

fn with_entries(entries: &[Value]) -> Vec<Record> {
    let is_entry = |record: &Record| matches!(record, Record::Consul(own) if own.kind == kinds::CONFIG_ENTRY);
    records_of(CONSUL_1_10).into_iter().filter(|record| !is_entry(record)).chain(entries.iter().map(entry)).collect()
}

fn rules(state: &State) -> Vec<String> {
    let rule = |row: &lictor_mesh::Intention| {
        format!("{} {} {}", row.source.name, row.destination(), row.source.action.as_str())
    };
    intentions(state).iter().map(rule).collect()
}

#[test]
fn the_mesh_of_a_real_archive_comes_and_goes_whole() {
    for archive in [CONSUL_1_8, CONSUL_1_10] {
        let (state, losses) = restore(records_of(archive));
        assert_eq!(losses, [""; 0]);
        assert_eq!(rules(&state).len(), 1);
        assert!(state.mesh_key().unwrap().key.text().unwrap().contains("BEGIN EC PRIVATE KEY"));
        assert_eq!(unadopted_destinations(&state), [""; 0]);

        let (again, _) = restore(way_back(&state));
        assert_eq!((again.mesh_ca(), again.mesh_key()), (state.mesh_ca(), state.mesh_key()));
        assert_eq!(Vec::from_iter(again.all_config_entries()), Vec::from_iter(state.all_config_entries()));
        assert!(state.saved_records().all(|record| !format!("{record:?}").contains("PRIVATE KEY")));
    }
}

#[test]
fn an_archive_of_lictor_is_the_same_mesh_after_any_rotation() {
    let (mut state, _) = restore(records_of(CONSUL_1_10));
    let mut ca = Box::new(lictor_registry::model::MeshCa::clone(state.mesh_ca().unwrap()));
    ca.active.id = "rotated".into();
    let expected = ca.modify_index;
    state.apply(Index(1001), Time(1), &Command::Mesh(MeshCommand::SetCa { ca, key: None, expected }));
    assert!(restore(way_back(&state)).0.mesh_ca().unwrap().continues(state.mesh_ca().unwrap()));
}

#[test]
fn roots_without_their_key_are_left_out() {
    let mut loader = Loader::default();
    let is_archived = |record: &Record| !matches!(record, Record::Consul(own) if own.may_have_secrets());
    records_of(CONSUL_1_10).into_iter().filter(is_archived).for_each(|record| loader.push(record));
    let state = loader.finish(Index(1000));
    assert_eq!(omissions(&state), ["the roots, whose key is lost"]);
    assert_eq!(restore(way_back(&state)).0.mesh_ca(), None);
}

#[test]
fn intentions_that_were_restored_without_a_mesh_are_named() {
    for archive in [CONSUL_1_8, CONSUL_1_10] {
        let mut loader = Loader::default();
        records_of(archive).into_iter().for_each(|record| loader.push(record));
        assert_eq!(unadopted_destinations(&loader.finish(Index(1000))).len(), 1);
    }
}

#[test]
fn what_cannot_be_enforced_denies_and_is_named() {
    let allow = |name: &str| json!({"Name": name, "Action": "allow", "Permissions": null});
    let on_path = json!({"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/a"}}]});
    let of_peer = json!({"Name": "cron", "Action": "allow", "Peer": "other"});
    let spelled = json!({"Name": "Shop", "Action": "deny"});
    let (state, losses) = restore(with_entries(&[
        json!({"Kind": "service-intentions", "Name": "*", "Sources": [allow("web")], "JWT": null}),
        json!({"Kind": "service-intentions", "Name": "db", "Sources": [on_path, of_peer, allow("shop"), spelled, allow("mail")]}),
        json!({"Kind": "service-intentions", "Name": "pay", "Sources": [allow("web")], "JWT": {"Providers": [{"Name": "a"}]}}),
        json!({"Kind": "service-router", "Name": "db"}),
        json!({"Kind": "service-defaults", "Name": "db", "Protocol": "http", "ExternalSNI": "x", "Hash": 7,
            "Expose": {"Checks": false, "Paths": null}, "UpstreamConfig": {"Defaults": {"ConnectTimeoutMs": 9, "Partition": ""}}}),
    ]));

    assert_eq!(rules(&state), ["mail db allow", "shop db deny", "web db deny", "web pay deny", "web * allow"]);
    assert!(!decide(&state, "cron", "db").unwrap().is_allowed());
    assert_eq!(
        losses,
        [
            "Denied web => db",
            "Denied web => pay",
            "Spellings Shop => db",
            "Callers cron => db",
            "Entries service-router/db",
            "Members ExternalSNI of service-defaults/db"
        ]
    );
    let defaults = state.config_entry(EntryKind::ServiceDefaults, "db").unwrap();
    let expected = json!({"Protocol": "http", "UpstreamConfig": {"Defaults": {"ConnectTimeoutMs": 9}}});
    assert_eq!(serde_json::from_str::<Value>(&defaults.content).unwrap(), expected);
}

#[test]
fn the_way_back_has_the_original_of_an_entry_until_that_changes() {
    let on_path = |name: &str| json!({"Kind": "service-intentions", "Name": name, "Sources": [{"Name": "web", "Permissions": [{"Action": "allow"}]}]});
    let router = json!({"Kind": "service-router", "Name": "kept"});
    let (mut state, _) = restore(with_entries(&[on_path("kept"), on_path("changed"), on_path("deleted"), router]));
    for (name, content) in [("changed", Some(r#"{"Sources":[{"Name":"web","Action":"deny"}]}"#)), ("deleted", None)] {
        let id = EntryId::new(EntryKind::ServiceIntentions, name);
        let command = Command::Mesh(MeshCommand::SetEntry { id, content: content.map(Into::into), expected: None });
        state.apply(Index(state.index().0 + 1), Time(1), &command);
    }

    let (again, losses) = restore(way_back(&state));
    assert_eq!(rules(&again), ["web changed deny", "web kept deny"]);
    assert_eq!(losses, ["Denied web => kept", "Entries service-router/kept"]);
}

#[test]
fn an_unreadable_entry_refuses_the_archive() {
    let mut import = Import::default();
    import.add(&entry(&json!({"Kind": "service-intentions", "Name": "db", "Sources": 7})));
    assert!(import.finish().unwrap_err().to_string().contains("(ConfigEntry) has an invalid format"));
}
