//! `lictor operator raft`: lists the Raft servers, transfers the leadership and removes servers.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_terminal::table::aligned;
use serde::Deserialize;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum RaftCommand {
    /// List the servers
    ListPeers(ListFlags),
    /// Transfer the leadership to another server
    TransferLeader(TransferFlags),
    /// Remove a permanently failed server
    RemovePeer(RemoveFlags),
}

/// Flags of `operator raft list-peers`.
#[derive(Args, Debug)]
pub struct ListFlags {
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `operator raft transfer-leader`.
#[derive(Args, Debug)]
pub struct TransferFlags {
    /// ID of the new leader [default: the most up-to-date server]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

/// Flags of `operator raft remove-peer`.
#[derive(Args, Debug)]
pub struct RemoveFlags {
    /// ID of the server
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Address of the server, IP:PORT
    #[arg(long, value_name = "ADDRESS")]
    address: Option<String>,
    #[command(flatten)]
    http: HttpFlags,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Configuration {
    servers: Vec<Server>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    address: String,
    leader: bool,
    protocol_version: String,
    voter: bool,
    last_index: u64,
}

pub async fn run(command: RaftCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        RaftCommand::ListPeers(flags) => list(&flags, out).await,
        RaftCommand::TransferLeader(flags) => transfer(&flags, out).await,
        RaftCommand::RemovePeer(flags) => remove(&flags, out).await,
    }
}

async fn list(flags: &ListFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = Query::new("/v1/operator/raft/configuration").read(&flags.http);
    let answer = target::agent(&flags.http)?.get::<Configuration>(query.as_str()).await;
    let servers = answer.context("Error getting peers: Failed to retrieve raft configuration")?.servers;

    let newest = servers.iter().find(|server| server.leader).map(|leader| leader.last_index);
    let rows = servers.into_iter().map(|server| {
        let state = if server.leader { "leader" } else { "follower" };
        let behind = newest.filter(|_| !server.leader).map(|newest| newest.saturating_sub(server.last_index));
        let behind = behind.map_or("-".into(), |count| format!("{count} commit{}", if count == 1 { "" } else { "s" }));
        let voter = server.voter.to_string();
        let index = server.last_index.to_string();
        vec![server.node, server.id, server.address, state.into(), voter, server.protocol_version, index, behind]
    });
    let header = ["Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By"];
    write!(out, "{}", aligned(&header, rows))?;
    Ok(ExitCode::SUCCESS)
}

async fn transfer(flags: &TransferFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = Query::new("/v1/operator/raft/transfer-leader").maybe("id", flags.id.as_deref());
    let query = query.in_datacenter(&flags.http);
    target::agent(&flags.http)?.post(query.as_str()).await.context("Error transfering leadership")?;
    writeln!(out, "Success")?;
    Ok(ExitCode::SUCCESS)
}

async fn remove(flags: &RemoveFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let (parameter, name) = match (&flags.id, &flags.address) {
        (Some(id), None) => ("id", id),
        (None, Some(address)) => ("address", address),
        (None, None) => bail!("Error removing peer: an address or id is required for the peer to remove"),
        (Some(_), Some(_)) => bail!("Error removing peer: cannot give both an address and id"),
    };
    let query = Query::new("/v1/operator/raft/peer").pair(parameter, name).in_datacenter(&flags.http);
    target::agent(&flags.http)?.delete(query.as_str()).await.context("Error removing peer")?;
    writeln!(out, "Removed peer with {parameter} {name:?}")?;
    Ok(ExitCode::SUCCESS)
}
