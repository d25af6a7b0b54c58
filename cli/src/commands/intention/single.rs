//! `lictor intention get` and `delete`, which select one intention by its names or its ID.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::{Args, builder::NonEmptyStringValueParser};
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::time::parse_moment;
use lictor_terminal::table;
use time::UtcDateTime;

use super::row::{Intention, by_id, by_names};
use crate::commands::mesh;

pub const GET_EXAMPLES: &str = "\
Example:
  lictor intention get web db";

pub const DELETE_EXAMPLES: &str = "\
A less exact intention then decides, or the default policy.

Example:
  lictor intention delete web db";

/// Flags of `intention get` and `intention delete`.
#[derive(Args, Debug)]
pub struct SingleFlags {
    /// The service that calls; without a destination, the ID of the intention
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    source: String,
    /// The service that is called
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    destination: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

impl SingleFlags {
    fn query(&self) -> Query {
        match &self.destination {
            Some(destination) => by_names(&self.source, destination),
            None => by_id(&self.source),
        }
    }
}

pub async fn get(flags: &SingleFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let found = Intention::find(&agent, &flags.query().read(&flags.http)).await;
    let source = &flags.source;
    match (found.context("Error reading the intention")?, &flags.destination) {
        (Some(intention), _) => write!(out, "{}", details(intention))?,
        (None, Some(destination)) => {
            bail!("Intention not found with source {source:?} and destination {destination:?}")
        }
        (None, None) => bail!("Intention not found with ID {source:?}"),
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn delete(flags: &SingleFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let query = flags.query().in_datacenter(&flags.http);
    agent.delete(query.as_str()).await.map_err(mesh::explain).context("Error deleting the intention")?;
    writeln!(out, "Intention deleted.")?;
    Ok(ExitCode::SUCCESS)
}

fn details(intention: Intention) -> String {
    let fields = [
        ("Source", intention.source_name),
        ("Destination", intention.destination_name),
        ("Action", intention.action),
        ("ID", intention.id),
        ("Description", intention.description),
    ];
    let filled = fields.into_iter().filter(|(_, value)| !value.is_empty());

    let mut rows: Vec<Vec<String>> = filled.map(|(label, value)| vec![format!("{label}:"), value]).collect();
    rows.extend(intention.meta.into_iter().map(|(key, value)| vec![format!("Meta[{key}]:"), value]));
    rows.extend(rfc_850(&intention.created_at).map(|moment| vec!["Created At:".into(), moment]));
    table::lines(&rows, "  ")
}

/// Converts a time of RFC 3339 to the format that Consul prints here. `None` for an unset time.
fn rfc_850(moment: &str) -> Option<String> {
    let utc = UtcDateTime::from_unix_timestamp(parse_moment(moment)?.seconds()).ok()?;
    let date = format!("{}, {:02}-{:.3}-{:02}", utc.weekday(), utc.day(), utc.month().to_string(), utc.year() % 100);
    let (hour, minute, second) = utc.as_hms();
    Some(format!("{date} {hour:02}:{minute:02}:{second:02} UTC"))
}
