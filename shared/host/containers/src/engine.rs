//! Reads containers and events from Docker or Podman. It sends only `GET` requests, and limits the time and the size of
//! every response. Paths have no version, so each engine answers in its own.

use std::{sync::Arc, time::Duration};

use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use lictor_agent::docker_api::{self, EngineError, Socket};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::container::{Container, Labels, or_default};

/// Time limit for a response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// Maximum size of the list of containers, in bytes.
const LIST_MAX: usize = 64 << 20;
/// Maximum size of the description of a container, and of an event, in bytes.
const OBJECT_MAX: usize = 4 << 20;
/// Maximum length of a container's ID or name.
const ID_MAX: usize = 128;
/// The filter is `{"type":["container","network"]}`.
const EVENTS: &str = "/events?filters=%7B%22type%22%3A%5B%22container%22%2C%22network%22%5D%7D";

/// An engine at its socket.
#[derive(Clone)]
pub struct Engine {
    pub socket: Arc<Socket>,
}

/// A running container in the engine's list.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Listed {
    pub id: String,
    #[serde(default, deserialize_with = "or_default")]
    pub labels: Labels,
}

/// An event that may change the services of the container with this ID.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// Has the container's labels, among other attributes.
    Started(String, Labels),
    Changed(String),
    /// Has the number of the signal that the engine has sent.
    Signalled(String, i32),
    Exited(String),
}

impl Engine {
    /// The running containers.
    pub async fn list(&self) -> Result<Vec<Listed>, EngineError> {
        self.get("/containers/json", LIST_MAX).await
    }

    /// Describes a container, with the network that it uses; `None` if it does not run.
    pub async fn inspect(&self, id: &str) -> Result<Option<Container>, EngineError> {
        let Some(mut container) = self.describe(id).await?.filter(|found| found.state.is_running()) else {
            return Ok(None);
        };
        if let Some(owner) = container.network_owner() {
            let owner = self.describe(owner).await?;
            container.share_network(owner.unwrap_or_default());
        }
        if container.swarm_service().is_some() {
            for (name, network) in &mut container.network_settings.networks {
                network.is_ingress = self.is_ingress(name).await?;
            }
        }
        Ok(Some(container))
    }

    /// Subscribes to the events from now on.
    pub async fn events(&self) -> Result<Events, EngineError> {
        let body = with_timeout(EVENTS, docker_api::call(&self.socket, Method::GET, EVENTS, &Value::Null)).await?;
        Ok(Events { body, buffer: Vec::new() })
    }

    /// The usual name decides if the engine, or a proxy before it, does not describe the network.
    async fn is_ingress(&self, network: &str) -> Result<bool, EngineError> {
        if !is_id(network) {
            return Ok(false);
        }
        let flag = match self.get::<Value>(&format!("/networks/{network}"), OBJECT_MAX).await {
            Err(EngineError::Refused { .. }) => None,
            described => described?["Ingress"].as_bool(),
        };
        Ok(flag.unwrap_or(network == "ingress"))
    }

    async fn describe(&self, id: &str) -> Result<Option<Container>, EngineError> {
        if !is_id(id) {
            return Err(EngineError::failed("the engine has returned an invalid ID"));
        }
        match self.get(&format!("/containers/{id}/json"), OBJECT_MAX).await {
            Err(error) if error.is_not_found() => Ok(None),
            described => described.map(Some),
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str, limit: usize) -> Result<T, EngineError> {
        let request = async {
            let body = docker_api::call(&self.socket, Method::GET, path, &Value::Null).await?;
            docker_api::decode(body, limit).await
        };
        with_timeout(path, request).await
    }
}

async fn with_timeout<T>(path: &str, request: impl Future<Output = Result<T, EngineError>>) -> Result<T, EngineError> {
    let late = |_| EngineError::Failed(format!("{path}: no response within {RESPONSE_LIMIT:?}"));
    tokio::time::timeout(RESPONSE_LIMIT, request).await.map_err(late)?
}

fn is_id(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    (1..=ID_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The stream of events: one line of JSON each.
pub struct Events {
    body: Incoming,
    buffer: Vec<u8>,
}

impl Events {
    /// Waits for the next event that matters. Loses none if it is cancelled.
    pub async fn next(&mut self) -> Result<Event, EngineError> {
        loop {
            while let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let event = parse(&self.buffer[..end]);
                self.buffer.drain(..=end);
                if let Some(event) = event? {
                    return Ok(event);
                }
            }
            if self.buffer.len() > OBJECT_MAX {
                return Err(EngineError::Failed(format!("an event has more than {OBJECT_MAX} bytes")));
            }
            match self.body.frame().await {
                Some(Ok(frame)) => self.buffer.extend(frame.data_ref().into_iter().flatten()),
                Some(Err(_)) | None => return Err(EngineError::failed("the stream of events has ended")),
            }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Message {
    r#type: String,
    action: String,
    actor: Actor,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Actor {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Attributes", deserialize_with = "or_default")]
    attributes: Labels,
}

fn parse(line: &[u8]) -> Result<Option<Event>, EngineError> {
    if line.trim_ascii().is_empty() {
        return Ok(None);
    }
    let Message { r#type, action, actor: Actor { id, mut attributes } } =
        serde_json::from_slice(line).map_err(|error| EngineError::Failed(format!("invalid event: {error}")))?;
    // Docker appends details, as in `health_status: healthy`.
    Ok(match (r#type.as_str(), action.split(':').next().unwrap_or_default()) {
        ("container", "start") if is_id(&id) => Some(Event::Started(id, attributes)),
        ("container", "health_status" | "pause" | "unpause" | "rename") => Some(Event::Changed(id)),
        ("container", "kill") => {
            let signal = attributes.get("signal").and_then(|signal| signal.parse().ok());
            signal.map(|signal| Event::Signalled(id, signal))
        }
        // Podman has the second name of each.
        ("container", "die" | "died" | "destroy" | "remove") => Some(Event::Exited(id)),
        ("network", "connect" | "disconnect") => Some(Event::Changed(attributes.remove("container").unwrap_or(id))),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn events_of_docker_and_podman_are_read() {
        let changed = || Some(Event::Changed("c1".into()));
        let ended = || Some(Event::Exited("c1".into()));
        let labels = Labels::from([("a".into(), "b".into())]);
        for (kind, action, id, attributes, expected) in [
            ("container", "start", "c1", json!({"a": "b"}), Some(Event::Started("c1".into(), labels))),
            ("container", "start", "c1/json?", json!(null), None),
            ("container", "health_status: healthy", "c1", json!(null), changed()),
            ("container", "health_status", "c1", json!({}), changed()),
            ("container", "exec_start: /health", "c1", json!({}), None),
            ("container", "exec_die", "c1", json!({}), None),
            ("container", "kill", "c1", json!({"signal": "1"}), Some(Event::Signalled("c1".into(), 1))),
            ("container", "kill", "c1", json!({}), None),
            ("container", "die", "c1", json!({}), ended()),
            ("container", "died", "c1", json!({}), ended()),
            ("network", "connect", "n1", json!({"container": "c1"}), changed()),
            ("network", "destroy", "n1", json!({}), None),
        ] {
            let line = json!({"Type": kind, "Action": action, "Actor": {"ID": id, "Attributes": attributes}});
            assert_eq!(parse(line.to_string().as_bytes()), Ok(expected), "{line}");
        }
        assert!(parse(b"<html>").is_err());
    }
}
