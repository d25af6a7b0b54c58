//! `lictor help`: lists the commands in groups.

use clap::Command;
use lictor_terminal::table;

/// The groups and their commands, in the order of the help. Commands without a group are listed last.
const GROUPS: [(&str, &[&str]); 8] = [
    (
        "Run an agent",
        &["agent", "validate", "reload", "flush-dns", "leave", "maint", "info", "monitor", "debug", "troubleshoot"],
    ),
    (
        "Manage the cluster",
        &[
            "init",
            "invite",
            "hosts",
            "doctor",
            "ready",
            "members",
            "join",
            "force-leave",
            "operator",
            "keygen",
            "keyring",
            "tls",
            "snapshot",
            "mirror",
            "event",
            "rtt",
        ],
    ),
    (
        "Register and find services",
        &["services", "catalog", "history", "watch", "forward", "envoy", "grpc", "kubernetes"],
    ),
    ("Understand and steer traffic", &["status", "why", "consumers", "top", "drain", "undrain"]),
    ("Service mesh", &["intention", "config", "connect"]),
    ("Configuration and locks", &["kv", "lock"]),
    ("Access control", &["acl", "login", "logout"]),
    ("Learn", &["demo", "completion", "version"]),
];

const TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}{after-help}";

/// Text after the list of commands.
pub const MORE: &str = "\
Getting started
  lictor demo                     run a demonstration on this machine
  lictor agent -dev               run a single server without persistent data
  lictor init -help               set up a protected cluster
  lictor COMMAND -help            show the flags of a command, and examples

Flags are written -flag or --flag, -flag=value or -flag value. Commands use the agent at 127.0.0.1:8500; select
another one with -http-addr or CONSUL_HTTP_ADDR. Running commands on other hosts (exec) is not supported.
";

/// Adds the grouped list of commands to the help.
pub fn grouped(line: Command) -> Command {
    let text = commands(&line);
    line.help_template(TEMPLATE).after_help(text)
}

fn commands(line: &Command) -> String {
    let named: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    let visible = || line.get_subcommands().filter(|command| !command.is_hide_set());
    let others: Vec<&str> = visible().map(Command::get_name).filter(|name| !named.contains(name)).collect();
    let groups = GROUPS.iter().copied().chain(std::iter::once(("Others", others.as_slice())));

    let mut text = String::new();
    for (title, names) in groups {
        let found = names.iter().filter_map(|name| visible().find(|command| command.get_name() == *name));
        let rows: Vec<Vec<String>> = found.map(row).collect();
        if !rows.is_empty() {
            text.push_str(&format!("{title}\n{}\n", table::lines(&rows, "  ")));
        }
    }
    text + MORE
}

fn row(command: &Command) -> Vec<String> {
    let about = command.get_about().map_or_default(ToString::to_string);
    vec![format!("  {:<14}", command.get_name()), about]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_shown_once() {
        let line = Command::new("lictor").about("A registry").subcommands([
            Command::new("agent").about("Run"),
            Command::new("newcomer").about("New"),
            Command::new("secret").about("Hidden").hide(true),
        ]);
        let text = grouped(line).render_help().to_string();
        assert!(text.starts_with("A registry\n\nUsage: lictor"), "{text}");
        assert!(
            text.contains("Run an agent\n  agent           Run\n\nOthers\n  newcomer        New\n\nGetting started"),
            "{text}"
        );
        assert!(!text.contains("secret"));
    }
}
