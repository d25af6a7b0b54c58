//! Connections and bytes through a pair of proxies with mutual TLS: `connect proxy`, by turns with Consul's and with HAProxy.
//!
//! Both proxies count, and so does the agent, which authorizes each connection. HAProxy has the same leaves as Lictor's
//! proxies, but checks no intention.

use std::{fs, net::TcpStream, path::Path, time::Duration};

use lictor_tests::{agent::Agent, binary, child, http::Client, ports, process::Process, wait};
use serde_json::json;

use crate::{
    figure::Figure,
    floor::{Floor, Running},
    load::wrk::Requests,
    processor::Processes,
    sections::{Effort, ONCE, throughput},
    supervise::program,
};

const RUN_SECONDS: u64 = 2;
const TIMES_CONSUL: f64 = 1.5;
const START_LIMIT: Duration = Duration::from_secs(30);
const MIB: usize = 1 << 20;

struct Load {
    what: &'static str,
    unit: &'static str,
    response_bytes: usize,
    requests: Requests<'static>,
    /// Whether the budget relative to Consul applies.
    has_budget: bool,
}

const LOADS: [Load; 2] = [
    Load {
        what: "new connections",
        unit: "/CPU-s",
        response_bytes: 100,
        requests: Requests { path: "/", header: "Connection: close", script: "", callers: 16 },
        has_budget: true,
    },
    Load {
        what: "bytes",
        unit: "MiB/CPU-s",
        response_bytes: MIB,
        requests: Requests { path: "/", header: "", script: "", callers: 4 },
        has_budget: false,
    },
];

/// The proxy of a caller, and that of the application.
struct Pair {
    name: &'static str,
    /// Where the caller connects.
    port: u16,
    processes: Processes,
    _proxies: [Process; 2],
}

pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    for load in &LOADS {
        let lictor = Agent::dev("lictor").argument("-hcl=mesh { enabled = true }").started();
        let consul = effort.consul.map(|program| {
            let agent = Agent::dev("consul").of_program(program).argument("-hcl=disable_update_check = true");
            (program, agent.started_unsettled())
        });
        let application = Running::start(Floor::Http(load.response_bytes), lictor.directory());

        let mut pairs = vec![built_in("Lictor", &binary::path("lictor"), &lictor, application.port)];
        pairs.push(haproxy(&lictor, application.port));
        pairs.extend(consul.iter().map(|(program, agent)| built_in("Consul", program, agent, application.port)));
        let mut figures = measure(effort, load, &pairs, lictor.directory());

        if let (Some(of_consul), true) = (figures.get(2).map(|figure| figure.value), load.has_budget) {
            figures[0] = figures[0].clone().at_least(TIMES_CONSUL * of_consul);
        }
        figures.into_iter().for_each(&mut *give);
    }
}

/// The median of each pair.
fn measure(effort: Effort, load: &Load, pairs: &[Pair], directory: &Path) -> Vec<Figure> {
    for pair in pairs {
        let answers = || Client::new(pair.port).require("GET", "/", b"");
        wait::until(&format!("a call through {}", pair.name), START_LIMIT, answers);
    }

    let mut runs = vec![Vec::new(); pairs.len()];
    for _ in 0..effort.choose(1, 5) {
        for (pair, runs) in pairs.iter().zip(&mut runs) {
            let (work, note) = throughput(ONCE, &pair.processes, pair.port, load.requests, RUN_SECONDS, directory);
            runs.push(
                Figure::new(format!("{}, {}", load.what, pair.name), work.per_cpu_second(), load.unit).noted(note),
            );
        }
    }
    let median = |mut runs: Vec<Figure>| {
        runs.sort_by(|one, other| one.value.total_cmp(&other.value));
        runs.swap_remove(runs.len() / 2)
    };
    runs.into_iter().map(median).collect()
}

/// `connect proxy` of this program, for `web` and for its upstream `db`.
fn built_in(name: &'static str, program: &Path, agent: &Agent, application: u16) -> Pair {
    let port = ports::free();
    let calls_db = json!({"Upstreams": [{"DestinationName": "db", "LocalBindPort": port}]});
    let proxies = [("db", json!({})), ("web", calls_db)].map(|(service, proxy)| {
        let public_port = ports::free();
        let checks = json!([{"Name": "ready", "TTL": "1h", "Status": "passing"}]);
        let connect = json!({"SidecarService": {"Port": public_port, "Checks": checks, "Proxy": proxy}});
        let body = json!({"Name": service, "Address": "127.0.0.1", "Port": application, "Connect": connect});
        wait::until("a registration", START_LIMIT, || agent.http().put("/v1/agent/service/register", &body));
        wait::until("a leaf", START_LIMIT, || agent.http().json(&format!("/v1/agent/connect/ca/leaf/{service}")));

        let mut command = child::command(program);
        command.args(["connect", "proxy", "-sidecar-for", service]);
        command.arg(format!("-http-addr={}", agent.address(agent.ports.http)));
        let process = Process::start(&format!("proxy-{service}"), agent.directory(), &mut command);
        wait::until("its listener", START_LIMIT, || TcpStream::connect(agent.address(public_port)));
        process
    });
    let processes = Processes::all(&[("server", proxies[0].id()), ("client", proxies[1].id()), ("agent", agent.pid())]);
    Pair { name, port, processes, _proxies: proxies }
}

fn haproxy(agent: &Agent, application: u16) -> Pair {
    let write = |name: &str, text: String| {
        let path = agent.directory().join(name).display().to_string();
        fs::write(&path, text).unwrap_or_else(|error| panic!("{path}: {error}"));
        path
    };
    let read = |path: &str| agent.http().json(path).unwrap_or_else(|error| panic!("{error}"));
    let roots = read("/v1/agent/connect/ca/roots");
    let roots = write("roots.pem", roots["Roots"][0]["RootCert"].as_str().unwrap_or_default().into());
    let tls = |service: &str| {
        let leaf = read(&format!("/v1/agent/connect/ca/leaf/{service}"));
        let text = ["CertPEM", "PrivateKeyPEM"].map(|field| leaf[field].as_str().unwrap_or_default()).join("\n");
        format!("ssl crt {} ca-file {roots} verify required", write(&format!("{service}.pem"), text))
    };

    let [port, public_port] = [(); 2].map(|()| ports::free());
    let sides = [
        ("db", format!("bind 127.0.0.1:{public_port} {}\n server db 127.0.0.1:{application}", tls("db"))),
        ("web", format!("bind 127.0.0.1:{port}\n server db 127.0.0.1:{public_port} {}", tls("web"))),
    ];
    let proxies = sides.map(|(service, lines)| {
        let settings = format!(
            "global\n nbthread 1\n maxconn 400\n\
             defaults\n mode tcp\n timeout connect 1s\n timeout client 1m\n timeout server 1m\n\
             listen {service}\n {lines}\n"
        );
        let mut command = child::command(program("haproxy").expect("haproxy is not in PATH"));
        command.args(["-db", "-f", &write(&format!("{service}.cfg"), settings)]);
        Process::start(&format!("haproxy-{service}"), agent.directory(), &mut command)
    });
    let processes = Processes::all(&[("server", proxies[0].id()), ("client", proxies[1].id())]);
    Pair { name: "HAProxy", port, processes, _proxies: proxies }
}
