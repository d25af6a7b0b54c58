//! The clients of the five interfaces. Each returns the numbers of the instances, such as `"02"`, or what it got instead.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use hickory_proto::{
    op::ResponseCode,
    rr::{RData, RecordType},
};
use lictor_proto::{
    discovery::{
        ClusterLoadAssignment, DeltaDiscoveryRequest, HealthStatus,
        aggregated_discovery_service_client::AggregatedDiscoveryServiceClient,
    },
    v1::{ResolveRequest, Wanted, WatchServiceRequest, registry_client::RegistryClient, watch_service_response::Event},
};
use lictor_tests::{dns, http};
use prost::Message;
use serde_json::Value;
use tokio::{runtime::Runtime, time::timeout};
use tokio_stream::StreamExt;
use tonic::Status;

use crate::world::{Agent, INSTANCES, PORTS};

/// The result of a stream that sends no set.
pub const SILENT: &str = "silent";
/// The result of an interface that has no such question.
pub const NOT_ASKED: &str = "-";
pub const LIMIT: Duration = Duration::from_secs(30);

/// A question in all interfaces.
#[derive(Clone, Copy)]
pub struct Lookup<'a> {
    pub runtime: &'a Runtime,
    pub agent: &'a Agent,
    /// Of the service or the query.
    pub name: &'a str,
    pub is_query: bool,
    pub tag: Option<&'a str>,
    pub datacenter: Option<&'a str>,
}

fn numbers(ports: impl IntoIterator<Item = u64>) -> String {
    let number = |port| PORTS.iter().position(|own| u64::from(*own) == port).expect("the port of an instance");
    ports.into_iter().map(number).collect::<BTreeSet<_>>().iter().map(ToString::to_string).collect()
}

fn code(status: &Status) -> String {
    format!("{:?}", status.code())
}

impl<'a> Lookup<'a> {
    pub fn of(runtime: &'a Runtime, agent: &'a Agent, name: &'a str) -> Self {
        Self { runtime, agent, name, is_query: false, tag: None, datacenter: None }
    }

    fn dns_name(&self) -> String {
        let kind = if self.is_query { "query" } else { "service" };
        let labels = self.tag.into_iter().chain([self.name, kind]).chain(self.datacenter).chain(["consul"]);
        labels.collect::<Vec<_>>().join(".")
    }

    pub fn dns(&self) -> String {
        let response =
            dns::Client::at(self.agent.dns).ask(dns::Transport::Udp, &self.dns_name(), RecordType::SRV).unwrap();
        let port = |data: &RData| if let RData::SRV(srv) = data { srv.port.into() } else { panic!("{data}") };
        match response.metadata.response_code {
            ResponseCode::NoError => numbers(response.answers.iter().map(|record| port(&record.data))),
            ResponseCode::NXDomain => String::new(),
            code => format!("{code:?}"),
        }
    }

    /// `parameters` begin with `&`.
    pub fn http(&self, parameters: &str) -> String {
        let name = self.name;
        let mut path = if self.is_query {
            format!("/v1/query/{name}/execute?")
        } else {
            format!("/v1/health/service/{name}?passing")
        };
        path.extend(self.tag.map(|tag| format!("&tag={tag}")));
        path.extend(self.datacenter.map(|datacenter| format!("&dc={datacenter}")));
        let answer = http::Client::at(self.agent.http).get(&(path + parameters)).unwrap();
        if answer.status != 200 {
            return format!("status {}", answer.status);
        }
        let body: Value = serde_json::from_str(&answer.text()).unwrap();
        let rows = if self.is_query { &body["Nodes"] } else { &body };
        numbers(rows.as_array().unwrap().iter().map(|row| row["Service"]["Port"].as_u64().unwrap()))
    }

    pub fn request(&self) -> WatchServiceRequest {
        let (service, query) = if self.is_query { ("", self.name) } else { (self.name, "") };
        WatchServiceRequest {
            service: service.into(),
            query: query.into(),
            datacenter: self.datacenter.unwrap_or_default().into(),
            tags: self.tag.into_iter().map(String::from).collect(),
            ..Default::default()
        }
    }

    /// `Resolve` of `lictor.v1`.
    pub fn resolve(&self, wanted: Wanted) -> String {
        let WatchServiceRequest { service, query, datacenter, tags, .. } = self.request();
        let request = ResolveRequest { service, query, datacenter, tags, wanted: wanted.into(), ..Default::default() };
        self.runtime.block_on(async {
            let mut client = RegistryClient::connect(format!("http://{}", self.agent.grpc)).await.unwrap();
            match client.resolve(request).await {
                Ok(response) => numbers(response.into_inner().instances.iter().map(|instance| instance.port.into())),
                Err(status) => code(&status),
            }
        })
    }

    /// The first set of `WatchService`, if it comes within `patience`.
    pub fn watch(&self, patience: Duration) -> String {
        self.first_set(patience, async {
            let mut client = RegistryClient::connect(format!("http://{}", self.agent.grpc)).await.unwrap();
            let mut events = client.watch_service(self.request()).await?.into_inner();
            loop {
                if let Some(Event::Whole(whole)) = events.message().await?.unwrap().event {
                    return Ok(numbers(whole.instances.iter().map(|instance| instance.port.into())));
                }
            }
        })
    }

    /// The first healthy endpoints, if they come within `patience`.
    pub fn xds(&self, patience: Duration) -> String {
        if self.is_query {
            return NOT_ASKED.into();
        }
        let request = DeltaDiscoveryRequest {
            type_url: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment".into(),
            resource_names_subscribe: vec![self.dns_name()],
            ..DeltaDiscoveryRequest::default()
        };
        self.first_set(patience, async {
            let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
            let mut client =
                AggregatedDiscoveryServiceClient::connect(format!("http://{}", self.agent.grpc)).await.unwrap();
            let mut responses = client.delta_aggregated_resources(requests).await?.into_inner();
            loop {
                let mut response = responses.message().await?.unwrap();
                if !response.removed_resources.is_empty() {
                    return Ok("no cluster".into());
                }
                let Some(resource) = response.resources.pop() else { continue };
                let localities = ClusterLoadAssignment::decode(resource.resource.unwrap().value).unwrap().endpoints;
                let endpoints = localities.into_iter().flat_map(|locality| locality.lb_endpoints);
                let healthy = endpoints.filter(|endpoint| endpoint.health_status() == HealthStatus::Healthy);
                let port = |own: lictor_proto::discovery::LbEndpoint| {
                    Some(own.endpoint?.address?.socket_address?.port_value.into())
                };
                return Ok(numbers(healthy.filter_map(port)));
            }
        })
    }

    fn first_set(&self, patience: Duration, stream: impl Future<Output = Result<String, Status>>) -> String {
        let result = self.runtime.block_on(async { timeout(patience, stream).await });
        result.map_or(SILENT.into(), |result| result.unwrap_or_else(|status| code(&status)))
    }

    /// The instances that one round of calls reaches. The proxy answers 503 whether there is none, or it cannot tell.
    pub fn proxy(&self) -> String {
        let mut reached = BTreeSet::new();
        for _ in 0..INSTANCES {
            let mut stream = TcpStream::connect(self.agent.proxy).unwrap();
            stream.set_read_timeout(Some(LIMIT)).unwrap();
            write!(stream, "GET / HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", self.dns_name()).unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).unwrap();
            match &response["HTTP/1.1 ".len()..][..3] {
                "200" => reached.extend(response.pop()),
                "503" => return String::new(),
                _ => panic!("{response}"),
            }
        }
        reached.into_iter().collect()
    }
}
