//! `provider=gce`: the internal addresses of Compute Engine instances with a network tag or a label.

mod credentials;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use async_trait::async_trait;
use http::Method;
use lictor_base::query;
use regex::Regex;
use serde::Deserialize;

use self::credentials::{CredentialSource, METADATA_FLAVOR};
use super::{
    DiscoveryError, PageTokens, Provider,
    arguments::{ArgumentError, Arguments},
    client::{Client, Request},
};

pub const KEYS: [&str; 6] =
    ["project_name", "tag_value", "label_key", "label_value", "zone_pattern", "credentials_file"];
/// The number of instances in a response.
const PAGE_SIZE: u32 = 500;

/// The instances to join.
pub struct Gce {
    /// `None`: the own project.
    project: Option<String>,
    tag: Option<String>,
    label: Option<(String, String)>,
    /// Matches the whole name of a zone.
    zones: Option<Regex>,
    credentials: CredentialSource,
}

impl Gce {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let tag = arguments.get("tag_value");
        let label = match (arguments.get("label_key"), arguments.get("label_value")) {
            (Some(key), Some(value)) => Some((key, value)),
            (None, None) => None,
            _ => return Err(ArgumentError::Unpaired("label_key", "label_value")),
        };
        if tag.is_none() && label.is_none() {
            return Err(ArgumentError::Missing {
                key: "tag_value",
                remedy: "add tag_value=TAG, or label_key and label_value",
            });
        }

        let zones = arguments.get("zone_pattern").map(|pattern| Regex::new(&format!("^(?:{pattern})$"))).transpose();
        Ok(Self {
            project: arguments.get("project_name"),
            tag,
            label,
            zones: zones.map_err(|_| ArgumentError::Invalid {
                key: "zone_pattern",
                expected: "a valid regular expression",
                remedy: "write one, such as us-west1-.*",
            })?,
            credentials: CredentialSource::open(arguments),
        })
    }

    /// The filter of the request, which keeps responses small. The API has refused filters by tag, so [`Self::matches`]
    /// selects those.
    fn filter(&self) -> String {
        self.label.as_ref().map_or_default(|(key, value)| format!("(labels.{key}=\"{value}\")"))
    }

    fn has_zone(&self, scope: &str) -> bool {
        let zone = scope.trim_prefix("zones/");
        self.zones.as_ref().is_none_or(|pattern| pattern.is_match(zone))
    }

    fn matches(&self, instance: &Instance) -> bool {
        instance.status == "RUNNING"
            && self.tag.as_ref().is_none_or(|tag| instance.tags.items.contains(tag))
            && self.label.as_ref().is_none_or(|(key, value)| instance.labels.get(key) == Some(value))
    }
}

#[async_trait]
impl Provider for Gce {
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let project = match &self.project {
            Some(project) => project.clone(),
            None => {
                let url = format!("{}/computeMetadata/v1/project/project-id", client.endpoints.google_metadata);
                let request = Request::metadata(Method::GET, url).header(METADATA_FLAVOR, "Google");
                client.send(&request).await?.text()?.trim().to_owned()
            }
        };
        let token = self.credentials.token(client).await?;

        let url = format!(
            "{}/compute/v1/projects/{}/aggregated/instances?returnPartialSuccess=true&maxResults={PAGE_SIZE}&filter={}",
            client.endpoints.google_compute,
            query::encode(&project),
            query::encode(&self.filter())
        );
        let mut found = Vec::new();
        let mut pages = PageTokens::default();
        let mut next = String::new();
        loop {
            let page: Page = client.send(&Request::get(format!("{url}{next}")).bearer(&token)).await?.json()?;
            let scopes = page.items.into_iter().filter(|(scope, _)| self.has_zone(scope));
            let instances = scopes.flat_map(|(_, scope)| scope.instances).filter(|instance| self.matches(instance));
            let addresses = instances.filter_map(|instance| instance.network_interfaces.into_iter().next()?.network_ip);
            found.extend(addresses);
            match pages.next(page.next_page_token)? {
                Some(token) => next = format!("&pageToken={}", query::encode(&token)),
                None => return Ok(found),
            }
        }
    }
}

/// The used fields of an `InstanceAggregatedList`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    #[serde(default)]
    items: BTreeMap<String, Scope>,
    next_page_token: Option<String>,
}

/// The instances of a zone. Empty zones have a warning instead.
#[derive(Deserialize)]
struct Scope {
    #[serde(default)]
    instances: Vec<Instance>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Instance {
    #[serde(default)]
    status: String,
    #[serde(default)]
    tags: Tags,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    network_interfaces: Vec<Interface>,
}

#[derive(Default, Deserialize)]
struct Tags {
    #[serde(default)]
    items: Vec<String>,
}

#[derive(Deserialize)]
struct Interface {
    #[serde(rename = "networkIP")]
    network_ip: Option<String>,
}
