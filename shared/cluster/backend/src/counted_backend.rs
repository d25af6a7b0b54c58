//! A backend wrapper that counts what this node's requests cost the servers, by token and key prefix (`lictor top`).

use std::sync::Arc;

use async_trait::async_trait;
use lictor_acl::{Authority, Credential};
use lictor_base::query::decode_path;
use lictor_registry::{
    command::{Command, KeyCommand, Operation},
    view::Contact,
};
use lictor_usage::Usage;

use crate::{Backend, BackendError, Fetch, Request, Response};

/// Forwards all requests and counts them. Barriers have no token, so the HTTP interface counts the reads that cause them.
pub struct CountedBackend {
    pub backend: Arc<dyn Backend>,
    pub authority: Arc<Authority>,
    pub usage: Arc<Usage>,
}

impl CountedBackend {
    fn count_write(&self, command: &Command, by: &Credential) {
        let token = self.authority.accessor(by);
        let spend = |write: Option<&KeyCommand>| {
            self.usage.spend_write(token, write.map_or("", KeyCommand::key), write.map_or(0, KeyCommand::value_bytes));
        };
        match command.plain() {
            Command::Key(write) => spend(Some(write)),
            Command::Transaction(operations) => operations.iter().for_each(|operation| {
                spend(if let Operation::Key(write) = operation { Some(write) } else { None });
            }),
            _ => spend(None),
        }
    }

    async fn fetch(&self, fetch: Fetch, by: &Credential) -> Result<Response, BackendError> {
        let path = fetch.path_and_query.split('?').next().unwrap_or_default();
        let key = path.strip_prefix("/v1/kv/").map_or_default(decode_path);
        let token = self.authority.accessor(&fetch.token);
        let is_read = fetch.method == "GET";
        let sent = fetch.body.len();
        let response = self.backend.send(Request::Fetch(fetch), by).await?;
        if let Response::Fetched(fetched) = &response {
            let bytes = sent + fetched.body.len() + usize::try_from(fetched.rest_bytes).unwrap_or_default();
            if is_read { self.usage.spend_read(token, &key, bytes) } else { self.usage.spend_write(token, &key, bytes) }
        }
        Ok(response)
    }
}

#[async_trait]
impl Backend for CountedBackend {
    async fn send(&self, request: Request, by: &Credential) -> Result<Response, BackendError> {
        match request {
            // The servers of another datacenter bear that cost, and the agent that asks for the usage would top the list.
            Request::Fetch(fetch)
                if fetch.datacenter.is_empty() && !fetch.path_and_query.starts_with("/v1/lictor/usage/") =>
            {
                return Box::pin(self.fetch(fetch, by)).await;
            }
            Request::Write(ref command) | Request::Commit(ref command) => self.count_write(command, by),
            Request::Fetch(_) | Request::Barrier => {}
            _ => self.usage.spend_read(self.authority.accessor(by), "", 0),
        }
        self.backend.send(request, by).await
    }

    fn contact(&self) -> Contact {
        self.backend.contact()
    }

    fn leader(&self) -> Option<String> {
        self.backend.leader()
    }

    fn peers(&self) -> Vec<String> {
        self.backend.peers()
    }
}
