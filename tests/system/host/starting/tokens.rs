//! Registrations outlast the rotation of their tokens, or `doctor` and the application learn that they will not.

use std::fs;

use lictor_tests::{cluster::Cluster, doctor, http::Client};
use serde_json::{Value, json};

use super::*;

struct Token {
    accessor: String,
    secret: &'static str,
}

impl Token {
    fn new(server: &Agent, services: &[&str]) -> Self {
        let identities: Vec<Value> = services.iter().map(|name| json!({"ServiceName": name})).collect();
        let created = server.http().put("/v1/acl/token", &json!({"ServiceIdentities": identities})).unwrap();
        let created: Value = serde_json::from_slice(&created.body).unwrap();
        let [accessor, secret] = ["AccessorID", "SecretID"].map(|key| created[key].as_str().unwrap().to_owned());
        Self { accessor, secret: secret.leak() }
    }

    fn at(&self, agent: &Agent) -> Client {
        agent.http().showing(Some(self.secret))
    }

    fn delete(&self, server: &Agent) {
        server.http().require("DELETE", &format!("/v1/acl/token/{}", self.accessor), b"").unwrap();
    }
}

fn register(client: Client, mut service: Value) {
    service["Check"] = json!({"TTL": "1h", "Status": "passing"});
    client.put("/v1/agent/service/register", &service).unwrap();
}

/// The status of the response.
fn heartbeat(client: Client, service: &str) -> u16 {
    client.send("PUT", &format!("/v1/agent/check/pass/service:{service}"), &[], b"").unwrap().status
}

#[test]
fn a_registration_follows_the_token_of_its_heartbeats() {
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let mut host = cluster.files().invite("host").started();
    let old = Token::new(server, &["web", "idle", "gate", "db"]);
    let new = Token::new(server, &["web", "idle", "gate"]);
    register(old.at(&host), json!({"Name": "web"}));
    register(old.at(&host), json!({"Name": "idle"}));
    register(
        old.at(&host),
        json!({"Name": "gate", "Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "db"}}),
    );

    assert_eq!(heartbeat(new.at(&host), "web"), 200);
    assert_eq!(heartbeat(host.http(), "web"), 200);
    assert_eq!(heartbeat(Token::new(server, &["other"]).at(&host), "web"), 403);
    old.delete(server);
    doctor::wait_for(server, &[("warning token host", "gate and 1 more: ACL not found")]);

    host.terminate();
    let journal = fs::read_to_string(host.data_directory().join("registrations.journal")).unwrap();
    assert!(journal.contains(new.secret), "the operator's token has replaced the application's");
    wait_for_instances(server, "web", 0);
    host.start();
    wait_for_instances(server, "web", 1);

    doctor::wait_for(server, &[("error refused host", "gate and 1 more")]);
    assert_eq!(heartbeat(new.at(&host), "idle"), 200);
    wait_for_instances(server, "idle", 1);
    // This token may report, but lacks the destination.
    assert_eq!(heartbeat(new.at(&host), "gate"), 404);
}

#[test]
fn the_doctor_names_ended_tokens_of_the_settings() {
    let cluster = Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let mut host = cluster.files().invite("host").with_config_directory().started();
    let configure = |host: &Agent| {
        let token = Token::new(server, &["web"]);
        let proxy = json!({"enabled": true, "address": host.address(8580), "token": token.secret});
        let service = json!({"name": "web", "token": token.secret, "check": {"ttl": "1h", "status": "passing"}});
        let settings = json!({"service_proxy": proxy, "service": service});
        host.write_file("tokens.json", &settings.to_string());
        reload(host).unwrap();
        wait_for_instances(server, "web", 1);
        token
    };

    configure(&host).delete(server);
    host.terminate();
    wait_for_instances(server, "web", 0);
    host.start();
    doctor::wait_for(server, &[("error refused host", "web: ")]);

    // A heartbeat brings the service back, but the next start would read the file again.
    assert_eq!(heartbeat(Token::new(server, &["web"]).at(&host), "web"), 200);
    wait_for_instances(server, "web", 1);
    doctor::wait_for(server, &[("error token host", "service_proxy.token"), ("warning token host", "web: ")]);
    configure(&host);
    doctor::wait_for_none(server, " token host");
}

#[test]
fn the_token_of_a_nodes_last_check_leaves_the_journal_during_maintenance() {
    let cluster = Cluster::init(1, 0);
    let mut host = cluster.files().invite("host").started();
    let secret = "00000000-0000-4000-8000-000000000076";
    let token = json!({"SecretID": secret, "NodeIdentities": [{"NodeName": "host", "Datacenter": "dc1"}]});
    host.http().put("/v1/acl/token", &token).unwrap();
    let client = host.http().showing(Some(secret));
    client.put("/v1/agent/check/register", &json!({"Name": "disk", "TTL": "1h"})).unwrap();
    host.http().require("PUT", "/v1/agent/maintenance?enable=true", b"").unwrap();
    client.require("PUT", "/v1/agent/check/deregister/disk", b"").unwrap();

    host.terminate();
    host.start();
    wait::until("the token is gone", WITHIN, || {
        let journal =
            fs::read(host.data_directory().join("registrations.journal")).map_err(|error| error.to_string())?;
        wait::ensure(!String::from_utf8_lossy(&journal).contains(secret), || "it is in the journal".into())
    });
}
