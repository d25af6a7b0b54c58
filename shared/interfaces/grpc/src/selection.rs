//! What each watch selects from its subject, and the messages in which it is sent. Requests are
//! validated here; an invalid one is rejected with a status that names the field.

use std::{collections::HashSet, sync::Arc, time::Duration};

use lictor_acl::{Denial, Level, Resource, Rights};
use lictor_consul_json::instance_filter::InstanceFilter;
use lictor_proto::v1::{
    self, ServiceState, Wanted, watch_node_response, watch_service_response, watch_services_response,
};
use lictor_reads::{
    Filter, Known, LookupError, Mode, Question, Reads, Snapshot, Standing, Target, Unknown, Unresolved,
};
use lictor_registry::{
    model::{Key, Status as Health},
    state::Instance,
};
use prost::Message;
use smol_str::SmolStr;
use tonic::Status;

use crate::{
    sent_set::{RowChange, Trailer},
    subject::{Entry, NamesSubject, NodeSubject, Row, ServiceSubject, Subject},
};

/// The longest name of a service, node or tag in a request, in bytes.
pub const MAX_NAME_BYTES: usize = 512;
/// The most tags of a request.
pub const MAX_TAGS: usize = 64;
/// The most instances in a response to `Resolve`.
pub const MAX_RESOLVED: usize = 1000;

/// The responses of `lictor.v1` state their age, so it answers from a view of any age.
pub const MODE: Mode = Mode::Stale(None);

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

/// The content of one message.
pub struct Part<R: Row> {
    /// Rows that are new or have changed.
    upserted: Vec<R>,
    /// IDs of removed rows.
    removed: Vec<R::Id>,
    /// Set in the last part only.
    trailer: Option<Trailer>,
}

impl<R: Row> Part<R> {
    pub fn of(changes: Vec<RowChange<'_, R>>) -> Self {
        let mut part = Self { upserted: Vec::new(), removed: Vec::new(), trailer: None };
        for change in changes {
            match change {
                RowChange::Upserted(entry) => part.upserted.push(entry.row.clone()),
                RowChange::Removed(entry) => part.removed.push(entry.row.id()),
                RowChange::End(trailer) => part.trailer = Some(trailer.clone()),
            }
        }
        part
    }

    /// Whether this part completes the set.
    fn is_last(&self) -> bool {
        self.trailer.is_some()
    }

    /// The state of a service. Unspecified in all parts except the last.
    fn state(&self) -> ServiceState {
        self.trailer.as_ref().map_or(ServiceState::Unspecified, |trailer| trailer.state)
    }

    /// The datacenter of the rows. Empty in all parts except the last.
    fn datacenter(&self) -> String {
        self.trailer.as_ref().map_or_default(|trailer| trailer.datacenter.to_string())
    }
}

/// The rows of a selection.
pub type RowOf<S> = <<S as Selection>::Subject as Subject>::Row;

/// The selection of one watch.
pub trait Selection: Sized + Send + Sync + 'static {
    /// The watched subject.
    type Subject: Subject;
    /// The messages of the stream.
    type Response: Message + Clone + 'static;
    /// The shortest time between two deltas.
    const PACE: Duration = Duration::ZERO;

    /// Whether the watch includes a row, as far as the row alone decides that. It is asked once for each version of a row.
    fn admits(&self, entry: &Entry<RowOf<Self>>) -> bool;

    /// The standing of each entry of the snapshot, given whether it is admitted. `None` if the set is not known.
    fn standings(&self, _: &Snapshot<'_>, _: &[Arc<Entry<RowOf<Self>>>], admitted: &[bool]) -> Option<Vec<Standing>> {
        Some(
            admitted.iter().map(|is_admitted| if *is_admitted { Standing::Served } else { Standing::Hidden }).collect(),
        )
    }

    /// Converts an event to a message.
    fn response(position: v1::Position, event: Event<RowOf<Self>>) -> Self::Response;
}

/// The fields with which `WatchService` and `Resolve` ask for instances.
pub struct InstanceRequest {
    pub service: String,
    pub query: String,
    pub datacenter: String,
    pub wanted: i32,
    pub tags: Vec<String>,
    pub filter: String,
}

impl InstanceRequest {
    /// The question for the service or the prepared query, without further conditions.
    fn question(&self) -> Result<Question<'static>, Status> {
        if self.query.is_empty() {
            return Ok(Question::service(name("service", &self.service)?.as_str()));
        }

        // A server that executes the query would not apply these.
        let conflicts = [
            ("service", !self.service.is_empty()),
            ("tags", !self.tags.is_empty()),
            ("filter", !self.filter.is_empty()),
            ("wanted", self.wanted == i32::from(Wanted::All)),
        ];
        if let Some((field, _)) = conflicts.iter().find(|(_, is_set)| *is_set) {
            return Err(Status::invalid_argument(format!(
                "{field}: not possible with a prepared query, which selects the instances itself"
            )));
        }
        Ok(Question::query(check_length("query", &self.query)?))
    }
}

/// Selects instances of a service.
pub struct ServiceSelection {
    /// Without the filter.
    pub question: Question<'static>,
    filter: Option<InstanceFilter>,
    /// The requested datacenter, or else the agent's.
    datacenter: SmolStr,
}

impl ServiceSelection {
    /// Validates a request.
    pub fn new(request: InstanceRequest, reads: &Reads) -> Result<Self, Status> {
        let question = request.question()?;
        let InstanceRequest { datacenter, wanted, tags, filter, .. } = request;
        let other = match reads.is_local(&datacenter) {
            true => None,
            false => Some(SmolStr::new(name("datacenter", &datacenter)?.as_str())),
        };
        let datacenter = other.clone().unwrap_or_else(|| reads.settings.datacenter.as_str().into());

        let worst = match Wanted::try_from(wanted) {
            Ok(Wanted::Unspecified | Wanted::Healthy) => Health::Warning,
            Ok(Wanted::Passing) => Health::Passing,
            Ok(Wanted::All) => Health::Critical,
            Err(_) => return Err(Status::invalid_argument(format!("wanted: invalid value {wanted}"))),
        };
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
        let filter = match filter.as_str() {
            "" => None,
            text => Some(
                InstanceFilter::parse(text, &datacenter)
                    .map_err(|error| Status::invalid_argument(format!("filter: {error}")))?,
            ),
        };
        let tags = tags.into_iter().map(Into::into).collect();
        Ok(Self { question: Question { datacenter: other, tags, worst, mode: MODE, ..question }, filter, datacenter })
    }

    pub fn passes_filter(&self, instance: &Instance) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.keeps(instance))
    }

    /// The name of the service, if the question is about one of this datacenter.
    pub fn local_service(&self) -> Option<Key> {
        match &self.question.target {
            Target::Service(name) if self.question.datacenter.is_none() => Some(Key::new(name)),
            Target::Service(_) | Target::Query(_) => None,
        }
    }

    /// The datacenter of an answer's instances.
    pub fn datacenter_of<'a>(&'a self, known: &'a Known) -> &'a str {
        known.datacenter.as_ref().unwrap_or(&self.datacenter)
    }

    pub fn state_of(&self, known: &Known) -> ServiceState {
        match self.question.target {
            // A server that executes a query does not say why it leaves instances out.
            Target::Query(_) if known.is_empty() && known.missing.is_none() => ServiceState::NoneHealthy,
            Target::Query(_) | Target::Service(_) => service_state(known.standings()),
        }
    }
}

/// The status if a lookup has failed for the token of a query, or for the caller's token in another datacenter. `None` if it may
/// succeed later.
pub fn refusal_of(error: &Unresolved) -> Option<Status> {
    match error {
        Unresolved::Denied(Denial::Unknown(_)) => None,
        Unresolved::Denied(denial) => Some(Status::permission_denied(denial.to_string())),
        Unresolved::Unknown(Unknown::Servers(LookupError::Refused(403, reason))) => {
            Some(Status::permission_denied(reason))
        }
        Unresolved::Unknown(_) => None,
    }
}

/// The state of a service whose instances have these standings.
pub fn service_state(mut standings: impl Iterator<Item = Standing> + Clone) -> ServiceState {
    if standings.clone().any(Standing::is_served) {
        ServiceState::Available
    } else if standings.clone().any(Standing::is_matching) {
        ServiceState::NoneHealthy
    } else if standings.any(|standing| standing != Standing::Hidden) {
        ServiceState::NoneMatches
    } else {
        ServiceState::Unknown
    }
}

impl Selection for ServiceSelection {
    type Subject = ServiceSubject;
    type Response = v1::WatchServiceResponse;

    fn admits(&self, entry: &Entry<v1::Instance>) -> bool {
        entry.instance.as_ref().is_some_and(|instance| self.passes_filter(instance))
    }

    fn standings(
        &self,
        snapshot: &Snapshot<'_>,
        entries: &[Arc<Entry<v1::Instance>>],
        admitted: &[bool],
    ) -> Option<Vec<Standing>> {
        // The entries have the snapshot's instances. The filter is not evaluated again for those that have not changed.
        let address = |instance: &Instance| std::ptr::from_ref(instance).addr();
        let filtered = entries.iter().zip(admitted).filter(|(_, is_admitted)| !**is_admitted);
        let filtered: HashSet<_> = filtered.filter_map(|(entry, _)| entry.instance.as_deref()).map(address).collect();
        let passes = |instance: &Instance| !filtered.contains(&address(instance));

        let question = Question { filter: Some(Filter(&passes)), ..self.question.clone() };
        let known = snapshot.select(&question).or_else(Unresolved::for_stream).ok()?;
        Some(known.standings().collect())
    }

    fn response(position: v1::Position, event: Event<v1::Instance>) -> v1::WatchServiceResponse {
        use watch_service_response::Event as WireEvent;
        let event = match event {
            Event::Whole(part) => WireEvent::Whole(v1::ServiceInstances {
                complete: part.is_last(),
                state: part.state().into(),
                datacenter: part.datacenter(),
                instances: part.upserted,
            }),
            Event::Delta(part) => WireEvent::Delta(v1::ServiceDelta {
                complete: part.is_last(),
                state: part.state().into(),
                datacenter: part.datacenter(),
                upserted: part.upserted,
                removed: part.removed,
            }),
            Event::Resumed => WireEvent::Resumed(v1::Resumed {}),
            Event::Heartbeat(freshness) => WireEvent::Heartbeat(v1::Heartbeat { freshness: Some(freshness) }),
        };
        v1::WatchServiceResponse { position: Some(position), event: Some(event) }
    }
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

    fn admits(&self, entry: &Entry<v1::ServiceName>) -> bool {
        self.rights.allow(Resource::Service, Level::Read, &entry.row.name)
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

    fn admits(&self, entry: &Entry<v1::Instance>) -> bool {
        self.rights.allow(Resource::Service, Level::Read, &entry.row.service)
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
