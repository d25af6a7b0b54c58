//! Replaces the addresses of nodes and services in other datacenters with their WAN addresses, tagged `wan`, which are
//! reachable from here (`translate_wan_addrs`).
//!
//! The agent that received the client's request does this, according to its own settings, not
//! the server that created the response.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value};

/// The fields that contain further rows.
const NESTED: [&str; 4] = ["Node", "Nodes", "Service", "Services"];

/// Replaces the addresses in a response. A body that is not JSON is not changed.
pub fn translate(body: Bytes) -> Bytes {
    let Ok(mut value) = serde_json::from_slice(&body) else { return body };
    walk(&mut value);
    serde_json::to_vec(&value).map_or(body, Bytes::from)
}

/// As [`translate`], for a response that names its datacenter. That of the local datacenter is not changed.
pub fn translate_of_others(body: Bytes, own: &str) -> Bytes {
    #[derive(Deserialize)]
    struct Origin {
        #[serde(rename = "Datacenter")]
        datacenter: String,
    }
    match serde_json::from_slice::<Origin>(&body) {
        Ok(origin) if !origin.datacenter.eq_ignore_ascii_case(own) => translate(body),
        _ => body,
    }
}

fn walk(value: &mut Value) {
    match value {
        Value::Array(rows) => rows.iter_mut().for_each(walk),
        Value::Object(row) => {
            // The tagged address of a node is a text; that of an instance also has a port.
            replace(row, "TaggedAddresses", ["Address", "Port"]);
            replace(row, "ServiceTaggedAddresses", ["ServiceAddress", "ServicePort"]);
            for field in NESTED {
                match row.get_mut(field) {
                    // A map of services by ID.
                    Some(Value::Object(rows)) if field == "Services" => rows.values_mut().for_each(walk),
                    Some(nested) => walk(nested),
                    None => {}
                }
            }
        }
        _ => {}
    }
}

fn replace(row: &mut Map<String, Value>, tagged: &str, [address, port]: [&str; 2]) {
    let Some(wan) = row.get(tagged).and_then(|tagged| tagged.get("wan")).cloned() else { return };
    match wan {
        Value::String(text) if !text.is_empty() => {
            row.insert(address.into(), Value::String(text));
        }
        Value::Object(mut wan) => {
            let text = wan.remove("Address").filter(|text| text.as_str().is_some_and(|text| !text.is_empty()));
            let number = wan.remove("Port").filter(|number| number.as_u64().is_some_and(|number| number > 0));
            row.extend(text.map(|text| (address.to_owned(), text)));
            row.extend(number.map(|number| (port.to_owned(), number)));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tagged_addresses_take_the_place_of_others() {
        let node = |address: &str| json!({"Node": "n", "Address": address, "TaggedAddresses": {"lan": "10.0.0.1", "wan": "198.51.100.1"}});
        let service = |address: &str, port: u16| {
            json!({"ID": "s", "Address": address, "Port": port, "Meta": {"Address": "kept"},
                   "TaggedAddresses": {"wan": {"Address": "198.51.100.2", "Port": 443}}})
        };
        let plain = json!({"Node": "p", "Address": "10.0.0.9", "TaggedAddresses": null});
        let near = (node("10.0.0.1"), service("", 80));
        let remote = (node("198.51.100.1"), service("198.51.100.2", 443));
        for (before, after) in [
            (json!([near.0, plain]), json!([remote.0, plain])),
            (
                json!([{"Node": near.0, "Service": near.1, "Checks": []}]),
                json!([{"Node": remote.0, "Service": remote.1, "Checks": []}]),
            ),
            (
                json!({"Node": near.0, "Services": {"s": near.1}}),
                json!({"Node": remote.0, "Services": {"s": remote.1}}),
            ),
            (json!({"Nodes": [{"Node": near.0}]}), json!({"Nodes": [{"Node": remote.0}]})),
            (
                json!([{"Address": "10.0.0.1", "ServiceAddress": "", "ServicePort": 80,
                        "ServiceTaggedAddresses": {"wan": {"Address": "198.51.100.2", "Port": 0}}}]),
                json!([{"Address": "10.0.0.1", "ServiceAddress": "198.51.100.2", "ServicePort": 80,
                        "ServiceTaggedAddresses": {"wan": {"Address": "198.51.100.2", "Port": 0}}}]),
            ),
            (json!({"web": ["a"]}), json!({"web": ["a"]})),
        ] {
            let translated = translate(serde_json::to_vec(&before).unwrap().into());
            assert_eq!(serde_json::from_slice::<Value>(&translated).unwrap(), after, "{before}");
        }
        assert_eq!(translate("No path".into()), "No path");
    }
}
