//! Configurations that Consul accepts, and the warnings that Lictor logs for them.

use std::fs;

use crate::{host::Interface, *};

/// Loads one file on a host with one private address.
fn load(text: impl AsRef<[u8]>, name: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(name);
    fs::write(&file, text).unwrap();
    let flags = AgentFlags::of_files(vec![file], None).unwrap();
    let interfaces = || {
        let lo = Interface::up("lo", [127, 0, 0, 1], 8);
        Ok(vec![lo, Interface { is_default: true, ..Interface::up("eth0", [10, 0, 0, 7], 24) }])
    };
    Config::load_on(&flags, Host { interfaces, variable: |_| None }).map_err(|error| error.to_string())
}

fn taken(text: &str) -> Config {
    let name = if text.starts_with('{') { "c.json" } else { "c.hcl" };
    load(text, name).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn accepted_with_a_warning() {
    for (text, warning) in [
        (r#"check { id = "ssh" tcp = "localhost:22" interval = "10s" }"#, ""),
        (r#"{"service": {"name": "web", "port": 8080.0, "check": {"ttl": "1s", "output_max_size": 4.096e3}}}"#, ""),
        (r#"{"ports": [{"http": 1}], "node_name": ["a"]}"#, ""),
        (
            "limits { http_max_conns_per_client = -1 rpc_max_conns_per_client = -1 rpc_max_burst = -1 rpc_rate = -1 }",
            "",
        ),
        ("retry_max = -1 http_config { max_header_bytes = -1 } log_file = \"/l/\" log_rotate_bytes = -1", ""),
        (r#"unix_sockets { user = "no-such-user" mode = "x" }"#, ""),
        (r#"reconnect_timeout = "15m" reconnect_timeout_wan = "0s""#, ""),
        ("encrypt_verify_outgoing = false", ""),
        ("acl { enabled = true tokens { master = \"secret\" } }", ""),
        (r#"advertise_addr = "{{ GetPublicIP }}" retry_join = ["{{ GetPublicIPs }}"]"#, ""),
        (r#"node_name = "web 1""#, "node_name: \"web 1\" cannot be looked up with DNS"),
        (
            r#"encrypt_verify_outgoing = false encrypt = "MDEyMzQ1Njc4OWFiY2RlZg==""#,
            "encrypt_verify_outgoing: this node's messages are not encrypted",
        ),
        ("ports { https = 8501 }", "ports.https: the port stays closed without a certificate"),
        ("ports { grpc_tls = 8503 }", "ports.grpc_tls: the port stays closed"),
        ("limits { kv_max_value_size = 10485760 }", "limits.kv_max_value_size: 10485760 bytes exceed the maximum"),
        ("addresses { grpc = \"unix:///a\" }", "addresses.grpc: only HTTP can be on a unix socket"),
        ("client_addr = \"{{ GetPublicIP }}\"", "client_addr: this host has no such address, so HTTP is disabled"),
        (r#"retry_join = ["provider=k8s kubeconfig=/k label_selector=\"app=lictor\""]"#, ""),
        (
            r#"retry_join = ["provider=aws secret_access_key=5ecre7"]"#,
            "retry_join: provider=aws is ignored: tag_key is missing (add tag_key=VALUE)",
        ),
        (
            r#"retry_join = ["provider=linode api_token=5ecre7"]"#,
            "retry_join: provider=linode is ignored: this provider is not supported (use aws, ",
        ),
        (
            r#"retry_join = ["provider=digitalocean tag_name=a regoin=5ecre7 api_token=5ecre7"]"#,
            "retry_join: provider=digitalocean: regoin is not a key of this provider (did you mean region?)",
        ),
        (r#"start_join = ["provider=aws tag_key=5ecre7"]"#, "start_join: an entry with provider= is ignored"),
        (
            r#"service { name = "web" check { ttl = "1m" status = "failing" } }"#,
            "check \"\": status \"failing\" is unknown, critical is used",
        ),
        (
            r#"service { name = "web" address = "0.0.0.0" }"#,
            "service \"web\": address \"0.0.0.0\" is not reachable, the node's is used",
        ),
    ] {
        let config = taken(text);
        let expected = usize::from(!warning.is_empty());
        assert_eq!((config.warnings.len(), config.ignored.len()), (expected, 0), "{text}: {config:?}");
        assert!(config.warnings.iter().all(|told| told.contains(warning) && !told.contains("5ecre7")), "{config:?}");
    }
}

#[test]
fn cloud_providers_are_separate_from_hosts_and_show_no_secrets() {
    let entry = "provider=digitalocean tag_name=a api_token=5ecre7";
    let config = taken(&format!(
        "retry_join = [\"10.0.0.1\", \"{entry}\"] retry_join_wan = [\"{entry}\"] server = true data_dir = \"/d\""
    ));
    for join in [&config.join, &config.join_wan] {
        assert_eq!(join.providers.iter().map(|source| source.name()).collect::<Vec<_>>(), ["digitalocean"]);
    }
    assert_eq!(config.join.retry, ["10.0.0.1"]);
    assert!(!format!("{config:?}").contains("5ecre7"), "{config:?}");
}

#[test]
fn values_in_use() {
    let config = taken(
        "acl { enabled = true tokens { master = \"secret\" config_file_service_registration = \"s\" } }\n\
        service { name = \"a\" } service { name = \"b\" token = \"own\" } check { name = \"c\" ttl = \"1s\" }",
    );
    assert_eq!(config.acl.initial_management.expose(), "secret");
    assert_eq!(config.acl.tokens.registration.expose(), "s");
    let tokens: Vec<&str> = config.services.iter().map(|definition| definition.token.expose()).collect();
    assert_eq!((tokens, config.checks[0].token.expose()), (vec!["", "own"], ""));

    let limits = taken("limits { http_max_conns_per_client = -1 rpc_rate = -1 } retry_max = -1");
    assert_eq!((limits.http_limits.connections_per_client, limits.rpc_rate, limits.join.max), (usize::MAX, None, 0));

    let service =
        &taken("service { name = \"web\" address = \"::\" check { ttl = \"1m\" status = \"ok\" } }").services[0];
    assert_eq!((service.service.address.as_str(), service.checks[0].status), ("", None));
    assert_eq!(taken("reconnect_timeout = \"15m\"").gossip.reconnect_timeout, Duration::from_secs(900));
    let no_certificate = taken("ports { https = 8501 grpc_tls = 8503 }").listen;
    assert_eq!((no_certificate.https, no_certificate.grpc_tls), (vec![], vec![]));
    assert_eq!(taken("advertise_addr = \"{{ GetPublicIP }}\"").advertise, IpAddr::from([10, 0, 0, 7]));
}

#[test]
fn all_ignored_keys_are_listed() {
    let config = taken(
        r#"acl_enforce_version_8 = false acl { msp_disable_bootstrap = false } snapshot_agent { a { b = 1 } } connect {}
        performance { leave_drain_time = "1s" } http_config { use_cache = false write_timeout = "1s" }
        ports { proxy_min_port = 1 } audit { enabled = false sink "x" { type = "file" name = "x" path = "/x" } }
        log_sublevels { a = "debug" } disable_kv_key_validation = true consul { raft { election_timeout = "1s" } }
        auto_encrypt { allow_tls = false } auto_config { authorization { enabled = false } }
        service { name = "web" connect { sidecar_service {} } check { tcp = "a:1" interval = "1s" namespace = "default" } }"#,
    );
    for key in [
        "acl_enforce_version_8",
        "acl.msp_disable_bootstrap",
        "snapshot_agent",
        "connect",
        "performance.leave_drain_time",
        "http_config.use_cache",
        "http_config.write_timeout",
        "ports.proxy_min_port",
        "audit.sink.name",
        "log_sublevels",
        "disable_kv_key_validation",
        "consul",
        "namespace of check \"\"",
    ] {
        assert!(config.ignored.iter().any(|ignored| ignored == key), "{key}: {:?}", config.ignored);
    }
    assert_eq!((config.ignored.len(), config.warnings.len()), (13, 0), "{config:?}");
}

#[test]
fn invalid_utf_8_is_replaced() {
    let config = load(b"{\"node_meta\": {\"city\": \"K\xf6ln\"}}", "c.json").unwrap();
    assert_eq!(config.node_meta["city"], "K\u{fffd}ln");
    assert!(config.warnings[0].contains("c.json: not UTF-8"), "{:?}", config.warnings);
}

#[test]
fn default_advertise_address() {
    let advertised = |interfaces, bind: &str| {
        let host = Host { interfaces, variable: |_| None };
        let given = Partial { node_name: Some("n".into()), bind_addr: Some(bind.into()), ..Partial::default() };
        resolve::resolve(given, host).map(|config| config.advertise.to_string()).map_err(|error| error.to_string())
    };
    assert_eq!(advertised(|| Ok(vec![Interface::up("lo", [127, 0, 0, 1], 8)]), "0.0.0.0").as_deref(), Ok("127.0.0.1"));
    let shared = || Ok(vec![Interface::up("lo", [127, 0, 0, 1], 8), Interface::up("eth0", [100, 64, 0, 1], 10)]);
    assert_eq!(advertised(shared, "0.0.0.0").as_deref(), Ok("100.64.0.1"));
    let public = || {
        let address: IpAddr = "2a00::1".parse().map_err(std::io::Error::other)?;
        Ok(vec![Interface::up("eth0", address, 64), Interface::up("eth0", [93, 184, 216, 34], 24)])
    };
    assert_eq!(advertised(public, "::").as_deref(), Ok("2a00::1"));
    assert!(advertised(public, "0.0.0.0").unwrap_err().contains("no private IPv4 address"));
}
