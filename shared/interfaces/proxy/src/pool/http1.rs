//! HTTP/1 connections to an instance. They accept the responses that its HTTP check accepts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::TryFutureExt;
use http::{Request, Response, StatusCode};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use lictor_net::outbound::LenientStream;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::io::InspectReader;

use super::{Unanswered, response_head::ResponseHead};
use crate::{
    BUFFER_BYTES,
    early_response::LateWriteErrors,
    endpoint::{ConnectError, Dialer, Endpoint, UsedEndpoint},
    socket::WeakSocket,
    upload::UploadBody,
};

/// The idle connections, each with the time of its last use. The most recent one is last.
#[derive(Default)]
pub(super) struct Pool(Mutex<Vec<(Sender, Instant)>>);

impl Pool {
    pub fn sweep(&self, max_idle: Duration) {
        self.0.lock().retain(|(sender, used)| used.elapsed() < max_idle && !sender.requests.is_closed());
    }

    pub fn take(&self, max_idle: Duration) -> Option<Sender> {
        let mut idle = self.0.lock();
        let recent = std::iter::from_fn(|| idle.pop().filter(|(_, used)| used.elapsed() < max_idle));
        recent.map(|(sender, _)| sender).find(|sender| sender.requests.is_ready())
    }

    fn put(&self, sender: Sender) {
        self.0.lock().push((sender, Instant::now()));
    }
}

pub(super) struct Sender {
    pub socket: WeakSocket,
    requests: http1::SendRequest<UploadBody>,
    is_rewritten: Arc<AtomicBool>,
    response_head: Arc<Mutex<ResponseHead>>,
}

impl Sender {
    pub async fn open(endpoint: &Arc<Endpoint>, start: Bytes, dialer: Dialer<'_>) -> Result<Self, ConnectError> {
        let (socket, lease) = endpoint.connect(dialer).await?;
        let stream = LenientStream::starting_with(Box::new(LateWriteErrors::new(socket.clone())), start);
        let is_rewritten = stream.is_rewritten();
        let response_head = Arc::new(Mutex::new(ResponseHead::default()));
        let scanner = response_head.clone();
        let stream = InspectReader::new(stream, move |bytes| scanner.lock().scan(bytes));
        let (requests, connection) = http1::Builder::new()
            .preserve_header_case(true)
            .title_case_headers(true)
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .max_buf_size(BUFFER_BYTES)
            .handshake(TokioIo::new(stream))
            .await?;
        super::drive(connection.with_upgrades(), lease);
        Ok(Self { socket: socket.downgrade(), requests, is_rewritten, response_head })
    }

    pub fn send(
        &mut self,
        mut request: Request<UploadBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, Unanswered>> {
        if let Some(approval) = request.body().approval() {
            hyper::ext::on_informational(&mut request, move |interim| {
                if interim.status() == StatusCode::CONTINUE {
                    approval.give();
                }
            });
        }

        *self.response_head.lock() = ResponseHead::default();
        self.requests.try_send_request(request).map_err(|mut error| match error.take_message() {
            Some(_) => Unanswered::NotProcessed(error.into_error().into()),
            None => Unanswered::MayBeProcessed(error.into_error().into()),
        })
    }

    /// Whether the last response had a `Content-Length`.
    pub fn has_got_length(&self) -> bool {
        self.response_head.lock().has_length
    }

    pub fn is_reusable(&self) -> bool {
        !self.is_rewritten.load(Relaxed)
    }

    pub fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    /// Returns when the last exchange has ended.
    pub async fn ready(&mut self) -> hyper::Result<()> {
        self.requests.ready().await
    }

    pub fn release(mut self, endpoint: UsedEndpoint) {
        if self.requests.is_ready() {
            return endpoint.pool.http1.put(self);
        }
        tokio::spawn(async move {
            if self.requests.ready().await.is_ok() {
                endpoint.pool.http1.put(self);
            }
        });
    }
}
