//! Servers with a million keys: memory, restart, and what writes cost with these keys stored.

use std::{
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, cluster::Cluster, large::keys, wait};

use super::writes;
use crate::{
    disk::written_bytes,
    figure::Figure,
    footprint::{largest, memory},
    load::wrk::Requests,
    processor::Processes,
    sections::{Effort, ONCE, throughput},
};

const KEYS: usize = 1_000_000;
/// Writes any of the keys.
const ANY_KEY: &str = r#"
request = function()
  local key = string.format("/v1/kv/large/%07d", math.random(0, KEYS - 1))
  return wrk.format("PUT", key, nil, string.rep("v", 90) .. string.format("%010d", math.random(0, 1e9)))
end
"#;
/// The bytes written to disks are given for this many writes.
const WRITES: f64 = 60_000.0;
/// Time for the servers to store pending changes.
const SETTLE: Duration = Duration::from_secs(3);
/// Time after which the section fails.
const LIMIT: Duration = Duration::from_secs(60);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let count = effort.choose(KEYS / 10, KEYS);
    let mut cluster = cluster_with_keys(count);
    thread::sleep(SETTLE);

    let leader = cluster.leader();
    let port = cluster.servers[leader].ports.http;
    let directory = cluster.servers[leader].directory().to_owned();
    let processes = Processes::of(&cluster);
    let any_key = format!("math.randomseed(os.time())\n{}", ANY_KEY.replace("KEYS", &count.to_string()));
    let few_keys = format!("{}{}", writes::COUNT, writes::PUT);
    for (what, script, most_mib) in
        [("one of 1,000 other keys", few_keys.as_str(), Some(150.0)), ("any key", any_key.as_str(), None)]
    {
        for callers in [64, 1] {
            let requests = Requests { path: "/", header: "", script, callers };
            let before = written_bytes(&directory);
            let (work, note) = throughput(ONCE, &processes, port, requests, effort.choose(2, 6), &directory);
            let name = if callers == 1 { "one caller".to_owned() } else { format!("{callers} callers") };
            give(Figure::new(format!("writes of {what}, {name}"), work.per_second(), "/s").noted(note));
            if callers == 1 {
                continue;
            }
            thread::sleep(SETTLE);
            let bytes = (written_bytes(&directory) - before) as f64;
            let figure =
                Figure::new(format!("60,000 writes of {what}"), bytes / work.done * WRITES / 1_048_576.0, "MiB");
            let figure = most_mib.map_or(figure.clone(), |most| figure.at_most(most));
            give(figure.noted("written to the disk by all servers"));
        }
    }

    give(largest(&cluster.servers).figure("largest server"));
    let follower = (leader + 1) % cluster.servers.len();
    let time = restart(&mut cluster.servers[follower], count);
    give(Figure::new("a killed server has all keys again", time.as_secs_f64(), "s"));
    give(memory(cluster.servers[follower].pid()).figure("that server, after its start"));
}

/// Starts three servers and writes this many keys.
pub(super) fn cluster_with_keys(count: usize) -> Cluster {
    let cluster = Cluster::start_with(3, 0, |agent| agent.argument(writes::LIMITS));
    let addresses: Vec<SocketAddr> = cluster.servers.iter().map(|server| server.address(server.ports.http)).collect();
    keys::fill(&addresses, count).unwrap_or_else(|reason| panic!("{reason}"));
    cluster
}

/// Kills a server and returns the time from its start until it returns the last key.
pub(super) fn restart(server: &mut Agent, count: usize) -> Duration {
    server.kill();
    let start = Instant::now();
    server.start();
    wait::timed("the last key", LIMIT, || has_key(server, count - 1));
    start.elapsed()
}

/// Fails unless a server's own copy has the key with this number.
pub(super) fn has_key(server: &Agent, number: usize) -> Result<(), String> {
    let answer = server.http().get(&format!("/v1/kv/large/{number:07}?raw&stale"))?;
    wait::ensure(answer.status == 200, || format!("{} {}", answer.status, answer.text()))
}
