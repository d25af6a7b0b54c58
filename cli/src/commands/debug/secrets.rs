//! Removes secrets from responses before they are stored.
//!
//! Agents include no secrets in these responses today. This protects against later changes, and against secrets that
//! users put into node metadata. If a key's name looks like that of a secret, all strings below it become [`HIDDEN`].
//! When in doubt, strings are hidden; booleans and numbers are kept.

use lictor_base::secrets::is_secret_name;
use lictor_net::outbound::without_passwords;
use serde_json::Value;

/// The replacement for a secret, as in Consul.
const HIDDEN: &str = "hidden";
/// Marks a URL, which may contain a password under any key: `scheme://user:password@host`.
const SCHEME_END: &str = "://";

/// The response without secrets, indented. Returned unchanged if it is not JSON.
pub fn redact(answer: &[u8]) -> Vec<u8> {
    let Ok(mut value) = serde_json::from_slice::<Value>(answer) else { return answer.to_vec() };
    hide(&mut value, false);
    lictor_terminal::format::json(&value).map_or_else(|_| answer.to_vec(), String::into_bytes)
}

fn hide(value: &mut Value, is_secret: bool) {
    match value {
        Value::String(text) if is_secret && !text.is_empty() || has_password(text) => *text = HIDDEN.into(),
        Value::Array(values) => values.iter_mut().for_each(|value| hide(value, is_secret)),
        Value::Object(fields) => {
            for (name, value) in fields {
                hide(value, is_secret || is_secret_name(name));
            }
        }
        _ => {}
    }
}

fn has_password(text: &str) -> bool {
    // Any user name counts as a secret, because a token may stand there without a password.
    let authority = |rest: &str| rest.split(['/', '?', '#', ' ', ',']).next().is_some_and(|own| own.contains('@'));
    text.split(SCHEME_END).skip(1).any(authority) || without_passwords(text) != text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_named_like_secrets_are_hidden() {
        let answer = json!({
            "DebugConfig": {
                "NodeName": "web-1",
                "EncryptKey": "5ec2e7",
                "EncryptVerifyIncoming": true,
                "ACLTokens": {"Agent": "5ec2e7", "Empty": "", "Others": ["5ec2e7", {"a": "5ec2e7"}]},
                "ACLTokenTTL": 30,
                "KeyFile": "/etc/5ec2e7.pem",
            },
            "Meta": {"db_password": "5ec2e7", "API-Key": "5ec2e7", "team": "a"},
            "Coord": {"Vec": [0.25, 1e-5]},
            "Proxy": "http://user:5ec2e7@proxy:80/a",
            "Proxies": "http://a, https://5ec2e7@b",
            "Hook": "http://user:a/5ec2e7@b/",
            "Mail": "http://a/b@c:d",
        });
        let kept = redact(answer.to_string().as_bytes());
        let text = String::from_utf8(kept).unwrap();
        assert!(!text.contains("5ec2e7"), "{text}");
        let kept: Value = serde_json::from_str(&text).unwrap();
        for (pointer, expected) in [
            ("/DebugConfig/NodeName", json!("web-1")),
            ("/DebugConfig/EncryptKey", json!("hidden")),
            ("/DebugConfig/EncryptVerifyIncoming", json!(true)),
            ("/DebugConfig/ACLTokens", json!({"Agent": "hidden", "Empty": "", "Others": ["hidden", {"a": "hidden"}]})),
            ("/DebugConfig/ACLTokenTTL", json!(30)),
            ("/Meta/team", json!("a")),
            ("/Coord/Vec", json!([0.25, 1e-5])),
            ("/Mail", json!("http://a/b@c:d")),
        ] {
            assert_eq!(kept.pointer(pointer), Some(&expected), "{pointer}");
        }
        assert_eq!(redact(b"not json"), b"not json");
    }
}
