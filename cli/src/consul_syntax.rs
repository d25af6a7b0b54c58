//! Translates a command line to the form that clap parses.
//!
//! - Flags follow Go's rules: one dash or two, and a value in the
//!   same word or in the next one, even if it begins with a dash.
//! - Some commands have alternative forms in Consul: `help X` is `X --help`, `-v` is `version`.
//! - For commands that run a program (`watch`, `lock`), all words from the first argument on belong to that program.

use std::{
    any::TypeId,
    ffi::{OsStr, OsString},
    ops::Deref,
    str::FromStr,
};

use clap::{Arg, Command};
use lictor_config::go_style_args;

use crate::time_values;

/// Flags that take a name or an ID. Scripts pass unset variables to them (`-id="$ID"`),
/// so an empty value means that the flag is not set, as with Go's flags. For other
/// flags an empty value is a value: it clears a description, or is an error.
const NAME_FLAGS: [&str; 31] = [
    "accessor",
    "accessor-id",
    "address",
    "bind-name",
    "bind-type",
    "cluster-id",
    "common-name",
    "datacenter",
    "filter",
    "from-token",
    "http-addr",
    "http-handler",
    "id",
    "key",
    "kind",
    "method",
    "name",
    "namespace",
    "near",
    "node",
    "partition",
    "prefix",
    "secret",
    "service",
    "session",
    "socket",
    "state",
    "tag",
    "token-file",
    "token-locality",
    "type",
];

/// The value of a flag that narrows what a command changes. It is never empty, because an unset variable of a script would
/// select everything.
#[derive(Clone, Debug)]
pub struct Selector(String);

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.is_empty() { Err("a value is required") } else { Ok(Self(text.into())) }
    }
}

impl Deref for Selector {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// Translates a command line. The first word is the name under which the program was started.
pub fn translated(words: impl IntoIterator<Item = OsString>, line: &Command) -> Vec<OsString> {
    let mut words = expand_aliases(words.into_iter().collect());
    let mut command = line;
    let mut depth = 1;
    while let Some(found) = words.get(depth).and_then(|word| command.find_subcommand(word)) {
        command = found;
        depth += 1;
    }

    let arguments = words.split_off(depth.min(words.len()));
    words.extend(translated_arguments(&arguments, command));
    words
}

fn expand_aliases(mut words: Vec<OsString>) -> Vec<OsString> {
    let other = match words.get(1).and_then(|word| word.to_str()) {
        Some("-v" | "--version" | "-version") => &["version"][..],
        Some("-autocomplete-install" | "--autocomplete-install") => &["completion", "--install"],
        Some("-autocomplete-uninstall" | "--autocomplete-uninstall") => &["completion", "--uninstall"],
        Some("help") => {
            words.remove(1);
            words.push("--help".into());
            return words;
        }
        _ => return words,
    };
    words.splice(1..2, other.iter().map(OsString::from));
    words
}

/// Translates the words after the name of `command`.
fn translated_arguments(words: &[OsString], command: &Command) -> Vec<OsString> {
    let runs_program = command.get_positionals().any(Arg::is_trailing_var_arg_set);
    let mut translated = Vec::new();
    let mut positionals = 0;
    let mut next = 0;
    while let Some(word) = words.get(next) {
        next += 1;
        if word == "--" {
            translated.extend_from_slice(&words[next - 1..]);
            break;
        }

        if let Some((flag, name, value)) = known_flag(word, command) {
            let value = value.or_else(|| {
                let following = words.get(next).filter(|following| takes_next_word(flag, following))?;
                next += 1;
                Some(following.clone())
            });
            let normalized = value.as_ref().and_then(|value| time_values::normalized(flag, value.to_str()?));
            let value = normalized.map(OsString::from).or(value);
            let is_unset = value.as_ref().is_some_and(|value| value.is_empty()) && is_name(flag, name);
            translated.extend((!is_unset).then(|| long_flag(name, value)));
            continue;
        }

        let may_begin_with_dash =
            || command.get_positionals().nth(positionals).is_some_and(Arg::is_allow_hyphen_values_set);
        if !is_flag(word) {
            if runs_program {
                translated.push("--".into());
                translated.extend_from_slice(&words[next - 1..]);
                break;
            }
            positionals += 1;
            translated.push(word.clone());
        } else if positionals > 0 && may_begin_with_dash() {
            // Go parses no flags after the first argument, so this is data, such as `-Xmx512m`.
            positionals += 1;
            translated.push(word.clone());
        } else {
            translated.extend(go_style_args([word.clone()]));
        }
    }
    translated
}

/// The matching flag of the command, the name used for it, and its value if that is in the same word.
fn known_flag<'w, 'c>(word: &'w OsStr, command: &'c Command) -> Option<(&'c Arg, &'w str, Option<OsString>)> {
    let flag = word.to_str()?.strip_prefix('-')?;
    let flag = flag.trim_prefix('-');
    let (name, value) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value.into())));
    let is_called = |argument: &&Arg| {
        argument.get_long() == Some(name) || argument.get_all_aliases().is_some_and(|aliases| aliases.contains(&name))
    };
    Some((command.get_arguments().find(is_called)?, name, value))
}

fn is_flag(word: &OsStr) -> bool {
    let text = word.to_str().unwrap_or_default();
    text.trim_start_matches('-').starts_with(|c: char| c.is_ascii_alphabetic()) && text.starts_with('-')
}

fn takes_next_word(flag: &Arg, following: &OsStr) -> bool {
    let value_is_optional = flag.get_num_args().is_some_and(|values| values.min_values() == 0);
    let takes_one = flag.get_action().takes_values() && !flag.is_require_equals_set();
    takes_one && !(value_is_optional && is_flag(following))
}

fn is_name(flag: &Arg, name: &str) -> bool {
    NAME_FLAGS.contains(&name)
        && flag.get_value_parser().type_id() == TypeId::of::<String>()
        && matches!(flag.get_action(), clap::ArgAction::Set)
}

fn long_flag(name: &str, value: Option<OsString>) -> OsString {
    let mut word = OsString::from(format!("--{name}"));
    if let Some(value) = value {
        word.push("=");
        word.push(value);
    }
    word
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments;

    #[test]
    fn words_become_claps() {
        for (given, expected) in [
            (&["members", "-detailed", "-status", "^a"][..], &["members", "--detailed", "--status=^a"][..]),
            (&["members", "--http-addr=a:1", "-colour=red"], &["members", "--http-addr=a:1", "--colour=red"]),
            (&["kv", "put", "opts", "-Xmx512m"], &["kv", "put", "opts", "-Xmx512m"]),
            (&["kv", "put", "opts", "--flag=a", "-stale"], &["kv", "put", "opts", "--flag=a", "--stale"]),
            (&["kv", "put", "n", "-5"], &["kv", "put", "n", "-5"]),
            (&["kv", "put", "-csa", "n", "x"], &["kv", "put", "--csa", "n", "x"]),
            (&["acl", "policy", "create", "-description", "-a"], &["acl", "policy", "create", "--description=-a"]),
            (&["agent", "-http-port", "-1", "-config-dir", "d"], &["agent", "--http-port=-1", "--config-dir=d"]),
            (&["lock", "-n", "3", "p", "ls", "-la"], &["lock", "--n=3", "--", "p", "ls", "-la"]),
            (&["watch", "-type=nodes", "--", "ls", "-la"], &["watch", "--type=nodes", "--", "ls", "-la"]),
            (&["watch", "-passingonly", "-tag=a"], &["watch", "--passingonly", "--tag=a"]),
            (&["watch", "-passingonly", "false"], &["watch", "--passingonly=false"]),
            (&["invite", "-ttl", "2d"], &["invite", "--ttl=48h0m0s"]),
            (&["help", "kv", "get"], &["kv", "get", "--help"]),
            (&["-v"], &["version"]),
        ] {
            assert_eq!(after_translation(given), expected);
        }
    }

    #[test]
    fn an_empty_name_is_no_name() {
        for (given, expected) in [
            (&["kv", "put", "-acquire", "-session=", "a"][..], &["kv", "put", "--acquire", "a"][..]),
            (&["services", "deregister", "-id", ""], &["services", "deregister"]),
            (&["members", "-http-addr="], &["members"]),
            // Empty values with a meaning: an invalid TTL, no description, an empty value.
            (&["acl", "token", "create", "-expires-ttl="], &["acl", "token", "create", "--expires-ttl="]),
            (&["acl", "policy", "update", "-description="], &["acl", "policy", "update", "--description="]),
            (&["acl", "token", "update", "-policy-name="], &["acl", "token", "update", "--policy-name="]),
            (&["kv", "put", "a", ""], &["kv", "put", "a", ""]),
        ] {
            assert_eq!(after_translation(given), expected);
        }
    }

    fn after_translation(words: &[&str]) -> Vec<OsString> {
        let words = ["lictor"].iter().chain(words).map(OsString::from);
        translated(words, &arguments::command_line()).split_off(1)
    }
}
