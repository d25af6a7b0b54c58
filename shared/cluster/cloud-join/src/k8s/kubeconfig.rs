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
use saphyr_parser::{Event, Parser, ScalarStyle};
use serde::Deserialize;
use serde_json::{Map, Value};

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
    current_context: String,
    contexts: Vec<Named<Context>>,
    clusters: Vec<Named<Cluster>>,
    users: Vec<Named<User>>,
}

/// An entry of a list. The key of its content depends on the list.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Named<T: Default> {
    name: String,
    #[serde(alias = "context", alias = "cluster", alias = "user")]
    content: T,
    /// Where its relative paths start.
    #[serde(skip)]
    folder: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Context {
    cluster: String,
    user: String,
    namespace: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Cluster {
    server: String,
    certificate_authority: Option<String>,
    certificate_authority_data: Option<String>,
    insecure_skip_tls_verify: bool,
    tls_server_name: String,
    proxy_url: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct User {
    token: Option<String>,
    #[serde(rename = "tokenFile")]
    token_file: Option<String>,
    client_certificate: Option<String>,
    client_certificate_data: Option<String>,
    client_key: Option<String>,
    client_key_data: Option<String>,
    username: Option<String>,
    password: Option<String>,
    exec: Option<Value>,
    auth_provider: Option<Value>,
    #[serde(rename = "as")]
    as_user: Option<String>,
    as_uid: Option<String>,
    as_groups: Vec<String>,
    as_user_extra: BTreeMap<String, Vec<String>>,
}

impl Kubeconfig {
    /// Adds a file in `folder`. Earlier files take precedence, as with a list in `KUBECONFIG`.
    pub fn add(&mut self, text: &str, folder: &Path) -> Result<(), DiscoveryError> {
        let document = yaml_to_json(text)?;
        let file: Option<Self> =
            serde_json::from_value(document).map_err(|error| format!("not a kubeconfig file: {error}"))?;
        let file = file.unwrap_or_default();

        if self.current_context.is_empty() {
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
        if cluster.server.is_empty() {
            return Err(format!("the cluster {:?} has no server", context.cluster).into());
        }

        let no_user = Named::default();
        let user = if context.user.is_empty() { &no_user } else { entry(&self.users, "user", &context.user)? };
        let Named { content: user, folder, .. } = user;
        if user.exec.is_some() || user.auth_provider.is_some() {
            let advice = "use a token or a client certificate";
            return Err(format!("user {}: exec and auth-provider are not supported ({advice})", context.user).into());
        }

        let ca = inline_or_file(
            cluster_folder,
            cluster.certificate_authority_data.as_ref(),
            cluster.certificate_authority.as_ref(),
        );
        let outbound = ca.await?.map(|pem| roots(&pem)).transpose()?.map(Outbound::trusting);
        let chain =
            inline_or_file(folder, user.client_certificate_data.as_ref(), user.client_certificate.as_ref()).await?;
        let private_key = inline_or_file(folder, user.client_key_data.as_ref(), user.client_key.as_ref()).await?;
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
                .with_tls(outbound, cluster.insecure_skip_tls_verify)
                .with_server_name(cluster.tls_server_name.clone()),
            url: cluster.server.trim_end_matches('/').into(),
            headers,
            namespace: context.namespace.clone(),
            warning: cluster.proxy_url.as_ref().map(|_| PROXY_WARNING),
        })
    }
}

impl User {
    /// The headers with which the user acts as another one.
    fn impersonation(&self) -> Result<Vec<(HeaderName, String)>, DiscoveryError> {
        // The API server refuses the other headers without a user.
        let Some(user) = &self.as_user else { return Ok(Vec::new()) };

        let mut headers = vec![(HeaderName::from_static("impersonate-user"), user.clone())];
        headers.extend(self.as_uid.iter().map(|uid| (HeaderName::from_static("impersonate-uid"), uid.clone())));
        headers
            .extend(self.as_groups.iter().map(|group| (HeaderName::from_static("impersonate-group"), group.clone())));
        for (key, values) in &self.as_user_extra {
            let name = HeaderName::try_from(format!("impersonate-extra-{}", query::encode(key).replace(':', "%3A")))
                .map_err(|_| format!("as-user-extra has the invalid key {key:?}"))?;
            headers.extend(values.iter().map(|value| (name.clone(), value.clone())));
        }
        Ok(headers)
    }

    async fn authorization(&self, folder: &Path) -> Result<Option<String>, DiscoveryError> {
        Ok(match (&self.token_file, &self.token, &self.username) {
            (Some(file), ..) => Some(bearer(&read(&folder.join(file)).await?)),
            (None, Some(token), _) => Some(bearer(token.as_bytes())),
            (None, None, Some(name)) => {
                let login = format!("{name}:{}", self.password.as_deref().unwrap_or_default());
                Some(format!("Basic {}", BASE64_STANDARD.encode(login)))
            }
            (None, None, None) => None,
        })
    }
}

fn entry<'a, T: Default>(list: &'a [Named<T>], kind: &str, name: &str) -> Result<&'a Named<T>, DiscoveryError> {
    let found = list.iter().find(|entry| entry.name == name);
    match found {
        Some(entry) => Ok(entry),
        None if name.is_empty() => Err(format!("no {kind} is selected").into()),
        None => Err(format!("no {kind} named {name:?}").into()),
    }
}

/// The content of a field that is either in the file, in base64, or in another file.
async fn inline_or_file(
    folder: &Path,
    inline: Option<&String>,
    file: Option<&String>,
) -> Result<Option<Vec<u8>>, DiscoveryError> {
    match (inline, file) {
        (Some(text), _) => {
            let text: String = text.split_whitespace().collect();
            BASE64_STANDARD.decode(text).map(Some).map_err(|error| format!("invalid base64: {error}").into())
        }
        (None, Some(file)) => read(&folder.join(file)).await.map(Some),
        (None, None) => Ok(None),
    }
}

/// Converts a YAML document without anchors to JSON. Plain `true`, `false` and `null` are not strings.
/// Fields that are null or an empty text are left out, because `kubectl` writes these for values that are not set.
fn yaml_to_json(text: &str) -> Result<Value, DiscoveryError> {
    // The open collections. A mapping also has the key whose value comes next.
    let mut open: Vec<(Value, Option<String>)> = Vec::new();
    for event in Parser::new_from_str(text) {
        let (event, place) = event.map_err(|error| format!("invalid YAML: {error}"))?;
        let complete = match event {
            Event::MappingStart(..) => {
                open.push((Value::Object(Map::new()), None));
                continue;
            }
            Event::SequenceStart(..) => {
                open.push((Value::Array(Vec::new()), None));
                continue;
            }
            Event::MappingEnd | Event::SequenceEnd => open.pop().map_or(Value::Null, |(value, _)| value),
            Event::Scalar(text, ScalarStyle::Plain, ..) => match &*text {
                "true" => Value::Bool(true),
                "false" => Value::Bool(false),
                "null" | "~" | "" => Value::Null,
                text => text.into(),
            },
            Event::Scalar(text, ..) => Value::String(text.into_owned()),
            Event::Alias(_) => {
                return Err(format!("line {}: YAML aliases are not supported", place.start.line()).into());
            }
            _ => continue,
        };

        match open.last_mut() {
            None => return Ok(complete),
            Some((Value::Array(list), _)) => list.push(complete),
            Some((Value::Object(fields), key)) => match (key.take(), complete) {
                (Some(_), value) if value.is_null() || value == "" => {}
                (Some(key), value) => _ = fields.insert(key, value),
                (None, Value::String(name)) => *key = Some(name),
                (None, other) => *key = Some(other.to_string()),
            },
            Some(_) => {}
        }
    }
    Ok(Value::Null)
}
