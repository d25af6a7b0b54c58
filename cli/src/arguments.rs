//! The command line: all commands with their flags, and error messages for invalid ones.
//!
//! Flags may have one dash, like Consul's (`-flag`, `-flag=value`), or two. This module
//! does not run commands: `main.rs` does, and each command's file defines its flags.
//! Exit codes are Consul's: 1 for an invalid flag, 127 for a missing or unknown command.

use std::{
    borrow::Cow,
    ffi::{OsStr, OsString},
    io::{self, Write},
    path::Path,
    process::ExitCode,
    time::Duration,
};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};
use lictor_api_client::target::HttpFlags;
use lictor_base::duration;
use lictor_config::{AgentFlags, with_go_booleans};
use lictor_demo::DemoFlags;
use lictor_kubernetes::KubernetesCommand;
use lictor_mirror::MirrorCommand;

use crate::{
    commands::{
        acl::{AclCommand, LoginFlags, LogoutFlags},
        bootstrap::{EnvoyCommand, GrpcCommand},
        catalog::CatalogCommand,
        completion::CompletionFlags,
        config::ConfigCommand,
        connect::ConnectCommand,
        debug::DebugFlags,
        doctor::DoctorFlags,
        drain::{DrainFlags, UndrainFlags},
        event::EventFlags,
        forward::ForwardFlags,
        history::HistoryFlags,
        hosts::HostsCommand,
        info::InfoFlags,
        init::InitFlags,
        intention::{CHECK_FAILED, IntentionCommand},
        invite::InviteFlags,
        keyring::KeyringFlags,
        kv::KvCommand,
        lock::LockFlags,
        maint::MaintFlags,
        man::ManFlags,
        members::MembersFlags,
        membership::{ForceLeaveFlags, JoinFlags, LeaveFlags},
        monitor::MonitorFlags,
        operator::OperatorCommand,
        ready::ReadyFlags,
        rtt::RttFlags,
        services::ServicesCommand,
        snapshot::SnapshotCommand,
        status::StatusFlags,
        tls::TlsCommand,
        troubleshoot::TroubleshootCommand,
        usage::{consumers::ConsumersFlags, top::TopFlags},
        validate::ValidateFlags,
        version::VersionFlags,
        watch::WatchFlags,
        why::WhyFlags,
    },
    consul_syntax, help,
    suggestions::suggestion,
};

/// Lengths of the parts of a UUID (RFC 9562).
const ID_PARTS: [usize; 5] = [8, 4, 4, 4, 12];
/// Exit code for a missing or unknown command.
const NO_SUCH_COMMAND: u8 = 127;

/// A service registry that implements Consul's interfaces.
#[derive(Debug, Parser)]
#[command(name = "lictor", disable_help_subcommand = true, args_override_self = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Manage access control: tokens, policies, roles and auth methods
    #[command(subcommand)]
    Acl(Box<AclCommand>),
    /// Run an agent: a server or a sidecar
    Agent(Box<AgentFlags>),
    /// List datacenters, nodes and services
    #[command(subcommand)]
    Catalog(CatalogCommand),
    /// Print a completion script for a shell
    Completion(CompletionFlags),
    /// Write and read the config entries of the service mesh
    #[command(subcommand)]
    Config(Box<ConfigCommand>),
    /// Run a proxy of the service mesh, or manage its certificate authority
    #[command(subcommand)]
    Connect(Box<ConnectCommand>),
    /// Show who looks up a service, and what nobody looks up
    Consumers(ConsumersFlags),
    /// Capture an agent's log, metrics and state over some time in an archive
    Debug(Box<DebugFlags>),
    /// Say what is wrong with the cluster, and what to do
    Doctor(DoctorFlags),
    /// Take instances or a whole host out of traffic for some time, or change their share
    Drain(DrainFlags),
    /// Let Envoy follow services at an agent
    #[command(subcommand)]
    Envoy(EnvoyCommand),
    /// Send an event to all nodes, or some of them
    Event(EventFlags),
    /// Mark a failed member as left
    ForceLeave(ForceLeaveFlags),
    /// Let gRPC clients follow services at an agent
    #[command(subcommand)]
    Grpc(GrpcCommand),
    /// Print what has happened to services, nodes, tokens and the cluster
    History(HistoryFlags),
    /// List, show and remove the hosts that were invited
    #[command(subcommand)]
    Hosts(HostsCommand),
    /// Print information about an agent
    Info(InfoFlags),
    /// Write the configuration and the certificates of a new, protected cluster
    Init(InitFlags),
    /// Decide which services may call which in the service mesh
    #[command(subcommand)]
    Intention(Box<IntentionCommand>),
    /// Create an invitation, with which a new host joins
    Invite(InviteFlags),
    /// Make an agent join a cluster
    Join(JoinFlags),
    /// Generate a gossip encryption key
    Keygen,
    /// Manage the gossip encryption keys
    Keyring(KeyringFlags),
    /// Read and write keys
    #[command(subcommand)]
    Kv(KvCommand),
    /// Copy the services of a Kubernetes cluster into the catalog
    #[command(subcommand)]
    Kubernetes(KubernetesCommand),
    /// Make an agent leave its cluster and stop
    Leave(LeaveFlags),
    /// Run a program while holding a lock or a semaphore slot
    Lock(Box<LockFlags>),
    /// Exchange a bearer token of an identity provider for a token
    Login(Box<LoginFlags>),
    /// Delete the token of a login
    Logout(LogoutFlags),
    /// Manage maintenance mode of this host or one of its services
    Maint(MaintFlags),
    /// Write the manual pages of all commands
    #[command(hide = true)]
    Man(ManFlags),
    /// List the members of the cluster
    Members(MembersFlags),
    /// Keep this cluster equal to a running Consul, to move from one to the other
    Mirror(Box<MirrorCommand>),
    /// Follow an agent's log
    Monitor(MonitorFlags),
    /// Manage the servers: list them, transfer the leadership, configure autopilot
    #[command(subcommand)]
    Operator(OperatorCommand),
    /// Say whether the agent is ready for requests, or wait for that
    Ready(ReadyFlags),
    /// Reload the configuration of an agent
    Reload(HttpFlags),
    /// Empty an agent's cache of forwarded DNS answers
    FlushDns(HttpFlags),
    /// Forward a local TCP port to a service
    Forward(ForwardFlags),
    /// Estimate the round-trip time between two nodes
    Rtt(RttFlags),
    /// Register and deregister services of this host
    #[command(subcommand)]
    Services(ServicesCommand),
    /// Save the registry to a file, restore it, or inspect a file
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Show the services with their health, failing ones first
    Status(StatusFlags),
    /// Create a certificate authority, and certificates for servers, sidecars and clients
    #[command(subcommand)]
    Tls(TlsCommand),
    /// Show the hosts, tokens and key prefixes that cost the servers most
    Top(TopFlags),
    /// Find out why an agent cannot be reached
    #[command(subcommand)]
    Troubleshoot(TroubleshootCommand),
    /// End drains
    Undrain(UndrainFlags),
    /// Validate configuration files without starting an agent
    Validate(ValidateFlags),
    /// Print the version
    Version(VersionFlags),
    /// Watch services, nodes, checks, keys or events, and print each change or run a program
    Watch(Box<WatchFlags>),
    /// Explain why DNS serves each instance of a service, or whether one service may call another
    Why(WhyFlags),
    /// Run a demonstration on this machine: three servers, two sidecars and two service instances
    Demo(DemoFlags),
    /// The service of the demo, a line echo server
    #[command(hide = true)]
    Hello(hello::Options),
}

/// Parses `KEY=VALUE`, split at the first `=`. The value may be empty.
///
/// # Errors
/// The key is missing.
pub fn pair(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.into(), value.into())),
        _ => Err("not KEY=VALUE"),
    }
}

/// The value of a flag does not have the expected syntax.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {syntax} (try {example})")]
pub struct SyntaxError {
    pub text: String,
    pub syntax: &'static str,
    pub example: &'static str,
}

/// Why no command runs.
#[derive(Debug)]
pub enum UsageError {
    /// The user requested help.
    Help(String),
    /// No command was named: prints the help as an error.
    NoCommand { help: String, code: u8 },
    /// An error message of one line.
    Invalid { line: String, code: u8 },
}

impl UsageError {
    /// Prints the message to the right stream and returns the exit code.
    pub fn print(self) -> ExitCode {
        // Ignored: there is no other place to report an error.
        let (_, code) = match self {
            Self::Help(text) => (write!(io::stdout(), "{text}"), 0),
            Self::NoCommand { help, code } => (write!(io::stderr(), "{help}"), code),
            Self::Invalid { line, code } => (writeln!(io::stderr(), "{line}"), code),
        };
        ExitCode::from(code)
    }
}

/// Parses the command line. The first word is the name under which the program was started.
///
/// # Errors
/// No command can run: help was requested, or the command line is invalid.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Command, UsageError> {
    let mut line = command_line();
    let words = consul_syntax::translated(words, &line);
    let matches = line.try_get_matches_from_mut(&words);
    let read = matches.and_then(|matches| CommandLine::from_arg_matches(&matches));
    read.map(|line| line.command).map_err(|error| Invocation::of(&words, &line).refusal(&error))
}

/// The definition of the whole command line, for completion and manual pages.
pub fn command_line() -> clap::Command {
    help::grouped(with_go_booleans(CommandLine::command()))
}

/// The known beginning of a command line.
struct Invocation<'a> {
    /// The name under which the program was started.
    program: Cow<'a, str>,
    /// The names of the commands, down to `command`.
    names: Vec<&'a str>,
    command: &'a clap::Command,
}

impl<'a> Invocation<'a> {
    fn of(words: &'a [OsString], line: &'a clap::Command) -> Self {
        let program = words.first().and_then(|path| Path::new(path).file_name()).map(OsStr::to_string_lossy);
        let mut names = Vec::new();
        let mut command = line;
        for word in words.iter().skip(1) {
            let Some(found) = command.find_subcommand(word) else { break };
            names.push(found.get_name());
            command = found;
        }
        Self { program: program.unwrap_or("lictor".into()), names, command }
    }

    fn refusal(&self, error: &clap::Error) -> UsageError {
        let code = if self.names.is_empty() { NO_SUCH_COMMAND } else { 1 };
        match error.kind() {
            ErrorKind::DisplayHelp => UsageError::Help(error.render().to_string()),
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
                UsageError::NoCommand { help: error.render().to_string(), code }
            }
            ErrorKind::InvalidSubcommand => UsageError::Invalid { line: self.one_line(error), code },
            // For this command, 1 means that the call is denied.
            _ if self.names == ["intention", "check"] => {
                UsageError::Invalid { line: self.one_line(error), code: CHECK_FAILED }
            }
            _ => UsageError::Invalid { line: self.one_line(error), code: 1 },
        }
    }

    /// The first paragraph of clap's message as one line, with a suggestion and a reference to the command's
    /// help. IDs are removed, because one in a wrong place may be a token's secret.
    fn one_line(&self, error: &clap::Error) -> String {
        let text = error.render().to_string();
        let paragraph: Vec<&str> = text.lines().take_while(|line| !line.is_empty()).map(str::trim).collect();
        let message = without_ids(paragraph.join(" ").trim_start_matches("error: "));

        let advice = suggestion(error, &self.names, self.command).map(|advice| format!(": {advice}"));
        let command = [&[&*self.program], &self.names[..]].concat().join(" ");
        format!("{message}{} (see {command} --help)", advice.unwrap_or_default())
    }
}

fn without_ids(text: &str) -> String {
    let is_separator = |character: char| !character.is_ascii_hexdigit() && character != '-';
    let redact = |piece: &str| {
        let word = piece.trim_end_matches(is_separator);
        if word.split('-').map(str::len).eq(ID_PARTS) { piece.replace(word, "<ID>") } else { piece.to_owned() }
    };
    text.split_inclusive(is_separator).map(redact).collect()
}

/// Parses a duration greater than zero.
pub fn positive_duration(text: &str) -> Result<Duration, String> {
    match duration::parse(text) {
        Ok(Duration::ZERO) => Err("must be greater than 0".into()),
        Ok(span) => Ok(span),
        Err(problem) => Err(problem.explain_for_flag()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(OsString::from).collect()
    }

    #[test]
    fn flags_are_written_with_one_dash_or_two() {
        for line in [
            "lictor members -http-addr=127.0.0.1:1 -status=^alive$ -detailed",
            "lictor members --http-addr 127.0.0.1:1 --status ^alive$ --detailed=true",
            "consul members -detailed=1 -http-addr 127.0.0.1:1 -status ^alive$ -wan=false",
        ] {
            let Ok(Command::Members(flags)) = parse(words(line)) else { panic!("{line}") };
            assert_eq!(flags.http.http_addr.as_deref(), Some("127.0.0.1:1"), "{line}");
            assert_eq!((flags.status.as_str(), flags.detailed, flags.wan), ("^alive$", true, false), "{line}");
        }
    }

    #[test]
    fn of_a_flag_that_is_given_twice_the_last_counts_and_lists_grow() {
        let line = "lictor members -detailed=false -status=a -detailed -status=b";
        let Ok(Command::Members(flags)) = parse(words(line)) else { panic!("{line}") };
        assert_eq!((flags.status.as_str(), flags.detailed), ("b", true));
        let line = "lictor agent -dev -node=a -retry-join=a -node=b -retry-join=b";
        let Ok(Command::Agent(flags)) = parse(words(line)) else { panic!("{line}") };
        let config = lictor_config::Config::load(&flags).unwrap();
        assert_eq!((config.node_name.as_str(), config.join.retry.len()), ("b", 2));
    }

    #[test]
    fn words_after_the_flags_are_the_commands() {
        let Ok(Command::Join(flags)) = parse(words("lictor join -wan 10.0.0.1 10.0.0.2:8301")) else { panic!() };
        assert_eq!((flags.wan, flags.addresses.len()), (true, 2));
        let Ok(Command::ForceLeave(flags)) = parse(words("lictor force-leave -prune web-1")) else { panic!() };
        assert_eq!((flags.prune, flags.node.as_str()), (true, "web-1"));
        for line in ["lictor version", "lictor -version", "lictor --version", "lictor -v"] {
            assert!(matches!(parse(words(line)), Ok(Command::Version(_))), "{line}");
        }
    }

    #[test]
    fn errors_are_one_line_with_an_exit_code() {
        for (line, code, part) in [
            ("lictor members -colour=red", 1, "unexpected argument '--colour' found (see lictor members --help)"),
            ("lictor members -detailed=maybe", 1, "not true or false (see lictor members --help)"),
            ("/usr/bin/consul agent -retry-max=many", 1, "(see consul agent --help)"),
            ("lictor join", 1, "not provided: <ADDRESS>... (see lictor join --help)"),
            ("lictor force-leave", 1, "<NODE>"),
            ("lictor catalog nodes -near", 1, "(see lictor catalog nodes --help)"),
            ("lictor catalog sevices", 1, "(see lictor catalog --help)"),
            ("lictor services register -meta=x", 1, "not KEY=VALUE (see lictor services register --help)"),
            ("lictor memmbers", NO_SUCH_COMMAND, "'memmbers': did you mean 'members'? (see lictor --help)"),
        ] {
            let Err(UsageError::Invalid { line: message, code: given }) = parse(words(line)) else { panic!("{line}") };
            assert_eq!((given, message.lines().count()), (code, 1), "{message}");
            assert!(message.contains(part), "{message}");
        }
        assert!(
            matches!(parse(words("lictor")), Err(UsageError::NoCommand { help, code: NO_SUCH_COMMAND }) if help.contains("force-leave"))
        );
        assert!(matches!(parse(words("lictor catalog")), Err(UsageError::NoCommand { code: 1, .. })));
        assert!(
            matches!(parse(words("lictor help catalog nodes")), Err(UsageError::Help(help)) if help.contains("--near"))
        );
        assert!(
            matches!(parse(words("lictor members -help")), Err(UsageError::Help(help)) if help.contains("--status"))
        );
        assert!(matches!(parse(words("lictor -h")), Err(UsageError::Help(help)) if !help.contains("hello")));
    }

    #[test]
    fn a_secret_in_a_wrong_place_is_not_repeated() {
        let secret = "5ec2e700-0000-4000-8000-00000000000A";
        for line in [
            format!("lictor acl set-agent-token {secret} agent"),
            format!("lictor acl set-agent-token agent x {secret}"),
            format!("lictor kv get -tokn={secret} a"),
            format!("lictor {secret}"),
        ] {
            let Err(UsageError::Invalid { line: message, .. }) = parse(words(&line)) else { panic!("{line}") };
            assert!(!message.contains("5ec2e700"), "{message}");
        }
        for (text, expected) in [
            (secret, "<ID>"),
            ("'a5ec2e700-0000-4000-8000-00000000000a'", "'a5ec2e700-0000-4000-8000-00000000000a'"),
            ("é 5ec2e700-0000-4000-8000-00000000000a, --a-b-c", "é <ID>, --a-b-c"),
        ] {
            assert_eq!(without_ids(text), expected);
        }
    }

    #[test]
    fn flags_that_take_a_secret_are_hidden_from_the_list_of_processes() {
        let mut commands = vec![command_line()];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            for flag in command.get_arguments() {
                let (Some(name), Some([value, ..])) = (flag.get_long(), flag.get_value_names()) else { continue };
                // The flag `-key` names a key of the KV store.
                let is_secret = ["TOKEN", "SECRET", "JWT", "KEY"].contains(&value.as_str()) && name != "key";
                assert!(!is_secret || lictor_sidecar::command_line::is_secret_flag(name), "add {name} to SECRET_FLAGS");
            }
        }
    }

    #[test]
    fn the_flags_are_well_formed() {
        command_line().debug_assert();
    }
}
