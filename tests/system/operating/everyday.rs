//! Everyday commands on a cluster from `init`: `status`, drains of a host and of a share, undoing keys, and a missing token.

use lictor_tests::{cluster::Cluster, former};

use super::*;

/// Runs a command of the operator. Returns the exit code, and the output with single spaces.
pub(super) fn admin(cluster: &Cluster, command: &str) -> (i32, String) {
    let output = cluster.files().admin(&command.split(' ').collect::<Vec<_>>()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[track_caller]
pub(super) fn expect(cluster: &Cluster, command: &str, code: i32, text: &str) -> String {
    let (found, output) = admin(cluster, command);
    assert!(found == code && output.contains(text), "{command}: {found}: {output}");
    output
}

/// Registers `(node, service, status)`. An instance's ID is `SERVICE-NODE`.
fn register_all(cluster: &Cluster, instances: &[(&str, &str, &str)]) {
    for (node, service, status) in instances {
        let id = format!("{service}-{node}");
        let check =
            json!({"CheckID": id, "Name": "port", "ServiceID": id, "Status": status, "Output": "first\nsecond"});
        let mut body =
            json!({"Node": node, "Address": "127.0.0.9", "Service": {"ID": id, "Service": service, "Port": 80}});
        if !status.is_empty() {
            body["Check"] = check;
        }
        put(&cluster.servers[0], "/v1/catalog/register", &body);
    }
}

pub(super) fn new_token(cluster: &Cluster, rules: &str) -> String {
    put(&cluster.servers[0], "/v1/acl/policy", &json!({"Name": "limited", "Rules": rules}));
    let token = expect(cluster, "acl token create -policy-name=limited -expires-ttl=1d -format=json", 0, "Expiration");
    serde_json::from_str::<Value>(&token).unwrap()["SecretID"].as_str().unwrap().into()
}

#[test]
fn status_has_failing_services_first_also_without_servers() {
    let mut cluster = Cluster::init(1, 1);
    register_all(
        &cluster,
        &[
            ("a", "api", "warning"),
            ("a", "old", "critical"),
            ("a", "web", ""),
            ("b", "web", "critical"),
            ("b", "work", "critical"),
        ],
    );
    expect(&cluster, "drain old -reason=retired", 0, "no traffic");

    let rows = "work down 0 0 1 0 web degraded 1 0 1 0 old drained 0 0 0 1 api warning 0 1 0 0";
    expect(&cluster, "status", 2, &format!("{rows} consul passing 1 0 0 0 Node"));
    expect(&cluster, "status -failing", 2, &format!("{rows} Node"));
    expect(&cluster, "status WEB", 0, "Output b web-b port critical first 1 service: degraded");
    expect(&cluster, "status -service=work -format=json", 2, r#""Status": "down""#);
    expect(&cluster, "status wbe", 1, "lictor why wbe");

    let sidecar = &cluster.sidecars[0];
    let at_sidecar = format!("status -http-addr=http://{}", sidecar.address(sidecar.ports.http));
    expect(&cluster, &at_sidecar, 2, rows);
    cluster.kill_servers();
    expect(&cluster, &format!("{at_sidecar} -stale"), 2, rows);
    wait::until("status notices the loss", LIMIT, || {
        let (_, output) = admin(&cluster, &at_sidecar);
        wait::ensure(output.contains(rows) && output.contains("No leader is known"), || output.clone())
    });
}

/// Runs `status` at an agent until it has this exit code and all these texts.
fn wait_for_status(cluster: &Cluster, agent: &Agent, flags: &str, code: i32, texts: &[&str]) -> String {
    let command = format!("status{flags} -http-addr=http://{}", agent.address(agent.ports.http));
    wait::until(&format!("`{command}` prints {texts:?}"), 2 * LIMIT, || match admin(cluster, &command) {
        (found, output) if found == code && texts.iter().all(|text| output.contains(text)) => Ok(output),
        (found, output) => Err(format!("{found}: {output}")),
    })
}

#[test]
fn status_names_missing_servers_and_doubted_instances() {
    let mut cluster = Cluster::init(3, 2);
    for (host, service) in [(0, "web"), (1, "web"), (0, "api")] {
        let check = json!({"CheckID": service, "TTL": "1h", "Status": "passing"});
        put(&cluster.sidecars[host], "/v1/agent/service/register", &json!({"Name": service, "Check": check}));
    }
    let narrow = new_token(&cluster, r#"node_prefix "sidecar" { policy = "read" } service "web" { policy = "read" }"#);
    for agent in [&cluster.servers[0], &cluster.sidecars[0]] {
        wait_for_status(&cluster, agent, " -stale", 0, &["api passing 1", "web passing 2"]);
        let outage = agent.http().json("/v1/lictor/outage");
        assert_eq!(outage, Ok(json!({"Servers": [], "Hints": [], "Services": {}})));
    }

    cluster.servers[1..].iter_mut().for_each(Agent::kill);
    cluster.sidecars[1].kill();
    let [first, second, third] = [0, 1, 2].map(|at| cluster.servers[at].name.clone());
    let missing = format!("s old Missing servers: {second}, {third}");
    let gone = ["sidecar-2 (host) - doubted host is gone", "sidecar-2 web web doubted host is gone"];
    for agent in [&cluster.servers[0], &cluster.sidecars[0]] {
        wait_for_status(&cluster, agent, "", 0, &["web degraded 1 0 0 0", gone[0], gone[1], &missing]);
    }

    let server = &cluster.servers[0];
    put(&cluster.sidecars[0], "/v1/agent/check/fail/api", &Value::Null);
    let api = wait_for_status(&cluster, server, " api", 2, &["sidecar-1 api api doubted failed on its host"]);
    assert!(api.contains("1 service: down") && !api.contains("sidecar-2"), "{api}");
    let fields = [r#""Doubted": 1"#, r#""Kind": "reported""#, "AgeSeconds", "MissingServers"];
    wait_for_status(&cluster, server, " -format=json -datacenter=dc1", 2, &fields);
    assert_eq!(server.http().json("/v1/lictor/outage?dc=dc2").unwrap()["Hints"], json!([]));

    let filtered = wait_for_status(&cluster, server, &format!(" -token={narrow}"), 0, &gone);
    assert!(!filtered.contains("api") && !filtered.contains(&second), "{filtered}");

    cluster.servers[0].kill();
    let missing = format!("Missing servers: {first}, {second}, {third}");
    wait_for_status(&cluster, &cluster.sidecars[0], "", 2, &["consul down 0 0 0 0", &missing]);
}

#[test]
fn status_has_the_age_of_an_earlier_releases_data() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::init_with(&former, 1, 1, |agent| agent.of_program(&former));
    let token = cluster.files().token();
    wait_for_output(&cluster.sidecars[0], token, "status", &["consul"]);
    cluster.kill_servers();
    wait_for_status(&cluster, &cluster.sidecars[0], "", 0, &["consul passing 1 0 0 0", "The data is"]);
}

#[test]
fn a_host_is_drained_wholly_or_not_at_all() {
    let cluster = Cluster::init(1, 0);
    register_all(&cluster, &[("a", "api", ""), ("b", "api", ""), ("a", "web", "passing"), ("b", "web", "critical")]);
    let limited = new_token(&cluster, &format!(r#"{READS_CATALOG} service "api" {{ policy = "write" }}"#));

    expect(&cluster, "drain -node=a -reason=kernel", 1, r#"last healthy instances of "web""#);
    expect(&cluster, &format!("drain -node=a -reason=kernel -force -token={limited}"), 1, r#"service:write on "web""#);
    expect(&cluster, "drain -node=c -reason=kernel", 1, r#"No service was found on node "c""#);
    expect(&cluster, "drain -list", 0, "There are no drains");

    register_all(&cluster, &[("b", "web", "passing")]);
    expect(&cluster, "drain api -node=a -reason=corrupt -for=3d", 0, "(in 3d)");
    expect(&cluster, "drain -node=a -reason=kernel -datacenter=dc1", 0, "(in 3d) corrupt");
    expect(&cluster, "status", 0, "api passing 1 0 0 1 consul passing 1 0 0 0 web passing 1 0 0 1");
    expect(&cluster, "undrain -node=A", 0, "corrupt");
    expect(&cluster, "status", 0, "api passing 2 0 0 0 consul passing 1 0 0 0 web passing 2 0 0 0");
    expect(&cluster, "undrain -node=a", 1, "There is no drain");
    expect(&cluster, "undrain -node=a -datacenter=dc1", 1, "lictor drain -list -datacenter=dc1");

    expect(&cluster, "drain -node=a -reason=kernel -for=1w", 1, "h, d)");
    expect(&cluster, "drain web -node=a -share=5% -reason=canary", 0, "get 5.0%");
    expect(&cluster, "drain -node=a -reason=kernel", 1, r#""web" would lose the weight"#);
    expect(&cluster, "drain -node=a -weight=3 -reason=slow", 0, r#"weight 1 of "web", which was set for "canary""#);
}

#[test]
fn a_token_that_sees_part_of_a_host_ends_none_of_its_drains() {
    let cluster = Cluster::init(1, 0);
    register_all(&cluster, &[("a", "api", ""), ("a", "web", "")]);
    let narrow = new_token(&cluster, r#"node "a" { policy = "read" } service "api" { policy = "write" }"#);
    expect(&cluster, "drain -node=a -reason=kernel -force", 0, "kernel");

    expect(&cluster, &format!("undrain -node=a -token={narrow}"), 1, "may not read all services");
    expect(&cluster, &format!("drain -list -service=web -token={narrow}"), 0, "selectors that you may read");
    expect(&cluster, "status", 0, "api drained 0 0 0 1 web drained 0 0 0 1");
}

#[test]
fn a_canary_gets_its_share_with_default_weights() {
    let cluster = Cluster::init(1, 0);
    register_all(&cluster, &[("a", "web", ""), ("b", "web", "passing")]);
    let weights = || {
        let instances = cluster.servers[0].http().json("/v1/health/service/web").unwrap();
        [0, 1].map(|at| instances[at]["Service"]["Weights"]["Passing"].clone())
    };

    expect(&cluster, "drain web -id=web-b -weight=1 -reason=canary", 0, "use -share");
    expect(&cluster, "drain web -id=web-b -share=5% -reason=canary", 0, "get 5.0%");
    assert_eq!(weights(), [19, 1]);
    expect(&cluster, "drain -list -node=b", 0, "no drains with these selectors");
    expect(&cluster, "drain web -id=web-b -share=25% -reason=canary", 0, "get 25.0%");
    assert_eq!(weights(), [3, 1]);
    expect(&cluster, "drain web -id=web-a -share=5% -reason=second", 1, "another drain sets a weight");
    expect(&cluster, "drain web -id=web-b -weight=50 -reason=canary", 0, "Another drain sets weight 3");
    expect(&cluster, "undrain web", 0, "The drain has ended");
    assert_eq!(weights(), [1, 1]);
}

#[test]
fn an_operators_commands_leave_a_service_unused() {
    let cluster = Cluster::init(1, 0);
    register_all(&cluster, &[("a", "idle", ""), ("b", "idle", "")]);
    expect(&cluster, "drain -node=a -reason=kernel", 0, "kernel");
    expect(&cluster, "undrain -node=a", 0, "ended");
    expect(&cluster, "drain idle -id=idle-b -share=5% -reason=canary", 0, "get 5.0%");
    expect(&cluster, "status idle", 0, "passing");

    // A report with this lookup also has all earlier ones.
    cluster.servers[0].http().get("/v1/health/service/marker").unwrap();
    wait::until("the agent reports", LIMIT, || {
        let (_, output) = admin(&cluster, "consumers -missing");
        wait::ensure(output.contains("marker"), || output.clone())
    });
    expect(&cluster, "consumers -unused", 0, "idle 2 none known");
}

#[test]
fn the_command_in_a_refusal_works_as_printed() {
    let cluster = Cluster::init(1, 0);
    let reader = new_token(&cluster, READS_CATALOG);
    let output = expect(&cluster, &format!("kv put -token={reader} a 1"), 1, "lacks the permission");
    let (_, command) = output.rsplit_once(": lictor ").unwrap();
    expect(&cluster, command, 0, "service_prefix");
}

#[test]
fn a_restore_says_what_it_did_and_how_to_undo_it() {
    let cluster = Cluster::init(1, 0);
    let write = |commands: &[&str]| commands.iter().for_each(|command| _ = expect(&cluster, command, 0, "Success"));
    write(&["kv put app/a 1", "kv put app/b 1"]);
    let point = cluster.servers[0].http().json("/v1/kv/app/b").unwrap()[0]["ModifyIndex"].take();
    write(&["kv put app/a 2", "kv delete app/b", "kv put app/c 2", "kv put app/d 2"]);

    let restore = format!("kv restore -recurse -to={point} app/");
    let output = expect(&cluster, &restore, 0, "1 created, 1 changed, 2 deleted, to the state of 20");
    let (_, undo) = output.split_once("To undo this: lictor ").unwrap();
    expect(&cluster, undo, 0, "Restored 4 keys");
    assert_eq!(admin(&cluster, "kv get -recurse app/").1, "app/a:2 app/c:2 app/d:2");

    write(&["kv delete -recurse app/"]);
    expect(&cluster, "kv restore -recurse -undo app/", 0, "3 created, 0 changed, 0 deleted");
    expect(&cluster, "kv restore -recurse -undo app/", 1, "part of a restore");
    let address = format!("-http-addr=http://{}", cluster.servers[0].address(8500));
    expect(&cluster, &format!("kv restore {address} -undo app/a"), 0, "To undo this: lictor kv restore -http-addr=");
    expect(&cluster, "kv restore -undo other", 1, "no change");
}

#[test]
fn an_empty_list_names_the_missing_token_only_on_standard_error() {
    let cluster = Cluster::init(1, 1);
    for (command, code, out) in [
        ("members", 2, ""),
        ("catalog services", 0, ""),
        ("catalog nodes", 0, ""),
        ("kv export", 0, "[]\n"),
        ("kv get -keys", 0, ""),
        ("kv get -recurse", 0, ""),
        ("history web -since=2026-01-31", 0, ""),
        ("kv restore -recurse -undo app/", 1, ""),
        ("drain -list", 0, ""),
        ("status", 1, "No services\n"),
    ] {
        let output = cluster.sidecars[0].command(&command.split(' ').collect::<Vec<_>>());
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(code), out.as_bytes()), "{command}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("No token was given"), "{command}: {output:?}");
    }
    assert_eq!(admin(&cluster, "kv export"), (0, "[]".into()));
    expect(&cluster, &format!("members -http-addr=http://{}", cluster.servers[0].address(8501)), 1, "https://");
}

#[test]
fn a_service_whose_name_fits_in_no_path_is_drained_and_removed() {
    let cluster = Cluster::init(1, 1);
    let host = &cluster.sidecars[0];
    let names = ["/shop", "..", "web/../db"];
    for name in names.into_iter().chain(["shop"]) {
        put(host, "/v1/agent/service/register", &json!({"Name": name}));
    }
    register_all(&cluster, &[("b", "db", ""), ("b", "shop", "")]);
    let instances_of_shop = || host.http().json("/v1/health/service/?path-name=%2Fshop&passing").unwrap();
    wait::until("the catalog has all", LIMIT, || {
        let services = admin(&cluster, "catalog services -node=sidecar-1").1;
        wait::ensure(services.split(' ').count() == 4, || services)
    });
    assert_eq!(instances_of_shop()[0]["Service"]["Service"], "/shop");

    expect(&cluster, "drain -node=sidecar-1 -reason=kernel", 1, r#"instances of "..", "/shop", "web/../db":"#);
    expect(&cluster, "drain -list", 0, "There are no drains");
    expect(&cluster, "drain -node=sidecar-1 -reason=kernel -force", 0, "web/../db sidecar-1 any 1 no traffic");
    assert_eq!(instances_of_shop(), json!([]));
    expect(&cluster, "drain -list db", 0, "There are no drains");
    expect(&cluster, "undrain -node=sidecar-1", 0, "/shop");
    expect(&cluster, "drain -list", 0, "There are no drains");

    let at_host = format!("-http-addr=http://{}", host.address(host.ports.http));
    let of_shop = new_token(&cluster, r#"service "shop" { policy = "write" }"#);
    expect(&cluster, &format!("services deregister {at_host} -token={of_shop} -id=/shop"), 1, "Permission denied");
    for name in names {
        expect(&cluster, &format!("maint {at_host} -enable -service={name}"), 0, "now enabled");
        expect(&cluster, &format!("services deregister {at_host} -id={name}"), 0, "Deregistered");
    }
    let services = host.http().json("/v1/agent/services").unwrap();
    assert_eq!(Vec::from_iter(services.as_object().unwrap().keys()), ["shop"]);
}

#[test]
fn keys_with_odd_names_are_exported_deleted_and_imported_exactly() {
    let cluster = Cluster::init(1, 0);
    let http = cluster.servers[0].http();
    let names = ["..", "/app/x", "app/../../acl/token", "app/./x", "app//x", "app//xy", "app/x"];
    // The value is `{}`, which would create a token.
    let writes = names.map(|key| json!({"KV": {"Verb": "set", "Key": key, "Value": "e30=", "Flags": 7}}));
    http.put("/v1/txn", &json!(writes)).unwrap();
    let tokens = http.json("/v1/acl/tokens").unwrap();
    let exported = expect(&cluster, "kv export", 0, "acl/token");

    assert_eq!(admin(&cluster, "kv get -recurse app//"), (0, "app//x:{} app//xy:{}".into()));
    assert_eq!(admin(&cluster, "kv get .."), (0, "{}".into()));
    expect(&cluster, "kv get app//", 1, "No key exists");
    expect(&cluster, "kv delete -cas -modify-index=1 app//x", 1, "Did not delete");
    for arguments in ["-recurse app//", "..", "//app/x", "app/../../acl/token", "app/./x"] {
        expect(&cluster, &format!("kv delete {arguments}"), 0, "Success");
    }
    assert_eq!(http.json("/v1/kv/?keys"), Ok(json!(["app/x"])));

    expect(&cluster, &format!("kv import {}", exported.replace(' ', "")), 0, "Imported");
    assert_eq!(admin(&cluster, "kv export"), (0, exported));
    assert_eq!(http.json("/v1/acl/tokens"), Ok(tokens));

    let token = new_token(&cluster, r#"key_prefix "db/" { policy = "read" }"#);
    expect(&cluster, &format!("kv get -token={token} app//x"), 1, "Permission denied");
    expect(&cluster, &format!("kv export -token={token} app//"), 1, "Permission denied");
    expect(&cluster, &format!("kv get -token={token} db//x"), 1, "No key exists");
}
