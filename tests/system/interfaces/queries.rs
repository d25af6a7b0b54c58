//! Prepared queries through sidecars, which hold a copy of all queries: a query written at one sidecar works at every
//! other, also while every server is down, and still exists after their restart.

use std::time::Duration;

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{agent::Agent, cluster::Cluster, dns::Transport, tier, wait};
use serde_json::{Value, json};

/// Longest time to wait for a condition between the parts of a test.
const LIMIT: Duration = Duration::from_secs(20);

fn send(agent: &Agent, method: &str, path: &str, body: &Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = agent.http().send(method, path, &[], body.as_bytes()).unwrap();
    assert_eq!(answer.status, 200, "{method} {path}: {}", answer.text());
    serde_json::from_slice(&answer.body).unwrap_or_default()
}

fn create(agent: &Agent, query: &Value) -> String {
    send(agent, "POST", "/v1/query", query)["ID"].as_str().unwrap().to_owned()
}

/// Checks that the query and the template return the same through HTTP and DNS, with or without a leader.
fn answers(agent: &Agent, leads: bool) -> Result<(), String> {
    for name in ["my-web", "geo-web"] {
        for mode in ["", "?stale", "?near=_agent"] {
            let answer = agent.http().json(&format!("/v1/query/{name}/execute{mode}"))?;
            let port = &answer["Nodes"][0]["Service"]["Port"];
            let as_wanted = *port == 80 && answer["Service"] == "web" && answer["KnownLeader"] == leads;
            wait::ensure(as_wanted, || format!("{name}{mode} at {}: {answer}", agent.name))?;
        }
        let explained = agent.http().json(&format!("/v1/query/{name}/explain"))?;
        wait::ensure(explained["Query"]["Service"]["Service"] == "web", || explained.to_string())?;
        let answer = agent.dns().ask(Transport::Udp, &format!("{name}.query.consul"), RecordType::SRV)?;
        let ttls: Vec<u32> = answer.answers.iter().map(|record| record.ttl).collect();
        wait::ensure(ttls == [7], || format!("{name} at {}: {answer}", agent.name))?;
    }
    let ports = agent.dns().ports("_my-web._tcp.query.consul")?;
    wait::ensure(ports == [80], || format!("{ports:?}"))?;
    let absent = agent.dns().ask(Transport::Tcp, "absent.query.consul", RecordType::A)?.metadata.response_code;
    wait::ensure(absent == ResponseCode::NXDomain, || absent.to_string())
}

fn is_gone(agent: &Agent, name: &str) -> Result<(), String> {
    let status = agent.http().get(&format!("/v1/query/{name}/execute?stale"))?.status;
    wait::ensure(status == 404, || format!("{name} at {}: {status}", agent.name))
}

#[test]
fn a_query_written_at_one_host_is_answered_at_every_other_with_and_without_servers() {
    let keep = |agent: Agent| agent.argument("-hcl=leave_on_terminate = false");
    let mut cluster = Cluster::start_with(3, 2, keep);
    let dns = json!({"TTL": "7s"});
    let writer = &cluster.sidecars[0];
    writer.http().put("/v1/agent/service/register", &json!({"ID": "web-1", "Name": "web", "Port": 80})).unwrap();
    let id = create(writer, &json!({"Name": "my-web", "Token": "s3cret", "Service": {"Service": "other"}, "DNS": dns}));
    let update =
        json!({"Name": "my-web", "Token": "s3cret", "Service": {"Service": "web", "Near": "_agent"}, "DNS": dns});
    send(writer, "PUT", &format!("/v1/query/{id}"), &update);
    // The agent that wrote the query uses it immediately.
    assert_eq!(writer.http().json("/v1/query/my-web/explain?stale").unwrap()["Query"]["Service"]["Service"], "web");
    let template = json!({"Type": "name_prefix_match", "Regexp": "^geo-(.+)$"});
    create(writer, &json!({"Name": "geo-", "Template": template, "Service": {"Service": "${match(1)}"}, "DNS": dns}));
    for agent in cluster.agents() {
        wait::until("it is answered everywhere", LIMIT, || answers(agent, true));
        let shown = agent.http().get("/v1/query").unwrap().text();
        assert!(shown.contains("<hidden>") && !shown.contains("s3cret"), "{shown}");
    }

    let session = send(&cluster.sidecars[1], "PUT", "/v1/session/create", &json!({"LockDelay": "0s"}));
    let session = session["ID"].as_str().unwrap();
    create(&cluster.sidecars[1], &json!({"Name": "bound", "Session": session, "Service": {"Service": "web"}}));
    assert_eq!(cluster.sidecars[0].http().get("/v1/query/bound/execute").unwrap().status, 200);
    send(&cluster.sidecars[0], "PUT", &format!("/v1/session/destroy/{session}"), &Value::Null);
    for agent in cluster.agents() {
        wait::until("it went with its session", LIMIT, || is_gone(agent, "bound"));
    }

    cluster.kill_servers();
    for host in &cluster.sidecars {
        wait::until("it is answered without servers", LIMIT, || answers(host, false));
    }
    let refused = cluster.sidecars[0].http().send("DELETE", &format!("/v1/query/{id}"), &[], b"").unwrap();
    assert_eq!(refused.status, 500, "{}", refused.text());
    // A restarted host loads the queries from its saved state.
    assert!(cluster.sidecars[0].terminate().success());
    cluster.sidecars[0].start();
    wait::until("a host that has just started answers", LIMIT, || answers(&cluster.sidecars[0], false));

    for server in &mut cluster.servers {
        server.start();
    }
    cluster.settle();
    for agent in cluster.agents() {
        wait::until("it is answered again", LIMIT, || answers(agent, true));
    }
    send(&cluster.sidecars[1], "DELETE", &format!("/v1/query/{id}"), &Value::Null);
    for agent in cluster.agents() {
        wait::until("it is deleted everywhere", LIMIT, || is_gone(agent, "my-web"));
    }
}

#[tier(quick)]
#[test]
fn only_acl_write_reads_the_token_of_a_query_and_can_write_it_back() {
    const MANAGEMENT: &str = "9e1d1e4f-0000-4000-8000-000000000001";
    const WEAKER: &str = "9e1d1e4f-0000-4000-8000-000000000002";
    const SECRET: &str = "9e1d1e4f-0000-4000-8000-000000000003";
    let acl = format!(
        r#"-hcl=acl {{ enabled = true default_policy = "deny"
            tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }} }}"#
    );
    let mut cluster = Cluster::start_with(1, 1, |agent| agent.argument(&acl).with_token(MANAGEMENT));
    let sidecar = &cluster.sidecars[0];
    let rules = r#"acl = "read" query_prefix "" { policy = "write" }"#;
    send(sidecar, "PUT", "/v1/acl/policy", &json!({"Name": "weaker", "Rules": rules}));
    send(sidecar, "PUT", "/v1/acl/token", &json!({"SecretID": WEAKER, "Policies": [{"Name": "weaker"}]}));
    let id = create(sidecar, &json!({"Name": "q", "Service": {"Service": "web"}}));
    let own = format!("/v1/query/{id}");

    // The query gets its token while a read waits at the sidecar, or just before.
    let index = sidecar.http().get(&own).unwrap().header("x-consul-index").unwrap().to_owned();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| sidecar.http().with_time_out(LIMIT).json(&format!("{own}?index={index}")));
        send(&cluster.servers[0], "PUT", &own, &json!({"Name": "q", "Token": SECRET, "Service": {"Service": "web"}}));
        assert_eq!(waiting.join().unwrap().unwrap()[0]["Token"], SECRET);
    });
    for agent in cluster.agents() {
        for (path, pointer) in [("/v1/query", "/0/Token"), (&own, "/0/Token"), ("/v1/query/q/explain", "/Query/Token")]
        {
            for mode in ["", "?stale", "?cached"] {
                // Each caller follows the other, so that it would get the other's cached response.
                for (token, expected) in [(MANAGEMENT, SECRET), (WEAKER, "<hidden>")].repeat(3) {
                    let answer = agent.http().showing(Some(token)).json(&format!("{path}{mode}")).unwrap();
                    assert_eq!(answer.pointer(pointer).unwrap(), expected, "{path}{mode} at {}", agent.name);
                }
            }
        }
        let mut query = agent.http().json(&own).unwrap()[0].clone();
        query["DNS"]["TTL"] = "5s".into();
        send(agent, "PUT", &own, &query);
        assert_eq!(agent.http().json(&own).unwrap()[0]["Token"], SECRET);
    }

    // The sidecar has kept nothing of these responses.
    cluster.kill_servers();
    wait::until("the sidecar answers from its copy", LIMIT, || {
        let answer = cluster.sidecars[0].http().json("/v1/query?stale")?;
        wait::ensure(answer[0]["Token"] == "<hidden>", || answer.to_string())
    });
}
