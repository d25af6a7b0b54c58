//! `join`, `leave`, `force-leave` and `reload`: each sends one request and prints Consul's message.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::{Args, builder::NonEmptyStringValueParser};
use hyper::Method;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::warning::warn;
use serde_json::Value;

use super::force;
use crate::warnings;

const JOIN_EXAMPLES: &str = "\
Examples:
  Join the cluster of 10.0.0.1 (default gossip port: 8301):
    lictor join 10.0.0.1 10.0.0.2:8301
  To join automatically at each start, run the agent with -retry-join.";

/// Flags of `join`.
#[derive(Args, Debug)]
#[command(after_long_help = JOIN_EXAMPLES)]
pub struct JoinFlags {
    /// Join the WAN pool
    #[arg(long)]
    pub wan: bool,
    /// Addresses of members of the cluster
    #[arg(value_name = "ADDRESS", required = true, value_parser = NonEmptyStringValueParser::new())]
    pub addresses: Vec<String>,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Flags of `leave`.
#[derive(Args, Debug)]
pub struct LeaveFlags {
    /// Let a server leave and stop, although the others may have no quorum without it
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Flags of `force-leave`.
#[derive(Args, Debug)]
pub struct ForceLeaveFlags {
    /// Remove the member from the list of members. With acl:write, also delete the tokens of an invited host
    #[arg(long)]
    pub prune: bool,
    /// Remove a member of the WAN pool: NODE.DATACENTER
    #[arg(long)]
    pub wan: bool,
    /// Name of the member
    #[arg(value_name = "NODE", value_parser = NonEmptyStringValueParser::new())]
    pub node: String,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// Makes the agent join each address. Succeeds if at least one can be joined.
///
/// # Errors
/// No address can be joined. The message has a line for each.
pub async fn join(flags: JoinFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::single_agent(&flags.http).await?;
    let mut joined = 0;
    let mut errors = Vec::new();
    for address in &flags.addresses {
        let query = Query::of("/v1/agent/join", address).maybe("wan", flags.wan.then_some("1"));
        match agent.put(query.as_str(), "").await {
            Ok(_) => joined += 1,
            Err(error) => errors.push(format!("Error joining address '{address}': {error}")),
        }
    }

    if joined == 0 {
        errors.push("Failed to join any nodes.".into());
        anyhow::bail!(errors.join("\n"));
    }
    for error in errors {
        warn(&error);
    }
    writeln!(out, "Successfully joined cluster by contacting {joined} nodes.")?;
    Ok(ExitCode::SUCCESS)
}

/// Makes the agent leave its cluster and stop.
///
/// # Errors
/// The request fails, the agent cannot leave, or it is another host's server that only the environment has selected.
pub async fn leave(flags: LeaveFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::single_agent(&flags.http).await?;
    if target::is_other_agent(&agent, &flags.http).await {
        let description: Value = agent.get("/v1/agent/self").await.context("Error leaving")?;
        let config = &description["Config"];
        anyhow::ensure!(
            config["Server"] != true,
            "Error leaving: CONSUL_HTTP_ADDR selects the server {}. To remove it from the cluster, add -http-addr={}",
            config["NodeName"],
            agent.address()
        );
    }

    let query = force::add(Query::new("/v1/agent/leave"), flags.force);
    agent.put(query.as_str(), "").await.map_err(force::name_flag).context("Error leaving")?;
    writeln!(out, "Graceful leave complete")?;
    Ok(ExitCode::SUCCESS)
}

/// Marks a failed member as left. Prints nothing on success, as in Consul.
///
/// # Errors
/// The request fails, the member is unknown, or an invited host is pruned while it counts as alive.
pub async fn force_leave(flags: ForceLeaveFlags) -> anyhow::Result<ExitCode> {
    let query = Query::of("/v1/agent/force-leave", &flags.node).maybe("prune", flags.prune.then_some("1"));
    let query = query.maybe("wan", flags.wan.then_some("1"));
    let response = target::agent(&flags.http)?.request(Method::PUT, query.as_str(), "".into()).await;
    warnings::print(&response.context("Error force leaving")?.headers);
    Ok(ExitCode::SUCCESS)
}

/// Makes the agent reload its configuration files.
///
/// # Errors
/// The request fails, or a file is invalid, in which case the configuration is unchanged.
pub async fn reload(flags: HttpFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let response = target::single_agent(&flags).await?.request(Method::PUT, "/v1/agent/reload", "".into()).await;
    warnings::print(&response.context("Error reloading")?.headers);
    writeln!(out, "Configuration reload triggered")?;
    Ok(ExitCode::SUCCESS)
}
