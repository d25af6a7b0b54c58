//! `lictor kv delete`: deletes one key, or all keys below a prefix.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::{
    client::Agent,
    history::{changes, key_path},
    keys::{from_argument, path},
    own_endpoints::explain,
    target::{self, HttpFlags},
    transaction,
};
use lictor_base::path_names::fits_in_path;
use lictor_terminal::warning::warn;
use serde_json::json;

use super::{recursion_hint, required_key, required_prefix};

const EXAMPLES: &str = "\
Examples:
  One key:
    lictor kv delete web/limit
  All keys with a prefix:
    lictor kv delete -recurse web/
  Only if the key still has index 42:
    lictor kv delete -cas -modify-index=42 web/limit
  A secret, with all its former values:
    lictor kv delete -purge web/password";

/// Flags of `kv delete`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct DeleteFlags {
    /// The key; with -recurse, a prefix
    #[arg(value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// Delete only if the key's index equals -modify-index
    #[arg(long)]
    cas: bool,
    /// The index for -cas
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    modify_index: u64,
    /// Delete all keys that start with KEY
    #[arg(long)]
    recurse: bool,
    /// Also remove the former values from the history; this cannot be undone
    #[arg(long, conflicts_with = "cas")]
    purge: bool,
    /// With -recurse, accept an empty prefix or /, which select all keys
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    http: HttpFlags,
}

/// Deletes the keys. A missing key is not an error.
///
/// # Errors
/// Invalid flags, a failed compare-and-set, or a failed request.
pub async fn run(flags: DeleteFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    if flags.recurse && flags.cas {
        bail!("Cannot specify both -cas and -recurse!");
    }
    match (flags.cas, flags.modify_index) {
        (true, 0) => bail!("Must specify a -modify-index greater than 0 with -cas."),
        (false, 1..) => bail!("Cannot specify -modify-index without -cas!"),
        _ => {}
    }

    let key = if flags.recurse { required_prefix(&flags.key, flags.force)? } else { required_key(&flags.key)? };
    if flags.purge {
        return purge(&flags, key, out).await;
    }

    let agent = target::agent(&flags.http)?;
    delete(&agent, &flags, from_argument(key)).await.with_context(|| format!("Error! Did not delete key {key}"))?;

    let what = if flags.recurse { "Deleted keys with prefix" } else { "Deleted key" };
    writeln!(out, "Success! {what}: {key}")?;
    Ok(ExitCode::SUCCESS)
}

async fn delete(agent: &Agent, flags: &DeleteFlags, key: &str) -> anyhow::Result<()> {
    let (verb, query) = if flags.recurse {
        ("delete-tree", path(key).pair("recurse", ""))
    } else if flags.cas {
        ("delete-cas", path(key).pair("cas", &flags.modify_index.to_string()))
    } else {
        ("delete", path(key))
    };
    if !fits_in_path(key) {
        let operation = json!({"Verb": verb, "Key": key, "Index": flags.modify_index});
        return transaction::on_keys(agent, &transaction::path().in_datacenter(&flags.http), operation).await.map(drop);
    }

    let query = query.in_datacenter(&flags.http);
    let answer = agent.delete(query.as_str()).await?;
    if !agent.decode::<bool>(query.as_str(), &answer)? {
        bail!("CAS failed");
    }
    Ok(())
}

async fn purge(flags: &DeleteFlags, key: &str, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let query = key_path("keys", key, flags.recurse).in_datacenter(&flags.http);

    // A mistyped name must not pass for a removed secret. Without the permission to look, the purge goes ahead in silence.
    let present = path(from_argument(key));
    let present = if flags.recurse { present.pair("keys", "").pair("separator", "/") } else { present };
    let is_absent = agent.find(present.in_datacenter(&flags.http).as_str()).await.is_ok_and(|answer| !answer.found);
    let is_unknown = is_absent && changes(&agent, &query, 1).await.is_ok_and(|page| page.entries.is_empty());

    agent.delete(query.as_str()).await.map_err(explain).with_context(|| format!("Error! Did not purge key {key}"))?;
    if is_unknown {
        warn(&format!("{key:?} had neither a value nor a history{}", recursion_hint(key, flags.recurse)));
    }
    let what = if flags.recurse { "Purged keys with prefix" } else { "Purged key" };
    writeln!(out, "Success! {what}: {key}")?;
    Ok(ExitCode::SUCCESS)
}
