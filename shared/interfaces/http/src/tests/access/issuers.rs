//! Logins whose issuer is asked: published keys, OpenID Connect Discovery, and a Kubernetes API server. The issuers are
//! mocks on loopback that answer as the documentation of the real ones says.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use http::{Request, Response, header, request::Parts};
use hyper::service::service_fn;
use lictor_acl::issuer::Issuer;
use lictor_base::time::Time;
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use serde_json::json;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::{
    login::{put, send, server, status_and_text},
    *,
};

/// What a mock answers: a status and a body, or nothing if it is down.
type Respond = Arc<dyn Fn(&Parts, &[u8]) -> Option<(u16, Value)> + Send + Sync>;

/// A certificate for 127.0.0.1 that signs itself.
struct Certificate {
    pem: String,
    acceptor: TlsAcceptor,
}

impl Certificate {
    fn new() -> Self {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::new(vec!["127.0.0.1".into()]).unwrap().self_signed(&key).unwrap();
        let key_der = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap();
        let provider = lictor_net::tls::provider();
        let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = builder.unwrap().with_no_client_auth().with_single_cert(vec![certificate.der().clone()], key_der);
        Self { pem: certificate.pem(), acceptor: TlsAcceptor::from(Arc::new(config.unwrap())) }
    }
}

/// Starts a mock and returns its address. It ends with the test's runtime.
async fn start(acceptor: Option<TlsAcceptor>, respond: Respond) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let respond = respond.clone();
            let service = service_fn(move |request: Request<Incoming>| answer(respond.clone(), request));
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let connection = hyper::server::conn::http1::Builder::new();
                // A client that rejects the certificate, or a mock that is down, is part of the tests.
                match acceptor {
                    None => drop(connection.serve_connection(TokioIo::new(stream), service).await),
                    Some(acceptor) => {
                        let Ok(stream) = acceptor.accept(stream).await else { return };
                        drop(connection.serve_connection(TokioIo::new(stream), service).await);
                    }
                }
            });
        }
    });
    address
}

async fn answer(respond: Respond, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, String> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
    let (status, value) = respond(&head, &body).ok_or("down")?;
    Ok(Response::builder().status(status).body(Full::from(value.to_string())).unwrap())
}

async fn log_in(server: &TestServer, method: &str, bearer: &str) -> Reply {
    let body = json!({"AuthMethod": method, "BearerToken": bearer}).to_string();
    server.send(Method::POST, "/v1/acl/login", &body).await
}

fn claims(others: &Value) -> Value {
    let now = Time::now().0 / 1000;
    let mut claims = json!({"aud": "consul.io", "iat": now, "nbf": now, "exp": now + 3600});
    claims.as_object_mut().unwrap().extend(others.as_object().unwrap().clone());
    claims
}

/// Sends the requests of `nomad setup consul` as its client library encodes them, and returns the role of tasks. Sources:
/// Nomad's `command/setup_consul.go` with its embedded files.
async fn set_up_nomad(server: &TestServer, url: &str) -> Value {
    // The command asks whether this is Consul Enterprise, and which objects exist.
    assert_eq!(send(server, Method::GET, "/v1/operator/license", &Value::Null).await.status, StatusCode::NOT_FOUND);
    for list in ["auth-methods", "binding-rules", "policies", "roles"] {
        let reply = send(server, Method::GET, &format!("/v1/acl/{list}"), &Value::Null).await;
        assert_eq!(reply.status, StatusCode::OK, "{list}");
    }
    let config = json!({
        "JWKSURL": url,
        "JWTSupportedAlgs": ["RS256"],
        "BoundAudiences": ["consul.io"],
        "ClaimMappings": {
            "consul_namespace": "consul_namespace", "nomad_namespace": "nomad_namespace",
            "nomad_job_id": "nomad_job_id", "nomad_task": "nomad_task", "nomad_service": "nomad_service",
        },
    });
    let description = "Login method for Nomad workloads using workload identities";
    let method = json!({
        "Name": "nomad-workloads", "Type": "jwt", "DisplayName": "nomad-workloads", "Description": description,
        "TokenLocality": "local", "Config": config, "CreateIndex": 0, "ModifyIndex": 0,
    });
    assert_eq!(put(server, "/v1/acl/auth-method", &method).await["Config"], config);
    for (about, kind, name, selector) in [
        ("services", "service", "${value.nomad_service}", "\"nomad_service\" in value"),
        ("tasks", "role", "nomad-${value.nomad_namespace}-tasks", "\"nomad_service\" not in value"),
    ] {
        let rule = json!({
            "ID": "", "Description": format!("Binding rule for Nomad {about} authenticated using a workload identity"),
            "AuthMethod": "nomad-workloads", "Selector": selector, "BindType": kind, "BindName": name,
            "CreateIndex": 0, "ModifyIndex": 0,
        });
        put(server, "/v1/acl/binding-rule", &rule).await;
    }
    let rules = "node_prefix \"\" {\n  policy = \"read\"\n}\n\nservice_prefix \"\" {\n  policy = \"read\"\n}\n\n\
        key_prefix \"\" {\n  policy = \"read\"\n}\n";
    let policy = json!({
        "ID": "", "Name": "policy-nomad-tasks", "Description": "", "Rules": rules, "Datacenters": null, "Hash": null,
        "CreateIndex": 0, "ModifyIndex": 0,
    });
    put(server, "/v1/acl/policy", &policy).await;
    let role = json!({
        "ID": "", "Name": "nomad-default-tasks", "Description": "Role for Nomad tasks using workload identities",
        "Policies": [{"ID": "", "Name": "policy-nomad-tasks"}], "Hash": null, "CreateIndex": 0, "ModifyIndex": 0,
    });
    put(server, "/v1/acl/role", &role).await
}

/// The logins of a Nomad client for a service and for a task. Sources: Nomad's `client/allocrunner/consul_hook.go`,
/// `command/agent/keyring_endpoint.go` and `nomad/structs/workload_id.go`.
#[tokio::test]
async fn nomad_sets_up_logins_and_uses_them() {
    let server = server().await;
    let nomad = Arc::new(Issuer::of("RS256"));
    let published = nomad.clone();
    let mut jwk = published.jwk("k1");
    jwk.as_object_mut().unwrap().extend([("use".into(), json!("sig")), ("alg".into(), json!("RS256"))]);
    let address = start(
        None,
        Arc::new(move |head, _| match head.uri.path() {
            "/.well-known/jwks.json" => Some((200, json!({"keys": [jwk.clone()]}))),
            _ => Some((404, Value::Null)),
        }),
    )
    .await;
    let role = set_up_nomad(&server, &format!("http://{address}/.well-known/jwks.json")).await;
    let token = |workload: Value| {
        let mut claims = claims(&json!({
            "sub": "global:default:shop:web", "nomad_namespace": "default", "nomad_job_id": "shop",
            "nomad_allocation_id": "a1b2",
        }));
        claims.as_object_mut().unwrap().extend(workload.as_object().unwrap().clone());
        nomad.sign_with(&json!({"alg": "RS256", "kid": "k1", "typ": "JWT"}), &claims)
    };
    for (workload, requested_by, grant, expected) in [
        (json!({"nomad_service": "web"}), "nomad_service_web", "ServiceIdentities", json!([{"ServiceName": "web"}])),
        (json!({"nomad_task": "app"}), "nomad_task_app", "Roles", json!([{"ID": role["ID"], "Name": role["Name"]}])),
    ] {
        let login = json!({
            "AuthMethod": "nomad-workloads", "BearerToken": token(workload),
            "Meta": {"node_id": "n1", "requested_by": requested_by},
        });
        let reply = server.send(Method::POST, "/v1/acl/login", &login.to_string()).await;
        assert_eq!(reply.status, StatusCode::OK, "{requested_by}: {:?}", reply.body);
        let token = reply.json();
        let grants = ["ServiceIdentities", "Roles", "Policies"].map(|key| (key, token.get(key).cloned()));
        for (key, found) in grants {
            assert_eq!(found, (key == grant).then(|| expected.clone()), "{requested_by}: {key}");
        }
        // Nomad then waits until the agent knows the token.
        let secret = [("x-consul-token", token["SecretID"].as_str().unwrap())];
        let own = server.send_with(Method::GET, "/v1/acl/token/self?stale=", "", &secret).await;
        assert_eq!(own.status, StatusCode::OK);
        assert_eq!(server.send_with(Method::POST, "/v1/acl/logout", "", &secret).await.status, StatusCode::OK);
    }
}

#[tokio::test]
async fn the_last_keys_stay_valid_while_the_issuer_is_down() {
    let server = server().await;
    let issuer = Issuer::of("ES256");
    let is_up = Arc::new(AtomicBool::new(false));
    let requests = Arc::new(AtomicUsize::new(0));
    let set = json!({"keys": [issuer.jwk("a")]});
    let up = is_up.clone();
    let counted = requests.clone();
    let address = start(
        None,
        Arc::new(move |_, _| {
            counted.fetch_add(1, Relaxed);
            up.load(Relaxed).then(|| (200, set.clone()))
        }),
    )
    .await;
    let config =
        |url: String| json!({"JWKSURL": url, "ClaimMappings": {"sub": "name"}, "BoundAudiences": ["consul.io"]});
    let method = |description: &str| {
        let config = config(format!("http://{address}/keys"));
        json!({"Name": "ci", "Type": "jwt", "Description": description, "Config": config})
    };
    let (status, text) = status_and_text(&send(&server, Method::PUT, "/v1/acl/auth-method", &method("")).await);
    assert!(status == 500 && text.contains("error checking JWKSURL: ") && text.contains(&address), "{text}");
    is_up.store(true, Relaxed);
    put(&server, "/v1/acl/auth-method", &method("")).await;
    let rule = json!({"AuthMethod": "ci", "BindType": "templated-policy", "BindName": "builtin/service",
        "BindVars": {"Name": "${value.name}"}});
    assert_eq!(put(&server, "/v1/acl/binding-rule", &rule).await["BindVars"], rule["BindVars"]);

    // Without any keys, the response asks clients to try again.
    is_up.store(false, Relaxed);
    let token = issuer.sign_with(&json!({"alg": "ES256", "kid": "a"}), &claims(&json!({"sub": "web"})));
    let reply = log_in(&server, "ci", &token).await;
    assert_eq!((reply.status.as_u16(), reply.headers.contains_key(header::RETRY_AFTER)), (503, true));
    is_up.store(true, Relaxed);
    let started = std::time::Instant::now();
    let before = requests.load(Relaxed);
    let reply = loop {
        let reply = log_in(&server, "ci", &token).await;
        if reply.status != StatusCode::SERVICE_UNAVAILABLE || started.elapsed() > PATIENCE {
            break reply;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let policies = json!([{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}]);
    assert_eq!(reply.json()["TemplatedPolicies"], policies);

    // An outage affects neither logins with known keys nor changes of the auth method.
    is_up.store(false, Relaxed);
    put(&server, "/v1/acl/auth-method", &method("changed")).await;
    assert_eq!(log_in(&server, "ci", &token).await.status, StatusCode::OK);
    // Unknown keys cause at most one request every five seconds.
    let unknown = Issuer::of("ES256");
    for key in 0..50 {
        let token =
            unknown.sign_with(&json!({"alg": "ES256", "kid": format!("k{key}")}), &claims(&json!({"sub": "x"})));
        assert_ne!(log_in(&server, "ci", &token).await.status, StatusCode::OK);
    }
    let metrics = send(&server, Method::GET, "/v1/agent/metrics?format=prometheus", &Value::Null).await;
    let metrics = String::from_utf8_lossy(&metrics.body).into_owned();
    assert!(metrics.contains("lictor_issuer_requests_total{outcome=\"failed\"} "), "{metrics}");
    let allowed = 1 + started.elapsed().as_secs() / 5;
    assert!((requests.load(Relaxed) - before) as u64 <= allowed + 1, "{allowed}");
    assert_eq!(log_in(&server, "ci", &token).await.status, StatusCode::OK);
}

#[tokio::test]
async fn keys_are_discovered_over_https() {
    let server = server().await;
    let issuer = Issuer::of("ES256");
    let certificate = Certificate::new();
    let set = json!({"keys": [issuer.jwk("a")]});
    let address = start(
        Some(certificate.acceptor.clone()),
        Arc::new(move |head, _| {
            let base = format!("https://{}", head.headers[header::HOST].to_str().unwrap());
            Some(match head.uri.path() {
                "/.well-known/openid-configuration" => {
                    (200, json!({"issuer": base, "jwks_uri": format!("{base}/keys")}))
                }
                "/other/.well-known/openid-configuration" => (200, json!({"issuer": base})),
                "/keys" => (200, set.clone()),
                "/moved/.well-known/openid-configuration" => (301, Value::Null),
                _ => (404, Value::Null),
            })
        }),
    )
    .await;
    let url = format!("https://{address}");
    let method = |url: &str, authorities: &str| {
        let mut config = json!({"OIDCDiscoveryURL": url, "ClaimMappings": {"sub": "name"}});
        if !authorities.is_empty() {
            config["OIDCDiscoveryCACert"] = authorities.into();
        }
        json!({"Name": "sso", "Type": "jwt", "Config": config})
    };
    for (path, authorities, expected) in [
        ("", "", "TLS with 127.0.0.1: "),
        ("", Certificate::new().pem.as_str(), "TLS with 127.0.0.1: "),
        ("/other", &certificate.pem, "the issuer in the document is"),
        ("/absent", &certificate.pem, "status 404"),
        ("/moved", &certificate.pem, "redirects are not followed"),
    ] {
        let method = method(&format!("{url}{path}"), authorities);
        let (status, text) = status_and_text(&send(&server, Method::PUT, "/v1/acl/auth-method", &method).await);
        assert!(
            status == 500 && text.contains("error checking OIDCDiscoveryURL: ") && text.contains(expected),
            "{text}"
        );
    }
    put(&server, "/v1/acl/auth-method", &method(&url, &certificate.pem)).await;
    let rule = json!({"AuthMethod": "sso", "BindType": "node", "BindName": "${value.name}"});
    put(&server, "/v1/acl/binding-rule", &rule).await;
    for (claimed, status) in [(url.as_str(), 200), ("https://other.test", 403)] {
        let token = issuer.sign(&claims(&json!({"iss": claimed, "sub": "host-a"})));
        assert_eq!(log_in(&server, "sso", &token).await.status.as_u16(), status, "{claimed}");
    }
}

/// A Kubernetes API server, as in the API reference: `TokenReview` v1 and `ServiceAccount` v1. Knows the tokens of the
/// accounts `web` and `db` in the namespace `shop`, and that of a user.
fn api_server(tokens: [String; 3], own: String) -> Respond {
    Arc::new(move |head, body| {
        let status = |code: u16, reason: &str| json!({"kind": "Status", "code": code, "reason": reason});
        if head.headers.get(header::AUTHORIZATION).is_none_or(|sent| sent != &format!("Bearer {own}")) {
            return Some((401, status(401, "Unauthorized")));
        }
        let account = |name: &str, annotations: Value| {
            let metadata = json!({"name": name, "namespace": "shop", "uid": "u1", "annotations": annotations});
            json!({"kind": "ServiceAccount", "apiVersion": "v1", "metadata": metadata})
        };
        Some(match (head.method.as_str(), head.uri.path()) {
            ("POST", "/apis/authentication.k8s.io/v1/tokenreviews") => {
                let mut review: Value = serde_json::from_slice(body).unwrap();
                assert_eq!(
                    (&review["kind"], &review["apiVersion"]),
                    (&json!("TokenReview"), &json!("authentication.k8s.io/v1"))
                );
                let known = tokens.iter().position(|token| review["spec"]["token"] == token.as_str());
                let names = ["system:serviceaccount:shop:web", "system:serviceaccount:shop:db", "alice"];
                review["status"] = match known {
                    Some(at) => json!({"authenticated": true, "user": {"username": names[at], "uid": "u1"}}),
                    None => json!({"user": {}, "error": "[invalid bearer token]"}),
                };
                (201, review)
            }
            ("GET", "/api/v1/namespaces/shop/serviceaccounts/web") => (200, account("web", Value::Null)),
            ("GET", "/api/v1/namespaces/shop/serviceaccounts/db") => {
                (200, account("db", json!({"consul.hashicorp.com/service-name": "shop-db"})))
            }
            _ => (404, status(404, "NotFound")),
        })
    })
}

#[tokio::test]
async fn a_kubernetes_api_server_verifies_service_accounts() {
    let server = server().await;
    let cluster = Issuer::of("ES256");
    let certificate = Certificate::new();
    let token = |name: &str| cluster.sign(&claims(&json!({"sub": name})));
    let web = token("web");
    let db = token("db");
    let user = token("alice");
    let own = token("lictor");
    let respond = api_server([web.clone(), db.clone(), user.clone()], own.clone());
    let address = start(Some(certificate.acceptor.clone()), respond).await;
    let method = |own: &str| {
        let config = json!({"Host": format!("https://{address}"), "CACert": certificate.pem, "ServiceAccountJWT": own});
        json!({"Name": "minikube", "Type": "kubernetes", "Description": "pods", "Config": config})
    };
    put(&server, "/v1/acl/auth-method", &method(&own)).await;
    let rule = json!({
        "AuthMethod": "minikube", "Selector": "serviceaccount.namespace==shop and serviceaccount.name!=vault",
        "BindType": "service", "BindName": "${serviceaccount.name}",
    });
    put(&server, "/v1/acl/binding-rule", &rule).await;
    for (bearer, service) in [(&web, "web"), (&db, "shop-db")] {
        let reply = log_in(&server, "minikube", bearer).await;
        assert_eq!(reply.status, StatusCode::OK, "{:?}", reply.body);
        assert_eq!(reply.json()["ServiceIdentities"], json!([{"ServiceName": service}]));
    }
    for bearer in [&user, &token("mallory"), "x"] {
        assert_eq!(log_in(&server, "minikube", bearer).await.status, StatusCode::FORBIDDEN);
    }
    // If the API server rejects Lictor's own token, the clients' tokens are not to blame.
    put(&server, "/v1/acl/auth-method", &method(&token("expired"))).await;
    assert_eq!(log_in(&server, "minikube", &web).await.status, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn an_empty_key_set_revokes_the_keys() {
    let server = server().await;
    let issuer = Issuer::of("ES256");
    let keys = Arc::new(Mutex::new(json!([])));
    let published = keys.clone();
    let address = start(None, Arc::new(move |_, _| Some((200, json!({"keys": *published.lock().unwrap()}))))).await;
    let config = json!({"JWKSURL": format!("http://{address}/keys"), "BoundAudiences": ["consul.io"]});
    let method = json!({"Name": "ci", "Type": "jwt", "Config": config});
    let (status, text) = status_and_text(&send(&server, Method::PUT, "/v1/acl/auth-method", &method).await);
    assert!(status == 500 && text.contains("no supported public key"), "{text}");
    *keys.lock().unwrap() = json!([issuer.jwk("a")]);
    put(&server, "/v1/acl/auth-method", &method).await;
    put(&server, "/v1/acl/binding-rule", &json!({"AuthMethod": "ci", "BindType": "service", "BindName": "web"})).await;
    let token = |key: &str| issuer.sign_with(&json!({"alg": "ES256", "kid": key}), &claims(&json!({})));
    assert_eq!(log_in(&server, "ci", &token("a")).await.status, StatusCode::OK);

    *keys.lock().unwrap() = json!([]);
    let started = std::time::Instant::now();
    while log_in(&server, "ci", &token("a")).await.status != StatusCode::FORBIDDEN {
        assert!(started.elapsed() < PATIENCE, "the key is still valid");
        // An unknown key makes the server fetch the keys before they are old.
        assert_eq!(log_in(&server, "ci", &token("unknown")).await.status, StatusCode::FORBIDDEN);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
