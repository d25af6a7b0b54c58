//! Reads of intentions. Their index changes with every config entry, and with the default policy.

use std::collections::BTreeMap;

use lictor_acl::{Denial, Level, Resource, Rights};
use lictor_consul_json::AccessControlled;
use lictor_filter::schema;
use lictor_mesh::{Intention, WILDCARD, intentions, intentions_from, intentions_to};
use lictor_registry::{
    model::{EntryKind, Key},
    state::{State, Topic},
};
use uuid::Uuid;

use super::{service_parameter, without_tenant};
use crate::{
    Context, Failure,
    answer::Answer,
    json::mesh::{IntentionRow, sees_intention},
    read::{Read, Rows, read},
    route::Request,
};

/// The most names of one `match`. Each may need a pass over all intentions.
const MAX_MATCHED_NAMES: usize = 64;

pub(crate) async fn list(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let question = Read::about(Topic::Mesh, &schema::INTENTION);
    let encode = |state: &State, rows: &Rows| {
        // A caller without any permission must not cause a scan.
        let sees_any = rows.rights().allow_intentions(Level::Read, WILDCARD);
        let has_any = state.config_entries(EntryKind::ServiceIntentions).next().is_some();
        let found = if has_any && rows.record_visibility(sees_any) { intentions(state) } else { Vec::new() };
        rows.list(found.iter().map(IntentionRow::new))
    };
    read(context, request, question, encode).await
}

/// A proxy reviews all its connections after each response, so the entries of other services must not end its wait.
/// The CA has the default policy.
fn about_destinations(names: &[&str]) -> Read {
    let destinations = names.iter().map(|name| without_tenant(name)).chain([WILDCARD]);
    let topics = destinations.map(|name| Topic::Intentions(Key::new(name)));
    topics.fold(Read::unfiltered(Topic::Roots), Read::with_topic)
}

pub(crate) async fn matching(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let is_by_destination = match request.query.get("by") {
        Some("destination") => true,
        Some("source") => false,
        _ => return Err(Failure::BadRequest("'by' parameter must be one of 'source' or 'destination'".into())),
    };
    service_parameter(request, "name")?;
    let names: Vec<&str> = request.query.all("name").collect();
    if names.len() > MAX_MATCHED_NAMES {
        return Err(Failure::BadRequest(format!("Too many names: {} (at most {MAX_MATCHED_NAMES})", names.len())));
    }
    let require_read =
        |rights: &Rights| match names.iter().find(|name| !rights.allow_intentions(Level::Read, without_tenant(name))) {
            Some(name) => Err(Denial::missing(Resource::Intention, Level::Read, name)),
            None => Ok(()),
        };
    context.require_local_datacenter(request)?;
    require_read(&request.caller.rights)?;

    let find = if is_by_destination { intentions_to } else { intentions_from };
    let encode = |state: &State, rows: &Rows| -> Result<Answer, Failure> {
        require_read(rows.rights())?;
        let found = Vec::from_iter(names.iter().map(|name| (*name, find(state, without_tenant(name)))));
        let lists = found.iter().map(|(name, list)| (*name, Vec::from_iter(list.iter().map(IntentionRow::new))));
        Ok(rows.value(&BTreeMap::from_iter(lists)).into())
    };
    let question = if is_by_destination { about_destinations(&names) } else { Read::unfiltered(Topic::Mesh) };
    read(context, request, question, |state, rows| encode(state, rows).unwrap_or_else(Answer::from)).await
}

pub(crate) async fn exact(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let source = service_parameter(request, "source")?;
    let destination = service_parameter(request, "destination")?;
    // Otherwise 404 would tell that there is none.
    let require_read = |rights: &Rights| match sees_intention(rights, source, destination) {
        true => Ok(()),
        false => Err(Denial::missing(Resource::Intention, Level::Read, destination)),
    };
    context.require_local_datacenter(request)?;
    require_read(&request.caller.rights)?;

    let encode = |state: &State, rows: &Rows| -> Result<Answer, Failure> {
        require_read(rows.rights())?;
        let entry = state.config_entry(EntryKind::ServiceIntentions, destination);
        let mut all = entry.into_iter().flat_map(Intention::all_of);
        let found = all.find(|row| Key::compare(&row.source.name, source).is_eq()).ok_or_else(not_found)?;
        Ok(rows.value(&IntentionRow::new(&found)).into())
    };
    let question = Read { uses_index: |_| true, ..Read::unfiltered(Topic::Mesh) };
    read(context, request, question, |state, rows| encode(state, rows).unwrap_or_else(Answer::from)).await
}

pub(crate) async fn by_id(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = requested_id(request)?;
    read(context, request, Read::unfiltered(Topic::Mesh), |state, rows| match find_by_id(state, id, rows.rights()) {
        Ok(found) => rows.value(&IntentionRow::new(&found)).into(),
        Err(failure) => Answer::from(failure),
    })
    .await
}

pub(super) fn requested_id(request: &Request) -> Result<Uuid, Failure> {
    let text = &request.parameter;
    text.parse().map_err(|_| Failure::BadRequest(format!("The ID of an intention is a UUID, not {text:?}")))
}

pub(super) fn find_by_id(state: &State, id: Uuid, rights: &Rights) -> Result<Intention, Failure> {
    let text = id.to_string();
    let entries = state.config_entries(EntryKind::ServiceIntentions).filter(|entry| entry.content.contains(&text));
    let has_id = |row: &Intention| row.source.legacy.as_ref().is_some_and(|legacy| legacy.id == id);
    let found = entries.flat_map(Intention::all_of).find(has_id).ok_or_else(not_found)?;
    if !IntentionRow::new(&found).is_visible(rights) {
        return Err(Denial::missing(Resource::Intention, Level::Read, "").into());
    }
    Ok(found)
}

pub(super) fn not_found() -> Failure {
    Failure::NotFound("Intention not found".into())
}
