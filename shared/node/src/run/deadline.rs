//! Ends the process when its stop hangs, as it does on a dead disk. The data on disk is as safe as after a crash.

use std::{io, process, thread, time::Duration};

use lictor_sys::signals::{Signal, Signals};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::logging::Logger;

/// From a signal until the start or the main loop has taken it.
const UNTIL_STOP_BEGINS: Duration = Duration::from_secs(15);
/// From the departure from the cluster, whose steps have their own limits, until the role has stopped.
pub(super) const UNTIL_ROLE_STOPS: Duration = Duration::from_secs(30);
/// From then until the exit, which waits for the runtime's threads and for standard error.
pub(super) const UNTIL_EXIT: Duration = Duration::from_secs(8);

/// Watches for signals that get no response, until the result is dropped.
pub(super) fn watch_signals(logger: Logger) -> io::Result<AbortOnDropHandle<()>> {
    let mut signals = Signals::listen(&[Signal::Interrupt, Signal::Terminate, Signal::Restart])?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        signals.next().await;
        sleep(UNTIL_STOP_BEGINS).await;
        exit(&logger, None);
    })))
}

/// `failure` is the reason for the stop, if that was an error.
pub(super) fn exit_after(limit: Duration, logger: Logger, failure: Option<String>) {
    // Without a thread, the stop only lacks its limit.
    let _ = thread::Builder::new().name("deadline".into()).spawn(move || {
        thread::sleep(limit);
        exit(&logger, failure);
    });
}

fn exit(logger: &Logger, failure: Option<String>) -> ! {
    tracing::error!(failure, "the stop takes too long; exiting");
    logger.flush();
    process::exit(1)
}
