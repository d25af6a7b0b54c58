//! gRPC checks: a run calls `grpc.health.v1.Health/Check` over one HTTP/2 connection. `SERVING` passes.
//!
//! Implements only the part of gRPC that this call needs:
//! <https://github.com/grpc/grpc/blob/master/doc/health-checking.md> and `PROTOCOL-HTTP2.md` in the same directory.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use h2::client::SendRequest;
use http::{HeaderMap, Request, StatusCode, Version, header};
use lictor_base::query::decode_path;
use lictor_net::{
    limits::resets::http2_client,
    outbound::{Outbound, Protocol, host_and_port},
    shortages,
};
use lictor_registry::model::{CheckDefinition, Status};

use super::{CheckKind, error::TargetError, runner::Runner, trust};

/// Maximum size of a response, in bytes; a valid one has seven.
const RESPONSE_MAX: usize = 1024;
/// Maximum size of a response's headers, in bytes.
pub(super) const HEADERS_MAX: u32 = 16 << 10;
/// The passing value of `HealthCheckResponse.ServingStatus`.
const SERVING: u8 = 1;
/// The names of gRPC's status codes, from 0, as in Go.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Why a call fails, in the format of Go's client.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("rpc error: code = {code} desc = {description}")]
struct RpcError {
    /// The name of the status code.
    code: String,
    description: String,
}

impl RpcError {
    fn new(code: &str, description: &str) -> Self {
        Self { code: code.into(), description: description.into() }
    }
}

impl From<TargetError> for RpcError {
    fn from(error: TargetError) -> Self {
        let reason = format!("transport: Error while dialing {error}");
        Self::new("Unavailable", &format!("connection error: desc = {reason:?}"))
    }
}

impl From<h2::Error> for RpcError {
    fn from(error: h2::Error) -> Self {
        Self::new("Unavailable", &error.to_string())
    }
}

/// Calls gRPC's health service.
pub(super) struct Grpc;

impl CheckKind for Grpc {
    fn name(&self) -> &'static str {
        "grpc"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.grpc.is_empty()
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(runner.repeat_request(probe))
    }
}

/// Sends a health request to the `host:port[/service]` of `definition`.
pub(super) async fn probe(definition: &CheckDefinition, limit: Duration, outbound: &Outbound) -> (Status, String) {
    let target = &definition.grpc;
    let called = shortages::timeout(limit, call_health_service(definition, outbound)).await;
    match called.unwrap_or_else(|_| Err(RpcError::new("DeadlineExceeded", "context deadline exceeded"))) {
        Ok(SERVING) => (Status::Passing, format!("gRPC check {target}: success")),
        Ok(answer) => (Status::Critical, format!("gRPC {target} serving status: {}", serving_status_name(answer))),
        Err(error) => (Status::Critical, error.to_string()),
    }
}

/// The names of `HealthCheckResponse.ServingStatus`.
fn serving_status_name(answer: u8) -> String {
    match answer {
        0 => "UNKNOWN".into(),
        1 => "SERVING".into(),
        2 => "NOT_SERVING".into(),
        3 => "SERVICE_UNKNOWN".into(),
        other => other.to_string(),
    }
}

async fn call_health_service(definition: &CheckDefinition, outbound: &Outbound) -> Result<u8, RpcError> {
    let (authority, service) = definition.grpc.split_once('/').unwrap_or((&definition.grpc, ""));
    let (host, port) = host_and_port(authority).map_err(TargetError::Address)?;
    let tls = definition.grpc_use_tls.then_some(Protocol::Http2);
    // Go's gRPC client uses `HTTPS_PROXY` even without TLS.
    let stream = outbound.open_through_proxy(host, port, tls, trust(definition)).await.map_err(TargetError::Connect)?;

    let scheme = if definition.grpc_use_tls { "https" } else { "http" };
    // As in Go, the name in the handshake is also the authority, by which a gateway routes the call.
    let has_server_name = definition.grpc_use_tls && !definition.tls_server_name.is_empty();
    let authority = if has_server_name { definition.tls_server_name.as_str() } else { authority };
    let (sender, connection) = http2_client().max_header_list_size(HEADERS_MAX).handshake::<_, Bytes>(stream).await?;

    let exchange = exchange(sender, format!("{scheme}://{authority}/grpc.health.v1.Health/Check"), request(service));
    tokio::pin!(exchange);
    tokio::select! {
        biased;
        answer = &mut exchange => return answer,
        _ = connection => {}
    }
    // The response may have arrived just before the connection ended.
    exchange.await
}

async fn exchange(sender: SendRequest<Bytes>, url: String, message: Bytes) -> Result<u8, RpcError> {
    let request = Request::post(url)
        .version(Version::HTTP_2)
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header(header::USER_AGENT, "Lictor Health Check")
        .body(())
        .map_err(|error| RpcError::new("Internal", &error.to_string()))?;
    let mut sender = sender.ready().await?;
    let (response, mut body) = sender.send_request(request, false)?;
    body.send_data(message, true)?;

    let (head, mut body) = response.await?.into_parts();
    if head.status != StatusCode::OK {
        return Err(http_status_error(head.status));
    }
    check_grpc_status(&head.headers)?;

    let mut answer = BytesMut::new();
    while let Some(data) = body.data().await {
        let data = data?;
        if answer.len() + data.len() > RESPONSE_MAX {
            let sizes = format!("received message larger than max ({} vs. {RESPONSE_MAX})", answer.len() + data.len());
            return Err(RpcError::new("ResourceExhausted", &sizes));
        }
        body.flow_control().release_capacity(data.len())?;
        answer.extend_from_slice(&data);
    }

    check_grpc_status(&body.trailers().await?.unwrap_or_default())?;
    status(&answer).ok_or_else(|| RpcError::new("Internal", "the response is not a HealthCheckResponse"))
}

/// Maps the HTTP status of a response that is not gRPC (`http-grpc-status-mapping.md`).
fn http_status_error(status: StatusCode) -> RpcError {
    let code = match status.as_u16() {
        400 => "Internal",
        401 => "Unauthenticated",
        403 => "PermissionDenied",
        404 => "Unimplemented",
        429 | 502..=504 => "Unavailable",
        _ => "Unknown",
    };
    let reason = status.canonical_reason().unwrap_or_default();
    RpcError::new(code, &format!("unexpected HTTP status code received from server: {} ({reason})", status.as_u16()))
}

/// Fails if the headers or trailers have a `grpc-status` other than 0.
fn check_grpc_status(headers: &HeaderMap) -> Result<(), RpcError> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    match text("grpc-status") {
        Some(code) if code != "0" => {
            let name = code.parse().ok().and_then(|code: usize| CODES.get(code).map(ToString::to_string));
            let message = decode_path(&text("grpc-message").unwrap_or_default());
            Err(RpcError::new(&name.unwrap_or_else(|| format!("Code({code})")), &message))
        }
        _ => Ok(()),
    }
}

/// Encodes a `HealthCheckRequest` in a gRPC frame: a byte for "not
/// compressed", the length, then field 1, the service's name.
fn request(service: &str) -> Bytes {
    let mut message = BytesMut::new();
    if !service.is_empty() {
        message.put_u8(0x0a);
        let mut length = service.len();
        while length > 0x7f {
            message.put_u8((length & 0x7f) as u8 | 0x80);
            length >>= 7;
        }
        message.put_u8(length as u8);
        message.put_slice(service.as_bytes());
    }

    let mut frame = BytesMut::new();
    frame.put_u8(0);
    frame.put_u32(message.len() as u32);
    frame.put_slice(&message);
    frame.freeze()
}

/// Decodes the status in a framed `HealthCheckResponse`: field 1, which is omitted if it is 0.
fn status(answer: &[u8]) -> Option<u8> {
    match answer {
        [0, 0, 0, 0, 0] => Some(0),
        [0, 0, 0, 0, length, 0x08, status, ..] if *length >= 2 => Some(*status),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_told_as_by_gos_client() {
        for (code, message, expected) in [
            ("5", "no%20such: %C3%A4", "rpc error: code = NotFound desc = no such: \u{e4}"),
            ("16", "", "rpc error: code = Unauthenticated desc = "),
            ("99", "a", "rpc error: code = Code(99) desc = a"),
        ] {
            let headers = [("grpc-status", code), ("grpc-message", message)];
            let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            assert_eq!(check_grpc_status(&HeaderMap::from_iter(headers)).unwrap_err().to_string(), expected);
        }
        assert_eq!(check_grpc_status(&HeaderMap::new()), Ok(()));
        let expected = "rpc error: code = Unimplemented desc = unexpected HTTP status code received from server: 404 \
                        (Not Found)";
        assert_eq!(http_status_error(StatusCode::NOT_FOUND).to_string(), expected);
    }

    #[test]
    fn frames() {
        assert_eq!(request(""), &[0, 0, 0, 0, 0][..]);
        assert_eq!(request("ab"), &[0, 0, 0, 0, 4, 0x0a, 2, b'a', b'b'][..]);
        let long = request(&"x".repeat(300));
        assert_eq!(long[..8], [0, 0, 0, 1, 47, 0x0a, 0xac, 2]);
        for (answer, expected) in [
            (&[0, 0, 0, 0, 0][..], Some(0)),
            (&[0, 0, 0, 0, 2, 8, 1], Some(1)),
            (&[0, 0, 0, 0, 2, 8, 2], Some(2)),
            (&[1, 0, 0, 0, 2, 8, 1], None),
            (&[0, 0, 0, 0, 2, 8], None),
            (&[], None),
        ] {
            assert_eq!(status(answer), expected, "{answer:?}");
        }
    }
}
