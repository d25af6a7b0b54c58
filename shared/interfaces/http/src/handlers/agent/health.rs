//! `/v1/agent/health/service/...`: the health of this agent's services, with a status code for load balancers: 200 if
//! passing, 429 if warning, 503 if critical or in maintenance, 404 if there is no such service.

use std::{collections::BTreeMap, sync::Arc};

use http::StatusCode;
use lictor_acl::{Level, Resource};
use lictor_agentless::registrations::Registrations;
use lictor_registry::model::{Check, Key, Service, Status};

use super::{checks_with_drains, find_service};
use crate::{
    Context, Failure,
    answer::Answer,
    json::agent::{AgentHealth, AgentHealthRow},
    read::Rows,
    route::Request,
};

pub(crate) async fn by_name(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing service Name")?;
    let is_named = |service: &Arc<Service>| service.name.key().as_str() == name.to_lowercase();
    if !context.agent.services().iter().any(is_named) {
        context.agent.loaded().await?;
    }
    let mut services = context.agent.services();
    services.retain(is_named);
    let mut instances = Checked::local(context, services);
    // A load balancer that asks about this host must not get the failures of others.
    if instances.is_empty() {
        let cluster = context.agentless.registrations().await?;
        instances.extend(
            cluster
                .services()
                .filter(|service| is_named(service))
                .map(|service| Checked::of_cluster(&cluster, service)),
        );
    }

    let worst = instances.iter().map(Checked::health).max();
    answer(request, worst, |rows| {
        rows.value(&instances.iter().map(|instance| instance.row(context)).collect::<Vec<_>>())
    })
}

pub(crate) async fn by_id(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.required_parameter("Missing serviceID")?;
    let (service, cluster) = find_service(context, request, id).await?;
    // Check the permission even if there is no such service, to avoid revealing that.
    let name = service.as_deref().map_or(id, |service| &service.name);
    request.caller.rights.require(Resource::Service, Level::Read, name)?;

    let instance = match cluster.service(id) {
        Some(service) => Some(Checked::of_cluster(&cluster, service)),
        None => Checked::local(context, service).pop(),
    };
    answer(request, instance.as_ref().map(Checked::health), |rows| {
        rows.value(&instance.as_ref().map_or(AgentHealthRow::UNKNOWN, |instance| instance.row(context)))
    })
}

fn answer(
    request: &Request,
    health: Option<AgentHealth>,
    body: impl FnOnce(&Rows) -> bytes::Bytes,
) -> Result<Answer, Failure> {
    let code = match health {
        Some(AgentHealth::Checked(Status::Passing)) => StatusCode::OK,
        Some(AgentHealth::Checked(Status::Warning)) => StatusCode::TOO_MANY_REQUESTS,
        Some(AgentHealth::Checked(Status::Critical) | AgentHealth::Maintenance) => StatusCode::SERVICE_UNAVAILABLE,
        None => StatusCode::NOT_FOUND,
    };
    let answer = if request.query.get("format") == Some("text") {
        Answer::text(health.map_or(Status::Critical.as_str(), AgentHealth::as_str))
    } else {
        Answer::json(body(&Rows::for_request(request, None)?))
    };
    Ok(answer.with_status(code))
}

/// A service with its checks and those of its node.
struct Checked {
    service: Arc<Service>,
    checks: Vec<Arc<Check>>,
}

impl Checked {
    fn local(context: &Context, services: impl IntoIterator<Item = Arc<Service>>) -> Vec<Self> {
        let all = checks_with_drains(context);
        let mut places_by_service: BTreeMap<Key, Vec<usize>> = BTreeMap::new();
        for (place, check) in all.iter().enumerate() {
            places_by_service.entry(check.service_id.key()).or_default().push(place);
        }

        let with_checks = |service: Arc<Service>| {
            let groups = [Key::default(), service.id.key()];
            let mut places = Vec::from_iter(groups.iter().filter_map(|group| places_by_service.get(group)).flatten());
            places.sort_unstable();
            Self { checks: places.into_iter().map(|place| all[*place].clone()).collect(), service }
        };
        services.into_iter().map(with_checks).collect()
    }

    fn of_cluster(cluster: &Registrations, service: &Arc<Service>) -> Self {
        Self { checks: cluster.checks_of(service), service: service.clone() }
    }

    fn checks(&self) -> Vec<&Check> {
        self.checks.iter().map(Arc::as_ref).collect()
    }

    fn health(&self) -> AgentHealth {
        AgentHealth::of(&self.checks())
    }

    fn row<'a>(&'a self, context: &'a Context) -> AgentHealthRow<'a> {
        AgentHealthRow::new(&self.service, &self.checks(), context.datacenter())
    }
}
