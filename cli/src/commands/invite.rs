//! `lictor invite`: creates, lists and revokes the invitations with which new hosts join.

use std::{
    io::{self, IsTerminal},
    process::ExitCode,
};

use anyhow::Context;
use clap::Args;
use hyper::{Method, StatusCode};
use lictor_api_client::{
    client::ClientError,
    own_endpoints,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::{
    age::relative,
    format::{self, FormatFlags},
    table::aligned,
    text::one_line,
    warning::warn,
};
use serde::Deserialize;
use serde_json::Value;

use super::hosts;
use crate::{consul_syntax::Selector, warnings};

const PATH: &str = "/v1/lictor/invitations";
const EXAMPLES: &str = "\
An invitation is a secret. With it, a host verifies the servers and gets its certificate, the gossip key and its tokens.

Examples:
  Invite any number of new hosts for an hour:
    lictor invite
  On each of them, put the text into a private file of the agent's configuration, and start the agent:
    auto_config { invitation = \"lictor1.WyI...\" }
  Invite one node, or replace it after its disk was lost:
    lictor invite -node=web-7 -ttl=10m
  Show the invitations, and revoke one:
    lictor invite -list
    lictor invite -revoke=ID";

/// Flags of `invite`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct InviteFlags {
    /// Admit only this node, even if the name is in use [default: any node with a new name]
    #[arg(long, value_name = "NAME")]
    node: Option<Selector>,
    /// How long the invitation is valid [default: 1h]
    #[arg(long, value_name = "DURATION")]
    ttl: Option<String>,
    /// A note that -list shows, such as where the invitation is used
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["list", "revoke"])]
    description: Option<String>,
    /// List the invitations that have not expired
    #[arg(long, conflicts_with_all = ["node", "ttl", "revoke"])]
    list: bool,
    /// Revoke the invitation with this ID, and list its hosts, which stay
    #[arg(long, value_name = "ID", conflicts_with_all = ["node", "ttl"])]
    revoke: Option<String>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Invitation {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    expires: String,
    description: String,
    #[serde(default)]
    invitation: String,
}

impl Invitation {
    fn row(&self) -> Vec<String> {
        let node = if self.node.is_empty() { "any new node".into() } else { one_line(&self.node) };
        vec![
            self.id.clone(),
            node,
            format!("{} ({})", self.expires, relative(&self.expires)),
            one_line(&self.description),
        ]
    }
}

fn explain(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Status { status: StatusCode::UNAUTHORIZED, .. } => anyhow::anyhow!(
            "Invitations need access control, which is disabled here: start agents with -retry-join, or create a protected \
             cluster with `lictor init`"
        ),
        error => own_endpoints::explain(error),
    }
}

/// Prints a new invitation alone, so that a script can use it. Or lists or revokes invitations.
///
/// # Errors
/// The request is refused or fails, or `out` cannot be written to.
pub async fn run(flags: InviteFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    if let Some(id) = &flags.revoke {
        // An invitation's text must not appear in a path, which the audit log has.
        let parsed = uuid::Uuid::try_parse(id).ok().context("-revoke: not an ID (see: lictor invite -list)")?;
        agent.delete(Query::of(PATH, id).in_datacenter(&flags.http).as_str()).await.map_err(explain)?;
        writeln!(out, "The invitation is revoked. Hosts that have joined with it stay.")?;
        if let Err(error) = hosts::print_admitted(parsed, &flags.http, out).await {
            warn(&format!("Cannot list them: {error}"));
        }
        return Ok(ExitCode::SUCCESS);
    }

    let answer: Value = if flags.list {
        agent.get(Query::new(PATH).read(&flags.http).as_str()).await.map_err(explain)?
    } else {
        let query = Query::new(PATH).maybe("node", flags.node.as_deref()).maybe("ttl", flags.ttl.as_deref());
        let query = query.maybe("description", flags.description.as_deref()).in_datacenter(&flags.http);
        let response = agent.request(Method::PUT, query.as_str(), "".into()).await.map_err(explain)?;
        warnings::print(&response.headers);
        agent.decode(PATH, &response.body)?
    };

    if flags.format.is_json() {
        write!(out, "{}", format::json(&answer)?)?;
    } else if flags.list {
        match Vec::<Invitation>::deserialize(&answer)?.as_slice() {
            [] => warn("There are no invitations"),
            all => {
                write!(out, "{}", aligned(&["ID", "For", "Expires", "Description"], all.iter().map(Invitation::row)))?
            }
        }
    } else {
        let created = Invitation::deserialize(&answer)?;
        writeln!(out, "{}", created.invitation)?;
        if io::stdout().is_terminal() {
            warn(&format!(
                "\nThis secret is valid until {}. On the new host, put it into a private file, such as \
                 /etc/lictor.d/invitation.hcl:\n  auto_config {{ invitation = \"TEXT_ABOVE\" }}\nThen run:\n  \
                 lictor agent -config-dir=/etc/lictor.d -data-dir=/var/lib/lictor\nTo revoke it:\n  lictor invite -revoke={}",
                created.expires, created.id
            ));
        }
    }
    Ok(ExitCode::SUCCESS)
}
