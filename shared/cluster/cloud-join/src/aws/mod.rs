//! `provider=aws`: the addresses of running EC2 instances or ECS tasks with a tag.

pub mod bucket;
pub mod credentials;
mod ec2;
mod ecs;
mod profile;
mod signature;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use async_trait::async_trait;
use http::{Method, Uri};
use lictor_base::time::Time;
use lictor_net::outbound::Outbound;
use serde::Deserialize;

use self::{
    credentials::{CredentialSources, Credentials, MetadataSource},
    ec2::AddressType,
    ecs::Tasks,
    signature::Signable,
};
use super::{
    DiscoveryError, Provider,
    arguments::{ArgumentError, Arguments},
    client::{Client, REQUEST_LIMIT, Reply, Request},
    pem,
};

pub const KEYS: [&str; 11] = [
    "tag_key",
    "tag_value",
    "region",
    "addr_type",
    "access_key_id",
    "secret_access_key",
    "session_token",
    "endpoint",
    "service",
    "ecs_cluster",
    "ecs_family",
];

/// The instances or tasks to join.
pub struct Aws {
    tag: Tag,
    members: Members,
    region: Region,
    endpoint: Option<String>,
    credentials: CredentialSources,
    ca_bundle: Option<PathBuf>,
}

struct Tag {
    key: String,
    value: String,
}

enum Members {
    Instances(AddressType),
    Tasks(Tasks),
}

/// How to find the region.
enum Region {
    Known(String),
    /// The region of the own ECS task, from the metadata service at this URL.
    OfTask(String),
    OfInstance(MetadataSource),
}

impl Aws {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let address = AddressType::open(arguments);
        let members = match arguments.get("service").as_deref() {
            None | Some("ec2") => Members::Instances(address),
            Some("ecs") => {
                Members::Tasks(Tasks { cluster: arguments.get("ecs_cluster"), family: arguments.get("ecs_family") })
            }
            Some(_) => {
                arguments.warn("service is unknown, ec2 is used (write ec2 or ecs)".into());
                Members::Instances(address)
            }
        };

        let region = Region::open(arguments)?;
        Ok(Self {
            tag: Tag { key: arguments.required("tag_key")?, value: arguments.required("tag_value")? },
            members,
            region,
            endpoint: arguments.get("endpoint"),
            credentials: CredentialSources::open(arguments)?,
            ca_bundle: ca_bundle(arguments),
        })
    }
}

#[async_trait]
impl Provider for Aws {
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let client = &trusting(client, self.ca_bundle.as_deref()).await?;
        let region = self.region.find(client).await?;
        let credentials = self.credentials.find(client, &region).await?;

        let service = match self.members {
            Members::Instances(_) => "ec2",
            Members::Tasks(_) => "ecs",
        };
        let url = self.endpoint.clone().unwrap_or_else(|| client.endpoints.aws(service, &region));
        let api = Api { client, credentials, service, region, url };
        match &self.members {
            Members::Instances(address) => ec2::instances(&api, &self.tag, *address).await,
            Members::Tasks(tasks) => tasks.addresses(&api, &self.tag).await,
        }
    }
}

/// The file with the CAs that replace those of the system.
fn ca_bundle(arguments: &Arguments<'_>) -> Option<PathBuf> {
    arguments.variable("AWS_CA_BUNDLE").map(PathBuf::from)
}

/// A copy of the client. With a bundle, it trusts only the CAs in that file.
async fn trusting(client: &Client, ca_bundle: Option<&Path>) -> Result<Client, DiscoveryError> {
    let Some(path) = ca_bundle else { return Ok(client.clone()) };
    let roots = pem::read(path).await.and_then(|text| pem::roots(&text));
    let roots = roots.map_err(|error| format!("AWS_CA_BUNDLE: {error}"))?;
    Ok(client.with_tls(Some(Outbound::trusting(roots)), false))
}

impl Region {
    fn open(arguments: &Arguments<'_>) -> Result<Self, ArgumentError> {
        let region = arguments.get("region").or_else(|| arguments.variable("AWS_REGION")).map(Region::Known);
        region
            .or_else(|| Self::of_host(arguments))
            .ok_or(ArgumentError::Missing { key: "region", remedy: "add region=REGION" })
    }

    /// The region of this task or instance; `None` if no metadata service may be asked.
    fn of_host(arguments: &Arguments<'_>) -> Option<Self> {
        let of_task = arguments.variable("ECS_CONTAINER_METADATA_URI_V4").map(Region::OfTask);
        of_task.or_else(|| MetadataSource::of(arguments).map(Region::OfInstance))
    }

    async fn find(&self, client: &Client) -> Result<String, DiscoveryError> {
        match self {
            Self::Known(region) => Ok(region.clone()),
            Self::OfTask(url) => {
                let reply = client.send(&Request::metadata(Method::GET, format!("{url}/task"))).await?;
                let task: OwnTask = reply.json()?;
                // arn:aws:ecs:REGION:ACCOUNT:task/CLUSTER/ID
                let region = task.arn.split(':').nth(3).filter(|region| !region.is_empty());
                region.map(str::to_owned).ok_or_else(|| reply.invalid(&"no region in the ARN of the task"))
            }
            Self::OfInstance(source) => source.open(client).await.get("/latest/meta-data/placement/region").await,
        }
    }
}

/// The used field of a task's own metadata.
#[derive(Deserialize)]
struct OwnTask {
    #[serde(rename = "TaskARN")]
    arn: String,
}

/// The API of a service in a region.
struct Api<'a> {
    client: &'a Client,
    credentials: Credentials,
    service: &'static str,
    region: String,
    url: String,
}

impl Api<'_> {
    /// Sends a signed request. `target` is the operation, if the service expects it in a header.
    async fn send(&self, content_type: &str, target: Option<&str>, body: &str) -> Result<Reply, DiscoveryError> {
        let uri: Uri = self.url.parse().map_err(|error| format!("endpoint: {error} (write a URL)"))?;
        let host = uri.authority().map_or("", |authority| authority.as_str());
        let headers = [("content-type", content_type), ("host", host)];
        let headers: Vec<_> = headers.into_iter().chain(target.map(|target| ("x-amz-target", target))).collect();
        let signable =
            Signable { region: &self.region, service: self.service, time: Time::now(), headers: &headers, body };
        let request = Request::new(Method::POST, &self.url, body.to_owned().into(), REQUEST_LIMIT);
        self.client.send(&signable.sign(request, &self.credentials)).await
    }
}
