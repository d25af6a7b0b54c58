//! Sidecars with other settings than their servers, without a token, and without data.

use std::fs;

use rustix::process::Signal;

use super::*;

const PAYMENTS: &str = "/v1/health/service/payments?stale";

#[test]
fn the_servers_settings_hold_at_a_laxer_sidecar_and_in_its_saved_copy() {
    let mut server = server();
    register(&server, "vault", "payments");
    put(&server, "/v1/kv/password", &json!("secret"));
    let partial = r#"-hcl=catalog_copy { mode = "used" prefetch = ["payments"] }"#;
    let lax = [("no-policy", "-hcl=acl { enabled = true }"), ("disabled", partial)];
    let mut sidecars = lax.map(|(name, setting)| {
        bare_sidecar(name, &server).argument(own_token("agent", node_token(&server, name))).argument(setting).started()
    });
    let is_closed = |sidecar: &Agent| {
        wait_for_answer(sidecar, Some(MANAGEMENT), PAYMENTS, (200, "vault"));
        answers(sidecar, None, PAYMENTS, (200, "[]")).unwrap();
        assert!(sidecar.dns().ports("payments.service.consul").unwrap_or_default().is_empty());
    };
    for sidecar in &mut sidecars {
        is_closed(sidecar);
        (0..5)
            .try_for_each(|_| answers(sidecar, Some(MANAGEMENT), "/v1/kv/password?stale&raw", (200, "secret")))
            .unwrap();
        answers(sidecar, None, "/v1/kv/password?stale&raw", (403, "Permission denied")).unwrap();
        assert_eq!(sidecar.log().matches("settings differ").count(), 1, "{}", sidecar.log());
        assert!(sidecar.terminate().success());
    }
    server.kill();
    for sidecar in &mut sidecars {
        start_alone(sidecar);
        is_closed(sidecar);
    }
}

#[test]
fn a_sidecar_without_a_token_lets_the_servers_answer_until_it_gets_one() {
    let server = server();
    register(&server, "vault", "payments");
    let reader =
        token(&server, "reader", r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#);
    let sidecar = bare_sidecar("host", &server).argument(own_token("dns", reader)).started_unsettled();
    wait_for_answer(&sidecar, Some(reader), PAYMENTS, (200, "vault"));
    answers(&sidecar, None, PAYMENTS, (200, "[]")).unwrap();
    answers(&sidecar, None, "/v1/agent/self", (403, "Permission denied")).unwrap();
    answers(&sidecar, Some("no-such-token"), "/v1/agent/self", (403, "ACL not found")).unwrap();
    assert_eq!(sidecar.dns().ports("payments.service.consul").unwrap(), [80]);
    put(&sidecar, "/v1/kv/a", &json!(1));
    answers(&sidecar, Some(MANAGEMENT), "/v1/kv/a?raw", (200, "1")).unwrap();
    let set = json!([{"KV": {"Verb": "set", "Key": "b", "Value": "Mg=="}}]);
    let get = json!([{"KV": {"Verb": "get", "Key": "b"}}]);
    assert_eq!(
        sidecar.http().showing(Some(reader)).send("PUT", "/v1/txn", &[], set.to_string().as_bytes()).unwrap().status,
        409
    );
    put(&sidecar, "/v1/txn", &set);
    assert_eq!(put(&sidecar, "/v1/txn", &get)["Results"][0]["KV"]["Value"], "Mg==");
    assert_eq!(put(&sidecar, "/v1/session/create", &json!({}))["ID"].as_str().map(str::len), Some(36));
    put(&sidecar, "/v1/agent/service/register", &json!({"Name": "web"}));
    wait_for_metric(&sidecar, "lictor_unsent_services 1");
    assert!(!sidecar.data_directory().join("last-good.state").exists());

    put(&sidecar, "/v1/agent/token/agent", &json!({"Token": node_token(&sidecar, "host")}));
    wait_for_answer(&server, Some(reader), "/v1/catalog/service/web", (200, "host"));
    wait_for_metric(&sidecar, "lictor_unsent_services 0");
    wait::until("it has a copy", LIMIT, || sidecar.has_instances(3));
}

#[test]
fn a_token_is_not_called_unknown_by_a_sidecar_that_cannot_know() {
    let mut server = server();
    let mut sidecar = sidecar("host", &server).started();
    // The sidecar has not read the new token when the request arrives.
    for _ in 0..10 {
        sidecar.freeze();
        let secret = node_token(&server, "other");
        let client = sidecar.http();
        let request = std::thread::spawn(move || client.showing(Some(secret)).get(PAYMENTS).unwrap().status);
        sidecar.signal(Signal::CONT);
        assert_eq!(request.join().unwrap(), 200);
    }
    answers(&sidecar, Some("no-such-token"), PAYMENTS, (403, "ACL not found")).unwrap();
    [&mut sidecar, &mut server].into_iter().for_each(Agent::kill);
    fs::remove_dir_all(sidecar.data_directory()).unwrap();
    start_alone(&mut sidecar);
    for path in [PAYMENTS, "/v1/kv/a", "/v1/agent/services"] {
        answers(&sidecar, Some(MANAGEMENT), path, (500, "cannot be checked")).unwrap();
    }
}

#[test]
fn a_revocation_is_in_the_saved_copy_at_once() {
    let mut server = server();
    let revoked = node_token(&server, "other");
    let mut sidecar = sidecar("host", &server).started();
    let file = sidecar.data_directory().join("last-good.state");
    let before = wait::until("the copy is saved", LIMIT, || fs::read(&file));
    delete_token(&server, revoked);
    // Other changes are saved after 30 s.
    wait::until("it is saved again", Duration::from_secs(20), || {
        wait::ensure(fs::read(&file).is_ok_and(|now| now != before), || "unchanged".into())
    });
    [&mut sidecar, &mut server].into_iter().for_each(Agent::kill);
    start_alone(&mut sidecar);
    answers(&sidecar, Some(MANAGEMENT), PAYMENTS, (200, "")).unwrap();
    assert_ne!(sidecar.http().showing(Some(revoked)).get(PAYMENTS).unwrap().status, 200);
}

#[test]
fn a_restarted_agent_lists_all_of_its_services_or_none() {
    let mut server = server();
    let mut sidecar = sidecar("host", &server).started();
    let count =
        |sidecar: &Agent| Ok::<_, String>(sidecar.http().json("/v1/agent/services")?.as_object().unwrap().len());
    wait::until("the copy is saved", LIMIT, || fs::metadata(sidecar.data_directory().join("last-good.state")));
    (0..5).for_each(|number| drop(put(&sidecar, "/v1/agent/service/register", &json!({"Name": format!("s{number}")}))));
    sidecar.kill();
    server.freeze();
    start_alone(&mut sidecar);
    for path in ["/v1/agent/services", "/v1/agent/checks", "/v1/agent/service/s4", "/v1/agent/health/service/name/s4"] {
        let answer = sidecar.http().get(path).unwrap();
        // A slow machine has saved them.
        assert!(answer.status == 503 || count(&sidecar) == Ok(5), "{path}: {} {}", answer.status, answer.text());
    }
    server.signal(Signal::CONT);
    assert_eq!(wait::until("it has loaded them", LIMIT, || count(&sidecar)), 5);

    // After a clean stop, the saved copy has them.
    assert!(sidecar.terminate().success());
    server.kill();
    start_alone(&mut sidecar);
    assert_eq!(count(&sidecar), Ok(5));
}

#[test]
fn an_acknowledged_registration_reaches_the_catalog_or_is_counted() {
    let server = server();
    put(&server, "/v1/acl/policy", &json!({"Name": "open", "Rules": r#"service "open" { policy = "write" }"#}));
    put(&server, "/v1/acl/token/00000000-0000-0000-0000-000000000002", &json!({"Policies": [{"Name": "open"}]}));
    let sidecar = sidecar("host", &server).argument(r#"-hcl=services { name = "closed" }"#).started_unsettled();
    sidecar.http().showing(None).put("/v1/agent/service/register", &json!({"Name": "open"})).unwrap();
    wait_for_answer(&server, Some(MANAGEMENT), "/v1/catalog/service/open", (200, "host"));
    wait_for_metric(&sidecar, "lictor_unsent_services 1");
}

#[test]
fn dns_executes_a_query_with_the_token_of_the_query() {
    let server = server();
    register(&server, "vault", "payments");
    create_query(&server, &json!({"Name": "pay", "Token": MANAGEMENT, "Service": {"Service": "payments"}}));
    for agent in [&sidecar("host", &server).started(), &server] {
        wait::until("the query has its instance", LIMIT, || {
            wait::ensure(agent.dns().ports("pay.query.consul")? == [80], || "no instance".into())
        });
        assert!(agent.dns().ports("payments.service.consul").unwrap().is_empty());
    }
}

#[test]
fn a_token_that_is_deleted_through_a_sidecar_is_refused_there_at_once() {
    let server = server();
    let host = sidecar("host", &server).started();
    let path = "/v1/catalog/services?stale";
    for _ in 0..100 {
        let secret = node_token(&host, "web");
        answers(&host, Some(secret), path, (200, "")).unwrap();
        delete_token(&host, secret);
        answers(&host, Some(secret), path, (403, "ACL not found")).unwrap();
    }
}
