//! `lictor init`: writes the configuration, certificates and secrets of a protected cluster. It sends no requests.
//!
//! `servers` reads the addresses, and `existing` the files of an earlier run. `contents` creates the files of a datacenter in memory, and
//! `added_server` those of a further server. `output` writes all of them or none.

mod added_server;
mod authority;
mod contents;
mod existing;
mod output;
mod servers;
#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context;
use clap::Args;
use lictor_base::text::{powershell_word, shell_word};
use lictor_sys::user::USES_POWERSHELL;
use lictor_terminal::warning::warn;

use self::{
    authority::CA_KEY_FILE,
    contents::{ADMIN_FILE, ADMIN_SCRIPT, Datacenter},
    existing::ExistingDatacenter,
    servers::Address,
};

const EXAMPLES: &str = "\
The servers get TLS, a gossip key, access control that denies by default, and hourly backups. No file is overwritten.

Examples:
  Three servers:
    lictor init -servers=10.0.0.1,10.0.0.2,10.0.0.3 -out=cluster
  To try it on one machine:
    lictor init -servers=127.0.0.2,127.0.0.3,127.0.0.4 -out=cluster
  With the service mesh:
    lictor init -servers=10.0.0.1,10.0.0.2,10.0.0.3 -mesh -out=cluster
  A further server:
    lictor init -add-server=10.0.0.4 -out=cluster
  A second datacenter:
    lictor init -datacenter=dc2 -servers=10.2.0.1,10.2.0.2,10.2.0.3 -primary=cluster -out=cluster-dc2";

/// Flags of `init`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct InitFlags {
    /// IP addresses or host names of the servers, separated by commas; usually three or five
    #[arg(long, value_name = "ADDRESS,...", required_unless_present = "add_server")]
    servers: Option<String>,
    /// Directory for the files
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Name of the datacenter
    #[arg(long, value_name = "NAME", default_value = "dc1")]
    datacenter: String,
    /// Directory of the first datacenter; the new one joins it and replicates its tokens
    #[arg(long, value_name = "DIR")]
    primary: Option<PathBuf>,
    /// Turn the service mesh on; servers and datacenters that are added later get it too
    #[arg(long)]
    mesh: bool,
    /// Add a folder for the server at this address to the existing directory of -out
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["servers", "datacenter", "primary", "mesh"])]
    add_server: Option<String>,
}

/// Writes the files, and prints the next steps.
///
/// # Errors
/// A flag is invalid, or a file exists or cannot be written.
pub fn run(flags: &InitFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match &flags.add_server {
        Some(server) => add_server(&servers::address(server).context("-add-server")?, &flags.out, out)?,
        None => create_datacenter(flags, out)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn create_datacenter(flags: &InitFlags, out: &mut impl io::Write) -> anyhow::Result<()> {
    let servers = servers::parse(flags.servers.as_deref().unwrap_or_default())?;
    let datacenter = flags.datacenter.to_lowercase();
    // It is one label of the names in certificates.
    let is_label = datacenter.len() <= 63 && datacenter.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    anyhow::ensure!(
        is_label && !datacenter.is_empty(),
        "-datacenter: invalid name {datacenter:?} (use up to 63 letters, digits, dashes and underscores)"
    );

    let contents = match &flags.primary {
        Some(primary) => {
            let primary = ExistingDatacenter::load(primary).context("-primary")?;
            Datacenter::secondary(&datacenter, &servers, &primary, flags.mesh)?
        }
        None => Datacenter::primary(&datacenter, &servers, flags.mesh)?,
    };
    let directory = std::path::absolute(&flags.out).context("-out")?;
    output::write(&flags.out, &contents.files(&directory)?)?;

    match servers.len() {
        1 | 2 => warn("This cluster stops if one server fails: use three servers in production"),
        count if count % 2 == 0 => warn(&format!("{count} servers tolerate no more failures than {}", count - 1)),
        _ => {}
    }

    writeln!(out, "Wrote the files of a protected cluster to {}\n", flags.out.display())?;
    writeln!(out, "1. Copy each folder to its server, and start the agent there:")?;
    for server in &servers {
        writeln!(out, "     {}", start_command(&flags.out, server))?;
    }
    writeln!(out, "2. Give this shell full access:\n     {}", access_command(&flags.out))?;
    writeln!(out, "3. Add further hosts:\n     lictor invite\n")?;
    writeln!(
        out,
        "All of these files are secret. No server needs {ADMIN_FILE} or {CA_KEY_FILE}: keep them in a safe place."
    )?;
    Ok(())
}

fn add_server(server: &Address, directory: &Path, out: &mut impl io::Write) -> anyhow::Result<()> {
    let existing = ExistingDatacenter::load(directory).context("-out")?;
    let entries = added_server::files(&existing, server)?;
    output::write(directory, &entries)?;

    let folder = directory.join(server.to_string());
    writeln!(out, "Wrote the files of server-{} to {}\n", existing.next_number(), folder.display())?;
    writeln!(out, "1. Copy this secret folder to the server, and start the agent there:")?;
    writeln!(out, "     {}", start_command(directory, server))?;
    writeln!(out, "2. Check that it becomes a voter:\n     lictor operator raft list-peers")?;
    if entries.len() > 1 {
        let file = added_server::join_file(server);
        writeln!(out, "3. Copy the new file {file} from the other folders to their servers. They need no restart.")?;
        writeln!(out, "   Without it, servers that lose their disks may form a second cluster.")?;
    }
    for file in added_server::omitted_files(&existing, server, &folder)? {
        warn(&format!(
            "Warning: {} was not copied. If the new server needs it, copy it to {}",
            file.display(),
            folder.display()
        ));
    }
    Ok(())
}

fn access_command(directory: &Path) -> String {
    if USES_POWERSHELL {
        // By default, it refuses to run a file.
        format!("Get-Content -Raw {} | Invoke-Expression", shell_path(directory, ADMIN_SCRIPT))
    } else {
        format!(". {}", shell_path(directory, ADMIN_FILE))
    }
}

fn start_command(directory: &Path, server: &Address) -> String {
    let data =
        if server.is_loopback() { shell_path(directory, &format!("data-{server}")) } else { "/var/lib/lictor".into() };
    format!("lictor agent -config-dir={} -data-dir={data}", shell_path(directory, &server.to_string()))
}

/// A path for a command line. A shell searches `PATH` for a file without a slash, and an argument must not look like a flag.
fn shell_path(directory: &Path, name: &str) -> String {
    let word = if USES_POWERSHELL { powershell_word } else { shell_word };
    word(&Path::new(".").join(directory).join(name).to_string_lossy())
}
