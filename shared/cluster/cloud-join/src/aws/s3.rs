//! A folder in a bucket of S3, or of a compatible service: lists, writes and deletes its files.
//!
//! Requests name the bucket in their path, which all such services accept. Each signs the digest of its body, so the service stores
//! exactly these bytes or refuses them.

use std::{fmt, path::Path, time::Duration};

use bytes::Bytes;
use http::{Method, Uri, header::ETAG};
use lictor_base::{query, time::Time};
use roxmltree::{Document, Node};
use tokio::{fs::File, io::AsyncReadExt};

use super::{
    Region,
    credentials::{CredentialSources, Credentials},
    signature::{Signable, digest},
};
use crate::{
    DiscoveryError,
    arguments::Arguments,
    client::{Client, Reply, Request, reason},
};

/// A larger file is sent in parts of this size, in bytes. S3 takes 10,000 parts.
const PART_BYTES: u64 = 8 << 20;
/// Time limit of a request, which may carry a part.
const REQUEST_LIMIT: Duration = Duration::from_secs(120);
/// Limit on the pages of a list. Each has up to 1,000 files.
const PAGES_MAX: usize = 200;
/// The region that compatible services expect unless they have their own.
const USUAL_REGION: &str = "us-east-1";

/// Where a folder is, and the key for it. `Debug` hides the secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct BucketSettings {
    /// `s3://BUCKET/FOLDER`; the folder is optional.
    pub url: String,
    /// The URL of a compatible service; `None`: AWS.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
}

impl fmt::Debug for BucketSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, endpoint, region, access_key_id, secret_access_key } = self;
        (url, endpoint, region, access_key_id, secret_access_key.as_ref().map(String::len)).fmt(formatter)
    }
}

/// A folder in a bucket.
pub struct Bucket {
    name: String,
    /// Empty, or with a slash at the end.
    folder: String,
    endpoint: Option<String>,
    region: Region,
    credentials: CredentialSources,
    client: Client,
}

impl Bucket {
    /// Validates the settings without any I/O. `variable` reads an environment variable.
    ///
    /// # Errors
    /// The invalid setting, and the remedy.
    pub fn open(settings: &BucketSettings, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        let place = settings.url.strip_prefix("s3://").unwrap_or_default();
        let (name, folder) = place.split_once('/').unwrap_or((place, ""));
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
            return Err(format!("{:?} names no bucket (write s3://BUCKET/FOLDER)", settings.url));
        }
        let endpoint = settings.endpoint.as_deref().map(|url| url.trim_end_matches('/').to_owned());
        if let Some(url) = endpoint.as_deref().filter(|url| host(url).is_none()) {
            let url = lictor_net::outbound::without_passwords(url);
            return Err(format!("the endpoint {url:?} is invalid (write https://HOST or http://HOST:PORT)"));
        }
        let usual = (endpoint.is_some() && variable("AWS_REGION").is_none()).then_some(USUAL_REGION);
        let given = [
            ("region", settings.region.as_deref().or(usual)),
            ("access_key_id", settings.access_key_id.as_deref()),
            ("secret_access_key", settings.secret_access_key.as_deref()),
        ];
        let mut arguments = Arguments::of(&given, variable);
        Ok(Self {
            name: name.into(),
            folder: folder.split('/').filter(|part| !part.is_empty()).map(|part| format!("{part}/")).collect(),
            endpoint,
            region: Region::open(&arguments)?,
            credentials: CredentialSources::open(&mut arguments)?,
            client: Client::default(),
        })
    }

    /// The names of the files that begin with `start`. The errors of all requests are one line without credentials.
    pub async fn list(&self, start: &str) -> Result<Vec<String>, DiscoveryError> {
        let (api, prefix) = (self.api().await?, encode(&format!("{}{start}", self.folder)));
        let (mut names, mut continuation) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let target = format!("/{}?{continuation}list-type=2&prefix={prefix}", self.name);
            let reply = api.send(Method::GET, &target, Bytes::new()).await?;
            let keys = texts(&reply, "ListBucketResult", "Key")?;
            names.extend(keys.iter().filter_map(|key| key.strip_prefix(&self.folder)).map(str::to_owned));
            match texts(&reply, "ListBucketResult", "NextContinuationToken")?.first() {
                Some(token) => continuation = format!("continuation-token={}&", encode(token)),
                None => return Ok(names),
            }
        }
        Err(format!("the list of the bucket {} has more than {PAGES_MAX} pages (use another folder)", self.name).into())
    }

    /// Stores a local file under a name. It appears completely or not at all.
    pub async fn put(&self, name: &str, source: &Path) -> Result<(), DiscoveryError> {
        let (api, path) = (self.api().await?, self.path(name));
        let mut file = File::open(source).await.map_err(|error| format!("{}: {error}", source.display()))?;
        let first = next_part(&mut file).await?;
        if (first.len() as u64) < PART_BYTES {
            return api.send(Method::PUT, &path, first).await.map(drop);
        }
        let begun = api.send(Method::POST, &format!("{path}?uploads="), Bytes::new()).await?;
        let id = texts(&begun, "InitiateMultipartUploadResult", "UploadId")?.pop();
        let upload = format!("uploadId={}", encode(&id.ok_or_else(|| begun.invalid(&"no UploadId"))?));
        let sent = api.send_parts(&path, &upload, first, &mut file).await;
        if sent.is_err() {
            // Frees the parts. The first error is the one to report.
            drop(api.send(Method::DELETE, &format!("{path}?{upload}"), Bytes::new()).await);
        }
        sent
    }

    /// Deletes a file if it exists.
    pub async fn delete(&self, name: &str) -> Result<(), DiscoveryError> {
        self.api().await?.send(Method::DELETE, &self.path(name), Bytes::new()).await.map(drop)
    }

    fn path(&self, name: &str) -> String {
        let key = format!("{}/{}{name}", self.name, self.folder);
        key.split('/').flat_map(|part| ["/".into(), encode(part)]).collect()
    }

    /// Finds the credentials again, because temporary ones expire.
    async fn api(&self) -> Result<Api<'_>, DiscoveryError> {
        let region = self.region.find(&self.client).await?;
        let credentials = self.credentials.find(&self.client, &region).await?;
        let url = self.endpoint.clone().unwrap_or_else(|| self.client.endpoints.aws("s3", &region));
        let host = host(&url).ok_or_else(|| format!("the region {region:?} is invalid"))?;
        Ok(Api { client: &self.client, credentials, region, url, host })
    }
}

struct Api<'a> {
    client: &'a Client,
    credentials: Credentials,
    region: String,
    url: String,
    host: String,
}

impl Api<'_> {
    async fn send(&self, method: Method, target: &str, body: Bytes) -> Result<Reply, DiscoveryError> {
        let (body_digest, region) = (&digest(&body), &self.region);
        let headers = &[("host", self.host.as_str()), ("x-amz-content-sha256", body_digest.as_str())];
        let signable =
            Signable { method: &method, target, region, service: "s3", time: Time::now(), headers, body_digest };
        let request = Request::new(method.clone(), format!("{}{target}", self.url), body, REQUEST_LIMIT);
        self.client.send(&signable.sign(request, &self.credentials)).await
    }

    async fn send_parts(
        &self,
        path: &str,
        upload: &str,
        mut part: Bytes,
        file: &mut File,
    ) -> Result<(), DiscoveryError> {
        let mut parts = Vec::new();
        while !part.is_empty() {
            let number = parts.len() + 1;
            let reply = self.send(Method::PUT, &format!("{path}?partNumber={number}&{upload}"), part).await?;
            let tag =
                reply.headers.get(ETAG).and_then(|tag| tag.to_str().ok()).ok_or_else(|| reply.invalid(&"no ETag"))?;
            parts.push(format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>"));
            part = next_part(file).await?;
        }
        let list = format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", parts.concat());
        // S3 sends the status 200 before it knows whether this succeeds.
        let reply = self.send(Method::POST, &format!("{path}?{upload}"), list.into()).await?;
        texts(&reply, "CompleteMultipartUploadResult", "Key").map(drop)
    }
}

async fn next_part(file: &mut File) -> Result<Bytes, String> {
    let mut part = Vec::new();
    file.take(PART_BYTES).read_to_end(&mut part).await.map_err(|error| format!("cannot read the file: {error}"))?;
    Ok(part.into())
}

/// The texts of the elements with this name, in a response whose outer element must be `root`.
fn texts(reply: &Reply, root: &str, name: &str) -> Result<Vec<String>, DiscoveryError> {
    let text = reply.text()?;
    let document = Document::parse(text.trim_start()).map_err(|error| reply.invalid(&error))?;
    if document.root_element().tag_name().name() != root {
        return Err(reply.invalid(&format_args!("no {root}. {}", reason(&text))));
    }
    let named = document.descendants().filter(|node: &Node<'_, '_>| node.tag_name().name() == name);
    Ok(named.filter_map(|node| node.text()).map(str::to_owned).collect())
}

/// The host and port of a URL that has nothing else.
fn host(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let is_plain = matches!(uri.scheme_str(), Some("http" | "https")) && uri.path() == "/" && uri.query().is_none();
    uri.authority().map(ToString::to_string).filter(|host| is_plain && !host.contains('@'))
}

/// Signatures require that colons are encoded, too.
fn encode(text: &str) -> String {
    query::encode(text).replace(':', "%3A")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock::{Mock, ok};

    fn bucket(mock: &Mock) -> Bucket {
        let (key, endpoint) = (Some("key".to_owned()), Some(format!("http://{}/", mock.address)));
        let (url, access_key_id) = ("s3://safe//a b:c".into(), key.clone());
        Bucket::open(&BucketSettings { url, endpoint, region: None, access_key_id, secret_access_key: key }, &|_| None)
            .unwrap()
    }

    #[tokio::test]
    async fn a_list_has_all_pages() {
        let mock = Mock::start(|request| {
            let next = "<NextContinuationToken>n/=</NextContinuationToken>";
            let (key, next) = if request.line.contains("?continuation-token=n%2F%3D&") { (2, "") } else { (1, next) };
            ok(format!("<ListBucketResult><Contents><Key>a b:c/x{key}</Key></Contents>{next}</ListBucketResult>"))
        });
        let mock = mock.await;
        assert_eq!(bucket(&mock).list("x").await.unwrap(), ["x1", "x2"]);
        assert_eq!(mock.received()[0].line, "GET /safe?list-type=2&prefix=a%20b%3Ac%2Fx");
    }

    #[tokio::test]
    async fn an_upload_that_fails_with_the_status_200_is_an_error_and_leaves_no_parts() {
        let mock = Mock::start(|request| match request.line.split_once(" /safe/a%20b%3Ac/x?").unwrap() {
            ("POST", "uploads=") => {
                ok("<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>")
            }
            ("POST", _) => ok("\n <Error><Code>InternalError</Code><Message>Try again</Message></Error>"),
            _ => (200, vec![("etag", "\"tag\"".into())], String::new()),
        });
        let (mock, file) = (mock.await, tempfile::NamedTempFile::new().unwrap());
        file.as_file().set_len(PART_BYTES + 1).unwrap();
        let error = bucket(&mock).put("x", file.path()).await.unwrap_err();
        assert!(error.to_string().ends_with("InternalError: Try again"), "{error}");
        let sent: Vec<_> =
            mock.received().iter().map(|request| request.line.replace(" /safe/a%20b%3Ac/x?", " ")).collect();
        let parts = ["PUT partNumber=1&uploadId=7", "PUT partNumber=2&uploadId=7"];
        assert_eq!(sent, ["POST uploads=", parts[0], parts[1], "POST uploadId=7", "DELETE uploadId=7"]);
    }
}
