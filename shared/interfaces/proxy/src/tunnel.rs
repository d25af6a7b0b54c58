//! Copies bytes between a client and an instance: at a forwarded port, after `CONNECT`, and after an upgrade.
//!
//! Each direction ends separately, so a peer that has closed its sending side still gets its response.

use std::{io, net::SocketAddr, sync::Arc};

use http::{Request, Response};
use hyper::{body::Incoming, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use lictor_base::tasks::run_with_grace;
use lictor_net::{limits::Lease, outbound::Stream};
use lictor_telemetry::log_interval::LogInterval;
use tokio::{io::copy_bidirectional_with_sizes, net::TcpStream};

use crate::{
    BoxError, LateWriteErrors, Shared,
    call::Call,
    client::OpenRequest,
    download::{ResponseBody, text},
    endpoint::UsedEndpoint,
    failure::Failure,
    headers::LISTENER,
};

/// The buffer of each direction.
const BUFFER_BYTES: usize = 32 << 10;

/// A raw connection to an instance.
struct Tunnel {
    stream: TcpStream,
    _endpoint: UsedEndpoint,
    _lease: Lease,
}

impl Tunnel {
    async fn open(call: &mut Call, listener: Option<SocketAddr>) -> Result<Self, Failure> {
        let mut last_error = None;
        while let Some(endpoint) = call.next_endpoint().await {
            match endpoint.connect(call.dialer(listener)).await {
                Ok((stream, lease)) => return Ok(Self { stream, _endpoint: endpoint, _lease: lease }),
                Err(error) => last_error = Some(error.into()),
            }
        }
        Err(call.give_up(last_error).await)
    }

    async fn join(mut self, client: &mut impl Stream) -> io::Result<()> {
        copy(client, &mut LateWriteErrors::new(&mut self.stream)).await.inspect_err(|_| reset(&self.stream))
    }
}

/// Serves a connection at a forwarded port. Only the log can explain a failure.
pub(crate) async fn forward(shared: &Arc<Shared>, mut client: TcpStream, host: &str) {
    static INTERVAL: LogInterval = LogInterval::seconds(10);

    let opening = async { Tunnel::open(&mut Call::begin(shared, shared.routes.get(shared, host)?).await, None).await };
    let is_complete = match opening.await {
        Ok(tunnel) => tunnel.join(&mut client).await.is_ok(),
        Err(failure) => {
            if INTERVAL.is_over() {
                tracing::warn!(reason = failure.to_string(), "cannot forward a connection");
            }
            false
        }
    };
    if !is_complete {
        reset(&client);
    }
}

/// Answers `CONNECT`. The port in the request does not count: the tunnel leads to the registered one.
pub(crate) async fn connect(
    mut call: Call,
    request: Request<Incoming>,
    open: OpenRequest,
) -> Result<Response<ResponseBody>, Failure> {
    let listener = request.headers().get(LISTENER).and_then(|address| address.to_str().ok()?.parse().ok());
    let tunnel = Tunnel::open(&mut call, listener).await?;
    let client = hyper::upgrade::on(request);
    spawn(&call.shared, open, async { Ok(tunnel.join(&mut TokioIo::new(client.await?)).await?) });
    Ok(Response::new(text(String::new())))
}

/// Joins two connections once they have switched their protocol. `held` is dropped when they end.
pub(crate) fn join_upgraded(shared: &Shared, client: OnUpgrade, instance: OnUpgrade, held: impl Send + 'static) {
    spawn(shared, held, async {
        Ok(copy(&mut TokioIo::new(client.await?), &mut TokioIo::new(instance.await?)).await?)
    });
}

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

async fn copy(client: &mut impl Stream, instance: &mut impl Stream) -> io::Result<()> {
    copy_bidirectional_with_sizes(client, instance, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
}

/// Lets the connection end with a reset, so that its peer does not take the data for complete.
fn reset(stream: &TcpStream) {
    drop(stream.set_zero_linger());
}
