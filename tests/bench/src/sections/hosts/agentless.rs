//! Three servers from `init` share 500 and then 5,000 external checks: their cost, their intervals, and what moves when
//! the leader is killed.

use std::{thread, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    binary,
    cluster::Cluster,
    wait,
};
use serde_json::{Value, json};

use super::checks::{INTERVAL, Runs, http_target, locked};
use crate::{figure::Figure, footprint, processor::Processes, sections::Effort};

const SETTINGS: &str = r#"-hcl=agentless { checks = true networks = ["127.0.0.1/32"] }"#;
const SIZES: [usize; 2] = [500, 5000];
const LIMIT: Duration = Duration::from_secs(90);
/// How far the time between two runs may differ from the interval.
const TOLERANCE: Duration = Duration::from_secs(2);

pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 3, 0, |agent| agent.argument(SETTINGS));
    let runs = Runs::default();
    let target = http_target(&runs);

    let mut registered = 0;
    for size in SIZES {
        (registered..size).for_each(|number| register(&cluster.servers[0], number, &target));
        registered = size;
        wait::until("all checks pass", LIMIT, || {
            thread::sleep(Duration::from_secs(1));
            let critical = cluster.servers[0].http().json("/v1/health/state/critical")?;
            wait::ensure(critical == json!([]), || texts(&critical, "/Output").pop().unwrap_or_default())
        });

        locked(&runs).clear();
        let work = Processes::of(&cluster).during(|| {
            thread::sleep(INTERVAL * effort.choose(2, 3) + TOLERANCE);
            0.0
        });
        let memory = footprint::largest(&cluster.servers);
        give(
            Figure::new(format!("{size} checks: all servers"), work.share() * 100.0, "% of a core")
                .noted(work.shares()),
        );
        give(memory.figure(format!("{size} checks: the largest server")));
        give(
            Figure::new(format!("{size} checks: not run once an interval"), (size - regular(&runs)) as f64, "")
                .at_most(0.0),
        );
    }

    let leader = cluster.leader();
    let mut lost = cluster.servers.remove(leader);
    lose(&mut lost, &cluster.servers[0], &runs, give);
}

fn register(agent: &Agent, number: usize, target: &str) {
    let definition = json!({"HTTP": format!("http://{target}/{number}"), "Interval": format!("{INTERVAL:?}")});
    let body = json!({
        "Node": format!("node-{number}"), "Address": "127.0.0.1", "NodeMeta": {"external-node": "true"},
        "Service": {"Service": "db"}, "Check": {"Name": "alive", "ServiceID": "db", "Definition": definition},
    });
    agent.http().put("/v1/catalog/register", &body).unwrap_or_else(|error| panic!("{error}"));
}

/// The number of checks that have run repeatedly, once in each interval.
fn regular(runs: &Runs) -> usize {
    let runs = locked(runs);
    let repeated = runs.values().filter(|times| times.len() > 1);
    repeated.filter(|times| times.windows(2).all(|pair| (pair[1] - pair[0]).abs_diff(INTERVAL) < TOLERANCE)).count()
}

fn lose(lost: &mut Agent, asked: &Agent, runs: &Runs, give: &mut dyn FnMut(Figure)) {
    let rows = |path| -> Vec<Value> {
        wait::until(path, LIMIT, || asked.http().json(path)).as_array().cloned().unwrap_or_default()
    };
    let runners = rows("/v1/lictor/agentless/checks");
    let health = rows("/v1/health/checks/db");
    let is_lost = |row: &Value| row["Runners"][0] == lost.name.as_str();
    let was_lost: Vec<_> = runners.iter().map(is_lost).collect();

    lost.kill();
    locked(runs).clear();
    let ((), time) =
        wait::timed("all checks have run", LIMIT, || wait::ensure(locked(runs).len() == runners.len(), String::new));
    let share = format!("it ran {}", was_lost.iter().filter(|was| **was).count());
    give(Figure::new("the leader is killed: until all have run", time.as_secs_f64(), "s").noted(share));

    let after = rows("/v1/lictor/agentless/checks");
    let moved = runners.iter().zip(&after).zip(was_lost).filter(|((old, new), was_lost)| old != new && !was_lost);
    give(Figure::new("moved checks of the other servers", moved.count() as f64, "").at_most(0.0));
    let changed = health.into_iter().zip(rows("/v1/health/checks/db")).filter(|(old, new)| old != new);
    give(Figure::new("changed rows", changed.count() as f64, "").at_most(0.0));
}
