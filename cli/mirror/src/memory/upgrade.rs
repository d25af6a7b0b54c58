//! Updates the digests in a journal of 0.3.0 or earlier, which compared and copied less of some items, but compared `Locality`.
//!
//! Without that, such an item would look changed: it would outlast its deletion, or be copied although it is outdated.

use lictor_registry::fields::is_unset;
use serde_json::{Map, Value};

use super::{digest::Digest, journal::Journal};
use crate::{
    item::{Both, Item, Items, join},
    merge::{Memory, Outdated},
    side::{Pair, Side},
};

/// The fields of a check's definition that those releases compared.
const DEFINITION_FIELDS: [&str; 8] =
    ["HTTP", "Header", "Method", "TCP", "TLSSkipVerify", "Interval", "Timeout", "DeregisterCriticalServiceAfter"];

/// Call it before the first decision.
pub fn update_digests(journal: &mut Journal, seen: &Pair<Items>) {
    for (name, items) in join(seen) {
        if let Some(memory) = updated(journal.memory(name), &items) {
            journal.set(name, memory);
        }
    }
}

fn updated(memory: Memory, items: &Both<'_>) -> Option<Memory> {
    if let Memory::Outdated(outdated) = memory {
        let content = outdated.content?;
        let item =
            items[outdated.side].filter(|item| content == former_digest(item) || has_with_locality(item, content))?;
        return Some(Memory::Outdated(Outdated { content: Some(item.digest), ..outdated }));
    }

    let Memory::Agreed(Some(agreed)) = memory else { return None };
    // Lictor comes first: if both seem unchanged but differ, Consul wins.
    let mut existing = [Side::Lictor, Side::Consul].into_iter().filter_map(|side| items[side]);
    if let Some(item) = existing.clone().find(|item| has_with_locality(item, agreed)) {
        return Some(Memory::Agreed(Some(item.digest)));
    }
    // A shortened copy must not replace its original, so that has to look changed.
    if existing.clone().any(|item| item.digest == agreed || item.digest == former_digest(item)) {
        return None;
    }
    existing.find(|item| former_digest(item) == agreed).map(|item| Memory::Agreed(Some(item.digest)))
}

/// Whether the item had this digest beside Consul 1.17 or later.
fn has_with_locality(item: &Item, digest: Digest) -> bool {
    let Some(locality) = item.uncompared.as_ref().and_then(|others| others.get("Locality")) else { return false };
    let mut fields = item.fields();
    fields.insert("Locality".into(), locality.clone());
    former_digest_of(fields) == digest
}

fn former_digest(item: &Item) -> Digest {
    former_digest_of(item.fields())
}

fn former_digest_of(mut fields: Map<String, Value>) -> Digest {
    if let Some(Value::Object(definition)) = fields.get_mut("Definition") {
        definition.retain(|name, _| DEFINITION_FIELDS.contains(&name.as_str()));
    }

    let mut content = Value::Object(fields);
    clear_unset(&mut content);
    Digest::of(&content.to_string())
}

/// Those releases also dropped the user's empty values.
fn clear_unset(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(clear_unset),
        Value::Object(fields) => {
            fields.values_mut().for_each(clear_unset);
            fields.retain(|_, field| !field.is_null());
        }
        _ => {}
    }
    if is_unset(value) {
        *value = Value::Null;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::merge::{Leftover, Rule, Step, decide};

    #[test]
    fn a_former_digest_still_shows_which_side_has_changed() {
        let content = Some(Digest::of(r#"{"Definition":{"HTTP":"u","Header":{"A":[null]}}}"#));
        let agreed = Memory::Agreed(content);
        let outdated = Memory::Outdated(Outdated { side: Side::Lictor, content, leftover: Leftover::Keep });

        let definition = json!({"HTTP": "u", "Body": "b", "Header": {"A": [""]}});
        let whole = Item::new(&json!({"Definition": definition}));
        let changed = Item::new(&json!({"Definition": definition, "Status": "critical"}));
        let shortened = Item::new(&json!({"Definition": {"HTTP": "u"}, "Status": "critical"}));
        let with_locality = Memory::Agreed(Some(Digest::of(r#"{"Locality":{"Zone":"z"},"Port":80}"#)));
        let placed = Item { uncompared: Some(json!({"Locality": {"Zone": "z"}})), ..Item::new(&json!({"Port": 80})) };
        let moved = Item::new(&json!({"Port": 81}));
        let placed_whole =
            Item { uncompared: placed.uncompared.clone(), ..Item::new(&json!({"Port": 80, "Meta": {"a": ""}})) };
        for (memory, consul, lictor, expected) in [
            (with_locality, Some(&placed), None, Step::Copy(Side::Consul)),
            (with_locality, Some(&placed), Some(&moved), Step::Copy(Side::Consul)),
            (with_locality, Some(&placed_whole), Some(&placed), Step::Copy(Side::Lictor)),
            (agreed, Some(&whole), None, Step::Copy(Side::Consul)),
            (agreed, None, Some(&whole), Step::Copy(Side::Lictor)),
            (agreed, Some(&whole), Some(&changed), Step::Copy(Side::Consul)),
            (agreed, Some(&whole), Some(&shortened), Step::Copy(Side::Lictor)),
            (outdated, None, Some(&whole), Step::Nothing),
        ] {
            let items = Pair { consul, lictor };
            let memory = updated(memory, &items).unwrap_or(memory);
            let contents = Pair::each(|side| items[side].map(|item| item.digest));
            assert_eq!(decide(&contents, &memory, Rule::BothWays), expected, "{items:?}");
        }
    }
}
