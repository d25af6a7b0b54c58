//! Serves gRPC on accepted connections, for the port of applications and that of the servers.

use std::{io, pin::pin, time::Duration};

use futures_util::{Stream, StreamExt};
use http::{HeaderMap, Request, Response};
use lictor_net::http2::{self, RequestBody, Settings};
use tokio::time::timeout;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{Status, body::Body, codegen::Service, service::Routes, transport::server::Connected};

use crate::connection::Connection;

/// The size limit for all headers of a request, in bytes.
pub const MAX_HEADER_BYTES: u32 = 16 << 10;

/// Serves the connections until `stopping`, and then their open calls within the limit for that.
pub async fn serve(
    routes: Routes,
    incoming: impl Stream<Item = io::Result<Connection>>,
    settings: Settings,
    stopping: CancellationToken,
) {
    let routes = routes.prepare();
    let connections = TaskTracker::new();
    let accepting = async {
        let mut incoming = pin!(incoming);
        while let Some(Ok(connection)) = incoming.next().await {
            connections.spawn(serve_connection(routes.clone(), connection, settings, stopping.clone()));
        }
    };
    stopping.run_until_cancelled(accepting).await;

    connections.close();
    connections.wait().await;
}

async fn serve_connection(mut routes: Routes, connection: Connection, settings: Settings, stopping: CancellationToken) {
    let info = connection.connect_info();
    let respond = move |mut request: Request<RequestBody>| {
        request.extensions_mut().insert(info.clone());
        within(time_limit(request.headers()), routes.call(request))
    };
    http2::serve(connection, &settings, stopping.cancelled(), respond).await;
}

/// Ends a call that has not begun its response within the caller's limit.
async fn within(limit: Option<Duration>, call: impl Future<Output = Result<Response<Body>, !>>) -> Response<Body> {
    let Ok(response) = match limit {
        None => call.await,
        Some(limit) => {
            timeout(limit, call).await.unwrap_or_else(|_| Ok(Status::cancelled("Timeout expired").into_http()))
        }
    };
    response
}

/// The header `grpc-timeout`: up to eight digits, and a unit. An invalid one is ignored.
fn time_limit(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_hours(1),
        "M" => Duration::from_mins(1),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit * digits.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_at_its_callers_time_limit() {
        for (header, expected_ms) in [
            ("2H", Some(7_200_000)),
            ("3M", Some(180_000)),
            ("4S", Some(4000)),
            ("5m", Some(5)),
            ("6000u", Some(6)),
            ("99000000n", Some(99)),
            ("", None),
            ("S", None),
            ("-1S", None),
            ("5", None),
            ("99999999999999999999H", None),
        ] {
            let headers = HeaderMap::from_iter([("grpc-timeout".parse().unwrap(), header.parse().unwrap())]);
            let began = Instant::now();
            let ended = timeout(Duration::from_hours(3), within(time_limit(&headers), pending())).await.ok();
            let outcome =
                ended.map(|response| (Status::from_header_map(response.headers()).unwrap().code(), began.elapsed()));
            assert_eq!(outcome, expected_ms.map(|ms| (Code::Cancelled, Duration::from_millis(ms))), "{header}");
        }
    }
}
