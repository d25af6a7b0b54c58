//! `lictor acl binding-rule`: the permissions of tokens that are created by logins with an auth method.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use lictor_api_client::{query::Query, target::HttpFlags};
use serde_json::json;

use super::{
    client::AclClient,
    lookup::{self, RULE},
    required,
    row::{self, Row},
    show::{self, ShowFlags},
};

const CREATE_EXAMPLES: &str = "\
Examples:
  Builds of a project get the permissions of the service with the same name:
    lictor acl binding-rule create -method=builds -bind-type=service -bind-name='${value.project}'
  Builds of one project get a role:
    lictor acl binding-rule create -method=builds -bind-type=role -bind-name=deployers -selector='value.project==deploy'";

/// The type of a rule for a templated policy.
const TEMPLATED: &str = "templated-policy";

const UPDATE_EXAMPLES: &str = "\
Examples:
  Change the selector:
    lictor acl binding-rule update -id=3f8a -selector='value.project==web'
  Reset all other fields:
    lictor acl binding-rule update -id=3f8a -no-merge -bind-type=role -bind-name=deployers";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum BindingRuleCommand {
    /// Create a binding rule
    Create(CreateFlags),
    /// Print a binding rule
    Read(ReadFlags),
    /// Update a binding rule
    Update(UpdateFlags),
    /// Delete a binding rule, which no longer applies to new logins
    Delete(DeleteFlags),
    /// List all binding rules
    List(ListFlags),
}

/// What a binding rule is made of, but for its auth method.
#[derive(Args, Debug)]
struct Content {
    /// Description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Expression that selects logins [default: all logins of the method]
    #[arg(long, value_name = "EXPRESSION")]
    selector: Option<String>,
    /// Type of permission to grant: service, node, role, policy or templated-policy
    #[arg(long, value_name = "KIND")]
    bind_type: Option<String>,
    /// Name of the service, node, role, policy or template; ${value.NAME} inserts a mapped claim
    #[arg(long, value_name = "NAME")]
    bind_name: Option<String>,
    /// Variable of a templated policy, such as name=${value.NAME}
    #[arg(long, value_name = "name=VALUE")]
    bind_vars: Option<String>,
}

/// Flags of `acl binding-rule create`.
#[derive(Args, Debug)]
#[command(after_long_help = CREATE_EXAMPLES)]
pub struct CreateFlags {
    /// Name of the auth method
    #[arg(long, value_name = "NAME")]
    method: Option<String>,
    #[command(flatten)]
    content: Content,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl binding-rule read`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl binding-rule read -id=3f8a")]
pub struct ReadFlags {
    /// ID of the rule, or a prefix of it
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl binding-rule update`.
#[derive(Args, Debug)]
#[command(after_long_help = UPDATE_EXAMPLES)]
pub struct UpdateFlags {
    /// ID of the rule, or a prefix of it
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    content: Content,
    /// Reset fields that are not given, except the auth method
    #[arg(long)]
    no_merge: bool,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl binding-rule delete`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl binding-rule delete -id=3f8a")]
pub struct DeleteFlags {
    /// ID of the rule, or a prefix of it
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl binding-rule list`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl binding-rule list -method=builds")]
pub struct ListFlags {
    /// Only rules of this auth method
    #[arg(long, value_name = "NAME")]
    method: Option<String>,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn run(command: BindingRuleCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        BindingRuleCommand::Create(flags) => create(&flags, out).await?,
        BindingRuleCommand::Read(flags) => read(&flags, out).await?,
        BindingRuleCommand::Update(flags) => update(&flags, out).await?,
        BindingRuleCommand::Delete(flags) => delete(&flags, out).await?,
        BindingRuleCommand::List(flags) => list(&flags, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(flags: &CreateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let method = required(flags.method.as_deref(), "-method")?;
    required(flags.content.bind_name.as_deref(), "-bind-name")?;
    let mut rule = Row::from_iter([("AuthMethod".into(), method.into()), ("BindType".into(), "service".into())]);
    write_content(&mut rule, &flags.content)?;
    let client = AclClient::new(&flags.http)?;
    let answer = lookup::create(&client, &RULE, rule).await?;
    flags.show.print(out, &answer, show::binding_rule)
}

async fn read(flags: &ReadFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?;
    let id = lookup::id(&client, &RULE, required(flags.id.as_deref(), "-id")?).await?;
    let answer = client.read(Query::of(RULE.item_path, &id)).await;
    let answer = answer.with_context(|| format!("Error reading binding rule {id:?}"))?;
    flags.show.print(out, &answer, show::binding_rule)
}

async fn update(flags: &UpdateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?;
    let id = required(flags.id.as_deref(), "-id")?;
    let mut rule = lookup::row(&client, &RULE, Some(id), None).await?;
    let id = lookup::id_of(&RULE, &rule)?.to_owned();
    if flags.no_merge {
        required(flags.content.bind_type.as_deref(), "-bind-type")?;
        required(flags.content.bind_name.as_deref(), "-bind-name")?;
        row::retain_fields(&mut rule, &["ID", "AuthMethod"]);
    }
    row::remove_server_fields(&mut rule);
    write_content(&mut rule, &flags.content)?;
    let answer = lookup::update(&client, &RULE, &id, rule).await?;
    flags.show.print(out, &answer, show::binding_rule)
}

async fn delete(flags: &DeleteFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let client = AclClient::new(&flags.http)?;
    let id = lookup::delete(&client, &RULE, Some(required(flags.id.as_deref(), "-id")?), None).await?;
    Ok(writeln!(out, "Binding rule {id:?} deleted successfully")?)
}

async fn list(flags: &ListFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let query = Query::new(RULE.list_path).maybe("authmethod", flags.method.as_deref());
    let answer = lookup::list(&AclClient::new(&flags.http)?, &RULE, query).await?;
    flags.show.print_list(out, &answer, "", show::binding_rule_in_list)
}

fn write_content(rule: &mut Row, content: &Content) -> anyhow::Result<()> {
    row::set(rule, "Description", content.description.as_deref());
    row::set(rule, "Selector", content.selector.as_deref());
    row::set(rule, "BindType", content.bind_type.as_deref());
    row::set(rule, "BindName", content.bind_name.as_deref());
    let is_templated = rule.get("BindType").is_some_and(|kind| kind == TEMPLATED);
    match content.bind_vars.as_deref() {
        Some(_) if !is_templated => bail!("Cannot specify -bind-vars when -bind-type is not {TEMPLATED}"),
        Some(variable) => {
            let name = variable.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"));
            let (_, name) = name.with_context(|| format!("-bind-vars={variable}: expected name=VALUE"))?;
            rule.insert("BindVars".into(), json!({"Name": name}));
        }
        // The variable of a former templated policy would make the rule invalid.
        None if !is_templated => drop(rule.remove("BindVars")),
        None => {}
    }
    Ok(())
}
