//! The body of a request. It is streamed, and its beginning is recorded for a further attempt.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;

use crate::{
    BoxError,
    client_body::ClientBody,
    expectation::{Approval, Expectation},
};

/// `None` if the request has no body.
pub(crate) struct Upload(Option<Arc<Mutex<Source>>>);

struct Source {
    body: ClientBody,
    /// Until the client may send.
    expectation: Option<Expectation>,
    /// All data read so far. `None` once that is more than `limit`.
    recorded: Option<Vec<u8>>,
    limit: usize,
    /// Only this attempt may read.
    attempt: u32,
    is_broken: bool,
}

impl Upload {
    /// It can restart until more than `limit` bytes are read.
    pub fn new(body: ClientBody, expectation: Option<Expectation>, limit: usize) -> Self {
        if body.is_end_stream() {
            return Self(None);
        }
        let recorded = Some(Vec::new());
        let source = Source { body, expectation, recorded, limit, attempt: 0, is_broken: false };
        Self(Some(Arc::new(Mutex::new(source))))
    }

    /// Whether all of it will be recorded. Valid before the first attempt.
    pub fn is_small(&self) -> bool {
        let Some(source) = self.0.as_deref().map(Mutex::lock) else { return true };
        source.body.size_hint().upper().is_some_and(|bytes| bytes <= source.limit as u64)
    }

    /// Whether all of it was read.
    pub fn has_ended(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.lock().body.is_end_stream())
    }

    pub fn can_restart(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.lock().recorded.is_some())
    }

    /// Whether the client has failed to send it.
    pub fn is_broken(&self) -> bool {
        self.0.as_ref().is_some_and(|source| source.lock().is_broken)
    }

    /// The body from its beginning, if that is still available. The bodies of earlier attempts then fail.
    pub fn restart(&self) -> Option<UploadBody> {
        let Some(shared) = &self.0 else { return Some(UploadBody::default()) };
        let mut source = shared.lock();
        let replayed = Bytes::copy_from_slice(source.recorded.as_ref()?);
        source.attempt += 1;
        Some(UploadBody { source: Some(shared.clone()), attempt: source.attempt, replayed })
    }

    pub fn stop_recording(&self) {
        self.0.iter().for_each(|source| source.lock().recorded = None);
    }
}

impl Source {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(expectation) = &mut self.expectation {
            ready!(expectation.poll(cx));
            self.expectation = None;
        }

        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        Poll::Ready(frame.inspect(|frame| self.record(frame)))
    }

    fn record(&mut self, frame: &Result<Frame<Bytes>, BoxError>) {
        self.is_broken |= frame.is_err();
        match (&mut self.recorded, frame.as_ref().ok().and_then(Frame::data_ref)) {
            (Some(recorded), Some(data)) if recorded.len() + data.len() <= self.limit => {
                recorded.extend_from_slice(data)
            }
            _ => self.recorded = None,
        }
    }
}

/// The body for one attempt.
#[derive(Default)]
pub(crate) struct UploadBody {
    source: Option<Arc<Mutex<Source>>>,
    attempt: u32,
    /// What earlier attempts have read.
    replayed: Bytes,
}

impl UploadBody {
    /// `None` unless the client waits for the instance.
    pub fn approval(&self) -> Option<Approval> {
        Some(self.source.as_ref()?.lock().expectation.as_ref()?.approval.clone())
    }
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if !self.replayed.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.replayed)))));
        }
        let Some(mut source) = self.source.as_deref().map(Mutex::lock) else { return Poll::Ready(None) };
        if source.attempt != self.attempt {
            return Poll::Ready(Some(Err("the request has gone to another instance".into())));
        }
        source.poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        let has_all = |source: &Source| source.attempt == self.attempt && source.body.is_end_stream();
        self.replayed.is_empty() && self.source.as_ref().is_none_or(|source| has_all(&source.lock()))
    }
}
