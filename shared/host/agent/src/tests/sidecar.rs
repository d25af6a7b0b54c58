//! Proxies that are registered together with their service.

use super::*;

fn ids(agent: &Agent) -> Vec<(String, u16)> {
    agent.services().iter().map(|service| (service.id.to_string(), service.port)).collect()
}

fn with_proxy(name: &str, port: u16) -> ServiceDefinition {
    service(&json!({"Name": name, "Port": port, "Tags": ["t"], "Connect": {"SidecarService": {}}}))
}

#[tokio::test(start_paused = true)]
async fn proxy_comes_and_goes_with_its_service() {
    let registry = Registry::new();
    let (agent, tasks) = started(&registry).await;
    let none = Credential::none();
    agent.register_service(with_proxy("web", 80), false, &none).await.unwrap();
    agent.register_service(with_proxy("db", 81), false, &none).await.unwrap();
    let state = registry.reader.base();
    let proxy = state.node_service("here", "web-sidecar-proxy").unwrap();
    assert_eq!((&*proxy.name, proxy.port, &*proxy.tags), ("web-sidecar-proxy", 21_000, &["t".into()][..]));
    assert_eq!((&*proxy.mesh.kind, &*proxy.mesh.destination), ("connect-proxy", "web"));
    let settings = r#"{"DestinationServiceID":"web","LocalServiceAddress":"127.0.0.1","LocalServicePort":80}"#;
    assert_eq!(proxy.mesh.proxy, settings);
    let runs = |id: &str| {
        let check = state.node_check("here", &format!("service:web-sidecar-proxy:{id}")).unwrap();
        let runs = check.runs.as_ref().unwrap();
        (check.name.to_string(), format!("{}{}", runs.tcp, runs.alias_service))
    };
    assert_eq!(runs("1"), ("Connect Sidecar Listening".into(), "127.0.0.1:21000".into()));
    assert_eq!(runs("2"), ("Connect Sidecar Aliasing web".into(), "web".into()));

    // The proxy keeps its port, and stays until its service is deregistered.
    agent.register_service(with_proxy("db", 82), false, &none).await.unwrap();
    agent.register_service(service(&json!({"Name": "web", "Port": 83})), false, &none).await.unwrap();
    let all = [("db", 82), ("db-sidecar-proxy", 21_001), ("web", 83), ("web-sidecar-proxy", 21_000)];
    let all = all.map(|(id, port)| (id.to_owned(), port));
    assert_eq!(ids(&agent), all);
    assert!(tasks.shutdown(Duration::from_secs(5)).await);

    let (agent, _tasks) = started(&registry).await;
    assert_eq!(ids(&agent), all, "after a restart");
    agent.deregister_service(&"web".into()).await.unwrap();
    assert_eq!(ids(&agent), all[..2]);
    assert_eq!(registry.reader.base().node_services("here").count(), 2);
    assert_eq!(registry.reader.base().node_checks("here").count(), 2);
}

#[tokio::test(start_paused = true)]
async fn service_that_was_registered_by_itself_stays() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    for name in ["web", "web-sidecar-proxy"] {
        agent.register_service(service(&json!({"Name": name})), false, &Credential::none()).await.unwrap();
    }
    agent.deregister_service(&"web".into()).await.unwrap();
    assert_eq!(ids(&agent), [("web-sidecar-proxy".into(), 0)]);
}

#[tokio::test(start_paused = true)]
async fn services_removed_before_adoption_take_their_proxies_along() {
    let registry = Registry::new();
    let (agent, tasks) = started(&registry).await;
    agent.register_service(with_proxy("web", 80), false, &Credential::none()).await.unwrap();
    assert!(tasks.shutdown(Duration::from_secs(5)).await);
    let agent = idle(&registry, false);
    agent.deregister_service(&"web".into()).await.unwrap();
    let tasks = Tasks::new();
    agent.start(&tasks);
    registry.shows("nothing", |state| state.node_services("here").count() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn files_keep_ports_over_reloads() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    agent.load_files(&[with_proxy("a", 1), with_proxy("b", 2)], &[]).unwrap();
    agent.load_files(&[with_proxy("0", 3), with_proxy("b", 2)], &[]).unwrap();
    // The port of a proxy that this reload removes is free at the next one.
    let all = [("0", 3), ("0-sidecar-proxy", 21_002), ("b", 2), ("b-sidecar-proxy", 21_001)];
    assert_eq!(ids(&agent), all.map(|(id, port)| (id.to_owned(), port)));
    agent.load_files(&[service(&json!({"Name": "b"}))], &[]).unwrap();
    assert_eq!(ids(&agent), [("b".into(), 0)]);
}

#[tokio::test]
async fn ports_can_run_out() {
    let registry = Registry::new();
    for (ports, names, error) in [
        (21_000..=21_000, &["a", "a", "b"][..], "and none left in the configured range [21000, 21000]"),
        (RangeInclusive::new(1, 0), &["a"], "and auto-assignment disabled in config"),
    ] {
        let settings = AgentSettings { sidecar_ports: ports, ..settings(false) };
        let agent = Agent::new(settings, registry.reader.clone(), registry.clone(), open_to_all(&registry));
        let mut last = Ok(());
        for name in names {
            assert_eq!(last, Ok(()));
            last = agent.register_service(with_proxy(name, 1), false, &Credential::none()).await;
        }
        let sentence = last.unwrap_err().to_string();
        assert_eq!(sentence, format!("Invalid SidecarService: no port provided for sidecar_service {error}"));
        assert!(agent.service(names.last().unwrap()).is_none(), "nothing is changed");
        let chosen = json!({"Name": "c", "Connect": {"SidecarService": {"Port": 7}}});
        agent.register_service(service(&chosen), false, &Credential::none()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_proxy_on_loopback_is_checked_at_its_address() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let web = service(&json!({"Name": "web", "Address": "127.0.0.2", "Connect": {"SidecarService": {}}}));
    agent.register_service(web, false, &Credential::none()).await.unwrap();

    let state = registry.reader.base();
    let check = state.node_check("here", "service:web-sidecar-proxy:1").unwrap();
    assert_eq!(check.runs.as_ref().unwrap().tcp, "127.0.0.2:21000");
}

#[tokio::test(start_paused = true)]
async fn the_port_of_an_own_proxy_has_time_to_open() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    agent.inner.local().proxy_for = vec![Key::new("web")];
    let check = json!({"CheckID": "port", "TCP": "127.0.0.1:1", "Interval": "100ms", "Status": "passing"});
    let web = service(&json!({"Name": "web", "Connect": {"SidecarService": {"Port": 1, "Check": check}}}));
    agent.register_service(web, false, &Credential::none()).await.unwrap();

    let status = || registry.reader.base().node_check("here", "port").unwrap().status;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(status(), Status::Passing);
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(status(), Status::Critical);
}
