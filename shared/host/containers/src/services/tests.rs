//! Containers, and the services or the warning that they give.

use serde::Deserialize;
use serde_json::{Value, json};

use super::*;

fn settings() -> Docker {
    Docker { registrator: true, ..Docker::default() }
}

/// The container `app` at 172.17.0.2. `declaration` has its labels and, in upper case, its variables, separated by spaces.
/// Each of `ports` is `PORT/PROTOCOL` or `PORT/PROTOCOL=HOST_IP:HOST_PORT`.
fn container(declaration: &str, ports: &[&str]) -> Value {
    let (env, labels): (Vec<_>, Vec<_>) = declaration.split_whitespace().partition(|pair| pair.starts_with("SERVICE"));
    let labels: BTreeMap<_, _> = labels.iter().filter_map(|pair| pair.split_once('=')).collect();
    let mut bindings: BTreeMap<&str, Option<Vec<Value>>> = BTreeMap::new();
    for port in ports {
        let (key, bound) = port.split_once('=').unwrap_or((port, ""));
        let of_port = bindings.entry(key).or_default();
        if let Some((ip, port)) = bound.rsplit_once(':') {
            of_port.get_or_insert_default().push(json!({"HostIp": ip, "HostPort": port}));
        }
    }
    json!({
        "Id": "c1", "Name": "/app", "State": {"Running": true},
        "Config": {"Labels": labels, "Env": env, "ExposedPorts": null},
        "HostConfig": {"NetworkMode": "default"},
        "NetworkSettings": {"Ports": bindings, "Networks": {"bridge": {"IPAddress": "172.17.0.2"}}},
    })
}

fn derive(container: &Value, settings: &Docker) -> Result<Vec<ContainerService>, String> {
    derive_each(container, settings).into_iter().map(|found| found.map_err(|problem| problem.to_string())).collect()
}

fn derive_each(container: &Value, settings: &Docker) -> Vec<Result<ContainerService, DeclarationError>> {
    let node = Node { name: "n".into(), address: "10.0.0.1".into(), ..Node::default() };
    services(&Container::deserialize(container).unwrap(), &node, settings)
}

/// Each service as `NAME ID ADDRESS:PORT TAGS CHECK`, or the warning.
fn summary(container: &Value, settings: &Docker) -> String {
    let line = |found: &ContainerService| {
        let service = &found.definition.service;
        let checks = found.definition.checks.iter().map(|check| {
            let runs = &check.definition;
            let kind = lictor_agent::check::kind_name(runs);
            assert_eq!(runs.disable_redirects, !runs.http.is_empty());
            format!(" {kind}={}{}{} {:?}", runs.http, runs.tcp, runs.grpc, runs.interval + runs.ttl)
        });
        let tags = service.tags.join("|");
        let checks = checks.collect::<String>();
        format!("{} {} {}:{} [{tags}]{checks}", service.name, service.id, service.address, service.port)
    };
    derive(container, settings).map_or_else(|reason| reason, |all| all.iter().map(line).collect::<Vec<_>>().join("; "))
}

#[test]
fn labels_declare_a_service() {
    let published = &["80/tcp=0.0.0.0:8080", "80/tcp=:::8081"][..];
    for (labels, ports, expected) in [
        ("other=1", published, ""),
        ("lictor.service= lictor.port=80", published, ""),
        ("lictor.service=web", &[], "web n:app 172.17.0.2:0 []"),
        ("lictor.service=web", &["80/tcp"], "web n:app:80 172.17.0.2:80 []"),
        ("lictor.service=web", published, "web n:app:80 :8080 []"),
        ("lictor.service=web SERVICE_NAME=other", published, "web n:app:80 :8080 []"),
        ("lictor.service=web lictor.port=81", published, "web n:app:81 172.17.0.2:81 []"),
        ("lictor.service=web lictor.network=bridge", published, "web n:app:80 172.17.0.2:80 []"),
        ("lictor.service=web", &["80/tcp=:8080"], "web n:app:80 :8080 []"),
        ("lictor.service=web", &["80/tcp=10.9.0.1:8080"], "web n:app:80 10.9.0.1:8080 []"),
        ("lictor.service=web", &["80/tcp=10.9.0.1:1", "80/tcp=10.0.0.1:2"], "web n:app:80 :2 []"),
        ("lictor.service=web", &["80/tcp=127.0.0.1:8080"], "web n:app:80 172.17.0.2:80 []"),
        ("lictor.service=dns lictor.port=53/udp", &["53/tcp=:1", "53/udp=:2"], "dns n:app:53:udp :2 []"),
        (r"lictor.service=web lictor.id=w1 lictor.tags=a,,b\,c,", published, "web w1 :8080 [a|b,c]"),
    ] {
        assert_eq!(summary(&container(labels, ports), &settings()), expected, "{labels} {ports:?}");
    }
}

#[test]
fn checks_go_to_the_container() {
    for (labels, expected) in [
        ("lictor.check.http=/up?a=b", " http=http://10.0.0.1:8080/up?a=b 10s"),
        ("lictor.check.https=/ lictor.check.tls_skip_verify=true", " http=https://10.0.0.1:8080/ 10s"),
        ("lictor.check.tcp=true lictor.check.interval=2s", " tcp=10.0.0.1:8080 2s"),
        ("lictor.check.tcp=true lictor.check.interval=1ns", " tcp=10.0.0.1:8080 100ms"),
        ("lictor.check.tcp=false", ""),
        ("lictor.check.grpc=1 lictor.check.port=9090", " grpc=172.17.0.2:9090 10s"),
        ("lictor.check.ttl=30s lictor.check.interval=1s", " ttl= 30s"),
    ] {
        let found = summary(&container(&format!("lictor.service=web {labels}"), &["80/tcp=:8080"]), &settings());
        assert_eq!(found, format!("web n:app:80 :8080 []{expected}"));
    }
}

#[test]
fn a_check_has_expectations_and_a_tag() {
    for declaration in [
        "lictor.service=db lictor.check.http=/ lictor.check.expect_status=200,204 lictor.check.expect_body=^UP lictor.check.tag=primary",
        "SERVICE_NAME=db SERVICE_CHECK_HTTP=/ SERVICE_CHECK_EXPECT_STATUS=[200,204] SERVICE_CHECK_EXPECT_BODY=^UP SERVICE_CHECK_TAG=primary",
    ] {
        let services = derive(&container(declaration, &["80/tcp=:8080"]), &settings()).unwrap();
        let runs = &services[0].definition.checks[0].definition;
        assert_eq!((&*runs.expect_status, &*runs.expect_body, &*runs.tag), (&[200, 204][..], "^UP", "primary"));
    }
}

#[test]
fn networks_select_the_address() {
    let both = json!({"a": {"IPAddress": "172.18.0.2"}, "b": {"IPAddress": "", "GlobalIPv6Address": "fd00::2"}});
    for (mode, networks, setting, expected) in [
        ("host", json!({"host": {}}), None, "web n:app:80 :80 [] tcp=10.0.0.1:80 10s"),
        ("bridge", both.clone(), None, "web n:app:80 172.18.0.2:80 [] tcp=172.18.0.2:80 10s"),
        ("b", both.clone(), None, "web n:app:80 fd00::2:80 [] tcp=[fd00::2]:80 10s"),
        ("b", both.clone(), Some("a"), "web n:app:80 172.18.0.2:80 [] tcp=172.18.0.2:80 10s"),
        ("a", both, Some("c"), "web n:app:80 172.18.0.2:80 [] tcp=172.18.0.2:80 10s"),
        ("none", json!(null), None, "the container has no address (connect it to a network, or publish its port)"),
    ] {
        let mut container = container("lictor.service=web lictor.port=80 lictor.check.tcp=true", &[]);
        container["HostConfig"]["NetworkMode"] = mode.into();
        container["NetworkSettings"]["Networks"] = networks;
        let settings = Docker { network: setting.map(Into::into), ..settings() };
        assert_eq!(summary(&container, &settings), expected, "{mode} {setting:?}");
    }
}

#[test]
fn a_shared_network_has_the_addresses_of_its_owner() {
    let node = Node { address: "10.0.0.1".into(), ..Node::default() };
    for (labels, expected) in [
        ("", ("172.17.0.9", 0)),
        ("lictor.port=80", ("", 8080)),
        ("lictor.port=81", ("172.17.0.9", 81)),
        ("lictor.service= SERVICE_80_NAME=web", ("", 8080)),
    ] {
        let mut owner = container("", &["80/tcp=:8080"]);
        owner["NetworkSettings"]["Networks"]["bridge"]["IPAddress"] = "172.17.0.9".into();
        let mut guest = Container::deserialize(container(&format!("lictor.service=web {labels}"), &[])).unwrap();
        guest.share_network(Container::deserialize(owner).unwrap());
        let service = services(&guest, &node, &settings()).remove(0).unwrap().definition.service;
        assert_eq!((service.address.as_str(), service.port), expected, "{labels}");
    }
}

#[test]
fn variables_of_registrator_declare_services() {
    let one = &["80/tcp=:8080", "81/tcp"][..];
    let two = &["80/tcp=:8080", "443/tcp=:8443"][..];
    for (variables, ports, expected) in [
        ("SERVICE_TAGS=a", one, ""),
        ("SERVICE_NAME=web SERVICE_IGNORE=1", &[][..], ""),
        ("SERVICE_NAME=web SERVICE_TAGS=a,b SERVICE_ID=w1", one, "web w1 :8080 [a|b]"),
        ("SERVICE_NAME=web", two, "web-80 n:app:80 :8080 []; web-443 n:app:443 :8443 []"),
        ("SERVICE_NAME=web SERVICE_443_NAME=tls SERVICE_80_IGNORE=yes", two, "tls n:app:443 :8443 []"),
        ("SERVICE_80_NAME=web SERVICE_TAGS=a SERVICE_80_TAGS=b", two, "web n:app:80 :8080 [b]"),
        ("SERVICE_NAME=dns", &["53/udp=:5353"], "dns n:app:53:udp :5353 [udp]"),
        ("SERVICE_NAME=web SERVICE_IGNORE=true SERVICE_80_IGNORE=", two, "web-80 n:app:80 :8080 []"),
        ("SERVICE_NAME=web SERVICE_443_NAME= SERVICE_TAGS=a SERVICE_80_TAGS=", two, "web-80 n:app:80 :8080 []"),
        ("SERVICE_name=old SERVICE_NAME=web", one, "web n:app:80 :8080 []"),
        ("SERVICE_53_NAME=dns SERVICE_ID=d1", &["53/tcp=:1", "53/udp=:2"], "dns d1 :1 []"),
        ("SERVICE_81_NAME=admin lictor.network=bridge", one, "admin n:app:81 172.17.0.2:81 []"),
        (
            "SERVICE_NAME=web SERVICE_80_CHECK_HTTP=/up SERVICE_CHECK_INTERVAL=5s SERVICE_CHECK_DEREGISTER_AFTER=1m",
            two,
            "web-80 n:app:80 :8080 [] http=http://10.0.0.1:8080/up 5s; web-443 n:app:443 :8443 []",
        ),
    ] {
        assert_eq!(summary(&container(variables, ports), &settings()), expected, "{variables}");
    }
    let mut labelled = container("SERVICE_NAME=web", one);
    labelled["Config"]["Labels"] = json!({"SERVICE_NAME": "api"});
    assert_eq!(summary(&labelled, &settings()), "api n:app:80 :8080 []");
    assert_eq!(summary(&labelled, &Docker::default()), "");
}

#[test]
fn variables_select_the_check_that_registrator_selects() {
    let http = " http=http://10.0.0.1:8080/up 10s";
    let tcp = " tcp=10.0.0.1:8080 10s";
    for (variables, expected) in [
        ("SERVICE_CHECK_TCP=yes", tcp),
        ("SERVICE_80_CHECK_TCP=/", tcp),
        ("SERVICE_CHECK_TCP=false", ""),
        ("SERVICE_CHECK_TCP=true SERVICE_80_CHECK_HTTP=/up", http),
        ("SERVICE_CHECK_HTTP=/up SERVICE_80_CHECK_HTTPS=/ SERVICE_CHECK_SCRIPT=true", http),
        ("SERVICE_CHECK_HTTP=/up SERVICE_80_CHECK_HTTP= SERVICE_CHECK_TCP=1 SERVICE_CHECK_GRPC=1", tcp),
        ("SERVICE_CHECK_HTTP=up", http),
        ("SERVICE_CHECK_HTTP=@127.0.0.9/", " http=http://10.0.0.1:8080/@127.0.0.9/ 10s"),
        ("SERVICE_CHECK_TTL=30s SERVICE_CHECK_TCP=true SERVICE_CHECK_TIMEOUT=x", " ttl= 30s"),
        ("SERVICE_CHECK_GRPC=on SERVICE_CHECK_GRPC_USE_TLS=yes", " grpc=10.0.0.1:8080 10s"),
        ("SERVICE_CHECK_URL=/status SERVICE_CHECK_INTERVAL=x", ""),
        ("SERVICE_CHECK_HTTP=/up SERVICE_CHECK_STATUS=200 SERVICE_CHECK_PORT=web SERVICE_CHECK_ARGS=a", http),
        ("SERVICE_CHECK_TCP=true SERVICE_CHECK_PORT=81", " tcp=172.17.0.2:81 10s"),
    ] {
        let found = summary(&container(&format!("SERVICE_NAME=web {variables}"), &["80/tcp=:8080"]), &settings());
        assert_eq!(found, format!("web n:app:80 :8080 []{expected}"), "{variables}");
    }
}

#[test]
fn a_mistake_at_one_port_leaves_the_others() {
    for mistake in ["SERVICE_ID=w1", "SERVICE_81_CHECK_CMD=true", "SERVICE_81_CHECK_TTL=long"] {
        let container = container(&format!("SERVICE_NAME=web {mistake}"), &["80/tcp=:1", "81/tcp=:2"]);
        let found = derive_each(&container, &settings());
        assert!(matches!(&found[..], [Ok(_), Err(error)] if error.is_mistake()), "{mistake}: {found:?}");
    }
}

#[test]
fn the_routing_mesh_of_swarm_gives_no_address() {
    for (other, ports, expected) in [
        ("10.0.1.3", "80/tcp", "10.0.1.3:80"),
        ("", "80/tcp=:8080", ":8080"),
        ("", "80/tcp", "the task has an address only in Swarm's routing mesh"),
    ] {
        let mut task = container("lictor.service=web", &[ports]);
        task["NetworkSettings"]["Networks"] = json!({"mesh": {"IPAddress": "10.0.0.4"}, "shop": {"IPAddress": other}});
        let mut task = Container::deserialize(task).unwrap();
        task.network_settings.networks.get_mut("mesh").unwrap().is_ingress = true;
        let found = match services(&task, &Node::default(), &settings()).remove(0) {
            Ok(found) => format!("{}:{}", found.definition.service.address, found.definition.service.port),
            Err(problem) => problem.to_string(),
        };
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn only_labels_become_metadata() {
    let own = [("lictor-container", "c1"), ("lictor-container-service", "n:app:80")];
    for (declaration, expected) in [
        ("lictor.service=web lictor.meta.version=2 lictor.meta.lictor-container=c2", &[("version", "2")][..]),
        ("SERVICE_NAME=web SERVICE_PASSWORD=secret", &[]),
    ] {
        let found = derive(&container(declaration, &["80/tcp=:8080"]), &settings()).unwrap();
        let meta = found[0].definition.service.meta.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        assert_eq!(meta.collect::<Vec<_>>(), [&own[..], expected].concat());
    }
}

#[test]
fn mistakes_are_explained() {
    let web = |labels: &str| format!("lictor.service=web lictor.port=80 {labels}");
    for (declaration, expected) in [
        ("lictor.servce=web".into(), "lictor.servce is unknown (did you mean \"service\"?)"),
        ("lictor.port=80".into(), "lictor.port needs the label lictor.service"),
        ("lictor.service=web".into(), "the container exposes 2 ports (select one with lictor.port)"),
        (web("lictor.port=65536"), "lictor.port: invalid port \"65536\""),
        (web("lictor.token=secret"), "lictor.token is unknown (remove it)"),
        (web("lictor.network=lan"), "the container has no address in the network \"lan\""),
        (web("lictor.meta.a.b=c"), "Key contains invalid characters"),
        (web("lictor.check.http=/ lictor.check.expect_status=2xx"), "give status codes, such as 200,204"),
        (web("lictor.check.http=/ lictor.check.expect_body=("), "is no valid regular expression"),
        (web("lictor.check.tcp=1 lictor.check.expect_body=UP"), "need an HTTP check"),
        (web("lictor.check.htpt=/"), "lictor.check.htpt is unknown"),
        (web("lictor.check.http=http://127.0.0.9/"), "lictor.check.http does not begin with / (give a path"),
        (web("lictor.check.tcp=127.0.0.9:1"), "lictor.check.tcp: invalid value \"127.0.0.9:1\" (give true or false)"),
        (web("lictor.check.tcp=true lictor.check.http=/"), "lictor.check.http and lictor.check.tcp both declare"),
        (web("lictor.check.interval=1s"), "lictor.check.interval needs a check"),
        (web("lictor.check.tcp=true lictor.check.interval=5"), "interval: time: missing unit in duration \"5\""),
        (web("lictor.check.args=/bin/true"), "lictor.check.args: a container cannot make the agent run a command"),
        (web("lictor.check.tcp=true lictor.check.ScriptArgs=/bin/true"), "lictor.check.ScriptArgs is unknown"),
        ("SERVICE_NAME=web SERVICE_CHECK_SCRIPT=true".into(), "SERVICE_CHECK_SCRIPT: a container cannot make"),
        ("SERVICE_NAME=web SERVICE_80_CHECK_CMD=true".into(), "SERVICE_80_CHECK_CMD: a container cannot make"),
        ("SERVICE_NAME=web SERVICE_ID=w1".into(), "two ports have the ID \"w1\""),
    ] {
        let reason = derive(&container(&declaration, &["80/tcp=:1", "81/tcp=:2"]), &settings()).unwrap_err();
        assert!(reason.contains(expected), "{declaration}: {reason}");
    }
    let reason = derive(&container("SERVICE_NAME=web", &["80/tcp"]), &settings()).unwrap_err();
    assert!(reason.starts_with("SERVICE_NAME is set, but the container offers no port"), "{reason}");
}

#[test]
fn required_labels_select_containers() {
    let settings = Docker { required_labels: vec![("a".into(), None), ("b".into(), Some("1".into()))], ..settings() };
    for (labels, expected) in
        [(json!({"a": "", "b": "1", "c": "2"}), true), (json!({"a": "", "b": "2"}), false), (json!({"b": "1"}), false)]
    {
        assert_eq!(is_selected(&Labels::deserialize(&labels).unwrap(), &settings), expected, "{labels}");
    }
}
