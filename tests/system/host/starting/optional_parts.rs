//! Breaks each optional part in turn, at a reload and at a start. Each row has its own host. `hanging` lets the same parts hang.

use std::{
    fs,
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    thread,
};

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{
    child,
    cluster::Cluster,
    command::{attempt, succeeded},
    dns::{self, Transport::Udp},
    doctor, http, installed,
    mocks::public_dns::Upstream,
    namespaces::enter_test,
    tier,
};
use serde_json::json;

use super::*;

pub(super) const PORT: u16 = 9000;
/// An address that a bridge gets late.
const BRIDGE: &str = "192.0.2.7";
const LATE_ADDRESS: &str = "10.9.0.1";

pub(super) struct Row {
    pub part: &'static str,
    /// With placeholders for the host's address, `PORT`, `BRIDGE` and the folder of [`Cause::MissingFolder`].
    settings: &'static str,
    pub cause: Cause,
    /// Otherwise a reload leaves the setting to the next start.
    is_reloaded: bool,
    pub works: fn(&Agent) -> bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cause {
    /// A file is in the place of the folder.
    MissingFolder,
    BusyPort,
    MissingAddress,
    MissingInterface,
    MissingService,
}

pub(super) const ROWS: [Row; 14] = [
    Row {
        part: "the address of a template",
        settings: r#"addresses { grpc = "OWN {{ GetInterfaceIP \"late0\" }}" }"#,
        cause: Cause::MissingInterface,
        is_reloaded: false,
        works: |host| TcpStream::connect((LATE_ADDRESS, host.ports.grpc)).is_ok(),
    },
    Row {
        part: "a port of DNS",
        settings: r#"addresses { dns = "OWN BRIDGE" }"#,
        cause: Cause::MissingAddress,
        is_reloaded: false,
        works: |host| {
            dns::Client::at(SocketAddr::new(BRIDGE.parse().unwrap(), host.ports.dns))
                .addresses("consul.service.consul")
                .is_ok()
        },
    },
    Row {
        part: "a port of HTTP",
        settings: "ports { http = PORT }",
        cause: Cause::BusyPort,
        is_reloaded: false,
        works: |host| http::Client::at(host.address(PORT)).json("/v1/status/leader").is_ok(),
    },
    Row {
        part: "a port of HTTP",
        settings: r#"addresses { http = "OWN unix://FOLDER/socket" }"#,
        cause: Cause::MissingFolder,
        is_reloaded: false,
        works: |host| UnixStream::connect(folder(host).join("socket")).is_ok(),
    },
    Row {
        part: "a port of gRPC",
        settings: "ports { grpc = PORT }",
        cause: Cause::BusyPort,
        is_reloaded: false,
        works: listens,
    },
    Row {
        part: "a port of encrypted DNS",
        settings: "ports { dns_tls = PORT }",
        cause: Cause::BusyPort,
        is_reloaded: false,
        works: listens,
    },
    Row {
        part: "a port of the service proxy",
        settings: r#"service_proxy { forward { "OWN:PORT" = "db" } }"#,
        cause: Cause::BusyPort,
        is_reloaded: true,
        works: listens,
    },
    Row {
        part: "the certificates for clients",
        settings: r#"ports { https = PORT } tls { https { cert_file = "FOLDER/own.pem" key_file = "FOLDER/key.pem" } }"#,
        cause: Cause::MissingFolder,
        is_reloaded: true,
        works: |host| {
            assert!(http::Client::at(host.address(PORT)).json("/v1/status/leader").is_err(), "it serves without TLS");
            let url = format!("https://{}/v1/status/leader", host.address(PORT));
            attempt(child::command("curl").args(["-skf", "--noproxy", "*", &url])).is_ok()
        },
    },
    Row {
        part: "the hosts file",
        settings: r#"dns_config { hosts_file = "FOLDER/hosts" }"#,
        cause: Cause::MissingFolder,
        is_reloaded: true,
        works: |host| resolves(host, "printer"),
    },
    Row {
        part: "the file of recursors",
        settings: r#"dns_config { recursors_file = "FOLDER/resolv.conf" }"#,
        cause: Cause::MissingFolder,
        is_reloaded: true,
        works: |host| resolves(host, "www.example.test"),
    },
    Row {
        part: "a zone",
        settings: r#"recursors = ["127.0.0.53"] dns_config { zone_files { "example.test" = "FOLDER/zone" } }"#,
        cause: Cause::MissingFolder,
        is_reloaded: true,
        works: |host| {
            let code = host.dns().ask(Udp, "www.example.test", RecordType::A).unwrap().metadata.response_code;
            assert!(matches!(code, ResponseCode::ServFail | ResponseCode::NXDomain), "{code} from the recursor");
            code == ResponseCode::NXDomain
        },
    },
    Row {
        part: "a check of a missing service",
        settings: r#"check { name = "ready" service_id = "web" ttl = "1h" }"#,
        cause: Cause::MissingService,
        is_reloaded: true,
        works: |host| host.http().json("/v1/agent/checks").unwrap().get("ready").is_some(),
    },
    Row {
        part: "the log file",
        settings: r#"log_file = "FOLDER/agent.log""#,
        cause: Cause::MissingFolder,
        is_reloaded: false,
        works: |host| {
            fs::read_to_string(folder(host).join("agent.log")).is_ok_and(|log| log.contains("no longer left out"))
        },
    },
    Row {
        part: "the PID file",
        settings: r#"pid_file = "FOLDER/pid""#,
        cause: Cause::MissingFolder,
        is_reloaded: false,
        works: |host| {
            fs::read_to_string(folder(host).join("pid")).is_ok_and(|pid| pid.trim() == host.pid().to_string())
        },
    },
];

impl Row {
    pub fn configure(&self, host: &Agent) {
        let settings = self.settings.replace("PORT", &PORT.to_string()).replace("BRIDGE", BRIDGE);
        let settings = settings.replace("OWN", &host.address(0).ip().to_string());
        host.write_file("part.hcl", &settings.replace("FOLDER", folder(host).to_str().unwrap()));
    }
}

pub(super) fn folder(host: &Agent) -> PathBuf {
    host.directory().join("folder")
}

fn listens(host: &Agent) -> bool {
    TcpStream::connect(host.address(PORT)).is_ok()
}

fn resolves(host: &Agent, name: &str) -> bool {
    host.dns().addresses(name).is_ok_and(|addresses| !addresses.is_empty())
}

fn ip(arguments: &str) {
    succeeded(child::command("ip").args(arguments.split(' ')));
}

pub(super) fn create_folder(folder: &Path) {
    let certified = rcgen::generate_simple_self_signed(["host.test".into()]).unwrap();
    fs::create_dir(folder).unwrap();
    for (name, text) in [
        ("hosts", "10.0.0.8 printer"),
        ("resolv.conf", "nameserver 127.0.0.53"),
        ("zone", "@ SOA ns hostmaster 1 3600 600 86400 60"),
        ("own.pem", &certified.cert.pem()),
        ("key.pem", &certified.signing_key.serialize_pem()),
    ] {
        fs::write(folder.join(name), text).unwrap();
    }
}

fn break_and_repair(row: &Row, cluster: &Cluster, name: &str) {
    let server = &cluster.servers[0];
    let mut host = cluster.files().invite(name).with_config_directory().started();
    let other_program = (row.cause == Cause::BusyPort).then(|| TcpListener::bind(host.address(PORT)).unwrap());
    fs::write(folder(&host), "").unwrap();
    row.configure(&host);

    assert_eq!(reload(&host).is_err(), row.is_reloaded, "{}", row.part);
    wait::until(&format!("the doctor warns of {}", row.part), WITHIN, || {
        let lines = doctor::findings(server)?;
        let has = |kind: &str, text| {
            lines.iter().any(|line| line.contains(&format!(" {kind} {name}:")) && line.contains(text))
        };
        wait::ensure(has("next-start", row.part) && has("reload", "") == row.is_reloaded, || lines.join("\n"))
    });
    wait_for_instances(&host, "consul", 1);

    host.terminate();
    host.start();
    wait_for_instances(&host, "consul", 1);
    doctor::wait_for(server, &[(&format!("error left-out {name}:"), row.part)]);
    assert!(other_program.is_some() || !(row.works)(&host), "{}", row.part);
    if row.is_reloaded {
        reload(&host).expect("a part that is left out holds back no other change");
    }

    match row.cause {
        Cause::MissingFolder => {
            fs::remove_file(folder(&host)).unwrap();
            create_folder(&folder(&host));
        }
        Cause::BusyPort => drop(other_program),
        Cause::MissingAddress => ip(&format!("address add {BRIDGE} dev lo")),
        Cause::MissingInterface => {
            ip("link add late0 up type veth peer name late1");
            ip(&format!("address add {LATE_ADDRESS} dev late0"));
        }
        Cause::MissingService => _ = host.http().put("/v1/agent/service/register", &json!({"Name": "web"})).unwrap(),
    }
    wait::until(&format!("{} works", row.part), WITHIN, || wait::ensure((row.works)(&host), || host.log()));
    doctor::wait_for_none(server, &format!("left-out {name}:"));
    doctor::wait_for_none(server, &format!("next-start {name}:"));
    host.terminate();
}

#[tier(programs)]
#[test]
fn each_is_left_out_named_and_tried_again() {
    if installed::find("curl", "curl").is_none() || !enter_test() {
        return;
    }
    let _recursor = Upstream::start_at([127, 0, 0, 53].into()).unwrap();
    let cluster = &Cluster::init(1, 0);
    thread::scope(|scope| {
        for (number, row) in ROWS.iter().enumerate() {
            scope.spawn(move || break_and_repair(row, cluster, &format!("host-{number}")));
        }
    });
}

#[test]
fn an_address_of_dns_is_served_with_both_protocols_or_not_at_all() {
    let agent = Agent::dev("node");
    let second = SocketAddr::from((lictor_tests::ports::free_address(), agent.ports.dns));
    let other_program = UdpSocket::bind(second).unwrap();
    let agent = agent.argument(format!(r#"-hcl=addresses {{ dns = "127.0.0.1 {}" }}"#, second.ip())).started();
    doctor::wait_for(&agent, &[("error left-out node", "(UDP)")]);

    drop(other_program);
    doctor::wait_for_none(&agent, "left-out");
    for client in [dns::Client::at(second), dns::Client::at(second).over_tcp()] {
        assert_eq!(client.addresses("node.node.consul").unwrap().len(), 1);
    }
}

#[tier(programs)]
#[test]
fn a_late_address_of_dns_is_the_agents_own() {
    if !enter_test() {
        return;
    }
    let agent = Agent::dev("node").with_dns_port(53).with_config_directory();
    let file = agent.directory().join("resolv.conf");
    fs::write(&file, format!("nameserver {LATE_ADDRESS}")).unwrap();
    let settings = json!({
        "addresses": {"dns": r#"127.0.0.1 {{ GetInterfaceIP "late0" }}"#},
        "dns_config": {"recursors_file": file},
    });
    agent.write_file("late.json", &settings.to_string());
    let agent = agent.started();

    ip("link add late0 up type veth peer name late1");
    ip(&format!("address add {LATE_ADDRESS} dev late0"));
    doctor::wait_for(&agent, &[("warning resolver node", "names no server but the agent")]);
    reload(&agent).unwrap();
    assert!(!agent.log().contains("requires a restart"), "{}", agent.log());
}
