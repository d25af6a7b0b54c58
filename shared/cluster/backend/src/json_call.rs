//! Calls to the leader whose messages are JSON inside a [`Fetch`]. They carry what the leader keeps in memory, outside Raft.
//!
//! Nodes of different releases exchange these messages. CONTRIBUTING.md says how one may change.

use std::{marker::PhantomData, time::Duration};

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_doctor::{CHECKUP_PATH, Checkup};
use lictor_net::limits::Claimant;
use lictor_usage::{REPORT_PATH, Report};
use serde::{Serialize, de::DeserializeOwned};

use crate::{BackendError, Fetch, Fetched};

const REPORT_LIMIT: Duration = Duration::from_secs(5);
const RECEIPT_BYTES: usize = 1 << 16;

pub const USAGE_REPORT: JsonCall<Report, lictor_usage::Receipt> =
    JsonCall::new(REPORT_PATH, REPORT_LIMIT, RECEIPT_BYTES);
pub const CHECKUP: JsonCall<Checkup, lictor_doctor::Receipt> = JsonCall::new(CHECKUP_PATH, REPORT_LIMIT, RECEIPT_BYTES);

/// On whose behalf a call is made.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub token: &'a Credential,
    pub claimant: Claimant,
}

#[derive(Debug, thiserror::Error)]
pub enum JsonCallError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Backend(#[from] BackendError),
    #[error("status {status}: {reason}")]
    Refused { status: u16, reason: String },
}

/// One kind of call. The sender and the receiver both use it, so they agree on its types.
pub struct JsonCall<Request, Response> {
    path: &'static str,
    time_limit: Duration,
    max_response_bytes: usize,
    messages: PhantomData<fn(Request) -> Response>,
}

impl<Request, Response> JsonCall<Request, Response>
where
    Request: Serialize + DeserializeOwned,
    Response: Serialize + DeserializeOwned,
{
    pub const fn new(path: &'static str, time_limit: Duration, max_response_bytes: usize) -> Self {
        Self { path, time_limit, max_response_bytes, messages: PhantomData }
    }

    /// Makes the call. `deliver` takes it to the next node, or to this node's own handler.
    pub async fn send<Delivery: Future<Output = Result<Fetched, BackendError>>>(
        &self,
        request: &Request,
        caller: Caller<'_>,
        deliver: impl FnOnce(Fetch) -> Delivery,
    ) -> Result<Response, JsonCallError> {
        let response = self.relay(serde_json::to_vec(request)?.into(), caller, deliver).await?;
        Ok(serde_json::from_slice(&response)?)
    }

    /// As [`Self::send`], with encoded messages. So a node in the middle keeps the fields of a later release.
    pub async fn relay<Delivery: Future<Output = Result<Fetched, BackendError>>>(
        &self,
        body: Bytes,
        caller: Caller<'_>,
        deliver: impl FnOnce(Fetch) -> Delivery,
    ) -> Result<Bytes, JsonCallError> {
        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: self.path.into(),
            body,
            token: caller.token.clone(),
            limit: self.time_limit,
            claimant: caller.claimant,
            ..Fetch::default()
        };
        let fetched = deliver(fetch).await?;

        match (fetched.status, fetched.whole(self.max_response_bytes).await?) {
            (200, body) => Ok(body),
            (status, body) => {
                Err(JsonCallError::Refused { status, reason: String::from_utf8_lossy(&body).into_owned() })
            }
        }
    }

    /// Ignores unknown fields, because a later release may add some.
    pub fn decode_request(&self, body: &[u8]) -> serde_json::Result<Request> {
        serde_json::from_slice(body)
    }

    pub fn encode_response(&self, response: &Response) -> Bytes {
        serde_json::to_vec(response).unwrap_or_default().into()
    }

    /// For tests. Each line of `recording` is a request after `> `, or a response after `< `.
    ///
    /// # Panics
    /// A message cannot be decoded, or is encoded in another way.
    pub fn assert_matches(&self, recording: &str) {
        for line in recording.lines() {
            match line.split_once(' ') {
                Some((">", request)) => assert_round_trip::<Request>(request),
                Some(("<", response)) => assert_round_trip::<Response>(response),
                _ => panic!("neither a request nor a response: {line}"),
            }
        }
    }
}

/// For tests of JSON that nodes exchange in another way than by a [`JsonCall`].
///
/// # Panics
/// The message cannot be decoded, or is encoded in another way.
pub fn assert_round_trip<Message: Serialize + DeserializeOwned>(recorded: &str) {
    let message: Message = serde_json::from_str(recorded).expect(recorded);
    assert_eq!(serde_json::to_string(&message).expect(recorded), recorded.trim_end());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_messages_keep_their_form() {
        USAGE_REPORT.assert_matches(include_str!("../recorded/0.5.0/usage-report.txt"));
        CHECKUP.assert_matches(include_str!("../recorded/0.5.0/checkup.txt"));
        assert_round_trip::<Vec<Option<lictor_acl::TokenRows>>>(include_str!("../recorded/0.5.0/tokens.json"));
    }
}
