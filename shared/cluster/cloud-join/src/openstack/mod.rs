//! `provider=os`: the fixed addresses of active OpenStack servers with a metadata entry.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use async_trait::async_trait;
use http::{HeaderName, Method};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    DiscoveryError, PageTokens, Provider,
    arguments::{ArgumentError, Arguments},
    client::{Client, Request},
};

pub const KEYS: [&str; 12] = [
    "tag_key",
    "tag_value",
    "auth_url",
    "user_name",
    "password",
    "token",
    "project_id",
    "project_name",
    "domain_id",
    "domain_name",
    "region",
    "insecure",
];
/// The header for a token.
const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
/// The header of a response with a new token.
const SUBJECT_TOKEN: &str = "x-subject-token";

/// The servers to join.
pub struct OpenStack {
    /// A metadata entry of the servers.
    tag_key: String,
    tag_value: String,
    /// The Identity API, version 3.
    auth_url: String,
    region: String,
    identity: Value,
    /// `None`: the project of the own instance.
    project: Option<Value>,
    accepts_any_certificate: bool,
}

impl OpenStack {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let tag_key = arguments.required("tag_key")?;
        let tag_value = arguments.required("tag_value")?;

        let value = |key, variable| arguments.get(key).or_else(|| arguments.variable(variable));
        let auth_url = value("auth_url", "OS_AUTH_URL")
            .ok_or(ArgumentError::Missing { key: "auth_url", remedy: "add auth_url=URL" })?;
        let auth_url = auth_url.trim_end_matches('/');
        if auth_url.ends_with("/v2.0") {
            return Err(ArgumentError::OldIdentityApi);
        }
        let auth_url = if auth_url.ends_with("/v3") { auth_url.into() } else { format!("{auth_url}/v3") };

        let domain = match (value("domain_id", "OS_DOMAIN_ID"), value("domain_name", "OS_DOMAIN_NAME")) {
            (Some(id), _) => json!({"id": id}),
            (None, Some(name)) => json!({"name": name}),
            (None, None) => json!({"id": "default"}),
        };
        let project = match (value("project_id", "OS_PROJECT_ID"), value("project_name", "OS_PROJECT_NAME")) {
            (Some(id), _) => Some(json!({"id": id})),
            (None, Some(name)) => Some(json!({"name": name, "domain": domain})),
            (None, None) => None,
        };

        let user = value("user_name", "OS_USERNAME");
        let password = value("password", "OS_PASSWORD");
        let token = value("token", "OS_AUTH_TOKEN");
        let identity = match (&token, user, &password) {
            (Some(token), ..) => json!({"methods": ["token"], "token": {"id": token}}),
            (None, Some(name), Some(password)) => {
                let user = json!({"name": name, "password": password, "domain": domain});
                json!({"methods": ["password"], "password": {"user": user}})
            }
            _ => return Err(ArgumentError::Missing { key: "user_name or password", remedy: "add both, or token" }),
        };

        let region = value("region", "OS_REGION_NAME").unwrap_or_else(|| "RegionOne".into());
        let accepts_any_certificate = value("insecure", "OS_INSECURE").is_some();
        arguments.hide(password.as_ref());
        arguments.hide(token.as_ref());
        Ok(Self { tag_key, tag_value, auth_url, region, identity, project, accepts_any_certificate })
    }

    /// Gets a token, and the URL of the Compute API.
    async fn authenticate(&self, client: &Client) -> Result<(String, String), DiscoveryError> {
        let project = match &self.project {
            Some(project) => project.clone(),
            None => {
                let url = format!("{}/openstack/latest/meta_data.json", client.endpoints.metadata);
                let own: Instance = client.send(&Request::metadata(Method::GET, url)).await?.json()?;
                json!({"id": own.project_id})
            }
        };

        let body = json!({"auth": {"identity": self.identity, "scope": {"project": project}}});
        let request = Request::post(format!("{}/auth/tokens", self.auth_url), "application/json", body.to_string());
        let reply = client.send(&request).await?;
        let token = reply.headers.get(SUBJECT_TOKEN).and_then(|token| token.to_str().ok());
        let token = token.ok_or_else(|| reply.invalid(&format_args!("no header {SUBJECT_TOKEN}")))?.to_owned();

        let Catalog { token: content } = reply.json()?;
        let services = content.catalog.into_iter().filter(|service| service.kind == "compute");
        let mut endpoints = services.flat_map(|service| service.endpoints);
        let compute =
            endpoints.find(|endpoint| endpoint.interface == "public" && endpoint.region.as_ref() == Some(&self.region));
        let compute = compute.ok_or_else(|| format!("no public Compute API in the region {}", self.region))?;
        Ok((token, compute.url.trim_end_matches('/').into()))
    }
}

#[async_trait]
impl Provider for OpenStack {
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let client = &client.with_tls(None, self.accepts_any_certificate);
        let (token, compute) = self.authenticate(client).await?;

        let mut found = Vec::new();
        let mut pages = PageTokens::default();
        let mut parameters = "status=ACTIVE".to_owned();
        loop {
            let request = Request::get(format!("{compute}/servers/detail?{parameters}")).header(AUTH_TOKEN, &token);
            let page: Page = client.send(&request).await?.json()?;
            let servers =
                page.servers.into_iter().filter(|server| server.metadata.get(&self.tag_key) == Some(&self.tag_value));
            let addresses = servers.flat_map(|server| server.addresses.into_values().flatten());
            found.extend(addresses.filter(|address| address.kind == "fixed").map(|address| address.addr));

            // Only the parameters of the link are used: behind a proxy, it has the protocol and the host that the API
            // itself sees (Nova, `nova/api/openstack/common.py`).
            let link = page.links.into_iter().find(|link| link.rel == "next");
            let Some(link) = pages.next(link.map(|link| link.href))? else { return Ok(found) };
            let cut_short = || "the list is cut short: the link to its next page has no parameters".to_owned();
            link.split_once('?').ok_or_else(cut_short)?.1.clone_into(&mut parameters);
        }
    }
}

/// The used fields of an instance's own metadata.
#[derive(Deserialize)]
struct Instance {
    project_id: String,
}

/// The used fields of the response with a new token.
#[derive(Deserialize)]
struct Catalog {
    token: TokenContent,
}

#[derive(Deserialize)]
struct TokenContent {
    #[serde(default)]
    catalog: Vec<Service>,
}

#[derive(Deserialize)]
struct Service {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    endpoints: Vec<Endpoint>,
}

#[derive(Deserialize)]
struct Endpoint {
    interface: String,
    /// `null` for an endpoint without a region.
    region: Option<String>,
    url: String,
}

/// The used fields of a detailed list of servers.
#[derive(Deserialize)]
struct Page {
    servers: Vec<Server>,
    #[serde(default, rename = "servers_links")]
    links: Vec<Link>,
}

#[derive(Deserialize)]
struct Link {
    rel: String,
    href: String,
}

#[derive(Deserialize)]
struct Server {
    #[serde(default)]
    metadata: BTreeMap<String, String>,
    /// By network.
    #[serde(default)]
    addresses: BTreeMap<String, Vec<Address>>,
}

#[derive(Deserialize)]
struct Address {
    addr: String,
    #[serde(default, rename = "OS-EXT-IPS:type")]
    kind: String,
}
