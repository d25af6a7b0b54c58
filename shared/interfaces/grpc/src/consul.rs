//! The calls with which Consul's tools for Kubernetes find a server and log in. Only servers answer them.
//!
//! A login is executed by the server's HTTP interface, so that both have the same rules.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::stream::{self, BoxStream, StreamExt};
use lictor_acl::Credential;
use lictor_backend::{Fetch, LocalInterface, ServerReport};
use lictor_base::{
    error_phrases::{ACL_DISABLED, ACL_NOT_FOUND},
    query,
};
use lictor_proto::{
    connection::ConnectInfo,
    consul::{
        Feature, FeatureSupport, FeaturesRequest, FeaturesResponse, LoginRequest, LoginResponse, LoginToken,
        LogoutRequest, LogoutResponse, Server, WatchServersRequest, WatchServersResponse,
        acl_service_server::AclService, dataplane_service_server::DataplaneService,
        server_discovery_service_server::ServerDiscoveryService,
    },
};
use lictor_registry::{
    model::{self, Key, SERVER_SERVICE},
    state::{Instance, State, Topic},
    view::TopicWatch,
};
use serde_json::{Value, json};
use tonic::{Code, Extensions, Request, Response, Status};

use crate::{RegistryService, service::StreamPermits, stream::Authorization};

/// Time limit of a login, for which the server may have to ask an issuer.
const LOGIN_LIMIT: Duration = Duration::from_secs(30);
/// The time between two checks of the voters, whose changes touch no topic.
const VOTERS_PAUSE: Duration = Duration::from_secs(1);

/// Implements the three services.
#[derive(Clone)]
pub(crate) struct ConsulServices {
    pub registry: RegistryService,
    pub interface: LocalInterface,
}

impl ConsulServices {
    /// Executes a request of the HTTP interface, and returns the body of a successful response.
    async fn post(
        &self,
        path: &str,
        datacenter: &str,
        body: &Value,
        token: Credential,
        extensions: &Extensions,
    ) -> Result<Value, Status> {
        let client = extensions.get::<ConnectInfo>().and_then(|info| info.remote);
        self.registry.key_guard().check_write(path, client.map(|address| address.ip()))?;

        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: format!("{path}?dc={}", query::encode(datacenter)),
            body: body.to_string().into(),
            token,
            limit: LOGIN_LIMIT,
            once: true,
            claimant: ConnectInfo::claimant(extensions),
            ..Fetch::default()
        };
        let answer =
            self.interface.answer(fetch).await.ok_or_else(|| Status::unavailable("this server is starting"))?;

        let text = String::from_utf8_lossy(&answer.body);
        let code = match answer.status {
            200 => return serde_json::from_str(&text).map_err(|error| Status::internal(error.to_string())),
            400 | 413 => Code::InvalidArgument,
            401 if ACL_DISABLED.is_in(&text) => Code::FailedPrecondition,
            401 => Code::Unauthenticated,
            403 if ACL_NOT_FOUND.is_in(&text) => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            429 => Code::ResourceExhausted,
            503 => Code::Unavailable,
            _ => Code::Internal,
        };
        Err(Status::new(code, text))
    }
}

#[tonic::async_trait]
impl AclService for ConsulServices {
    async fn login(&self, request: Request<LoginRequest>) -> Result<Response<LoginResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let LoginRequest { auth_method, bearer_token, meta, namespace, partition, datacenter } = request;
        let body = json!({"AuthMethod": auth_method, "BearerToken": bearer_token, "Meta": meta, "Namespace": namespace, "Partition": partition});
        let token = self.post("/v1/acl/login", &datacenter, &body, Credential::none(), &extensions).await?;
        let [accessor_id, secret_id] =
            ["AccessorID", "SecretID"].map(|key| token[key].as_str().unwrap_or_default().to_owned());
        Ok(Response::new(LoginResponse { token: Some(LoginToken { accessor_id, secret_id }) }))
    }

    async fn logout(&self, request: Request<LogoutRequest>) -> Result<Response<LogoutResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let LogoutRequest { token, datacenter } = request;
        if token.is_empty() {
            return Err(Status::invalid_argument("token is required"));
        }
        match self.post("/v1/acl/logout", &datacenter, &Value::Null, Credential::new(&token), &extensions).await {
            Err(status) if status.code() != Code::Unauthenticated => Err(status),
            _ => Ok(Response::new(LogoutResponse {})),
        }
    }
}

/// Any token may ask, except the anonymous one.
fn require_token(authorization: &Authorization) -> Result<(), Status> {
    let is_anonymous =
        authorization.authority.identify_locally(&authorization.token).is_some_and(|caller| caller.is_anonymous());
    if is_anonymous { Err(Status::unauthenticated("a token is required (x-consul-token)")) } else { Ok(()) }
}

#[tonic::async_trait]
impl DataplaneService for ConsulServices {
    async fn get_supported_dataplane_features(
        &self,
        request: Request<FeaturesRequest>,
    ) -> Result<Response<FeaturesResponse>, Status> {
        require_token(&self.registry.admit(&request.map(drop)).await?.0)?;
        let features = vec![FeatureSupport { feature: Feature::WatchServers.into(), supported: true }];
        Ok(Response::new(FeaturesResponse { features }))
    }
}

#[tonic::async_trait]
impl ServerDiscoveryService for ConsulServices {
    type WatchServersStream = BoxStream<'static, Result<WatchServersResponse, Status>>;

    async fn watch_servers(
        &self,
        request: Request<WatchServersRequest>,
    ) -> Result<Response<Self::WatchServersStream>, Status> {
        let in_wan = request.get_ref().wan;
        let (authorization, stream_permits) = self.registry.admit(&request.map(drop)).await?;
        require_token(&authorization)?;

        let watch = ServersWatch {
            registry: self.registry.clone(),
            changes: self.registry.reads().reader.wait_for(&Topic::Service(Key::new(SERVER_SERVICE))),
            access: authorization.changes(),
            authorization,
            _stream_permits: stream_permits,
            in_wan,
            sent: Vec::new(),
        };
        let responses = stream::try_unfold(watch, |mut watch| async move {
            watch.sent = watch.next_servers().await?;
            Ok(Some((WatchServersResponse { servers: watch.sent.clone() }, watch)))
        });
        Ok(Response::new(responses.take_until(self.registry.tasks().stopping().cancelled_owned()).boxed()))
    }
}

/// The state of a `WatchServers` stream.
struct ServersWatch {
    registry: RegistryService,
    changes: TopicWatch,
    access: TopicWatch,
    authorization: Authorization,
    _stream_permits: StreamPermits,
    in_wan: bool,
    sent: Vec<Server>,
}

impl ServersWatch {
    /// Waits for a list of servers that is not empty and differs from the last sent list.
    async fn next_servers(&self) -> Result<Vec<Server>, Status> {
        loop {
            let changed = self.changes.next();
            let revoked = self.access.next();
            if !self.authorization.is_current() {
                return Err(Status::unauthenticated("the token or its permissions have changed"));
            }

            let report =
                self.registry.reads().backend.servers(true, &self.authorization.authority.own_credential()).await;
            let servers = report
                .map_or_default(|report| servers(&self.registry.reads().reader.load(), &report.servers, self.in_wan));
            if servers != self.sent && !servers.is_empty() {
                return Ok(servers);
            }

            tokio::select! {
                () = changed => {}
                () = revoked => {}
                () = tokio::time::sleep(VOTERS_PAUSE) => {}
            }
        }
    }
}

/// The voters that are alive. Clients send their tokens there, so the catalog alone is not enough: a token for
/// the service can extend it.
/// Any node can claim a voter's address, but only a token for the voter's node can take its ID.
fn servers(state: &State, members: &[ServerReport], in_wan: bool) -> Vec<Server> {
    let server = |instance: &Arc<Instance>| {
        let node = &instance.node;
        let rpc = SocketAddr::new(node.address.parse().ok()?, instance.service.port);
        let is_voter = |member: &ServerReport| {
            member.voter && node.id == Some(member.node_id) && member.address == rpc.to_string()
        };
        if instance.service.id.as_str() != SERVER_SERVICE || !members.iter().any(is_voter) {
            return None;
        }
        let address = node.tagged_addresses.get("wan").filter(|_| in_wan).unwrap_or(&node.address);
        Some(Server {
            id: node.id?.to_string(),
            address: address.to_string(),
            version: instance.service.meta.get("version")?.to_string(),
        })
    };
    let alive = state.instances(SERVER_SERVICE).filter(|instance| instance.status() != model::Status::Critical);
    alive.filter_map(server).collect()
}
