//! The clients for applications work with a token and TLS on a cluster from `init`, and say why they are refused.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use lictor_client::{Config, Service, State, v1::ResolveRequest};
use lictor_tests::{binary, child, cluster::Cluster, ports, process::Process, python, source, tier, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(30);
const GRPC_TLS: u16 = 8503;
const UNKNOWN_TOKEN: &str = "5ca1ab1e-0000-4000-8000-00000000dead";

/// A server and a sidecar, at which `hello` is registered with its own token.
struct Installation {
    cluster: Cluster,
    accessor: String,
    token: &'static str,
    token_file: PathBuf,
    hello_port: u16,
}

impl Installation {
    fn start() -> Self {
        let cluster = Cluster::init(1, 1);
        let sidecar = &cluster.sidecars[0];
        let created = sidecar.http().put("/v1/acl/token", &json!({"ServiceIdentities": [{"ServiceName": "hello"}]}));
        let created: Value = serde_json::from_slice(&created.unwrap().body).unwrap();
        let accessor = created["AccessorID"].as_str().unwrap().to_owned();
        let token = &*created["SecretID"].as_str().unwrap().to_owned().leak();
        let token_file = sidecar.directory().join("hello.token");
        fs::write(&token_file, format!("{token}\n")).unwrap();

        let hello_port = ports::free();
        let service = json!({"Name": "hello", "Address": "127.0.0.1", "Port": hello_port});
        sidecar.http().showing(Some(token)).put("/v1/agent/service/register", &service).unwrap();
        Self { cluster, accessor, token, token_file, hello_port }
    }

    fn sidecar_address(&self) -> String {
        let sidecar = &self.cluster.sidecars[0];
        sidecar.address(sidecar.ports.grpc).to_string()
    }

    fn tls_address(&self) -> String {
        format!("https://{}", self.cluster.servers[0].address(GRPC_TLS))
    }

    fn server_file(&self, name: &str) -> PathBuf {
        let folder = self.cluster.servers[0].address(GRPC_TLS).ip().to_string();
        self.cluster.files().directory().join(folder).join(name)
    }

    fn require_client_certificates(&mut self) {
        fs::write(self.server_file("verify.hcl"), "tls { grpc { verify_incoming = true } }").unwrap();
        self.cluster.servers[0].kill();
        self.cluster.servers[0].start();
        self.cluster.settle();
    }

    fn delete_token(&self) {
        self.cluster.servers[0].http().require("DELETE", &format!("/v1/acl/token/{}", self.accessor), b"").unwrap();
    }
}

/// A program with its own output files.
struct Program {
    process: Process,
    _directory: TempDir,
}

impl Program {
    fn start(command: &mut Command) -> Self {
        let directory = TempDir::new().unwrap();
        Self { process: Process::start("program", directory.path(), command), _directory: directory }
    }

    fn prints(&self, text: &str) {
        wait_for_text(text, || self.process.output() + &self.process.log());
    }

    fn fails_with(mut self, text: &str) {
        self.prints(text);
        assert_eq!(self.process.wait(LIMIT).code(), Some(1));
        assert!(!self.process.log().contains("Traceback"), "{}", self.process.log());
    }
}

fn wait_for_text(text: &str, read: impl Fn() -> String) {
    wait::until(text, LIMIT, || {
        let found = read();
        wait::ensure(found.contains(text), || found)
    });
}

/// Waits until a new watch has `text` in its state or its trouble.
fn watch_shows(config: &Config, text: &str) {
    let watch = lictor_client::Agent::new(config).unwrap().watch(Service::named("hello"));
    wait_for_text(text, || format!("{:?}", *watch.borrow()));
}

#[test]
fn the_rust_client_uses_a_token_and_tls() {
    let mut installation = Installation::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();

    let plain = Config::default().address(installation.sidecar_address());
    watch_shows(&plain, "the agent requires a token");
    watch_shows(&plain.clone().token(UNKNOWN_TOKEN), "the agent refuses the token");
    let agent = lictor_client::Agent::new(&plain.token(installation.token)).unwrap();
    let watch = agent.watch(Service::named("hello"));
    wait_for_text("Available", || format!("{:?}", watch.borrow().state));
    let request = ResolveRequest { service: "hello".into(), ..Default::default() };
    assert_eq!(runtime.block_on(agent.client().resolve(request)).unwrap().get_ref().total, 1);

    let tls = Config::default().address(installation.tls_address()).token_file(&installation.token_file);
    let tls = tls.ca(installation.server_file("ca.pem"));
    watch_shows(&tls, "state: Available");
    watch_shows(&tls.clone().ca(installation.server_file("")).server_name("server.dc1.consul"), "state: Available");
    watch_shows(&tls.clone().server_name("other.consul"), "not valid for name");
    watch_shows(&tls.clone().ca(installation.server_file("server.pem")), "UnknownIssuer");

    installation.require_client_certificates();
    watch_shows(&tls, "cannot reach the agent at https://");
    let tls =
        tls.client_certificate(installation.server_file("server.pem"), installation.server_file("server-key.pem"));
    watch_shows(&tls, "state: Available");

    installation.delete_token();
    wait_for_text("the agent refuses the token", || format!("{:?}", watch.borrow().trouble));
    assert_eq!(watch.borrow().state, State::Available, "the last instances remain");
}

#[tier(programs)]
#[test]
fn a_copy_of_the_python_example_uses_a_token_and_tls() {
    let mut installation = Installation::start();
    let copy = TempDir::new().unwrap();
    for file in source::files(&source::root().join("examples/watch-python"), "py") {
        fs::copy(&file, copy.path().join(file.file_name().unwrap())).unwrap();
    }
    let sidecar = installation.sidecar_address();
    let watch = || {
        let mut command = child::command("python3");
        command.arg(copy.path().join("watch.py")).arg("hello").env("CONSUL_GRPC_ADDR", &sidecar);
        command.env("PYTHONPATH", python::packages("examples/watch-python"));
        command
    };

    Program::start(&mut watch()).fails_with("the agent requires a token");
    Program::start(watch().arg("--token-file=/missing")).fails_with("cannot read '/missing'");
    let plain = Program::start(watch().env("CONSUL_HTTP_TOKEN", installation.token));
    plain.prints("= AVAILABLE");

    installation.require_client_certificates();
    let mut tls = watch();
    tls.env("CONSUL_GRPC_ADDR", installation.tls_address())
        .env("CONSUL_HTTP_TOKEN_FILE", &installation.token_file)
        .env("CONSUL_CACERT", installation.server_file("ca.pem"))
        .env("CONSUL_CLIENT_CERT", installation.server_file("server.pem"))
        .env("CONSUL_CLIENT_KEY", installation.server_file("server-key.pem"))
        .env("CONSUL_TLS_SERVER_NAME", "other.consul");
    Program::start(&mut tls).prints("! UNAVAILABLE");
    Program::start(tls.arg("--tls-server-name=server.dc1.consul")).prints("= AVAILABLE");

    installation.delete_token();
    plain.fails_with("the agent refuses the token");
}

#[test]
fn hello_client_uses_a_token() {
    let installation = Installation::start();
    let listen = format!("--listen=127.0.0.1:{}", installation.hello_port);
    let _hello = Program::start(child::command(binary::path("hello")).arg(listen));
    let sidecar = &installation.cluster.sidecars[0];
    let client = || {
        let mut command = child::command(binary::path("hello-client"));
        command.arg(format!("--agent={}", sidecar.address(sidecar.ports.http))).arg("--verbose");
        command
    };

    Program::start(&mut client()).prints("access control may hide instances");
    Program::start(client().env("CONSUL_HTTP_TOKEN", UNKNOWN_TOKEN)).prints("access denied: ACL not found");
    Program::start(client().env("CONSUL_HTTP_TOKEN", installation.token)).prints("hello from hello-1");
    Program::start(client().env("CONSUL_HTTP_TOKEN_FILE", &installation.token_file)).prints("hello from hello-1");
    Program::start(client().env("CONSUL_HTTP_TOKEN", installation.token).arg("--token-file=/missing"))
        .fails_with("token file /missing");
}
