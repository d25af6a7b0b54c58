//! Agents that answer, but work slowly or lag.

use std::{
    io::{self, Write},
    net::TcpStream,
    thread,
    time::Duration,
};

use lictor_tests::{namespaces::Direction, process};
use serde_json::{Map, json};

use super::{
    Outcome, Performed, data::write_large_keys, intact_targets, one_server, one_target, processes::variant, settle,
};
use crate::{
    installation::{Fault, HTTP_PORT, Installation, Node, RPC_PORT},
    schedule::Step,
    timeline::{Trouble, now},
};

/// Below a heartbeat, below an election timeout, and above it.
const DISK_DELAYS_MS: [u32; 3] = [50, 300, 1000];
const NO_SERVER: Outcome = Outcome::Skipped("the target has no server without a fault");
const HAS_FAULT: Outcome = Outcome::Skipped("the target has a fault already");
/// The changes beside a narrow link have 30 kB each, so they need three times its rate, and 24 s of it in total.
const BALLAST_PAUSE: Duration = Duration::from_millis(80);
const BALLAST_WRITES: usize = 100;
const BALLAST_LIMIT: Duration = Duration::from_secs(2);
/// A snapshot with this many bytes of keys is more than its download's buffers take.
const UNREAD_BYTES: u64 = 4_000_000;

/// Takes the time of the step's pause.
pub fn throttle(installation: &mut Installation, step: Step) -> Performed {
    let servers = intact_servers(installation, step);
    if servers.is_empty() {
        return Ok(NO_SERVER);
    }

    let start = now();
    process::throttle(step.pause, |signal| servers.iter().for_each(|&at| installation.nodes[at].signal(signal)));
    servers.iter().for_each(|&at| installation.timeline().record(Trouble::Impaired(at), start));
    Ok(Outcome::Done)
}

pub fn delay_disk(installation: &mut Installation, step: Step) -> Performed {
    let servers = intact_servers(installation, step);
    for &at in &servers {
        installation.timeline().begin(Trouble::Lagging(at));
        installation.kill(&[at]);
        installation.nodes[at].fault = Some(Fault::SlowDisk);
        installation.start_with(at, vec![("LICTOR_SLOW_DISK_MS", variant(step, &DISK_DELAYS_MS).to_string())])?;
    }
    Ok(if servers.is_empty() { NO_SERVER } else { Outcome::Done })
}

pub fn hang_disk(installation: &mut Installation, step: Step) -> Performed {
    let at = one_server(installation, step);
    if installation.nodes[at].fault.is_some() {
        return Ok(HAS_FAULT);
    }
    installation.timeline().begin(Trouble::Lagging(at));
    installation.nodes[at].fault = Some(Fault::HangingDisk);
    let disks = installation.hanging_syncs.as_ref().ok_or("the disks cannot hang".to_owned())?;
    disks.hang(&installation.nodes[at].name).map_err(|error| error.to_string())?;
    Ok(Outcome::Done)
}

pub fn resume_disk(installation: &Installation, at: usize) -> Result<(), String> {
    let disks = installation.hanging_syncs.as_ref().ok_or("the disks cannot hang")?;
    disks.resume(&installation.nodes[at].name).map_err(|error| error.to_string())
}

/// Takes the time of the step's pause.
pub fn narrow_link(installation: &mut Installation, step: Step) -> Performed {
    let at = one_target(installation, step);
    if installation.nodes[at].fault.is_some() {
        return Ok(HAS_FAULT);
    }
    let leader = installation.leader(step.datacenter).unwrap_or(at);
    narrow(installation, at, variant(step, &[Direction::ToHost, Direction::FromHost]));

    let end = now() + step.pause;
    let operator = installation.nodes[leader].http().with_time_out(BALLAST_LIMIT);
    for number in (0..BALLAST_WRITES).take_while(|_| now() < end) {
        let meta: Map<_, _> = (0..60).map(|key| (format!("key-{key}"), format!("{number:500}").into())).collect();
        let service = json!({"Service": "ballast", "Meta": meta});
        // Other faults may prevent the write.
        drop(
            operator
                .put("/v1/catalog/register", &json!({"Node": "ballast", "Address": "192.0.2.3", "Service": service})),
        );
        thread::sleep(BALLAST_PAUSE);
    }
    thread::sleep(end.saturating_sub(now()));
    Ok(Outcome::Done)
}

/// The leader must outlast the slow follower and the slow download. A single server has only the download.
pub fn outrun(installation: &mut Installation, datacenter: usize) -> Performed {
    settle(installation, datacenter)?;
    let servers = installation.servers(datacenter);
    let leader = installation.leader(datacenter).unwrap_or(servers[0]);
    write_large_keys(installation, leader, UNREAD_BYTES)?;

    // Of two servers, each is needed for a write.
    if servers.len() > 2 {
        let follower = if servers[0] == leader { servers[1] } else { servers[0] };
        narrow(installation, follower, Direction::ToHost);
    }
    let _unread = request_snapshot(&installation.nodes[leader]).map_err(|error| format!("a download: {error}"))?;

    let disk_bytes = installation.nodes[leader].disk_bytes;
    write_large_keys(installation, leader, disk_bytes + disk_bytes / 4)?;
    Ok(Outcome::Done)
}

fn narrow(installation: &mut Installation, at: usize, direction: Direction) {
    installation.timeline().begin(Trouble::Lagging(at));
    installation.nodes[at].fault = Some(Fault::NarrowLink);
    installation.network.narrow(installation.nodes[at].place, direction, RPC_PORT);
}

fn request_snapshot(server: &Node) -> io::Result<TcpStream> {
    let mut connection = TcpStream::connect((server.address(), HTTP_PORT))?;
    write!(connection, "GET /v1/snapshot HTTP/1.1\r\nHost: server\r\nX-Consul-Token: {}\r\n\r\n", server.admin_token)?;
    Ok(connection)
}

fn intact_servers(installation: &Installation, step: Step) -> Vec<usize> {
    let mut targets = intact_targets(installation, step);
    targets.retain(|&at| installation.nodes[at].is_server);
    targets
}
