//! Random rows of the mesh.

use lictor_registry::{
    command::MeshCommand,
    model::{CaKey, ConfigEntry, DefaultPolicy, EntryId, EntryKind, Lives, MeshCa, Root, Secret},
    state::MeshRow,
};

use super::*;

fn entry_id() -> impl Strategy<Value = EntryId> {
    (prop::sample::select(&EntryKind::ALL[..]), text()).prop_map(|(kind, name)| EntryId::new(kind, &name))
}

fn root() -> impl Strategy<Value = Root> {
    let fields = (prop::array::uniform5(text()), any::<[u64; 3]>(), any::<u32>(), any::<Option<u64>>());
    fields.prop_map(|([id, name, key_id, key_type, certificate], [serial_number, from, to], key_bits, until)| Root {
        id,
        name,
        serial_number,
        key_id,
        key_type,
        key_bits,
        not_before: Time(from),
        not_after: Time(to),
        certificate,
        cross_signed: until.map(|until| ("a certificate".into(), Time(until))),
    })
}

fn ca() -> impl Strategy<Value = MeshCa> {
    let retired = prop::collection::vec((root(), any::<u64>().prop_map(Time)), 0..2);
    let lives = any::<[u64; 3]>().prop_map(|lives| {
        let [leaf, intermediate, root] = lives.map(Duration::from_nanos);
        Lives { leaf, intermediate, root }
    });
    let policy = any::<(bool, bool)>().prop_map(|(allows, is_explicit)| DefaultPolicy { allows, is_explicit });
    let state = prop::collection::btree_map(text(), text(), 0..2);
    (any::<u128>(), root(), retired, lives, policy, state, index(), index()).prop_map(
        |(id, active, retired, lives, default_policy, provider_state, create_index, modify_index)| MeshCa {
            id: Uuid::from_u128(id),
            origin: active.name.clone(),
            longer_leaves_end: active.not_after,
            primary: active.key_type.clone(),
            distrusted: provider_state.values().cloned().collect(),
            bootstrapped: default_policy
                .allows
                .then(|| provider_state.keys().map(|name| EntryId::new(EntryKind::Mesh, name).key()).collect()),
            intermediate: active.cross_signed.clone().map(|(certificate, not_after)| {
                lictor_registry::model::Intermediate {
                    id: active.key_id.clone(),
                    root_id: active.id.clone(),
                    certificate,
                    not_before: active.not_before,
                    not_after,
                }
            }),
            active,
            retired,
            lives,
            default_policy,
            provider_state,
            create_index,
            modify_index,
        },
    )
}

fn key() -> impl Strategy<Value = Arc<CaKey>> {
    (text(), text()).prop_map(|(root_id, key)| Arc::new(CaKey { root_id, key: Secret::new(key) }))
}

pub fn command() -> BoxedStrategy<Command> {
    let set_entry = (entry_id(), prop::option::of(text()), prop::option::of(index()))
        .prop_map(|(id, content, expected)| MeshCommand::SetEntry { id, content, expected });
    let set_ca = (ca(), prop::option::of(key()), index()).prop_map(|(ca, key, expected)| MeshCommand::SetCa {
        ca: Box::new(ca),
        key,
        expected,
    });
    let copy = (prop::collection::vec(row(), 0..3), prop::option::of(key()), index())
        .prop_map(|(rows, key, restored)| MeshCommand::Copy { rows, key, restored });
    prop_oneof![set_entry, set_ca, copy].prop_map(Command::Mesh).boxed()
}

fn row() -> impl Strategy<Value = MeshRow> {
    let entry = (entry_id(), text(), index(), index()).prop_map(|(id, content, create_index, modify_index)| {
        MeshRow::Entry(Arc::new(ConfigEntry { id, content, create_index, modify_index }))
    });
    prop_oneof![entry, entry_id().prop_map(MeshRow::EntryGone), ca().prop_map(|ca| MeshRow::Ca(ca.into()))]
}

pub fn record() -> BoxedStrategy<Record> {
    prop_oneof![row().prop_map(Record::Mesh), key().prop_map(Record::CaKey)].boxed()
}
