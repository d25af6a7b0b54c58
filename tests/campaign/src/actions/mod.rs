//! Performs the steps of a schedule.
//!
//! An action records in the timeline whatever excuses an agent from working, before it causes that. It never breaks a rule
//! of the manual: where the manual says to wait for healthy servers, it ends their faults and waits.

pub mod applications;
mod authority;
mod data;
mod disks;
mod files;
mod hosts;
mod impostor;
mod mistakes;
mod network;
mod processes;
mod secrets;
pub mod servers;
mod slowness;
mod upgrades;

use std::{fmt, thread};

pub use self::{hosts::register_again, processes::restart_one};
use crate::{
    installation::{Fault, Installation, Node},
    oracles::{Violation, health},
    schedule::{Action, Step},
    timeline::Trouble,
};

/// What became of a step.
#[derive(Debug)]
pub enum Outcome {
    Done,
    Skipped(&'static str),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Skipped(reason) => write!(f, "skipped: {reason}"),
        }
    }
}

type Performed = Result<Outcome, Violation>;

/// Performs a step, and lets its pause pass. For `calm`, this is only the end of the faults.
pub fn perform(installation: &mut Installation, step: Step) -> Performed {
    if step.action.needs_upgraded_servers(&installation.schedule) {
        upgrades::upgrade_servers(installation, step.datacenter)?;
    }
    let Step { action, datacenter, target, pause } = step;
    if installation.resolve(datacenter, target).is_empty() {
        return Ok(Outcome::Skipped("there is no such agent"));
    }
    installation.timeline().actions.push(action);
    let outcome = match action {
        Action::Heal | Action::Calm => heal(installation, |_| true).map(|()| Outcome::Done),
        Action::Kill => processes::kill(installation, step),
        Action::PowerOn => processes::power_on(installation, step),
        Action::Reboot => processes::reboot(installation, step),
        Action::ShutDown => hosts::shut_down(installation, step),
        Action::DaysLater => hosts::days_later(installation, step),
        Action::AddHost => hosts::add(installation, datacenter),
        Action::RemoveHost => hosts::remove(installation, step),
        Action::RevokeHost => hosts::revoke(installation, step),
        Action::ReplaceCa => authority::replace(installation),
        Action::MoveRole => {
            installation.shared.move_role();
            Ok(Outcome::Done)
        }
        Action::Freeze => processes::freeze(installation, step),
        Action::SlowServer => return slowness::throttle(installation, step),
        Action::SlowDisk => slowness::delay_disk(installation, step),
        Action::HangDisk => slowness::hang_disk(installation, step),
        Action::NarrowLink => return slowness::narrow_link(installation, step),
        Action::Outrun => slowness::outrun(installation, datacenter),
        Action::CrashPoint => processes::crash_point(installation, step),
        Action::JumpClock => processes::jump_clock(installation, step),
        Action::Restart | Action::RestartInPlace => processes::restart(installation, step),
        Action::Upgrade => upgrades::upgrade(installation, step),
        Action::RollBack => upgrades::roll_back(installation, step),
        Action::FinishUpgrade => upgrades::finish(installation, datacenter),
        Action::SecondStart => processes::second_start(installation, step),
        Action::Reload => processes::reload(installation, step),
        Action::Isolate => network::isolate(installation, step),
        Action::CutFromServers | Action::Reset => network::cut_from_servers(installation, step),
        Action::CutPair | Action::CutOneWay => network::cut_pair(installation, step),
        Action::Split => network::split(installation, step),
        Action::ClosePort => network::close_port(installation, step),
        Action::CutDatacenter => network::cut_datacenter(installation, step),
        Action::LosePackets => return network::lose_packets(installation, step),
        Action::FillDisk => disks::fill(installation, step),
        Action::DamageFile => files::damage(installation, step),
        Action::Image => disks::image(installation, datacenter),
        Action::OlderDisk => disks::older_disk(installation, step),
        Action::OlderDisks => disks::older_disks(installation, step),
        Action::EmptyDisk => disks::empty_disk(installation, step),
        Action::ForeignDisk => disks::foreign_disk(installation, step),
        Action::ForeignJoin => servers::foreign_join(installation, step),
        Action::Impostor => impostor::run(installation, step),
        Action::ChangeAddress => servers::change_address(installation, step),
        Action::AddServer => servers::add(installation, datacenter),
        Action::RemoveServer => servers::remove(installation, step),
        Action::Recover => servers::recover(installation, step),
        Action::Backup => data::backup(installation, datacenter),
        Action::Restore => data::restore(installation, datacenter),
        Action::Rebuild => data::rebuild(installation, datacenter),
        Action::WrongRestore => mistakes::wrong_restore(installation, step),
        Action::LeaveInOutage => mistakes::leave_in_outage(installation, step),
        Action::DeleteTree => data::delete_tree(installation, datacenter),
        Action::Overwrite => data::overwrite(installation, datacenter),
        Action::ChangePolicy => secrets::change_policy(installation),
        Action::DeleteToken => secrets::delete_token(installation),
        Action::RotateToken => applications::rotate_token(installation, step),
        Action::RotateGossipKey => secrets::rotate_gossip_key(installation),
        Action::RotateMeshRoot | Action::DistrustMeshRoots => secrets::rotate_mesh_root(installation, action),
        Action::RotateSecret => secrets::rotate_secret(installation, datacenter),
    }?;
    if matches!(outcome, Outcome::Done) {
        thread::sleep(pause);
    }
    Ok(outcome)
}

/// Takes the first backup and the first images, so that a restore has something to go back to.
pub fn prepare(installation: &mut Installation) -> Result<(), Violation> {
    for datacenter in installation.datacenters() {
        data::backup(installation, datacenter)?;
        disks::image(installation, datacenter)?;
    }
    Ok(())
}

/// Ends all faults of the network and of files, and those of the selected agents.
fn heal(installation: &mut Installation, selected: impl Fn(usize) -> bool) -> Result<(), Violation> {
    installation.timeline().end(|trouble| matches!(trouble, Trouble::Cut(..) | Trouble::Isolated(_)));
    installation.network.heal();
    installation.nodes.iter().try_for_each(Node::write_local_names)?;
    for at in installation.select(|_| true).into_iter().filter(|&at| selected(at)) {
        processes::set_clock(&installation.nodes[at], "+0")?;
        match installation.nodes[at].fault.take() {
            None | Some(Fault::NarrowLink) => {}
            Some(Fault::HangingDisk) => slowness::resume_disk(installation, at)?,
            Some(Fault::Killed) => installation.start(at)?,
            Some(Fault::Frozen) => processes::thaw(installation, at),
            Some(Fault::CrashPoint | Fault::SlowDisk) => processes::kill_and_start(installation, at)?,
            Some(Fault::FullDisk) => disks::free(installation, at)?,
            Some(Fault::ForeignDisk) => disks::start_empty(installation, at)?,
        }
        installation.timeline().end(|trouble| [Trouble::Impaired(at), Trouble::Lagging(at)].contains(&trouble));
    }
    Ok(())
}

/// Ends the faults of the network and of all servers, and waits until those of the datacenter are healthy. The faults
/// of sidecars stay.
fn settle(installation: &mut Installation, datacenter: usize) -> Result<(), Violation> {
    let servers = installation.select(|node| node.is_server);
    heal(installation, |at| servers.contains(&at))?;
    installation.retry(|installation| health::servers(installation, datacenter))?;
    installation.timeline().confirm_health(&installation.servers(datacenter));
    Ok(())
}

/// Ends all faults, and waits until all agents see each other.
fn gather(installation: &mut Installation) -> Result<(), Violation> {
    heal(installation, |_| true)?;
    installation.datacenters().try_for_each(|datacenter| installation.retry(|all| health::members(all, datacenter)))
}

/// The agents of a step's target that have no fault yet.
fn intact_targets(installation: &Installation, step: Step) -> Vec<usize> {
    let mut targets = installation.resolve(step.datacenter, step.target);
    targets.retain(|&at| installation.nodes[at].fault.is_none());
    targets
}

/// One agent of a step's target: the last.
fn one_target(installation: &Installation, step: Step) -> usize {
    installation.resolve(step.datacenter, step.target).pop().unwrap_or_default()
}

/// The step's target if that is a server, or else the first server.
fn one_server(installation: &Installation, step: Step) -> usize {
    let target = one_target(installation, step);
    if installation.nodes[target].is_server { target } else { installation.servers(step.datacenter)[0] }
}

/// Calls `act` for each target that has no fault yet.
fn for_intact_targets(
    installation: &mut Installation,
    step: Step,
    mut act: impl FnMut(&mut Installation, usize) -> Result<(), Violation>,
) -> Performed {
    let targets = intact_targets(installation, step);
    targets.iter().try_for_each(|&at| act(installation, at))?;
    Ok(if targets.is_empty() { Outcome::Skipped("the target has a fault already") } else { Outcome::Done })
}
