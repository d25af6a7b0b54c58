//! The commands as scripts see them: output, streams and exit codes. The agent
//! is a mock with predefined responses; the system tests use real agents.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

mod acl;
mod discovery;
mod kv;
mod login;
mod mesh;
mod mock_agent;
mod watch;

use std::os::unix::fs::symlink;

use lictor_test_support::ReservedPort;
use mock_agent::{CommandOutput, LICTOR, MockAgent, invoke, reply};

#[test]
fn each_command_asks_its_endpoint_and_says_consuls_sentence() {
    let stats = r#"{"Stats": {"agent": {"checks": "1"}}}"#;
    for (line, answer, request, out) in [
        ("leave", "", "PUT /v1/agent/leave", "Graceful leave complete\n"),
        ("reload", "", "PUT /v1/agent/reload", "Configuration reload triggered\n"),
        ("flush-dns", "", "PUT /v1/lictor/dns/flush", "The DNS cache is empty\n"),
        ("force-leave -prune web-1", "", "PUT /v1/agent/force-leave/web-1?prune=1", ""),
        ("force-leave -wan a.dc2", "", "PUT /v1/agent/force-leave/a.dc2?wan=1", ""),
        ("join -wan 10.0.0.1", "", "PUT /v1/agent/join/10.0.0.1?wan=1", JOINED),
        ("info", stats, "GET /v1/agent/self", "agent:\n\tchecks = 1\n"),
    ] {
        let agent = MockAgent::new(&[("", answer)]);
        assert_eq!(agent.invoke(line), CommandOutput { code: 0, out: out.into(), err: String::new() }, "{line}");
        assert_eq!(agent.asked(), [request], "{line}");
    }
}

const JOINED: &str = "Successfully joined cluster by contacting 1 nodes.\n";

#[test]
fn an_unreachable_agent_is_one_line_and_exit_code_1() {
    let closed = ReservedPort::free();
    let address = closed.address;
    let refused = "dial tcp AGENT: connect: connection refused\n";
    for (line, err) in [
        ("members", r#"Error retrieving members: Get "http://AGENT/v1/agent/members?segment=_all": "#),
        ("leave", r#"Error leaving: Put "http://AGENT/v1/agent/leave": "#),
        ("force-leave web-1", r#"Error force leaving: Put "http://AGENT/v1/agent/force-leave/web-1": "#),
        ("reload", r#"Error reloading: Put "http://AGENT/v1/agent/reload": "#),
        ("info", r#"Error querying agent: Get "http://AGENT/v1/agent/self": "#),
    ] {
        let arguments: Vec<&str> = line.split(' ').collect();
        let expected = CommandOutput { code: 1, out: String::new(), err: format!("{err}{refused}") };
        assert_eq!(invoke(LICTOR, &arguments, address), expected);
    }
    let joined = invoke(LICTOR, &["join", "10.0.0.1"], address);
    assert_eq!((joined.code, joined.err.lines().last()), (1, Some("Failed to join any nodes.")));
}

#[test]
fn members_without_a_match_is_exit_code_2() {
    let member = r#"[{"Name": "a", "Addr": "10.0.0.1", "Port": 8301, "Status": 1, "Tags": {"role": "node"}}]"#;
    for (answer, arguments, code, lines) in [
        (member, &["members"][..], 0, 2),
        (member, &["members", "-status=^al"][..], 0, 2),
        (member, &["members", "-status", "failed"][..], 2, 0),
        ("null", &["members"][..], 2, 0),
    ] {
        let printed = invoke(LICTOR, arguments, MockAgent::new(&[("", answer)]).address);
        assert_eq!((printed.code, printed.out.lines().count()), (code, lines), "{printed:?}");
    }
}

#[test]
fn under_the_name_consul_it_is_the_same() {
    let directory = std::env::temp_dir().join(format!("lictor-as-consul-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let consul = directory.join("consul");
    symlink(LICTOR, &consul).unwrap();
    let nobody = "127.0.0.1:9".parse().unwrap();
    // Scripts parse the version from the first line.
    let version = invoke(&consul, &["version"], nobody);
    assert!(version.code == 0 && version.out.starts_with("Consul v1.21.4\n"), "{version:?}");
    let version = invoke(LICTOR, &["version"], nobody);
    assert!(version.out.starts_with("Lictor v") && version.out.contains("Consul v1.21.4\n"), "{version:?}");
    let wrong = invoke(&consul, &["members", "-colour"], nobody);
    assert!(wrong.code == 1 && wrong.err.ends_with("(see consul members --help)\n"), "{wrong:?}");
    assert_eq!(invoke(&consul, &[], nobody).code, 127);
    std::fs::remove_dir_all(&directory).unwrap();
}

#[test]
fn no_request_has_a_name_that_would_change_its_path() {
    for line in [
        "kv put NAME x",
        "kv delete -purge NAME",
        "kv history NAME",
        "services deregister -id=NAME",
        "maint -enable -service=NAME",
        "force-leave NAME",
        "event -name=NAME",
        "undrain NAME",
        "acl auth-method delete -name=NAME",
        "acl policy delete -name=NAME",
        "catalog nodes -service=NAME",
        "watch -type=key -key=NAME",
    ] {
        for name in ["odd/../../acl/token", "odd//x"] {
            // As Consul, which looks for the name only in the path.
            let agent = MockAgent::answering(|line| {
                if line.contains("/?path-name=") {
                    reply("400 Bad Request", "Missing name")
                } else {
                    reply("200 OK", "[]")
                }
            });
            let printed = agent.invoke(&line.replace("NAME", name));
            assert!(
                printed.code == 1 && printed.err.contains(&format!("the name {name:?} cannot")),
                "{line}: {printed:?}"
            );
            let requests = agent.asked().concat().replace("/?path-name=odd", "");
            assert!(!requests.contains("odd"), "{line}: {requests}");
        }
    }
}

#[test]
fn an_own_endpoint_needs_an_agent_of_lictor() {
    let printed = MockAgent::new(&[]).invoke("operator upgrade status");
    assert!(printed.code == 1 && printed.err.contains("select an agent of Lictor"), "{printed:?}");
}
