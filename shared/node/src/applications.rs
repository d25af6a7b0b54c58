//! Binds the gRPC port for applications.

use std::{io, net::SocketAddr};

use lictor_config::Listen;
use lictor_net::listeners::Listeners;
use tokio::net::TcpListener;

/// Why the gRPC port cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("gRPC: {0} is in use by another process (choose another port with {1}, or -1 to disable it)")]
    InUse(SocketAddr, &'static str),
    /// The system does not allow it.
    #[error("gRPC: cannot listen on {address}")]
    Failed { address: SocketAddr, source: io::Error },
}

/// Binds the gRPC listeners, without and with TLS.
///
/// # Errors
/// A port cannot be bound. If a default port is in use, a warning is logged instead.
pub(super) async fn bind(listen: &Listen, listeners: &mut Listeners) -> Result<[Vec<TcpListener>; 2], BindError> {
    Ok([
        bind_all(&listen.grpc, listen.grpc_is_wanted, "-grpc-port or ports.grpc", listeners).await?,
        bind_all(&listen.grpc_tls, listen.grpc_tls_is_wanted, "-grpc-tls-port or ports.grpc_tls", listeners).await?,
    ])
}

async fn bind_all(
    addresses: &[SocketAddr],
    is_required: bool,
    setting: &'static str,
    listeners: &mut Listeners,
) -> Result<Vec<TcpListener>, BindError> {
    let mut bound = Vec::new();
    for &address in addresses {
        match listeners.tcp(address).await {
            Ok(listener) => bound.push(listener),
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                return Err(BindError::Failed { address, source: error });
            }
            Err(_) if is_required => return Err(BindError::InUse(address, setting)),
            Err(_) => tracing::warn!(
                %address,
                "gRPC port in use by another process: gRPC is disabled (choose another port with {setting}, or -1 to \
                 disable it)"
            ),
        }
    }
    Ok(bound)
}
