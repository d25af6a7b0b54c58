//! Finds servers for a sidecar that requests its certificate before it has joined.

use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use lictor_cloud_join::{Client, Source};
use lictor_config::{Config, Proof};

use super::join::resolve_all;

/// Why no server was found.
#[derive(Debug, thiserror::Error)]
pub enum NoServerAddress {
    #[error("no servers are configured (set retry_join)")]
    NotConfigured,
    /// The message of each name and provider.
    #[error("{}", .0.join("; "))]
    Unresolved(Vec<String>),
}

/// Resolves the RPC addresses of servers: those of the introduction or invitation, and then the members to join, with the port of
/// servers in this node's settings.
pub fn server_addresses(config: &Config) -> BoxFuture<'_, Result<Vec<SocketAddr>, NoServerAddress>> {
    Box::pin(async move {
        let port = config.listen.server;
        let mut errors = Vec::new();
        let mut found = match config.enrollment.request.as_ref().and_then(|request| request.proof.as_ref()) {
            Some(Proof::Introduction(named)) => find(named.servers.clone(), &named.providers, port, &mut errors).await,
            Some(Proof::Invitation(named)) => find(named.servers.clone(), &[], port, &mut errors).await,
            None => Vec::new(),
        };

        let members = [&config.join.start[..], &config.join.retry].concat();
        for member in find(members, &config.join.providers, port, &mut errors).await {
            let server = SocketAddr::new(member.ip(), port);
            if !found.iter().any(|known| known.ip() == server.ip()) {
                found.push(server);
            }
        }

        match found.is_empty() {
            false => Ok(found),
            true if errors.is_empty() => Err(NoServerAddress::NotConfigured),
            true => Err(NoServerAddress::Unresolved(errors)),
        }
    })
}

async fn find(mut targets: Vec<String>, providers: &[Source], port: u16, errors: &mut Vec<String>) -> Vec<SocketAddr> {
    for provider in providers {
        match provider.addresses(&Client::default()).await {
            Ok(addresses) => targets.extend(addresses),
            Err(error) => errors.push(error.to_string()),
        }
    }
    let (found, causes) = resolve_all(&targets, port).await;
    errors.extend(causes);
    found
}
