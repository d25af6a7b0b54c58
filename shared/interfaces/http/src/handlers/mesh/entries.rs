//! Config entries. While the mesh is off there are none, and no request for them needs a permission.

use lictor_acl::Level;
use lictor_mesh::entries::{NewEntry, decode};
use lictor_reads::{Mode, Unresolved, ViewFault};
use lictor_registry::{
    command::{Command, MeshCommand},
    fields::Strictness,
    model::{EntryId, EntryKind, Index},
    state::{State, Topic},
};

use super::{invalid, json_body, require_primary};
use crate::{
    Context, Failure,
    answer::Answer,
    json::mesh::entry_row,
    read::{Read, Rows, read},
    route::Request,
};

/// The kinds of Consul that Lictor does not store. Their lists are empty.
const OTHER_KINDS: [&str; 13] = [
    "api-gateway",
    "exported-services",
    "file-system-certificate",
    "http-route",
    "ingress-gateway",
    "inline-certificate",
    "jwt-provider",
    "sameness-group",
    "service-resolver",
    "service-router",
    "service-splitter",
    "tcp-route",
    "terminating-gateway",
];

/// The entries of a kind, or a single entry.
pub(crate) async fn get(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let (kind_name, name) = kind_and_name(&request.parameter)?;
    let kind = EntryKind::parse(kind_name);
    if name.is_empty() {
        let question = Read::about(Topic::Mesh, &lictor_filter::schema::CONFIG_ENTRY);
        return read(context, request, question, |state, rows| {
            let all = kind.into_iter().flat_map(|kind| state.config_entries(kind));
            let visible =
                all.filter(|entry| rows.record_visibility(rows.rights().require_entry(Level::Read, &entry.id).is_ok()));
            rows.selected(visible.map(entry_row).filter(|row| rows.passes_filter(|| row)))
        })
        .await;
    }

    let not_found = || Failure::NotFound(format!("Config entry not found for {kind_name:?} / {name:?}"));
    let Some(kind) = kind else { return Err(not_found()) };
    if !is_on(context).await? {
        return Err(not_found());
    }
    let id = EntryId::new(kind, name);
    context.require_local_datacenter(request)?;
    request.caller.rights.require_entry(Level::Read, &id)?;
    let encode = |state: &State, rows: &Rows| -> Result<Answer, Failure> {
        rows.rights().require_entry(Level::Read, &id)?;
        Ok(rows.value(&entry_row(state.config_entry(kind, name).ok_or_else(not_found)?)).into())
    };
    let question = Read { uses_index: |_| true, ..Read::unfiltered(Topic::Mesh) };
    read(context, request, question, |state, rows| encode(state, rows).unwrap_or_else(Answer::from)).await
}

pub(crate) async fn put(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if !is_on(context).await? {
        let problem = "Config entries are not supported, because there is no service mesh: nothing was written";
        return Err(Failure::Rejected(problem.into()));
    }
    require_primary(context, request)?;
    let NewEntry { id, content } = decode(&json_body(request)?, Strictness::Body).map_err(invalid)?;
    let command = MeshCommand::SetEntry { id, content: Some(content), expected: expected_index(request)? };
    context.write(request, Command::Mesh(command)).await
}

pub(crate) async fn delete(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let (kind, name) = kind_and_name(&request.parameter)?;
    let deleted = request.json_answer(&serde_json::json!({}));
    let Some(kind) = EntryKind::parse(kind) else { return Ok(deleted) };
    if !is_on(context).await? {
        return Ok(deleted);
    }
    require_primary(context, request)?;
    if name.is_empty() {
        return Err(Failure::BadRequest("Must provide both a kind and name to delete".into()));
    }

    let expected = expected_index(request)?;
    let command = MeshCommand::SetEntry { id: EntryId::new(kind, name), content: None, expected };
    let has_matched = context.write(request, Command::Mesh(command)).await?;
    Ok(if expected.is_some() { has_matched } else { deleted })
}

/// A view without the mesh may be behind, or empty. It must not deny an entry, or confirm its deletion.
async fn is_on(context: &Context) -> Result<bool, Failure> {
    if context.reader.is_withheld() {
        return Err(Unresolved::from(ViewFault::Withheld).into());
    }
    if context.reader.load().mesh_ca().is_none() {
        context.reads.ensure(Mode::Leader).await?;
    }
    Ok(context.reader.load().mesh_ca().is_some())
}

fn expected_index(request: &Request) -> Result<Option<Index>, Failure> {
    let wrong = |text: &str| Failure::BadRequest(format!("Error parsing cas value: invalid index {text:?}"));
    request.query.get("cas").map(|text| text.parse().map(Index).map_err(|_| wrong(text))).transpose()
}

fn kind_and_name(parameter: &str) -> Result<(&str, &str), Failure> {
    let (kind, name) = parameter.split_once('/').unwrap_or((parameter, ""));
    if EntryKind::parse(kind).is_some() || OTHER_KINDS.contains(&kind) {
        return Ok((kind, name));
    }
    let mut kinds = [&OTHER_KINDS[..], &EntryKind::ALL.map(EntryKind::as_str)].concat();
    kinds.sort_unstable();
    Err(Failure::Rejected(format!("invalid config entry kind: {kind:?} (there are {})", kinds.join(", "))))
}
