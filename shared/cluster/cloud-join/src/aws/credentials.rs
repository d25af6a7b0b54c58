//! Finds AWS credentials, in the order of AWS's own clients: the arguments, environment variables, the role of a
//! Kubernetes service account, a profile in the shared files, the container's role, the instance's role. They are read
//! again for each lookup.

use std::path::{Path, PathBuf};

use http::{HeaderName, Method, header::AUTHORIZATION};
use lictor_base::query;
use roxmltree::Document;
use serde::Deserialize;

use super::profile::Profile;
use crate::{
    DiscoveryError,
    arguments::{ArgumentError, Arguments},
    client::{Client, Request, reason, without_secrets},
};

/// The metadata service of an instance without IPv4.
const METADATA_IPV6: &str = "http://[fd00:ec2::254]";
const TOKEN: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token");
const TOKEN_SECONDS: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token-ttl-seconds");

/// An access key.
#[derive(Clone, Deserialize)]
pub struct Credentials {
    #[serde(rename = "AccessKeyId")]
    pub key_id: String,
    #[serde(rename = "SecretAccessKey")]
    pub secret_key: String,
    /// For temporary credentials.
    #[serde(rename = "Token")]
    pub session_token: Option<String>,
}

impl Credentials {
    /// Hides the secrets in a response.
    pub fn hide(&self, text: &str) -> String {
        without_secrets(text.into(), self.session_token.as_deref().into_iter().chain([self.secret_key.as_str()]))
    }
}

/// Where to look for credentials.
pub struct CredentialSources {
    /// From the arguments or the environment.
    explicit: Option<Credentials>,
    /// A role, and the file with the token of the Kubernetes service account that may assume it.
    web_identity: Option<(String, PathBuf)>,
    pub profile: Profile,
    /// The address for the credentials of a container's role.
    container: Option<Container>,
    metadata: Option<MetadataSource>,
}

/// How a container gets the credentials of its role.
struct Container {
    url: ContainerUrl,
    token: Option<String>,
    token_file: Option<PathBuf>,
}

enum ContainerUrl {
    /// A path at the address that ECS uses.
    Relative(String),
    Full(String),
}

impl CredentialSources {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let pair = |key_id: Option<String>, secret_key: Option<String>, session_token| {
            Some(Credentials { key_id: key_id?, secret_key: secret_key?, session_token })
        };
        let [key_id, secret_key] = ["access_key_id", "secret_access_key"].map(|key| arguments.get(key));
        if key_id.is_some() != secret_key.is_some() {
            return Err(ArgumentError::Unpaired("access_key_id", "secret_access_key"));
        }

        let variable = |name| arguments.variable(name);
        let explicit = pair(key_id, secret_key, arguments.get("session_token")).or_else(|| {
            pair(variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"), variable("AWS_SESSION_TOKEN"))
        });
        let web_identity = variable("AWS_ROLE_ARN").zip(variable("AWS_WEB_IDENTITY_TOKEN_FILE").map(PathBuf::from));

        let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(ContainerUrl::Relative);
        let full = || variable("AWS_CONTAINER_CREDENTIALS_FULL_URI").map(ContainerUrl::Full);
        let container = relative.or_else(full).map(|url| Container {
            url,
            token: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            token_file: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(PathBuf::from),
        });
        let metadata = MetadataSource::of(arguments);

        arguments.hide(explicit.as_ref().map(|credentials| &credentials.secret_key));
        arguments.hide(explicit.as_ref().and_then(|credentials| credentials.session_token.as_ref()));
        Ok(Self { explicit, web_identity, profile: Profile::of(arguments), container, metadata })
    }

    /// Returns the first credentials found.
    pub async fn find(&self, client: &Client, region: &str) -> Result<Credentials, DiscoveryError> {
        if let Some(explicit) = &self.explicit {
            return Ok(explicit.clone());
        }
        if let Some((role, token)) = &self.web_identity {
            return assume_role(role, &read_token(token).await?, client, region).await;
        }
        if let Some(found) = self.profile.credentials().await? {
            return Ok(found);
        }
        if let Some(container) = &self.container {
            return container.credentials(client).await;
        }
        let Some(source) = &self.metadata else {
            let remedy =
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or an agent's access_key_id and secret_access_key";
            return Err(format!("no AWS credentials ({remedy})").into());
        };
        source.role_credentials(client).await
    }
}

impl Container {
    async fn credentials(&self, client: &Client) -> Result<Credentials, DiscoveryError> {
        let url = match &self.url {
            ContainerUrl::Relative(path) => format!("{}{path}", client.endpoints.aws_container),
            ContainerUrl::Full(url) => url.clone(),
        };
        let token = match &self.token_file {
            Some(path) => Some(read_token(path).await?),
            None => self.token.clone(),
        };
        let request = Request::metadata(Method::GET, url);
        let request = token.into_iter().fold(request, |request, token| request.header(AUTHORIZATION, token));
        client.send(&request).await?.json()
    }
}

async fn read_token(path: &Path) -> Result<String, DiscoveryError> {
    let text = tokio::fs::read_to_string(path).await;
    Ok(text.map_err(|error| format!("cannot read {}: {error}", path.display()))?.trim().to_owned())
}

/// Gets the credentials of a role with the operation `AssumeRoleWithWebIdentity` of STS.
async fn assume_role(role: &str, token: &str, client: &Client, region: &str) -> Result<Credentials, DiscoveryError> {
    let [role, token] = [role, token].map(query::encode);
    let operation = "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=lictor";
    let body = format!("{operation}&RoleArn={role}&WebIdentityToken={token}");
    let request = Request::post(client.endpoints.aws("sts", region), "application/x-www-form-urlencoded", body);
    let reply = client.send(&request).await?;

    let text = reply.text()?;
    let document = Document::parse(&text).map_err(|error| reply.invalid(&error))?;
    let value = |name: &str| {
        let element = document.descendants().find(|node| node.tag_name().name() == name);
        element.and_then(|node| node.text()).map(str::to_owned).ok_or_else(|| reply.invalid(&format_args!("no {name}")))
    };
    let key_id = value("AccessKeyId")?;
    let secret_key = value("SecretAccessKey")?;
    Ok(Credentials { key_id, secret_key, session_token: Some(value("SessionToken")?) })
}

/// Where the instance metadata service is.
pub struct MetadataSource {
    /// `None`: at the usual address.
    url: Option<String>,
}

impl MetadataSource {
    /// Reads the variables of AWS's SDKs. `None` if the service may not be used.
    pub fn of(arguments: &Arguments<'_>) -> Option<Self> {
        let is = |name, value| arguments.variable(name).is_some_and(|text| text.eq_ignore_ascii_case(value));
        let in_ipv6 = || is("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ipv6").then(|| METADATA_IPV6.to_owned());
        let url = arguments.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT").or_else(in_ipv6);
        (!is("AWS_EC2_METADATA_DISABLED", "true")).then_some(Self { url })
    }

    /// The credentials of the instance's role.
    async fn role_credentials(&self, client: &Client) -> Result<Credentials, DiscoveryError> {
        let roles = "/latest/meta-data/iam/security-credentials/";
        let metadata = self.open(client).await;
        // The status is 404 if the instance has no role.
        let role = metadata.get(roles).await;
        let role = role.map_err(|DiscoveryError(error)| {
            format!("no AWS access key is set, and no role was found: {error} (attach an IAM role to the instance)")
        })?;
        let role = role.lines().next().unwrap_or_default();

        let credentials = metadata.get(&format!("{roles}{role}")).await?;
        serde_json::from_str(&credentials).map_err(|error| {
            // The status is 200 also if EC2 cannot assume the role. The response then has a message.
            let reason = Some(reason(&credentials)).filter(|reason| !reason.is_empty());
            let reason = reason.unwrap_or_else(|| error.to_string());
            format!("no credentials of the role {role}: {reason}").into()
        })
    }

    /// Starts a session of version 2. Without one, version 1 is tried: with a hop limit of 1, a container gets no token.
    pub async fn open<'a>(&'a self, client: &'a Client) -> Metadata<'a> {
        let url = self.url.as_ref().unwrap_or(&client.endpoints.metadata).trim_end_matches('/');
        let request = Request::metadata(Method::PUT, format!("{url}/latest/api/token"));
        let token = client.send(&request.header(TOKEN_SECONDS, "60")).await.and_then(|reply| reply.text());
        Metadata { client, url, token }
    }
}

/// A session with the instance metadata service.
pub struct Metadata<'a> {
    client: &'a Client,
    url: &'a str,
    token: Result<String, DiscoveryError>,
}

impl Metadata<'_> {
    /// Reads an entry.
    pub async fn get(&self, path: &str) -> Result<String, DiscoveryError> {
        let request = Request::metadata(Method::GET, format!("{}{path}", self.url));
        match &self.token {
            Ok(token) => self.client.send(&request.header(TOKEN, token)).await?.text(),
            Err(DiscoveryError(first)) => {
                let advice = "in a container, the instance's hop limit for metadata must be at least 2";
                let reply = self.client.send(&request).await;
                reply.map_err(|DiscoveryError(second)| format!("{first} ({advice}); without a token: {second}"))?.text()
            }
        }
    }
}
