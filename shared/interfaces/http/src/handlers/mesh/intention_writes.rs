//! Writes of single intentions, by their names or by an ID. Each replaces the entry of its destination, if that has not changed since.

use std::time::Duration;

use lictor_acl::Level;
use lictor_base::{
    backoff::Backoff,
    time::{Time, moment},
};
use lictor_mesh::{Action, Legacy, Source, Sources, entries};
use lictor_reads::Mode;
use lictor_registry::{
    command::{Command, MeshCommand, Outcome},
    fields::{DefinitionError, Fields, Strictness, is_unset},
    model::{EntryId, EntryKind, Index, Key, Meta},
};
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    intentions::{find_by_id, not_found, requested_id},
    invalid, json_body, require_primary, service_parameter,
};
use crate::{Context, Failure, answer::Answer, json::mesh::IntentionIdRow, route::Request};

/// Of all simultaneous writes for one destination, at least one succeeds in each round.
const MAX_ATTEMPTS: usize = 256;
const FIRST_PAUSE: Duration = Duration::from_millis(4);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// The body of a write.
struct Written {
    source: SmolStr,
    destination: SmolStr,
    action: Action,
    description: SmolStr,
    meta: Meta,
}

pub(crate) async fn put(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = service_parameter(request, "source")?;
    let destination = service_parameter(request, "destination")?;
    let Written { action, description, meta, .. } = decode(&json_body(request)?).map_err(invalid)?;

    edit(context, request, destination, |sources| {
        let old = sources.position(name).map(|place| sources.sources.remove(place));
        let mut legacy = old.and_then(|old| old.legacy);
        match &mut legacy {
            Some(legacy) if !meta.is_empty() => legacy.meta.clone_from(&meta),
            None if !meta.is_empty() && meta != sources.meta => {
                return Err(Failure::BadRequest(
                    "Meta belongs to the destination's config entry: write it there".into(),
                ));
            }
            _ => {}
        }
        sources.sources.push(Source { name: name.into(), action, description: description.clone(), legacy });
        Ok(())
    })
    .await?;
    Ok(request.json_answer(&true))
}

pub(crate) async fn delete(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = service_parameter(request, "source")?;
    edit(context, request, service_parameter(request, "destination")?, |sources| {
        sources.sources.retain(|source| Key::compare(&source.name, name).is_ne());
        Ok(())
    })
    .await?;
    Ok(request.json_answer(&true))
}

pub(crate) async fn create(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let written = decode(&json_body(request)?).map_err(invalid)?;
    let id = Uuid::new_v4();
    edit(context, request, &written.destination, |sources| add(sources, &written, id, None)).await?;
    Ok(request.json_answer(&IntentionIdRow { id }))
}

pub(crate) async fn update_by_id(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = requested_id(request)?;
    let written = decode(&json_body(request)?).map_err(invalid)?;
    let destination = destination_of(context, request, id).await?;
    if Key::compare(&destination, &written.destination).is_ne() {
        let problem = format!("Cannot modify the destination {destination:?} of an intention: create a new one");
        return Err(Failure::BadRequest(problem));
    }

    edit(context, request, &destination, |sources| {
        let created_at = remove(sources, id)?.created_at;
        add(sources, &written, id, Some(created_at))
    })
    .await?;
    Ok(request.json_answer(&IntentionIdRow { id }))
}

pub(crate) async fn delete_by_id(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = requested_id(request)?;
    let destination = destination_of(context, request, id).await?;
    edit(context, request, &destination, |sources| remove(sources, id).map(drop)).await?;
    Ok(request.json_answer(&true))
}

async fn destination_of(context: &Context, request: &Request, id: Uuid) -> Result<SmolStr, Failure> {
    require_primary(context, request)?;
    context.reads.require(Mode::Leader).await?;
    Ok(find_by_id(&context.reader.load(), id, &request.caller.rights)?.destination().into())
}

fn add(sources: &mut Sources, written: &Written, id: Uuid, created_at: Option<SmolStr>) -> Result<(), Failure> {
    let Written { source, destination, action, description, meta } = written;
    if sources.position(source).is_some() {
        return Err(Failure::BadRequest(format!("duplicate intention found: {source} => {destination} (replace it)")));
    }
    let now = SmolStr::from(moment(Time::now()));
    let legacy =
        Legacy { id, meta: meta.clone(), created_at: created_at.unwrap_or_else(|| now.clone()), updated_at: now };
    let source =
        Source { name: source.clone(), action: *action, description: description.clone(), legacy: Some(legacy) };
    sources.sources.push(source);
    Ok(())
}

fn remove(sources: &mut Sources, id: Uuid) -> Result<Legacy, Failure> {
    let has_id = |source: &Source| source.legacy.as_ref().is_some_and(|legacy| legacy.id == id);
    let place = sources.sources.iter().position(has_id);
    place.and_then(|place| sources.sources.remove(place).legacy).ok_or_else(not_found)
}

/// Changes the sources of a destination. Its entry ends with the last one.
async fn edit(
    context: &Context,
    request: &Request,
    destination: &str,
    change: impl Fn(&mut Sources) -> Result<(), Failure>,
) -> Result<(), Failure> {
    require_primary(context, request)?;
    // The servers check this too, but the errors of `change` tell about the entry.
    let new_id = EntryId::new(EntryKind::ServiceIntentions, destination);
    request.caller.rights.require_entry(Level::Write, &new_id)?;

    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    for _ in 0..MAX_ATTEMPTS {
        context.reads.require(Mode::Leader).await?;
        let old = context.reader.load().config_entry(new_id.kind, destination).cloned();
        let (id, expected) = old.as_ref().map_or((&new_id, Index(0)), |old| (&old.id, old.modify_index));

        let mut sources = old.as_deref().map_or_default(Sources::of);
        change(&mut sources)?;
        let mut content = None;
        if !sources.sources.is_empty() {
            let new = sources.into_content().map_err(invalid)?;
            entries::check(id, &new, old.as_deref()).map_err(invalid)?;
            content = Some(new);
        }

        let command = MeshCommand::SetEntry { id: id.clone(), content, expected: Some(expected) };
        match context.propose(request, Command::Mesh(command)).await?.outcome {
            Outcome::Mismatch => tokio::time::sleep(backoff.pause()).await,
            Outcome::Refused(refusal) => return Err(refusal.into()),
            _ => return Ok(()),
        }
    }
    Err(Failure::Conflict(format!("Other writes keep changing the intentions of {destination:?}; try again")))
}

fn decode(body: &Value) -> Result<Written, DefinitionError> {
    let mut fields = Fields::of(body, Strictness::Body)?;
    for key in ["permissions", "sourcepeer", "sourcesamenessgroup", "jwt"] {
        if let Some((name, _)) = fields.take(key).filter(|(_, value)| !is_unset(value)) {
            return Err(DefinitionError::invalid(format!("{name}: the mesh cannot enforce this (remove it)")));
        }
    }
    for key in ["sourcens", "destinationns", "sourcepartition", "destinationpartition"] {
        entries::refuse_tenant(key, &fields.text(key)?)?;
    }
    entries::check_source_type(&fields.text("sourcetype")?)?;

    let written = Written {
        source: fields.text("sourcename")?,
        destination: fields.text("destinationname")?,
        action: Action::parse(&fields.text("action")?)?,
        description: fields.text("description")?,
        meta: fields.map("meta")?,
    };
    // A read has these, and its result can be written.
    fields.ignore(&["id", "precedence", "createdat", "updatedat", "hash", "defaultaddr", "defaultport"]);
    fields.finish().map(|()| written)
}
