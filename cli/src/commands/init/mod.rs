//! `lictor init`: writes the configuration, certificates and secrets of a new, protected cluster. It sends no requests.
//!
//! `servers` reads the addresses, `contents` creates the files in memory, and `output` writes all of them or none.

mod contents;
mod output;
mod servers;

use std::{io, path::PathBuf, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_base::text::shell_word;
use lictor_terminal::warning::warn;

use self::contents::{ADMIN_FILE, CA_KEY_FILE};

const EXAMPLES: &str = "\
The servers get TLS, a gossip key, access control that denies by default, and hourly backups. No file is overwritten.

Examples:
  Three servers:
    lictor init -servers=10.0.0.1,10.0.0.2,10.0.0.3 -out=cluster
  To try it on one machine:
    lictor init -servers=127.0.0.2,127.0.0.3,127.0.0.4 -out=cluster";

/// Flags of `init`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct InitFlags {
    /// IP addresses or host names of the servers, separated by commas; usually three or five
    #[arg(long, value_name = "ADDRESS,...")]
    servers: String,
    /// Directory for the files
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Name of the datacenter
    #[arg(long, value_name = "NAME", default_value = "dc1")]
    datacenter: String,
}

/// Writes the files, and prints the next steps.
///
/// # Errors
/// A flag is invalid, or a file exists or cannot be written.
pub fn run(flags: &InitFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let (servers, datacenter) = (servers::parse(&flags.servers)?, flags.datacenter.to_lowercase());
    // It is one label of the names in certificates.
    let is_label = datacenter.len() <= 63 && datacenter.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    anyhow::ensure!(
        is_label && !datacenter.is_empty(),
        "-datacenter: invalid name {datacenter:?} (use up to 63 letters, digits, dashes and underscores)"
    );
    let directory = std::path::absolute(&flags.out).context("-out")?;
    output::write(&flags.out, &contents::create(&servers, &datacenter, &directory)?)?;
    match servers.len() {
        1 | 2 => warn("This cluster stops if one server fails: use three servers in production"),
        count if count % 2 == 0 => warn(&format!("{count} servers tolerate no more failures than {}", count - 1)),
        _ => {}
    }
    // A shell searches `PATH` for a file without a slash, and an argument must not look like a flag.
    let shown = |name: &str| shell_word(&PathBuf::from(".").join(&flags.out).join(name).to_string_lossy());
    writeln!(out, "Wrote the files of a protected cluster to {}\n", flags.out.display())?;
    writeln!(out, "1. Copy each folder to its server, and start the agent there:")?;
    for server in &servers {
        let own_data = if server.is_loopback() { shown(&format!("data-{server}")) } else { "/var/lib/lictor".into() };
        writeln!(out, "     lictor agent -config-dir={} -data-dir={own_data}", shown(&server.to_string()))?;
    }
    writeln!(out, "2. Give this shell full access:\n     . {}", shown(ADMIN_FILE))?;
    writeln!(out, "3. Add further hosts:\n     lictor invite\n")?;
    writeln!(
        out,
        "All of these files are secret. No server needs {ADMIN_FILE} or {CA_KEY_FILE}: keep them in a safe place."
    )?;
    Ok(ExitCode::SUCCESS)
}
