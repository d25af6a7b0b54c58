//! Counts the memory of gRPC calls against their callers' shares.
//!
//! A message counts when its length arrives, which is before it is buffered or decoded. A call keeps the buffer of its largest message,
//! so that one counts until the response has ended.
//!
//! A response counts until the connection has written it (`response`). The large messages of streams wait for room (`backlog`).

mod backlog;
mod response;

use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::StreamExt;
use http::{Extensions, Request, Response};
use http_body_util::{BodyStream, StreamBody};
use lictor_net::limits::{Capacity, Claimant, Exhausted, Lease};
use parking_lot::Mutex;
use prost::Message;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{BoxFuture, Service},
    server::NamedService,
};

use self::{backlog::Share, response::MeteredBody};
pub use self::{
    backlog::{Backlog, Encoded, Room},
    response::MeteredStream,
};
use crate::connection::ConnectInfo;

/// The bytes of an ordinary call: its stream, its tasks, the buffers of both directions, and two small messages of its response.
pub const CALL_BYTES: usize = 32 << 10;
/// A message of a response with at most this many bytes needs no further memory.
pub const SMALL_MESSAGE_BYTES: usize = 8 << 10;
/// The bytes of a header without its name and value.
const HEADER_BYTES: usize = 160;
/// The prefix of a message: a flag, and the length in four bytes.
const PREFIX_BYTES: usize = 5;

/// How a call is counted.
pub struct Terms<'a> {
    pub capacity: &'a Capacity,
    pub backlog: &'a Arc<Backlog>,
    pub claimant: Claimant,
    /// Whether the call may last for minutes, and so leaves room for short ones.
    pub waits: bool,
    /// The bytes of the call without its headers and messages.
    pub call_bytes: usize,
    /// The size limit of a message in bytes.
    pub max_message_bytes: usize,
    /// The bytes that are counted for each byte of a message, which grows when it is decoded.
    pub expansion: usize,
    /// The code for a response that does not fit. By then, the call has had its effect.
    pub late_refusal: Code,
}

/// The rules of a port.
pub trait Policy {
    /// The terms for a call of the method with this path.
    fn terms(&self, method: &str, extensions: &Extensions) -> Terms<'_>;
}

/// A service whose calls are counted.
#[derive(Clone)]
pub struct Metered<S, P> {
    pub service: S,
    pub policy: P,
}

impl<S: NamedService, P> NamedService for Metered<S, P> {
    const NAME: &'static str = S::NAME;
}

impl<S, P: Policy> Service<Request<Body>> for Metered<S, P>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !, Future: Send + 'static>,
{
    type Response = S::Response;
    type Error = !;
    type Future = BoxFuture<Self::Response, !>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let terms = self.policy.terms(request.uri().path(), request.extensions());
        let meter = match Meter::attach(&mut request, &terms) {
            Ok(meter) => meter,
            Err(status) => return Box::pin(async move { Ok(status.into_http()) }),
        };
        let response = self.service.call(request);
        Box::pin(async move { Ok(response.await?.map(|body| Body::new(MeteredBody::new(body, meter)))) })
    }
}

/// The memory of one call. Clones share it. The default counts nothing.
#[derive(Clone, Default)]
pub struct Meter(Option<Arc<Call>>);

struct Call {
    /// `None` after [`Meter::release`].
    account: Mutex<Option<Account>>,
    share: Share,
    late_refusal: Code,
    /// The next message of the response, on its way past tonic.
    passed: Mutex<Option<Encoded>>,
}

/// The parts of a lease, in bytes.
struct Account {
    lease: Lease,
    call: usize,
    largest_message: usize,
    of_handler: usize,
    /// The buffer into which tonic encodes the response.
    buffer: usize,
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meter").finish_non_exhaustive()
    }
}

impl Meter {
    /// The meter of a call.
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Sets the bytes that the handler keeps in addition to a message.
    ///
    /// # Errors
    /// They exceed the caller's share.
    pub fn hold(&self, bytes: usize) -> Result<(), Status> {
        self.update(|account| account.of_handler = bytes).map_err(refusal)
    }

    /// From now on, counts only the large messages of the stream, because another limit has taken the call over.
    pub fn release(&self) {
        if let Some(call) = &self.0 {
            *call.account.lock() = None;
        }
    }

    /// Whether a message of the stream could be sent now.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.counting(bytes).is_none_or(|call| call.share.has_room(bytes))
    }

    /// The memory for a message of the stream, if that needs no wait.
    pub fn room_if_free(&self, bytes: usize) -> Option<Room> {
        match self.counting(bytes) {
            Some(call) => call.share.room_if_free(bytes),
            None => Some(Room::default()),
        }
    }

    /// Waits for the memory for a message of the stream.
    ///
    /// # Errors
    /// The message exceeds what the caller's calls leave of its share.
    pub async fn room(&self, bytes: usize) -> Result<Room, Status> {
        let Some(call) = self.counting(bytes) else { return Ok(Room::default()) };
        call.share.room(bytes).await.map_err(|exhausted| call.refuse_response(exhausted))
    }

    /// What the stream of a response returns in order to send an encoded message. The body takes it from the meter, and then
    /// polls the stream again. Only a caller in the same process gets the message itself.
    pub fn pass<T: Message + Default>(&self, message: Encoded) -> Poll<Result<T, Status>> {
        let Some(call) = &self.0 else {
            return Poll::Ready(T::decode(message.content()).map_err(|error| Status::internal(error.to_string())));
        };
        *call.passed.lock() = Some(message);
        Poll::Pending
    }

    fn take_passed(&self) -> Option<Encoded> {
        self.0.as_ref()?.passed.lock().take()
    }

    /// The call, if a message of this size counts.
    fn counting(&self, bytes: usize) -> Option<&Call> {
        self.0.as_deref().filter(|_| bytes > SMALL_MESSAGE_BYTES)
    }

    /// Counts bytes that tonic has encoded.
    fn count_buffer(&self, bytes: usize) -> Result<(), Status> {
        let Some(call) = self.counting(bytes) else { return Ok(()) };
        let counted = self.update(|account| account.buffer = account.buffer.max(bytes));
        counted.map_err(|exhausted| call.refuse_response(exhausted))
    }

    fn update(&self, change: impl FnOnce(&mut Account)) -> Result<(), Exhausted> {
        let Some(call) = &self.0 else { return Ok(()) };
        let Some(account) = &mut *call.account.lock() else { return Ok(()) };
        change(account);
        account.lease.resize(account.call + account.largest_message + account.of_handler + account.buffer)
    }

    fn attach(request: &mut Request<Body>, terms: &Terms<'_>) -> Result<Self, Status> {
        let Terms { capacity, backlog, claimant, waits, call_bytes, max_message_bytes, expansion, late_refusal } =
            *terms;
        let headers =
            request.headers().iter().map(|(name, value)| HEADER_BYTES + name.as_str().len() + 2 * value.len());
        let call = call_bytes + headers.sum::<usize>();
        let lease = capacity.take_for(claimant, call, waits).map_err(refusal)?;
        let account = Mutex::new(Some(Account { lease, call, largest_message: 0, of_handler: 0, buffer: 0 }));

        let remote = request.extensions().get::<ConnectInfo>().and_then(|info| info.remote);
        let share = Share { backlog: backlog.clone(), capacity: capacity.clone(), claimant, remote, waits };
        let meter = Self(Some(Arc::new(Call { account, share, late_refusal, passed: Mutex::default() })));

        let of_body = meter.clone();
        let mut framing = Framing::default();
        let frames = BodyStream::new(std::mem::take(request.body_mut())).map(move |frame| {
            let frame = frame?;
            let length = frame.data_ref().map_or(0, |data| framing.longest_announced(data));
            if length > max_message_bytes {
                let problem = format!("the message is too large: {length} bytes, the limit is {max_message_bytes}");
                return Err(Status::out_of_range(problem));
            }
            if length > 0 {
                let bytes = length * expansion;
                of_body
                    .update(|account| account.largest_message = account.largest_message.max(bytes))
                    .map_err(refusal)?;
            }
            Ok(frame)
        });
        *request.body_mut() = Body::new(StreamBody::new(frames));
        request.extensions_mut().insert(meter.clone());
        Ok(meter)
    }
}

impl Call {
    fn refuse_response(&self, exhausted: Exhausted) -> Status {
        Status::new(self.late_refusal, exhausted.to_string())
    }
}

/// The status for a caller whose share is used up.
pub fn refusal(exhausted: Exhausted) -> Status {
    Status::resource_exhausted(exhausted.to_string())
}

/// Finds the lengths of the messages in a body.
#[derive(Default)]
struct Framing {
    prefix: [u8; PREFIX_BYTES],
    prefix_filled: usize,
    /// The missing bytes of the current message.
    missing: usize,
}

impl Framing {
    /// Takes the next bytes, and returns the greatest length among the prefixes that end in them.
    fn longest_announced(&mut self, mut data: &[u8]) -> usize {
        let mut longest = 0;
        loop {
            let skipped = self.missing.min(data.len());
            self.missing -= skipped;
            let Some((byte, rest)) = data[skipped..].split_first() else { return longest };
            data = rest;

            self.prefix[self.prefix_filled] = *byte;
            self.prefix_filled = (self.prefix_filled + 1) % PREFIX_BYTES;
            if self.prefix_filled == 0 {
                let [_flag, length @ ..] = self.prefix;
                self.missing = u32::from_be_bytes(length) as usize;
                longest = longest.max(self.missing);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_found_however_a_body_is_split() {
        let body = [&[0, 0, 0, 0, 6][..], &[255; 6], &[0; 5], &[0, 0, 0, 1, 0], &[255; 9]].concat();
        for size in 1..=body.len() {
            let mut framing = Framing::default();
            assert_eq!(body.chunks(size).map(|data| framing.longest_announced(data)).max(), Some(256), "{size}");
        }
    }
}
