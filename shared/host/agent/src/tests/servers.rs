//! The agent of a server, which has the servers' secret instead of a token.

use lictor_acl::{OwnTokens, Settings};
use lictor_registry::command::AccessCommand;

use super::*;

#[tokio::test(start_paused = true)]
async fn server_waits_for_its_secret_and_uses_it_only_as_a_token_of_its_node() {
    let registry = Registry::new();
    let servers = lictor_acl::new_servers_secret();
    *registry.required_token.lock() = servers.text().map(Credential::new);
    for id in ["kept", "removed", "renamed"] {
        let service = Service { id: id.into(), name: id.into(), origin: Origin::File, ..Service::default() };
        registry.apply(&foreign(Some(service), vec![]));
    }

    let access = Settings { enabled: true, ..Settings::default() };
    let authority = Arc::new(Authority::new(access, OwnTokens::default(), registry.reader.clone()));
    let agent = Agent::new(settings(true), registry.reader.clone(), registry.clone(), authority);
    let files = [json!({"Name": "kept", "Port": 1}), json!({"ID": "renamed", "Name": "db"}), json!({"Name": "new"})];
    agent.load_files(&files.map(|file| service(&file)), &[]).unwrap();
    let tasks = Tasks::new();
    agent.start(&tasks);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(agent.rejections(), []);

    registry.apply(&Command::Access(AccessCommand::Initialise {
        management: None,
        accessor: uuid::Uuid::nil(),
        servers,
    }));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let state = registry.reader.base();
    let services: Vec<_> = state.node_services("here").map(|service| (&*service.name, service.port)).collect();
    assert_eq!(services, [("kept", 1), ("renamed", 0)]);
}
