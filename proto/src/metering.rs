//! Counts the memory of gRPC calls against their callers' shares.
//!
//! A message counts when its length arrives, which is before it is buffered or decoded. A call keeps the buffer of its largest message,
//! so that one counts until the response has ended.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::StreamExt;
use http::{Extensions, Request, Response};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use lictor_net::limits::{Capacity, Claimant, Exhausted, Lease};
use parking_lot::Mutex;
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service},
    server::NamedService,
};

/// The bytes of an ordinary call without its messages: its stream, its tasks, and the buffers of both directions.
pub const CALL_BYTES: usize = 32 << 10;
/// The bytes of a header without its name and value.
const HEADER_BYTES: usize = 160;
/// The prefix of a message: a flag, and the length in four bytes.
const PREFIX_BYTES: usize = 5;

/// How a call is counted.
pub struct Terms<'a> {
    pub capacity: &'a Capacity,
    pub claimant: Claimant,
    /// The bytes of the call without its headers and messages.
    pub call_bytes: usize,
    /// The size limit of a message in bytes.
    pub max_message_bytes: usize,
    /// The bytes that are counted for each byte of a message, which grows when it is decoded.
    pub expansion: usize,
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
        Box::pin(async move { Ok(response.await?.map(|body| meter.keep_during(body))) })
    }
}

/// The memory of one call. Clones share it. The default counts nothing.
#[derive(Clone, Default)]
pub struct Meter(Arc<Mutex<Option<Account>>>);

/// The parts of a lease, in bytes.
struct Account {
    lease: Lease,
    call: usize,
    largest_message: usize,
    of_handler: usize,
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
        self.update(|account| account.of_handler = bytes)
    }

    /// Stops counting, because another limit has taken the call over.
    pub fn release(&self) {
        *self.0.lock() = None;
    }

    fn update(&self, change: impl FnOnce(&mut Account)) -> Result<(), Status> {
        let Some(account) = &mut *self.0.lock() else { return Ok(()) };
        change(account);
        account.lease.resize(account.call + account.largest_message + account.of_handler).map_err(refusal)
    }

    fn attach(request: &mut Request<Body>, terms: &Terms<'_>) -> Result<Self, Status> {
        let Terms { capacity, claimant, call_bytes, max_message_bytes, expansion } = *terms;
        let headers =
            request.headers().iter().map(|(name, value)| HEADER_BYTES + name.as_str().len() + 2 * value.len());
        let call = call_bytes + headers.sum::<usize>();
        let lease = capacity.take(claimant, call).map_err(refusal)?;
        let meter = Self(Arc::new(Mutex::new(Some(Account { lease, call, largest_message: 0, of_handler: 0 }))));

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
                of_body.update(|account| account.largest_message = account.largest_message.max(length * expansion))?;
            }
            Ok(frame)
        });
        *request.body_mut() = Body::new(StreamBody::new(frames));
        request.extensions_mut().insert(meter.clone());
        Ok(meter)
    }

    fn keep_during(self, response: Body) -> Body {
        Body::new(response.map_frame(move |frame| {
            let _until_the_end = &self;
            frame
        }))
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
