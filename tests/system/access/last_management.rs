//! The servers keep the last management token.

use std::{sync::Barrier, thread};

use lictor_tests::{cluster::Cluster, command::attempt, http::Client};
use serde_json::{Value, json};

/// A token, and a client that uses it.
struct Token {
    path: String,
    client: Client,
}

impl Token {
    fn of(client: Client) -> Self {
        let own = client.json("/v1/acl/token/self").unwrap();
        Self { path: format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap()), client }
    }

    fn create(&self, path: &str, body: &Value) -> Value {
        serde_json::from_slice(&self.client.put(path, body).unwrap().body).unwrap()
    }

    fn create_token(&self, body: &Value) -> Self {
        let secret = self.create("/v1/acl/token", body)["SecretID"].as_str().unwrap().to_owned();
        Self::of(self.client.showing(Some(secret.leak())))
    }

    fn status(&self, method: &str, path: &str, body: &Value) -> u16 {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.client.send(method, path, &[], body.as_bytes()).unwrap().status
    }

    fn delete(&self, path: &str) -> u16 {
        self.status("DELETE", path, &Value::Null)
    }
}

fn management() -> Value {
    json!({"Policies": [{"Name": "global-management"}]})
}

#[test]
fn every_way_to_lose_it_needs_force() {
    let cluster = Cluster::init(1, 1);
    let first = Token::of(cluster.sidecars[0].http());
    let expiring = first.create_token(&json!({"Policies": management()["Policies"], "ExpirationTTL": "1h"}));
    assert_eq!([first.delete(&first.path), expiring.delete(&first.path)], [409, 409]);
    assert_eq!(first.status("PUT", &first.path, &json!({})), 409);
    assert_eq!(first.status("PUT", &first.path, &management()), 200);

    let accessor = first.path.rsplit('/').next().unwrap();
    let refusal = attempt(&mut cluster.files().admin(&["acl", "token", "delete", "-accessor-id", accessor]));
    assert!(refusal.as_ref().is_err_and(|text| text.contains("(-force)")), "{refusal:?}");

    // By a further policy that denies.
    let further = first.create("/v1/acl/policy", &json!({"Name": "further"}));
    let further = format!("/v1/acl/policy/{}", further["ID"].as_str().unwrap());
    first.create("/v1/acl/policy", &json!({"Name": "denial", "Rules": r#"acl = "deny""#}));
    let with = |name: &str| json!({"Policies": [{"Name": "global-management"}, {"Name": name}]});
    first.create_token(&with("denial"));
    assert_eq!(["denial", "further"].map(|name| first.status("PUT", &first.path, &with(name))), [409, 200]);
    assert_eq!(first.status("PUT", &further, &json!({"Name": "further", "Rules": r#"acl = "deny""#})), 409);

    // Through a role.
    let role = first.create("/v1/acl/role", &json!({"Name": "admins", "Policies": management()["Policies"]}));
    let role = format!("/v1/acl/role/{}", role["ID"].as_str().unwrap());
    let member = first.create_token(&json!({"Roles": [{"Name": "admins"}]}));
    assert_eq!(first.delete(&first.path), 200);
    assert_eq!([member.delete(&role), member.status("PUT", &role, &json!({"Name": "admins"}))], [409, 409]);

    // Like Vault, which revokes what it has issued.
    let policy = member.create("/v1/acl/policy", &json!({"Name": "issuer", "Rules": r#"acl = "write""#}));
    let policy = format!("/v1/acl/policy/{}", policy["ID"].as_str().unwrap());
    let issuer = member.create_token(&json!({"Policies": [{"Name": "issuer"}]}));
    assert_eq!(issuer.delete(&member.path), 200);
    assert_eq!([issuer.delete(&policy), issuer.delete(&issuer.path)], [409, 409]);

    let secret = issuer.client.json("/v1/acl/token/self").unwrap()["SecretID"].take();
    let arguments = ["acl", "policy", "delete", "-force", "-name=issuer", "-token", secret.as_str().unwrap()];
    attempt(&mut cluster.files().admin(&arguments)).unwrap();
    assert_eq!(expiring.delete(&issuer.path), 200, "there is nothing left to keep");
}

#[test]
fn of_two_concurrent_deletions_one_is_refused() {
    let cluster = Cluster::init(1, 0);
    let mut survivor = Token::of(cluster.servers[0].http());
    for _ in 0..20 {
        let tokens = [survivor.create_token(&management()), survivor];
        let start = Barrier::new(tokens.len());
        let delete = |token: &Token| {
            start.wait();
            token.delete(&token.path)
        };
        let statuses = thread::scope(|scope| {
            tokens.each_ref().map(|token| scope.spawn(move || delete(token))).map(|thread| thread.join().unwrap())
        });

        let [new, old] = tokens;
        survivor = match statuses {
            [200, 409] => old,
            [409, 200] => new,
            other => panic!("{other:?}"),
        };
    }
}
