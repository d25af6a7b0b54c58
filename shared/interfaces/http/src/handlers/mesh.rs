//! Endpoints of the service mesh, which Lictor does not have. They respond like Consul with Connect disabled.

use std::sync::Once;

use bytes::Bytes;
use lictor_filter::schema;
use lictor_registry::{model::Key, state::Topic};

use crate::{
    Context, Failure,
    answer::Answer,
    read::{Read, read},
    route::Request,
};

/// The types of config entries in Consul.
const KINDS: [&str; 17] = [
    "api-gateway",
    "exported-services",
    "file-system-certificate",
    "http-route",
    "ingress-gateway",
    "inline-certificate",
    "jwt-provider",
    "mesh",
    "proxy-defaults",
    "sameness-group",
    "service-defaults",
    "service-intentions",
    "service-resolver",
    "service-router",
    "service-splitter",
    "tcp-route",
    "terminating-gateway",
];

/// Certificates, intentions and discovery chains.
pub(crate) async fn off(_: &Context, request: &Request) -> Result<Answer, Failure> {
    static EXPLAINED: Once = Once::new();
    if request.parameter.starts_with("ca/") {
        EXPLAINED.call_once(|| {
            tracing::warn!(
                from = request.client.map(|address| address.to_string()),
                "a client asks for certificates of the service mesh, which Lictor does not have, and may wait for them: turn \
                 its use of Connect off (Traefik: connectAware = false)"
            );
        });
    }
    Err(Failure::Rejected("Connect must be enabled in order to use this endpoint".into()))
}

/// The peerings, or the services that are exported to them. Always empty.
pub(crate) async fn peerings(context: &Context, request: &Request) -> Result<Answer, Failure> {
    empty_result(context, request, "", b"[]").await
}

/// The ingress gateways of a service. Always empty.
pub(crate) async fn ingress(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing service name")?;
    empty_result(context, request, name, b"[]").await
}

/// The services of a gateway. Always empty.
pub(crate) async fn gateway_services(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing gateway name")?;
    empty_result(context, request, name, b"null").await
}

/// The instances of a gateway's services: there is no gateway.
pub(crate) async fn gateway_nodes(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing gateway name")?;
    empty_result(context, request, name, b"[]").await
}

/// The config entries of a type, or a single entry. There are never any.
pub(crate) async fn config_entries(context: &Context, request: &Request) -> Result<Answer, Failure> {
    match kind_and_name(&request.parameter)? {
        (_, "") => empty_result(context, request, "", b"[]").await,
        (kind, name) => Err(Failure::NotFound(format!("Config entry not found for {kind:?} / {name:?}"))),
    }
}

/// Accepts the deletion of a config entry without doing anything.
pub(crate) async fn delete_config_entry(_: &Context, request: &Request) -> Result<Answer, Failure> {
    kind_and_name(&request.parameter)?;
    Ok(request.json_answer(&serde_json::json!({})))
}

/// Rejects a config entry, because it would have no effect.
pub(crate) async fn put_config_entry(_: &Context, _: &Request) -> Result<Answer, Failure> {
    Err(Failure::Rejected(
        "Config entries are not supported, because there is no service mesh: nothing was \
         written"
            .into(),
    ))
}

fn kind_and_name(parameter: &str) -> Result<(&str, &str), Failure> {
    let (kind, name) = parameter.split_once('/').unwrap_or((parameter, ""));
    if !KINDS.contains(&kind) {
        return Err(Failure::Rejected(format!("invalid config entry kind: {kind:?} (there are {})", KINDS.join(", "))));
    }
    Ok((kind, name))
}

/// Returns an empty result, with the usual headers and support for blocking queries.
async fn empty_result(
    context: &Context,
    request: &Request,
    name: &str,
    body: &'static [u8],
) -> Result<Answer, Failure> {
    let question = Read::about(Topic::Service(Key::new(name)), &schema::HEALTH_SERVICE);
    read(context, request, question, |_, _| Bytes::from_static(body)).await
}
