//! Raw connections between a client and an instance: at a forwarded port, after `CONNECT`, and after an upgrade.

use std::{net::SocketAddr, sync::Arc};

use http::{Request, Response, Version};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use lictor_base::tasks::run_with_grace;
use lictor_net::limits::Lease;
use lictor_telemetry::log_interval::LogInterval;

use crate::{
    BoxError, Shared, Socket, browsers,
    call::Call,
    client::OpenRequest,
    client_body::ClientBody,
    download::{ResponseBody, text},
    endpoint::UsedEndpoint,
    failure::Failure,
    headers::LISTENER,
    pool::Connection,
    relay,
};

/// A raw connection to an instance.
struct Tunnel {
    socket: Socket,
    _endpoint: UsedEndpoint,
    _lease: Lease,
}

impl Tunnel {
    async fn open(call: &mut Call, listener: Option<SocketAddr>) -> Result<Self, Failure> {
        let mut last_error = None;
        while let Some(endpoint) = call.next_endpoint().await {
            match endpoint.connect(call.dialer(listener)).await {
                Ok((socket, lease)) => return Ok(Self { socket, _endpoint: endpoint, _lease: lease }),
                Err(error) => last_error = Some(call.not_connected(error)),
            }
        }
        Err(call.give_up(last_error).await)
    }
}

/// Serves a connection at a forwarded port. Only the log can explain a failure.
pub(crate) async fn forward(shared: &Arc<Shared>, client: Socket, host: &str) {
    static INTERVAL: LogInterval = LogInterval::seconds(10);

    let client = relay::raw(client);
    let opening = async { Tunnel::open(&mut Call::begin(shared, shared.routes.get(shared, host)?).await, None).await };
    match opening.await {
        Ok(tunnel) => drop(relay::copy(client, relay::raw(tunnel.socket.clone())).await),
        Err(failure) if INTERVAL.is_over() => {
            tracing::warn!(reason = failure.to_string(), "cannot forward a connection")
        }
        Err(_) => {}
    }
}

/// Answers `CONNECT`. The port in the request does not count: the tunnel leads to the registered one.
pub(crate) async fn connect(
    mut call: Call,
    request: Request<ClientBody>,
    open: OpenRequest,
) -> Result<Response<ResponseBody>, Failure> {
    let listener = request.headers().get(LISTENER).and_then(|address| address.to_str().ok()?.parse().ok());
    let tunnel = Tunnel::open(&mut call, listener).await?;
    let mut instance = tunnel.socket.clone();
    instance.reset_unless_shut_down();

    let is_screened = browsers::is_browser(request.headers()) && !call.shared.settings.load().allows_cross_site;
    let is_stream = request.version() == Version::HTTP_2;
    let socket = open.client.socket.clone();
    let upgrade = hyper::upgrade::on(request);
    spawn(&call.shared, (open, tunnel), async move {
        let upgraded = upgrade.await?;
        let mut client = if is_stream { Box::new(TokioIo::new(upgraded)) } else { relay::upgraded(upgraded, socket) };
        if is_screened {
            client = browsers::screen_tunnel(client, &mut instance).await?;
        }
        Ok(relay::copy(client, Box::new(instance)).await?)
    });
    Ok(Response::new(text(String::new())))
}

/// Joins the connections of a request once they have switched their protocol.
pub(crate) fn join_upgraded(shared: &Shared, client: (OnUpgrade, OpenRequest), instance: (OnUpgrade, Connection)) {
    let (client_upgrade, open) = client;
    let (instance_upgrade, connection) = instance;
    let client_socket = open.client.socket.clone();
    let instance_socket = connection.own_socket();
    spawn(shared, (open, connection), async {
        let instance = relay::upgraded(instance_upgrade.await?, instance_socket.ok_or("HTTP/2 has no upgrade")?);
        let client = relay::upgraded(client_upgrade.await?, client_socket);
        Ok(relay::copy(client, instance).await?)
    });
}

/// `held` is dropped when the copying ends.
fn spawn(
    shared: &Shared,
    held: impl Send + 'static,
    copying: impl Future<Output = Result<(), BoxError>> + Send + 'static,
) {
    let stopping = shared.node.tasks.stopping();
    shared.node.tasks.spawn_short(async move {
        if let Some(Err(error)) = run_with_grace(&stopping, copying).await {
            tracing::debug!(%error, "tunnel broken");
        }
        drop(held);
    });
}
