//! Runs alternatives in their order, without waiting long for a silent one.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::sleep;

/// Starts each attempt when another has failed, or `head_start` after the one before it.
///
/// # Errors
/// Those of all attempts, in the order in which they have failed.
pub(crate) async fn first_success<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    head_start: Duration,
) -> Result<T, Vec<E>> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();

    loop {
        running.extend(waiting.next());
        tokio::select! {
            biased;
            finished = running.next() => match finished {
                Some(Ok(value)) => return Ok(value),
                Some(Err(error)) => errors.push(error),
                None => return Err(errors),
            },
            () = sleep(head_start), if !waiting.as_slice().is_empty() => {}
        }
    }
}
