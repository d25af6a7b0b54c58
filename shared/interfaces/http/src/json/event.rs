//! User events.

use base64::{Engine, engine::general_purpose::STANDARD};
use lictor_acl::{Level, Resource, Rights};
use lictor_consul_json::{AccessControlled, schema::Base64};
use lictor_gossip::UserEvent;
use schemars::JsonSchema;
use serde::Serialize;
use uuid::Uuid;

/// A user event.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Event", rename_all = "PascalCase")]
pub struct EventRow<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    name: &'a str,
    #[schemars(with = "Option<Base64>")]
    payload: Option<String>,
    node_filter: &'a str,
    service_filter: &'a str,
    tag_filter: &'a str,
    version: u8,
    #[serde(rename = "LTime")]
    lamport_time: u64,
}

impl<'a> EventRow<'a> {
    /// Creates the row of an event, as in lists.
    pub fn new(event: &'a UserEvent) -> Self {
        Self {
            id: event.id,
            name: &event.name,
            payload: (!event.payload.is_empty()).then(|| STANDARD.encode(&event.payload)),
            node_filter: &event.node_filter,
            service_filter: &event.service_filter,
            tag_filter: &event.tag_filter,
            version: 1,
            lamport_time: event.time,
        }
    }

    /// The response to the client that sent the event, which has no time.
    #[must_use]
    pub fn fired(self) -> Self {
        Self { lamport_time: 0, ..self }
    }
}

impl AccessControlled for EventRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Event, Level::Read, self.name)
    }
}
