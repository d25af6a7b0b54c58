//! Lets each optional part hang, and everything else that lies beside an agent. Each has its own host.

use std::{
    fs::{self, File},
    io::Write,
    net::TcpStream,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    thread,
};

use lictor_tests::{
    child, cluster::Cluster, command::succeeded, dead_disk::DeadDisk, doctor, installed, mocks::public_dns::Upstream,
    namespaces::enter_test, tier,
};
use rustix::{fs::OFlags, process::Signal};
use serde_json::json;

use super::{
    optional_parts::{Cause, PORT, ROWS, Row, create_folder, folder},
    *,
};

/// The failures and recoveries of a check during a hang. They outlast the time limit of a file, and several retries.
const ROUNDS: usize = 3;
const ROUND_TIME: Duration = Duration::from_secs(3);
const MAX_GROWTH_BYTES: u64 = 32 << 20;
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// Starts a host with a service of its own name.
fn start(host: Agent) -> Agent {
    let host = host.started();
    let service = json!({"Name": host.name, "Check": {"TTL": "1h", "Status": "passing"}});
    host.http().put("/v1/agent/service/register", &service).unwrap();
    host
}

/// The host answers, its check reaches the server, and it does not grow.
fn assert_unharmed(host: &Agent, server: &Agent) {
    let name = &host.name;
    let before = host.memory().resident;
    for _ in 0..ROUNDS {
        for (result, instances) in [("fail", 0), ("pass", 1)] {
            host.http().require("PUT", &format!("/v1/agent/check/{result}/service:{name}"), b"").unwrap();
            wait::until(&format!("{name} has reported: {result}"), WITHIN, || {
                wait::ensure(server.passing(name)?.len() == instances, String::new)
            });
        }
        wait_for_instances(host, name, 1);
        wait::hold(&format!("{name} stays healthy"), ROUND_TIME, || {
            for dns in [host.dns(), host.dns().over_tcp(), server.dns()] {
                wait::ensure(dns.addresses(&format!("{name}.service.consul"))?.len() == 1, String::new)?;
            }
            thread::sleep(ROUND_TIME / 6);
            Ok::<_, String>(())
        });
    }
    assert!(host.memory().resident < before + MAX_GROWTH_BYTES, "{name}: {before}, {:?}", host.memory());
}

fn stop(host: &mut Agent) {
    host.signal(Signal::TERM);
    assert!(host.ends_within(STOP_LIMIT), "{} outlives SIGTERM", host.name);
    host.wait_for_end();
}

fn wait_until_it_works(row: &Row, host: &Agent) {
    wait::until(&format!("{} works", row.part), WITHIN, || wait::ensure((row.works)(host), || host.log()));
}

fn hang_files(row: &Row, host: Agent, server: &Agent) {
    create_folder(&folder(&host));
    row.configure(&host);
    let mut host = start(host);

    let disk = DeadDisk::mount(&folder(&host));
    host.signal(Signal::HUP);
    assert_unharmed(&host, server);
    doctor::wait_for(server, &[(&format!("warning next-start {}:", host.name), row.part)]);
    stop(&mut host);

    host.start();
    doctor::wait_for(server, &[(&format!("error left-out {}:", host.name), "does not respond")]);
    wait_for_instances(&host, "consul", 1);
    drop(disk);
    wait_until_it_works(row, &host);
}

/// A port hangs if its client stops in the middle of a request.
fn hang_port(row: &Row, mut host: Agent, server: &Agent) {
    row.configure(&host);
    if row.part == "a port of HTTP" {
        host.ports.http = PORT;
    }
    let mut host = start(host);
    let mut client = TcpStream::connect(host.address(PORT)).unwrap();
    client.write_all(b"P").unwrap();
    assert_unharmed(&host, server);
    stop(&mut host);
}

#[tier(programs)]
#[test]
fn no_optional_part_stops_an_agent() {
    if installed::find("curl", "curl").is_none() || !DeadDisk::is_possible() || !enter_test() {
        return;
    }
    let _recursor = Upstream::start_at([127, 0, 0, 53].into()).unwrap();
    let cluster = &Cluster::init(1, 0);
    thread::scope(|scope| {
        for (number, row) in ROWS.iter().enumerate() {
            let hang = match row.cause {
                Cause::MissingFolder => hang_files,
                Cause::BusyPort => hang_port,
                // The agent waits for none of these.
                Cause::MissingAddress | Cause::MissingInterface | Cause::MissingService => continue,
            };
            let host = cluster.files().invite(&format!("host-{number}")).with_config_directory();
            scope.spawn(move || hang(row, host, &cluster.servers[0]));
        }
    });
}

fn hang_data_directory(host: Agent, server: &Agent) {
    let mut host = start(host);
    let _disk = DeadDisk::mount(&host.data_directory());
    // The agent then writes its credentials again.
    host.signal(Signal::HUP);
    assert_unharmed(&host, server);
    doctor::wait_for(server, &[(&format!("error disk {}:", host.name), "does not respond")]);
    stop(&mut host);
}

fn hang_settings(host: Agent, server: &Agent) {
    let mut host = start(host.argument("-auto-reload-config"));
    let _disk = DeadDisk::mount(&host.config_directory());
    host.signal(Signal::HUP);
    assert_unharmed(&host, server);
    doctor::wait_for(server, &[(&format!("warning reload {}:", host.name), "does not respond")]);
    stop(&mut host);

    // A start needs them, and waits.
    host.start();
    stop(&mut host);
}

fn hang_programs(host: Agent, server: &Agent) {
    let program = folder(&host).join("program");
    fs::create_dir(folder(&host)).unwrap();
    fs::copy("/bin/true", &program).unwrap();
    let check = |id| json!({"id": id, "name": id, "service_id": "job", "args": [program], "interval": "1s"});
    let settings = json!({
        "enable_local_script_checks": true,
        "service": {"name": "job", "token": server.token()},
        "checks": (["a", "b", "c", "d"].map(check)),
        "watches": [{"type": "checks", "args": [program]}, {"type": "checks", "args": ["sleep", "600"]}],
    });
    host.write_file("programs.json", &settings.to_string());
    let mut host = start(host);
    wait_for_instances(server, "job", 1);

    let _disk = DeadDisk::mount(&folder(&host));
    assert_unharmed(&host, server);
    wait::until("its checks fail", WITHIN, || wait::ensure(server.passing("job")?.is_empty(), String::new));
    stop(&mut host);
}

/// A pipe that is open, and full.
fn stalled_pipe(path: &Path) -> File {
    succeeded(child::command("mkfifo").arg(path));
    let nonblocking = OFlags::NONBLOCK.bits().cast_signed();
    let mut pipe = File::options().read(true).write(true).custom_flags(nonblocking).open(path).unwrap();
    while pipe.write(&[b'\n'; 4096]).is_ok() {}
    pipe
}

fn stall_logs(host: Agent, server: &Agent) {
    let paths =
        [format!("{}.out", host.name), "agent.log".into(), "audit.log".into()].map(|name| host.directory().join(name));
    let _pipes = paths.each_ref().map(|path| stalled_pipe(path));
    let settings = json!({"log_file": paths[1], "audit": {"enabled": true, "sink": {"file": {"path": paths[2]}}}});
    host.write_file("logs.json", &settings.to_string());
    let mut host = start(host);
    // A failing test reads this file.
    fs::remove_file(&paths[0]).unwrap();

    assert_unharmed(&host, server);
    doctor::wait_for(server, &[(&format!("warning log {}:", host.name), "the log file, standard output")]);
    stop(&mut host);
}

#[test]
fn no_disk_program_or_log_stops_an_agent() {
    if !DeadDisk::is_possible() || !enter_test() {
        return;
    }
    let cluster = &Cluster::init(1, 0);
    thread::scope(|scope| {
        for (number, hang) in [hang_data_directory, hang_settings, hang_programs, stall_logs].into_iter().enumerate() {
            let host = cluster.files().invite(&format!("host-{number}")).with_config_directory();
            scope.spawn(move || hang(host, &cluster.servers[0]));
        }
    });
}

#[test]
fn the_reason_of_a_failure_is_written_beside_a_stalled_log() {
    let mut agent = Agent::sidecar("host").argument(format!("-join=127.0.0.1:{}", lictor_tests::ports::free()));
    let output = agent.directory().join("host.out");
    let _pipe = stalled_pipe(&output);
    agent.start();
    fs::remove_file(output).unwrap();
    assert!(agent.ends_within(STOP_LIMIT));
    assert!(agent.log().contains("refused"), "{}", agent.log());
    assert_eq!(agent.wait_for_end().code(), Some(1));
}
