//! Sidecars that copy only the services that their hosts use, in a registry with a million instances.

use std::{
    net::SocketAddr,
    panic, thread,
    time::{Duration, Instant},
};

use hickory_proto::rr::RecordType;
use lictor_tests::{agent::Agent, cluster::Cluster, dns::Transport, http::Client, large::connection::Connection};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde_json::{Value, json};

use crate::{
    figure::{Figure, quantile},
    footprint::memory,
    load::streams::Streams,
    processor::{Processes, Work},
    registry,
    sections::{Effort, as_shipped, changes::streams, in_turn},
};

/// The hosts, and the instances on each of them.
const HOSTS: usize = 5000;
const INSTANCES_OF_HOST: usize = 200;
/// The services, each with equally many instances.
const SERVICES: usize = 10_000;
/// The services that one host uses.
const USED: usize = 50;
/// A host is registered with one transaction.
const LIMITS: &str = "-hcl=limits { txn_max_ops = 1000 txn_max_req_len = 4000000 }";
const USED_MODE: &str = "-hcl=catalog_copy { mode = \"used\" }";
/// Concurrent transactions.
const WRITERS: usize = 4;
/// The sidecars of one server, and the changes per second, for the cost of fan-out.
const STREAMS: usize = 1000;
const CHANGES_PER_SECOND: usize = 100;
const REVERSE_LOOKUPS: usize = 25;
/// Concurrent searches, more than the server has processors for.
const SEARCHES: usize = 4;
/// The time between two writes that show whether a server responds.
const WRITE_PAUSE: Duration = Duration::from_millis(20);
/// Time for an idle agent to return unused memory to the system.
const SETTLE: Duration = Duration::from_secs(5);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let hosts = effort.choose(HOSTS / 50, HOSTS);
    let cluster = Cluster::start_with(1, 2, |agent| {
        as_shipped(agent).argument(LIMITS).argument(streams::LIMITS).argument(USED_MODE)
    });
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[1];
    fill(server.address(server.ports.http), hosts);
    let last = format!("service-{}", SERVICES - 1);
    registry::wait_for(sidecar, &last, hosts * INSTANCES_OF_HOST / SERVICES);
    // The server is still storing the registrations.
    Processes::of(&cluster).rest();
    let first_question = |number| read(sidecar.http(), &format!("/v1/health/service/service-{}?stale", number * 7));
    let times: Vec<f64> = (0..USED - 1).map(first_question).collect();
    let figure = Figure::new("first question about a service", quantile(&times, 0.5), "ms");
    give(figure.noted(format!("p99 {:.2} ms", quantile(&times, 0.99))));
    thread::sleep(SETTLE);
    let instances = hosts * INSTANCES_OF_HOST;
    let what = format!("slim sidecar, {USED} services used of {instances} instances");
    give(memory(sidecar.pid()).figure(what));
    give(memory(server.pid()).figure(format!("server, {instances} instances")));
    searches(server, sidecar, give);
    start_together(server, give);
    fan_out(effort, server, hosts, give);
    download(server, give);
}

/// Questions about the whole registry, which a server answers for the sidecar.
fn searches(server: &Agent, sidecar: &Agent, give: &mut dyn FnMut(Figure)) {
    let dns = sidecar.dns();
    let http = sidecar.http();
    let reverse = |number| {
        let name = format!("{number}.2.0.192.in-addr.arpa");
        milliseconds(|| dns.ask(Transport::Udp, &name, RecordType::PTR).unwrap_or_else(|error| panic!("{error}")))
    };
    let times: Vec<f64> = (1..=REVERSE_LOOKUPS).map(reverse).collect();
    give(Figure::new("reverse lookup of an unknown address", quantile(&times, 0.5), "ms"));
    give(Figure::new("list of all services", read(http, "/v1/catalog/services") / 1000.0, "s"));
    let search = |port| read(http, &format!("/v1/catalog/services?filter=ServicePort!={port}"));
    let ((), longest_ms) = longest_write(server, || {
        thread::scope(|scope| (0..SEARCHES).for_each(|port| _ = scope.spawn(move || search(port))))
    });
    give(Figure::new(format!("longest write during {SEARCHES} searches"), longest_ms, "ms"));
}

/// Several clients get the largest list, compressed as Consul's Go client asks for it.
fn download(server: &Agent, give: &mut dyn FnMut(Figure)) {
    let get = || {
        let answer = server.http().send("GET", "/v1/health/state/any", &[("Accept-Encoding", "gzip")], b"");
        assert_eq!(answer.map(|answer| answer.status), Ok(200));
    };
    let (took_ms, longest_ms) = longest_write(server, || {
        milliseconds(|| thread::scope(|scope| (0..SEARCHES).for_each(|_| _ = scope.spawn(get))))
    });
    let figure = Figure::new(format!("longest write while {SEARCHES} clients get all checks"), longest_ms, "ms");
    give(figure.noted(format!("all have them after {:.1} s", took_ms / 1000.0)));
}

/// Writes to a server during `work`. Returns the result of `work`, and the longest write in milliseconds.
fn longest_write<T: Send>(server: &Agent, work: impl FnOnce() -> T + Send) -> (T, f64) {
    thread::scope(|scope| {
        let working = scope.spawn(work);
        let mut longest_ms = 0.0_f64;
        while !working.is_finished() {
            let write = || server.http().put("/v1/kv/bench", &json!(1)).unwrap_or_else(|error| panic!("{error}"));
            longest_ms = longest_ms.max(milliseconds(write));
            thread::sleep(WRITE_PAUSE);
        }
        (working.join().unwrap_or_else(|error| panic::resume_unwind(error)), longest_ms)
    })
}

/// All sidecars of a server request their copies at the same time, while a client writes.
fn start_together(server: &Agent, give: &mut dyn FnMut(Figure)) {
    let port = server.ports.server;
    let start = Instant::now();
    let (_streams, longest_ms) = longest_write(server, || Streams::subscribe(port, STREAMS, used_services));
    let figure = Figure::new("longest write while 1,000 sidecars get their copies", longest_ms, "ms");
    give(figure.noted(format!("all have them after {:.0} s", start.elapsed().as_secs_f64())));
    thread::sleep(SETTLE);
    give(memory(server.pid()).figure("that server, with these sidecars"));
}

/// The cost of changes for a server whose sidecars copy what they use, by turns with sidecars that copy everything.
fn fan_out(effort: Effort, server: &Agent, hosts: usize, give: &mut dyn FnMut(Figure)) {
    let processes = Processes::one(&server.name, server.pid());
    let port = server.ports.server;
    let changes = CHANGES_PER_SECOND * effort.choose(2, 10);
    let mut random = SmallRng::seed_from_u64(0);
    let (used, all, note) = in_turn(effort.runs(), |is_partial| {
        let streams =
            if is_partial { Streams::subscribe(port, STREAMS, used_services) } else { Streams::resume(port, STREAMS) };
        thread::sleep(SETTLE);
        let before = streams.changes();
        let work = processes.during(|| {
            change(server.address(server.ports.http), hosts, changes, &mut random);
            if !is_partial {
                // The server may have fallen behind.
                streams.wait_for_changes(before + changes * STREAMS);
            }
            changes as f64
        });
        (work, format!("{:.1} messages for each change", (streams.changes() - before) as f64 / changes as f64))
    });
    let percent = |work: &Work| CHANGES_PER_SECOND as f64 / work.per_cpu_second() * 100.0;
    let name = |what| format!("{CHANGES_PER_SECOND} changes a second to 1,000 sidecars that copy {what}");
    let figure = Figure::new(name("everything"), percent(&all), "% of a core");
    give(figure.noted(format!("measured at {:.0} changes a second", all.per_second())));
    let figure = Figure::new(name("50 services"), percent(&used), "% of a core").at_most(percent(&all) / 10.0);
    give(Figure { reference: Some(percent(&all)), ..figure.noted(note) });
}

/// The services that the host with this number uses.
fn used_services(host: usize) -> Vec<String> {
    (0..USED).map(|number| format!("service-{}", (host * 37 + number * 199) % SERVICES)).collect()
}

/// Changes the ports of random instances at an even pace. Like a sidecar, it keeps its connection.
fn change(server: SocketAddr, hosts: usize, changes: usize, random: &mut SmallRng) {
    let start = Instant::now();
    let mut connection = Connection::new(server);
    for number in 1..=changes {
        let due = Duration::from_secs(1) * number as u32 / CHANGES_PER_SECOND as u32;
        thread::sleep(due.saturating_sub(start.elapsed()));
        let host = random.random_range(0..hosts);
        let row = service_row(host, random.random_range(0..INSTANCES_OF_HOST), registry::PORT + number);
        let body = json!({"Node": format!("host-{host}"), "Address": registry::address(host), "Service": row});
        let status =
            connection.send("PUT", "/v1/catalog/register", body.to_string().as_bytes()).map(|(status, _)| status);
        assert!(matches!(status, Ok(200)), "change {number}: {status:?}");
    }
}

/// The time of a read that returns rows, in milliseconds.
fn read(client: Client, path: &str) -> f64 {
    milliseconds(|| {
        let answer = client.get(path).unwrap_or_else(|error| panic!("{error}"));
        assert!(answer.status == 200 && answer.body.len() > 2, "{answer:?}");
    })
}

fn milliseconds<T>(work: impl FnOnce() -> T) -> f64 {
    let start = Instant::now();
    work();
    start.elapsed().as_secs_f64() * 1000.0
}

/// Registers all hosts with their instances.
fn fill(server: SocketAddr, hosts: usize) {
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            scope.spawn(move || {
                let mut connection = Connection::new(server);
                for host in (writer..hosts).step_by(WRITERS) {
                    let answer = connection.send("PUT", "/v1/txn", operations(host).to_string().as_bytes());
                    let status = answer.map(|(status, _)| status);
                    assert!(matches!(status, Ok(200)), "host {host}: {status:?}");
                }
            });
        }
    });
}

/// The transaction that registers a host.
fn operations(host: usize) -> Value {
    let node = format!("host-{host}");
    let mut operations =
        vec![json!({"Node": {"Verb": "set", "Node": {"Node": node, "Address": registry::address(host)}}})];
    for number in 0..INSTANCES_OF_HOST {
        let service = service_name(host, number);
        let row = service_row(host, number, registry::PORT);
        operations.push(json!({"Service": {"Verb": "set", "Node": node, "Service": row}}));
        let id = format!("service:{service}");
        let name = "answers";
        let check = json!({"Node": node, "CheckID": id, "Name": name, "Status": "passing", "ServiceID": service});
        operations.push(json!({"Check": {"Verb": "set", "Check": check}}));
    }
    operations.into()
}

/// The service of the instance with this number on a host.
fn service_name(host: usize, number: usize) -> String {
    format!("service-{}", (host * INSTANCES_OF_HOST + number) % SERVICES)
}

fn service_row(host: usize, number: usize, port: usize) -> Value {
    let service = service_name(host, number);
    json!({"ID": service, "Service": service, "Port": port, "Tags": ["v1"]})
}
