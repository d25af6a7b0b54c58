//! `lictor intention create`: writes intentions from arguments or files.
//!
//! It uses the endpoint with IDs, because only that one refuses to overwrite an intention.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::{Context, bail, ensure};
use clap::{Args, builder::NonEmptyStringValueParser};
use hyper::Method;
use lictor_api_client::{
    client::Agent,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::hcl;
use lictor_terminal::{text, warning::warn_line};
use serde_json::{Map, Value, json};

use super::row::{Intention, by_id, by_names};
use crate::{
    arguments::pair,
    commands::{
        documents,
        mesh::{self, INTENTIONS},
    },
};

const EXAMPLES: &str = "\
'*' stands for all services. Of the intentions that match a call, the most exact one decides.

Examples:
  Let web call db:
    lictor intention create web db
  Deny all calls that no other intention allows:
    lictor intention create -deny '*' '*'
  Change an intention:
    lictor intention create -replace -deny web db
  From files with SourceName, DestinationName and Action in JSON:
    lictor intention create -file one.json two.json";

/// Flags of `intention create`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct CreateFlags {
    /// The service that calls and the one that is called; with -file, the files
    #[arg(value_name = "NAME", required = true, value_parser = NonEmptyStringValueParser::new())]
    arguments: Vec<String>,
    /// Allow the calls; this is the default
    #[arg(long)]
    allow: bool,
    /// Deny the calls
    #[arg(long)]
    deny: bool,
    /// Read the intentions from JSON files
    #[arg(long)]
    file: bool,
    /// Replace an intention with the same source and destination
    #[arg(long)]
    replace: bool,
    /// Metadata of the intention; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    #[command(flatten)]
    http: HttpFlags,
}

type Body = Map<String, Value>;

pub async fn run(flags: &CreateFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    ensure!(!(flags.allow && flags.deny), "-allow and -deny exclude each other: give one of them");
    let bodies = if flags.file { from_files(flags)? } else { vec![from_arguments(flags)?] };

    let agent = target::agent(&flags.http)?;
    let mut report = String::new();
    let written = write_all(&agent, &bodies, flags, &mut report).await;
    // A closed output must neither end the writes early, nor hide their error.
    let _ = write!(out, "{report}");
    written.map(|()| ExitCode::SUCCESS)
}

async fn write_all(agent: &Agent, bodies: &[Body], flags: &CreateFlags, report: &mut String) -> anyhow::Result<()> {
    for body in bodies {
        let intention = Intention {
            source_name: documents::text(body, "SourceName").into(),
            destination_name: documents::text(body, "DestinationName").into(),
            action: documents::text(body, "Action").into(),
            ..Intention::default()
        };
        let name = intention.to_string();

        if flags.replace {
            let replaced = replace(agent, &intention, body, &flags.http).await;
            if replaced.with_context(|| format!("Error replacing intention {name:?}"))? {
                // Consul prints nothing on standard output.
                warn_line(&format!("Replaced: {name}"));
                continue;
            }
        }

        let query = Query::new(INTENTIONS).in_datacenter(&flags.http);
        let created = agent.send(Method::POST, query.as_str(), serde_json::to_vec(body)?).await;
        created.map_err(mesh::explain).with_context(|| format!("Error creating intention {name:?}"))?;
        report.push_str(&format!("Created: {}\n", text::field(&name)));
    }
    Ok(())
}

/// Returns whether an intention with the same names has existed.
async fn replace(agent: &Agent, new: &Intention, body: &Body, http: &HttpFlags) -> anyhow::Result<bool> {
    let exact = by_names(&new.source_name, &new.destination_name).in_datacenter(http);
    let Some(old) = Intention::find(agent, &exact).await? else { return Ok(false) };

    let query = if old.id.is_empty() { exact } else { by_id(&old.id).in_datacenter(http) };
    agent.put(query.as_str(), serde_json::to_vec(body)?).await?;
    Ok(true)
}

fn from_files(flags: &CreateFlags) -> anyhow::Result<Vec<Body>> {
    let read = |path: &String| -> anyhow::Result<Body> {
        let body = documents::read(path, hcl::parse_json)?;
        // The file decides, so `-deny` must not create an intention that allows.
        ensure!(
            !flags.deny || documents::text(&body, "Action") == "deny",
            "{path}: its Action is not \"deny\" (change the file, or omit -deny)"
        );
        Ok(body)
    };
    flags.arguments.iter().map(read).collect()
}

fn from_arguments(flags: &CreateFlags) -> anyhow::Result<Body> {
    let [source, destination] = flags.arguments.as_slice() else {
        bail!("Give a source and a destination, and put * in quotes (example: lictor intention create '*' db)");
    };

    let mut body = Body::new();
    body.insert("SourceName".into(), without_tenancy(source)?.into());
    body.insert("DestinationName".into(), without_tenancy(destination)?.into());
    body.insert("SourceType".into(), "consul".into());
    body.insert("Action".into(), if flags.deny { "deny" } else { "allow" }.into());
    if !flags.meta.is_empty() {
        body.insert("Meta".into(), json!(BTreeMap::from_iter(flags.meta.iter().cloned())));
    }
    Ok(body)
}

/// The service of `[[PARTITION/]NAMESPACE/]SERVICE`.
fn without_tenancy(target: &str) -> anyhow::Result<&str> {
    match target.split('/').collect::<Vec<_>>()[..] {
        [service] | ["default", service] | ["default", "default", service] => Ok(service),
        _ => bail!("{target:?} names a namespace, which Lictor does not have: give only the name of the service"),
    }
}
