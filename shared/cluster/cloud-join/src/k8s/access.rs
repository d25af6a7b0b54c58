//! Finds the API server and the credentials for it: the service account of the own pod, or a kubeconfig file. The files
//! are read for each lookup, because Kubernetes replaces their tokens.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use hyper::body::Incoming;
use lictor_net::outbound::{HttpUrl, Outbound};
use lictor_sys::user::HOME_VARIABLE;

use super::{
    super::{
        DiscoveryError,
        client::{Client, Reply, Request},
        pem::{read, roots},
    },
    bracketed,
    kubeconfig::Kubeconfig,
};

/// Where the credentials are.
pub enum Access {
    /// A kubeconfig file, or several that are separated by colons.
    Kubeconfig(PathBuf),
    /// The service account of the own pod, for the API server with this URL.
    InCluster(String),
}

/// An API server, with the credentials for it.
pub struct ApiServer {
    pub(super) client: Client,
    /// Without a slash at the end.
    pub url: String,
    /// The credentials, and the user to act as. A name may repeat.
    pub(super) headers: Vec<(HeaderName, String)>,
    /// That of the own pod, or of the current context.
    pub namespace: Option<String>,
    /// Names a setting of the kubeconfig file that is not used.
    pub warning: Option<&'static str>,
}

impl ApiServer {
    /// Sends a `GET` request.
    pub(super) async fn get(&self, target: &str) -> Result<Reply, DiscoveryError> {
        let mut request = Request::get(format!("{}{target}", self.url));
        for (name, value) in &self.headers {
            request = request.header(name.clone(), value);
        }
        self.client.send(&request).await.map_err(|error| self.with_warning(error))
    }

    fn with_warning(&self, error: DiscoveryError) -> DiscoveryError {
        match self.warning {
            Some(warning) => format!("{error}; {warning}").into(),
            None => error,
        }
    }

    /// Sends a request once; `PATCH` merges. The caller checks the status, and limits the time and the size of the response.
    pub async fn stream(
        &self,
        method: &Method,
        target: &str,
        json: Bytes,
    ) -> Result<Response<Incoming>, DiscoveryError> {
        let url = HttpUrl::parse(&format!("{}{target}", self.url))?;
        let format = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(format))]);
        for (name, value) in &self.headers {
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| format!("the value for {name} has invalid characters"))?;
            headers.append(name, value);
        }

        let response = self.client.outbound.request(method, &url, &headers, json, self.client.trust()).await;
        response.map_err(|error| self.with_warning(error.into()))
    }
}

impl Access {
    /// The first of: the given file, `KUBECONFIG`, the own pod, `~/.kube/config`. `variable` reads an environment variable.
    pub fn find(kubeconfig: Option<String>, variable: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        if let Some(path) = kubeconfig.or_else(|| variable("KUBECONFIG")) {
            Some(Self::Kubeconfig(path.into()))
        } else if let Some(host) = variable("KUBERNETES_SERVICE_HOST") {
            let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".into());
            Some(Self::InCluster(format!("https://{}:{port}", bracketed(&host))))
        } else {
            Some(Self::Kubeconfig(PathBuf::from(variable(HOME_VARIABLE)?).join(".kube/config")))
        }
    }

    /// Reads the files.
    pub async fn open(&self, client: &Client) -> Result<ApiServer, DiscoveryError> {
        match self {
            Self::Kubeconfig(list) => open_kubeconfig(list, client).await,
            Self::InCluster(url) => {
                let account = &client.endpoints.service_account;
                let token = bearer(&read(&account.join("token")).await?);
                let outbound = Outbound::trusting(roots(&read(&account.join("ca.crt")).await?)?);
                let client = client.with_tls(Some(outbound), false);
                let namespace = tokio::fs::read_to_string(account.join("namespace")).await.ok();
                Ok(ApiServer {
                    client,
                    url: url.clone(),
                    headers: vec![(AUTHORIZATION, token)],
                    namespace,
                    warning: None,
                })
            }
        }
    }
}

/// `list` is one file, or several that are separated by colons.
async fn open_kubeconfig(list: &Path, client: &Client) -> Result<ApiServer, DiscoveryError> {
    let with_path = |path: &Path, DiscoveryError(problem)| DiscoveryError(format!("{}: {problem}", path.display()));
    let present: Vec<PathBuf> = std::env::split_paths(list).filter(|path| path.exists()).collect();
    // Missing files of a list are skipped. If all are missing, reading `list` itself gives the error.
    let files = if present.is_empty() || list.exists() { vec![list.to_owned()] } else { present };

    let mut merged = Kubeconfig::default();
    for path in &files {
        let text = String::from_utf8(read(path).await?);
        let text = text.map_err(|_| format!("{} is not UTF-8", path.display()))?;
        merged.add(&text, path.parent().unwrap_or(Path::new("."))).map_err(|error| with_path(path, error))?;
    }
    merged.api_server(client).await.map_err(|error| with_path(list, error))
}

/// The `Authorization` header for the token in a file.
pub fn bearer(file: &[u8]) -> String {
    format!("Bearer {}", String::from_utf8_lossy(file).trim())
}
