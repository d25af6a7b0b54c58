//! Answers the messages of a stream as consecutive calls of one method.

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::peer_authorization::count_call;

/// The stream that the connection reads. It ends with the first error.
pub type Replies<A> = BoxStream<'static, Result<A, Status>>;

pub(super) fn answer<Q: Send + 'static, A: 'static, F: Future<Output = Result<A, Status>> + Send + 'static>(
    method: &'static str,
    requests: Streaming<Q>,
    stopping: CancellationToken,
    mut call: impl FnMut(Q) -> F + Send + 'static,
) -> Replies<A> {
    // With this status, the caller knows that a request on its way was not executed.
    let end = stream::iter([Err(Status::resource_exhausted("this server is stopping"))]);
    let requests = requests.take_until(stopping.cancelled_owned()).chain(end);
    Box::pin(requests.and_then(move |request| {
        count_call(method);
        call(request)
    }))
}
