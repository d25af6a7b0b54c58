//! What each watch selects from its subject, and the messages in which it is sent. Requests are
//! validated here; an invalid one is rejected with a status that names the field.

use std::{sync::Arc, time::Duration};

use lictor_acl::{Level, Resource, Rights};
use lictor_consul_json::instance_filter::InstanceFilter;
use lictor_proto::v1::{
    self, ServiceState, Wanted, watch_node_response, watch_service_response, watch_services_response,
};
use lictor_registry::{
    model::{Key, Status as Health},
    state::{Instance, Requester, Steering, Verdict},
};
use tonic::Status;

use crate::{
    chunks::Part,
    subject::{Entry, NamesSubject, NodeSubject, Row, ServiceSubject, Subject},
};

/// The longest name of a service, node or tag in a request, in bytes.
pub const MAX_NAME_BYTES: usize = 512;
/// The most tags of a request.
pub const MAX_TAGS: usize = 64;
/// The most instances in a response to `Resolve`.
pub const MAX_RESOLVED: usize = 1000;

/// How a row relates to a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowMatch {
    /// The watcher may not see the row, as if it did not exist.
    Hidden,
    /// The row does not match the request.
    Other,
    /// The row matches, except for its health or its distance.
    Matching,
    /// The row is sent.
    Selected,
}

/// An event of a watch.
pub enum Event<R: Row> {
    /// The current set, or a part of it.
    Whole(Part<R>),
    /// The changes, or a part of them.
    Delta(Part<R>),
    /// The watcher already has the current set.
    Resumed,
    /// The stream is alive.
    Heartbeat(v1::Freshness),
}

/// The selection of one watch.
pub trait Selection: Send + Sync + 'static {
    /// The watched subject.
    type Subject: Subject;
    /// The messages of the stream.
    type Response: Send + 'static;
    /// The shortest time between two deltas.
    const PACE: Duration = Duration::ZERO;

    /// How a row relates to this watch.
    fn standing(&self, entry: &Entry<<Self::Subject as Subject>::Row>) -> RowMatch;

    /// Corrects the standings of all entries by what depends on the whole set.
    fn steer(&self, _: &[Arc<Entry<<Self::Subject as Subject>::Row>>], _: &mut [RowMatch]) {}

    /// Converts an event to a message.
    fn response(position: v1::Position, event: Event<<Self::Subject as Subject>::Row>) -> Self::Response;
}

/// Selects instances of a service.
pub struct ServiceSelection {
    wanted: Wanted,
    tags: Vec<String>,
    filter: Option<InstanceFilter>,
    rights: Arc<Rights>,
    requester: Requester,
}

impl ServiceSelection {
    /// Validates the conditions of a request.
    pub fn new(
        wanted: i32,
        tags: Vec<String>,
        filter: &str,
        datacenter: &str,
        requester: &Requester,
        rights: Arc<Rights>,
    ) -> Result<Self, Status> {
        let wanted = Wanted::try_from(wanted)
            .map_err(|_| Status::invalid_argument(format!("wanted: invalid value {wanted}")))?;
        if tags.len() > MAX_TAGS {
            return Err(Status::invalid_argument(format!("tags: {} items, the maximum is {MAX_TAGS}", tags.len())));
        }
        for tag in &tags {
            check_length("tags", tag)?;
        }

        // The parser has the same limit, but its message is written for the HTTP API.
        if filter.len() > lictor_filter::MAX_TEXT_BYTES {
            let most = lictor_filter::MAX_TEXT_BYTES;
            return Err(Status::invalid_argument(format!("filter: {} bytes, the maximum is {most}", filter.len())));
        }
        let filter = match filter {
            "" => None,
            text => Some(
                InstanceFilter::parse(text, datacenter)
                    .map_err(|error| Status::invalid_argument(format!("filter: {error}")))?,
            ),
        };
        Ok(Self { wanted, tags, filter, rights, requester: requester.clone() })
    }

    /// Applies the service's lookup policies to the standings of its instances.
    pub fn apply_policies<'a>(&self, instances: impl Iterator<Item = &'a Instance>, standings: &mut [RowMatch]) {
        if self.wanted == Wanted::All {
            return;
        }
        let candidates = instances.zip(standings).filter(|(_, standing)| **standing >= RowMatch::Matching);
        let candidates: Vec<_> =
            candidates.map(|(instance, standing)| (instance, *standing == RowMatch::Selected, standing)).collect();
        let steering = Steering::of(
            candidates.iter().map(|(instance, is_healthy, _)| (*instance, *is_healthy)),
            Some(&self.requester),
        );

        for (instance, is_healthy, standing) in candidates {
            *standing = match steering.verdict(instance, is_healthy) {
                Verdict::Served | Verdict::LastResort => RowMatch::Selected,
                Verdict::Unhealthy | Verdict::Distant => RowMatch::Matching,
            };
        }
    }

    /// How an instance relates to this watch, without the policies.
    pub fn standing_of(&self, instance: &Instance) -> RowMatch {
        if !self.rights.sees_instance(&instance.node.name, &instance.service.name) {
            return RowMatch::Hidden;
        }
        let matches = self.tags.iter().all(|tag| instance.has_tag(tag))
            && self.filter.as_ref().is_none_or(|filter| filter.keeps(instance));
        let healthy = match self.wanted {
            Wanted::Unspecified | Wanted::Healthy => instance.status() != Health::Critical,
            Wanted::Passing => instance.status() == Health::Passing,
            Wanted::All => true,
        };
        match (matches, healthy) {
            (false, _) => RowMatch::Other,
            (true, false) => RowMatch::Matching,
            (true, true) => RowMatch::Selected,
        }
    }
}

/// The state of a service whose instances have these standings.
pub fn service_state(standings: impl Iterator<Item = RowMatch>) -> ServiceState {
    match standings.filter(|standing| *standing != RowMatch::Hidden).max() {
        None | Some(RowMatch::Hidden) => ServiceState::Unknown,
        Some(RowMatch::Other) => ServiceState::NoneMatches,
        Some(RowMatch::Matching) => ServiceState::NoneHealthy,
        Some(RowMatch::Selected) => ServiceState::Available,
    }
}

impl Selection for ServiceSelection {
    type Subject = ServiceSubject;
    type Response = v1::WatchServiceResponse;

    fn standing(&self, entry: &Entry<v1::Instance>) -> RowMatch {
        entry.instance.as_ref().map_or(RowMatch::Other, |instance| self.standing_of(instance))
    }

    fn steer(&self, entries: &[Arc<Entry<v1::Instance>>], standings: &mut [RowMatch]) {
        // Every entry of a service has its instance.
        self.apply_policies(entries.iter().filter_map(|entry| entry.instance.as_deref()), standings);
    }

    fn response(position: v1::Position, event: Event<v1::Instance>) -> v1::WatchServiceResponse {
        use watch_service_response::Event as WireEvent;
        let event = match event {
            Event::Whole(part) => WireEvent::Whole(v1::ServiceInstances {
                complete: part.is_last(),
                state: part.state().into(),
                instances: part.upserted,
            }),
            Event::Delta(part) => WireEvent::Delta(v1::ServiceDelta {
                complete: part.is_last(),
                state: part.state().into(),
                upserted: part.upserted,
                removed: part.removed,
            }),
            Event::Resumed => WireEvent::Resumed(v1::Resumed {}),
            Event::Heartbeat(freshness) => WireEvent::Heartbeat(v1::Heartbeat { freshness: Some(freshness) }),
        };
        v1::WatchServiceResponse { position: Some(position), event: Some(event) }
    }
}

fn select_if(is_visible: bool) -> RowMatch {
    if is_visible { RowMatch::Selected } else { RowMatch::Hidden }
}

/// Selects all services.
pub struct NamesSelection {
    /// The watcher's permissions.
    pub rights: Arc<Rights>,
}

impl Selection for NamesSelection {
    type Subject = NamesSubject;
    type Response = v1::WatchServicesResponse;
    /// Listing all services reads every instance.
    const PACE: Duration = Duration::from_millis(100);

    fn standing(&self, entry: &Entry<v1::ServiceName>) -> RowMatch {
        select_if(self.rights.allow(Resource::Service, Level::Read, &entry.row.name))
    }

    fn response(position: v1::Position, event: Event<v1::ServiceName>) -> v1::WatchServicesResponse {
        use watch_services_response::Event as WireEvent;
        let event = match event {
            Event::Whole(part) => {
                WireEvent::Whole(v1::ServiceNames { complete: part.is_last(), services: part.upserted })
            }
            Event::Delta(part) => WireEvent::Delta(v1::ServiceNamesDelta {
                complete: part.is_last(),
                upserted: part.upserted,
                removed: part.removed,
            }),
            Event::Resumed => WireEvent::Resumed(v1::Resumed {}),
            Event::Heartbeat(freshness) => WireEvent::Heartbeat(v1::Heartbeat { freshness: Some(freshness) }),
        };
        v1::WatchServicesResponse { position: Some(position), event: Some(event) }
    }
}

/// Selects a node and its instances.
pub struct NodeSelection {
    /// The watcher's permissions.
    pub rights: Arc<Rights>,
}

impl Selection for NodeSelection {
    type Subject = NodeSubject;
    type Response = v1::WatchNodeResponse;

    fn standing(&self, entry: &Entry<v1::Instance>) -> RowMatch {
        select_if(self.rights.allow(Resource::Service, Level::Read, &entry.row.service))
    }

    fn response(position: v1::Position, event: Event<v1::Instance>) -> v1::WatchNodeResponse {
        use watch_node_response::Event as WireEvent;
        let event = match event {
            Event::Whole(part) => WireEvent::Whole(v1::NodeInstances {
                complete: part.is_last(),
                node: part.trailer.and_then(|trailer| trailer.node),
                instances: part.upserted,
            }),
            Event::Delta(part) => WireEvent::Delta(v1::NodeDelta {
                complete: part.is_last(),
                node: part.trailer.and_then(|trailer| trailer.node),
                upserted: part.upserted,
                removed: part.removed,
            }),
            Event::Resumed => WireEvent::Resumed(v1::Resumed {}),
            Event::Heartbeat(freshness) => WireEvent::Heartbeat(v1::Heartbeat { freshness: Some(freshness) }),
        };
        v1::WatchNodeResponse { position: Some(position), event: Some(event) }
    }
}

/// Validates a required name and converts it to a key.
pub fn name(field: &str, text: &str) -> Result<Key, Status> {
    if text.is_empty() {
        return Err(Status::invalid_argument(format!("{field}: empty (give a name)")));
    }
    check_length(field, text).map(Key::new)
}

fn check_length<'a>(field: &str, text: &'a str) -> Result<&'a str, Status> {
    if text.len() > MAX_NAME_BYTES {
        let length = text.len();
        return Err(Status::invalid_argument(format!("{field}: {length} bytes, the maximum is {MAX_NAME_BYTES}")));
    }
    Ok(text)
}
