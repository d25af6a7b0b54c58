//! `provider=azure`: the private addresses of network interfaces with a tag, or of a virtual machine scale set.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use async_trait::async_trait;
use http::{HeaderName, Method};
use lictor_base::query;
use lictor_net::outbound::HttpUrl;
use serde::Deserialize;

use super::{
    DiscoveryError, PageTokens, Provider,
    arguments::{ArgumentError, Arguments},
    client::{Client, Request},
};

pub const KEYS: [&str; 9] = [
    "subscription_id",
    "tenant_id",
    "client_id",
    "secret_access_key",
    "tag_name",
    "tag_value",
    "resource_group",
    "vm_scale_set",
    // No effect: Lictor sends no telemetry.
    "msft_telemetry_opt_in",
];
/// The version of the API for network interfaces.
const INTERFACES_VERSION: &str = "2023-09-01";
/// The version of the API for the network interfaces of a scale set.
const SCALE_SET_VERSION: &str = "2018-10-01";
/// The version of the metadata service's API.
const IDENTITY_VERSION: &str = "2018-02-01";

/// The network interfaces to join.
pub struct Azure {
    subscription: String,
    members: Members,
    /// `None`: the managed identity of the virtual machine.
    credentials: Option<Credentials>,
    client_id: Option<String>,
}

enum Members {
    Tag { name: String, value: String },
    ScaleSet { resource_group: String, name: String },
}

/// The credentials of an application.
struct Credentials {
    tenant: String,
    client: String,
    secret: String,
}

impl Azure {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let value = |key, variable| arguments.get(key).or_else(|| arguments.variable(variable));
        let [tag_name, tag_value, resource_group, scale_set] =
            ["tag_name", "tag_value", "resource_group", "vm_scale_set"].map(|key| arguments.get(key));
        let members = match (tag_name, tag_value, resource_group, scale_set) {
            (Some(name), Some(value), None, None) => Members::Tag { name, value },
            (None, None, Some(resource_group), Some(name)) => Members::ScaleSet { resource_group, name },
            _ => return Err(ArgumentError::ExactlyOneOf("tag_name and tag_value", "resource_group and vm_scale_set")),
        };

        let subscription = value("subscription_id", "ARM_SUBSCRIPTION_ID");
        let subscription =
            subscription.ok_or(ArgumentError::Missing { key: "subscription_id", remedy: "add subscription_id=ID" })?;

        let client_id = value("client_id", "ARM_CLIENT_ID");
        let secret = value("secret_access_key", "ARM_CLIENT_SECRET");
        let credentials = match (value("tenant_id", "ARM_TENANT_ID"), client_id.clone(), secret.clone()) {
            (Some(tenant), Some(client), Some(secret)) => Some(Credentials { tenant, client, secret }),
            _ => None,
        };
        if secret.is_some() && credentials.is_none() {
            arguments.warn("secret_access_key is not used without tenant_id and client_id (add them)".into());
        }
        arguments.hide(secret.as_ref());
        Ok(Self { subscription, members, credentials, client_id })
    }

    /// Gets an access token for the management API.
    async fn token(&self, client: &Client) -> Result<String, DiscoveryError> {
        let endpoints = &client.endpoints;
        let request = match &self.credentials {
            Some(Credentials { tenant, client, secret }) => {
                let [tenant, client, secret] = [tenant, client, secret].map(|value| query::encode(value));
                let scope = query::encode("https://management.azure.com/.default");
                let body =
                    format!("grant_type=client_credentials&client_id={client}&client_secret={secret}&scope={scope}");
                let url = format!("{}/{tenant}/oauth2/v2.0/token", endpoints.azure_login);
                Request::post(url, "application/x-www-form-urlencoded", body)
            }
            None => {
                let resource = query::encode("https://management.azure.com/");
                let identity = self.client_id.iter().map(|id| format!("&client_id={}", query::encode(id)));
                let identity: String = identity.collect();
                let path =
                    format!("identity/oauth2/token?api-version={IDENTITY_VERSION}&resource={resource}{identity}");
                let request = Request::metadata(Method::GET, format!("{}/metadata/{path}", endpoints.metadata));
                request.header(HeaderName::from_static("metadata"), "true")
            }
        };
        Ok(client.send(&request).await?.json::<Token>()?.access_token)
    }

    /// The URL of the first page of network interfaces.
    fn url(&self, client: &Client) -> String {
        let subscription = query::encode(&self.subscription);
        let base = format!("{}/subscriptions/{subscription}", client.endpoints.azure_management);
        match &self.members {
            Members::Tag { .. } => {
                format!("{base}/providers/Microsoft.Network/networkInterfaces?api-version={INTERFACES_VERSION}")
            }
            Members::ScaleSet { resource_group, name } => {
                let [group, name] = [resource_group, name].map(|value| query::encode(value));
                let set = format!("Microsoft.Compute/virtualMachineScaleSets/{name}/networkInterfaces");
                format!("{base}/resourceGroups/{group}/providers/{set}?api-version={SCALE_SET_VERSION}")
            }
        }
    }

    fn matches(&self, interface: &Interface) -> bool {
        match &self.members {
            Members::Tag { name, value } => interface.tags.get(name) == Some(value),
            Members::ScaleSet { .. } => true,
        }
    }
}

#[async_trait]
impl Provider for Azure {
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let token = self.token(client).await?;

        let mut found = Vec::new();
        let mut pages = PageTokens::default();
        let mut url = self.url(client);
        let api = HttpUrl::parse(&url)?;
        loop {
            let page: Page = client.send(&Request::get(&url).bearer(&token)).await?.json()?;
            let interfaces = page.value.into_iter().filter(|interface| self.matches(interface));
            let configurations = interfaces.flat_map(|interface| interface.properties.ip_configurations);
            found.extend(configurations.filter_map(|configuration| configuration.properties.private_ip_address));
            match pages.next(page.next_link)? {
                // The token is sent only to the API.
                Some(link) if api.trusts(&HttpUrl::parse(&link)?) => url = link,
                Some(_) => return Err("the next page is on another host".to_owned().into()),
                None => return Ok(found),
            }
        }
    }
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
}

/// The used fields of a list of network interfaces.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    value: Vec<Interface>,
    next_link: Option<String>,
}

#[derive(Deserialize)]
struct Interface {
    #[serde(default)]
    tags: BTreeMap<String, String>,
    #[serde(default)]
    properties: InterfaceProperties,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct InterfaceProperties {
    #[serde(default)]
    ip_configurations: Vec<IpConfiguration>,
}

#[derive(Deserialize)]
struct IpConfiguration {
    #[serde(default)]
    properties: IpProperties,
}

#[derive(Default, Deserialize)]
struct IpProperties {
    #[serde(rename = "privateIPAddress")]
    private_ip_address: Option<String>,
}
