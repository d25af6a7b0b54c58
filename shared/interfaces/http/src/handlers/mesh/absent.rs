//! Peering and gateways, which Lictor does not have. Their lists are empty.

use bytes::Bytes;
use lictor_filter::schema;
use lictor_registry::{model::Key, state::Topic};

use crate::{
    Context, Failure,
    answer::Answer,
    read::{Read, read},
    route::Request,
};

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
