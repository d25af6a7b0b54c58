//! Observes the cluster from outside: over HTTP, over DNS, and by calling an instance. Only [`put`] changes anything.
//! A condition that does not hold yet is a [`ConditionPending`] that names the process.

use std::{fmt, io, net::SocketAddr};

use hickory_proto::{op::Message, rr::RecordType};
use lictor_api_client::members::Member;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::{
    dns::{self, DnsClient},
    failure::ConditionPending,
    plan::{Host, Instance, Plan, SERVICE},
};

/// The name to look up.
pub const QUESTION: &str = "hello.service.consul.";

/// The name of the leader, if all `servers` agree on it.
pub async fn common_leader<'plan>(
    plan: &'plan Plan,
    servers: impl Iterator<Item = &'plan Host>,
) -> Result<String, ConditionPending> {
    let mut common: Option<&str> = None;
    for server in servers {
        let address: String = get(server, "/v1/status/leader").await?;
        let leader = plan.server_at(&address).map(|leader| leader.name.as_str());
        let leader = leader.ok_or_else(|| ConditionPending::new(&server.name, format!("the leader is {address:?}")))?;
        if *common.get_or_insert(leader) != leader {
            return Err(ConditionPending::new(&server.name, format!("the leader is {leader}")));
        }
    }
    common.map(str::to_string).ok_or_else(|| ConditionPending::new("servers", "none found"))
}

/// The members according to `host`, if all are alive.
pub async fn all_alive(plan: &Plan, host: &Host) -> Result<Vec<Member>, ConditionPending> {
    let members: Vec<Member> = get(host, "/v1/agent/members").await?;
    let alive = members.iter().filter(|member| member.status() == "alive").count();
    if alive == plan.hosts().count() && alive == members.len() {
        return Ok(members);
    }
    Err(ConditionPending::new(&host.name, format!("{alive} of {} members are alive", members.len())))
}

/// Checks that the DNS of both sidecars returns exactly these instances.
pub async fn found_everywhere(plan: &Plan, instances: impl Iterator<Item = &Instance>) -> Result<(), ConditionPending> {
    let mut expected: Vec<u16> = instances.map(|instance| instance.address.port()).collect();
    expected.sort_unstable();
    for sidecar in &plan.sidecars {
        let found = dns::srv_ports(&lookup(sidecar, RecordType::SRV).await?);
        if found != expected {
            return Err(ConditionPending::new(&sidecar.name, format!("DNS has the ports {found:?}, not {expected:?}")));
        }
    }
    Ok(())
}

/// Checks that the host's own copy of the catalog contains a node.
pub async fn has_node(host: &Host, node: &str) -> Result<(), ConditionPending> {
    match get::<Value>(host, &format!("/v1/catalog/node/{node}?stale")).await? {
        Value::Null => Err(ConditionPending::new(&host.name, format!("no node {node} in the catalog"))),
        _ => Ok(()),
    }
}

/// An entry of `/v1/health/service/NAME`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Entry {
    node: EntryNode,
    service: EntryService,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EntryNode {
    address: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EntryService {
    #[serde(rename = "ID")]
    id: String,
    port: u16,
    tags: Vec<String>,
}

impl fmt::Display for Entry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = &self.node;
        let service = &self.service;
        write!(out, "{} at {}:{}, tags {:?}", service.id, node.address, service.port, service.tags)
    }
}

/// The passing instances according to the HTTP API of `host`.
pub async fn passing(host: &Host) -> Result<Vec<Entry>, ConditionPending> {
    get(host, &format!("/v1/health/service/{SERVICE}?passing")).await
}

/// Reads a JSON document from `host`.
pub async fn get<T: DeserializeOwned>(host: &Host, path: &str) -> Result<T, ConditionPending> {
    host.http
        .get(path)
        .await
        .map_err(|error| ConditionPending::new(&host.name, format!("{:#}", anyhow::Error::from(error))))
}

/// Sends a write to `host`.
pub async fn put(host: &Host, path: &str, body: String) -> Result<(), ConditionPending> {
    let answer = host.http.put(path, body).await;
    answer.map(|_| ()).map_err(|error| ConditionPending::new(&host.name, error))
}

/// Looks up the service in the DNS of `host`.
pub async fn lookup(host: &Host, kind: RecordType) -> Result<Message, ConditionPending> {
    let client = DnsClient::new(host.dns()).await.map_err(|error| ConditionPending::new(&host.name, error))?;
    client.query(QUESTION, kind).await.map_err(|error| ConditionPending::new(&host.name, format!("DNS: {error}")))
}

/// Calls an instance and returns its response line.
pub async fn call(instance: &Instance) -> Result<String, ConditionPending> {
    call_at(instance.address, &instance.name).await
}

/// Calls the service at its forwarded port.
pub async fn call_forwarded(plan: &Plan) -> Result<String, ConditionPending> {
    call_at(plan.forwarded, &plan.sidecars[0].name).await
}

async fn call_at(address: SocketAddr, process: &str) -> Result<String, ConditionPending> {
    let exchange = async {
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        stream.get_mut().write_all(b"hello\n").await?;
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        io::Result::Ok(line)
    };
    let line = timeout(dns::RESPONSE_TIMEOUT, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    line.map_err(|error| ConditionPending::new(process, error))
}
