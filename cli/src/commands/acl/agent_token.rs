//! `lictor acl set-agent-token`: sets a token that the agent uses for its own requests, without a restart.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::input;
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  For the agent's own registrations and lookups:
    lictor acl set-agent-token agent SECRET
  For requests without a token; the secret is in a file, and so not in the list of processes:
    lictor acl set-agent-token default @secret.txt
  Remove it:
    lictor acl set-agent-token default \"\"

The token is lost when the agent stops, unless acl { enable_token_persistence = true } is configured.";

/// What a token of an agent is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Purpose {
    /// For requests without a token
    #[value(alias = "acl_token")]
    Default,
    /// For the agent's own requests
    #[value(alias = "acl_agent_token")]
    Agent,
    /// Recovery token: always grants full access to this agent
    #[value(aliases = ["master", "agent_master", "agent_recovery", "acl_agent_master_token"])]
    Recovery,
    /// For replicating ACL data from the primary datacenter
    #[value(alias = "acl_replication_token")]
    Replication,
    /// For DNS lookups
    Dns,
    /// For services and checks from configuration files that have no token
    #[value(name = "config_file_service_registration")]
    Registration,
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Agent => "agent",
            Self::Recovery => "recovery",
            Self::Replication => "replication",
            Self::Dns => "dns",
            Self::Registration => "config_file_service_registration",
        }
    }
}

/// Flags of `acl set-agent-token`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct SetFlags {
    /// Which of the agent's tokens to set
    #[arg(value_enum, value_name = "KIND")]
    purpose: Purpose,
    /// The secret; - reads standard input, @FILE a file
    #[arg(value_name = "TOKEN", allow_hyphen_values = true)]
    secret: String,
    #[command(flatten)]
    http: HttpFlags,
}

/// Sets the token.
///
/// # Errors
/// The secret cannot be read, or the request fails.
pub async fn run(flags: SetFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let secret = input::text(&flags.secret)?.trim().to_owned();
    if secret.is_empty() && !flags.secret.is_empty() {
        bail!("{} contains no secret (to remove the token, give \"\")", flags.secret);
    }
    let name = flags.purpose.name();
    let query = Query::of("/v1/agent/token", name).in_datacenter(&flags.http);
    let set =
        target::single_agent(&flags.http).await?.put(query.as_str(), json!({ "Token": secret }).to_string()).await;
    set.with_context(|| format!("Failed to set ACL token {name:?}"))?;
    writeln!(out, "ACL token {name:?} set successfully")?;
    Ok(ExitCode::SUCCESS)
}
