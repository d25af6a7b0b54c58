//! `lictor acl auth-method`: external identity providers for logins. The servers define the supported types.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use lictor_api_client::{query::Query, target::HttpFlags};
use lictor_base::hcl;
use lictor_terminal::input;
use serde_json::Value;

use super::{
    client::AclClient,
    required,
    row::{self, Row},
    show::{self, ShowFlags},
};

const LIST_PATH: &str = "/v1/acl/auth-methods";
const ITEM_PATH: &str = "/v1/acl/auth-method";

const CREATE_EXAMPLES: &str = "\
Examples:
  JWTs of a build system; the configuration has its public keys, or their URL as JWKSURL:
    lictor acl auth-method create -name=builds -type=jwt -max-token-ttl=1h -config=@builds.json
  Service accounts of a Kubernetes cluster:
    lictor acl auth-method create -name=pods -type=kubernetes -kubernetes-host=https://10.0.0.1:6443 -kubernetes-ca-cert=@ca.crt -kubernetes-service-account-jwt=@token";

const UPDATE_EXAMPLES: &str = "\
Examples:
  Replace the configuration:
    lictor acl auth-method update -name=builds -config=@builds.json
  Reset all other fields:
    lictor acl auth-method update -name=builds -no-merge -config=@builds.json";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum AuthMethodCommand {
    /// Create an auth method
    Create(CreateFlags),
    /// Print an auth method
    Read(ReadFlags),
    /// Update an auth method
    Update(UpdateFlags),
    /// Delete an auth method with its binding rules and the tokens of its logins
    Delete(DeleteFlags),
    /// List all auth methods
    List(ListFlags),
}

/// What an auth method is made of, but for its name and type.
#[derive(Args, Debug)]
struct Content {
    /// Display name
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// Description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Lifetime of login tokens
    #[arg(long, value_name = "DURATION")]
    max_token_ttl: Option<String>,
    /// Scope of login tokens: local (this datacenter) or global
    #[arg(long, value_name = "PLACE")]
    token_locality: Option<String>,
    /// The configuration in JSON; - reads standard input, @FILE a file
    #[arg(long, value_name = "JSON", allow_hyphen_values = true)]
    config: Option<String>,
    /// URL of the API server, for the type kubernetes
    #[arg(long, value_name = "URL", conflicts_with = "config")]
    kubernetes_host: Option<String>,
    /// CA certificate of the API server; @FILE reads a file
    #[arg(long, value_name = "PEM", allow_hyphen_values = true, conflicts_with = "config")]
    kubernetes_ca_cert: Option<String>,
    /// Token of a service account that may create TokenReviews; @FILE reads a file
    #[arg(long, value_name = "JWT", conflicts_with = "config")]
    kubernetes_service_account_jwt: Option<String>,
}

/// Flags of `acl auth-method create`.
#[derive(Args, Debug)]
#[command(after_long_help = CREATE_EXAMPLES)]
pub struct CreateFlags {
    /// Name: letters, digits, - and _
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Type: jwt or kubernetes
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    #[command(flatten)]
    content: Content,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl auth-method read`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl auth-method read -name=builds")]
pub struct ReadFlags {
    /// Name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl auth-method update`.
#[derive(Args, Debug)]
#[command(after_long_help = UPDATE_EXAMPLES)]
pub struct UpdateFlags {
    /// Name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    content: Content,
    /// Reset fields that are not given
    #[arg(long)]
    no_merge: bool,
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl auth-method delete`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl auth-method delete -name=builds")]
pub struct DeleteFlags {
    /// Name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `acl auth-method list`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor acl auth-method list")]
pub struct ListFlags {
    #[command(flatten)]
    show: ShowFlags,
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn run(command: AuthMethodCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        AuthMethodCommand::Create(flags) => create(&flags, out).await?,
        AuthMethodCommand::Read(flags) => read(&flags, out).await?,
        AuthMethodCommand::Update(flags) => update(&flags, out).await?,
        AuthMethodCommand::Delete(flags) => delete(&flags, out).await?,
        AuthMethodCommand::List(flags) => list(&flags, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(flags: &CreateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = required_name(flags.name.as_deref())?;
    let kind = required(flags.kind.as_deref(), "-type")?;
    let mut method = Row::from_iter([("Name".into(), name.into()), ("Type".into(), kind.into())]);
    write_content(&mut method, &flags.content)?;
    let client = AclClient::new(&flags.http)?;
    let answer = client.put(Query::new(ITEM_PATH), method).await.context("Failed to create new auth method")?;
    flags.show.print(out, &answer, show::auth_method)
}

async fn read(flags: &ReadFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = required_name(flags.name.as_deref())?;
    let answer = AclClient::new(&flags.http)?.read(Query::of(ITEM_PATH, name)).await;
    let answer = answer.with_context(|| format!("Error reading auth method {name:?}"))?;
    flags.show.print(out, &answer, show::auth_method)
}

async fn update(flags: &UpdateFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = required_name(flags.name.as_deref())?;
    let client = AclClient::new(&flags.http)?;
    let read = client.row(Query::of(ITEM_PATH, name)).await;
    let mut method = read.with_context(|| format!("Error reading auth method {name:?}"))?;
    if flags.no_merge {
        row::retain_fields(&mut method, &["Name", "Type"]);
    }
    row::remove_server_fields(&mut method);
    write_content(&mut method, &flags.content)?;

    let answer = client.put(Query::of(ITEM_PATH, name), method).await;
    let answer = answer.with_context(|| format!("Error updating auth method {name:?}"))?;
    flags.show.print(out, &answer, show::auth_method)
}

async fn delete(flags: &DeleteFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let name = required_name(flags.name.as_deref())?;
    let deleted = AclClient::new(&flags.http)?.delete(Query::of(ITEM_PATH, name)).await;
    deleted.with_context(|| format!("Error deleting auth method {name:?}"))?;
    Ok(writeln!(out, "Auth-method {name:?} deleted successfully")?)
}

async fn list(flags: &ListFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let answer = AclClient::new(&flags.http)?.read(Query::new(LIST_PATH)).await;
    flags.show.print_list(
        out,
        &answer.context("Failed to retrieve the auth method list")?,
        "",
        show::auth_method_in_list,
    )
}

fn required_name(name: Option<&str>) -> anyhow::Result<&str> {
    match name {
        Some(name) if !name.is_empty() => Ok(name),
        _ => bail!("Must specify the -name parameter"),
    }
}

fn write_content(method: &mut Row, content: &Content) -> anyhow::Result<()> {
    input::check_duration("max-token-ttl", content.max_token_ttl.as_deref())?;
    row::set(method, "DisplayName", content.display_name.as_deref());
    row::set(method, "Description", content.description.as_deref());
    row::set(method, "MaxTokenTTL", content.max_token_ttl.as_deref());
    row::set(method, "TokenLocality", content.token_locality.as_deref());
    if let Some(config) = &content.config {
        let text = input::text(config).context("Error loading configuration")?;
        let config = hcl::parse_json(&text).context("Error loading configuration")?;
        method.insert("Config".into(), config.into());
    }
    write_kubernetes_config(method, content)
}

fn write_kubernetes_config(method: &mut Row, content: &Content) -> anyhow::Result<()> {
    for (field, flag, value) in [
        ("Host", "-kubernetes-host", &content.kubernetes_host),
        ("CACert", "-kubernetes-ca-cert", &content.kubernetes_ca_cert),
        ("ServiceAccountJWT", "-kubernetes-service-account-jwt", &content.kubernetes_service_account_jwt),
    ] {
        let Some(value) = value else { continue };
        if method.get("Type").is_none_or(|kind| kind != "kubernetes") {
            bail!("{flag} is only for the type kubernetes: use -config");
        }
        let text = input::text(value).with_context(|| format!("Invalid '{flag}' value"))?;
        method.entry("Config").or_insert(Value::Null)[field] = text.trim().into();
    }
    Ok(())
}
