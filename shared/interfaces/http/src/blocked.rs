//! Applies `http_config.block_endpoints` to requests whose own path is not blocked, but whose data has a path that is.
//!
//! It covers every route to keys, and the routes of Lictor and of the web UI. Consul's own reads of the catalog are blocked only by
//! their paths (`listener::access`), so that an operator can close `/v1/catalog` and keep `/v1/health`.

use http::Method;
use lictor_base::blocked_endpoints::{Blocked, BlockedEndpoints, Data};
use lictor_registry::{
    command::{CatalogName, KeyCommand, Operation},
    model::timeline::EventKind,
};

use crate::{Context, Failure, endpoints::ENDPOINTS, handlers::history::events, json::txn, route::Request};

/// The entries that apply to a request. Other nodes and this agent's watches are not restricted.
pub(crate) fn endpoints<'a>(context: &'a Context, request: &Request) -> BlockedEndpoints<'a> {
    BlockedEndpoints(if request.sender.is_none() { &context.settings.access.blocked } else { &[] })
}

impl From<Blocked> for Failure {
    fn from(blocked: Blocked) -> Self {
        Self::NotAllowed(format!("Endpoint is blocked by agent configuration: {blocked}"))
    }
}

/// Fails if a request includes blocked data. It must precede any forwarding, because a server has its own setting.
pub(crate) fn check(context: &Context, request: &Request) -> Result<(), Failure> {
    let blocked = endpoints(context, request);
    if blocked.0.is_empty() {
        return Ok(());
    }

    let route = ENDPOINTS[request.endpoint].path.trim_suffix('*');
    let name = request.parameter.as_str();
    let query = &request.query;
    let is_read = request.method == Method::GET;
    let data: &[Data<'_>] = match route {
        "/v1/kv/" if is_read && query.has("keys") => {
            &[Data::KeyNames { prefix: name, separator: query.get("separator").unwrap_or_default() }]
        }
        "/v1/kv/"
        | "/v1/lictor/history/keys/"
        | "/v1/lictor/history/values/"
        | "/v1/lictor/history/diff/"
        | "/v1/lictor/history/restore/" => match query.has("recurse") {
            true => &[Data::Keys(name), Data::Below(&format!("{route}{name}"))],
            false => &[Data::Key(name)],
        },
        "/v1/snapshot" | "/v1/lictor/usage/top" => &[Data::Keys("")],
        "/v1/txn" => return Ok(check_transaction(context, request, blocked)?),
        "/v1/lictor/history/events" => return check_events(request, blocked),

        "/v1/lictor/history/health/" | "/v1/lictor/usage/consumers/" => &[Data::Service(name)],
        "/v1/lictor/drains/" if is_read => &[service_or_all(Some(name))],
        "/v1/lictor/drains/" => &[Data::Service(name), Data::Below("/v1/agent/service/maintenance/")],
        "/v1/internal/ui/services"
        | "/v1/lictor/usage/unused"
        | "/v1/lictor/usage/missing"
        | "/v1/lictor/usage/map" => &[Data::Services],
        "/v1/internal/ui/node/" => &[Data::Node(name), Data::Services],
        "/v1/internal/ui/nodes" | "/v1/internal/ui/changes" | "/v1/lictor/outage" => &[Data::Nodes, Data::Services],
        "/v1/internal/ui/overview" => &[Data::ServiceNames, Data::Path("/v1/catalog/nodes")],
        "/v1/lictor/agentless/checks" => &catalog_part(request),

        // Invitations are tokens, and so is the membership of a host.
        "/v1/lictor/invitations" | "/v1/lictor/invitations/" | "/v1/lictor/hosts" | "/v1/lictor/hosts/" => {
            &[Data::Path(if is_read { "/v1/acl/tokens" } else { "/v1/acl/token/" })]
        }
        _ => &[],
    };
    Ok(check_all(blocked, data)?)
}

fn check_all(blocked: BlockedEndpoints<'_>, data: &[Data<'_>]) -> Result<(), Blocked> {
    data.iter().try_for_each(|data| blocked.check(*data))
}

fn service_or_all(name: Option<&str>) -> Data<'_> {
    name.filter(|name| !name.is_empty()).map_or(Data::Services, Data::Service)
}

/// What `?service` and `?node` leave of the catalog.
fn catalog_part(request: &Request) -> Vec<Data<'_>> {
    match (request.query.filled("service"), request.query.filled("node")) {
        (service, Some(node)) => vec![service_or_all(service), Data::Node(node)],
        (Some(service), None) => vec![Data::Service(service)],
        (None, None) => vec![Data::Services, Data::Nodes],
    }
}

fn check_events(request: &Request, blocked: BlockedEndpoints<'_>) -> Result<(), Failure> {
    let is_about_catalog = request.query.filled("service").or(request.query.filled("node")).is_some();
    let requested = events::requested_kinds(&request.query)?;
    for kind in if requested.is_empty() { EventKind::ALL } else { &requested } {
        let data: &[Data<'_>] = match kind {
            EventKind::Node | EventKind::Service | EventKind::Health | EventKind::Maintenance => &catalog_part(request),
            _ if is_about_catalog => &[],
            EventKind::Token => &[Data::Below("/v1/acl/token")],
            EventKind::Policy => &[Data::Below("/v1/acl/policy/"), Data::Path("/v1/acl/policies")],
            EventKind::Role => &[Data::Below("/v1/acl/role")],
            EventKind::AuthMethod => &[Data::Below("/v1/acl/auth-method")],
            EventKind::BindingRule => &[Data::Below("/v1/acl/binding-rule")],
            EventKind::Intentions => {
                &[Data::Below("/v1/connect/intentions"), Data::Below("/v1/config/service-intentions")]
            }
            EventKind::Mesh => &[Data::Below("/v1/config/"), Data::Path("/v1/connect/ca/configuration")],
            EventKind::Leader => &[Data::Path("/v1/status/leader")],
            EventKind::Restore => &[],
        };
        check_all(blocked, data)?;
    }
    Ok(())
}

fn check_transaction(context: &Context, request: &Request, blocked: BlockedEndpoints<'_>) -> Result<(), Blocked> {
    // A node that is named by an unknown ID may be any node.
    let name_of = |id| Some(context.reader.load().node_by_id(id).map_or_default(|node| node.name.clone()));
    // The handler refuses what cannot be decoded.
    let steps = txn::operations(&request.body, &name_of).unwrap_or_default().steps;
    for operation in steps.iter().flatten() {
        let data: &[Data<'_>] = match operation {
            Operation::Key(KeyCommand::DeleteTree(prefix)) | Operation::GetTree(prefix) => &[Data::Keys(prefix)],
            Operation::Key(command) => &[Data::Key(command.key())],
            Operation::GetKey(key)
            | Operation::GetKeyOrEmpty(key)
            | Operation::CheckIndex(key, _)
            | Operation::CheckSession(key, _)
            | Operation::CheckAbsent(key) => &[Data::Key(key)],
            Operation::Put(..) => &[Data::Path("/v1/catalog/register")],
            Operation::Remove(..) => &[Data::Path("/v1/catalog/deregister")],
            Operation::Get(CatalogName::Node(node)) if node.is_empty() => &[Data::Nodes],
            Operation::Get(CatalogName::Node(node)) => &[Data::Node(node)],
            Operation::Get(CatalogName::Service(node, _) | CatalogName::Check(node, _)) => {
                &[Data::Node(node), Data::Services]
            }
            Operation::DestroySession(id) => &[Data::Path(&format!("/v1/session/destroy/{id}"))],
        };
        check_all(blocked, data)?;
    }
    Ok(())
}
