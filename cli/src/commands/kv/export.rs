//! `lictor kv export`: prints all keys below a prefix, as JSON for `import`.

use std::{io, process::ExitCode};

use clap::Args;
use lictor_api_client::{
    permission_advice::explain_empty_list,
    target::{self, HttpFlags},
};

use super::{
    entries,
    export_format::{self, Exported},
};

/// Flags of `kv export`.
#[derive(Args, Debug, Default)]
pub struct ExportFlags {
    /// Prefix of the keys [default: all keys]
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the keys.
pub async fn run(flags: ExportFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let found = entries(&agent, &flags.prefix, true, &flags.http).await?.into_iter();
    let keys: Vec<Exported> =
        found.map(|entry| Exported { value: entry.encoded().into(), flags: entry.flags, key: entry.key }).collect();
    if keys.is_empty() {
        explain_empty_list(&agent);
    }
    write!(out, "{}", export_format::write(&keys)?)?;
    Ok(ExitCode::SUCCESS)
}
