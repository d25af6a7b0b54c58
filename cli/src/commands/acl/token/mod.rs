//! `lictor acl token`: the tokens of clients. Commands name a token by its
//! accessor ID, which is not secret. `-self` selects the caller's own token.

mod create;
mod update;

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::{Args, Subcommand};
use lictor_api_client::{query::Query, target::HttpFlags};
use lictor_base::consul_version::Change;

use super::{
    client::{AclClient, ForceFlag},
    lookup::{self, TOKEN},
    row::{self, Row},
    show::{self, ShowFlags},
};

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token
    Create(Box<create::CreateFlags>),
    /// Print a token
    Read(ReadFlags),
    /// Update the description and permissions of a token
    Update(Box<update::UpdateFlags>),
    /// Delete a token; requests with it are denied from then on
    Delete(DeleteFlags),
    /// List all tokens
    List(ListFlags),
    /// Create a token with the same permissions
    Clone(CloneFlags),
}

/// Flags of `acl token read`.
#[derive(Args, Debug)]
#[command(after_long_help = "\
Examples:
  By accessor ID, or a prefix of it:
    lictor acl token read -accessor-id=3f8a
  With the rules of its policies and roles:
    lictor acl token read -accessor-id=3f8a -expanded
  The token of the request:
    lictor acl token read -self -token-file=secret.txt")]
pub struct ReadFlags {
    #[command(flatten)]
    which: WhichFlags,
    /// The token of this request, which needs no permission
    #[arg(long = "self")]
    own: bool,
    /// Also print the rules of its policies and roles
    #[arg(long)]
    expanded: bool,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl token delete`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl token delete -accessor-id=3f8a")]
pub struct DeleteFlags {
    #[command(flatten)]
    which: WhichFlags,
    #[command(flatten)]
    force: ForceFlag,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl token list`.
#[derive(Args, Debug)]
#[command(after_long_help = "Examples:\n  lictor acl token list\n  lictor acl token list -format=json")]
pub struct ListFlags {
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl token clone`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl token clone -accessor-id=3f8a -description=\"for web-2\"")]
pub struct CloneFlags {
    #[command(flatten)]
    which: WhichFlags,
    /// Description of the new token [default: that of the old one]
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Which token.
#[derive(Args, Debug)]
struct WhichFlags {
    /// Accessor ID of the token, or a prefix of it
    #[arg(long, value_name = "ID")]
    accessor_id: Option<String>,
    /// Former name of -accessor-id
    #[arg(long, value_name = "ID", hide = true)]
    id: Option<String>,
}

impl WhichFlags {
    /// The accessor ID, possibly abbreviated.
    fn id_prefix(&self) -> anyhow::Result<&str> {
        let id_prefix = self.accessor_id.as_deref().or(self.id.as_deref()).filter(|id| !id.is_empty());
        id_prefix.context("Must specify the -accessor-id parameter")
    }

    /// The complete accessor ID.
    async fn accessor(&self, client: &AclClient) -> anyhow::Result<String> {
        lookup::id(client, &TOKEN, self.id_prefix()?).await
    }
}

pub async fn run(command: TokenCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        TokenCommand::Create(flags) => create::run(&flags, out).await?,
        TokenCommand::Read(flags) => read(&flags, out).await?,
        TokenCommand::Update(flags) => update::run(&flags, out).await?,
        TokenCommand::Delete(flags) => delete(&flags, out).await?,
        TokenCommand::List(flags) => list(&flags, out).await?,
        TokenCommand::Clone(flags) => clone(&flags, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn read(flags: &ReadFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?;
    let (query, subject) = if flags.own {
        (Query::of(TOKEN.item_path, "self"), "the caller's token".into())
    } else {
        let accessor = flags.which.accessor(&client).await?;
        (Query::of(TOKEN.item_path, &accessor), format!("token {}", lookup::truncated(&accessor)))
    };
    let query = if flags.expanded { query.pair("expanded", "true") } else { query };
    let answer = client.read(query).await.with_context(|| format!("Error reading {subject}"))?;
    flags.show.print(out, &answer, if flags.expanded { show::expanded_token } else { show::token })
}

async fn delete(flags: &DeleteFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?.with_force(&flags.force);
    let accessor = lookup::id(&client, &TOKEN, flags.which.id_prefix()?).await?;
    // The agent confirms the deletion of a missing token, but after a mistyped ID the intended token is still valid.
    let failure = || format!("Error deleting token {}", lookup::truncated(&accessor));
    if client.consul_version().await.with_context(failure)?.has(Change::MissingAclObjects) {
        client.read(Query::of(TOKEN.item_path, &accessor)).await.with_context(failure)?;
    }
    lookup::delete(&client, &TOKEN, Some(&accessor), None).await?;
    Ok(writeln!(out, "Token {accessor:?} deleted successfully")?)
}

async fn list(flags: &ListFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?;
    let answer = lookup::list(&client, &TOKEN, Query::new(TOKEN.list_path)).await?;
    flags.show.print_list(out, &answer, "\n", show::token)
}

async fn clone(flags: &CloneFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?;
    let accessor = flags.which.accessor(&client).await?;
    let mut body = Row::new();
    row::set(&mut body, "Description", flags.description.as_deref());
    let answer =
        client.put(Query::new(&format!("{}/clone", Query::of(TOKEN.item_path, &accessor).as_str())), body).await;
    let answer = answer.with_context(|| format!("Error cloning token {}", lookup::truncated(&accessor)))?;
    flags.show.print(out, &answer, show::token)
}
