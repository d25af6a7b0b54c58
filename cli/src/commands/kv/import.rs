//! `lictor kv import`: writes keys from the output of `export`.

use std::{collections::HashSet, io, process::ExitCode};

use anyhow::{Context, bail};
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use lictor_api_client::{
    client::Agent,
    keys::{from_argument, path},
    query::Query,
    target::{self, HttpFlags},
    transaction,
};
use lictor_base::path_names::fits_in_path;
use lictor_terminal::{input, text::field, warning::warn};
use serde_json::json;

use super::export_format::{self, Imported};

const EXAMPLES: &str = "\
Examples:
  Copy keys to another datacenter, with another prefix:
    lictor kv export web/ > web.json
    lictor kv import -datacenter=dc2 -prefix=copies @web.json";

/// Flags of `kv import`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct ImportFlags {
    /// The JSON data; - reads standard input, @FILE a file
    #[arg(value_name = "DATA", default_value = "", hide_default_value = true, allow_hyphen_values = true)]
    data: String,
    /// Prefix for the keys: with copies or copies/, web/limit becomes copies/web/limit
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    http: HttpFlags,
}

/// Writes the keys and prints a line for each.
///
/// # Errors
/// The data is missing or invalid, in which case nothing is written; or a request fails.
pub async fn run(flags: ImportFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    if flags.data.is_empty() {
        bail!("Error! Missing DATA argument");
    }
    let entries = export_format::read(input::bytes(&flags.data)?)?;
    let agent = target::agent(&flags.http)?;
    let names: HashSet<String> = entries.iter().map(|entry| entry.key.clone()).collect();
    for entry in entries {
        let name = name_of(&entry.key, &names);
        let key = with_prefix(&flags.prefix, name);
        let has_lost_slash = key == name && name != entry.key;
        let shown = if has_lost_slash { entry.key.clone() } else { key.clone() };

        let written = write(&agent, &flags.http, &key, entry).await;
        written.with_context(|| format!("Error! Failed writing data for key {shown}"))?;
        writeln!(out, "Imported: {}", field(&shown))?;
        if has_lost_slash {
            warn(&format!("Warning: {shown:?} was stored as {key:?}"));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn write(agent: &Agent, http: &HttpFlags, key: &str, entry: Imported) -> anyhow::Result<()> {
    let with_parameters = |query: Query| query.maybe("ns", entry.namespace.as_deref()).in_datacenter(http);
    if fits_in_path(key) {
        let query = with_parameters(path(key).pair("flags", &entry.flags.to_string()));
        agent.put(query.as_str(), entry.value).await?;
    } else {
        let value = BASE64_STANDARD.encode(&entry.value);
        let operation = json!({"Verb": "set", "Key": key, "Value": value, "Flags": entry.flags});
        transaction::on_keys(agent, &with_parameters(transaction::path()), operation).await?;
    }
    Ok(())
}

/// Files written by hand have `/a` for `a`, as on the command line. Only an export has both, or a name that is odd anyway.
fn name_of<'a>(key: &'a str, names: &HashSet<String>) -> &'a str {
    let short = from_argument(key);
    if short.is_empty() || names.contains(short) || !fits_in_path(short) { key } else { short }
}

/// Joins a prefix and a key with one slash. Without a prefix the key stays as it is.
fn with_prefix(prefix: &str, key: &str) -> String {
    match prefix.trim_matches('/') {
        "" => key.into(),
        prefix => format!("{prefix}/{key}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_joined_with_one_slash() {
        for (prefix, key, expected) in [
            ("copy", "app/x", "copy/app/x"),
            ("copy/", "app/x", "copy/app/x"),
            ("/a/copy/", "/app/", "a/copy/app/"),
            ("", "app//x", "app//x"),
            ("/", "x", "x"),
            ("", "/x", "x"),
            ("", "/twin", "/twin"),
            ("copy", "/twin", "copy//twin"),
        ] {
            let name = name_of(key, &["twin".into()].into());
            assert_eq!(with_prefix(prefix, name), expected, "{prefix:?} {key:?}");
        }
    }
}
