//! Asks the API server of a Kubernetes cluster about the token of a service account. `acl::login` defines the requests
//! and the meaning of the responses.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use lictor_acl::login::{Identity, Kubernetes, LoginError, ServiceAccount};

use super::issuer_client::{IssuerClient, IssuerError};

/// Verifies a token and returns the service account.
pub(super) async fn identify(api: &Kubernetes, token: &str, client: &IssuerClient) -> Result<Identity, LoginError> {
    let (path, review) = Kubernetes::review(token)?;

    // The outer error is an outage of the API server. The inner one rejects the client's token.
    let requests = async {
        let (status, response) = send(api, client, Method::POST, path, review).await?;
        if !status.is_success() {
            return Err(refused(path, status, "create TokenReviews"));
        }
        let account = match ServiceAccount::reviewed(&response) {
            Ok(account) => account,
            Err(invalid) => return Ok(Err(invalid)),
        };
        let path = account.path();
        match send(api, client, Method::GET, &path, String::new()).await? {
            (StatusCode::OK, response) => Ok(Ok(account.renamed(&response))),
            (StatusCode::NOT_FOUND, _) => Ok(Err(LoginError::Review("the service account does not exist".into()))),
            (status, _) => Err(refused(&path, status, "get ServiceAccounts")),
        }
    };

    let account = client.attempt(requests).await.map_err(|error| LoginError::Unavailable(error.to_string()))?;
    account.map(Identity::ServiceAccount)
}

/// Sends a request with the token of the auth method.
async fn send(
    api: &Kubernetes,
    client: &IssuerClient,
    method: Method,
    path: &str,
    body: String,
) -> Result<(StatusCode, Bytes), IssuerError> {
    let mut bearer = HeaderValue::from_str(&format!("Bearer {}", api.own_token().expose()))
        .map_err(|_| IssuerError::InvalidServiceAccountJwt)?;
    bearer.set_sensitive(true);
    let mut headers = HeaderMap::from_iter([(header::AUTHORIZATION, bearer)]);
    if !body.is_empty() {
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    client.send(method, &api.api().url.join(path)?, headers, body.into()).await
}

fn refused(path: &str, status: StatusCode, permission: &str) -> IssuerError {
    let remedy = match status {
        StatusCode::UNAUTHORIZED => "; ServiceAccountJWT is invalid or has expired".into(),
        StatusCode::FORBIDDEN => format!("; the account of ServiceAccountJWT may not {permission}"),
        _ => String::new(),
    };
    IssuerError::KubernetesStatus { path: path.into(), status, remedy }
}
