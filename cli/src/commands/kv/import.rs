//! `lictor kv import`: writes keys from the output of `export`.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::{
    keys::path,
    target::{self, HttpFlags},
};
use lictor_terminal::{input, text::field};

use super::export_format;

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
    for entry in entries {
        let key = with_prefix(&flags.prefix, &entry.key);
        let query = path(&key).pair("flags", &entry.flags.to_string()).maybe("ns", entry.namespace.as_deref());
        let written = agent.put(query.in_datacenter(&flags.http).as_str(), entry.value).await;
        written.with_context(|| format!("Error! Failed writing data for key {key}"))?;
        writeln!(out, "Imported: {}", field(&key))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Joins a prefix and a key with one slash. Without a prefix the key stays as it is.
fn with_prefix(prefix: &str, key: &str) -> String {
    match prefix.trim_matches('/') {
        "" => key.into(),
        prefix => format!("{prefix}/{}", key.trim_start_matches('/')),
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
        ] {
            assert_eq!(with_prefix(prefix, key), expected, "{prefix:?} {key:?}");
        }
    }
}
