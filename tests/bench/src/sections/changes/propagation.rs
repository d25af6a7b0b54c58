//! The time from a PUT at one server until another host's DNS returns the change.

use std::{
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{dns, wait};
use serde_json::{Value, json};

use crate::{
    figure::{Figure, quantile},
    sections::{Effort, asked, cluster},
};

/// Pause between two queries.
const ASK_EVERY: Duration = Duration::from_micros(100);
/// Longest time for one change.
const LIMIT: Duration = Duration::from_secs(10);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let cluster = cluster();
    let server = &cluster.servers[0];
    let sidecar = asked(&cluster);
    let count = effort.choose(30_u16, 200);
    let (times, drains): (Vec<f64>, Vec<f64>) = (1..=count)
        .map(|number| {
            let name = format!("service-{number}");
            let time = |path: &str, body: Value, ports: &[u16]| {
                let start = Instant::now();
                thread::scope(|scope| {
                    let seen = scope.spawn(|| wait_for_ports(sidecar.dns(), &format!("{name}.service.consul"), ports));
                    server.http().put(path, &body).unwrap_or_else(|error| panic!("{error}"));
                    let seen = seen.join().unwrap_or_else(|_| panic!("{path} was not seen for {name}"));
                    (seen - start).as_secs_f64() * 1000.0
                })
            };
            let registration = time("/v1/agent/service/register", json!({"Name": name, "Port": number}), &[number]);
            (registration, time(&format!("/v1/lictor/drains/{name}?reason=benchmark&force"), Value::Null, &[]))
        })
        .unzip();
    let at = if cluster.leader() == 0 { "the leader" } else { "a follower" };
    let note = format!("{count} registrations at {at}, asked every {ASK_EVERY:?}");
    give(Figure::new("p50", quantile(&times, 0.5), "ms").noted(note));
    give(Figure::new("p99", quantile(&times, 0.99), "ms"));
    give(Figure::new("max", quantile(&times, 1.0), "ms"));
    let drain = Figure::new("p50 of a drain", quantile(&drains, 0.5), "ms");
    give(Figure { reference: Some(quantile(&times, 0.5)), ..drain.noted("alternates with the registrations") });
}

/// Waits until DNS returns exactly these ports for `name`. Returns the time.
fn wait_for_ports(dns: dns::Client, name: &str, expected: &[u16]) -> Instant {
    let start = Instant::now();
    loop {
        let found = dns.ports(name);
        if found.as_ref().is_ok_and(|ports| ports == expected) {
            return Instant::now();
        }
        let still = wait::ensure(start.elapsed() < LIMIT, || format!("{name}: {found:?}"));
        still.unwrap_or_else(|error| panic!("{error}"));
        thread::sleep(ASK_EVERY);
    }
}
