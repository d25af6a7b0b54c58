//! After a theft, the operator deletes the tokens and distrusts the roots. Neither returns, in any datacenter.

use lictor_registry::{
    model::{AuthMethod, Index},
    state::{AccessRow, Loader, Record},
};
use lictor_tests::{command::attempt, doctor, former};

use super::{
    datacenters::{two_datacenters, wait_for_same_root},
    tls::{Leaf, Roots},
    *,
};

const DISTRUST: [&str; 4] = ["connect", "ca", "rotate", "-distrust"];
const WITHOUT_TOKENS: &str = "-hcl=acl { enable_token_replication = false }";

fn delete(cluster: &Cluster, token: &'static str) {
    let server = &cluster.servers[0];
    let row = with_token(server, token).json("/v1/acl/token/self").unwrap();
    server.http().require("DELETE", &format!("/v1/acl/token/{}", row["AccessorID"].as_str().unwrap()), b"").unwrap();
}

fn wait_for_leaf(agent: &Agent, token: &'static str, service: &str) -> Leaf {
    wait::until(&format!("{} gets a leaf", agent.name), LIMIT, || Leaf::read(&with_token(agent, token), service))
}

/// Adds an auth method of a type that only a snapshot can bring.
fn with_oidc_method(archive: &[u8]) -> Vec<u8> {
    let mut loader = Loader::default();
    let manifest = lictor_archive::read(archive, |entry| {
        entry.records.into_iter().for_each(|record| loader.push(record));
        Ok(())
    });
    let manifest = manifest.unwrap();
    let method = AuthMethod { name: "sso".into(), kind: "oidc".into(), config: "{}".into(), ..AuthMethod::default() };
    loader.push(Record::Access(AccessRow::AuthMethod(method.into())));

    let state = loader.finish(Index(manifest.index));
    let mut changed = Vec::new();
    lictor_archive::write(&mut changed, manifest, &state, false).unwrap();
    changed
}

/// Restarts the only server.
fn restart_with(cluster: &mut Cluster, change: impl FnOnce(Agent) -> Agent) {
    let mut server = change(cluster.servers.remove(0));
    server.terminate();
    server.start();
    cluster.servers.push(server);
    cluster.settle();
}

/// A thief asks every agent of dc2 without a pause, while the owner's new token gets the leaves of the new root there.
fn assert_thief_gets_no_new_leaf(first: &Cluster, second: &Cluster) {
    let [thief, owner] = [(); 2].map(|()| token(first, "web"));
    second.agents().for_each(|agent| drop(wait_for_leaf(agent, thief, "web")));

    delete(first, thief);
    first.servers[0].http().require("POST", "/v1/connect/ca/rotate?distrust", b"").unwrap();
    let roots = Roots::read(&first.servers[0]).unwrap();
    for agent in second.agents() {
        wait::until("the owner has a leaf of the new root", LIMIT, || {
            let of_owner = Leaf::read(&with_token(agent, owner), "web").and_then(|leaf| roots.verify(&leaf));
            for agent in second.agents() {
                let stolen = Leaf::read(&with_token(agent, thief), "web").and_then(|leaf| roots.verify(&leaf));
                assert!(stolen.is_err(), "at {}", agent.name);
            }
            of_owner
        });
    }
}

#[test]
fn a_cached_token_gets_no_leaf_of_a_later_root() {
    let (mut first, mut second) = two_datacenters();
    restart_with(&mut second, |server| server.argument(WITHOUT_TOKENS));
    assert_thief_gets_no_new_leaf(&first, &second);

    // A token that has been used since the rotation needs no primary.
    let any = token_of_rules(&first, "any", r#"service_prefix "" { policy = "write" }"#);
    wait_for_leaf(&second.sidecars[0], any, "before");
    first.kill_servers();
    second.agents().for_each(|agent| drop(wait_for_leaf(agent, any, "after")));
}

#[test]
fn either_datacenter_may_have_the_former_release() {
    let Some(former) = former::find() else { return };
    for is_primary_former in [true, false] {
        let first = cluster_with(1, 0, |agent| if is_primary_former { agent.of_program(&former) } else { agent });
        let second = first.add_datacenter_with("dc2", 1, 1, |agent| {
            match (agent.name.starts_with("sidecar"), is_primary_former) {
                (true, _) => agent,
                (false, true) => agent.argument(WITHOUT_TOKENS),
                (false, false) => agent.argument(WITHOUT_TOKENS).of_program(&former),
            }
        });
        wait_for_same_root(&first, &second);
        if is_primary_former {
            assert_thief_gets_no_new_leaf(&first, &second);
        }

        assert_has(&admin(&first, &[&DISTRUST[..], &["-wait=1m"]].concat()), &["dc2 has dropped"]);
        wait_for_same_root(&first, &second);
        let leaf = wait_for_leaf(&second.sidecars[0], token(&first, "db"), "db");
        Roots::read(&first.servers[0]).unwrap().verify(&leaf).unwrap();
    }
}

#[test]
fn a_new_root_signs_only_after_the_replication_of_access_control() {
    let (mut first, mut second) = two_datacenters();
    let former = token(&first, "db");
    assert_thief_gets_no_new_leaf(&first, &second);
    wait_for_leaf(&second.servers[0], former, "db");

    // Nothing is replicated from a rebuilt primary before a restore, but its mesh is copied on request.
    super::restores::rebuild(&mut first);
    let primary = &first.servers[0];
    let root = active_root(primary).unwrap();
    restart_with(&mut second, |server| server.argument(format!(r#"-hcl=mesh {{ replace_with = "{root}" }}"#)));
    wait_for_same_root(&first, &second);
    restart_with(&mut second, |server| server);
    let server = &second.servers[0];
    doctor::wait_for(server, &[("warning", "new root waits for the replication of access control")]);
    assert_has(&Leaf::read(&with_token(server, former), "db").unwrap_err(), &["needs a new intermediate"]);
    intend(primary, "web", "db", "allow");
    wait_for_decision(server, "web", "db", true);

    let archive = primary.http().require("GET", "/v1/snapshot", b"").unwrap().body;
    primary.http().require("PUT", "/v1/snapshot", &archive).unwrap();
    Roots::read(primary).unwrap().verify(&wait_for_leaf(server, token(&first, "db"), "db")).unwrap();
    assert!(Leaf::read(&with_token(server, former), "db").is_err());
    doctor::wait_for_none(server, "new root waits");
}

#[test]
fn a_row_that_grants_nothing_without_its_copy_delays_no_root() {
    let (first, second) = two_datacenters();
    let primary = &first.servers[0];
    let archive = primary.http().require("GET", "/v1/snapshot", b"").unwrap().body;
    primary.http().require("PUT", "/v1/snapshot?force", &with_oidc_method(&archive)).unwrap();
    wait::until("the method cannot be copied", LIMIT, || {
        let report = second.servers[0].http().json("/v1/acl/replication")?.to_string();
        wait::ensure(report.contains("cannot copy"), || report)
    });
    assert_thief_gets_no_new_leaf(&first, &second);
}

#[test]
fn the_command_names_a_datacenter_that_has_not_confirmed() {
    let (first, mut second) = two_datacenters();
    second.kill_servers();
    let printed = attempt(&mut first.files().admin(&[&DISTRUST[..], &["-wait=3s"]].concat())).unwrap_err();
    assert_has(&printed, &["exit status: 2", "dc1 has dropped", "NOT CONFIRMED by dc2", "roots?dc=dc2"]);
    assert!(!printed.contains("no longer trusted"), "{printed}");

    second.servers[0].start();
    wait_for_same_root(&first, &second);
}

#[test]
fn a_distrusted_key_returns_by_no_setting_and_no_snapshot() {
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    let with_key = |agent: Agent| {
        let agent = agent.with_config_directory();
        agent.write_file("key.json", &json!({"connect": {"ca_config": {"private_key": key}}}).to_string());
        agent
    };
    let [cluster, other] = [(); 2].map(|()| cluster_with(1, 0, with_key));
    let server = &cluster.servers[0];
    let stolen = [&cluster, &other].map(|cluster| Leaf::read(&cluster.servers[0].http(), "web").unwrap());
    let save = |agent: &Agent, query| agent.http().require("GET", &format!("/v1/snapshot{query}"), b"").unwrap().body;
    let own = save(server, "?format=consul");
    let of_other = [save(&other.servers[0], "?format=consul"), save(&other.servers[0], "")];

    admin(&cluster, &DISTRUST);
    doctor::wait_for(server, &[("warning", "private_key has the key of a distrusted root")]);
    for (archive, is_other_mesh) in [(&of_other[0], true), (&own, true), (&own, false), (&of_other[1], true)] {
        let headers = server.http().require("PUT", "/v1/snapshot?force", archive).unwrap().headers;
        assert_eq!(headers.iter().any(|(_, text)| text.contains("its key has been distrusted")), is_other_mesh);
        let roots = Roots::read(server).unwrap();
        assert!(stolen.iter().all(|leaf| roots.verify(leaf).is_err()));

        wait::until("the servers sign", LIMIT, || Roots::read(server)?.verify(&Leaf::read(&server.http(), "web")?));
        assert_has(&set_ca(server, &json!({"PrivateKey": key})).unwrap_err(), &["400", "distrusted root"]);
    }
}
