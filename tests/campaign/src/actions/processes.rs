//! Actions on processes: signals, restarts and clocks.

use std::time::Duration;

use lictor_tests::{command::attempt, wait};
use rustix::process::Signal;
use serde_json::Value;

use super::{Outcome, Performed, for_intact_targets, one_server, settle, slowness};
use crate::{
    installation::{Fault, Installation, Node, RPC_PORT, node},
    oracles::{Oracle, Violation},
    schedule::{Action, Feature, Step},
    timeline::{Span, Trouble, now},
};

/// The points of `server/src/raft/fail_point.rs`, each with the most times that a server passes it before it aborts.
const CRASH_POINTS: [(&str, u128); 3] = [("log-appended", 100), ("state-written", 3), ("state-committed", 3)];
/// How long a step waits for the abort.
const CRASH_LIMIT: Duration = Duration::from_secs(5);
const CLOCK_JUMPS: [&str; 3] = ["+10m", "-2h", "+4d"];
/// Longest time from a leader's exit until the others have its successor. An election after a timeout takes longer.
const HANDOVER_LIMIT: Duration = Duration::from_millis(700);

/// Also kills an agent that lags or is frozen. A narrow link and a partition last until `heal`.
pub fn kill(installation: &mut Installation, step: Step) -> Performed {
    let mut targets = installation.resolve(step.datacenter, step.target);
    targets.retain(|&at| {
        !matches!(installation.nodes[at].fault, Some(Fault::Killed | Fault::FullDisk | Fault::ForeignDisk))
    });
    installation.kill(&targets);
    for at in targets {
        if installation.nodes[at].fault.replace(Fault::Killed) == Some(Fault::HangingDisk) {
            slowness::resume_disk(installation, at)?;
        }
    }
    Ok(Outcome::Done)
}

pub fn power_on(installation: &mut Installation, step: Step) -> Performed {
    let mut targets = installation.resolve(step.datacenter, step.target);
    targets.retain(|&at| installation.nodes[at].fault == Some(Fault::Killed));
    for &at in &targets {
        installation.nodes[at].fault = None;
        installation.start(at)?;
        installation.timeline().end(|trouble| trouble == Trouble::Impaired(at));
    }
    Ok(if targets.is_empty() { Outcome::Skipped("the target is not off") } else { Outcome::Done })
}

pub fn reboot(installation: &mut Installation, step: Step) -> Performed {
    let mut targets = installation.resolve(step.datacenter, step.target);
    targets.retain(|&at| matches!(installation.nodes[at].fault, None | Some(Fault::FullDisk | Fault::NarrowLink)));
    installation.kill(&targets);
    targets.iter().try_for_each(|&at| installation.start(at))?;
    Ok(if targets.is_empty() { Outcome::Skipped("the target has another fault") } else { Outcome::Done })
}

pub fn kill_and_start(installation: &mut Installation, at: usize) -> Result<(), String> {
    installation.kill(&[at]);
    installation.start(at)
}

pub fn freeze(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| {
        installation.timeline().begin(Trouble::Frozen(at));
        installation.nodes[at].signal(Signal::STOP);
        installation.nodes[at].fault = Some(Fault::Frozen);
        Ok(())
    })
}

pub fn thaw(installation: &mut Installation, at: usize) {
    installation.nodes[at].signal(Signal::CONT);
    installation.timeline().end(|trouble| trouble == Trouble::Frozen(at));
}

/// One of several variants of an action. The pause selects it, so that a kept schedule repeats it.
pub fn variant<T: Copy>(step: Step, variants: &[T]) -> T {
    variants[step.pause.subsec_millis() as usize / 100 % variants.len()]
}

pub fn crash_point(installation: &mut Installation, step: Step) -> Performed {
    let at = one_server(installation, step);
    if installation.nodes[at].fault.is_some() {
        return Ok(Outcome::Skipped("the target has a fault already"));
    }
    // Without frequent snapshots, a server does not reach the other points.
    let reached = if installation.schedule.has(Feature::FrequentSnapshots) { CRASH_POINTS.len() } else { 1 };
    let (point, most) = variant(step, &CRASH_POINTS[..reached]);
    installation.timeline().begin(Trouble::Impaired(at));
    installation.kill(&[at]);
    installation.nodes[at].fault = Some(Fault::CrashPoint);
    installation
        .start_with(at, vec![("LICTOR_FAIL_POINT", format!("{point}:{}", step.pause.as_millis() / 70 % most))])?;
    let node = &mut installation.nodes[at];
    let has_aborted = wait::attempt(CRASH_LIMIT, || node.exit_status().ok_or(())).is_ok();
    Ok(if has_aborted { Outcome::Done } else { Outcome::Skipped("the server has not reached the point yet") })
}

pub fn jump_clock(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| {
        Ok(set_clock(&installation.nodes[at], variant(step, &CLOCK_JUMPS))?)
    })
}

pub fn set_clock(node: &Node, offset: &str) -> Result<(), String> {
    // The agent must never read an empty file.
    let next = node.directory.join("clock.next");
    let file = node.directory.join("clock");
    node::write(&next, offset)?;
    std::fs::rename(&next, &file).map_err(|error| format!("{}: {error}", file.display()))
}

pub fn reload(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| {
        installation.wait_for_http(at)?;
        let node = &installation.nodes[at];
        node.write_settings(&installation.settings(node))?;
        installation.nodes[at].signal(Signal::HUP);
        Ok(())
    })
}

pub fn second_start(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| {
        installation.wait_for_http(at)?;
        let node = &installation.nodes[at];
        let command = [vec!["timeout".into(), "30".into()], installation.command(node)?].concat();
        match attempt(&mut node.command(&command, &installation.clock_of(node)?)) {
            Err(error) if error.contains("in use") => Ok(()),
            result => Err(Oracle::Processes.violated(format!("a second process of {}: {result:?}", node.name))),
        }
    })
}

pub fn restart(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| restart_one(installation, at, step.action))
}

/// Stops and starts an agent. The action selects the signal and the program.
pub fn restart_one(installation: &mut Installation, at: usize, action: Action) -> Result<(), Violation> {
    let is_in_place = action == Action::RestartInPlace;
    let Node { datacenter, is_server, .. } = installation.nodes[at];
    if is_server {
        settle(installation, datacenter)?;
    }
    installation.wait_for_http(at)?;
    let hands_over = installation.servers(datacenter).len() > 2 && installation.leader(datacenter) == Some(at);
    let start = now();
    installation.timeline().begin(Trouble::Down(at));
    installation.nodes[at].signal(if is_in_place { Signal::USR2 } else { Signal::TERM });
    installation.wait_for_exit(at)?;
    if hands_over {
        check_handover(installation, at, Span::since(start))?;
    }
    if !is_server && !is_in_place && !installation.schedule.has(Feature::StayOnTerminate) {
        installation.timeline().record(Trouble::Impaired(at), start);
    }
    if matches!(action, Action::Upgrade | Action::RollBack) {
        installation.nodes[at].runs_previous_release = action == Action::RollBack;
    }
    installation.start(at)?;
    installation.wait_for_http(at)
}

/// Checks that a leader has transferred its leadership before its exit.
fn check_handover(installation: &Installation, former: usize, stop: Span) -> Result<(), Violation> {
    let node = &installation.nodes[former];
    let former = Value::from(format!("{}:{RPC_PORT}", node.address()));
    let others =
        installation.select(|other| other.is_server && other.datacenter == node.datacenter && other.process.is_some());
    let has_successor = || {
        let mut named = others.iter().filter_map(|&at| installation.nodes[at].http().json("/v1/status/leader").ok());
        wait::ensure(named.any(|leader| leader != former && leader != ""), String::new)
    };
    wait::attempt(HANDOVER_LIMIT, has_successor)
        .map_err(|_| Oracle::Availability.violated(format!("{} stopped ({stop}) and left no successor", node.name)))
}
