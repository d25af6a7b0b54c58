//! Settings that ask for a protection take effect, or are refused.

use super::*;

fn with(text: &str) -> Result<Config, String> {
    load(&["-bind=127.0.0.1", "-server", "-data-dir=/d", &format!("-hcl={text}")])
}

#[test]
fn what_cannot_take_effect_is_refused_unless_it_asks_for_nothing() {
    for (asking, harmless, name) in [
        ("read_replica = true", "read_replica = false", "read_replica"),
        ("NonVotingServer = true", r#"non_voting_server = "false""#, "non_voting_server"),
        (r#"segment = "a""#, r#"segment = """#, "segment"),
        (r#"segments = [{ name = "a" }]"#, "segments = []", "segments"),
        (r#"partition = "a""#, r#"partition = "default""#, "partition"),
        (
            "acl { msp_disable_bootstrap = true }",
            "acl { enabled = true msp_disable_bootstrap = false }",
            "acl.msp_disable_bootstrap",
        ),
        ("audit { rpc_enabled = true }", "audit { rpc_enabled = false }", "audit.rpc_enabled"),
    ] {
        let error = with(asking).unwrap_err();
        assert!(error.contains(&format!("{name}: ")) && error.contains("remove it"), "{error}");
        assert_eq!(with(harmless).err(), None);
    }
    for (asking, harmless) in [
        ("-read-replica", "-read-replica=false"),
        ("-non-voting-server", "-non-voting-server=0"),
        ("-segment=a", "-segment="),
    ] {
        assert!(load(&["-dev", asking]).unwrap_err().contains("remove it"), "{asking}");
        assert_eq!(load(&["-dev", harmless]).err(), None);
    }
}

#[test]
fn invalid_values_are_named() {
    for (text, expected) in [
        (r#"allowed_cidrs = ["203.0.113.1"]"#, r#"allowed_cidrs: invalid network "203.0.113.1""#),
        (r#"serf_wan_allowed_cidrs = ["all"]"#, r#"serf_wan_allowed_cidrs: invalid network "all""#),
        (r#"http_config { allowed_hosts = ["https://a.example"] }"#, r#"invalid name "https://a.example""#),
        (r#"http_config { allowed_hosts = ["*"] }"#, r#"invalid name "*""#),
        (r#"tls_cipher_suites = "AES256-SHA""#, r#"invalid cipher suite "AES256-SHA""#),
        ("autopilot { min_quorom = 3 }", "min_quorom"),
    ] {
        let error = with(text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn grpc_leaves_loopback_only_if_a_setting_names_it() {
    let certificate = r#"cert_file = "/c" key_file = "/k""#;
    for (text, expected) in [
        (r#"client_addr = "0.0.0.0""#, "[127.0.0.1:8502] [127.0.0.1:8503]"),
        (r#"client_addr = ":: 10.0.0.1 127.0.0.1 ::1""#, "[127.0.0.1:8502, [::1]:8502] [127.0.0.1:8503, [::1]:8503]"),
        (r#"client_addr = "127.0.0.7""#, "[127.0.0.7:8502] [127.0.0.7:8503]"),
        (r#"client_addr = "0.0.0.0" ports { grpc = 8502 }"#, "[0.0.0.0:8502] [127.0.0.1:8503]"),
        (r#"addresses { grpc_tls = "10.0.0.1" }"#, "[127.0.0.1:8502] [10.0.0.1:8503]"),
    ] {
        let listen = with(&format!("{certificate} {text}")).unwrap().listen;
        assert_eq!(format!("{:?} {:?}", listen.grpc, listen.grpc_tls), expected, "{text}");
    }
}

#[test]
fn plain_grpc_is_refused_where_consul_would_require_a_certificate() {
    let file = r#"client_addr = "0.0.0.0" verify_incoming = true ca_file = "/a" cert_file = "/c" key_file = "/k""#;
    for (ports, is_refused) in [
        ("http = -1 https = 8501 grpc = 8502", true),
        ("http = -1 https = 8501 grpc = 8502 grpc_tls = -1", false),
        ("http = -1 https = 8501", false),
        ("https = 8501 grpc = 8502", false),
    ] {
        let error = with(&format!("{file} ports {{ {ports} }}")).err();
        assert_eq!(
            error.as_ref().map(|error| error.contains("use ports.grpc_tls")),
            is_refused.then_some(true),
            "{ports}: {error:?}"
        );
    }
}
