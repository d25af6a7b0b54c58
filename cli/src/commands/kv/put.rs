//! `lictor kv put`: writes one key.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::{
    keys::{from_argument, path},
    target::{self, HttpFlags},
};
use lictor_terminal::{input, warning::warn};

use super::required_key;

const EXAMPLES: &str = "\
Examples:
  A value, the contents of a file, the output of a program:
    lictor kv put web/limit 5
    lictor kv put web/config @config.json
    make-config | lictor kv put web/config -
  Only if the key still has index 42 (0: only if it does not exist):
    lictor kv put -cas -modify-index=42 web/limit 6
  Acquire and release the lock for a session:
    lictor kv put -acquire -session=ID web/leader host-1
    lictor kv put -release -session=ID web/leader";

/// Flags of `kv put`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct PutFlags {
    /// The key
    #[arg(value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// The value; - reads standard input, @FILE a file
    #[arg(value_name = "DATA", default_value = "", hide_default_value = true, allow_hyphen_values = true)]
    data: String,
    /// The given value is in Base64
    #[arg(long)]
    base64: bool,
    /// Write only if the key's index equals -modify-index
    #[arg(long)]
    cas: bool,
    /// The index for -cas; 0: the key must not exist
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    modify_index: u64,
    /// A number that is stored with the key
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    flags: u64,
    /// Acquire the key's lock for the session
    #[arg(long)]
    acquire: bool,
    /// Release the key's lock
    #[arg(long)]
    release: bool,
    /// The session for -acquire and -release
    #[arg(long, value_name = "ID")]
    session: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

impl PutFlags {
    /// Warns about flags without effect. Consul accepts them, so scripts may use them.
    fn warn_of_unused(&self) {
        if self.modify_index != 0 && !self.cas {
            warn("Warning: -modify-index has no effect without -cas");
        }
        if self.session.is_some() && !(self.acquire || self.release) {
            warn("Warning: -session has no effect without -acquire or -release");
        }
    }
}

/// Writes the key.
///
/// # Errors
/// Invalid flags or data, a failed compare-and-set or lock, or a failed request.
pub async fn run(flags: PutFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let key = required_key(&flags.key)?;
    flags.warn_of_unused();
    if (flags.acquire || flags.release) && flags.session.is_none() {
        bail!("Error! Missing -session (required with -acquire and -release)");
    }

    let given = input::bytes(&flags.data)?;
    let value =
        if flags.base64 { input::from_base64(&given).context("Error! Cannot base 64 decode data")? } else { given };

    let mut query = path(from_argument(key));
    if flags.flags != 0 {
        query = query.pair("flags", &flags.flags.to_string());
    }
    let session = flags.session.as_deref().unwrap_or_default();
    let (query, failed, done) = match (flags.cas, flags.acquire, flags.release) {
        (true, false, false) => {
            let query = query.pair("cas", &flags.modify_index.to_string());
            (query, format!("Error! Did not write to {key}: CAS failed"), "Data written to")
        }
        (false, true, false) => {
            (query.pair("acquire", session), format!("Error! Did not acquire lock on {key}"), "Lock acquired on")
        }
        (false, false, true) => {
            (query.pair("release", session), format!("Error! Did not release lock on {key}"), "Lock released on")
        }
        (false, false, false) => (query, format!("Error! Did not write to {key}"), "Data written to"),
        _ => bail!("Error! -cas, -acquire and -release exclude each other"),
    };

    let agent = target::agent(&flags.http)?;
    let query = query.in_datacenter(&flags.http);
    let answer =
        agent.put(query.as_str(), value).await.with_context(|| format!("Error! Failed writing data to {key}"))?;
    if !agent.decode::<bool>(query.as_str(), &answer)? {
        bail!(failed);
    }
    writeln!(out, "Success! {done}: {key}")?;
    Ok(ExitCode::SUCCESS)
}
