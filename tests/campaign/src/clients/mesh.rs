//! The mesh lets no denied call in, and allowed calls outlast rotations of the root and outages of the servers.
//!
//! An intention lets every service call `guarded`, so each denial depends on a row of its own. Every agent is asked to authorize
//! callers, and every sidecar is the proxy of `guarded` and of two callers. The application runs in this process. Each datacenter has
//! its own callers, and all have the intentions of the first.

use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader, Write},
    net::{Ipv4Addr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use rand::RngExt;
use serde_json::{Value, json};

use super::{
    Workload,
    caller::{Caller, own_ip},
    locked, taken,
};
use crate::{
    installation::{Installation, Node, tokens},
    oracles::{Oracle, Violation},
    timeline::{Span, Timeline, Trouble, clock, now},
};

pub const GUARDED: &str = "guarded";
/// The two callers, each with the port of its upstream.
const ADMITTED: (&str, u16) = ("admitted", 8591);
const BARRED: (&str, u16) = ("barred", 8592);
/// The services whose proxy a sidecar is.
pub const SERVICES: [&str; 3] = [GUARDED, ADMITTED.0, BARRED.0];
/// The sources and actions that every backup has. In this order, no moment lets `barred` in.
pub const INTENTIONS: [(&str, &str); 2] = [(BARRED.0, "deny"), ("*", "allow")];

const FIRST_PUBLIC_PORT: u16 = 8595;
pub const AUTHORIZE: &str = "/v1/agent/connect/authorize";
pub const DENY: &str = r#"{"Action": "deny"}"#;
const CALL_LIMIT: Duration = Duration::from_secs(10);
/// All denials are in one entry, which every write sends to all agents.
const MAX_DENIALS_OF_PERIOD: usize = 40;

pub struct Mesh {
    application_port: u16,
    /// The agents with an open call.
    calling: Arc<Mutex<BTreeSet<usize>>>,
    records: Arc<Mutex<Records>>,
}

#[derive(Default)]
struct Records {
    /// The sources of the acknowledged denials.
    denied: Vec<String>,
    /// What nothing excuses.
    breaches: Vec<String>,
    /// The agent, the time and the failure of each allowed call.
    calls: Vec<(usize, Span, Option<String>)>,
    questions: usize,
}

pub fn intention_path(source: &str, destination: &str) -> String {
    format!("/v1/connect/intentions/exact?source={source}&destination={destination}")
}

/// `authorize` ignores the trust domain.
pub fn question(source: &str, destination: &str) -> String {
    let uri = format!("spiffe://11111111-2222-4333-8444-555555555555.consul/ns/default/dc/dc1/svc/{source}");
    json!({"Target": destination, "ClientCertURI": uri}).to_string()
}

impl Mesh {
    pub fn start() -> Self {
        let listener = TcpListener::bind("0.0.0.0:0").unwrap_or_else(|error| panic!("a port for the mesh: {error}"));
        let application_port = listener.local_addr().map_or(0, |address| address.port());
        let records = Arc::<Mutex<Records>>::default();
        let shared = records.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let records = shared.clone();
                thread::spawn(move || serve(&stream, &records));
            }
        });
        Self { application_port, calling: Arc::default(), records }
    }

    /// Registers the services that the sidecar lacks, as applications do on a new host. An emptied one may have taken them from the
    /// registry, but not their tokens.
    fn register(&self, sidecar: &Node, lacks_tokens: bool) -> Result<(), String> {
        let agent = sidecar.http().showing(Some(tokens::WRITER));
        let present = agent.json("/v1/agent/services")?;
        let application = own_ip(sidecar.address()).ok_or("no route to its host")?;
        let calls = |port| json!({"Upstreams": [{"DestinationName": GUARDED, "LocalBindAddress": "0.0.0.0", "LocalBindPort": port}]});
        let serves = json!({"LocalServiceAddress": application, "LocalServicePort": self.application_port});

        for ((name, proxy), port) in
            SERVICES.iter().zip([serves, calls(ADMITTED.1), calls(BARRED.1)]).zip(FIRST_PUBLIC_PORT..)
        {
            if lacks_tokens || present[format!("{name}-sidecar-proxy")].is_null() {
                let checks = json!([{"Name": "ready", "TTL": "8760h", "Status": "passing"}]);
                let sidecar = json!({"Port": port, "Checks": checks, "Proxy": proxy});
                let service =
                    json!({"Name": name, "Port": self.application_port, "Connect": {"SidecarService": sidecar}});
                agent.put("/v1/agent/service/register", &service)?;
            }
        }
        Ok(())
    }

    fn ask(&self, caller: &mut Caller) {
        let (source, _) = BARRED;
        let reply = caller.send(Some(tokens::WRITER), "POST", AUTHORIZE, &question(source, GUARDED));

        let mut records = locked(&self.records);
        records.questions += 1;
        if reply.json().is_some_and(|answer| answer["Authorized"] != false) {
            let name = caller.shared.timeline().members[caller.agent].name.clone();
            records.breaches.push(format!("{name} at {} lets {source} in: {}", reply.span, reply.describe()));
        }
    }

    /// The agent has this leaf, or gets it now.
    fn read_leaf(&self, caller: &mut Caller) {
        let path = format!("/v1/agent/connect/ca/leaf/{}", ADMITTED.0);
        let Some(leaf) = caller.send(Some(tokens::WRITER), "GET", &path, "").json() else { return };
        if !leaf["ServiceURI"].as_str().is_some_and(|uri| uri.ends_with(&format!("/svc/{}", ADMITTED.0))) {
            locked(&self.records).breaches.push(format!("{path} at {} is for {}", clock(now()), leaf["ServiceURI"]));
        }
    }

    fn start_call(&self, caller: &mut Caller) {
        if caller.shared.timeline().members[caller.agent].is_server || !locked(&self.calling).insert(caller.agent) {
            return;
        }
        caller.sent += 1;
        let source = if caller.random.random_bool(0.5) { ADMITTED } else { BARRED };
        let Caller { agent, address, .. } = *caller;
        let calling = self.calling.clone();
        let records = self.records.clone();
        // A call may take long, and must not delay the other workloads.
        thread::spawn(move || {
            let start = now();
            let result = call(address, source);
            if source == ADMITTED {
                locked(&records).calls.push((agent, Span::since(start), result.err().map(|error| error.to_string())));
            }
            locked(&calling).remove(&agent);
        });
    }
}

/// Each caller sends its name, and gets it back.
fn serve(mut stream: &TcpStream, records: &Mutex<Records>) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    if !line.is_empty() && line.trim_end() != ADMITTED.0 {
        let proxy = stream.peer_addr()?.ip();
        locked(records).breaches.push(format!("the proxy on {proxy} has passed {line:?} at {}", clock(now())));
    }
    stream.write_all(line.as_bytes())
}

fn call(agent: Ipv4Addr, (source, port): (&str, u16)) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&(agent, port).into(), CALL_LIMIT)?;
    stream.set_read_timeout(Some(CALL_LIMIT))?;
    stream.write_all(format!("{source}\n").as_bytes())?;
    match BufReader::new(stream).read_line(&mut String::new())? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

fn decides(agent: &Node, source: &str, expected: bool) -> Result<(), String> {
    let answer = agent.http().require("POST", AUTHORIZE, question(source, GUARDED).as_bytes())?;
    match serde_json::from_slice::<Value>(&answer.body) {
        Ok(body) if body["Authorized"] == expected => Ok(()),
        _ => Err(format!("{source} gets {}", answer.text())),
    }
}

/// Whether only servers have been down since the last calm period.
fn is_promised(timeline: &Timeline, call: Span) -> bool {
    let mut troubles = timeline.during(Span { to: call.to, ..Span::ALWAYS });
    troubles.all(|(trouble, _)| matches!(trouble, Trouble::Down(agent) if timeline.members[agent].is_server))
}

impl Workload for Mesh {
    fn read(&self, caller: &mut Caller) {
        match caller.random.random_range(0..5) {
            0 => self.read_leaf(caller),
            1 | 2 => self.ask(caller),
            _ => self.start_call(caller),
        }
    }

    fn write(&self, caller: &mut Caller) {
        if caller.random.random_bool(0.9) || locked(&self.records).denied.len() >= MAX_DENIALS_OF_PERIOD {
            return;
        }
        let source = format!("denied-{}", caller.unique());
        let path = intention_path(&source, GUARDED);
        // A further datacenter forwards the write to the first, so its own majority promises nothing.
        let reply = match caller.datacenter {
            0 => caller.demand("PUT", &path, DENY, &[200]),
            _ => caller.send(Some(tokens::WRITER), "PUT", &path, DENY),
        };
        if reply.with_status(200).is_some() {
            locked(&self.records).denied.push(source);
        }
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        let agents: Vec<&Node> = installation.select(|_| true).into_iter().map(|at| &installation.nodes[at]).collect();
        let sidecars = || agents.iter().filter(|node| !node.is_server);
        let violated =
            |node: &Node, error: String| Oracle::Mesh.violated(format!("{} without any fault: {error}", node.name));
        for at in installation.select(|node| !node.is_server) {
            let node = &installation.nodes[at];
            let timeline = installation.timeline().clone();
            let lacks_tokens =
                timeline.times(Trouble::Replaced(at)) > 0 || installation.may_have_lost_journal(&timeline, at);
            self.register(node, lacks_tokens).map_err(|error| violated(node, error))?;
        }

        let mut denied = vec![BARRED.0.to_owned()];
        if installation.timeline().rollbacks.is_empty() {
            denied.extend(locked(&self.records).denied.clone());
        }
        for node in &agents {
            decides(node, ADMITTED.0, true).map_err(|error| violated(node, error))?;
            denied.iter().try_for_each(|source| decides(node, source, false)).map_err(|error| violated(node, error))?;
        }

        // Each proxy has its leaf, so it can do without servers from now on.
        for node in sidecars() {
            for name in SERVICES {
                node.http()
                    .json(&format!("/v1/agent/connect/ca/leaf/{name}"))
                    .map_err(|error| violated(node, error))?;
            }
            call(node.address(), ADMITTED).map_err(|error| violated(node, format!("an allowed call: {error}")))?;
        }
        Ok(())
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let Records { breaches, mut calls, questions, .. } = taken(&self.records);
        if let Some(fault) = breaches.first() {
            return Err(Oracle::Mesh.violated(fault));
        }
        calls.retain(|(_, span, _)| span.from >= installation.calm_since && is_promised(timeline, *span));
        match calls.iter().find_map(|(agent, span, failure)| Some((agent, span, failure.as_ref()?))) {
            Some((agent, span, failure)) => {
                let name = &timeline.members[*agent].name;
                Err(Oracle::Mesh.violated(format!("an allowed call from {name} at {span} has failed: {failure}")))
            }
            None => Ok(questions + calls.len()),
        }
    }
}
