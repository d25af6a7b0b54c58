//! The arguments of both programs. Every user of a host can read a command line, so its secrets are overwritten at the start.

use std::{env, ffi::OsString, sync::OnceLock};

use lictor_net::outbound::without_passwords;

/// The flags of all commands whose value is a secret. Any setting can be in `-hcl`, so all of it counts.
const SECRET_FLAGS: [&str; 11] = [
    "config",
    "encrypt",
    "from-token",
    "hcl",
    "install",
    "invitation",
    "kubernetes-service-account-jwt",
    "remove",
    "secret",
    "token",
    "use",
];
/// The command that takes a token without a flag.
const SECRET_COMMAND: &str = "set-agent-token";
/// Marks an address for cloud discovery, whose other keys may be credentials.
const CLOUD_MARK: &str = "provider=";

/// The arguments with which the program was started. The first call removes their secrets from the list of processes, and
/// belongs at the start of `main`.
pub fn arguments() -> &'static [OsString] {
    static ORIGINAL: OnceLock<Vec<OsString>> = OnceLock::new();
    ORIGINAL.get_or_init(|| {
        let words = Vec::from_iter(env::args_os());
        lictor_sys::arguments::conceal(&words, &public_bytes(&words));
        words
    })
}

/// Whether the value of a flag is always overwritten. The name has no dashes before it.
pub fn is_secret_flag(name: &str) -> bool {
    SECRET_FLAGS.contains(&name)
}

/// The length of each word's beginning that others may see.
fn public_bytes(words: &[OsString]) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut follows_secret_flag = false;
    let mut follows_secret_command = false;
    for word in words {
        let text = word.to_string_lossy();
        let (name, value) = split_flag(&text);
        let has_secret_name = name.is_some_and(is_secret_flag);

        lengths.push(if follows_secret_flag || (follows_secret_command && name.is_none()) {
            0
        } else if has_secret_name || has_credentials(value) {
            text.len() - value.len()
        } else {
            word.len()
        });
        follows_secret_flag = has_secret_name && !text.contains('=');
        follows_secret_command |= text == SECRET_COMMAND;
    }
    lengths
}

/// The name and the value of `-name=value`, `--name=value` or `-name`. Any other word is only a value.
fn split_flag(word: &str) -> (Option<&str>, &str) {
    let Some(flag) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else { return (None, word) };
    let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_name { (Some(name), value) } else { (None, word) }
}

fn has_credentials(value: &str) -> bool {
    value.contains(CLOUD_MARK) || without_passwords(value) != value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_are_overwritten() {
        for (line, expected) in [
            ("agent|-invitation=abc|-node=a", "agent|-invitation=***|-node=a"),
            ("agent|--invitation|abc|--encrypt=ab==|-dev", "agent|--invitation|***|--encrypt=****|-dev"),
            ("agent|-hcl|a = 1|-hcl=b|-server", "agent|-hcl|*****|-hcl=*|-server"),
            ("-retry-join=provider=a k=b|-retry-join|a", "-retry-join=**************|-retry-join|a"),
            ("-retry-join-wan|k=b provider=a", "-retry-join-wan|**************"),
            ("watch|-token|-a|-token=|b|-token-file=c", "watch|-token|**|-token=|b|-token-file=c"),
            ("mirror|-from-token=ü|-from=http://a", "mirror|-from-token=**|-from=http://a"),
            ("-from=http://a:b@c|-http-handler|http://a?b=c", "-from=************|-http-handler|************"),
            ("acl|set-agent-token|-ca-file=a|dns|abc", "acl|set-agent-token|-ca-file=a|***|***"),
            ("lock|token|a|-|--||-token", "lock|token|a|-|--||-token"),
        ] {
            let words = Vec::from_iter(line.split('|').map(OsString::from));
            let shown = line.split('|').zip(public_bytes(&words));
            let shown = shown.map(|(word, public)| word[..public].to_owned() + &"*".repeat(word.len() - public));
            assert_eq!(shown.collect::<Vec<_>>().join("|"), expected);
        }
    }
}
