//! Requests that a server answers with its HTTP API, and renewals of sessions.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use lictor_acl::Credential;
use lictor_backend::{Fetch, Fetched};
use lictor_net::limits::Claimant;
use uuid::Uuid;

use super::{
    DecodeError,
    ids::{decode_id, encode_id},
};
use crate::internal::{FetchReply, FetchRequest, Header, RenewRequest};

impl From<&Fetch> for FetchRequest {
    fn from(fetch: &Fetch) -> Self {
        Self {
            method: fetch.method.clone(),
            path_and_query: fetch.path_and_query.clone(),
            body: fetch.body.clone(),
            token: fetch.token.expose().to_owned(),
            datacenter: fetch.datacenter.clone(),
            once: fetch.once,
            crossed: fetch.crossed,
            sender: fetch.sender.as_ref().map(Into::into),
            claimant: fetch.claimant.number(),
            awaited_write: None,
            seen: Some(fetch.seen.into()),
            seen_of_primary: Some(fetch.seen_of_primary.into()),
        }
    }
}

impl From<FetchRequest> for Fetch {
    /// The server sets no time limit: the caller cancels the request by dropping it. The claimant depends on the connection.
    fn from(request: FetchRequest) -> Self {
        Self {
            method: request.method,
            path_and_query: request.path_and_query,
            body: request.body,
            token: Credential::new(&request.token),
            any_server: false,
            limit: Duration::MAX,
            datacenter: request.datacenter,
            once: request.once,
            crossed: request.crossed,
            sender: request.sender.map(Into::into),
            claimant: Claimant::AGENT,
            seen: request.seen.map_or_default(Into::into),
            seen_of_primary: request.seen_of_primary.map_or_default(Into::into),
        }
    }
}

impl From<Fetched> for FetchReply {
    /// Returns one message. The sender must split a long body.
    fn from(fetched: Fetched) -> Self {
        let header = |(name, value): (&HeaderName, &HeaderValue)| {
            let value = Bytes::copy_from_slice(value.as_bytes());
            Header { name: name.to_string(), value }
        };
        Self {
            status: fetched.status.into(),
            headers: fetched.headers.iter().map(header).collect(),
            body_bytes: fetched.body.len() as u64 + fetched.rest_bytes,
            body: fetched.body,
            position: fetched.position.map(Into::into),
            primary_position: fetched.primary_position.map(Into::into),
        }
    }
}

impl From<FetchReply> for Fetched {
    /// Returns the first part of the body. The receiver of the stream must add the rest.
    fn from(reply: FetchReply) -> Self {
        // Headers of a newer server that are invalid here are omitted.
        let header = |header: Header| {
            Some((HeaderName::try_from(header.name).ok()?, HeaderValue::from_maybe_shared(header.value).ok()?))
        };
        Self {
            // 0 stands for a status that is out of range.
            status: u16::try_from(reply.status).unwrap_or_default(),
            headers: reply.headers.into_iter().filter_map(header).collect(),
            body: reply.body,
            rest: None,
            rest_bytes: 0,
            position: reply.position.map(Into::into),
            primary_position: reply.primary_position.map(Into::into),
        }
    }
}

impl From<Uuid> for RenewRequest {
    fn from(session: Uuid) -> Self {
        Self { session: encode_id(session) }
    }
}

impl TryFrom<RenewRequest> for Uuid {
    type Error = DecodeError;

    fn try_from(request: RenewRequest) -> Result<Self, DecodeError> {
        decode_id(&request.session, "RenewRequest.session")
    }
}
