//! Requests about access control: an agent and the datacenter they are for.

use bytes::Bytes;
use clap::Args;
use hyper::Method;
use lictor_api_client::{
    client::{Agent, ClientError},
    query::Query,
    target::{self, HttpFlags, TargetError},
};
use lictor_base::consul_version::ConsulVersion;
use serde_json::Value;

use super::row::Row;
use crate::commands::force;

/// The flag of the commands that can take permissions away.
#[derive(Args, Debug)]
pub struct ForceFlag {
    /// Even if no management token remains, or a policy loses all its rules
    #[arg(long)]
    pub force: bool,
}

/// An agent, with the flags for its requests.
pub struct AclClient {
    agent: Agent,
    http: HttpFlags,
    is_forced: bool,
}

impl AclClient {
    /// The agent that `flags` and the environment select. Sends nothing yet.
    ///
    /// # Errors
    /// The address or the token is invalid.
    pub fn new(flags: &HttpFlags) -> Result<Self, TargetError> {
        Ok(Self { agent: target::agent(flags)?, http: flags.clone(), is_forced: false })
    }

    /// Lets updates and deletions remove the last management token, if the flag is set.
    pub fn with_force(self, flag: &ForceFlag) -> Self {
        Self { is_forced: flag.force, ..self }
    }

    fn for_write(&self, query: Query) -> Query {
        force::add(query.in_datacenter(&self.http), self.is_forced)
    }

    /// The agent's `consul_version`; 1.10 if it is too old to report one.
    pub async fn consul_version(&self) -> Result<ConsulVersion, ClientError> {
        const PATH: &str = "/v1/agent/version";
        let answer = self.agent.find(PATH).await?;
        let report = if answer.found { self.agent.decode(PATH, &answer.body)? } else { Value::Null };
        let is_newer = report["HumanVersion"] == ConsulVersion::V1_21.number();
        Ok(if is_newer { ConsulVersion::V1_21 } else { ConsulVersion::V1_10 })
    }

    /// Sends a GET request and returns the response body unchanged.
    pub async fn read(&self, query: Query) -> Result<Bytes, ClientError> {
        Ok(self.agent.get_response(query.read(&self.http).as_str()).await?.body)
    }

    /// Reads an object.
    pub async fn row(&self, query: Query) -> Result<Row, ClientError> {
        let path = query.read(&self.http);
        self.agent.get(path.as_str()).await
    }

    /// Reads a list of objects.
    pub async fn rows(&self, query: Query) -> Result<Vec<Value>, ClientError> {
        let path = query.read(&self.http);
        Ok(self.agent.get::<Option<Vec<Value>>>(path.as_str()).await?.unwrap_or_default())
    }

    /// Sends a PUT request with a JSON document and returns the response body unchanged.
    pub async fn put(&self, query: Query, body: impl Into<Value>) -> Result<Bytes, ClientError> {
        self.agent.put(self.for_write(query).as_str(), body.into().to_string()).await
    }

    /// Sends a PUT request without a body and returns the response body unchanged.
    pub async fn put_empty(&self, query: Query) -> Result<Bytes, ClientError> {
        self.agent.put(query.in_datacenter(&self.http).as_str(), "").await
    }

    /// Sends a POST request with a JSON document and parses the response.
    pub async fn post(&self, query: Query, body: impl Into<Value>) -> Result<Row, ClientError> {
        let path = query.in_datacenter(&self.http);
        let answer = self.agent.send(Method::POST, path.as_str(), body.into().to_string()).await?;
        self.agent.decode(path.as_str(), &answer)
    }

    /// Sends a POST request without a body.
    pub async fn post_empty(&self, query: Query) -> Result<(), ClientError> {
        self.agent.post(query.in_datacenter(&self.http).as_str()).await.map(|_| ())
    }

    /// Sends a DELETE request.
    pub async fn delete(&self, query: Query) -> Result<(), ClientError> {
        self.agent.delete(self.for_write(query).as_str()).await.map(|_| ())
    }

    /// Whether requests include a token.
    pub fn has_token(&self) -> bool {
        self.agent.token_origin().is_some()
    }

    /// Uses another token for the following requests.
    ///
    /// # Errors
    /// The token contains characters that an HTTP header cannot carry.
    pub fn with_token(&self, token: &str) -> Result<Self, TargetError> {
        let agent = self.agent.clone().with_token(token, "the login").map_err(|_| TargetError::Token)?;
        Ok(Self { agent, http: self.http.clone(), is_forced: self.is_forced })
    }
}
