//! The mesh, in clusters of `lictor init -mesh`. This file has the steps that its tests share, and `tls` a native application.

mod agent_proxy;
mod authority;
mod bootstrap;
mod commands;
mod datacenters;
mod distrust;
mod envoy;
mod intentions;
mod leaves;
mod outages;
mod proxy;
mod restores;
mod stored_revocations;
mod switch;
mod tls;
mod traefik;

use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpStream},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    command::succeeded,
    http, ports, wait,
};
use serde_json::{Value, json};

/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
/// Longest time that a call waits for its answer.
const CALL_LIMIT: Duration = Duration::from_secs(10);

/// A cluster with default deny, whose agents all have the first root.
fn cluster(servers: usize, sidecars: usize) -> Cluster {
    cluster_with(servers, sidecars, |agent| agent)
}

/// Like [`cluster`], with `configure` applied to every agent before its start.
fn cluster_with(servers: usize, sidecars: usize, configure: impl Fn(Agent) -> Agent) -> Cluster {
    let cluster = Cluster::init_mesh(servers, sidecars, configure);
    for agent in cluster.agents() {
        wait::until(&format!("{} has a root", agent.name), LIMIT, || active_root(agent));
    }
    cluster
}

/// Runs an operator's command, which must succeed.
fn admin(cluster: &Cluster, arguments: &[&str]) -> String {
    succeeded(&mut cluster.files().admin(arguments))
}

/// The ID of the root that signs, according to this agent.
fn active_root(agent: &Agent) -> Result<String, String> {
    let roots = agent.http().json("/v1/agent/connect/ca/roots")?;
    roots["ActiveRootID"].as_str().filter(|id| !id.is_empty()).map(str::to_owned).ok_or_else(|| roots.to_string())
}

/// Waits until all agents name the first server's active root, and returns its ID.
fn wait_for_root(cluster: &Cluster) -> String {
    wait::until("all agents have one root", LIMIT, || {
        let ids = cluster.agents().map(active_root).collect::<Result<Vec<_>, _>>()?;
        wait::ensure(ids.iter().all(|id| *id == ids[0]), || format!("{ids:?}")).map(|()| ids[0].clone())
    })
}

/// The IDs of all trusted roots, sorted.
fn root_ids(agent: &Agent) -> Vec<String> {
    texts(&agent.http().json("/v1/agent/connect/ca/roots").unwrap()["Roots"], "/ID")
}

fn trust_domain(agent: &Agent) -> String {
    agent.http().json("/v1/agent/connect/ca/roots").unwrap()["TrustDomain"].as_str().unwrap().into()
}

/// Writes the CA's `Config` as the operator.
fn set_ca(agent: &Agent, config: &Value) -> Result<(), String> {
    agent.http().put("/v1/connect/ca/configuration", &json!({"Provider": "consul", "Config": config})).map(drop)
}

/// Creates a token with the identity of a service. Every running agent knows it afterwards.
fn token(cluster: &Cluster, service: &str) -> &'static str {
    token_with(cluster, &json!({"ServiceIdentities": [{"ServiceName": service}]}))
}

/// Like [`token`], with a new policy of this name.
fn token_of_rules(cluster: &Cluster, name: &str, rules: &str) -> &'static str {
    cluster.servers[0].http().put("/v1/acl/policy", &json!({"Name": name, "Rules": rules})).unwrap();
    token_with(cluster, &json!({"Policies": [{"Name": name}]}))
}

/// Like [`token`], with any fields.
fn token_with(cluster: &Cluster, fields: &Value) -> &'static str {
    let created = cluster.servers[0].http().put("/v1/acl/token", fields).unwrap();
    let created: Value = serde_json::from_slice(&created.body).unwrap();
    let secret = &*created["SecretID"].as_str().unwrap().to_owned().leak();
    for agent in cluster.agents().filter(|agent| agent.is_running()) {
        wait::until("the token is known", LIMIT, || with_token(agent, secret).json("/v1/acl/token/self?stale"));
    }
    secret
}

fn with_token(agent: &Agent, token: &'static str) -> http::Client {
    agent.http().showing(Some(token))
}

/// Writes an intention as the operator. `action` is `allow` or `deny`. Other agents learn of it a moment later.
fn intend(agent: &Agent, source: &str, destination: &str, action: &str) {
    let path = format!("/v1/connect/intentions/exact?source={source}&destination={destination}");
    agent.http().put(&path, &json!({"Action": action})).unwrap();
}

/// Whether the agent lets `source` call `destination`, as a server of the mesh asks it in a handshake.
fn authorized(client: &http::Client, source: &str, destination: &str) -> Result<bool, String> {
    let roots = client.json("/v1/agent/connect/ca/roots")?;
    let domain = roots["TrustDomain"].as_str().unwrap_or_default();
    authorized_uri(client, &format!("spiffe://{domain}/ns/default/dc/dc1/svc/{source}"), destination)
}

fn authorized_uri(client: &http::Client, uri: &str, destination: &str) -> Result<bool, String> {
    let question = json!({"Target": destination, "ClientCertURI": uri}).to_string();
    let answer = client.require("POST", "/v1/agent/connect/authorize", question.as_bytes())?;
    let decision = serde_json::from_slice::<Value>(&answer.body).ok().and_then(|body| body["Authorized"].as_bool());
    decision.ok_or_else(|| answer.text())
}

/// Waits until the agent decides so.
fn wait_for_decision(agent: &Agent, source: &str, destination: &str, expected: bool) {
    wait::until(&format!("at {}, {source} => {destination} is {expected}", agent.name), LIMIT, || {
        let found = authorized(&agent.http(), source, destination)?;
        wait::ensure(found == expected, || format!("it is {found}"))
    });
}

/// Registers the service at `127.0.0.1:port` with its proxy, whose check passes, and returns the proxy's public port.
/// `upstreams` are the called services, each with its local port.
fn register(agent: &Agent, token: &'static str, service: &str, port: u16, upstreams: &[(&str, u16)]) -> u16 {
    let public_port = ports::free();
    let upstream = |(name, port): &(&str, u16)| json!({"DestinationName": name, "LocalBindPort": port});
    let sidecar = json!({
        "Port": public_port,
        "Checks": [{"Name": "ready", "TTL": "1h", "Status": "passing"}],
        "Proxy": {"Upstreams": upstreams.iter().map(upstream).collect::<Vec<_>>()},
    });
    let body = json!({"Name": service, "Address": "127.0.0.1", "Port": port, "Connect": {"SidecarService": sidecar}});
    with_token(agent, token).put("/v1/agent/service/register", &body).unwrap();
    public_port
}

/// An application on 127.0.0.1 that answers each line with its own name and that line. Dropping it closes its port.
struct Echo {
    port: u16,
    connections: Arc<AtomicUsize>,
    ended: Arc<AtomicBool>,
}

impl Echo {
    fn start(name: &'static str) -> Self {
        Self::serving(move |stream| answer_lines(name, stream))
    }

    /// Runs `serve` for each connection, in a thread of its own.
    fn serving(serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> Self {
        let (port, listener, _) = ports::bound();
        let echo = Self { port, connections: Arc::default(), ended: Arc::default() };
        let connections = Arc::clone(&echo.connections);
        let ended = Arc::clone(&echo.ended);
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !ended.load(SeqCst)) {
                connections.fetch_add(1, SeqCst);
                let serve = serve.clone();
                thread::spawn(move || serve(stream));
            }
        });
        echo
    }

    /// The number of connections that it has accepted.
    fn connections(&self) -> usize {
        self.connections.load(SeqCst)
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        self.ended.store(true, SeqCst);
        // Wakes the thread, which closes the listener.
        drop(TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)));
    }
}

/// An [`Echo`] that speaks mutual TLS itself, and asks its agent about each caller.
fn native(agent: &Agent, token: &'static str, name: &'static str) -> Echo {
    let client = with_token(agent, token);
    Echo::serving(move |stream| answer_lines(name, tls::accept(&client, name, stream)?))
}

fn answer_lines(name: &str, stream: impl Read + Write) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    while stream.read_line(&mut line)? > 0 {
        stream.get_mut().write_all(format!("{name} {line}").as_bytes())?;
        line.clear();
    }
    Ok(())
}

/// Opens a connection to this port of 127.0.0.1, whose reads end after [`CALL_LIMIT`].
fn connect(port: u16) -> Result<TcpStream, String> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(|error| format!("no listener: {error}"))?;
    stream.set_read_timeout(Some(CALL_LIMIT)).unwrap();
    Ok(stream)
}

/// Sends `hello`, and returns the line that comes back: `db hello` from the [`Echo`] named `db`.
/// The error is `silent` after [`CALL_LIMIT`], and else begins with `closed`.
fn greet(mut stream: impl Read + Write) -> Result<String, String> {
    let mut line = String::new();
    match stream.write_all(b"hello\n").and_then(|()| BufReader::new(stream).read_line(&mut line)) {
        Ok(0) => Err("closed".into()),
        Ok(_) => Ok(line.trim_end().into()),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err("silent".into()),
        Err(error) => Err(format!("closed: {error}")),
    }
}

/// [`greet`] on a new connection, such as to the port of an upstream. The error may also begin with `no listener`.
fn call(port: u16) -> Result<String, String> {
    greet(connect(port)?)
}

/// The content of all files in the agent's data directory.
fn stored_bytes(agent: &Agent) -> Vec<u8> {
    fn read(path: &Path) -> Vec<u8> {
        match path.read_dir() {
            Ok(entries) => entries.flatten().flat_map(|entry| read(&entry.path())).collect(),
            // A running agent renames files.
            Err(_) => fs::read(path).unwrap_or_default(),
        }
    }
    read(&agent.data_directory())
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}
