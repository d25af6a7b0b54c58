//! Finds servers for a sidecar that requests its certificate before it has joined.

use std::net::SocketAddr;

use lictor_cloud_join::Client;
use lictor_config::{Config, Proof};
use lictor_net::resolve;

/// Resolves the RPC addresses of servers: those of the introduction or invitation, or else the members to join, with the port of
/// servers in this node's settings.
///
/// # Errors
/// No address was found: the reasons.
pub async fn server_addresses(config: &Config) -> Result<Vec<SocketAddr>, String> {
    let port = config.listen.server;
    let proof = config.enrollment.request.as_ref().and_then(|request| request.proof.as_ref());
    let (mut targets, providers) = match proof {
        Some(Proof::Introduction(introduction)) => (introduction.servers.clone(), &introduction.providers),
        Some(Proof::Invitation(invitation)) => (invitation.servers.clone(), &Vec::new()),
        None => ([&config.join.start[..], &config.join.retry].concat(), &config.join.providers),
    };
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for provider in providers {
        match provider.addresses(&Client::default()).await {
            Ok(addresses) => targets.extend(addresses),
            Err(error) => errors.push(error.to_string()),
        }
    }
    for target in &targets {
        match resolve::addresses(target, port).await {
            // Members to join have the port of gossip.
            Ok(addresses) if proof.is_none() => {
                found.extend(addresses.into_iter().map(|address| SocketAddr::new(address.ip(), port)));
            }
            Ok(addresses) => found.extend(addresses),
            Err(error) => errors.push(error),
        }
    }
    match found.is_empty() {
        false => Ok(found),
        true if errors.is_empty() => Err("no servers are configured (set retry_join)".into()),
        true => Err(errors.join("; ")),
    }
}
