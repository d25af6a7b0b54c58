//! The actions that a step can have, and their conditions. `actions/` performs them.

use clap::ValueEnum;

use super::{Feature, Schedule};
use crate::clients::Kind;

/// Faults last until `heal` or `calm`. An operation on the servers first ends the faults of servers and of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Action {
    /// End all faults
    Heal,
    /// End all faults, pause the clients, and consult the oracles
    Calm,

    /// SIGKILL, also to an agent that lags, is frozen or is cut off
    Kill,
    /// Start the target if it was killed. Seeds use it for a power loss, after which only some agents return
    PowerOn,
    /// SIGKILL and start, also with a full disk or a narrow link
    Reboot,
    /// SIGTERM to a sidecar, which stays off while a deployment may write its node (needs init-files)
    ShutDown,
    /// SIGSTOP
    Freeze,
    /// Hold the target's servers to a tenth of a core during the pause
    SlowServer,
    /// Restart the target's servers with disks that take up to a second for a write (debug builds only)
    SlowDisk,
    /// Let the syncs of a running server hang
    HangDisk,
    /// Restart a server, which then aborts at a critical point of its storage (debug builds only)
    CrashPoint,
    /// Leave no free space in the data directory
    FillDisk,
    /// Damage the hosts file or a zone
    DamageFile,
    /// Set the clock minutes or days forward or back (needs fake-clocks)
    JumpClock,

    /// Drop all packets of the target
    Isolate,
    /// Drop the packets between the target and the servers
    CutFromServers,
    /// Drop the packets between the target and the leader, or another server
    CutPair,
    /// The same in one direction only
    CutOneWay,
    /// Separate the target and every second other agent from the rest
    Split,
    /// Reset and refuse the connections between the target and the servers
    Reset,
    /// Refuse connections to a server's RPC port
    ClosePort,
    /// Drop half of the packets that the target sends, in bursts, during the pause
    LosePackets,
    /// Limit the target's RPC in one direction to 1 Mbit/s, and change more than that in the catalog during the pause
    NarrowLink,
    /// Limit the RPC to a follower to 1 Mbit/s, leave a snapshot unread, and overwrite more than a disk holds (needs small-disks)
    Outrun,
    /// Drop the packets between this datacenter and the others (needs a second datacenter)
    CutDatacenter,

    /// Copy the servers' data directories, for older-disk and older-disks
    Image,
    /// Restart one server with its copy
    OlderDisk,
    /// Restart all servers with their copies
    OlderDisks,
    /// Restart the target with an empty data directory
    EmptyDisk,
    /// Restart a server with the data directory of another cluster (not with init-files)
    ForeignDisk,
    /// Tell the target to join another cluster that has the same name and keys (not with init-files)
    ForeignJoin,
    /// Run a server with only the gossip key and the Raft ID of the target, during the pause (needs init-files)
    Impostor,
    /// Restart the target at another address
    ChangeAddress,

    /// SIGTERM and start, one target after the other
    Restart,
    /// The same with the program under test (needs previous-release)
    Upgrade,
    /// The same with the previous release, while the manual allows that (needs previous-release)
    RollBack,
    /// Upgrade all servers, and end the hold (needs held-upgrade)
    FinishUpgrade,
    /// SIGUSR2 and start, as `systemctl restart` does: a sidecar does not leave
    RestartInPlace,
    /// Start a second process with the target's settings, which must exit
    SecondStart,
    /// Reload the configuration
    Reload,
    /// Cut the power of all agents for four days. Sidecars start a pause before the servers (needs init-files and libfaketime)
    DaysLater,
    /// Invite a further sidecar (needs init-files)
    AddHost,
    /// Delete a token of a sidecar, wait until `doctor` names it, and invite it again (needs init-files)
    RevokeHost,
    /// Remove a running sidecar, verify that it stays out, and invite it again (needs init-files)
    RemoveHost,
    /// Replace the CA of the servers (needs init-files)
    ReplaceCa,
    /// Add a server
    AddServer,
    /// Let a server leave
    RemoveServer,
    /// Save a snapshot, for restore and rebuild
    Backup,
    /// Restore the snapshot
    Restore,
    /// Lose all servers, and restore the snapshot into new ones
    Rebuild,
    /// Lose all servers but one, and recover it with peers.json
    Recover,
    /// Restore the snapshot of another cluster, which must be refused (not with init-files)
    WrongRestore,
    /// Kill so many servers that the quorum needs the target, whose `leave` must be refused
    LeaveInOutage,
    /// Give a token another policy, or take it back (needs access-control)
    ChangePolicy,
    /// Delete a token, or create it again (needs access-control)
    DeleteToken,
    /// Give an application another token, and delete the former one (needs access-control)
    RotateToken,
    /// Replace the gossip key (needs gossip-key)
    RotateGossipKey,
    /// Replace the servers' secret (needs access-control)
    RotateSecret,
    /// Give the mesh a new root (needs mesh)
    RotateMeshRoot,
    /// The same, and drop the former roots (needs mesh)
    DistrustMeshRoots,
    /// Pass the role of the client hints to the next host
    MoveRole,
    /// Write 10,000 keys, and delete them at once
    DeleteTree,
    /// Overwrite 4 MB of keys twenty times (needs frequent-snapshots)
    Overwrite,
}

impl Action {
    /// Whether the installation has what the action needs.
    pub(super) fn fits(self, schedule: &Schedule) -> bool {
        match self {
            Self::JumpClock => schedule.has(Feature::FakeClocks),
            Self::CutDatacenter => schedule.datacenters.len() > 1,
            Self::ShutDown
            | Self::DaysLater
            | Self::AddHost
            | Self::RevokeHost
            | Self::RemoveHost
            | Self::ReplaceCa
            | Self::Impostor => schedule.has(Feature::InitFiles),
            // `lictor init` gives no two clusters the same keys.
            Self::ForeignDisk | Self::ForeignJoin | Self::WrongRestore => !schedule.has(Feature::InitFiles),
            Self::Upgrade | Self::RollBack => schedule.has(Feature::PreviousRelease),
            Self::FinishUpgrade => schedule.has(Feature::HeldUpgrade),
            Self::ChangePolicy | Self::DeleteToken | Self::RotateSecret | Self::RotateToken => {
                schedule.has(Feature::AccessControl)
            }
            Self::RotateGossipKey => schedule.has(Feature::GossipKey),
            Self::RotateMeshRoot | Self::DistrustMeshRoots => schedule.has(Feature::Mesh),
            Self::Overwrite => schedule.has(Feature::FrequentSnapshots),
            Self::MoveRole => schedule.clients.contains(&Kind::Hints),
            Self::Outrun => schedule.has(Feature::SmallDisks),
            _ => true,
        }
    }

    /// Whether the effect lasts until `heal`, or for the pause.
    pub(super) fn is_fault(self) -> bool {
        use Action::{
            ClosePort, CrashPoint, CutDatacenter, CutFromServers, CutOneWay, CutPair, DamageFile, FillDisk,
            ForeignDisk, Freeze, HangDisk, Isolate, JumpClock, Kill, LeaveInOutage, LosePackets, NarrowLink, Outrun,
            Reset, ShutDown, SlowDisk, SlowServer, Split,
        };
        matches!(
            self,
            Kill | ShutDown
                | LeaveInOutage
                | Freeze
                | SlowServer
                | SlowDisk
                | HangDisk
                | NarrowLink
                | Outrun
                | CrashPoint
                | FillDisk
                | DamageFile
                | JumpClock
                | ForeignDisk
                | Isolate
                | CutFromServers
                | CutPair
                | CutOneWay
                | Split
                | Reset
                | ClosePort
                | LosePackets
                | CutDatacenter
        )
    }

    /// Whether the action could rightly lock out a server of the previous release, or deceive it. The servers are upgraded before it.
    pub fn needs_upgraded_servers(self, schedule: &Schedule) -> bool {
        let needs_token =
            schedule.has(Feature::AccessControl) && !schedule.has(Feature::GossipKey) && !schedule.has(Feature::Tls);
        match self {
            Self::FinishUpgrade | Self::ForeignDisk | Self::Impostor | Self::WrongRestore | Self::LeaveInOutage => true,
            // COMPAT(0.5.0): its leader gives a new cluster level 4 if another server has a hold. Delete this arm.
            Self::Rebuild if schedule.has(Feature::HeldUpgrade) => true,
            // COMPAT(0.5.0): its new servers cannot prove a token. Delete this arm.
            Self::EmptyDisk | Self::Recover | Self::AddServer | Self::Rebuild if needs_token => true,
            // Without a hold, the level rises as soon as no older server is a member.
            Self::EmptyDisk | Self::Recover | Self::AddServer | Self::RemoveServer => {
                !schedule.has(Feature::HeldUpgrade)
            }
            _ => false,
        }
    }
}
