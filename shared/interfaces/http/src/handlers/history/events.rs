//! The timeline of events, and the health of a service's instances over time. A caller sees an event if it may read its subject.

use std::collections::HashSet;

use lictor_acl::{Level, Resource, Rights};
use lictor_base::{query::Query, time::Time};
use lictor_registry::{
    model::{
        Key,
        timeline::{Event, EventKind, Log},
    },
    state::{Point, StateWithKeys, Topic},
};

use super::{Paging, answer, drained::CheckChanges, point};
use crate::{
    Context, Failure,
    answer::Answer,
    json::history::{Changes, HealthHistory, InstanceHealthRow, TimelineRow, allows, subject_of, time},
    read::{Read, Rows, read},
    remote,
    route::Request,
};

/// The number of parts in which the health of a period is reported.
const SLOTS: usize = 48;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The requested events. An empty field matches all.
struct Selection {
    service: Key,
    node: Key,
    kinds: Vec<EventKind>,
}

impl Selection {
    fn parse(query: &Query) -> Result<Self, Failure> {
        let name = |parameter| Key::new(query.get(parameter).unwrap_or_default());
        Ok(Self { service: name("service"), node: name("node"), kinds: requested_kinds(query)? })
    }

    /// Whether the caller may see every event that could match.
    fn is_wholly_visible(&self, rights: &Rights) -> bool {
        let reads = |resource, name: &Key| match name.as_str() {
            "" => rights.allow_all_below(resource, Level::Read, ""),
            name => rights.allow(resource, Level::Read, name),
        };
        let is_about_catalog = !self.service.as_str().is_empty() || !self.node.as_str().is_empty();
        let kinds = if self.kinds.is_empty() { EventKind::ALL } else { &self.kinds };
        kinds.iter().all(|kind| match subject_of(*kind) {
            Resource::Node => reads(Resource::Node, &self.node) && reads(Resource::Service, &self.service),
            Resource::Intention => is_about_catalog || rights.allow_all_below(Resource::Intention, Level::Read, ""),
            resource => is_about_catalog || rights.allow(resource, Level::Read, ""),
        })
    }

    /// `hosts` are the nodes with an instance of the service: their own health is part of that of the instance.
    fn has(&self, event: &Event, hosts: &HashSet<Key>) -> bool {
        let is_of_host =
            || event.service.is_empty() && event.was.or(event.is).is_some() && hosts.contains(&event.node.key());
        (self.kinds.is_empty() || self.kinds.contains(&event.kind))
            && (self.node.as_str().is_empty() || event.node.key() == self.node)
            && (self.service.as_str().is_empty() || event.service.key() == self.service || is_of_host())
    }
}

/// The values of `?kind`; empty: all.
pub(crate) fn requested_kinds(query: &Query) -> Result<Vec<EventKind>, Failure> {
    let kind = |text: &str| {
        EventKind::ALL.iter().copied().find(|kind| kind.as_str().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let kinds: Vec<_> = EventKind::ALL.iter().map(|kind| kind.as_str()).collect();
            Failure::BadRequest(format!("Unknown kind {text:?}: use {}", kinds.join(", ")))
        })
    };
    query.all("kind").flat_map(|kinds| kinds.split(',')).filter(|kind| !kind.is_empty()).map(kind).collect()
}

pub(crate) async fn events(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let selection = Selection::parse(&request.query)?;
    let paging = Paging::parse(&request.query)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }

    let question = Read {
        headers_on_failure: false,
        requires_leader: true,
        uses_index: |rows| !sees_any_event(rows.rights()),
        ..Read::uncached(vec![Topic::Timeline])
    };
    // The view may have this agent's unsent changes, which are no events yet.
    let encode = |rows: &Rows| page(&context.reader.base_with_keys(), rows, &selection, paging);
    read(context, request, question, |_, rows| encode(rows).unwrap_or_else(Answer::from)).await
}

fn sees_any_event(rights: &Rights) -> bool {
    EventKind::ALL.iter().any(|kind| match subject_of(*kind) {
        Resource::Node => rights.sees_any_node(),
        Resource::Intention => rights.allow_any_below(Resource::Intention, Level::Read, ""),
        resource => rights.allow(resource, Level::Read, ""),
    })
}

fn page(state: &StateWithKeys, rows: &Rows, selection: &Selection, paging: Paging) -> Result<Answer, Failure> {
    let rights = rows.rights();
    let instances = state.instances(selection.service.as_str());
    let instances = instances.filter(|instance| rights.sees_instance(&instance.node.name, &instance.service.name));
    let hosts = instances.map(|instance| instance.node.name.key()).collect();
    let is_wanted = |event: &Event| selection.has(event, &hosts) && allows(rights, Level::Read, event);
    rows.record_visibility(selection.is_wholly_visible(rights));

    let after = paging.after(state, Log::Events)?;
    let entries = sees_any_event(rights).then(|| state.events(paging.from, after, is_wanted)).into_iter().flatten();
    let (entries, next) = paging.take(entries, |entry| entry.event().map_or(0, |event| event.detail.len()));

    let page = Changes {
        entries: entries
            .iter()
            .filter_map(|entry| Some(TimelineRow::new(&entry.stamp, entry.event()?, rights)))
            .collect(),
        next,
        index: state.index().0,
        complete_since: state.timeline().forgotten[Log::Events as usize].into(),
        gaps: Vec::new(),
    };
    Ok(rows.value(&page).into())
}

pub(crate) async fn health(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let end = Time::now();
    let start = match point(&request.query, "since")? {
        None => Time(end.0.saturating_sub(DAY_MS)),
        Some(Point::Time(start)) => start.min(end),
        Some(Point::Index(index)) => {
            return Err(Failure::BadRequest(format!("since is the index {index}: use a time or a duration")));
        }
    };

    let rights = &request.caller.rights;
    let service = request.parameter.as_str();
    let sees_any = rights.sees_any_node() && rights.allow(Resource::Service, Level::Read, service);
    answer(context, request, sees_any, |state, rows| {
        let mut instances = if sees_any { state.health_over(service, (start, end), SLOTS)? } else { Vec::new() };
        instances.retain(|health| rights.sees_instance(&health.instance.node.name, service));
        rows.record_visibility(
            rights.allow_all_below(Resource::Node, Level::Read, "")
                && rights.allow(Resource::Service, Level::Read, service),
        );
        let after = state.last_index_at(Log::Events, Point::Time(start)).unwrap_or_default();
        let changes = CheckChanges::read(state, &instances, after, (start, end));
        let instances =
            instances.iter().map(|health| InstanceHealthRow::new(health, changes.drained_slots(health))).collect();
        Ok(rows.value(&HealthHistory { start: time(start), end: time(end), instances }).into())
    })
    .await
}
