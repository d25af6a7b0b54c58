//! `lictor operator`: the servers, their leader and their management. Messages are Consul's.

mod autopilot;
mod cluster_id;
mod raft;
mod rotate_secret;
mod upgrade;
mod usage;

use std::{io, process::ExitCode};

use clap::Subcommand;

/// What to look after.
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Autopilot: configuration, and the state of the servers
    #[command(subcommand)]
    Autopilot(autopilot::AutopilotCommand),
    /// Print the ID of the cluster
    ClusterId(cluster_id::ClusterIdFlags),
    /// The Raft servers
    #[command(subcommand)]
    Raft(raft::RaftCommand),
    /// Replace the secret that the servers share, and the CA of the sidecars' certificates
    ///
    /// Do this when a server's disk, or a copy of it, has left your control. The cluster keeps working, and sidecars renew
    /// their certificates. Requires acl:write.
    RotateSecret(rotate_secret::RotateFlags),
    /// The progress of an upgrade, and its end
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
    /// The number of registered objects
    #[command(subcommand)]
    Usage(usage::UsageCommand),
}

pub async fn run(command: OperatorCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        OperatorCommand::Autopilot(command) => autopilot::run(command, out).await,
        OperatorCommand::ClusterId(flags) => cluster_id::run(&flags, out).await,
        OperatorCommand::Raft(command) => raft::run(command, out).await,
        OperatorCommand::RotateSecret(flags) => rotate_secret::run(&flags, out).await,
        OperatorCommand::Upgrade(command) => upgrade::run(command, out).await,
        OperatorCommand::Usage(command) => usage::run(command, out).await,
    }
}
