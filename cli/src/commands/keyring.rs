//! `lictor keygen` and `lictor keyring`: the keys for gossip encryption.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use hyper::Method;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_gossip::GossipKey;
use lictor_terminal::text::field;
use serde::Deserialize;

const PATH: &str = "/v1/operator/keyring";

const EXAMPLES: &str = "\
Examples:
  Rotate the key of a running cluster:
    NEW=$(lictor keygen)
    lictor keyring -install=$NEW
    lictor keyring -use=$NEW
    lictor keyring -remove=$OLD
  Each step applies to all members, or to none if a member is not ready. Members that are down in the meantime need
  the new key in their configuration before they restart, and so do sidecars without a data directory.";

/// Flags of `keyring`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct KeyringFlags {
    /// List the keys, and the number of members with each
    #[arg(long)]
    list: bool,
    /// List the primary keys, and the number of members with each
    #[arg(long)]
    list_primary: bool,
    /// Install a key on all members
    #[arg(long, value_name = "KEY")]
    install: Option<String>,
    /// Use an installed key for encryption
    #[arg(long = "use", value_name = "KEY")]
    use_key: Option<String>,
    /// Remove a key that is not primary from all members
    #[arg(long, value_name = "KEY")]
    remove: Option<String>,
    /// List only the keys of the queried agent
    #[arg(long)]
    local_only: bool,
    /// Accepted for compatibility: members are queried directly
    #[arg(long, value_name = "N", hide = true)]
    relay_factor: Option<u8>,
    #[command(flatten)]
    http: HttpFlags,
}

/// The keys of one gossip pool.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Pool {
    #[serde(rename = "WAN")]
    wan: bool,
    datacenter: String,
    keys: BTreeMap<String, usize>,
    #[serde(default)]
    primary_keys: BTreeMap<String, usize>,
    num_nodes: usize,
}

/// Prints a new key.
///
/// # Errors
/// The system provides no random bytes.
pub fn generate(out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    writeln!(out, "{}", GossipKey::generate()?.reveal())?;
    Ok(ExitCode::SUCCESS)
}

/// Lists or changes the keys.
///
/// # Errors
/// No action or more than one is given, a key is invalid, or the request fails.
pub async fn run(flags: KeyringFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let changes = [
        flags.install.map(|key| KeyChange {
            method: Method::POST,
            key,
            message: "Installing new gossip encryption key...",
        }),
        flags.use_key.map(|key| KeyChange {
            method: Method::PUT,
            key,
            message: "Changing primary gossip encryption key...",
        }),
        flags.remove.map(|key| KeyChange { method: Method::DELETE, key, message: "Removing gossip encryption key..." }),
    ];
    let changes: Vec<KeyChange> = changes.into_iter().flatten().collect();
    let lists = flags.list || flags.list_primary;
    if changes.len() + usize::from(lists) != 1 {
        bail!("Give one of -list, -list-primary, -install, -use and -remove (see lictor keyring --help)");
    }
    if flags.local_only && !lists {
        bail!("-local-only is valid only with -list and -list-primary");
    }

    let agent = target::agent(&flags.http)?;
    if let Some(KeyChange { method, key, message }) = changes.into_iter().next() {
        writeln!(out, "==> {message}")?;
        let key = GossipKey::parse(&key)?.reveal();
        let body = serde_json::json!({ "Key": key }).to_string();
        agent.send(method, PATH, body).await.context("error")?;
        return Ok(ExitCode::SUCCESS);
    }

    let filter = if flags.list { KeyFilter::Installed } else { KeyFilter::Primary };
    writeln!(
        out,
        "==> Gathering installed {}encryption keys...",
        if filter == KeyFilter::Primary { "primary " } else { "" }
    )?;
    let query = Query::new(PATH).maybe("local-only", flags.local_only.then_some("true"));
    let pools: Vec<Pool> = agent.get(query.as_str()).await.context("error")?;
    write!(out, "{}", listed(&pools, filter))?;
    Ok(ExitCode::SUCCESS)
}

/// A request that installs, uses or removes a key.
struct KeyChange {
    method: Method,
    key: String,
    message: &'static str,
}

/// The keys to list.
#[derive(Clone, Copy, PartialEq)]
enum KeyFilter {
    Installed,
    /// The keys with which members encrypt.
    Primary,
}

fn listed(pools: &[Pool], filter: KeyFilter) -> String {
    let mut text = String::new();
    for pool in pools {
        let name = if pool.wan { "WAN".into() } else { format!("{} (LAN)", field(&pool.datacenter)) };
        text.push_str(&format!("\n{name}:\n"));
        for (key, count) in if filter == KeyFilter::Primary { &pool.primary_keys } else { &pool.keys } {
            text.push_str(&format!("  {key} [{count}/{}]\n", pool.num_nodes));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_listed_by_pool() {
        let pools = r#"[
            {"WAN": true, "Datacenter": "dc1", "Keys": {"a=": 3}, "PrimaryKeys": {"a=": 3}, "NumNodes": 3},
            {"WAN": false, "Datacenter": "dc1", "Keys": {"a=": 5, "b=": 4}, "PrimaryKeys": {"a=": 5}, "NumNodes": 5}
        ]"#;
        let pools: Vec<Pool> = serde_json::from_str(pools).unwrap();
        let installed = "\nWAN:\n  a= [3/3]\n\ndc1 (LAN):\n  a= [5/5]\n  b= [4/5]\n";
        assert_eq!(listed(&pools, KeyFilter::Installed), installed);
        let primary = "\nWAN:\n  a= [3/3]\n\ndc1 (LAN):\n  a= [5/5]\n";
        assert_eq!(listed(&pools, KeyFilter::Primary), primary);
    }

    #[test]
    fn generated_key_is_valid() {
        let mut out = Vec::new();
        assert_eq!(generate(&mut out).unwrap(), ExitCode::SUCCESS);
        let text = String::from_utf8(out).unwrap();
        assert!(GossipKey::parse(&text).is_ok() && text.ends_with('\n'));
    }
}
