//! The roots and the configuration of the mesh's CA. A server executes changes, because only it has the key.

use lictor_mesh::ca::{CaError, CaSettings, Rotation, check_provider};
use lictor_reads::Mode;
use lictor_registry::{
    command::{Command, MeshCommand, Outcome},
    fields::{DefinitionError, Fields, Strictness},
    model::MeshCa,
    state::Topic,
};
use serde_json::Value;
use smol_str::SmolStr;

use super::{invalid, json_body, off, require_primary};
use crate::{
    Context, Failure,
    answer::Answer,
    json::mesh::{CaConfigurationRow, RootsRow, RotatedRow},
    params::switch,
    read::{Read, Rows, read},
    remote,
    route::Request,
};

pub(crate) async fn roots(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if switch(&request.query, "pem")? {
        let text =
            |ca: &MeshCa, _: &Rows| Answer::text(String::from_iter(ca.roots().map(|root| root.certificate.as_str())));
        return read_ca(context, request, text).await;
    }
    read_ca(context, request, |ca, rows| rows.value(&RootsRow::new(ca)).into()).await
}

pub(crate) async fn configuration(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read_ca(context, request, |ca, rows| rows.value(&CaConfigurationRow::new(ca)).into()).await
}

async fn read_ca(
    context: &Context,
    request: &Request,
    encode: impl Fn(&MeshCa, &Rows) -> Answer + Sync,
) -> Result<Answer, Failure> {
    let question = Read::unfiltered(Topic::Roots);
    read(context, request, question, |state, rows| state.mesh_ca().map_or_else(|| off().into(), |ca| encode(ca, rows)))
        .await
}

pub(crate) async fn set_configuration(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_primary(context, request)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    let settings = decode(&json_body(request)?).map_err(invalid)?;
    change(context, request, &settings, None).await?;
    Ok(Answer::empty())
}

pub(crate) async fn rotate(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_primary(context, request)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    let rotation = if switch(&request.query, "distrust")? { Rotation::Distrust } else { Rotation::Gradual };
    let active_root_id = change(context, request, &CaSettings::default(), Some(rotation)).await?;
    Ok(request.json_answer(&RotatedRow { active_root_id }))
}

fn decode(body: &Value) -> Result<CaSettings, DefinitionError> {
    let mut fields = Fields::of(body, Strictness::Body)?;
    check_provider(&fields.text("provider")?)?;
    let mut settings = CaSettings::default();
    if let Some(config) = fields.fields("config")? {
        settings.read(config)?;
    }
    // The built-in provider can always cross-sign.
    fields.ignore(&["state", "forcewithoutcrosssigning"]);
    fields.finish().map(|()| settings)
}

/// Returns the ID of the root that is then active.
async fn change(
    context: &Context,
    request: &Request,
    settings: &CaSettings,
    rotation: Option<Rotation>,
) -> Result<SmolStr, Failure> {
    let authority = context.leaves.signer().ca.ok_or_else(off)?;
    context.reads.require(Mode::Consistent).await?;
    let command = authority.change(&context.reader.base(), settings, rotation).map_err(|error| match error {
        CaError::Invalid(reason) => Failure::BadRequest(format!("Invalid request: {reason}")),
        CaError::Unavailable(reason) => Failure::Rejected(reason),
    })?;
    let root_id = match &command {
        MeshCommand::SetCa { ca, .. } => ca.active.id.clone(),
        MeshCommand::SetEntry { .. } | MeshCommand::Copy { .. } => SmolStr::default(),
    };

    match context.propose(request, Command::Mesh(command)).await?.outcome {
        Outcome::Refused(refusal) => Err(refusal.into()),
        Outcome::Mismatch => Err(Failure::Conflict("The CA has changed at the same time; try again".into())),
        _ => Ok(root_id),
    }
}
