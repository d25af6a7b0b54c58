//! Maintenance mode outlasts every form of registering again.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{acknowledgement::register, *};
use crate::containers::{ContainerService, ownership};

const ID: &str = "_service_maintenance:web";

async fn enable(agent: &Agent, id: &str) {
    agent.set_service_maintenance(&id.into(), Some("disk")).await.unwrap();
}

/// Waits until the registry has the instance with this port. It must be in maintenance.
async fn assert_kept(registry: &Registry, id: &str, port: u16) {
    let has_port = |state: &State| state.node_service("here", id).is_some_and(|service| service.port == port);
    registry.base_shows("the new registration", has_port).await;
    let state = registry.reader.base();
    let check = state.node_check("here", &format!("_service_maintenance:{id}"));
    let found = check.map(|check| (check.status, check.notes.as_str(), &check.service_name));
    assert_eq!(found, Some((Status::Critical, "disk", &state.node_service("here", id).unwrap().name)), "{port}");
}

#[tokio::test(start_paused = true)]
async fn only_its_end_or_a_deregistration_ends_it() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let web = |name: &str, port: u16, check: &Value| json!({"ID": "web", "Name": name, "Port": port, "Check": check, "Connect": {"SidecarService": {"Port": port}}});
    let ttl = json!({"TTL": "1h", "Status": "passing"});
    let namesake = json!({"CheckID": ID, "Name": "own", "TTL": "1h", "Status": "passing"});
    register(&agent, &web("web", 80, &namesake)).await;
    for id in ["web", "web-sidecar-proxy"] {
        enable(&agent, id).await;
    }

    for (port, name, check) in [(1, "web", &ttl), (2, "web", &namesake), (3, "other", &ttl)] {
        agent.register_service(service(&web(name, port, check)), true, &Credential::none()).await.unwrap();
        for id in ["web", "web-sidecar-proxy"] {
            assert_kept(&registry, id, port).await;
        }
    }
    let alone = json!({"ID": ID, "Name": "own", "ServiceID": "web", "TTL": "1h", "Status": "passing"});
    agent.register_check(check(&alone), &Credential::none()).await.unwrap();
    assert_kept(&registry, "web", 3).await;
    for (port, name) in [(4, "other"), (5, "web")] {
        agent.load_files(&[service(&web(name, port, &ttl))], &[]).unwrap();
        assert_kept(&registry, "web", port).await;
    }

    agent.set_service_maintenance(&"web".into(), None).await.unwrap();
    assert!(agent.check(ID).is_none());
    enable(&agent, "web").await;
    agent.deregister_service(&"web".into()).await.unwrap();
    register(&agent, &web("web", 6, &ttl)).await;
    assert!(agent.check(ID).is_none());
}

#[tokio::test(start_paused = true)]
async fn it_outlasts_the_replacement_of_a_container() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let load = |container: &str, port: u16| {
        let body = json!({"Name": "web", "Port": port, "Meta": BTreeMap::from(ownership(container, "web"))});
        let wanted = ContainerService {
            container: container.into(),
            definition: service(&body),
            status: Status::Passing,
            output: String::new(),
        };
        assert!(agent.load_containers(&[&wanted], &BTreeSet::new()).is_empty());
    };
    load("c1", 80);
    enable(&agent, "web").await;

    for (container, port) in [("c1", 1), ("c2", 2)] {
        load(container, port);
        assert_kept(&registry, "web", port).await;
    }
    register(&agent, &json!({"Name": "web", "Port": 3})).await;
    assert_kept(&registry, "web", 3).await;
    assert!(agent.check("container:web").is_none());
}

#[tokio::test(start_paused = true)]
async fn a_critical_instance_is_removed_only_the_usual_time_after_its_end() {
    for id in ["web", "web-sidecar-proxy"] {
        let (agent, _tasks) = started(&Registry::new()).await;
        let ttl = json!({"TTL": "2s", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"});
        register(&agent, &json!({"Name": "web", "Port": 80, "Check": ttl, "Connect": {"SidecarService": {}}})).await;
        agent.inner.request_permits.close();
        enable(&agent, id).await;
        let stays_for = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            agent.service("web").is_some()
        };
        assert!(stays_for(630).await, "{id}");

        agent.set_service_maintenance(&id.into(), None).await.unwrap();
        assert_eq!([stays_for(58).await, stays_for(5).await], [true, false], "{id}");
    }
}
