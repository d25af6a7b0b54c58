//! `lictor kv import`: writes keys from the output of `export`.

use std::{collections::HashSet, io, process::ExitCode};

use anyhow::{Context, bail};
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use lictor_api_client::{
    client::Agent,
    keys::{from_argument, path},
    target::{self, HttpFlags},
    transaction,
};
use lictor_base::{path_names::fits_in_path, tenancy};
use lictor_terminal::{input, text::field, warning::warn};
use serde_json::json;

use super::export_format::{self, Imported};
use crate::consul_syntax::Selector;

const EXAMPLES: &str = "\
Examples:
  Copy keys to another datacenter, with another prefix:
    lictor kv export web/ > web.json
    lictor kv import -datacenter=dc2 -prefix=copies @web.json";

/// Flags of `kv import`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ImportFlags {
    /// The JSON data; - reads standard input, @FILE a file
    #[arg(value_name = "DATA", default_value = "", hide_default_value = true, allow_hyphen_values = true)]
    data: String,
    /// Prefix for the keys: with copies or copies/, web/limit becomes copies/web/limit
    #[arg(long, value_name = "PREFIX", default_value = "/", hide_default_value = true)]
    prefix: Selector,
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
    if !fits_in_path(flags.prefix.trim_matches('/')) {
        bail!("-prefix={}: remove doubled slashes, and the parts \".\" and \"..\"", &*flags.prefix);
    }
    let entries = export_format::read(input::bytes(&flags.data)?)?;
    for entry in &entries {
        tenancy::require_default("namespace", entry.namespace.as_deref().unwrap_or_default())
            .with_context(|| format!("Error! Nothing was imported, because of the key {}", field(&entry.key)))?;
    }
    let agent = target::agent(&flags.http)?;
    let names: HashSet<String> = entries.iter().map(|entry| entry.key.clone()).collect();
    for entry in entries {
        let key = target_key(&flags.prefix, &entry.key, &names);
        let has_lost_slash = entry.key.strip_prefix('/') == Some(&key);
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
    if fits_in_path(key) {
        let query = path(key).pair("flags", &entry.flags.to_string()).in_datacenter(http);
        agent.put(query.as_str(), entry.value).await?;
    } else {
        let value = BASE64_STANDARD.encode(&entry.value);
        let operation = json!({"Verb": "set", "Key": key, "Value": value, "Flags": entry.flags});
        transaction::on_keys(agent, &transaction::path().in_datacenter(http), operation).await?;
    }
    Ok(())
}

/// Joins a prefix and a key of the file with one slash. `names` has all keys of the file.
fn target_key(prefix: &str, key: &str, names: &HashSet<String>) -> String {
    // Files written by hand have `/a` for `a`, as on the command line. Only an export has both.
    let short = key.trim_start_matches('/');
    let has_twin = names.contains(short);
    match prefix.trim_matches('/') {
        "" if has_twin || short.is_empty() || !fits_in_path(from_argument(key)) => key.into(),
        "" => short.into(),
        prefix if has_twin => format!("{prefix}/{key}"),
        prefix => format!("{prefix}/{short}"),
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
            ("", "//x", "//x"),
            ("copy", "//x", "copy/x"),
            ("", "/twin", "/twin"),
            ("copy", "/twin", "copy//twin"),
        ] {
            assert_eq!(target_key(prefix, key, &["twin".into()].into()), expected, "{prefix:?} {key:?}");
        }
    }
}
