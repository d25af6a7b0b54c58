//! Without the switch, agents behave as the previous release. With it, the mesh tolerates older sidecars.

use lictor_tests::{agent::Agent, cluster::Cluster, former, wait};
use serde_json::json;

use super::{
    LIMIT, active_root, authorized, intend,
    tls::{Leaf, Roots},
    wait_for_decision,
};

/// What a migration from Consul leaves in the files. Only a server with the switch reads it.
const OF_CONSUL: &str = r#"
    connect { enabled = true  ca_provider = "vault" }
    config_entries { bootstrap { kind = "service-router"  name = "web" } }
    default_intention_policy = "perhaps"
"#;
const INTENTION: &str = r#"{"SourceName": "web", "DestinationName": "db", "Action": "allow"}"#;
const REQUESTS: [(&str, &str, &str); 25] = [
    ("GET", "agent/connect/ca/roots", ""),
    ("GET", "agent/connect/ca/leaf/web", ""),
    ("GET", "agent/connect/ca/leaf/", ""),
    ("POST", "agent/connect/authorize", r#"{"Target": "db"}"#),
    ("GET", "agent/connect/authorize", ""),
    ("GET", "connect/ca/roots?pem=true", ""),
    ("PUT", "connect/ca/roots", ""),
    ("GET", "connect/ca/configuration", ""),
    ("PUT", "connect/ca/configuration", r#"{"Provider": "consul"}"#),
    ("POST", "connect/ca/rotate?distrust", ""),
    ("GET", "connect/intentions", ""),
    ("POST", "connect/intentions", INTENTION),
    ("PUT", "connect/intentions/exact?source=web&destination=db", INTENTION),
    ("DELETE", "connect/intentions/exact?source=web&destination=db", ""),
    ("GET", "connect/intentions/check?source=web&destination=db", ""),
    ("GET", "connect/intentions/match?by=source&name=web", ""),
    ("GET", "connect/intentions/seventeen", ""),
    ("GET", "discovery-chain/web", ""),
    ("PUT", "config", r#"{"Kind": "service-defaults", "Name": "web"}"#),
    ("PUT", "config", "{"),
    ("GET", "config/service-intentions", ""),
    ("GET", "config/proxy-defaults/global", ""),
    ("GET", "config/unknown", ""),
    ("DELETE", "config/service-intentions/db", ""),
    ("DELETE", "config/service-intentions/db?cas=1", ""),
];

/// A line for each request of each caller at each agent.
fn answers(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    for agent in cluster.agents() {
        for token in [agent.token(), None, Some("00000000-0000-4000-8000-000000000bad")] {
            for (method, path, body) in REQUESTS {
                let answer = agent.http().showing(token).send(method, &format!("/v1/{path}"), &[], body.as_bytes());
                let answer = answer.unwrap();
                let mut headers: Vec<_> = answer.headers.iter().map(|(name, _)| name).collect();
                headers.sort_unstable();
                let request = format!("{method} {path} {body} at {} with {token:?}", agent.name);
                lines.push(format!("{request}: {} {headers:?} {}", answer.status, answer.text()));
            }
        }
        let settings = &agent.http().json("/v1/agent/self").unwrap()["DebugConfig"];
        lines.push(format!("ConnectEnabled at {}: {}", agent.name, settings["ConnectEnabled"]));
    }
    lines
}

fn restart(agent: &mut Agent, change: impl FnOnce(&mut Agent)) {
    agent.terminate();
    change(agent);
    agent.start();
}

#[test]
fn the_mesh_needs_the_switch_but_no_upgraded_sidecar() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::init_with(&former, 1, 1, |agent| {
        let agent = agent.of_program(&former).with_config_directory();
        agent.write_file("consul.hcl", OF_CONSUL);
        agent
    });
    let released = answers(&cluster);
    restart(&mut cluster.sidecars[0], Agent::upgrade);
    cluster.settle();
    restart(&mut cluster.servers[0], Agent::upgrade);
    cluster.settle();
    let differences: Vec<_> = released.iter().zip(answers(&cluster)).filter(|(then, now)| *then != now).collect();
    assert!(differences.is_empty(), "{differences:#?}");
    for agent in cluster.agents() {
        let metrics = agent.http().require("GET", "/v1/agent/metrics?format=prometheus", b"").unwrap().text();
        let mut samples = metrics.lines().filter(|line| !line.starts_with('#') && line.contains("mesh"));
        assert!(samples.all(|sample| sample.ends_with(" 0")), "{metrics}");
    }

    restart(&mut cluster.sidecars[0], |agent| agent.roll_back(&former));
    cluster.settle();
    restart(&mut cluster.servers[0], |agent| agent.write_file("consul.hcl", "mesh { enabled = true }"));
    cluster.settle();
    let server = &cluster.servers[0];
    let root = wait::until("the first root", LIMIT, || active_root(server));
    intend(server, "*", "db", "allow");
    intend(server, "cron", "db", "deny");

    // The older sidecar gets a leaf from the upgraded server, and follows the intentions.
    cluster.sidecars[0].http().put("/v1/agent/service/register", &json!({"Name": "db", "Port": 1})).unwrap();
    restart(&mut cluster.sidecars[0], |_| ());
    cluster.settle();
    let host = &cluster.sidecars[0];
    assert_eq!(host.dns().ports("db.service.consul"), Ok(vec![1]));
    wait_for_decision(host, "web", "db", true);
    Roots::read(host).unwrap().verify(&Leaf::read(&host.http(), "db").unwrap()).unwrap();

    restart(&mut cluster.sidecars[0], Agent::upgrade);
    cluster.settle();
    let host = &cluster.sidecars[0];
    wait_for_decision(host, "web", "db", true);
    Leaf::read(&host.http(), "db").unwrap();
    cluster.kill_servers();
    let host = &cluster.sidecars[0];
    assert_eq!(active_root(host), Ok(root));
    assert_eq!(["web", "cron"].map(|source| authorized(&host.http(), source, "db")), [Ok(true), Ok(false)]);
}
