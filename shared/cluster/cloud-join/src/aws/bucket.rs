//! Finds a bucket's URL, region and credentials from its settings. The client for S3 is in the server.

use std::{fmt, net::Ipv4Addr, path::PathBuf, str::FromStr, sync::Arc};

use http::Uri;
use lictor_net::outbound::{Outbound, without_passwords};

use super::{
    Region, ca_bundle,
    credentials::{CredentialSources, Credentials},
    trusting,
};
use crate::{
    DiscoveryError,
    arguments::{ArgumentError, Arguments},
    client::Client,
};

/// The region that compatible services expect unless they have their own.
const DEFAULT_REGION: &str = "us-east-1";
const REGION_REMEDY: &str = "set the bucket's region, or AWS_REGION";

/// Where a folder or a file is, and the key for it. `Debug` hides the secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct BucketSettings {
    /// `s3://BUCKET/PATH`; the path is optional.
    pub url: String,
    /// The URL of a compatible service; `None`: AWS.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub addressing_style: AddressingStyle,
    /// `None`: the bucket's default.
    pub encryption: Option<Encryption>,
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
}

impl fmt::Debug for BucketSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, endpoint, region, addressing_style, encryption, access_key_id, secret_access_key } = self;
        let secret_length = secret_access_key.as_ref().map(String::len);
        (url, endpoint, region, addressing_style, encryption, access_key_id, secret_length).fmt(formatter)
    }
}

/// An invalid setting of a bucket. Its URLs have no passwords.
#[derive(Debug, thiserror::Error)]
pub enum BucketSettingsError {
    #[error("{0:?} names no bucket (write s3://BUCKET/FOLDER)")]
    NoBucket(String),
    #[error("the endpoint {0:?} is invalid (write https://HOST or http://HOST:PORT)")]
    InvalidEndpoint(String),
    #[error("the endpoint {0:?} has no host name (give one, or use the addressing style path)")]
    NoHostName(String),
    #[error("{0:?} is unknown (write path or virtual)")]
    UnknownAddressingStyle(String),
    #[error(transparent)]
    Credentials(#[from] ArgumentError),
}

/// Where a request names the bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AddressingStyle {
    /// `https://HOST/BUCKET/FILE`
    #[default]
    Path,
    /// `https://BUCKET.HOST/FILE`
    Virtual,
}

impl FromStr for AddressingStyle {
    type Err = BucketSettingsError;

    fn from_str(text: &str) -> Result<Self, BucketSettingsError> {
        match text {
            "path" => Ok(Self::Path),
            "virtual" => Ok(Self::Virtual),
            _ => Err(BucketSettingsError::UnknownAddressingStyle(text.into())),
        }
    }
}

/// The server-side encryption that uploads request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encryption {
    /// The value of `x-amz-server-side-encryption`.
    pub method: String,
    pub kms_key_id: Option<String>,
}

/// The validated settings of a bucket.
pub struct BucketAccess {
    name: String,
    path: String,
    endpoint: Option<String>,
    addressing_style: AddressingStyle,
    /// From the settings or the environment.
    named_region: Option<String>,
    /// Applies if the profile names no region either.
    default_region: Option<Region>,
    credentials: CredentialSources,
    ca_bundle: Option<PathBuf>,
    client: Client,
}

/// What requests to a bucket need. Temporary credentials are valid for at least five minutes.
pub struct BucketSession {
    pub region: String,
    pub credentials: Credentials,
    pub outbound: Arc<Outbound>,
}

impl BucketAccess {
    /// Validates the settings without any I/O. `variable` reads an environment variable.
    pub fn open(
        settings: &BucketSettings,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, BucketSettingsError> {
        let location = settings.url.strip_prefix("s3://").unwrap_or_default();
        let (name, path) = location.split_once('/').unwrap_or((location, ""));
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
            return Err(BucketSettingsError::NoBucket(without_passwords(&settings.url)));
        }

        let endpoint = settings.endpoint.as_deref().map(|url| url.trim_end_matches('/').to_owned());
        if let Some(url) = &endpoint {
            validate_endpoint(url, settings.addressing_style)?;
        }

        let keys = [
            ("access_key_id", settings.access_key_id.as_deref()),
            ("secret_access_key", settings.secret_access_key.as_deref()),
        ];
        let mut arguments = Arguments::of(&keys, variable);
        let in_environment = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(|name| arguments.variable(name));
        let default_region = match endpoint {
            Some(_) => Some(Region::Known(DEFAULT_REGION.into())),
            None => Region::of_host(&arguments),
        };
        Ok(Self {
            name: name.into(),
            path: path.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/"),
            endpoint,
            addressing_style: settings.addressing_style,
            named_region: settings.region.clone().or(in_environment),
            default_region,
            credentials: CredentialSources::open(&mut arguments)?,
            ca_bundle: ca_bundle(&arguments),
            client: Client::default(),
        })
    }

    /// The path in the bucket, without a slash at either end.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The URL of the bucket if it is in this region, without a slash at the end.
    pub fn url(&self, region: &str) -> String {
        let service = self.endpoint.clone().unwrap_or_else(|| self.client.endpoints.aws("s3", region));
        match self.addressing_style {
            AddressingStyle::Path => format!("{service}/{}", self.name),
            AddressingStyle::Virtual => service.replacen("://", &format!("://{}.", self.name), 1),
        }
    }

    /// Finds the region and the current credentials.
    ///
    /// # Errors
    /// The file or the request that failed.
    pub async fn session(&self) -> Result<BucketSession, DiscoveryError> {
        let client = trusting(&self.client, self.ca_bundle.as_deref()).await?;
        let region = self.region(&client).await?;
        let credentials = self.credentials.find(&client, &region).await?;
        Ok(BucketSession { region, credentials, outbound: client.outbound })
    }

    async fn region(&self, client: &Client) -> Result<String, DiscoveryError> {
        if let Some(region) = &self.named_region {
            return Ok(region.clone());
        }
        if let Some(region) = self.credentials.profile.region().await {
            return Ok(region);
        }
        let region = self.default_region.as_ref().ok_or_else(|| format!("the region is missing ({REGION_REMEDY})"))?;
        region.find(client).await.map_err(|error| format!("the region is missing ({REGION_REMEDY}): {error}").into())
    }
}

fn validate_endpoint(url: &str, style: AddressingStyle) -> Result<(), BucketSettingsError> {
    let is_plain = |uri: &Uri| {
        matches!(uri.scheme_str(), Some("http" | "https")) && uri.path() == "/" && !url.contains(['@', '?', '#'])
    };
    let uri = url.parse::<Uri>().ok().filter(is_plain);
    let Some(host) = uri.as_ref().and_then(Uri::host) else {
        return Err(BucketSettingsError::InvalidEndpoint(without_passwords(url)));
    };

    let is_address = host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok();
    if is_address && style == AddressingStyle::Virtual {
        return Err(BucketSettingsError::NoHostName(without_passwords(url)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{AddressingStyle::*, *};

    fn settings(endpoint: Option<&str>, addressing_style: AddressingStyle) -> BucketSettings {
        BucketSettings {
            url: "s3://safe/a".into(),
            endpoint: endpoint.map(str::to_owned),
            addressing_style,
            access_key_id: Some("key".into()),
            secret_access_key: Some("secret".into()),
            ..BucketSettings::default()
        }
    }

    #[test]
    fn both_forms_of_address() {
        for (endpoint, style, region, expected) in [
            (None, Path, "eu-west-1", Some("https://s3.eu-west-1.amazonaws.com/safe")),
            (None, Virtual, "cn-north-1", Some("https://safe.s3.cn-north-1.amazonaws.com.cn")),
            (Some("http://[::1]:9000/"), Path, "a", Some("http://[::1]:9000/safe")),
            (Some("https://s3.example:8443"), Virtual, "a", Some("https://safe.s3.example:8443")),
            (Some("http://127.0.0.1:9000"), Virtual, "a", None),
            (Some("http://[::1]"), Virtual, "a", None),
        ] {
            let access = BucketAccess::open(&settings(endpoint, style), &|_| None);
            assert_eq!(access.ok().map(|access| access.url(region)).as_deref(), expected);
        }
    }

    #[tokio::test]
    async fn sources_of_the_region() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "[default]\nregion = third\n").unwrap();
        let all = [
            ("AWS_REGION", "first"),
            ("AWS_DEFAULT_REGION", "second"),
            ("AWS_CONFIG_FILE", file.path().to_str().unwrap()),
        ];
        for (skipped, expected) in ["first", "second", "third", "us-east-1"].into_iter().enumerate() {
            let variable = |name: &str| all[skipped..].iter().find(|row| row.0 == name).map(|row| row.1.to_owned());
            let access = BucketAccess::open(&settings(Some("http://127.0.0.1:9"), Path), &variable).unwrap();
            assert_eq!(access.session().await.unwrap().region, expected);
        }
    }
}
