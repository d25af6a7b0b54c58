//! Serves a connection at the public port: the handshake, the agent's decision, and only then the application.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use lictor_local_mesh::plan::{Application, PublicPort};
use lictor_net::limits::{Claimant, Exhausted, Lease};
use lictor_registry::model::Key;
use lictor_telemetry::log_interval::LogInterval;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{
    service::Service,
    tls::{HandshakeError, REVOKED},
    verifier::Identity,
};
use crate::{BoxError, Socket, relay};

/// Why a client is not connected to the application.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("this service has no valid certificate")]
    NoCertificate,
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("no handshake in time (handshake_timeout_ms)")]
    SlowHandshake,
    #[error("{0}")]
    NotAuthorized(String),
    #[error("the agent has not decided in time (handshake_timeout_ms)")]
    SlowDecision,
    #[error(transparent)]
    Capacity(#[from] Exhausted),
    #[error("the service has {0} connections already (max_inbound_connections)")]
    Full(u64),
    #[error("the service is registered without a port")]
    NoApplication,
    #[error("cannot reach the application: {0}")]
    Application(BoxError),
    #[error("the application has accepted no connection in time (local_connect_timeout_ms)")]
    SlowApplication,
}

/// The number of connections to the application.
#[derive(Default)]
pub(super) struct OpenConnections(AtomicU64);

struct Counted<'a>(&'a OpenConnections);

impl OpenConnections {
    fn add(&self, max: u64) -> Result<Counted<'_>, Refusal> {
        let added = self.0.try_update(Relaxed, Relaxed, |open| (open < max).then(|| open + 1));
        added.map(|_| Counted(self)).map_err(Refusal::Full)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Relaxed);
    }
}

/// A connection at the public port.
pub(super) struct Inbound {
    pub service: Arc<Service>,
    pub port: Arc<PublicPort>,
    pub from: SocketAddr,
}

/// The client of a complete handshake.
struct Client {
    identity: Arc<Identity>,
    /// That of the credentials which have verified it.
    revocation: CancellationToken,
}

impl Inbound {
    /// `handshake` counts the connection until it is admitted.
    pub async fn serve(self, socket: Socket, handshake: Lease) {
        let deadline = Instant::now() + self.port.handshake_timeout;
        // Boxed, because an open connection would keep the memory of this large future.
        let (stream, client) = match Box::pin(self.handshake(&socket, deadline)).await {
            Ok(accepted) => accepted,
            Err(refusal) => return self.log(None, &refusal),
        };
        self.service.engine.watchdog.watch(&socket, Weak::new());
        drop(socket);

        if let Err(refusal) = self.pass(stream, &client, handshake, deadline).await {
            self.log(Some(&client.identity), &refusal);
        }
    }

    async fn handshake(&self, socket: &Socket, deadline: Instant) -> Result<(relay::Side, Client), Refusal> {
        let tls = self.service.valid_tls().ok_or(Refusal::NoCertificate)?;
        let accepted = timeout_at(deadline, tls.accept(socket.clone())).await;
        let (stream, identity) = accepted.map_err(|_| Refusal::SlowHandshake)??;
        Ok((stream, Client { identity, revocation: tls.revocation.clone() }))
    }

    async fn pass(
        &self,
        stream: relay::Side,
        Client { identity: client, revocation }: &Client,
        handshake: Lease,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let Self { service, port, .. } = self;
        let admission = timeout_at(deadline, service.decisions.admit(client)).await;
        let admission = admission.map_err(|_| Refusal::SlowDecision)?.map_err(Refusal::NotAuthorized)?;

        let _lease = service.engine.inbound.take(Claimant::client(None).part(Key::new(&client.parts.service)), 1)?;
        let _counted = service.open_connections.add(port.max_connections)?;
        drop(handshake);

        let relaying = async {
            let application = self.connect_application().await?;
            // The two programs report a broken connection themselves.
            drop(relay::copy(stream, application).await);
            Ok(())
        };
        let reason = tokio::select! {
            biased;
            () = revocation.cancelled() => REVOKED.into(),
            reason = admission.denial() => reason,
            result = relaying => return result,
        };
        tracing::info!(
            service = service.name,
            client = client.uri,
            reason,
            "closing a connection that the mesh now denies"
        );
        Ok(())
    }

    async fn connect_application(&self) -> Result<relay::Side, Refusal> {
        let Some(Application::Tcp(host, port)) = &self.port.application else { return Err(Refusal::NoApplication) };
        let dialed = timeout(self.port.connect_timeout, self.service.dial(host, *port)).await;
        let socket = dialed.map_err(|_| Refusal::SlowApplication)?.map_err(Refusal::Application)?;
        self.service.engine.watchdog.watch(&socket, Weak::new());
        Ok(relay::raw(socket))
    }

    fn log(&self, client: Option<&Identity>, refusal: &Refusal) {
        static INTERVAL: LogInterval = LogInterval::seconds(10);

        let service = &self.service.name;
        let client = client.map(|client| client.uri.as_str());
        // A check of the port closes its connection without a handshake.
        let may_be_check = matches!(refusal, Refusal::Handshake(HandshakeError::Other(_)));
        if !may_be_check && INTERVAL.is_over() {
            tracing::warn!(service, from = %self.from, client, reason = refusal.to_string(), "refusing a connection of the mesh");
        } else {
            tracing::debug!(service, from = %self.from, client, reason = refusal.to_string(), "refusing a connection of the mesh");
        }
    }
}
