//! Authorization on the RPC port, by the token in a request's metadata or next to each command.
//!
//! A stream requires a token that can write the node, so that deleting the token excludes the host. For a node's other
//! requests, which return no data, a certificate of this datacenter is enough. A request on behalf of a caller is authorized
//! by the caller's token, whichever node forwards it.

use lictor_acl::{Credential, Denial};
use lictor_backend::forward::AskError;
use lictor_net::tls::Peer;
use lictor_proto::{
    client::{NODE, TOKEN},
    errors::to_status,
};
use tonic::{Request, Status};

use super::Inner;

impl Inner {
    /// Checks that the request comes from a node of this datacenter, with the node's name from the metadata.
    pub(super) async fn authorize_node<T>(&self, request: &Request<T>) -> Result<(), Status> {
        if self.is_certified(request) {
            return Ok(());
        }
        self.authorize_token_of(metadata_value(request, NODE), &request_token(request)).await
    }

    /// Checks that the token can write this node.
    pub(super) async fn authorize_token_of(&self, node: &str, token: &Credential) -> Result<(), Status> {
        let denied = |denial: Denial| {
            if matches!(denial, Denial::Unknown(_)) {
                return Status::resource_exhausted(denial.to_string());
            }
            let remedy = "give its agent a token with write permission for its node (acl.tokens.agent)";
            to_status(&AskError::Denied((&denial).into(), format!("{denial}: {remedy}")))
        };
        self.executor.authority.authorize_node(token, node).await.map_err(denied)
    }

    /// Whether the connection has a certificate of this datacenter.
    pub(super) fn is_certified<T>(&self, request: &Request<T>) -> bool {
        let peer = request.extensions().get::<Peer>();
        peer.is_some_and(|peer| peer.is_server_of(&self.datacenter) || peer.is_client_of(&self.datacenter))
    }
}

pub(super) fn request_token<T>(request: &Request<T>) -> Credential {
    Credential::new(metadata_value(request, TOKEN))
}

fn metadata_value<'a, T>(request: &'a Request<T>, name: &str) -> &'a str {
    request.metadata().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
