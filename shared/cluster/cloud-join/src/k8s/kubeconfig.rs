//! Reads a kubeconfig file: the cluster and the user of its current context. Users with a token, a client certificate
//! or a password are supported, those that need another program are not.

use std::path::{Path, PathBuf};

use base64::{Engine, prelude::BASE64_STANDARD};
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

/// The used fields of a kubeconfig file.
#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Kubeconfig {
    #[serde(default)]
    current_context: String,
    #[serde(default)]
    contexts: Vec<Named<Context>>,
    #[serde(default)]
    clusters: Vec<Named<Cluster>>,
    #[serde(default)]
    users: Vec<Named<User>>,
}

/// An entry of a list. The key of its content depends on the list.
#[derive(Deserialize)]
struct Named<T> {
    name: String,
    #[serde(alias = "context", alias = "cluster", alias = "user")]
    content: T,
    /// Where its relative paths start.
    #[serde(skip)]
    folder: PathBuf,
}

#[derive(Deserialize)]
struct Context {
    cluster: String,
    #[serde(default)]
    user: String,
    namespace: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Cluster {
    server: String,
    certificate_authority: Option<String>,
    certificate_authority_data: Option<String>,
    #[serde(default)]
    insecure_skip_tls_verify: bool,
    #[serde(default)]
    tls_server_name: String,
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
}

impl Kubeconfig {
    /// Adds a file in `folder`. Earlier files take precedence, as with a list in `KUBECONFIG`.
    pub fn add(&mut self, text: &str, folder: &Path) -> Result<(), DiscoveryError> {
        let file: Self =
            serde_json::from_value(yaml_to_json(text)?).map_err(|error| format!("not a kubeconfig file: {error}"))?;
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
        let no_user = Named { name: String::new(), content: User::default(), folder: PathBuf::new() };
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

        Ok(ApiServer {
            client: client
                .with_tls(outbound, cluster.insecure_skip_tls_verify)
                .with_server_name(cluster.tls_server_name.clone()),
            url: cluster.server.trim_end_matches('/').into(),
            authorization: user.authorization(folder).await?,
            namespace: context.namespace.clone(),
        })
    }
}

impl User {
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

fn entry<'a, T>(list: &'a [Named<T>], kind: &str, name: &str) -> Result<&'a Named<T>, DiscoveryError> {
    let found = list.iter().find(|entry| entry.name == name);
    found.ok_or_else(|| format!("no {kind} named {name:?}").into())
}

/// The content of a field that is either in the file, in base64, or in another file.
async fn inline_or_file(
    folder: &Path,
    inline: Option<&String>,
    file: Option<&String>,
) -> Result<Option<Vec<u8>>, DiscoveryError> {
    match (inline, file) {
        (Some(text), _) => {
            BASE64_STANDARD.decode(text).map(Some).map_err(|error| format!("invalid base64: {error}").into())
        }
        (None, Some(file)) => read(&folder.join(file)).await.map(Some),
        (None, None) => Ok(None),
    }
}

/// Converts a YAML document without anchors to JSON. Plain `true`, `false` and `null` are not strings.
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
                (Some(key), value) => _ = fields.insert(key, value),
                (None, Value::String(name)) => *key = Some(name),
                (None, other) => *key = Some(other.to_string()),
            },
            Some(_) => {}
        }
    }
    Ok(Value::Null)
}
