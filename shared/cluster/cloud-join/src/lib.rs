//! Finds members to join at cloud providers: the entries with `provider=...` in `retry_join`.
//!
//! [`Source::parse`] validates an entry without any I/O. [`Source::addresses`] sends the requests of its provider, and
//! of no other one. Every lookup reads its credentials again, so an expired token is replaced by the next lookup.
//!
//! To add a provider, implement `Provider` in a new file, and add a row to `KINDS`. A test then requires its keys
//! in `docs/src/reference/cloud-discovery.md`.
//!
//! [`BucketAccess`] finds the bucket for backups, with the same credentials as `provider=aws`. [`KubernetesAccess`] finds the
//! API server for the sync, as for `provider=k8s`.

mod arguments;
mod aws;
mod azure;
mod client;
mod digitalocean;
mod endpoints;
mod gce;
mod k8s;
mod mdns;
#[cfg(test)]
mod mock;
mod openstack;
mod pages;
mod pem;

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_base::suggestion::nearest;
use lictor_net::outbound::{RequestError, UrlError};

use self::arguments::Arguments;
pub use self::{
    arguments::ArgumentError,
    aws::{
        bucket::{AddressingStyle, BucketAccess, BucketSession, BucketSettings, BucketSettingsError, Encryption},
        credentials::Credentials as AwsCredentials,
    },
    client::{Client, reason as error_reason, xml_element},
    k8s::{Access as KubernetesAccess, ApiServer},
    pages::{EndlessList, PageTokens},
};

/// Time limit of a lookup with all its requests, pages and retries.
const LOOKUP_LIMIT: Duration = Duration::from_mins(1);

/// A supported provider.
struct ProviderKind {
    /// The values of the key `provider` that select it.
    names: &'static [&'static str],
    /// The other keys.
    keys: &'static [&'static str],
    /// Validates the arguments.
    open: fn(&mut Arguments<'_>) -> Result<Arc<dyn Provider>, ArgumentError>,
}

const KINDS: [ProviderKind; 7] = [
    ProviderKind { names: &["aws"], keys: &aws::KEYS, open: |arguments| Ok(Arc::new(aws::Aws::open(arguments)?)) },
    ProviderKind { names: &["gce"], keys: &gce::KEYS, open: |arguments| Ok(Arc::new(gce::Gce::open(arguments)?)) },
    ProviderKind {
        names: &["azure"],
        keys: &azure::KEYS,
        open: |arguments| Ok(Arc::new(azure::Azure::open(arguments)?)),
    },
    ProviderKind {
        names: &["k8s"],
        keys: &k8s::KEYS,
        open: |arguments| Ok(Arc::new(k8s::Kubernetes::open(arguments)?)),
    },
    ProviderKind {
        names: &["digitalocean"],
        keys: &digitalocean::KEYS,
        open: |arguments| Ok(Arc::new(digitalocean::DigitalOcean::open(arguments)?)),
    },
    ProviderKind {
        names: &["os", "openstack"],
        keys: &openstack::KEYS,
        open: |arguments| Ok(Arc::new(openstack::OpenStack::open(arguments)?)),
    },
    ProviderKind { names: &["mdns"], keys: &mdns::KEYS, open: |arguments| Ok(Arc::new(mdns::Mdns::open(arguments)?)) },
];

/// Finds members with the API of one cloud.
#[async_trait]
trait Provider: Send + Sync {
    /// Returns the addresses of the members, each an IP address or `IP:PORT`.
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError>;
}

/// Why a lookup failed: one line without credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DiscoveryError(String);

impl From<String> for DiscoveryError {
    fn from(reason: String) -> Self {
        Self(reason)
    }
}

impl From<RequestError> for DiscoveryError {
    fn from(error: RequestError) -> Self {
        Self(error.to_string())
    }
}

impl From<UrlError> for DiscoveryError {
    fn from(error: UrlError) -> Self {
        Self(error.to_string())
    }
}

/// An entry of `retry_join` that cannot be used. The message contains none of its values.
#[derive(Debug, thiserror::Error)]
#[error("provider={provider} is ignored: {problem}")]
pub struct UnusableEntry {
    provider: String,
    problem: String,
}

impl UnusableEntry {
    fn new(provider: String, problem: impl fmt::Display) -> Self {
        Self { provider, problem: problem.to_string() }
    }
}

/// An entry of `retry_join` with a provider. `Debug` shows only the provider's name.
#[derive(Clone)]
pub struct Source {
    name: &'static str,
    /// The entry as written. It may contain credentials.
    text: String,
    provider: Arc<dyn Provider>,
    /// Values that must not appear in messages.
    secrets: Vec<String>,
}

impl Source {
    /// Whether an entry of `retry_join` has a provider. Other entries are addresses.
    pub fn is_source(entry: &str) -> bool {
        entry.contains("provider=")
    }

    /// Parses an entry such as `provider=k8s label_selector="app=lictor"`. `variable` reads an environment variable.
    /// Also returns warnings about keys and values that are not used.
    pub fn parse(entry: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<(Self, Vec<String>), UnusableEntry> {
        let mut arguments =
            Arguments::parse(entry, variable).map_err(|problem| UnusableEntry::new(written_name(entry), problem))?;
        let name = arguments.get("provider").unwrap_or_default();
        if !cfg!(feature = "providers") {
            return Err(UnusableEntry::new(
                name,
                "this program was built without the feature `cloud` (set addresses instead)",
            ));
        }
        let Some(kind) = KINDS.iter().find(|kind| kind.names.contains(&name.as_str())) else {
            let known: Vec<&str> = KINDS.iter().map(|kind| kind.names[0]).collect();
            return Err(UnusableEntry::new(
                name,
                format!("this provider is not supported (use {}, or set addresses)", known.join(", ")),
            ));
        };

        let unknown = arguments.keys().filter(|key| *key != "provider" && !kind.keys.contains(key));
        let unknown: Vec<String> = unknown.map(|key| unknown_key(key, kind.keys)).collect();
        let provider = (kind.open)(&mut arguments).map_err(|problem| UnusableEntry::new(name, problem))?;
        let (warnings, secrets) = arguments.into_warnings_and_secrets();
        let source = Self { name: kind.names[0], text: entry.into(), provider, secrets };
        Ok((source, unknown.into_iter().chain(warnings).collect()))
    }

    /// The provider's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Finds the members. Each address is an IP address or `IP:PORT`.
    ///
    /// # Errors
    /// The request that failed, and the reason. It is the same each time if the reason is.
    pub async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let lookup = tokio::time::timeout(LOOKUP_LIMIT, self.provider.addresses(client)).await;
        let found = lookup.unwrap_or_else(|_| Err(format!("no result within {LOOKUP_LIMIT:?}").into()));
        found.map_err(|DiscoveryError(reason)| {
            DiscoveryError(self.secrets.iter().fold(reason, |reason, secret| reason.replace(secret, client::HIDDEN)))
        })
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Source {}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "provider={}", self.name)
    }
}

/// The provider's name in an entry that cannot be parsed.
fn written_name(entry: &str) -> String {
    let name = entry.split_once("provider=").map_or("", |(_, rest)| rest);
    name.split_whitespace().next().unwrap_or_default().into()
}

fn unknown_key(key: &str, known: &[&'static str]) -> String {
    let advice = match nearest(key, known.iter().copied()) {
        Some(near) => format!("did you mean {near}?"),
        None => format!("known keys: {}", known.join(", ")),
    };
    format!("{key} is not a key of this provider ({advice})")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(entry: &str) -> Result<(Source, Vec<String>), UnusableEntry> {
        Source::parse(entry, &|_| None)
    }

    #[test]
    fn keys_are_documented() {
        let page = include_str!("../../../../docs/src/reference/cloud-discovery.md");
        for kind in KINDS {
            let mark = format!("provider={}", kind.names[0]);
            let section = page.split("\n## ").skip(1).find(|section| section.contains(&mark));
            let section = section.unwrap_or_else(|| panic!("no section has an example with {mark}"));
            for key in kind.keys {
                assert!(section.contains(&format!("`{key}`")), "{mark}: {key} is not described");
            }
        }
    }

    #[test]
    fn problems_name_the_key_and_the_remedy() {
        let (source, warnings) = parse("provider=k8s kubeconfig=a label_selektor=a").unwrap();
        assert_eq!(warnings, ["label_selektor is not a key of this provider (did you mean label_selector?)"]);
        assert_eq!(format!("{source:?}"), "provider=k8s");

        let UnusableEntry { provider: name, problem } = parse("provider=linode api_token=5ecre7").unwrap_err();
        assert!(name == "linode" && problem.starts_with("this provider is not supported (use "), "{problem}");
        let UnusableEntry { provider: name, problem } = parse("provider=k8s namespace").unwrap_err();
        assert_eq!((name.as_str(), problem.as_str()), ("k8s", "namespace has no value (write namespace=VALUE)"));
    }

    /// All services of all clouds are at one server, which records every request.
    #[tokio::test]
    async fn only_configured_providers_send_requests() {
        let mock = mock::Mock::in_order(vec![mock::ok(r#"{"droplets": []}"#)]).await;
        let entries = [
            "provider=aws tag_key=a tag_value=b",
            "provider=gce tag_value=a",
            "provider=azure subscription_id=s tag_name=a tag_value=b",
            "provider=os tag_key=a tag_value=b auth_url=http://127.0.0.1:9/v3 user_name=a password=b",
            "provider=mdns service=_a._tcp",
            "provider=digitalocean tag_name=a api_token=b",
        ];
        let sources = entries.map(|entry| mock::source(entry, &[]));
        let client = mock.client();
        assert!(mock.lines().is_empty());
        sources.last().unwrap().addresses(&client).await.unwrap();
        assert_eq!(mock.lines(), ["GET /v2/droplets?tag_name=a&per_page=200&page=1"]);
    }
}
