//! The body of a request. It is streamed, and its beginning is recorded for a further attempt.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming};
use parking_lot::Mutex;

use crate::BoxError;

const RECORDED_BYTES: usize = 64 << 10;

/// `None` if the request has no body.
pub(crate) struct Upload(Option<Arc<Mutex<Source>>>);

struct Source {
    body: Incoming,
    /// All data read so far. `None` once that is more than `limit`.
    recorded: Option<Vec<u8>>,
    limit: usize,
    /// Only this attempt may read.
    attempt: u32,
    has_ended: bool,
    is_broken: bool,
}

impl Upload {
    /// Without `records`, it can restart only until its first byte is read.
    pub fn new(body: Incoming, records: bool) -> Self {
        if body.is_end_stream() {
            return Self(None);
        }
        let limit = if records { RECORDED_BYTES } else { 0 };
        let source = Source { body, recorded: Some(Vec::new()), limit, attempt: 0, has_ended: false, is_broken: false };
        Self(Some(Arc::new(Mutex::new(source))))
    }

    /// Whether all of it will be recorded. Valid before the first attempt.
    pub fn is_small(&self) -> bool {
        self.0.as_ref().is_none_or(|source| {
            source.lock().body.size_hint().upper().is_some_and(|bytes| bytes <= RECORDED_BYTES as u64)
        })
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
    fn record(&mut self, frame: Option<&hyper::Result<Frame<Bytes>>>) {
        let Some(frame) = frame else {
            self.has_ended = true;
            return;
        };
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
        } else if source.has_ended {
            return Poll::Ready(None);
        }

        let frame = ready!(Pin::new(&mut source.body).poll_frame(cx));
        source.record(frame.as_ref());
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        let has_all = |source: &Source| source.attempt == self.attempt && source.body.is_end_stream();
        self.replayed.is_empty() && self.source.as_ref().is_none_or(|source| has_all(&source.lock()))
    }
}
