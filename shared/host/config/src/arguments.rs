//! Converts Go's flags to clap's form (`-flag`, `-flag=value` and
//! `-flag value` become `--flag ...`), and gives boolean flags Go's rules.

use std::{any::TypeId, ffi::OsString};

use clap::{Arg, ArgAction, Command, Parser};
use lictor_base::boolean;

/// Parses a command line with Go's rules.
///
/// # Errors
/// The command line is invalid, or asks for help.
pub fn parse_go_style<P: Parser>(words: impl IntoIterator<Item = OsString>) -> Result<P, clap::Error> {
    P::from_arg_matches(&with_go_booleans(P::command()).try_get_matches_from(go_style_args(words))?)
}

/// Converts Go-style arguments to arguments for clap. Single letters
/// (`-h`), numbers (`-1`), `-` and everything after `--` stay the same.
pub fn go_style_args(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut literal = false;
    let translate = |argument: OsString| {
        literal |= argument == "--";
        match argument.to_str() {
            Some(text) if !literal && is_go_flag(text) => OsString::from(format!("-{text}")),
            _ => argument,
        }
    };
    arguments.into_iter().map(translate).collect()
}

fn is_go_flag(text: &str) -> bool {
    let Some(name) = text.strip_prefix('-') else { return false };
    let name = name.split('=').next().unwrap_or_default();
    let allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    name.len() > 1 && name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(allowed)
}

/// Gives all boolean flags of a command and its subcommands Go's rules: `-flag` is true, and a value follows an equals
/// sign. A flag that declares `num_args` also takes the next word.
pub fn with_go_booleans(command: Command) -> Command {
    command.mut_args(go_boolean).mut_subcommands(with_go_booleans)
}

fn go_boolean(mut flag: Arg) -> Arg {
    if flag.get_value_parser().type_id() != TypeId::of::<bool>() {
        return flag;
    }
    if matches!(flag.get_action(), ArgAction::SetTrue) && flag.get_default_values().is_empty() {
        flag = flag.default_value("false").hide_default_value(true);
    }
    let needs_equals = flag.get_num_args().is_none();
    flag.action(ArgAction::Set)
        .value_parser(|text: &str| boolean::parse(text).ok_or("not true or false"))
        .value_name("BOOL")
        .num_args(0..=1)
        .require_equals(needs_equals)
        .default_missing_value("true")
}
