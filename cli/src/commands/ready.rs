//! `lictor ready`: whether an agent should get requests, for scripts and probes.

use std::{io, process::ExitCode, time::Duration};

use anyhow::anyhow;
use clap::Args;
use hyper::StatusCode;
use lictor_api_client::{
    client::ClientError,
    own_endpoints,
    target::{self, HttpFlags},
};
use lictor_base::duration;
use lictor_terminal::text::one_line;
use tokio::time::{Instant, sleep};

const EXAMPLES: &str = "\
A server is ready when it follows a leader and has caught up. A sidecar is ready when it can answer lookups, also without servers.
A rollout needs -synced: a sidecar that its new settings cut off from the servers still answers lookups.
The command needs no token. It exits with 2 if the agent is not ready, and with 1 if it does not answer.

Examples:
  Wait until the agent answers lookups:
    lictor ready -wait=5m
  After a restart, wait until the rollout may go on:
    lictor ready -synced -wait=5m";

const NOT_READY: u8 = 2;
const PAUSE: Duration = Duration::from_millis(200);
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// Flags of `ready`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ReadyFlags {
    /// Ask again until the agent answers and is ready, for at most this time, such as 30s
    #[arg(long, value_name = "TIME")]
    wait: Option<String>,
    /// Also require a current view, gossip with a server, and that the servers have accepted the agent's registrations
    #[arg(long)]
    synced: bool,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn run(flags: ReadyFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let wait = flags.wait.as_deref().map_or(Ok(Duration::ZERO), duration::parse);
    let wait = wait.map_err(|problem| anyhow!("-wait: {}", problem.explain_for_flag()))?;
    let agent = target::single_agent(&flags.http).await?.with_timeout(RESPONSE_LIMIT);
    let path = if flags.synced { "/v1/lictor/ready?synced" } else { "/v1/lictor/ready" };

    let began = Instant::now();
    let mut printed = None;
    loop {
        let result = agent.get_response(path).await;
        let remaining = wait.saturating_sub(began.elapsed());
        let reason = match result {
            Ok(_) => break,
            Err(ClientError::Status { status: StatusCode::SERVICE_UNAVAILABLE, reason, .. }) => reason,
            Err(
                error @ (ClientError::NoResponse { .. }
                | ClientError::Status { status: StatusCode::TOO_MANY_REQUESTS, .. }),
            ) if !remaining.is_zero() => error.to_string(),
            Err(error) => return Err(own_endpoints::explain(error)),
        };
        if printed.as_ref() != Some(&reason) {
            writeln!(out, "Not ready: {}", one_line(printed.insert(reason)))?;
            out.flush()?;
        }
        if remaining.is_zero() {
            return Ok(ExitCode::from(NOT_READY));
        }
        sleep(PAUSE.min(remaining)).await;
    }
    writeln!(out, "Ready")?;
    Ok(ExitCode::SUCCESS)
}
