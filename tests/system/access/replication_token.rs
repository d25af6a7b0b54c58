//! The token with which a datacenter from `lictor init -primary` replicates.

use std::{fs, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, command::succeeded, doctor, http::Client, wait};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const SUCCESSOR: &str = "00000000-0000-4000-8000-000000000076";
const ADVICE: &str = "replicates with a management token";
const OWN: &str = "Replication to dc2";
const ADMIN: &str = "Initial Management Token";

/// Two datacenters with a second management token.
fn start() -> (Cluster, Cluster) {
    let first = Cluster::init(1, 0);
    let token = json!({"SecretID": SUCCESSOR, "Policies": [{"Name": "global-management"}]});
    first.servers[0].http().put("/v1/acl/token", &token).unwrap();
    let second = first.add_datacenter("dc2", 1, 0);
    wait_for_copy(&second.servers[0], OWN, true);
    (first, second)
}

fn operator(server: &Agent) -> Client {
    server.http().showing(Some(SUCCESSOR))
}

fn find(server: &Agent, description: &str) -> Result<Option<Value>, String> {
    let tokens = operator(server).json("/v1/acl/tokens")?;
    Ok(tokens.as_array().unwrap().iter().find(|token| token["Description"] == description).cloned())
}

fn delete(server: &Agent, description: &str) {
    let token = find(server, description).unwrap().unwrap();
    operator(server)
        .require("DELETE", &format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap()), b"")
        .unwrap();
}

fn wait_for_copy(server: &Agent, description: &str, exists: bool) {
    wait::until(&format!("{description:?} exists: {exists}"), LIMIT, || {
        wait::ensure(find(server, description)?.is_some() == exists, || server.log())
    });
}

fn wait_until_admin_is_refused(server: &Agent) {
    wait::until("the token of admin.env is refused", LIMIT, || {
        let status = server.http().send("GET", "/v1/acl/tokens", &[], b"")?.status;
        wait::ensure(status == 403, || server.log())
    });
}

fn rebuild(server: &mut Agent) {
    server.terminate();
    fs::remove_dir_all(server.data_directory()).unwrap();
    server.start();
    server.wait_for_http();
}

#[test]
fn a_rebuilt_primary_with_the_deleted_setup_token_deletes_no_copies() {
    let (mut first, mut second) = start();
    delete(&first.servers[0], ADMIN);
    wait_until_admin_is_refused(&second.servers[0]);

    second.servers[0].terminate();
    rebuild(&mut first.servers[0]);
    second.servers[0].start();
    second.servers[0].wait_for_log("the primary datacenter is a new cluster", LIMIT);
    wait_for_copy(&second.servers[0], OWN, true);
}

#[test]
fn the_token_of_admin_env_ends_everywhere_and_replication_goes_on() {
    let (first, mut second) = start();
    delete(&first.servers[0], ADMIN);
    wait_until_admin_is_refused(&second.servers[0]);

    second.servers[0].terminate();
    second.servers[0].start();
    operator(&first.servers[0]).put("/v1/acl/token", &json!({"Description": "later"})).unwrap();
    wait_for_copy(&second.servers[0], "later", true);
}

#[test]
fn a_deleted_replication_token_stays_deleted_and_so_does_the_last_one() {
    let (first, mut second) = start();
    delete(&first.servers[0], OWN);
    wait_for_copy(&second.servers[0], OWN, false);
    rebuild(&mut second.servers[0]);
    wait_for_copy(&second.servers[0], ADMIN, true);
    doctor::wait_for(&second.servers[0], &[("warning replication", ADVICE)]);
    assert_eq!(find(&first.servers[0], OWN), Ok(None));

    delete(&first.servers[0], ADMIN);
    wait_until_admin_is_refused(&second.servers[0]);
}

#[test]
fn the_doctor_leads_from_the_token_of_admin_env_to_an_own_one() {
    let (_first, second) = start();
    let server = &second.servers[0];
    let configure = |token: &Value| {
        let file = second.files().directory().join(format!("{}/token.hcl", server.address(0).ip()));
        fs::write(file, format!("acl {{ tokens {{ replication = {} }} }}", token["SecretID"])).unwrap();
        succeeded(&mut second.files().admin(&["reload"]));
    };
    configure(&find(server, ADMIN).unwrap().unwrap());
    doctor::wait_for(server, &[("warning replication", ADVICE)]);

    let advice = server.http().json("/v1/lictor/doctor").unwrap().to_string().replace(['\\', '\''], "");
    let command = advice.split('`').find(|part| part.starts_with("lictor acl policy create")).unwrap();
    // The rules are the last argument.
    succeeded(&mut second.files().admin(&command.splitn(6, ' ').skip(1).collect::<Vec<_>>()));
    let command = advice.split('`').find(|part| part.starts_with("lictor acl token create")).unwrap();
    let arguments: Vec<_> = command.split(' ').skip(1).chain(["-format=json"]).collect();
    configure(&serde_json::from_str(&succeeded(&mut second.files().admin(&arguments))).unwrap());
    doctor::wait_for_none(server, "replication");
}

#[test]
fn revocations_arrive_without_the_tokens_policy_or_both_doctors_say_that_they_do_not() {
    let (first, second) = start();
    let [primary, secondary] = [&first.servers[0], &second.servers[0]];
    operator(primary).put("/v1/acl/token", &json!({"Description": "application"})).unwrap();
    wait_for_copy(secondary, "application", true);

    let policy = find(primary, OWN).unwrap().unwrap()["Policies"][0]["ID"].clone();
    operator(primary).require("DELETE", &format!("/v1/acl/policy/{}", policy.as_str().unwrap()), b"").unwrap();
    delete(primary, "application");
    wait_for_copy(secondary, "application", false);

    delete(primary, ADMIN);
    wait_until_admin_is_refused(secondary);
    for (server, expected) in [(secondary, "are not replicated"), (primary, r#"dc2" does not replicate"#)] {
        wait::until("the doctor warns", LIMIT, || {
            let findings = doctor::findings_at(&operator(server))?;
            wait::ensure(findings.iter().any(|finding| finding.contains(expected)), || format!("{findings:?}"))
        });
    }
}
