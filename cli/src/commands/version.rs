//! `lictor version`: the version of this program, and of Consul's API that it supports. It sends no requests.
//!
//! Invoked as `consul`, it prints Consul's version first, because scripts parse the first line.

use std::{env, io, path::Path, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_base::consul_version::ConsulVersion;
use lictor_terminal::format::{self, FormatFlags};
use serde_json::json;

/// The variable that selects the version of Consul to print. This command reads no configuration.
const VERSION_VARIABLE: &str = "LICTOR_CONSUL_VERSION";
const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Flags of `version`.
#[derive(Args, Debug)]
#[command(
    after_long_help = "To print the version of agents with consul_version = \"1.10\", set LICTOR_CONSUL_VERSION=1.10."
)]
pub struct VersionFlags {
    #[command(flatten)]
    format: FormatFlags,
}

/// Prints the version.
pub fn run(flags: &VersionFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let called = env::args_os().next().unwrap_or_default();
    let as_consul = Path::new(&called).file_stem().is_some_and(|name| name == "consul");
    let version =
        env::var(VERSION_VARIABLE).ok().filter(|text| !text.is_empty()).map(|text| text.parse::<ConsulVersion>());
    let consul = version.transpose().context(VERSION_VARIABLE)?.unwrap_or_default().number();
    write!(out, "{}", if flags.format.is_json() { json(as_consul, consul)? } else { text(as_consul, consul) })?;
    Ok(ExitCode::SUCCESS)
}

fn text(as_consul: bool, consul: &str) -> String {
    if as_consul {
        format!("Consul v{consul}\nSpoken by Lictor v{OWN_VERSION}\n")
    } else {
        format!("Lictor v{OWN_VERSION}\nSpeaks the interfaces of Consul v{consul}\n")
    }
}

fn json(as_consul: bool, consul: &str) -> Result<String, serde_json::Error> {
    // The protocol versions of Consul's agents, the same as in the list of members.
    format::json(&json!({
        "Version": if as_consul { consul } else { OWN_VERSION },
        "Revision": "",
        "Prerelease": "",
        "RPC": {"Default": 2, "Min": 2, "Max": 3},
        "ApiVersion": consul,
        "LictorVersion": OWN_VERSION,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consul_is_named_first_where_it_is_called() {
        assert!(text(true, "1.21.4").starts_with("Consul v1.21.4\n") && text(false, "1.21.4").starts_with("Lictor v"));
        for (as_consul, expected) in [(true, "1.21.4"), (false, OWN_VERSION)] {
            let document: serde_json::Value = serde_json::from_str(&json(as_consul, "1.21.4").unwrap()).unwrap();
            assert_eq!((&document["Version"], &document["RPC"]["Max"]), (&expected.into(), &3.into()));
        }
    }
}
