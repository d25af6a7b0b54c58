//! DNS over TLS, compared with plain TCP at the same sidecar, and the memory of connections that clients keep open.

use std::{
    fs,
    net::Ipv4Addr,
    ops::Range,
    path::Path,
    process::{Command, Stdio},
    sync::Arc,
};

use lictor_tests::{agent::Agent, binary};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use serde_json::json;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    figure::Figure,
    footprint::memory,
    load::{
        dnsperf::{self, Question},
        possible_connections,
    },
    processor::Processes,
    registry,
    sections::{Effort, RUN_SECONDS, in_turn},
};

/// Connections that clients keep open. One address may have 1,024.
const CONNECTIONS: usize = 10_000;
/// The port gets a tenth of the descriptors, and its clients cannot use all of that.
const DESCRIPTORS_EACH: u64 = 11;
const CLIENTS: u8 = 10;
const TLS_PORT: u16 = 20_853;

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let server = Agent::dev("server-0").started();
    let mut sidecar = Agent::slim_sidecar("sidecar-0").joining([&server.ports]).with_config_directory();
    create_certificate(sidecar.directory());
    let file = |name: &str| sidecar.directory().join(name).display().to_string();
    let dns = json!({"cert_file": file("dc1-client-consul-0.pem"), "key_file": file("dc1-client-consul-0-key.pem")});
    sidecar.write_file("dns.json", &json!({"tls": {"dns": dns}, "ports": {"dns_tls": TLS_PORT}}).to_string());
    sidecar.start();
    sidecar.wait_for_http();
    registry::register(server.http(), &registry::instance("web", 0, registry::PORT));
    let processes = Processes::one("sidecar", sidecar.pid());
    processes.rest();
    let question = Question { name: "web.service.consul", kind: "A", has_edns: true };
    let (tls, tcp, note) = in_turn(effort.choose(1, 5), |is_encrypted| {
        let (protocol, port) = if is_encrypted { ("dot", TLS_PORT) } else { ("tcp", sidecar.ports.dns) };
        let answers = || dnsperf::answers_by(protocol, port, question, RUN_SECONDS, sidecar.directory());
        let work = processes.during(answers);
        let note = format!("{:.0}/s", work.per_second());
        (work, note)
    });
    let tls = tls.per_cpu_second();
    let tcp = tcp.per_cpu_second();
    let figure = Figure::new("DNS over TLS", tls, "/CPU-s").at_least(0.6 * tcp).noted(format!("{note}; beside TCP"));
    give(Figure { reference: Some(tcp), ..figure });

    let runtime = tokio::runtime::Runtime::new().expect("threads can be started");
    let count = possible_connections(CONNECTIONS, DESCRIPTORS_EACH);
    // The first connections also fill caches and the allocator's pools, which does not depend on their number.
    let first = runtime.block_on(connect_all(0..count / 4, sidecar.directory()));
    let before = memory(sidecar.pid()).anonymous_mib;
    let others = runtime.block_on(connect_all(count / 4..count, sidecar.directory()));
    let growth = memory(sidecar.pid()).anonymous_mib - before;
    drop(first);
    let figure = growth * CONNECTIONS as f64 / others.len() as f64;
    let figure = Figure::new(format!("{CONNECTIONS} idle connections over TLS"), figure, "MiB");
    give(figure.noted(format!("anonymous; measured with {count}")));
}

/// Creates a CA and a certificate with the name `localhost`.
fn create_certificate(directory: &Path) {
    for arguments in [&["ca", "create"][..], &["cert", "create", "-client"]] {
        let mut command = Command::new(binary::path("lictor"));
        let ran = command.arg("tls").args(arguments).current_dir(directory).stdout(Stdio::null()).status();
        assert!(ran.is_ok_and(|status| status.success()), "{command:?}");
    }
}

async fn connect_all(numbers: Range<usize>, directory: &Path) -> Vec<TlsStream<TcpStream>> {
    let pem = fs::read(directory.join("consul-agent-ca.pem")).expect("a CA was created");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&pem).expect("a certificate")).expect("a valid certificate");
    let config = ClientConfig::builder_with_provider(lictor_net::tls::provider());
    let config = config.with_safe_default_protocol_versions().expect("the provider has both versions");
    let connector = TlsConnector::from(Arc::new(config.with_root_certificates(roots).with_no_client_auth()));
    let mut open = Vec::with_capacity(numbers.len());
    for number in numbers {
        let client = Ipv4Addr::new(127, 0, 1, (number % usize::from(CLIENTS)) as u8 + 1);
        let connect = async {
            let socket = TcpSocket::new_v4()?;
            socket.bind((client, 0).into())?;
            let stream = socket.connect((Ipv4Addr::LOCALHOST, TLS_PORT).into()).await?;
            connector.connect(ServerName::try_from("localhost").expect("a name"), stream).await
        };
        open.push(connect.await.unwrap_or_else(|error| panic!("connection {number}: {error}")));
    }
    open
}
