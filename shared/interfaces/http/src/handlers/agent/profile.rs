//! `/debug/pprof/profile`: a CPU profile of this process, at the same path as in Consul, where tools expect it.
//!
//! The program provides the profiler ([`TakeProfile`]). Profiling costs memory and time, so it is for operators only:
//! with access control it requires a permission, otherwise `enable_debug`.

use std::{
    sync::{
        Arc,
        mpsc::{self, Receiver},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::stream;
use http::HeaderValue;
use tokio::sync::Semaphore;

use crate::{
    Context, Failure,
    answer::Answer,
    route::{Request, reauthorize},
};

/// Samples this process for the given time, or until a message is received or the sender is dropped. Returns a gzipped
/// profile in pprof's format, or the reason for the failure. Blocks its thread.
pub type TakeProfile = fn(Duration, &Receiver<()>) -> std::io::Result<Vec<u8>>;

/// The path in the table of endpoints.
pub(crate) const PATH: &str = "/debug/pprof/profile";
const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
/// The default duration in seconds, as in Consul.
const SECONDS: u64 = 30;
/// The maximum duration in seconds.
const MAX_SECONDS: u64 = 300;

const NOT_ENABLED: &str = "Profiles require enable_debug = true, or access control and a token with operator:read";

/// Takes profiles of this process, one at a time.
pub struct Profiler {
    take: Option<TakeProfile>,
    permit: Arc<Semaphore>,
}

impl Profiler {
    /// Creates a profiler. `None` means that this program cannot take profiles.
    pub fn new(take: Option<TakeProfile>) -> Self {
        Self { take, permit: Arc::new(Semaphore::new(1)) }
    }
}

/// Takes a profile for `?seconds`, or until the node stops.
pub(crate) async fn profile(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let take = context.profiler.take.ok_or(Failure::NoProfiler)?;
    if !context.settings.debug && !context.authority.settings().enabled {
        return Err(Failure::Forbidden(NOT_ENABLED));
    }
    let duration = duration(request.query.filled("seconds"))?;
    let permit = context.profiler.permit.clone().try_acquire_owned().map_err(|_| Failure::ProfileInProgress)?;

    let (stop, stopped) = mpsc::channel();
    // The permit is held until the profiler has finished, even if the client disconnects, which drops `stop`.
    let mut taken = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let taken = take(duration, &stopped);
        // Profiling loads the symbols of the whole program; return that memory to the system.
        lictor_sys::heap::release_free_memory();
        taken
    });
    let taken = match request.stopping.run_until_cancelled(&mut taken).await {
        Some(taken) => taken,
        None => {
            // An error means that the profiler has just finished.
            let _ = stop.send(());
            taken.await
        }
    };

    let profile = taken
        .unwrap_or_else(|error| Err(std::io::Error::other(error)))
        .map_err(|reason| Failure::Rejected(format!("Cannot take a profile: {reason}")))?;
    // The caller's permission may have been revoked in the meantime.
    reauthorize(context, request).await?;
    // A streamed response is not compressed; the profile already is.
    Ok(Answer::file(stream::iter([Ok(Bytes::from(profile))]), BYTES))
}

/// The profiles of Go's runtime, which tools for Consul request as well.
pub(crate) async fn other(_: &Context, _: &Request) -> Result<Answer, Failure> {
    Err(Failure::NoSuchProfile)
}

fn duration(seconds: Option<&str>) -> Result<Duration, Failure> {
    let seconds = seconds.map_or(Ok(SECONDS), str::parse);
    match seconds {
        Ok(seconds @ 1..=MAX_SECONDS) => Ok(Duration::from_secs(seconds)),
        _ => Err(Failure::BadRequest(format!("seconds must be a number from 1 to {MAX_SECONDS}"))),
    }
}
