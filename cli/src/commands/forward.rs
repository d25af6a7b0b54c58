//! `lictor forward`: a local port for a service, until Ctrl-C. Each connection is a `CONNECT` at the agent's proxy.

use std::{io, net::SocketAddr, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use clap::Args;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{
    Request, Response, StatusCode,
    body::Incoming,
    header::{HOST, MAX_FORWARDS},
    http::request::Builder,
};
use lictor_base::{network::Network, reason::system_reason};
use lictor_config::service_proxy::{DEFAULT_ADDRESS, parse_address, parse_name};
use lictor_net::{
    limits::{Acceptor, Connections, Port, raise_descriptors},
    outbound::dial,
    sources::Sources,
};
use lictor_proxy::{Socket, relay};
use lictor_sys::{signals::Signals, sockets::listen_tcp};
use lictor_terminal::{text::one_line, warning::warn};
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};

const EXAMPLES: &str = "\
The agent on this host needs: service_proxy { enabled = true }

Examples:
  The instance of db with the tag primary, at 127.0.0.1:5432:
    lictor forward 5432 primary.db
  A service in another datacenter:
    lictor forward 6379 cache.service.dc2";

const MAX_CONNECTIONS: usize = 4096;
/// The time for the proxy's response. It may try several instances.
const RESPONSE_LIMIT: Duration = Duration::from_mins(1);
const MESSAGE_BYTES: usize = 64 << 10;

/// Flags of `forward`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct ForwardFlags {
    /// Port to listen on, of 127.0.0.1 unless an address is given
    #[arg(value_name = "[IP:]PORT", value_parser = parse_address)]
    listen: SocketAddr,
    /// [TAG.]SERVICE, or the DNS name of a service or a prepared query
    #[arg(value_name = "NAME", value_parser = parse_name)]
    host: String,
    /// Address of the agent's proxy (service_proxy.address)
    #[arg(long, value_name = "IP:PORT", value_parser = parse_address, default_value_t = DEFAULT_ADDRESS)]
    proxy_addr: SocketAddr,
    /// Public network whose clients may use the port; repeatable
    #[arg(long, value_name = "CIDR")]
    allowed_cidr: Vec<Network>,
}

pub async fn run(flags: ForwardFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    flags.check().await?;
    raise_descriptors();
    let address = flags.listen;
    let listener = listen_tcp(address).and_then(TcpListener::from_std);
    let listener = listener
        .map_err(|error| anyhow!("Cannot listen on {address}: {} (choose another port)", system_reason(&error)))?;

    let mut signals = Signals::termination()?;
    writeln!(out, "Forwarding {address} to {} (Ctrl-C ends it)", flags.host.trim_end_matches(".localhost"))?;
    out.flush()?;

    tokio::select! {
        () = accept(Arc::new(flags), listener) => {}
        _ = signals.next() => {}
    }
    Ok(ExitCode::SUCCESS)
}

async fn accept(flags: Arc<ForwardFlags>, listener: TcpListener) {
    let acceptor = Acceptor::new(Port::Proxy, MAX_CONNECTIONS, Connections::default());
    loop {
        let (client, permit) = acceptor.next(&listener).await;
        let flags = flags.clone();
        tokio::spawn(async move {
            if let Err(error) = flags.forward(client).await {
                warn(&format!("{error:#}"));
            }
            drop(permit);
        });
    }
}

impl ForwardFlags {
    /// Asks the proxy about the name, without a connection to an instance. Instances may still come, so their lack is
    /// only a warning.
    async fn check(&self) -> anyhow::Result<()> {
        let (response, _) = self.send(Request::options("*").header(MAX_FORWARDS, 0)).await?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::SERVICE_UNAVAILABLE => warn(&message(response).await),
            status => {
                bail!("{} answers with {status}: {} (check -proxy-addr)", self.proxy_addr, message(response).await)
            }
        }
        Ok(())
    }

    async fn forward(&self, client: TcpStream) -> anyhow::Result<()> {
        let peer = client.peer_addr()?.ip();
        if !Sources::default().with(&self.allowed_cidr).admits(peer) {
            bail!("Refused the public address {peer} (list its network with -allowed-cidr)");
        }

        let client = relay::raw(Socket::new(client)?);
        let request = Request::connect(format!("{}:{}", self.host, self.listen.port()));
        let (response, proxy) = self.send(request.header(lictor_proxy::LISTENER, self.listen.to_string())).await?;
        if !response.status().is_success() {
            bail!(message(response).await);
        }

        let tunnel = relay::upgraded(hyper::upgrade::on(response).await?, proxy);
        // The two programs report a broken connection themselves.
        drop(relay::copy(client, tunnel).await);
        Ok(())
    }

    async fn send(&self, request: Builder) -> anyhow::Result<(Response<Incoming>, Socket)> {
        let request = request.header(HOST, &self.host).body(Empty::<Bytes>::new())?;
        let exchange = async {
            let stream = dial(&[self.proxy_addr]).await.map_err(|error| {
                anyhow!("No proxy: {error}\nGive the agent service_proxy {{ enabled = true }} and reload it, or set -proxy-addr")
            })?;
            let socket = Socket::new(stream)?;
            Ok((lictor_net::outbound::exchange(socket.clone(), request).await?, socket))
        };
        timeout(RESPONSE_LIMIT, exchange).await.context("The proxy does not respond")?
    }
}

/// The text of an error response.
async fn message(response: Response<Incoming>) -> String {
    let body = timeout(RESPONSE_LIMIT, Limited::new(response.into_body(), MESSAGE_BYTES).collect()).await;
    let body = body.ok().and_then(Result::ok).unwrap_or_default().to_bytes();
    String::from_utf8_lossy(&body).lines().map(one_line).collect::<Vec<_>>().join("\n")
}
