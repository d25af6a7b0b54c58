//! The calls with which consul-k8s finds a server and logs in.

use lictor_acl::issuer::Issuer;
use lictor_proto::consul::{
    FeaturesRequest, LoginRequest, LogoutRequest, WatchServersRequest, acl_service_client::AclServiceClient,
    dataplane_service_client::DataplaneServiceClient, server_discovery_service_client::ServerDiscoveryServiceClient,
};
use serde_json::json;
use tonic::{Code, Request, transport::Channel};

use super::secured;

fn with_token<T>(message: T, token: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("x-consul-token", token.parse().unwrap());
    request
}

#[tokio::test]
async fn a_controller_logs_in_and_watches_the_servers_until_it_logs_out() {
    let agent = secured("1.21");
    let issuer = Issuer::of("ES256");
    let config = json!({"JWTValidationPubKeys": [issuer.pem()], "JWTSupportedAlgs": ["ES256"], "JWKSUseSNI": true});
    let method = json!({"Name": "pods", "Type": "jwt", "Config": config});
    let rule = json!({"AuthMethod": "pods", "BindType": "service", "BindName": "sync"});
    for (path, body) in [("/v1/acl/auth-method", method), ("/v1/acl/binding-rule", rule)] {
        agent.http().require("PUT", path, body.to_string().as_bytes()).unwrap();
    }
    let channel = Channel::from_shared(format!("http://{}", agent.address(agent.ports.grpc))).unwrap().connect_lazy();
    let mut acl = AclServiceClient::new(channel.clone());
    let mut features = DataplaneServiceClient::new(channel.clone());
    let login = |bearer_token| LoginRequest { auth_method: "pods".into(), bearer_token, ..LoginRequest::default() };
    assert_eq!(acl.login(login("forged".into())).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(
        features.get_supported_dataplane_features(FeaturesRequest {}).await.unwrap_err().code(),
        Code::Unauthenticated
    );

    let bearer = issuer.sign(&json!({"sub": "sync", "iat": 1_000_000_000, "exp": 4_000_000_000_u64}));
    let elsewhere = LoginRequest { namespace: "staging".into(), ..login(bearer.clone()) };
    assert_eq!(acl.login(elsewhere).await.unwrap_err().code(), Code::InvalidArgument);
    let token = acl.login(login(bearer)).await.unwrap().into_inner().token.unwrap().secret_id;
    let supported = features.get_supported_dataplane_features(with_token(FeaturesRequest {}, &token)).await;
    assert!(supported.unwrap().into_inner().features[0].supported);
    let service = json!({"Service": "consul", "Port": agent.ports.server, "Meta": {"version": "1.21.4"}});
    let twin =
        json!({"Node": "twin", "ID": uuid::Uuid::new_v4().to_string(), "Address": "127.0.0.1", "Service": service});
    // A node with the address of a voter is no server.
    agent.http().put("/v1/catalog/register", &twin).unwrap();
    let mut discovery = ServerDiscoveryServiceClient::new(channel);
    let mut servers =
        discovery.watch_servers(with_token(WatchServersRequest { wan: false }, &token)).await.unwrap().into_inner();
    let found = servers.message().await.unwrap().unwrap().servers;
    assert_eq!((found.len(), found[0].address.as_str(), found[0].version.as_str()), (1, "127.0.0.1", "1.21.4"));
    for _ in 0..2 {
        acl.logout(LogoutRequest { token: token.clone(), datacenter: "dc1".into() }).await.unwrap();
    }
    assert_eq!(servers.message().await.unwrap_err().code(), Code::Unauthenticated);
}

#[tokio::test]
async fn the_restrictions_of_http_apply_to_a_login() {
    for (setting, expected) in [
        (r#"block_endpoints = ["/v1/acl/login"]"#, Code::FailedPrecondition),
        (r#"allow_write_http_from = ["10.0.0.0/8"]"#, Code::PermissionDenied),
    ] {
        let agent =
            lictor_tests::agent::Agent::dev("server").argument(format!("-hcl=http_config {{ {setting} }}")).started();
        let address = format!("http://{}", agent.address(agent.ports.grpc));
        let mut acl = AclServiceClient::new(Channel::from_shared(address).unwrap().connect_lazy());
        let refusal = acl.login(LoginRequest::default()).await.unwrap_err();
        assert!(refusal.code() == expected && refusal.message().contains("http_config"), "{refusal}");
    }
}
