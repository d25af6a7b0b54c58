//! Splits an HTTP API response into gRPC messages with at most [`PIECE_BYTES`] of the body each.
//!
//! The body is in memory once and is released with the stream. A short response is a single
//! message. A response from another datacenter is streamed through as it arrives.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use lictor_backend::{ByteStream, Fetched};
use lictor_local_mesh::{COPY_PATH, SIGN_PATH};
use lictor_proto::{
    connection::ConnectInfo,
    internal::{FetchReply, FetchRequest},
};
use lictor_registry::model::timeline::Sender;
use tonic::Status;

/// The most bytes of a body in one message.
const PIECE_BYTES: usize = 256 << 10;

/// The messages of a response.
pub struct FetchStream {
    head: Option<FetchReply>,
    body: Bytes,
    rest: Option<ByteStream>,
}

impl FetchStream {
    pub(super) fn new(mut fetched: Fetched) -> Self {
        let rest = fetched.rest.take();
        let mut head = FetchReply::from(fetched);
        let body = mem::take(&mut head.body);
        Self { head: Some(head), body, rest }
    }
}

impl Stream for FetchStream {
    type Item = Result<FetchReply, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while self.head.is_none() && self.body.is_empty() {
            let Some(rest) = &mut self.rest else { return Poll::Ready(None) };
            match ready!(rest.poll_next_unpin(context)) {
                Some(Ok(piece)) => self.body = piece,
                Some(Err(error)) => {
                    self.rest = None;
                    return Poll::Ready(Some(Err(Status::unavailable(error.to_string()))));
                }
                None => self.rest = None,
            }
        }
        let length = self.body.len().min(PIECE_BYTES);
        let body = self.body.split_to(length);
        Poll::Ready(match self.head.take() {
            Some(head) => Some(Ok(FetchReply { body, ..head })),
            None => Some(Ok(FetchReply { body, ..FetchReply::default() })),
        })
    }
}

/// The log names the host that gets a certificate of the mesh. That must be what the connection shows, whatever the request claims.
pub(super) fn with_verified_sender(mut request: tonic::Request<FetchRequest>) -> tonic::Request<FetchRequest> {
    if [SIGN_PATH, COPY_PATH].contains(&request.get_ref().path_and_query.as_str()) {
        let sender = request.extensions().get::<ConnectInfo>().map(|info| Sender {
            node: info.seen.node_name().unwrap_or_default().into(),
            address: info.remote.map(|remote| remote.ip().to_canonical()),
        });
        request.get_mut().sender = sender.as_ref().map(Into::into);
    }
    request
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use lictor_backend::BackendError;

    use super::*;

    #[tokio::test]
    async fn a_body_comes_in_pieces_and_whole() {
        for (length, messages) in
            [(0, 1), (1, 1), (PIECE_BYTES, 1), (PIECE_BYTES + 1, 2), (3 * PIECE_BYTES, 3), (20 << 20, 80)]
        {
            let body: Bytes = (0..length).map(|place| u8::try_from(place % 251).unwrap()).collect::<Vec<_>>().into();
            let fetched = Fetched { status: 200, body: body.clone(), ..Fetched::default() };
            let stream = FetchStream::new(fetched);
            let replies: Vec<FetchReply> = stream.map(Result::unwrap).collect().await;
            assert_eq!(replies.len(), messages, "{length}");
            assert_eq!((replies[0].status, replies[0].body_bytes), (200, length as u64));
            assert!(replies.iter().all(|reply| reply.body.len() <= PIECE_BYTES));
            assert!(replies.iter().flat_map(|reply| &reply.body).eq(&body), "{length}");
        }
    }

    #[tokio::test]
    async fn forwarded_stream_ends_like_its_source() {
        let fetched = |rest: Vec<Result<Bytes, BackendError>>| Fetched {
            status: 200,
            body: "ab".into(),
            rest: Some(ByteStream::new(stream::iter(rest))),
            rest_bytes: 3,
            ..Fetched::default()
        };
        let whole = FetchStream::new(fetched(vec![Ok("c".into()), Ok(Bytes::new()), Ok("de".into())]));
        let replies: Vec<FetchReply> = whole.map(Result::unwrap).collect().await;
        assert_eq!(replies[0].body_bytes, 5);
        assert_eq!(replies.iter().map(|reply| &reply.body[..]).collect::<Vec<_>>().concat(), b"abcde");
        let broken = FetchStream::new(fetched(vec![Ok("c".into()), Err(BackendError::NoServers)]));
        let replies: Vec<_> = broken.collect().await;
        assert_eq!(replies.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false]);
    }
}
