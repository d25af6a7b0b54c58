//! Applications register and send heartbeats through HAProxy, configured as in the manual, while servers are killed or cut off.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    thread,
    time::Instant,
};

use lictor_tests::{child, http::Client, installed, namespaces, ports, process::Process, source};

use super::*;

const APPLICATIONS: usize = 200;
const THREADS: usize = 10;
const TTL: Duration = Duration::from_secs(15);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(4);

fn start_haproxy(program: &Path, cluster: &Cluster, port: u16) -> Process {
    let page = fs::read_to_string(source::root().join("docs/src/guides/agentless.md")).unwrap();
    let block = page[page.find("listen lictor\n").unwrap()..].split("```").next().unwrap();
    let mut settings =
        format!("global\n maxconn 400\n{block}").replace("bind :8500", &format!("bind 127.0.0.1:{port}"));
    settings = settings.replace(
        "/etc/haproxy/lictor-ca.pem",
        &cluster.files().directory().join("consul-agent-ca.pem").display().to_string(),
    );
    for (server, number) in cluster.servers.iter().zip(1..) {
        settings = settings.replace(&format!("10.0.0.{number}:"), &format!("{}:", server.address(0).ip()));
    }
    assert!(!settings.contains("10.0.0.") && !settings.contains(" :8500"), "{settings}");

    let directory = cluster.sidecars[0].directory();
    fs::write(directory.join("haproxy.cfg"), settings).unwrap();
    Process::start(
        "haproxy",
        directory,
        child::command(program).arg("-db").arg("-f").arg(directory.join("haproxy.cfg")),
    )
}

fn register(entry: Client, number: usize) -> Result<(), String> {
    let check = json!({"TTL": format!("{TTL:?}")});
    let service = json!({"ID": format!("web-{number}"), "Name": "web", "Address": OTHER_HOST, "Port": 1000 + number, "Check": check});
    entry.put("/v1/agent/service/register", &service).map(drop)
}

fn heartbeat(entry: Client, number: usize) -> Result<(), String> {
    entry.put(&format!("/v1/agent/check/pass/service:web-{number}"), &Value::Null).map(drop)
}

/// Runs every tenth of the applications whose number is below `alive`. They ignore errors, and some register again.
fn run_applications(entry: Client, first: usize, alive: &AtomicUsize) {
    let mut round = 0;
    while alive.load(SeqCst) > 0 {
        let next = Instant::now() + HEARTBEAT_INTERVAL;
        round += 1;
        for number in (first..alive.load(SeqCst)).step_by(THREADS) {
            if (number + round).is_multiple_of(7) {
                drop(register(entry, number));
            }
            drop(heartbeat(entry, number));
        }
        thread::sleep(next.saturating_duration_since(Instant::now()));
    }
}

#[tier(programs)]
#[test]
fn no_instance_leaves_dns_while_each_server_is_killed() {
    static ALIVE: AtomicUsize = AtomicUsize::new(APPLICATIONS);

    let Some(program) = installed::find("haproxy", "haproxy") else { return };
    let mut cluster = cluster(3, 1, REGISTRATIONS);
    let port = ports::free();
    let haproxy = start_haproxy(&program, &cluster, port);
    let entry = Client::new(port).showing(Some(token(&cluster.servers[0], "web", WRITES_WEB)));
    wait::until("HAProxy answers", LIMIT, || register(entry, 0).map_err(|error| error + &haproxy.log()));
    (0..APPLICATIONS).for_each(|number| register(entry, number).unwrap());

    let applications =
        Vec::from_iter((0..THREADS).map(|first| thread::spawn(move || run_applications(entry, first, &ALIVE))));
    wait_in_dns(&cluster.sidecars[0], "web", APPLICATIONS);
    let rows = entry.json("/v1/health/checks/web").unwrap();

    let hold = |host: &Agent, seconds| {
        for _ in 0..seconds {
            has_in_dns(host, "web", APPLICATIONS).unwrap();
            thread::sleep(Duration::from_secs(1));
        }
    };
    for server in 0..3 {
        cluster.servers[server].kill();
        hold(&cluster.sidecars[0], 6);
        cluster.servers[server].start();
        cluster.settle();
    }
    hold(&cluster.sidecars[0], TTL.as_secs() + 2);
    // Their indexes would show even the shortest change.
    assert_eq!(entry.json("/v1/health/checks/web").unwrap(), rows);

    ALIVE.store(APPLICATIONS - 1, SeqCst);
    wait_in_dns(&cluster.sidecars[0], "web", APPLICATIONS - 1);
    ALIVE.store(0, SeqCst);
    applications.into_iter().for_each(|thread| thread.join().unwrap());
}

#[tier(programs)]
#[test]
fn no_heartbeat_fails_while_a_server_is_cut_off() {
    let Some(program) = installed::find("haproxy", "haproxy") else { return };
    if !namespaces::enter_test() {
        return;
    }
    let cluster = cluster(3, 1, REGISTRATIONS);
    let port = ports::free();
    let haproxy = start_haproxy(&program, &cluster, port);
    let entry = Client::new(port).showing(Some(token(&cluster.servers[0], "web", WRITES_WEB))).with_time_out(LIMIT);
    wait::until("HAProxy answers", LIMIT, || register(entry, 0).map_err(|error| error + &haproxy.log()));

    let address = |server: &Agent| server.address(0).ip();
    let cut_off = address(&cluster.servers[(cluster.leader() + 1) % 3]);
    for other in cluster.servers.iter().map(address).filter(|other| *other != cut_off) {
        namespaces::drop_on_loopback(&format!("from {other} to {cut_off}"));
    }
    // On loopback, the leader can connect again from another address.
    namespaces::drop_on_loopback(&format!("to {cut_off} dport 8300"));
    (0..12).for_each(|_| heartbeat(entry, 0).unwrap());
    wait::until("HAProxy knows", LIMIT, || wait::ensure(haproxy.log().contains("is DOWN"), || haproxy.log()));
}
