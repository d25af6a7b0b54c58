//! The real Envoy as a proxy of the mesh, started by `lictor connect envoy`.

use std::process::Command;

use lictor_tests::{binary, child, process::Process, python, tier};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use rustix::process::Signal;

use super::{
    proxy::{self, Runner, Scene, wait_for_call},
    tls::{Leaf, Roots, dial},
    *,
};

fn command(agent: &Agent, token: &str, service: &str, admin_port: u16) -> Command {
    let mut command = child::command(binary::path("lictor"));
    command.args(["connect", "envoy", "-sidecar-for", service]).env("CONSUL_HTTP_TOKEN", token);
    command.arg(format!("-http-addr={}", agent.address(agent.ports.http)));
    command.arg(format!("-grpc-addr={}", agent.address(agent.ports.grpc)));
    command.arg(format!("-admin-bind=127.0.0.1:{admin_port}"));
    // A killed command leaves its bootstrap behind.
    command.env("TMPDIR", agent.directory());
    command
}

fn start_with(agent: &Agent, token: &str, service: &str, admin_port: u16) -> Process {
    let mut command = command(agent, token, service, admin_port);
    command.arg("-envoy-binary").arg(python::packages("tests/xds").join("envoy/_bin/envoy"));
    // A connection that a change would drain ends within the test.
    command.args(["--", "--concurrency", "1", "--drain-time-s", "1", "-l", "warning"]);
    Process::start(&format!("envoy-{service}"), agent.directory(), &mut command)
}

pub(super) fn start(agent: &Agent, token: &str, service: &str) -> Process {
    start_with(agent, token, service, ports::free())
}

fn get(port: u16, path: &str) -> Result<String, String> {
    let mut stream = connect(port)?;
    let mut response = String::new();
    let request = format!("GET {path} HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n");
    stream
        .write_all(request.as_bytes())
        .and_then(|()| stream.read_to_string(&mut response))
        .map_err(|error| error.to_string())?;
    Ok(response)
}

fn wait_until_closed(port: u16) {
    wait::until("the call fails", LIMIT, || call(port).err().ok_or("it works"));
}

#[tier(programs)]
#[test]
fn no_call_fails_during_renewals_and_a_rotation() {
    Scene::start(Runner::Envoy).no_call_fails_during_renewals_and_a_rotation();
}

#[tier(programs)]
#[test]
fn a_distrust_closes_open_connections() {
    Scene::start(Runner::Envoy).a_distrust_closes_open_connections();
}

#[tier(programs)]
#[test]
fn calls_outlast_the_servers_and_a_reboot() {
    Scene::start(Runner::Envoy).calls_outlast_the_servers_and_a_reboot();
}

#[tier(programs)]
#[test]
fn a_restart_of_the_agents_cuts_no_call_and_the_end_of_a_token_closes_the_port() {
    let mut scene = Scene::start(Runner::Envoy);
    let open = connect(scene.from_web).unwrap();
    let both_work = || match [call(scene.from_web), greet(&open)] {
        [Ok(_), Ok(_)] => Ok(()),
        failed => Err(format!("{failed:?}")),
    };
    scene.cluster.sidecars.iter_mut().for_each(Agent::kill);
    both_work().unwrap();
    scene.cluster.sidecars.iter_mut().for_each(Agent::start);

    // A new port shows that an Envoy has its agent again.
    for (host, service) in scene.cluster.sidecars.iter().zip(["web", "db"]) {
        let path = format!("/v1/agent/service/{service}-sidecar-proxy");
        let mut proxy = wait::until("the registration", LIMIT, || host.http().json(&path));
        let further = ports::free();
        let mut upstreams = proxy["Proxy"]["Upstreams"].as_array().cloned().unwrap_or_default();
        upstreams.push(json!({"DestinationName": "further", "LocalBindPort": further}));
        proxy["Proxy"]["Upstreams"] = upstreams.into();
        let again = json!({"Name": proxy["Service"], "Kind": proxy["Kind"], "Address": proxy["Address"], "Port": proxy["Port"], "Proxy": proxy["Proxy"]});
        host.http().put("/v1/agent/service/register", &again).unwrap();
        wait::until("the new upstream", LIMIT, || both_work().map(|()| connect(further)).unwrap());
    }
    wait::hold("calls work", Duration::from_secs(3), both_work);

    intend(scene.server(), "cron", "db", "allow");
    wait_for_call(scene.from_cron);
    let own = with_token(scene.server(), scene.tokens[2]).json("/v1/acl/token/self").unwrap();
    admin(&scene.cluster, &["acl", "token", "delete", "-accessor-id", own["AccessorID"].as_str().unwrap()]);
    wait::until("the public port closes", LIMIT, || connect(scene.public_port).err().ok_or("it is open"));
}

#[tier(programs)]
#[test]
fn a_taken_port_opens_later_and_one_without_a_registration_closes() {
    let mut cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let db = Echo::start("db");
    let own = token(&cluster, "db");
    let (upstream, taken, _) = ports::bound();
    let public_port = register(host, own, "db", db.port, &[("db", upstream)]);
    intend(host, "db", "db", "allow");
    let _envoy = start(host, own, "db");
    wait::until("the public port opens", LIMIT, || connect(public_port));
    wait::until("the agent logs the rejection", LIMIT, || wait::ensure(host.log().contains("rejected"), || host.log()));
    drop(taken);
    wait_for_call(upstream);

    host.http().require("PUT", "/v1/agent/service/deregister/db", b"").unwrap();
    let host = &mut cluster.sidecars[0];
    host.terminate();
    host.start();
    wait::until("the public port closes", 2 * LIMIT, || connect(public_port).err().ok_or("it is open"));
    connect(upstream).unwrap();
}

#[tier(programs)]
#[test]
fn on_random_intentions_envoy_decides_as_authorize_and_check_do() {
    let cluster = cluster(1, 0);
    let agent = &cluster.servers[0];
    let db = Echo::start("db");
    let own = token(&cluster, "db");
    let port = register(agent, own, "db", db.port, &[]);
    let _envoy = start(agent, own, "db");
    let roots = Roots::read(agent).unwrap();
    let sources = ["*", "web", "web.api", "kv", "é"];
    // The last but one is É in a URI.
    let callers = ["WEB", "web.api", "web-api", "Kv", "%C3%89", "other"];
    let leaves = callers.map(|name| Leaf::read(&agent.http(), name).unwrap());

    let mut random = SmallRng::seed_from_u64(1);
    for round in 0..12 {
        for destination in ["db", "*"] {
            let mut rows = Vec::new();
            for source in sources {
                // In the first round, Consul's Envoy would let `web` in.
                let action = match (round, source, destination) {
                    (0, "*", "db") => "deny",
                    (0, "web", "*") => "allow",
                    (0, ..) => continue,
                    _ if random.random_bool(0.5) => continue,
                    _ => ["allow", "deny"][random.random_range(0..2)],
                };
                rows.push(json!({"Name": source, "Action": action}));
            }
            rows.push(json!({"Name": format!("round-{round}"), "Action": "allow"}));
            let entry = json!({"Kind": "service-intentions", "Name": destination, "Sources": rows});
            agent.http().put("/v1/config", &entry).unwrap();
        }

        let decide = |name: &str| {
            let path = format!("/v1/connect/intentions/check?source={name}&destination=db");
            let checked = agent.http().json(&path).unwrap()["Allowed"] == true;
            assert_eq!(authorized(&agent.http(), name, "db"), Ok(checked), "{name}");
            checked
        };
        let expected = callers.map(decide);
        wait::until(&format!("Envoy agrees in round {round}"), LIMIT, || {
            connect(port)?;
            let found = leaves.each_ref().map(|leaf| dial(port, leaf, &roots).is_ok());
            wait::ensure(found == expected, || format!("{found:?}, and not {expected:?}"))
        });
    }
}

#[tier(programs)]
#[test]
fn envoy_and_the_own_proxy_call_each_other() {
    let cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let [db, mail] = ["db", "mail"].map(Echo::start);
    let [to_db, to_mail, by_query, to_stock] = [(); 4].map(|()| ports::free());
    let tokens = ["db", "mail"].map(|service| token(&cluster, service));
    intend(host, "*", "*", "allow");
    host.http().require("POST", "/v1/query", br#"{"Name": "near", "Service": {"Service": "mail"}}"#).unwrap();
    let mail_port = register(host, tokens[1], "mail", mail.port, &[("db", to_db)]);
    let outdated = json!({"Service": "stock", "Port": mail_port, "Connect": {"Native": true}});
    host.http()
        .put("/v1/catalog/register", &json!({"Node": "former", "Address": "127.0.0.1", "Service": outdated}))
        .unwrap();

    let upstreams = json!([
        {"DestinationName": "mail", "LocalBindPort": to_mail},
        {"DestinationName": "stock", "LocalBindPort": to_stock},
        {"DestinationName": "near", "DestinationType": "prepared_query", "LocalBindPort": by_query},
    ]);
    let check = json!([{"Name": "ready", "TTL": "1h", "Status": "passing"}]);
    let sidecar = json!({"Port": ports::free(), "Checks": check, "Proxy": {"Upstreams": upstreams}});
    let service =
        json!({"Name": "db", "Address": "127.0.0.1", "Port": db.port, "Connect": {"SidecarService": sidecar}});
    host.http().put("/v1/agent/service/register", &service).unwrap();
    let mut envoy = start(host, tokens[0], "db");
    let _own = proxy::start(host, tokens[1], "mail", &["-sidecar-for=mail"]);

    wait_for_call(to_db);
    for port in [to_mail, by_query] {
        assert_eq!(wait::until("Envoy calls", LIMIT, || call(port)), "mail hello");
    }
    assert!(call(to_stock).is_err(), "that instance has the certificate of another service");
    host.http().require("PUT", "/v1/agent/check/fail/service:mail-sidecar-proxy", b"").unwrap();
    wait_until_closed(to_mail);
    wait_until_closed(by_query);

    envoy.signal(Signal::TERM);
    assert!(envoy.wait(LIMIT).success());
    assert!(connect(to_mail).is_err());
}

#[tier(programs)]
#[test]
fn exposed_paths_and_metrics_show_nothing_else() {
    let cluster = cluster(1, 0);
    let agent = &cluster.servers[0];
    let application = Echo::serving(|mut stream| {
        let request: Vec<_> =
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{}", request[0])
    });
    let [exposed, prometheus, stats, admin_port] = [(); 4].map(|()| ports::free());
    let config = json!({"envoy_stats_bind_addr": format!("127.0.0.1:{stats}")});
    agent.http().put("/v1/config", &json!({"Kind": "proxy-defaults", "Name": "global", "Config": config})).unwrap();
    let proxy = json!({
        "Config": {"envoy_prometheus_bind_addr": format!("127.0.0.1:{prometheus}"), "envoy_stats_tags": ["nomad.job=shop"], "max_inbound_connections": 9},
        "Expose": {"Paths": [{"Path": "/health", "LocalPathPort": application.port, "ListenerPort": exposed}]},
        "Upstreams": [{"DestinationName": "db", "LocalBindPort": ports::free()}],
    });
    let sidecar = json!({"Port": ports::free(), "Proxy": proxy});
    let service = json!({"Name": "web", "Address": "127.0.0.1", "Port": 1, "Connect": {"SidecarService": sidecar}});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
    let _envoy = start_with(agent, token(&cluster, "web"), "web", admin_port);

    assert_has(
        &wait::until("the exposed path", LIMIT, || get(exposed, "/health?full")),
        &["200 OK", "GET /health?full "],
    );
    let tags = [
        r#"nomad_job="shop""#,
        r#"consul_source_service="web""#,
        r#"consul_destination_service="db""#,
        r#"consul_upstream_service="db""#,
    ];
    // The upstream's listener has its own response, which may come later.
    wait::until("the tags of the metrics", LIMIT, || {
        let metrics = get(prometheus, "/metrics")?;
        tags.iter().find(|tag| !metrics.contains(*tag)).map_or(Ok(()), |tag| Err(format!("no {tag}")))
    });
    let rejections = get(stats, "/stats?filter=update_rejected").unwrap();
    assert!(rejections.contains("lds.update_rejected: 0") && !rejections.contains("rejected: 1"), "{rejections}");
    for (port, path) in
        [(exposed, "/health/more"), (exposed, "/admin"), (prometheus, "/config_dump"), (stats, "/stats/../config_dump")]
    {
        assert_has(&get(port, path).unwrap(), &["404 Not Found"]);
    }
    assert!(!get(admin_port, "/config_dump").unwrap().contains("PRIVATE KEY"));
}

#[test]
fn the_bootstrap_needs_a_registration_that_can_be_enforced() {
    let cluster = cluster(1, 0);
    let agent = &cluster.servers[0];
    let description = agent.http().json("/v1/agent/self").unwrap();
    assert_eq!(
        [&description["DebugConfig"]["GRPCPort"], &description["xDS"]["Ports"]["Plaintext"]],
        [agent.ports.grpc; 2].map(Value::from).each_ref()
    );

    let web = token(&cluster, "web");
    for (proxy, succeeds, expected) in [
        (json!({}), true, web),
        (json!({"Mode": "transparent"}), true, "the transparent mode has no effect"),
        (json!({"Config": {"envoy_dogstatsd_url": "udp://127.0.0.1:8125"}}), true, "DogStatsdSink"),
        (
            json!({"Config": {"envoy_extra_static_clusters_json": r#"{"name": "a"}, {"name": "b"}"#}}),
            true,
            r#""name": "b""#,
        ),
        (json!({"Config": {"envoy_tracing_json": "{"}}), false, "envoy_tracing_json is not valid JSON"),
        (json!({"Config": {"envoy_prometheus_bind_addr": "9102"}}), false, "(give IP:PORT)"),
        (json!({"Config": {"envoy_public_listener_json": "{}"}}), false, "may be meant to keep callers out"),
        (json!({"EnvoyExtensions": [{"Name": "builtin/ext-authz"}]}), false, "EnvoyExtensions is not supported"),
    ] {
        let service = json!({"Name": "web", "Port": 1, "Connect": {"SidecarService": {"Proxy": proxy}}});
        agent.http().put("/v1/agent/service/register", &service).unwrap();
        let output = command(agent, web, "web", 1).arg("-bootstrap").output().unwrap();
        assert_eq!(output.status.success(), succeeds, "{proxy}");
        assert_has(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat()), &[expected]);
    }
}
