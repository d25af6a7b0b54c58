//! Gets an access token for Google's APIs: for the service account or the user of a credentials file, otherwise for the
//! service account of the instance.

use std::path::PathBuf;

use http::{HeaderName, Method};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use lictor_base::{query, text_file::to_utf8, time::Time};
use lictor_sys::user::{HOME_VARIABLE, SETTINGS_DIRECTORY};
use serde::Deserialize;
use serde_json::json;

use super::super::{
    DiscoveryError,
    arguments::Arguments,
    client::{Client, Request},
};

/// Required by the metadata service.
pub const METADATA_FLAVOR: HeaderName = HeaderName::from_static("metadata-flavor");
const SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";
const FORM: &str = "application/x-www-form-urlencoded";
const ASSERTION_LIFETIME_S: u64 = 600;

/// Where to look for credentials.
pub struct CredentialSource {
    /// A file that must exist.
    explicit: Option<PathBuf>,
    /// The file of the command-line tool, if it exists.
    default: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum CredentialsFile {
    ServiceAccount {
        client_email: String,
        private_key: String,
        private_key_id: Option<String>,
        token_uri: Option<String>,
    },
    AuthorizedUser {
        client_id: String,
        client_secret: String,
        refresh_token: String,
    },
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
}

impl CredentialSource {
    pub fn open(arguments: &Arguments<'_>) -> Self {
        let explicit =
            arguments.get("credentials_file").or_else(|| arguments.variable("GOOGLE_APPLICATION_CREDENTIALS"));
        let tool =
            |home| PathBuf::from(home).join(SETTINGS_DIRECTORY).join("gcloud/application_default_credentials.json");
        Self { explicit: explicit.map(PathBuf::from), default: arguments.variable(HOME_VARIABLE).map(tool) }
    }

    pub async fn token(&self, client: &Client) -> Result<String, DiscoveryError> {
        if let Some(path) = self.explicit.as_ref().or(self.default.as_ref()) {
            match tokio::fs::read(path).await.and_then(to_utf8) {
                Ok(text) => {
                    let file: Result<CredentialsFile, _> = serde_json::from_slice(&text);
                    let file = file.map_err(|error| format!("{}: unusable credentials: {error}", path.display()))?;
                    let request = file.request(client).map_err(|problem| format!("{}: {problem}", path.display()))?;
                    return Ok(client.send(&request).await?.json::<Token>()?.access_token);
                }
                Err(error) if self.explicit.is_some() => {
                    return Err(format!("cannot read {}: {error}", path.display()).into());
                }
                Err(_) => {}
            }
        }

        let metadata = &client.endpoints.google_metadata;
        let url = format!("{metadata}/computeMetadata/v1/instance/service-accounts/default/token");
        let request = Request::metadata(Method::GET, url).header(METADATA_FLAVOR, "Google");
        Ok(client.send(&request).await?.json::<Token>()?.access_token)
    }
}

impl CredentialsFile {
    /// The request for a token (RFC 7523, section 2.1; RFC 6749, section 6).
    fn request(self, client: &Client) -> Result<Request, String> {
        let default = &client.endpoints.google_token;
        Ok(match self {
            Self::ServiceAccount { client_email, private_key, private_key_id, token_uri } => {
                let url = token_uri.unwrap_or_else(|| default.clone());
                let assertion = assertion(&client_email, &private_key, private_key_id, &url)
                    .map_err(|error| format!("private_key: not an RSA key in PEM ({error})"))?;
                let grant = query::encode("urn:ietf:params:oauth:grant-type:jwt-bearer");
                Request::post(url, FORM, format!("grant_type={grant}&assertion={assertion}"))
            }
            Self::AuthorizedUser { client_id, client_secret, refresh_token } => {
                let [id, secret, token] = [client_id, client_secret, refresh_token].map(|value| query::encode(&value));
                let body =
                    format!("grant_type=refresh_token&client_id={id}&client_secret={secret}&refresh_token={token}");
                Request::post(default, FORM, body)
            }
        })
    }
}

/// A signed statement that this program is the service account.
fn assertion(account: &str, key: &str, key_id: Option<String>, audience: &str) -> jsonwebtoken::errors::Result<String> {
    let now = Time::now().0 / 1000;
    let header = Header { kid: key_id, ..Header::new(Algorithm::RS256) };
    let claims =
        json!({"iss": account, "scope": SCOPE, "aud": audience, "iat": now, "exp": now + ASSERTION_LIFETIME_S});
    jsonwebtoken::encode(&header, &claims, &EncodingKey::from_rsa_pem(key.as_bytes())?)
}
