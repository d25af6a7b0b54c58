//! `lictor acl policy create` and `update`.

use std::io;

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::target::HttpFlags;
use lictor_base::error_phrases::FORCE;
use lictor_terminal::input;
use serde_json::json;

use super::super::{
    client::AclClient,
    lookup::{self, POLICY},
    named_object::EditFlags,
    required,
    row::{self, Row},
    show::{self, ShowFlags},
};

const CREATE_EXAMPLES: &str = "\
Examples:
  Rules from a file:
    lictor acl policy create -name=web -description=\"what web needs\" -rules=@web.hcl
  Rules on the command line, valid in one datacenter:
    lictor acl policy create -name=reader -valid-datacenter=dc1 -rules='service_prefix \"\" { policy = \"read\" }'
  Rules from a program:
    make-rules | lictor acl policy create -name=web -rules=-";

const UPDATE_EXAMPLES: &str = "\
Examples:
  Replace the rules:
    lictor acl policy update -name=web -rules=@web.hcl
  Rename it:
    lictor acl policy update -id=3f8a -name=frontend
  Reset all other fields:
    lictor acl policy update -name=web -no-merge -rules=@web.hcl";

/// What a policy is made of, but for its name.
#[derive(Args, Debug)]
struct Content {
    /// Description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Rules in HCL or JSON; - reads standard input, @FILE a file
    #[arg(long, value_name = "RULES", allow_hyphen_values = true)]
    rules: Option<String>,
    /// Datacenter in which the policy is valid; repeatable [default: all]
    #[arg(long, value_name = "NAME")]
    valid_datacenter: Vec<String>,
}

/// Flags of `acl policy create`.
#[derive(Args, Debug)]
#[command(after_long_help = CREATE_EXAMPLES)]
pub struct CreateFlags {
    /// Name: letters, digits, - and _
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    content: Content,
    /// Accepted for compatibility: a legacy token, from before Consul 1.4, whose rules to copy
    #[arg(long, value_name = "ID", hide = true, allow_hyphen_values = true)]
    from_token: Option<String>,
    /// Accepted for compatibility: -from-token is a secret
    #[arg(long, hide = true)]
    token_secret: bool,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl policy update`.
#[derive(Args, Debug)]
#[command(after_long_help = UPDATE_EXAMPLES)]
pub struct UpdateFlags {
    #[command(flatten)]
    edit: EditFlags,
    #[command(flatten)]
    content: Content,
}

/// Creates a policy.
///
/// # Errors
/// The name is missing, the rules cannot be read, or the request fails.
pub async fn create(flags: CreateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = required(flags.name.as_deref(), "-name")?;
    if flags.from_token.is_some() || flags.token_secret {
        bail!("-from-token: tokens have no rules in this version (give the rules with -rules)");
    }
    let mut policy = Row::from_iter([("Name".into(), name.into())]);
    write_content(&mut policy, &flags.content)?;
    let client = AclClient::new(&flags.http)?;
    let answer = lookup::create(&client, &POLICY, policy).await?;
    flags.show.print(out, &answer, show::policy)
}

/// Updates a policy.
///
/// # Errors
/// As [`create`], and if the policy does not exist.
pub async fn update(flags: UpdateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let mut policy = flags.edit.begin(&POLICY).await?;
    write_content(&mut policy.row, &flags.content)?;
    // Usually a variable that is not set, or a command that has failed to write the file.
    let are_empty =
        policy.row.get("Rules").and_then(|rules| rules.as_str()).is_some_and(|rules| rules.trim().is_empty());
    if flags.content.rules.is_some() && are_empty && !flags.edit.force.force {
        bail!("-rules is empty, so the policy would lose all its rules: {FORCE} (-force)");
    }
    flags.edit.end(policy, show::policy, out).await
}

fn write_content(policy: &mut Row, content: &Content) -> anyhow::Result<()> {
    row::set(policy, "Description", content.description.as_deref());
    if let Some(rules) = &content.rules {
        let rules = input::text(rules).context("Error loading rules")?;
        policy.insert("Rules".into(), rules.into());
    }
    if !content.valid_datacenter.is_empty() {
        policy.insert("Datacenters".into(), json!(content.valid_datacenter));
    }
    Ok(())
}
