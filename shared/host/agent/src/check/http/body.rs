//! Reads the body of a response for a check's output and expectations, and decompresses it if it has gzip.

use std::io::{self, Write};

use flate2::write::MultiGzDecoder;
use http::{Response, header::CONTENT_ENCODING};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use lictor_process::Tail;

/// Reading stops after this many bytes, compressed or not. Only the last ones are kept, as in Consul.
const READ_MAX: u64 = 1 << 20;

/// The parts of a body that a check keeps.
pub(super) struct KeptBody {
    /// For `expect_body`.
    pub head: Vec<u8>,
    head_limit: usize,
    has_ended: bool,
    /// For the output.
    pub tail: Tail,
}

impl KeptBody {
    pub fn new(head_limit: usize, tail_limit: usize) -> Self {
        Self { head: Vec::new(), head_limit, has_ended: false, tail: Tail::new(tail_limit) }
    }

    /// Whether `head` is all of the body.
    pub fn is_head_whole(&self) -> bool {
        self.has_ended && self.tail.total() == self.head.len() as u64
    }
}

/// Reads until the body ends, breaks or reaches the limit. If it is cancelled, `kept` has the data received so far.
pub(super) async fn read(response: Response<Incoming>, kept: &mut KeptBody) {
    let encoding = response.headers().get(CONTENT_ENCODING);
    kept.has_ended = if encoding.is_some_and(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"gzip")) {
        copy(response.into_body(), MultiGzDecoder::new(&mut *kept)).await
    } else {
        copy(response.into_body(), &mut *kept).await
    };
}

/// Returns whether it has reached the end of the body.
async fn copy(mut body: Incoming, mut output: impl Write) -> bool {
    let mut received = 0;
    while received < READ_MAX {
        let Some(frame) = body.frame().await else { return true };
        let Ok(frame) = frame else { return false };
        // Only trailers follow the data.
        let Some(data) = frame.data_ref() else { return true };
        received += data.len() as u64;
        if output.write_all(data).and_then(|()| output.flush()).is_err() {
            return false;
        }
    }
    false
}

/// Fails at the limit, which stops the decompression.
impl Write for KeptBody {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.tail.total() >= READ_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let room = self.head_limit - self.head.len();
        self.head.extend_from_slice(&data[..data.len().min(room)]);
        self.tail.push(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
