//! Tries a new connection to a server. Open connections keep working after either side has stopped trusting the other.

use std::{error::Error, iter::successors, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use lictor_backend::forward::AskError;
use lictor_net::tls::Tls;
use tonic::Status;

use super::Client;
use crate::internal::DescribeRequest;

/// Connects with the node's present certificates, sends one request, and closes the connection. The request is necessary, because
/// a client of TLS 1.3 sees the refusal of its certificate only when it reads. The caller limits the time.
pub fn connect(tls: Arc<Tls>, datacenter: &str, server: SocketAddr) -> BoxFuture<'static, Result<(), AskError>> {
    let client = Client::secured(tls, datacenter);
    Box::pin(async move {
        let described = client.registry(&server.to_string())?.describe(DescribeRequest {}).await;
        described.map(drop).map_err(|status| AskError::Unsent(root_cause(&status)))
    })
}

/// The status itself often says only "transport error".
fn root_cause(status: &Status) -> String {
    let cause = successors(status.source(), |&error| error.source()).last();
    cause.map_or_else(|| status.message().to_owned(), ToString::to_string)
}
