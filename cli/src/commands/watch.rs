//! `lictor watch`: at each change, prints the new state or passes it to a program or an HTTP server.
//!
//! This module has the flags, and the loop that calls the handler and decides which failures end the command.
//! `lictor_watch` implements watches, also for those in an agent's configuration. Without a handler the command prints
//! the current state and exits, as in Consul.

use std::{io, ops::ControlFlow, process::ExitCode, time::Duration};

use anyhow::{Context, anyhow};
use clap::Args;
use lictor_api_client::{
    client::{Agent, ClientError},
    keys,
    target::{self, HttpFlags},
};
use lictor_base::{error_phrases::PERMISSION_DENIED, path_names::check_names};
use lictor_net::outbound::Outbound;
use lictor_sys::{
    children::shell,
    signals::{Signal, Signals},
};
use lictor_terminal::{format::indented, warning::warn};
use lictor_watch::{
    Changes, Handler, HandlerError, Post, QueryError, QueryResponse, Source, Subject, WAIT_MINUTES, WatchParameters,
};
use serde_json::Value;

/// Timeout of a query: the wait time, a sixteenth of it (which agents add at random), and time for the response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(WAIT_MINUTES * 60 + 60);

const EXAMPLES: &str = "\
Examples:
  Print the passing instances of web:
    lictor watch -type=service -service=web -passingonly=true
  Run a program at each change; it receives JSON on standard input and the index in CONSUL_INDEX:
    lictor watch -type=service -service=web /usr/local/bin/write-upstreams
  Run the program without a shell:
    lictor watch -shell=false -type=checks -state=critical notify-team 'some check is critical'
  Send a POST request at each change, with the index in X-Consul-Index:
    lictor watch -type=nodes -http-handler=http://127.0.0.1:9000/nodes
  Run a program when keys with a prefix change; it receives null if there are none:
    lictor watch -type=keyprefix -prefix=web/ /usr/local/bin/configure
  Run a program for each event with this name:
    lictor watch -type=event -name=deploy /usr/local/bin/deploy

If the program fails, the watch exits with code 1. If the agent is unavailable, it retries, first after 5 seconds.";

/// Flags of `watch`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct WatchFlags {
    /// What to watch: service, services, nodes, checks, key, keyprefix or event
    #[arg(long = "type", value_name = "KIND", default_value = "", hide_default_value = true)]
    kind: String,
    /// The service (service, checks)
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Only instances with this tag; repeatable (service)
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Only instances with all checks passing (service)
    #[arg(long, num_args = 0..=1)]
    passingonly: bool,
    /// Only checks in this state: passing, warning, critical or any (checks)
    #[arg(long, value_name = "STATE")]
    state: Option<String>,
    /// Only events with this name (event)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Only results that match this filter expression (service, services, nodes, checks)
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// The key (key)
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Prefix of the keys (keyprefix)
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Run the program with a shell
    #[arg(long, default_value = "true")]
    shell: bool,
    /// Send each change to this URL with POST instead of running a program
    #[arg(long, value_name = "URL", conflicts_with = "program")]
    http_handler: Option<String>,
    /// The program to run at each change, with its arguments
    #[arg(value_name = "PROGRAM", trailing_var_arg = true)]
    program: Vec<String>,
    #[command(flatten)]
    http: HttpFlags,
}

/// Sends the watch's queries to an agent.
struct WatchSource(Agent);

impl Source for WatchSource {
    async fn get(&self, path: &str) -> Result<QueryResponse, QueryError> {
        let answer = self.0.find(path).await.map_err(|error| QueryError::Request(error.into()))?;
        Ok(QueryResponse { found: answer.found, index: answer.index, body: answer.body })
    }
}

/// Watches until Ctrl-C, or until the program fails.
///
/// # Errors
/// Invalid flags, an agent that cannot be reached at the start, or a failed program.
pub async fn run(flags: WatchFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let subject = Subject::new(&parameters(&flags)).map_err(|problem| anyhow!("-type={}: {problem}", flags.kind))?;
    // The watch itself would retry forever.
    check_names(&subject.path)?;
    let handler = handler(&flags)?;
    let agent = target::agent(&flags.http)?;
    probe(&agent, &flags).await.context("Error querying Consul agent")?;

    let mut changes = Changes::new(WatchSource(agent.with_timeout(QUERY_TIMEOUT)), subject);
    let outbound = Outbound::default();
    // Without a handler, other signals must end the command even while its output is stalled.
    let mut signals = if handler.is_some() { Signals::termination() } else { Signals::listen(&[Signal::Interrupt]) }?;
    loop {
        let change = tokio::select! {
            change = changes.next(warn_of_failure) => change,
            _ = signals.next() => return Ok(ExitCode::SUCCESS),
        };
        let Some(handler) = &handler else {
            write!(out, "{}", indented(&change.document)?)?;
            return Ok(ExitCode::SUCCESS);
        };
        match handler.handle_in_terminal(&change, &outbound, async { _ = signals.next().await }).await {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => return Ok(ExitCode::SUCCESS),
            // The failure is not fatal: the server receives the next change.
            Err(error @ HandlerError::Server { .. }) => warn_of_failure(error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Checks the address and the token, because the watch itself would retry forever.
async fn probe(agent: &Agent, flags: &WatchFlags) -> Result<(), ClientError> {
    match agent.get::<Value>("/v1/agent/self").await {
        // The token of an application is valid, but may not read the agent. Lists are filtered for it, and only a key is refused.
        Err(ClientError::Status { reason, .. })
            if agent.token_origin().is_some() && PERMISSION_DENIED.is_in(&reason) =>
        {
            let Some(key) = &flags.key else { return Ok(()) };
            agent.find(keys::path(keys::from_argument(key)).read(&flags.http).as_str()).await.map(drop)
        }
        answered => answered.map(drop),
    }
}

fn warn_of_failure(message: String) {
    warn(&message);
}

fn parameters(flags: &WatchFlags) -> WatchParameters {
    WatchParameters {
        kind: flags.kind.clone(),
        service: flags.service.clone(),
        tags: flags.tag.clone(),
        passing_only: flags.passingonly,
        state: flags.state.clone(),
        name: flags.name.clone(),
        filter: flags.filter.clone(),
        key: flags.key.clone(),
        prefix: flags.prefix.clone(),
        datacenter: flags.http.datacenter.clone(),
        stale: flags.http.stale,
        // The token is sent in a header.
        token: None,
    }
}

/// The handler that the flags select, or `None`.
fn handler(flags: &WatchFlags) -> anyhow::Result<Option<Handler>> {
    if let Some(url) = &flags.http_handler {
        let post = Post::new(url).map_err(|problem| anyhow!("-http-handler: {problem}"))?;
        return Ok(Some(Handler::Server(Box::new(post))));
    }
    match flags.program.as_slice() {
        [] => Ok(None),
        words if flags.shell => Ok(Some(Handler::Program(shell(words.join(" "))))),
        words => Ok(Some(Handler::Program(words.to_vec()))),
    }
}
