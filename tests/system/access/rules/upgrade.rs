//! Tokens, revocations and registered checks work while nodes of the previous release are upgraded.

use lictor_tests::{former, mocks::web::Web};

use super::*;
use crate::servers::upgrade::upgrade;

const PAYMENTS: &str = "/v1/catalog/service/payments";

#[test]
fn access_rules_hold_whether_servers_or_sidecars_are_upgraded_first() {
    let Some(former) = former::find() else { return };
    let target = Web::start("reached");
    let server = unstarted_server("server").of_program(&former).started();
    register(&server, "vault", "payments");
    token(&server, "reader", r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#);
    let [early, late] = ["early", "late"].map(|name| sidecar(name, &server).of_program(&former));
    let mut agents = [early.argument(USED_MODE).started(), server, late.started()];
    let check = json!({"HTTP": format!("http://127.0.0.1:{}/health", target.port), "Interval": "100ms"});
    for agent in &agents {
        put(agent, "/v1/agent/service/register", &json!({"Name": "web", "Check": check}));
    }
    // The last step restarts an agent that has signed its check meanwhile.
    for (next, status) in [(0, 503), (1, 429), (2, 404), (0, 200)] {
        upgrade(&mut agents[next]);
        target.set_health(status);
        let reader = create_token(&agents[0], &json!({"Policies": [{"Name": "reader"}]}));
        for agent in &agents {
            wait_for_answer(agent, Some(reader), PAYMENTS, (200, "vault"));
            answers(agent, None, PAYMENTS, (200, "[]")).unwrap();
            wait_for_answer(agent, Some(MANAGEMENT), "/v1/agent/checks", (200, &format!("health: {status}")));
        }
        delete_token(&agents[2], reader);
        agents.iter().for_each(|agent| wait_for_answer(agent, Some(reader), PAYMENTS, (403, "ACL not found")));
    }
}
