//! A backend wrapper that counts and times writes and barriers, and adds them to the trace of the current request.

use std::sync::Arc;

use async_trait::async_trait;
use lictor_acl::Credential;
use lictor_registry::view::Contact;
use lictor_telemetry::{
    metrics::{
        BARRIER_SECONDS, BARRIERS, WRITE_SECONDS, WRITES,
        consul::{CLIENT_RPC, CLIENT_RPC_FAILED},
    },
    traces::{Span, SpanKind},
};

use crate::{Backend, BackendError, Request, Response};

/// Forwards all requests and measures them.
pub struct MeasuredBackend(pub Arc<dyn Backend>);

#[async_trait]
impl Backend for MeasuredBackend {
    async fn send(&self, request: Request, by: &Credential) -> Result<Response, BackendError> {
        let (name, seconds, total) = match request {
            Request::Write(_) | Request::Commit(_) => ("write", &WRITE_SECONDS, &WRITES),
            Request::Barrier => ("barrier", &BARRIER_SECONDS, &BARRIERS),
            _ => return counted(self.0.send(request, by).await),
        };
        let timer = seconds.time();
        let mut span = Span::inside(SpanKind::Internal, name);
        let response = counted(span.around(self.0.send(request, by)).await);
        span.note(&response);
        drop(timer);
        total.count_result(&response);
        response
    }

    fn contact(&self) -> Contact {
        self.0.contact()
    }

    fn leader(&self) -> Option<String> {
        self.0.leader()
    }

    fn peers(&self) -> Vec<String> {
        self.0.peers()
    }
}

/// Counts a request by its response.
fn counted(response: Result<Response, BackendError>) -> Result<Response, BackendError> {
    CLIENT_RPC.increment();
    CLIENT_RPC_FAILED.increase(u64::from(response.is_err()));
    response
}
