//! Reads a kubeconfig file: the cluster and the user of its current context. Users with a token, a client certificate
//! or a password are supported, those that need another program are not.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderName, header::AUTHORIZATION};
use lictor_base::query;
use lictor_net::outbound::Outbound;
use serde::{Deserialize, Deserializer, de::IgnoredAny};
use serde_saphyr::options::DuplicateKeyPolicy;

use super::{
    super::{
        DiscoveryError,
        client::Client,
        pem::{certificates, key, read, roots},
    },
    access::{ApiServer, bearer},
};

const PROXY_WARNING: &str = "proxy-url in the kubeconfig file is ignored (set HTTPS_PROXY instead)";

/// The used fields of a kubeconfig file.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Kubeconfig {
    current_context: Text,
    #[serde(deserialize_with = "nullable")]
    contexts: Vec<Named<Context>>,
    #[serde(deserialize_with = "nullable")]
    clusters: Vec<Named<Cluster>>,
    #[serde(deserialize_with = "nullable")]
    users: Vec<Named<User>>,
}

/// An entry of a list. The key of its content depends on the list.
#[derive(Default, Deserialize)]
#[serde(default, bound = "T: Deserialize<'de>")]
struct Named<T: Default> {
    name: Text,
    #[serde(alias = "context", alias = "cluster", alias = "user", deserialize_with = "nullable")]
    content: T,
    /// Where its relative paths start.
    #[serde(skip)]
    folder: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Context {
    cluster: Text,
    user: Text,
    namespace: Text,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Cluster {
    server: Text,
    certificate_authority: Text,
    certificate_authority_data: Text,
    insecure_skip_tls_verify: Option<bool>,
    tls_server_name: Text,
    proxy_url: Text,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct User {
    token: Text,
    #[serde(rename = "tokenFile")]
    token_file: Text,
    client_certificate: Text,
    client_certificate_data: Text,
    client_key: Text,
    client_key_data: Text,
    username: Text,
    password: Text,
    exec: Option<IgnoredAny>,
    auth_provider: Option<IgnoredAny>,
    #[serde(rename = "as")]
    as_user: Text,
    as_uid: Text,
    as_groups: Option<Vec<String>>,
    as_user_extra: Option<BTreeMap<String, Option<Vec<String>>>>,
}

/// A string that is not set if it is empty or `null`. `kubectl` writes both.
#[derive(Default, Deserialize)]
struct Text(#[serde(deserialize_with = "nullable")] String);

impl Text {
    fn given(&self) -> Option<&str> {
        if self.0.is_empty() { None } else { Some(&self.0) }
    }
}

fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl Kubeconfig {
    /// Adds a file in `folder`. Earlier files take precedence, as with a list in `KUBECONFIG`.
    pub fn add(&mut self, text: &str, folder: &Path) -> Result<(), DiscoveryError> {
        // A snippet could show a token. Like `kubectl`, read the first document, and the last value of a repeated key.
        let options = serde_saphyr::options! { with_snippet: false, duplicate_keys: DuplicateKeyPolicy::LastWins };
        let Some(file) = serde_saphyr::iter_from_str_with_options(text, options).next() else { return Ok(()) };
        let file: Self = file.map_err(|error| format!("not a kubeconfig file: {error}"))?;

        if self.current_context.given().is_none() {
            self.current_context = file.current_context;
        }
        self.contexts.extend(file.contexts);
        self.clusters.extend(file.clusters.into_iter().map(|entry| Named { folder: folder.into(), ..entry }));
        self.users.extend(file.users.into_iter().map(|entry| Named { folder: folder.into(), ..entry }));
        Ok(())
    }

    /// The API server of the current context.
    pub async fn api_server(&self, client: &Client) -> Result<ApiServer, DiscoveryError> {
        let context = &entry(&self.contexts, "context", &self.current_context)?.content;
        let Named { content: cluster, folder: cluster_folder, .. } =
            entry(&self.clusters, "cluster", &context.cluster)?;
        let url = cluster.server.given().ok_or_else(|| format!("the cluster {:?} has no server", context.cluster.0))?;

        let no_user = Named::default();
        let user = if context.user.given().is_none() { &no_user } else { entry(&self.users, "user", &context.user)? };
        let Named { name: Text(name), content: user, folder } = user;
        if user.exec.is_some() || user.auth_provider.is_some() {
            let advice = "use a token or a client certificate";
            return Err(format!("user {name}: exec and auth-provider are not supported ({advice})").into());
        }

        let ca = inline_or_file(cluster_folder, &cluster.certificate_authority_data, &cluster.certificate_authority);
        let outbound = ca.await?.map(|pem| roots(&pem)).transpose()?.map(Outbound::trusting);
        let chain = inline_or_file(folder, &user.client_certificate_data, &user.client_certificate).await?;
        let private_key = inline_or_file(folder, &user.client_key_data, &user.client_key).await?;
        let outbound = match (chain, private_key) {
            (Some(chain), Some(private_key)) => {
                Some(outbound.unwrap_or_default().identified_by(certificates(&chain)?, key(&private_key)?))
            }
            _ => outbound,
        };

        let mut headers = user.impersonation()?;
        headers.extend(user.authorization(folder).await?.map(|credentials| (AUTHORIZATION, credentials)));

        Ok(ApiServer {
            client: client
                .with_tls(outbound, cluster.insecure_skip_tls_verify.unwrap_or_default())
                .with_server_name(cluster.tls_server_name.0.clone()),
            url: url.trim_end_matches('/').into(),
            headers,
            namespace: context.namespace.given().map(String::from),
            warning: cluster.proxy_url.given().map(|_| PROXY_WARNING),
        })
    }
}

impl User {
    /// The headers with which the user acts as another one.
    fn impersonation(&self) -> Result<Vec<(HeaderName, String)>, DiscoveryError> {
        // The API server refuses the other headers without a user.
        let Some(user) = self.as_user.given() else { return Ok(Vec::new()) };

        let mut headers = vec![(HeaderName::from_static("impersonate-user"), user.into())];
        headers.extend(self.as_uid.given().map(|uid| (HeaderName::from_static("impersonate-uid"), uid.into())));
        let groups = self.as_groups.iter().flatten();
        headers.extend(groups.map(|group| (HeaderName::from_static("impersonate-group"), group.clone())));
        for (key, values) in self.as_user_extra.iter().flatten() {
            let name = HeaderName::try_from(format!("impersonate-extra-{}", query::encode(key).replace(':', "%3A")))
                .map_err(|_| format!("as-user-extra has the invalid key {key:?}"))?;
            headers.extend(values.iter().flatten().map(|value| (name.clone(), value.clone())));
        }
        Ok(headers)
    }

    async fn authorization(&self, folder: &Path) -> Result<Option<String>, DiscoveryError> {
        Ok(match (self.token_file.given(), self.token.given(), self.username.given()) {
            (Some(file), ..) => Some(bearer(&read(&folder.join(file)).await?)),
            (None, Some(token), _) => Some(bearer(token.as_bytes())),
            (None, None, Some(name)) => {
                let login = format!("{name}:{}", self.password.0);
                Some(format!("Basic {}", BASE64_STANDARD.encode(login)))
            }
            (None, None, None) => None,
        })
    }
}

fn entry<'a, T: Default>(list: &'a [Named<T>], kind: &str, Text(name): &Text) -> Result<&'a Named<T>, DiscoveryError> {
    let found = list.iter().find(|entry| entry.name.0 == *name);
    match found {
        Some(entry) => Ok(entry),
        None if name.is_empty() => Err(format!("no {kind} is selected").into()),
        None => Err(format!("no {kind} named {name:?}").into()),
    }
}

/// The content of a field that is either in the file, in base64, or in another file.
async fn inline_or_file(folder: &Path, inline: &Text, file: &Text) -> Result<Option<Vec<u8>>, DiscoveryError> {
    match (inline.given(), file.given()) {
        (Some(text), _) => {
            let text: String = text.split_whitespace().collect();
            BASE64_STANDARD.decode(text).map(Some).map_err(|error| format!("invalid base64: {error}").into())
        }
        (None, Some(file)) => read(&folder.join(file)).await.map(Some),
        (None, None) => Ok(None),
    }
}
