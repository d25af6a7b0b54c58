//! A mock server with the responses of the Kubernetes API (`PodList`, `Status`).

use std::{fs, path::Path, sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use rcgen::{BasicConstraints, CertificateParams, CertifiedKey, IsCa, Issuer, KeyPair};
use rustls::{ServerConfig, server::WebPkiClientVerifier};
use serde_json::{Value, json};

use super::{Access, ApiServer};
use crate::{
    DiscoveryError,
    client::Client,
    endpoints::Endpoints,
    mock::{Mock, ok, source},
    pem::{key, roots},
};

/// A file as `kubectl config` writes it.
const KUBECONFIG: &str = r#"apiVersion: v1
clusters:
- cluster:
    server: SERVER/
  name: local
contexts:
- context:
    cluster: local
    user: lictor
  name: test
current-context: test
kind: Config
preferences: {}
users:
- name: lictor
  user:
    token: "5ecre7-token"
"#;

/// Writes a kubeconfig file for the server.
fn kubeconfig(folder: &Path, server: &str) -> String {
    let path = folder.join("config");
    fs::write(&path, KUBECONFIG.replace("SERVER", server)).unwrap();
    path.display().to_string()
}

fn pod(ip: &str, change: impl FnOnce(&mut Value)) -> Value {
    let mut pod = json!({
        "metadata": {"name": "server", "namespace": "default", "annotations": {"other": "1"}},
        "spec": {"containers": [
            {"name": "a", "ports": [{"containerPort": 8500, "protocol": "TCP"}]},
            {"name": "b", "ports": [{"name": "serf", "containerPort": 8301, "hostPort": 9301}]},
            {"name": "c"},
        ]},
        "status": {
            "phase": "Running", "podIP": ip, "hostIP": "10.9.9.9",
            "conditions": [{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": "True"}],
        },
    });
    change(&mut pod);
    pod
}

fn list(items: &[Value], next: &str) -> Value {
    json!({"kind": "PodList", "metadata": {"resourceVersion": "7", "continue": next}, "items": items})
}

#[tokio::test]
async fn running_pods_of_all_pages() {
    let port = |port: &'static str| {
        move |pod: &mut Value| pod["metadata"]["annotations"]["consul.hashicorp.com/auto-join-port"] = port.into()
    };
    let first = [
        pod("10.0.0.1", |_| {}),
        pod("10.0.0.2", |pod| pod["status"]["phase"] = "Pending".into()),
        pod("10.0.0.3", |pod| pod["status"]["conditions"][1]["status"] = "False".into()),
        pod("10.0.0.4", |pod| pod["status"] = json!({"phase": "Running"})),
        pod("10.0.0.5", port("serf")),
    ];
    let second = [pod("fd00::6", port("8399")), pod("10.0.0.7", port("missing"))];
    let mock = Mock::in_order(vec![ok(list(&first, "a+b")), ok(list(&second, ""))]).await;
    let folder = tempfile::tempdir().unwrap();
    let entry = format!("provider=k8s kubeconfig={} ", kubeconfig(folder.path(), &mock.url()));
    let found = mock.addresses(&(entry.clone() + "namespace=x label_selector=\"app=lictor,role=server\""), &[]).await;
    assert_eq!(found.unwrap(), ["10.0.0.1", "10.0.0.5:8301", "[fd00::6]:8399"]);
    let selected = "GET /api/v1/namespaces/x/pods?limit=250&labelSelector=app%3Dlictor%2Crole%3Dserver";
    assert_eq!(mock.lines(), [selected.to_owned(), format!("{selected}&continue=a%2Bb")]);
    assert!(mock.received().iter().all(|request| request.header("authorization") == "Bearer 5ecre7-token"));

    let mock = Mock::in_order(vec![ok(list(&first, ""))]).await;
    kubeconfig(folder.path(), &mock.url());
    let found = mock.addresses(&(entry + "host_network=true field_selector=a=b"), &[]).await;
    assert_eq!(found.unwrap(), ["10.9.9.9", "10.9.9.9:9301"]);
    assert_eq!(mock.lines(), ["GET /api/v1/namespaces/default/pods?limit=250&fieldSelector=a%3Db"]);
}

#[tokio::test]
async fn the_files_of_a_list_are_merged() {
    let mock = Mock::in_order(vec![ok(list(&[pod("10.0.0.1", |_| {})], ""))]).await;
    let folder = tempfile::tempdir().unwrap();
    let second = kubeconfig(folder.path(), &mock.url());
    let user = fs::read_to_string(&second).unwrap().replace("5ecre7-token", "first");
    let user = format!("users:{}", user.split_once("users:").unwrap().1);
    let first = folder.path().join("first");
    fs::write(&first, user).unwrap();
    let list = format!("{}:/missing:{second}", first.display());
    assert_eq!(mock.addresses("provider=k8s", &[("KUBECONFIG", &list)]).await.unwrap(), ["10.0.0.1"]);
    assert_eq!(mock.received()[0].header("authorization"), "Bearer first");
}

/// Opens a list of files with these contents. Sends nothing.
async fn open(contents: &[&[u8]]) -> Result<ApiServer, DiscoveryError> {
    let folder = tempfile::tempdir().unwrap();
    let mut paths = vec![folder.path().join("missing"), "".into()];
    for content in contents {
        let path = folder.path().join(paths.len().to_string());
        fs::write(&path, content).unwrap();
        paths.push(path);
    }
    Access::Kubeconfig(std::env::join_paths(paths).unwrap().into()).open(&Client::default()).await
}

#[tokio::test]
async fn files_without_settings_change_nothing() {
    for other in [
        "",
        "\n",
        "# none\n",
        "---\n",
        "{}",
        "apiVersion: v1\nclusters: null\ncontexts: null\ncurrent-context: \"\"\nkind: Config\nusers: null\n",
        "current-context:\nusers:\n- name: a\n  user: null\n- name: b\n  user: {}\n- name: c\n",
        "clusters:\n- cluster:\n    server: \"\"\n  name: a\ncontexts:\n- context: {}\n  name: a\n",
    ] {
        let server = open(&[other.as_bytes(), KUBECONFIG.as_bytes(), other.as_bytes()]).await;
        assert_eq!(server.map(|server| server.url), Ok("SERVER".into()), "{other:?}");
        let error = open(&[other.as_bytes()]).await.err().unwrap().to_string();
        assert!(error.ends_with("no context is selected"), "{other:?}: {error}");
    }
}

#[tokio::test]
async fn forms_of_a_file() {
    let with_cluster = |field: &str| KUBECONFIG.replace("    server:", &format!("    {field}\n    server:"));
    let ca = BASE64_STANDARD.encode(Certificates::new().ca);
    let (start, end) = ca.split_at(64);
    let marked = format!("\u{feff}{}", KUBECONFIG.trim_start_matches("apiVersion: v1\n"));
    let in_json = json!({
        "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "b", "user": "c"}}],
        "clusters": [{"name": "b", "cluster": {"server": "SERVER", "extensions": null}}],
        "users": [{"name": "c", "user": {"token": "5ecre7-token"}}],
    });
    let forms: [(&str, Vec<u8>); 14] = [
        ("CRLF", KUBECONFIG.replace('\n', "\r\n").into()),
        ("UTF-16LE", marked.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16BE", marked.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("BOM", marked.into()),
        ("JSON", format!("{in_json:#}").into()),
        ("JSON with tabs", format!("{in_json:#}").replace("  ", "\t").into()),
        ("literal Base64", with_cluster(&format!("certificate-authority-data: |\n      {start}\n      {end}")).into()),
        ("folded Base64", with_cluster(&format!("certificate-authority-data: {start}\n      {end}")).into()),
        ("empty CA", with_cluster("certificate-authority: \"\"\n    tls-server-name: null").into()),
        ("empty user", format!("{KUBECONFIG}    tokenFile: \"\"\n    exec: null\n    as-user-extra: null\n").into()),
        (
            "aliases",
            KUBECONFIG.replace("name: local", "name: &a local").replace("cluster: local", "cluster: *a").into(),
        ),
        ("names like other types", KUBECONFIG.replace("local", "0123").replace("lictor", "no").into()),
        ("repeated key", format!("current-context: other\n{KUBECONFIG}").into()),
        ("documents", format!("---\n{KUBECONFIG}---\ncurrent-context: other\n").into()),
    ];
    for (form, content) in forms {
        let server = open(&[&content]).await.unwrap_or_else(|error| panic!("{form}: {error}"));
        assert_eq!(server.url, "SERVER", "{form}");
        assert_eq!(server.headers, [(http::header::AUTHORIZATION, "Bearer 5ecre7-token".into())], "{form}");
    }
}

#[tokio::test]
async fn an_invalid_file_is_refused_in_one_line_without_its_token() {
    let doubled: String = (0..40).map(|level| format!("a{0}: &a{0} [*a{level}, *a{level}]\n", level + 1)).collect();
    let repeated = format!("    as: &a {}\n    as-groups: [{}]\n", "a".repeat(1 << 18), "*a,".repeat(1000));
    for (flaw, content) in [
        ("open quote", KUBECONFIG.replace("token\"", "token")),
        ("a string for a user", KUBECONFIG.replace("    token: ", "    ")),
        ("a string for a list", KUBECONFIG.replace("token:", "as-groups:")),
        ("only a token", "5ecre7".into()),
        ("nesting", format!("{KUBECONFIG}a:\n{}", "- ".repeat(100_000))),
        ("nested aliases", format!("{KUBECONFIG}a0: &a0 a\n{doubled}")),
        ("aliases of a long string", format!("{KUBECONFIG}{repeated}")),
    ] {
        let error = open(&[content.as_bytes()]).await.err().unwrap_or_else(|| panic!("{flaw}")).to_string();
        assert!(error.contains("not a kubeconfig file"), "{flaw}: {error}");
        assert!(!error.contains("5ecre7") && !error.contains('\n'), "{flaw}: {error}");
    }
}

#[tokio::test]
async fn a_user_acts_as_another_one() {
    let mock = Mock::start(|_| ok(list(&[], ""))).await;
    let fields = "    as: sync\n    as-uid: 7\n    as-groups: [a, b]\n    as-user-extra: {example.com/team: [red]}\n";
    let text = KUBECONFIG.replace("SERVER", &mock.url()) + fields;
    let server = open(&[text.as_bytes()]).await.unwrap();
    server.get("/").await.unwrap();
    server.stream(&http::Method::GET, "/", bytes::Bytes::new()).await.unwrap();

    let groups = server.headers.iter().filter(|(name, _)| name == "impersonate-group");
    assert!(groups.map(|(_, group)| group).eq(["a", "b"]));
    for request in mock.received() {
        assert_eq!(request.header("impersonate-user"), "sync");
        assert_eq!(request.header("impersonate-uid"), "7");
        assert_eq!(request.header("impersonate-extra-example.com%2fteam"), "red");
    }
}

#[tokio::test]
async fn an_ignored_proxy_is_named() {
    let mock = Mock::in_order(vec![ok(list(&[], "")), (403, Vec::new(), String::new())]).await;
    let text = KUBECONFIG.replace("SERVER/", &format!("{0}\n    proxy-url: {0}", mock.url()));
    let server = open(&[text.as_bytes()]).await.unwrap();
    server.get("/").await.unwrap();
    let error = server.get("/").await.err().unwrap().to_string();
    assert!(error.ends_with(server.warning.unwrap()), "{error}");
}

#[tokio::test]
async fn expired_tokens_are_read_again() {
    let folder = tempfile::tempdir().unwrap();
    let refused = json!({"kind": "Status", "status": "Failure", "message": "Unauthorized", "code": 401}).to_string();
    let mock = Mock::start(move |request| match request.header("authorization") {
        "Bearer new-5ecre7" => ok(list(&[pod("10.0.0.1", |_| {})], "")),
        _ => (401, Vec::new(), refused.clone()),
    });
    let mock = mock.await;
    let path = kubeconfig(folder.path(), &mock.url());
    let text = fs::read_to_string(&path).unwrap().replace("token: \"5ecre7-token\"", "tokenFile: token");
    fs::write(&path, text).unwrap();
    fs::write(folder.path().join("token"), "old-5ecre7\n").unwrap();
    let source = source("provider=k8s", &[("KUBECONFIG", &path), ("KUBERNETES_SERVICE_HOST", "127.0.0.1")]);
    let error = source.addresses(&mock.client()).await.unwrap_err().to_string();
    assert!(error.ends_with("pods?limit=***\": 401: Unauthorized") && !error.contains("5ecre7"), "{error}");
    fs::write(folder.path().join("token"), "new-5ecre7\n").unwrap();
    assert_eq!(source.addresses(&mock.client()).await.unwrap(), ["10.0.0.1"]);
}

/// A CA with a certificate for 127.0.0.1 and one for a client.
struct Certificates {
    ca: String,
    server: CertifiedKey<KeyPair>,
    client: CertifiedKey<KeyPair>,
}

impl Certificates {
    fn new() -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let ca = parameters.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(parameters, key);
        let issue = |name: &str| {
            let signing_key = KeyPair::generate().unwrap();
            let parameters = CertificateParams::new([name.to_owned()]).unwrap();
            CertifiedKey { cert: parameters.signed_by(&signing_key, &issuer).unwrap(), signing_key }
        };
        Self { ca, server: issue("127.0.0.1"), client: issue("lictor") }
    }

    /// The settings of a server that requires the client's certificate.
    fn server(&self, requires_certificate: bool) -> ServerConfig {
        let provider = lictor_net::tls::provider();
        let roots = Arc::new(roots(self.ca.as_bytes()).unwrap());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).build().unwrap();
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let builder = match requires_certificate {
            true => builder.with_client_cert_verifier(verifier),
            false => builder.with_no_client_auth(),
        };
        let private = key(self.server.signing_key.serialize_pem().as_bytes()).unwrap();
        builder.with_single_cert(vec![self.server.cert.der().clone()], private).unwrap()
    }
}

#[tokio::test]
async fn client_certificates() {
    let certificates = Certificates::new();
    let mock = Mock::start_tls(certificates.server(true), |_| ok(list(&[pod("10.0.0.1", |_| {})], ""))).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("config");
    let write = |user: Value| {
        let cluster =
            json!({"server": mock.url(), "certificate-authority-data": BASE64_STANDARD.encode(&certificates.ca)});
        let access = json!({
            "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "b", "user": "c"}}],
            "clusters": [{"name": "b", "cluster": cluster}], "users": [{"name": "c", "user": user}],
        });
        fs::write(&path, access.to_string()).unwrap();
    };
    fs::write(folder.path().join("key.pem"), certificates.client.signing_key.serialize_pem()).unwrap();
    let chain = BASE64_STANDARD.encode(certificates.client.cert.pem());
    write(json!({"client-certificate-data": chain, "client-key": "key.pem"}));
    let source = source(&format!("provider=k8s kubeconfig={}", path.display()), &[]);
    assert_eq!(source.addresses(&mock.client()).await.unwrap(), ["10.0.0.1"]);

    write(json!({}));
    source.addresses(&mock.client()).await.unwrap_err();
    write(json!({"exec": {"command": "aws"}}));
    let error = source.addresses(&mock.client()).await.unwrap_err().to_string();
    assert!(error.ends_with("user c: exec and auth-provider are not supported (use a token or a client certificate)"));
}

#[tokio::test]
async fn service_account_of_a_pod() {
    let certificates = Certificates::new();
    let mock = Mock::start_tls(certificates.server(false), |request| match request.header("authorization") {
        "Bearer 5ecre7" => ok(list(&[pod("10.0.0.1", |_| {})], "")),
        _ => (401, Vec::new(), String::new()),
    });
    let mock = mock.await;
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("token"), "5ecre7").unwrap();
    fs::write(folder.path().join("ca.crt"), &certificates.ca).unwrap();
    let endpoints = Endpoints { service_account: folder.path().into(), ..Endpoints::at("") };
    let port = mock.address.port().to_string();
    let variables = [("KUBERNETES_SERVICE_HOST", "127.0.0.1"), ("KUBERNETES_SERVICE_PORT", &port)];
    let found = source("provider=k8s", &variables).addresses(&Client::new(endpoints, Duration::ZERO)).await;
    assert_eq!(found.unwrap(), ["10.0.0.1"]);
}
