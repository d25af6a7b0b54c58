//! Data directories that are full, older, empty, or those of another cluster.

use std::{fs, path::PathBuf, thread, time::Duration};

use lictor_tests::wait;
use rustix::process::Signal;

use super::{Outcome, Performed, data::roll_back, for_intact_targets, one_server, one_target, servers, settle};
use crate::{
    installation::{Fault, Installation, LIMIT, Node, node::copy_directory},
    oracles::Violation,
    schedule::Step,
    timeline::{Time, Trouble, now},
};

/// A new image is used when it is this old, so that it lacks some writes.
const IMAGE_AGE: Duration = Duration::from_secs(2);
/// Time for a process that was sent SIGSTOP to finish its system calls.
const STOP_TIME: Duration = Duration::from_millis(50);

pub fn fill(installation: &mut Installation, step: Step) -> Performed {
    for_intact_targets(installation, step, |installation, at| {
        installation.timeline().begin(Trouble::Impaired(at));
        let node = &mut installation.nodes[at];
        node.fault = Some(Fault::FullDisk);
        // The kernel refuses a size below the space in use.
        while_stopped([node], |node| node.set_disk_full(true))?;
        Ok(())
    })
}

/// Frees the space, and starts the agent again if the full disk has ended it.
pub fn free(installation: &mut Installation, at: usize) -> Result<(), String> {
    installation.nodes[at].set_disk_full(false)?;
    // An agent that has just seen the error closes its ports immediately, but takes some time to end.
    thread::sleep(Duration::from_secs(1));
    let node = &mut installation.nodes[at];
    let has_ended = wait::attempt(LIMIT, || match node.exit_status() {
        Some(_) => Ok(true),
        None => node.http().get("/v1/status/leader").map(|_| false),
    })?;
    if has_ended { super::processes::kill_and_start(installation, at) } else { Ok(()) }
}

/// Stops all the agents, and calls `act` for each before any of them continues.
fn while_stopped<'a>(
    nodes: impl IntoIterator<Item = &'a mut Node>,
    act: impl Fn(&Node) -> Result<(), String>,
) -> Result<(), String> {
    let mut nodes = Vec::from_iter(nodes);
    nodes.iter_mut().for_each(|node| node.signal(Signal::STOP));
    thread::sleep(STOP_TIME);
    let result = nodes.iter().try_for_each(|node| act(node));
    nodes.iter_mut().for_each(|node| node.signal(Signal::CONT));
    result
}

fn image_path(node: &Node) -> PathBuf {
    node.directory.join("image")
}

fn save_image(node: &Node) -> Result<(), String> {
    // There may be no image yet.
    let _ = fs::remove_dir_all(image_path(node));
    copy_directory(&node.data_directory(), &image_path(node))
}

pub fn image(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let start = now();
    // Images of different moments may end with a refused server, which `quorum-loss.md` tells the operator to empty.
    let is_selected = |node: &&mut Node| node.datacenter == datacenter && node.is_server && !node.has_left;
    while_stopped(installation.nodes.iter_mut().filter(is_selected), save_image)?;
    // A write acknowledged just before may not have reached every server.
    installation.images.insert(datacenter, start.saturating_sub(IMAGE_AGE));
    Ok(Outcome::Done)
}

/// Waits for healthy servers that have images. Returns the time of the images.
fn settle_with_images(installation: &mut Installation, datacenter: usize) -> Result<Time, Violation> {
    settle(installation, datacenter)?;
    if !installation.images.contains_key(&datacenter) {
        image(installation, datacenter)?;
        thread::sleep(IMAGE_AGE);
    }
    Ok(installation.images[&datacenter])
}

/// Kills an agent and replaces its data directory.
pub fn replace(installation: &mut Installation, at: usize, source: Option<PathBuf>) -> Result<(), String> {
    installation.kill(&[at]);
    installation.timeline().record(Trouble::Replaced(at), now());
    installation.nodes[at].replace_disk(source.as_deref())
}

fn start_from_images(installation: &mut Installation, servers: &[usize]) -> Result<(), String> {
    installation.kill(servers);
    for &at in servers {
        replace(installation, at, Some(image_path(&installation.nodes[at])))?;
    }
    servers.iter().try_for_each(|&at| installation.start(at))
}

pub fn older_disk(installation: &mut Installation, step: Step) -> Performed {
    if installation.servers(step.datacenter).len() < 3 {
        return older_disks(installation, step);
    }
    settle_with_images(installation, step.datacenter)?;
    start_from_images(installation, &[one_server(installation, step)])?;
    // Until it has caught up, the loss of another server may lose acknowledged writes.
    settle(installation, step.datacenter)?;
    Ok(Outcome::Done)
}

pub fn older_disks(installation: &mut Installation, step: Step) -> Performed {
    let taken = settle_with_images(installation, step.datacenter)?;
    roll_back(installation, step.datacenter, taken, |installation| {
        Ok(start_from_images(installation, &installation.servers(step.datacenter))?)
    })
}

/// Restarts an agent as a new node with the same name.
pub fn start_empty(installation: &mut Installation, at: usize) -> Result<(), String> {
    replace(installation, at, None)?;
    let Node { datacenter, is_server, .. } = installation.nodes[at];
    if is_server {
        let servers = installation.servers(datacenter).len();
        installation.nodes[at].bootstrap_expect = (servers > 1).then_some(servers);
        installation.images.remove(&datacenter);
    }
    installation.start(at)
}

pub fn empty_disk(installation: &mut Installation, step: Step) -> Performed {
    let mut at = one_target(installation, step);
    if installation.nodes[at].is_server {
        if installation.servers(step.datacenter).len() < 3 {
            return Ok(Outcome::Skipped("the others would have no majority"));
        }
        settle(installation, step.datacenter)?;
        at = one_target(installation, step);
    }
    if installation.nodes[at].fault.is_some() {
        return Ok(Outcome::Skipped("the target has a fault already"));
    }
    if installation.nodes[at].invitation.is_some() {
        settle(installation, step.datacenter)?;
        replace(installation, at, None)?;
        installation.start_invited(at)?;
    } else {
        start_empty(installation, at)?;
    }
    Ok(Outcome::Done)
}

pub fn foreign_disk(installation: &mut Installation, step: Step) -> Performed {
    if installation.servers(step.datacenter).len() < 3 {
        return Ok(Outcome::Skipped("the others would have no majority"));
    }
    settle(installation, step.datacenter)?;
    let at = one_server(installation, step);
    let stranger = servers::stranger(installation, step.datacenter)?;
    let image = image_path(stranger);
    while_stopped([stranger], save_image)?;
    installation.timeline().begin(Trouble::Impaired(at));
    replace(installation, at, Some(image))?;
    installation.nodes[at].fault = Some(Fault::ForeignDisk);
    installation.start(at)?;
    Ok(Outcome::Done)
}
