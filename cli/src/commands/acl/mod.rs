//! `lictor acl`, `lictor login`, `lictor logout`: tokens and their permissions.
//!
//! Command names, flags, output labels and exit codes are the same as Consul's, because scripts depend on them. IDs may
//! be abbreviated if they stay unique ([`lookup`]). Updates read the object, apply the flags and write the whole object
//! back, so other fields are kept. Only `token update` replaces the permissions.
//!
//! Error messages never contain secrets. Authorization itself is in the agents' `acl` module.

mod agent_token;
mod auth_method;
mod binding_rule;
mod bootstrap;
mod client;
mod grants;
mod login;
mod lookup;
mod named_object;
mod policy;
mod role;
mod row;
mod show;
mod templates;
mod token;
mod token_output;

use std::{io, process::ExitCode};

use anyhow::bail;
use clap::Subcommand;

pub use self::login::{LoginFlags, LogoutFlags, login, logout};

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// Create the first token, which has full access
    Bootstrap(bootstrap::BootstrapFlags),
    /// Manage policies: named sets of rules
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Show the built-in policy templates
    #[command(subcommand)]
    TemplatedPolicy(templates::TemplateCommand),
    /// Manage roles: named sets of policies and identities
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Manage tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Set a token that the agent uses
    SetAgentToken(agent_token::SetFlags),
    /// Manage auth methods: identity providers for logins
    #[command(subcommand)]
    AuthMethod(auth_method::AuthMethodCommand),
    /// Manage binding rules: the permissions of logins
    #[command(subcommand)]
    BindingRule(binding_rule::BindingRuleCommand),
}

pub async fn run(command: AclCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        AclCommand::Bootstrap(flags) => bootstrap::run(flags, out).await,
        AclCommand::Policy(command) => policy::run(command, out).await,
        AclCommand::TemplatedPolicy(command) => templates::run(command, out).await,
        AclCommand::Role(command) => role::run(command, out).await,
        AclCommand::Token(command) => token::run(command, out).await,
        AclCommand::SetAgentToken(flags) => agent_token::run(flags, out).await,
        AclCommand::AuthMethod(command) => auth_method::run(command, out).await,
        AclCommand::BindingRule(command) => binding_rule::run(command, out).await,
    }
}

fn required<'a>(text: Option<&'a str>, flag: &str) -> anyhow::Result<&'a str> {
    match text {
        Some(text) if !text.is_empty() => Ok(text),
        _ => bail!("Missing required '{flag}' flag"),
    }
}
