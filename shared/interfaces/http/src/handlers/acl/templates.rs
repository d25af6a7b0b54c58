//! `/v1/acl/templated-polic...`: the built-in policy templates. Every agent knows them.

use std::collections::BTreeMap;

use lictor_acl::{TEMPLATES, Template, check_template};
use lictor_consul_json::{
    acl::{PolicyRow, TemplateRow},
    parse_or_null,
};
use lictor_registry::{
    fields::{Fields, Strictness},
    model::TemplatedPolicy,
};
use serde_json::Value;

use super::require_enabled;
use crate::{Context, Failure, answer::Answer, route::Request};

pub(crate) async fn templates(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let rows: BTreeMap<_, _> = TEMPLATES.iter().map(|template| (template.name, TemplateRow::new(template))).collect();
    Ok(request.json_answer(&rows))
}

pub(crate) async fn template(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let row = TemplateRow::new(named(context, request)?);
    Ok(request.json_answer(&row))
}

/// The policy that a template stands for with the variables in the body.
pub(crate) async fn preview(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let template = named(context, request)?;
    let body = if request.body.is_empty() { Value::Null } else { parse_or_null(&request.body)? };
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let filled =
        TemplatedPolicy { template: template.name.into(), name: fields.text("name")?, datacenters: Vec::new() };
    fields.finish()?;
    check_template(&filled).map_err(|error| Failure::BadRequest(error.to_string()))?;
    Ok(request.json_answer(&PolicyRow::new(&template.policy(&filled.name, &[]))))
}

fn named(context: &Context, request: &Request) -> Result<&'static Template, Failure> {
    require_enabled(context)?;
    Template::named(&request.parameter).ok_or_else(|| {
        let known = TEMPLATES.map(|template| template.name).join(", ");
        Failure::BadRequest(format!("Invalid templated policy Name: {:?} (there are {known})", request.parameter))
    })
}
