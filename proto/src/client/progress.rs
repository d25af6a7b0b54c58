//! Tells a narrow link from a silent server, by the bytes that arrive.
//!
//! A large message may take longer than any time limit, and a relay with a large buffer hides from the server that it moves. The server pings only
//! a connection on which it receives nothing, so a client that receives much sends a small request from time to time.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{ServerChannel, registry};
use crate::internal::DescribeRequest;

/// This many bytes are progress. Pings and heartbeats are far smaller.
const STEP_BYTES: usize = 16 << 10;
/// Below the five seconds after which a server pings.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The responses to reports wait behind the data too.
const MAX_OPEN_REPORTS: usize = 64;

/// What has arrived on a connection.
#[derive(Default)]
pub struct Progress {
    last: Mutex<Option<Instant>>,
    stepped: Notify,
}

/// Is called with the bytes of each read.
pub(super) type Counter = Box<dyn FnMut(&[u8]) + Send>;

impl Progress {
    /// When a further 16 KiB were last complete.
    pub fn last(&self) -> Option<Instant> {
        *self.last.lock()
    }

    pub(super) fn counter(self: Arc<Self>) -> Counter {
        let mut bytes = 0;
        Box::new(move |read| {
            bytes += read.len();
            if bytes >= STEP_BYTES {
                bytes = 0;
                *self.last.lock() = Some(Instant::now());
                self.stepped.notify_one();
            }
        })
    }

    /// Shows the server that this node is alive while data arrives. Never returns.
    pub(super) async fn report(self: Arc<Self>, channel: ServerChannel) {
        let mut reports = JoinSet::new();
        loop {
            self.stepped.notified().await;
            while reports.try_join_next().is_some() {}
            if reports.len() < MAX_OPEN_REPORTS {
                let mut registry = registry(channel.clone());
                reports.spawn(async move { drop(registry.describe(DescribeRequest {}).await) });
            }
            sleep(REPORT_INTERVAL).await;
        }
    }
}
