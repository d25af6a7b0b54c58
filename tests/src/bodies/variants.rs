//! Derives variants of a valid body.

use serde_json::{Value, json};

/// A field that no request has.
const UNKNOWN: &str = "NoSuchField";

/// A body that differs from the valid one in one field.
#[derive(Clone, Debug, PartialEq)]
pub struct Variant {
    /// The path of the field, such as `Service.Tags[0]`.
    pub field: String,
    /// The new value (`null`, `''`, `0`) or the new name (`as node_meta`).
    pub change: String,
    /// The complete body.
    pub body: Value,
}

/// Returns every field of `body` with a zero, an empty value and values of the wrong
/// type, and with other spellings of its name. Also adds an unknown field to each object.
pub fn of(body: &Value) -> Vec<Variant> {
    let mut variants = Vec::new();
    let mut add = |field: &str, change: String, body: Value| {
        variants.push(Variant { field: field.into(), change, body });
    };
    walk(body, "", &|value| value, &mut add);
    variants
}

/// Adds the variants of the value at `place`. `whole` replaces that value and returns the complete body.
fn walk(value: &Value, place: &str, whole: &dyn Fn(Value) -> Value, add: &mut dyn FnMut(&str, String, Value)) {
    if !place.is_empty() {
        let others = [json!(null), json!(0), json!(""), json!("x"), json!([]), json!({})];
        let zero = value.is_boolean().then_some(json!(false));
        for other in others.into_iter().chain(zero).filter(|other| other != value) {
            add(place, other.to_string().replace('"', "'"), whole(other));
        }
    }
    match value {
        Value::Object(fields) => {
            let with = |name: &str, field: Value| {
                let mut fields = fields.clone();
                fields.insert(name.into(), field);
                whole(fields.into())
            };
            let field = |name: &str| if place.is_empty() { name.to_owned() } else { format!("{place}.{name}") };
            for (name, inner) in fields {
                walk(inner, &field(name), &|value| with(name, value), add);
                for other in spellings(name) {
                    let mut fields = fields.clone();
                    let inner = fields.remove(name).unwrap_or_default();
                    fields.insert(other.clone(), inner);
                    add(&field(name), format!("as {other}"), whole(fields.into()));
                }
            }
            // Keys in lower case belong to maps, in which clients choose the keys.
            if fields.keys().all(|name| name.starts_with(char::is_uppercase)) {
                add(&field(UNKNOWN), "7".into(), with(UNKNOWN, json!(7)));
            }
        }
        Value::Array(rows) => {
            if let Some(first) = rows.first() {
                walk(first, &format!("{place}[0]"), &|value| whole(json!([value])), add);
            }
        }
        _ => {}
    }
}

/// Returns `node_meta`, `nodemeta` and `NODEMETA` for `NodeMeta`. Returns
/// nothing for a name in lower case, which the client has chosen.
fn spellings(name: &str) -> Vec<String> {
    if !name.starts_with(char::is_uppercase) {
        return Vec::new();
    }
    let letters: Vec<char> = name.chars().collect();
    let mut snake = String::new();
    for (at, letter) in letters.iter().enumerate() {
        let is_after_small = at > 0 && letters[at - 1].is_lowercase();
        let is_before_small = at > 0 && letters.get(at + 1).is_some_and(|next| next.is_lowercase());
        if letter.is_uppercase() && (is_after_small || is_before_small) {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    let mut spellings = vec![snake, name.to_lowercase(), name.to_uppercase()];
    spellings.dedup();
    spellings.retain(|other| other != name);
    spellings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        for (name, expected) in [
            ("NodeMeta", &["node_meta", "nodemeta", "NODEMETA"][..]),
            ("TLSSkipVerify", &["tls_skip_verify", "tlsskipverify", "TLSSKIPVERIFY"]),
            ("ID", &["id"]),
            ("k", &[]),
        ] {
            assert_eq!(spellings(name), expected, "{name}");
        }
    }

    #[test]
    fn bodies() {
        let variants = of(&json!({"Tags": ["t"], "Port": 0}));
        for (field, change, body) in [
            ("Tags", "null", json!({"Tags": null, "Port": 0})),
            ("Tags[0]", "''", json!({"Tags": [""], "Port": 0})),
            ("Port", "as port", json!({"Tags": ["t"], "port": 0})),
            ("NoSuchField", "7", json!({"Tags": ["t"], "Port": 0, "NoSuchField": 7})),
        ] {
            let variant = Variant { field: field.into(), change: change.into(), body };
            assert!(variants.contains(&variant), "{variant:?} of {variants:?}");
        }
        // The original value is not a variant.
        assert!(!variants.iter().any(|variant| variant.field == "Port" && variant.change == "0"));
    }
}
