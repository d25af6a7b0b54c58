//! An agent in memory, with a CA. Tests change its documents and its decisions.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use http::HeaderMap;
use lictor_base::{
    query::Query,
    time::{Time, moment},
};
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, IsCa, KeyPair, SanType};
use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::sync::{RwLock, watch};

use crate::mesh::{Api, ApiError, Reply};

pub const DOMAIN: &str = "test.consul";
pub const ROOTS: &str = "/v1/agent/connect/ca/roots";
pub const INTENTIONS: &str = "/v1/connect/intentions/match";
pub const AUTHORIZE: &str = "/v1/agent/connect/authorize";
pub const HOUR: Duration = Duration::from_hours(1);

pub fn uri(service: &str) -> String {
    format!("spiffe://{DOMAIN}/ns/default/dc/dc1/svc/{service}")
}

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn roots(&self) -> Value {
        json!({"TrustDomain": DOMAIN, "Roots": [{"RootCert": self.0.pem()}]})
    }

    /// The document of a leaf whose certificate has these URIs.
    pub fn leaf(&self, uris: &[String], life: Duration) -> Value {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        parameters.subject_alt_names = uris.iter().map(|uri| SanType::URI(uri.parse().unwrap())).collect();
        let end = Time::now().seconds() + life.as_secs() as i64;
        parameters.not_after = OffsetDateTime::from_unix_timestamp(end).unwrap();

        let key = KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &self.0).unwrap();
        let end = moment(Time(end as u64 * 1000));
        json!({"CertPEM": certificate.pem(), "PrivateKeyPEM": key.serialize_pem(), "ServiceURI": uri("any"), "ValidBefore": end})
    }
}

#[derive(Clone, Default)]
struct Document {
    index: u64,
    /// `None` makes its queries fail.
    content: Option<Value>,
}

#[derive(Default)]
pub struct FakeAgent {
    /// By path.
    documents: watch::Sender<HashMap<String, Document>>,
    /// The URIs that may call. `None` makes `authorize` fail.
    allowed: Mutex<Option<Vec<String>>>,
    /// By path, the requests so far. Blocking queries have `?` after it.
    requests: watch::Sender<HashMap<String, usize>>,
    /// Its writer delays the answers of `authorize`, after they are decided.
    pub answers: RwLock<()>,
}

impl FakeAgent {
    pub fn new(authority: &Authority, service: &str) -> Arc<Self> {
        let agent = Arc::<Self>::default();
        agent.set(ROOTS, authority.roots());
        agent.set_leaf(service, authority.leaf(&[uri(service)], HOUR));
        agent.allow(&["web"]);
        agent
    }

    pub fn set(&self, path: &str, content: impl Into<Option<Value>>) {
        self.documents.send_modify(|documents| {
            let document = documents.entry(path.into()).or_default();
            *document = Document { index: document.index + 1, content: content.into() };
        });
    }

    pub fn set_leaf(&self, service: &str, leaf: Value) {
        self.set(&format!("/v1/agent/connect/ca/leaf/{service}"), leaf);
    }

    /// Changes the decisions, and wakes the query of the intentions.
    pub fn allow(&self, services: &[&str]) {
        self.decide(Some(services));
        self.set(INTENTIONS, json!({}));
    }

    pub fn decide(&self, allowed: Option<&[&str]>) {
        *self.allowed.lock() = allowed.map(|services| services.iter().copied().map(uri).collect());
    }

    pub fn requests(&self, path: &str) -> usize {
        self.requests.borrow().get(path).copied().unwrap_or(0)
    }

    pub async fn wait_for_requests(&self, path: &str, count: usize) {
        let mut requests = self.requests.subscribe();
        super::soon(requests.wait_for(|all| all.get(path).is_some_and(|found| *found >= count))).await.unwrap();
    }

    fn count(&self, path: &str) {
        self.requests.send_modify(|requests| *requests.entry(path.into()).or_default() += 1);
    }

    async fn authorize(&self, body: &[u8]) -> Option<Value> {
        let question: Value = serde_json::from_slice(body).unwrap();
        let is_allowed =
            self.allowed.lock().as_ref().map(|all| all.iter().any(|uri| question["ClientCertURI"] == **uri));
        self.count(AUTHORIZE);
        drop(self.answers.read().await);
        Some(json!({"Authorized": is_allowed?, "Reason": "the test"}))
    }

    async fn read(&self, target: &str) -> Option<Document> {
        let (path, query) = target.split_once('?').unwrap();
        let known = Query::parse(query).get("index").map(|index| index.parse().unwrap());
        self.count(&format!("{path}{}", if known.is_some() { "?" } else { "" }));

        let mut documents = self.documents.subscribe();
        let changed = documents.wait_for(|all| known.is_none() || all.get(path).map(|found| found.index) != known);
        changed.await.unwrap().get(path).cloned()
    }
}

#[async_trait]
impl Api for FakeAgent {
    async fn send(&self, path: &str, body: Option<Bytes>) -> Result<Reply, ApiError> {
        let document = match body {
            Some(body) => Some(Document { index: 0, content: self.authorize(&body).await }),
            None => self.read(path).await,
        };
        let Some(Document { index, content }) = document else {
            return Ok(Reply { found: false, headers: HeaderMap::new(), body: Bytes::new() });
        };
        let content = content.ok_or(ApiError::Status { status: 500, reason: "the test".into() })?;
        let headers = HeaderMap::from_iter([("x-consul-index".parse().unwrap(), index.into())]);
        Ok(Reply { found: true, headers, body: content.to_string().into() })
    }
}
