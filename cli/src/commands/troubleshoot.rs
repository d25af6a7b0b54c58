//! `lictor troubleshoot ports`: shows which TCP ports of a host accept connections.

use std::{io, process::ExitCode, time::Duration};

use clap::{Args, Subcommand};
use futures_util::future::join_all;
use lictor_terminal::table::aligned;
use tokio::{net::TcpStream, time::timeout};

/// The default ports of an agent.
const PORTS: [(u16, &str); 8] = [
    (8300, "servers"),
    (8301, "LAN gossip"),
    (8302, "WAN gossip"),
    (8500, "HTTP"),
    (8501, "HTTPS"),
    (8502, "gRPC"),
    (8503, "gRPC over TLS"),
    (8600, "DNS"),
];
/// Time limit of a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum TroubleshootCommand {
    /// Show which TCP ports of a host accept connections
    Ports(PortsFlags),
}

/// Flags of `troubleshoot ports`.
#[derive(Args, Debug)]
#[command(after_long_help = "Example:\n  lictor troubleshoot ports -host=server-1 -ports=8300,8301")]
pub struct PortsFlags {
    /// Name or IP address of the host
    #[arg(long, value_name = "HOST")]
    host: String,
    /// Ports to try [default: those of an agent]
    #[arg(long, value_name = "PORT,...", value_delimiter = ',')]
    ports: Vec<u16>,
}

/// Prints a line for each port.
pub async fn run(
    TroubleshootCommand::Ports(flags): TroubleshootCommand,
    out: &mut impl io::Write,
) -> anyhow::Result<ExitCode> {
    let ports = if flags.ports.is_empty() { PORTS.map(|(port, _)| port).to_vec() } else { flags.ports };
    let row = async |port: u16| {
        let state = match timeout(CONNECT_TIMEOUT, TcpStream::connect((flags.host.as_str(), port))).await {
            Ok(Ok(_)) => "open".to_owned(),
            Ok(Err(error)) => format!("closed: {error}"),
            Err(_) => format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()),
        };
        let usual = PORTS.iter().find(|(usual, _)| *usual == port).map_or("", |(_, purpose)| purpose);
        vec![port.to_string(), usual.to_owned(), state]
    };
    write!(out, "{}", aligned(&["Port", "Usually", "State"], join_all(ports.into_iter().map(row)).await))?;
    Ok(ExitCode::SUCCESS)
}
