//! Why a DNS name has an answer or not (`lictor why`). The DNS interface finds these facts, and the HTTP interface words them.

use std::net::SocketAddr;

use async_trait::async_trait;
use lictor_acl::{Credential, Denial, Rights};
use lictor_registry::{state::Policies, view::Age};
use smol_str::SmolStr;

use crate::{Candidate, ViewFault};

/// Explains the DNS answers of this agent.
#[async_trait]
pub trait Explainer: Send + Sync + 'static {
    /// Explains a DNS name, or the name of a service, to a caller with this token and these rights. The result has nothing
    /// that the caller may not read.
    ///
    /// # Errors
    /// The caller may not read the service, the node or the query.
    async fn explain(&self, name: &str, token: &Credential, rights: &Rights) -> Result<Explanation, Denial>;
}

/// Something that concerns the name as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The text is no DNS name.
    InvalidName,
    /// The name is outside this domain.
    Elsewhere(String),
    /// The name is in this domain, but has no form that refers to a service, a node or a query.
    NoSuchForm(String),
    /// The service exists, but DNS reads a part of its name as a tag or a keyword.
    UnspeakableName,
    /// The agent's view does not answer.
    View(ViewFault),
    /// The agent's token for DNS does not exist.
    UnknownDnsToken,
    /// That token may not read this `service` or `node`.
    DnsTokenLacks(&'static str, SmolStr),
    /// `service_proxy.token` does not exist.
    UnknownProxyToken,
    /// That token may not read this `service` or `node`.
    ProxyTokenLacks(&'static str, SmolStr),
    /// This port of the proxy leads to the name, which does not exist.
    ForwardedPort(SocketAddr),
    /// The data is not here, and the servers that have it do not answer, with the error.
    Unavailable(String),
    /// No leader of this other datacenter updates the agent's copy of the service, which has this age.
    StaleCopy(SmolStr, Age),
    NoDatacenter(SmolStr),
    /// There is no `service`, `node` or `prepared query` with this name.
    Unknown(&'static str, SmolStr),
    /// The name is that of a prepared query for this service.
    Query(SmolStr),
    /// The name asks for the mesh proxies of this service.
    Mesh(SmolStr),
}

/// The facts about a name.
#[derive(Clone, Debug, Default)]
pub struct Explanation {
    /// The DNS name.
    pub name: String,
    /// The service that it refers to, if any.
    pub service: SmolStr,
    /// The datacenter, if it is another one.
    pub datacenter: Option<SmolStr>,
    pub tag: Option<SmolStr>,
    /// The name of the port.
    pub port: Option<SmolStr>,
    /// The response code, such as `NXDOMAIN`; empty without a query, or if the caller may not know it.
    pub code: &'static str,
    /// Whether the response has records that the caller may know of.
    pub has_answer: bool,
    /// Whether the caller may read what the name asks for, and every node of its datacenter.
    pub sees_all: bool,
    /// Whether instances with a warning are left out (`only_passing`).
    pub only_passing: bool,
    pub policies: Policies,
    /// The instances that the caller may see, each with its standing for the agent's token for DNS.
    pub instances: Vec<Candidate>,
    pub findings: Vec<Finding>,
    /// Existing names that an unknown one may mean.
    pub similar: Vec<String>,
}
