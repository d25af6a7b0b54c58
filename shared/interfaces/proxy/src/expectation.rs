//! Lets the instance decide about `Expect: 100-continue`, so that a client sends no body that the instance refuses.
//!
//! hyper sends `100 Continue` when a body is first read. So that read waits. With HTTP/2, hyper cannot send it at all.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use http::{Version, header::EXPECT, request::Parts};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::client::Client;

/// Some instances ignore the header, and some clients wait without a limit.
const DECISION_LIMIT: Duration = Duration::from_secs(5);

/// Reports the instance's `100 Continue`.
#[derive(Clone, Default)]
pub(crate) struct Approval(CancellationToken);

impl Approval {
    pub fn give(&self) {
        self.0.cancel();
    }
}

pub(crate) struct Expectation {
    pub approval: Approval,
    wait: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Expectation {
    /// `None` unless the client waits.
    pub fn of(head: &Parts, client: &Client) -> Option<Self> {
        let expects = head.headers.get_all(EXPECT).iter().next_back()?.as_bytes().eq_ignore_ascii_case(b"100-continue");
        if !expects || head.version != Version::HTTP_11 || !client.framing.is_after_head() {
            return None;
        }

        let approval = Approval::default();
        let approved = approval.0.clone().cancelled_owned();
        let socket = client.socket.clone();
        let wait = Box::pin(async move {
            tokio::select! {
                () = approved => {}
                _ = socket.has_input() => {}
                () = sleep(DECISION_LIMIT) => {}
            }
        });
        Some(Self { approval, wait })
    }

    /// Is ready once, when the body may be read.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.wait.as_mut().poll(cx)
    }
}
