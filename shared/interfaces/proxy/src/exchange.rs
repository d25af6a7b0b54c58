//! Sends an HTTP request to an instance, and returns its response.
//!
//! | the attempt ends | another one follows |
//! |---|---|
//! | before the instance can have processed the request | always |
//! | without a response | for an idempotent method, within the route's budget |
//! | with gRPC's `UNAVAILABLE`, or a gRPC call without a response | with `proxy-retry`, within the budget |
//! | with any other response | never |
//!
//! No request is repeated after more of its body was sent than `upload` has kept.

use std::time::Duration;

use http::{Request, Response, StatusCode, Version, header::UPGRADE, request::Parts, uri::Authority};
use hyper::{body::Body, upgrade::OnUpgrade};
use lictor_telemetry::metrics::proxy::ErrorSource;
use tokio::time::timeout_at;

use crate::{
    BoxError, Socket,
    call::Call,
    client::{Client, OpenRequest},
    client_body::ClientBody,
    download::{Download, GRPC_STATUS, ResponseBody, text},
    endpoint::ConnectError,
    expectation::Expectation,
    failure::Failure,
    headers::{self, NextHop},
    pool::{Connection, IDLE_LIMIT, InstanceBody, Protocol},
    target::RawTarget,
    tunnel,
    upload::Upload,
};

/// How often a request is repeated although an instance may have processed it.
const MAX_REPETITIONS: u32 = 3;
/// A request that cannot be repeated takes only a connection of this age. Some servers close theirs after two idle
/// seconds, and a request at that moment would be lost.
const SAFE_IDLE: Duration = Duration::from_millis(900);
/// How much of a body is kept for a further attempt.
const RECORDED_BYTES: usize = 64 << 10;
/// With HTTP/2, an instance can decline any request after its window and the buffers before it have filled.
const RECORDED_BYTES_OF_HTTP2: usize = 512 << 10;

pub(crate) async fn run(
    mut call: Call,
    request: Box<Request<ClientBody>>,
    authority: Authority,
    open: OpenRequest,
) -> Result<Response<ResponseBody>, Failure> {
    let is_grpc = headers::is_grpc(&request);
    let mut exchange = Exchange::new(&call, *request, authority, &open.client)?;
    let sent = match call.deadline() {
        None => Ok(exchange.send(&mut call).await),
        Some(deadline) => Box::pin(timeout_at(deadline, exchange.send(&mut call))).await,
    };
    let Ok(sent) = sent else {
        call.count_error(ErrorSource::Proxy);
        return Err(Failure::Timeout(call.route.name.clone()));
    };

    let (mut response, connection) = sent?;
    exchange.upload.stop_recording();
    if connection.is_ambiguous(response.headers()) || !headers::has_plain_framing(response.headers()) {
        return Err(call.give_up(Some("the length of its response is ambiguous".into())).await);
    }

    call.count();
    let protocol = response.headers_mut().remove(UPGRADE);
    let version = std::mem::replace(response.version_mut(), Version::HTTP_11);
    headers::pass_on(response.headers_mut(), version, &call.route.pseudonym);
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        if !exchange.upload.has_ended() {
            // The instance may never read the rest. The client must not count on a further request then.
            headers::set_close(response.headers_mut());
        }
        return Ok(Download::begin(response, is_grpc, call, connection, open));
    }

    let Some((client, protocol)) = exchange.upgrade.zip(protocol) else {
        return Err(call.give_up(Some("it has switched to a protocol that was not requested".into())).await);
    };
    headers::set_upgrade(response.headers_mut(), protocol);
    tunnel::join_upgraded(&call.shared, (client, open), (hyper::upgrade::on(&mut response), connection));
    Ok(response.map(|_| text(String::new())))
}

/// A request in the form for its instances.
struct Exchange<'a> {
    client: &'a Client,
    head: Parts,
    upload: Upload,
    protocol: Protocol,
    /// The client's connection, if it asks for another protocol.
    upgrade: Option<OnUpgrade>,
    is_repeatable: bool,
    repetitions: u32,
}

impl<'a> Exchange<'a> {
    fn new(
        call: &Call,
        request: Request<ClientBody>,
        authority: Authority,
        client: &'a Client,
    ) -> Result<Self, Failure> {
        let settings = call.plan.destination.settings;
        let is_grpc = headers::is_grpc(&request);
        let (mut head, body) = request.into_parts();
        let expectation = Expectation::of(&head, client);

        let wanted = headers::upgrade(&head);
        let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| wanted.is_some());
        let protocol =
            if (settings.is_http2 || is_grpc) && wanted.is_none() { Protocol::Http2 } else { Protocol::Http1 };
        NextHop { protocol, authority, pseudonym: &call.route.pseudonym, has_body: !body.is_end_stream() }
            .rewrite(&mut head)?;
        if let Some(wanted) = wanted {
            headers::set_upgrade(&mut head.headers, wanted);
        }

        let is_repeatable = head.method.is_idempotent() || (is_grpc && settings.repeats_calls);
        let recorded_bytes = match protocol {
            Protocol::Http2 => RECORDED_BYTES_OF_HTTP2,
            Protocol::Http1 if is_repeatable => RECORDED_BYTES,
            Protocol::Http1 => 0,
        };
        let upload = Upload::new(body, expectation, recorded_bytes);
        Ok(Self { client, head, upload, protocol, upgrade, is_repeatable, repetitions: 0 })
    }

    async fn send(&mut self, call: &mut Call) -> Result<(Response<InstanceBody>, Connection), Failure> {
        let mut max_idle = if self.is_repeatable && self.upload.is_small() { IDLE_LIMIT } else { SAFE_IDLE };
        let mut last_error: Option<BoxError> = None;

        while let Some(body) = self.upload.restart()
            && let Some(connected) = self.connect(call, max_idle).await
        {
            let mut connection = match connected {
                Ok(connection) => connection,
                Err(error) => {
                    last_error = Some(call.not_connected(error));
                    continue;
                }
            };

            let request = Request::from_parts(self.head.clone(), body);
            let sent = tokio::select! {
                biased;
                sent = connection.send(request, &self.client.logins) => sent,
                // While an instance does not read the body, nothing reads from the client, and so nothing else notices its end.
                () = self.client.socket.has_ended(), if !self.upload.has_ended() => {
                    connection.own_socket().inspect(Socket::end_as_vanished);
                    return Err(Failure::Invalid("its body is incomplete"));
                }
            };
            match sent {
                Ok(response) if is_unavailable(&response) && self.may_repeat(call) => {
                    last_error = Some("it has answered UNAVAILABLE".into());
                }
                Ok(response) => return Ok((response, connection)),
                Err(_) if self.upload.is_broken() => return Err(Failure::Invalid("its body is incomplete")),
                Err(error) if error.may_be_processed && !self.may_repeat(call) => {
                    return Err(call.give_up(Some(error.into())).await);
                }
                Err(error) => last_error = Some(error.into()),
            }
            // Other idle connections may have ended in the same way.
            max_idle = Duration::ZERO;
        }
        Err(call.give_up(last_error).await)
    }

    /// The connection for the next attempt. `None` if no instance is left.
    async fn connect(&self, call: &mut Call, max_idle: Duration) -> Option<Result<Connection, ConnectError>> {
        if self.protocol == Protocol::Http2 {
            let endpoint = call.next_endpoint().await?;
            return Some(Connection::http2(endpoint, self.client.id, call.dialer(None)).await);
        }

        let start = self.head.extensions.get::<RawTarget>().map(|raw| raw.request_start(&self.head.method));
        let logins = &self.client.logins;
        // Only a new connection can send such a start.
        while start.is_none()
            && let Some(login) = logins.take(|endpoint| call.plan.balancer.has(endpoint))
        {
            let endpoint = login.endpoint.clone().begin_use(call.route.clone());
            if let Some(connection) = Box::pin(Connection::of_login(login, endpoint, logins)).await {
                return Some(Ok(connection));
            }
        }
        let endpoint = call.next_endpoint().await?;
        Some(Connection::http1(endpoint, max_idle, start, call.dialer(None)).await)
    }

    /// Decides about a request that an instance may have processed, and charges the budget.
    fn may_repeat(&mut self, call: &Call) -> bool {
        self.repetitions += 1;
        self.is_repeatable
            && self.repetitions <= MAX_REPETITIONS
            && self.upload.can_restart()
            && call.route.budget.spend()
    }
}

fn is_unavailable(response: &Response<InstanceBody>) -> bool {
    response.version() == Version::HTTP_2 && response.headers().get(GRPC_STATUS).is_some_and(|status| status == "14")
}
