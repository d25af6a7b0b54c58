//! A restore brings the archive's intentions back, apart from the calls that were denied since. What happens to the roots depends on the archive's trust domain.

use std::{fs, thread};

use lictor_tests::{agent::Agent, cluster::Cluster, doctor, source, wait};
use serde_json::json;

use super::{
    LIMIT, active_root, admin, assert_has, authorized, cluster, cluster_with, intend, root_ids, set_ca,
    tls::{Leaf, Roots},
    token, trust_domain, wait_for_decision, wait_for_root, with_token,
};

fn save(agent: &Agent) -> Vec<u8> {
    agent.http().require("GET", "/v1/snapshot", b"").unwrap().body
}

/// Returns the warnings.
fn restore(cluster: &Cluster, archive: &[u8]) -> String {
    restore_at("/v1/snapshot?force", &cluster.servers[0], archive)
}

fn restore_at(path: &str, server: &Agent, archive: &[u8]) -> String {
    let headers = server.http().with_time_out(LIMIT).require("PUT", path, archive).unwrap().headers;
    headers.into_iter().filter(|(name, _)| name == "x-lictor-warning").map(|(_, text)| text + "\n").collect()
}

/// Starts the only server again with an empty data directory, and waits for its first root.
pub(super) fn rebuild(cluster: &mut Cluster) {
    let server = &mut cluster.servers[0];
    server.kill();
    fs::remove_dir_all(server.data_directory()).unwrap();
    server.start();
    wait::until("the new cluster takes a write", LIMIT, || server.http().put("/v1/kv/new", &json!(1)));
    wait::until("it has a root", LIMIT, || active_root(server));
}

/// A leaf that the agent has not had before.
fn new_leaf(agent: &Agent, name: &str) -> Leaf {
    wait::until("the servers sign", LIMIT, || Leaf::read(&agent.http(), name))
}

#[test]
fn the_present_roots_and_denials_stay() {
    let cluster = cluster(1, 1);
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    intend(host, "*", "db", "allow");
    intend(host, "earlier", "db", "deny");
    let archive = save(server);

    intend(host, "cron", "db", "deny");
    intend(host, "shop", "pay", "allow");
    admin(&cluster, &["connect", "ca", "rotate", "-distrust"]);
    let root = wait_for_root(&cluster);
    let roots = Roots::read(host).unwrap();
    let warnings = restore(&cluster, &archive);
    assert_has(&warnings, &["stay denied: cron => db."]);
    assert!(!warnings.contains("earlier") && !warnings.contains("shop"), "{warnings}");

    for agent in cluster.agents() {
        wait_for_decision(agent, "cron", "db", false);
        wait_for_decision(agent, "web", "db", true);
        wait_for_decision(agent, "shop", "pay", false);
        assert_eq!(root_ids(agent), [root.as_str()], "a retired root does not return");
        roots.verify(&new_leaf(agent, "first")).unwrap();
    }

    let other = Agent::dev("other").started();
    let refused = other.http().require("PUT", "/v1/snapshot", &archive).err().unwrap();
    assert_has(&refused, &["mesh { enabled = true }"]);

    let without_mesh = save(&other);
    assert!(!restore(&cluster, &without_mesh).contains("=>"));
    wait_for_decision(server, "web", "db", false);
    assert_eq!(root_ids(server), [root]);
    roots.verify(&new_leaf(server, "second")).unwrap();
}

fn delete_intention(server: &Agent, source: &str) {
    let path = format!("/v1/connect/intentions/exact?source={source}&destination=db");
    server.http().require("DELETE", &path, b"").unwrap();
}

#[test]
fn a_deleted_intention_returns_only_with_the_flag_and_a_lost_one_without() {
    let cluster = cluster(1, 0);
    let server = &cluster.servers[0];
    let decisions = || ["reports", "web"].map(|source| authorized(&server.http(), source, "db").unwrap());
    let empty = save(server);
    intend(server, "reports", "db", "allow");
    intend(server, "web", "db", "allow");
    let archives = [save(server), server.http().require("GET", "/v1/snapshot?format=consul", b"").unwrap().body];
    delete_intention(server, "reports");

    for archive in &archives {
        assert_eq!(restore(&cluster, &empty), "");
        assert_has(&restore(&cluster, archive), &["stay denied: reports => db.", "these calls again: web => db."]);
        assert_eq!(decisions(), [false, true]);
    }
    assert_has(&restore_at("/v1/snapshot?undo-revocations", server, &archives[0]), &["again: reports => db."]);
    assert_eq!(decisions(), [true, true]);
}

#[test]
fn a_denial_outlasts_the_restore_of_another_mesh() {
    let mut cluster = cluster(1, 0);
    intend(&cluster.servers[0], "*", "db", "allow");
    let archive = save(&cluster.servers[0]);
    rebuild(&mut cluster);
    let server = &cluster.servers[0];
    intend(server, "reports", "db", "deny");

    assert_has(&restore(&cluster, &archive), &["stay denied: reports => db."]);
    assert_eq!(["reports", "web"].map(|source| authorized(&server.http(), source, "db")), [Ok(false), Ok(true)]);
}

// COMPAT(0.5.0): delete this test.
#[test]
fn below_level_6_the_history_keeps_a_deleted_intention() {
    let cluster = cluster_with(1, 0, |agent| agent.argument("-hcl=upgrade { hold = true }"));
    let server = &cluster.servers[0];
    intend(server, "reports", "db", "allow");
    intend(server, "web", "db", "allow");
    let archive = save(server);
    delete_intention(server, "reports");

    assert_eq!(server.http().json("/v1/lictor/upgrade").unwrap()["Level"], 5);
    assert_has(&restore(&cluster, &archive), &["stay denied: reports => db."]);
    assert_eq!(["reports", "web"].map(|source| authorized(&server.http(), source, "db")), [Ok(false), Ok(true)]);
}

#[test]
fn revocations_during_a_restore_outlast_it() {
    let mut cluster = cluster(1, 0);
    let server = &cluster.servers[0];
    let sources = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let tokens = sources.map(|source| token(&cluster, source));
    sources.iter().for_each(|source| intend(server, source, "db", "allow"));
    let archive = save(server);

    // Each step of the restore then takes about as long as a revocation.
    let server = &mut cluster.servers[0];
    server.kill();
    server.set_environment(&[("LICTOR_SLOW_DISK_MS", "30".into())]);
    server.start();
    cluster.settle();
    let server = &cluster.servers[0];
    thread::scope(|scope| {
        scope.spawn(|| restore_at("/v1/snapshot", server, &archive));
        for (source, secret) in sources.into_iter().zip(tokens) {
            let own = with_token(server, secret).json("/v1/acl/token/self").unwrap();
            let path = format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap());
            server.http().require("DELETE", &path, b"").unwrap();
            delete_intention(server, source);
        }
    });
    for (source, secret) in sources.into_iter().zip(tokens) {
        assert_eq!(with_token(server, secret).get("/v1/acl/token/self").unwrap().status, 403, "{source}");
        assert_eq!(authorized(&server.http(), source, "db"), Ok(false), "{source}");
    }
}

#[test]
fn the_mesh_of_consul_continues_only_while_the_mesh_is_on() {
    let archive = fs::read(source::root().join("shared/archive/src/consul/tests/consul-1.10.12.snap")).unwrap();
    let mut cluster = Cluster::init_with(&lictor_tests::binary::path("lictor"), 1, 1, Agent::with_config_directory);
    restore(&cluster, &archive);
    let server = &mut cluster.servers[0];
    server.terminate();
    server.write_file("mesh.hcl", "mesh { enabled = true }");
    server.start();
    doctor::wait_for(server, &[("warning", "Intentions of Consul have no effect")]);
    let own_root = wait_for_root(&cluster);
    let server = &cluster.servers[0];
    assert_eq!(server.http().json("/v1/connect/intentions").unwrap(), json!([]));

    restore(&cluster, &archive);
    doctor::wait_for_none(server, "Intentions of Consul");
    let root = wait_for_root(&cluster);
    assert_ne!(root, own_root);
    assert_eq!(server.http().json("/v1/connect/intentions").unwrap().as_array().unwrap().len(), 1);
    let roots = Roots::read(server).unwrap();
    for agent in cluster.agents() {
        roots.verify(&new_leaf(agent, "web")).unwrap();
        assert_eq!(root_ids(agent), [root.as_str()], "Consul's key signs");
    }

    // Only the way back has the key.
    let for_consul = server.http().require("GET", "/v1/snapshot?format=consul", b"").unwrap().body;
    let own = save(server);
    for (archive, roots) in [(for_consul, 1), (own, 2)] {
        let other = super::cluster(1, 0);
        restore(&other, &archive);
        new_leaf(&other.servers[0], "web");
        assert_eq!(root_ids(&other.servers[0]).len(), roots);
    }
}

#[test]
fn a_rebuilt_cluster_continues_the_trust_domain_with_and_without_the_key() {
    let mut cluster = cluster_with(1, 1, Agent::with_config_directory);
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    set_ca(&cluster.servers[0], &json!({"PrivateKey": key, "LeafCertTTL": "80h"})).unwrap();
    intend(&cluster.servers[0], "web", "db", "allow");
    let root = wait_for_root(&cluster);
    let archived_ids = root_ids(&cluster.servers[0]);
    let archived_roots = Roots::read(&cluster.servers[0]).unwrap();
    let domain = trust_domain(&cluster.servers[0]);
    let former_leaf = new_leaf(&cluster.sidecars[0], "web");
    let archive = save(&cluster.servers[0]);

    rebuild(&mut cluster);
    assert_ne!(trust_domain(&cluster.servers[0]), domain);
    restore(&cluster, &archive);
    wait::until("a new root", LIMIT, || wait::ensure(wait_for_root(&cluster) != root, String::new));
    for agent in cluster.agents() {
        wait_for_decision(agent, "web", "db", true);
        assert_eq!(trust_domain(agent), domain);
        assert!(root_ids(agent).contains(&root));
        let leaf = new_leaf(agent, "first");
        let roots = Roots::read(agent).unwrap();
        assert_eq!((roots.verify(&former_leaf), roots.verify(&leaf)), (Ok(()), Ok(())));
        assert_eq!(leaf.uris(), [format!("spiffe://{domain}/ns/default/dc/dc1/svc/first")]);
    }
    assert_eq!(new_leaf(&cluster.sidecars[0], "web"), former_leaf, "peers may not know the new root yet");

    cluster.servers[0].write_file("key.json", &json!({"connect": {"ca_config": {"private_key": key}}}).to_string());
    rebuild(&mut cluster);
    assert_ne!(trust_domain(&cluster.servers[0]), domain);
    restore(&cluster, &archive);
    assert_eq!(wait_for_root(&cluster), root);
    for agent in cluster.agents() {
        assert_eq!((trust_domain(agent), root_ids(agent)), (domain.clone(), archived_ids.clone()));
        archived_roots.verify(&new_leaf(agent, "second")).unwrap();
    }
    let lives = cluster.servers[0].http().json("/v1/connect/ca/configuration").unwrap();
    assert!(lives["Config"]["LeafCertTTL"].as_str().unwrap().starts_with("80h"), "{lives}");
}
