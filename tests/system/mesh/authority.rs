//! The CA: what a leaf is worth, who gets one, rotations, and where the CA's key goes.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use flate2::read::GzDecoder;
use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use regex::bytes::Regex;
use serde_json::{Value, json};

use super::{
    CALL_LIMIT, LIMIT, active_root, admin, cluster, intend, native, root_ids, set_ca, stored_bytes,
    tls::{Leaf, Roots, as_client, dial},
    token, token_of_rules, trust_domain, wait_for_decision, wait_for_root, with_token,
};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Where a PKCS #8 document of a P-256 key has its secret number.
const SECRET_IN_PKCS8: std::ops::Range<usize> = 36..68;

#[test]
fn a_leaf_has_one_name_and_needs_its_token_each_time() {
    let cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let web = token(&cluster, "web");
    let prefix = format!("spiffe://{}/ns/default/dc/dc1/svc/", trust_domain(host));
    let leaf = Leaf::read(&with_token(host, web), "web").unwrap();
    assert_eq!(leaf.uris(), [format!("{prefix}web")]);
    Roots::read(host).unwrap().verify(&leaf).unwrap();

    // The agent has the leaf now.
    let status = |token, name: &str| {
        host.http().showing(token).get(&format!("/v1/agent/connect/ca/leaf/{name}")).unwrap().status
    };
    let reader = token_of_rules(&cluster, "reader", r#"service_prefix "" { policy = "read" } operator = "write""#);
    for other in [None, Some("00000000-0000-4000-8000-000000000bad"), Some(reader), Some(token(&cluster, "db"))] {
        assert_eq!(status(other, "web"), 403, "{other:?}");
    }
    assert_eq!(status(Some(web), "db"), 403);

    let second = token(&cluster, "web");
    assert_eq!(Leaf::read(&with_token(host, second), "web").as_ref(), Ok(&leaf), "tokens share one leaf");
    let accessor = with_token(host, second).json("/v1/acl/token/self").unwrap()["AccessorID"].clone();
    admin(&cluster, &["acl", "token", "delete", "-accessor-id", accessor.as_str().unwrap()]);
    wait::until("a deleted token is refused", LIMIT, || wait::ensure(status(Some(second), "web") == 403, String::new));

    // A name is refused, or stays the last part of the only URI.
    let family = token_of_rules(&cluster, "family", r#"service_prefix "web" { policy = "write" }"#);
    for name in ["web%2Fsvc%2Fdb", "web%3Fdb", "web%23db", "web%2CURI:db", "web%20db", "web%00", "web%252Fdb"] {
        let Ok(leaf) = Leaf::read(&with_token(host, family), name) else { continue };
        let [uri] = &leaf.uris()[..] else { panic!("{name}: {:?}", leaf.uris()) };
        let last = uri.strip_prefix(&prefix).unwrap();
        assert!(last.starts_with("web") && last != "web" && !last.contains(['/', '?', '#', ' ']), "{name}: {uri}");
    }

    certificates_of_agents_and_leaves_are_not_interchangeable(&cluster, &leaf);
}

fn certificates_of_agents_and_leaves_are_not_interchangeable(cluster: &Cluster, leaf: &Leaf) {
    let server = &cluster.servers[0];
    let port = server.address(server.ports.server);
    let folder = cluster.files().directory().join(port.ip().to_string());
    let read = |name: &str| fs::read_to_string(folder.join(name)).unwrap();
    let of_server = Leaf { chain: read("server.pem"), key: read("server-key.pem") };
    let agents = Roots::of_pem(&read("../consul-agent-ca.pem"));

    let is_answered = |own: &Leaf| {
        let stream = TcpStream::connect(port).unwrap();
        stream.set_read_timeout(Some(CALL_LIMIT)).unwrap();
        let mut stream = as_client(stream, own, &agents);
        stream.write_all(HTTP2_PREFACE).and_then(|()| stream.read_exact(&mut [0; 9])).is_ok()
    };
    assert!(is_answered(&of_server));
    assert!(!is_answered(leaf));
    assert!(agents.verify(leaf).is_err());
    assert!(Roots::read(server).unwrap().verify(&of_server).is_err());
}

#[test]
fn a_rotation_keeps_former_leaves_and_distrust_ends_them() {
    let cluster = cluster(1, 2);
    let [caller, callee] = &cluster.sidecars[..] else { unreachable!() };
    let web = with_token(caller, token(&cluster, "web"));
    let db = native(callee, token(&cluster, "db"), "db");
    intend(caller, "web", "db", "allow");
    wait_for_decision(callee, "web", "db", true);
    let first_root = active_root(caller).unwrap();
    let first_roots = Roots::read(caller).unwrap();
    let first = Leaf::read(&web, "web").unwrap();
    assert_eq!(dial(db.port, &first, &first_roots).unwrap(), "db hello");

    let reader = token_of_rules(&cluster, "reader", r#"operator = "read" service_prefix "" { policy = "write" }"#);
    let refused = with_token(caller, reader).send("POST", "/v1/connect/ca/rotate", &[], b"").unwrap();
    assert_eq!(refused.status, 403);
    set_ca(caller, &json!({"LeafCertTTL": "80h"})).unwrap();
    assert_eq!(root_ids(&cluster.servers[0]), [first_root.as_str()], "a configuration without a key keeps the root");

    admin(&cluster, &["connect", "ca", "rotate"]);
    assert_ne!(wait_for_root(&cluster), first_root);
    assert_eq!(root_ids(callee).len(), 2);
    let second = wait::until("a leaf of the new root", LIMIT, || {
        assert_eq!(dial(db.port, &first, &first_roots).unwrap(), "db hello");
        Leaf::read(&web, "web").and_then(|leaf| if leaf == first { Err("the former one".into()) } else { Ok(leaf) })
    });
    first_roots.verify(&second).expect("the former root has signed the new one");
    assert_eq!(dial(db.port, &second, &Roots::read(caller).unwrap()).unwrap(), "db hello");

    admin(&cluster, &["connect", "ca", "rotate", "-distrust"]);
    let last_root = wait_for_root(&cluster);
    assert_eq!(root_ids(callee), [last_root]);
    let roots = Roots::read(caller).unwrap();
    let last = Leaf::read(&web, "web").unwrap();
    assert_eq!(dial(db.port, &last, &roots).unwrap(), "db hello", "no agent serves a leaf of a dropped root");
    for former in [first, second] {
        assert!(dial(db.port, &former, &roots).unwrap_err().starts_with("closed"));
    }
}

/// Finds nine bytes of the secret: raw, in hexadecimal digits, or in Base64 at any offset.
fn traces_of(secret: &[u8]) -> Regex {
    let forms = secret.windows(9).flat_map(|part| {
        let bytes = |prefix| part.iter().map(|byte| format!("{prefix}{byte:02x}")).collect::<Vec<_>>().concat();
        [bytes(r"\x"), bytes(""), regex::escape(&BASE64_STANDARD.encode(part))]
    });
    Regex::new(&format!("(?-u){}", forms.collect::<Vec<_>>().join("|"))).unwrap()
}

fn unpacked(archive: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    GzDecoder::new(archive).read_to_end(&mut bytes).unwrap();
    bytes
}

fn debug_archive(cluster: &Cluster, agent: &Agent) -> Vec<u8> {
    let output = agent.directory().join("capture");
    let address = format!("-http-addr=http://{}", agent.address(agent.ports.http));
    let parts = ["agent", "host", "members", "metrics", "logs"].map(|part| format!("-capture={part}"));
    let mut arguments = vec!["debug", "-duration=1s", "-interval=1s", &address, "-output", output.to_str().unwrap()];
    arguments.extend(parts.iter().map(String::as_str));
    admin(cluster, &arguments);
    unpacked(&fs::read(output.with_extension("tar.gz")).unwrap())
}

fn decoded(cluster: &Cluster, archive: &[u8], file: &Path) -> String {
    fs::write(file, archive).unwrap();
    admin(cluster, &["snapshot", "decode", file.to_str().unwrap()])
}

#[test]
fn the_key_of_the_authority_stays_on_the_servers() {
    let mut cluster = super::cluster_with(1, 1, |agent| agent.argument("-log-level=debug"));
    let key = rcgen::KeyPair::generate().unwrap();
    let secret = traces_of(&key.serialized_der()[SECRET_IN_PKCS8]);
    assert!(secret.is_match(key.serialize_pem().as_bytes()));
    let first_root = active_root(&cluster.servers[0]).unwrap();
    let mut places = Vec::new();

    // Both requests pass the sidecar, and the first one is refused.
    let host = &cluster.sidecars[0];
    let refusal = set_ca(host, &json!({"PrivateKey": key.serialize_pem(), "LeafCertTTL": "soon"})).unwrap_err();
    places.push(("a refusal".to_owned(), refusal.into_bytes()));
    set_ca(host, &json!({"PrivateKey": key.serialize_pem()})).unwrap();
    assert_ne!(wait_for_root(&cluster), first_root);
    intend(host, "some-caller", "db", "deny");

    for agent in cluster.agents() {
        for path in [
            "agent/connect/ca/roots",
            "agent/connect/ca/leaf/web",
            "connect/ca/roots",
            "connect/ca/roots?pem=true",
            "connect/ca/configuration",
            "agent/self",
            "lictor/history/events",
            "lictor/doctor",
        ] {
            let body = agent.http().require("GET", &format!("/v1/{path}"), b"").unwrap().body;
            places.push((format!("{path} at {}", agent.name), body));
        }
        places.push((format!("`debug` of {}", agent.name), debug_archive(&cluster, agent)));
        places.push((format!("the log of {}", agent.name), agent.log().into_bytes()));
    }
    let configuration = host.http().json("/v1/connect/ca/configuration").unwrap();
    assert_eq!(configuration["Config"].get("PrivateKey").and_then(Value::as_str).unwrap_or_default(), "");

    let archive = host.http().require("GET", "/v1/snapshot", b"").unwrap().body;
    let rows = decoded(&cluster, &archive, &host.directory().join("mesh.snap"));
    assert!(rows.contains("some-caller") && !rows.contains("PRIVATE KEY"), "{rows}");
    places.push(("the rows of an archive".into(), rows.into_bytes()));
    places.push(("an archive".into(), unpacked(&archive)));

    // A sidecar stores its copy when it stops.
    cluster.sidecars[0].terminate();
    places.push(("the sidecar's data directory".into(), stored_bytes(&cluster.sidecars[0])));

    let leaks: Vec<_> = places.iter().filter(|(_, bytes)| secret.is_match(bytes)).map(|(place, _)| place).collect();
    assert!(leaks.is_empty(), "the key is in {leaks:?}");
    assert!(secret.is_match(&stored_bytes(&cluster.servers[0])), "the search finds the key where it belongs");
}
