//! The `lictor` commands against a real agent, as users run them in a terminal.

use std::{fs, time::Duration};

use lictor_tests::{agent::Agent, binary, child, wait};

/// Longest time until a change is visible, on a busy machine.
const LIMIT: Duration = Duration::from_secs(20);

/// The output of a command, which must succeed.
fn printed(agent: &Agent, line: &str) -> String {
    let arguments: Vec<&str> = line.split(' ').collect();
    let output = agent.command(&arguments);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn wait_for(agent: &Agent, line: &str, expected: &str) {
    wait::until(&format!("{line} prints {expected:?}"), LIMIT, || {
        let text = printed(agent, line);
        wait::ensure(text == expected, || text)
    });
}

/// All parts share one agent, and each leaves it as it was.
#[test]
fn commands_do_at_an_agent_what_they_do_with_consul() {
    let agent = Agent::dev("host-1").started();
    services_come_are_maintained_and_go(&agent);
    a_watch_runs_a_program_at_a_change(&agent);
    scripts_find_what_consul_prints(&agent);
    files_are_registered_as_an_agent_reads_them(&agent);
}

/// Command lines with their exit code, standard output and standard error. `*` matches any text.
fn scripts_find_what_consul_prints(agent: &Agent) {
    let key = "{\n    \"LockIndex\": 0,\n    \"Key\": \"doc\",\n    \"Flags\": 0,\n    \"Value\": \"eA==\",\n*\"Session\": \"\"\n}\n";
    let exported = "[\n\t{\n\t\t\"key\": \"app/x\",\n\t\t\"flags\": 7,\n\t\t\"value\": \"eA==\"\n\t}\n]\n";
    for (line, code, out, err) in [
        ("kv put doc x", 0, "Success! Data written to: doc\n", ""),
        ("watch -type=key -key=doc", 0, key, ""),
        ("kv delete -modify-index=1 doc", 1, "", "Cannot specify -modify-index without -cas!\n"),
        ("kv get doc", 0, "x\n", ""),
        ("kv delete doc", 0, "Success! Deleted key: doc\n", ""),
        ("kv put opts -Xmx512m", 0, "Success! Data written to: opts\n", ""),
        ("kv get opts", 0, "-Xmx512m\n", ""),
        ("kv put -flags=7 app/x x", 0, "Success! Data written to: app/x\n", ""),
        ("kv export app/", 0, exported, ""),
        (r#"kv import -prefix=copy [{"key":"app/x","flags":null,"value":"eQ=="}]"#, 0, "Imported: copy/app/x\n", ""),
        ("kv get copy/app/x", 0, "y\n", ""),
        ("kv put -acquire -session= doc x", 1, "", "Error! Missing -session (required with -acquire and -release)\n"),
        ("lock job exit 3", 0, "", "Error running handler: exit status 3\n"),
        ("lock -child-exit-code job exit 3", 2, "", "Error running handler: exit status 3\n"),
        ("services deregister -id=", 1, "", "Service deregistration requires at least one argument or -id.\n"),
        ("maint -enable", 0, "Node maintenance is now enabled\n", ""),
        ("maint", 0, "Node:\n  Name:   host-1\n  Reason: Maintenance mode is enabled for this node, but no*\n\n", ""),
        ("maint -disable", 0, "Node maintenance is now disabled\n", ""),
        ("keyring -install=abc", 1, "==> Installing new gossip encryption key...\n", "*\n"),
        ("info", 0, "*agent:\n*consul:\n*", ""),
        ("members -status=left", 2, "", ""),
    ] {
        // The address is not an argument: `lock` would pass arguments at the end to its child program.
        let address = agent.address(agent.ports.http).to_string();
        let mut command = child::command(binary::path("lictor"));
        let output = command.args(line.split(' ')).env("CONSUL_HTTP_ADDR", address).output().unwrap();
        let printed = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
        assert_eq!(output.status.code(), Some(code), "{line}: {printed:?}");
        assert!(matches(&printed[0], out) && matches(&printed[1], err), "{line}: {printed:?}");
    }
}

/// Matches a text against a pattern in which `*` stands for any text.
fn matches(text: &str, pattern: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return text == pattern };
    let Some(text) = text.strip_prefix(first) else { return false };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let end = middle.split('*').try_fold(0, |end, part| Some(end + text[end..].find(part)? + part.len()));
    end.is_some_and(|end| text[end..].ends_with(last))
}

fn files_are_registered_as_an_agent_reads_them(agent: &Agent) {
    let directory = agent.directory().join("services");
    fs::create_dir(&directory).unwrap();
    let write = |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
    write("a.json", "\u{feff}{\"datacenter\": \"dc1\", \"service\": {\"name\": \"a\", \"port\": 8080.0}}");
    write("b.hcl", "services { name = \"b\" }");
    write("README", "no service");
    let path = directory.display();
    assert_eq!(printed(agent, &format!("services register {path}")), "Registered service: a\nRegistered service: b\n");
    assert_eq!(agent.http().json("/v1/agent/service/a").unwrap()["Port"], 8080);
    printed(agent, &format!("services deregister {path}"));
}

fn services_come_are_maintained_and_go(agent: &Agent) {
    let register = "services register -name=web -id=web-1 -port=8080 -tag=blue -meta=team=a";
    assert_eq!(printed(agent, register), "Registered service: web\n");
    wait_for(agent, "catalog services -tags", "consul      \nweb         blue\n");
    assert_eq!(printed(agent, "catalog services -node=host-1"), "consul\nweb\n");
    assert_eq!(printed(agent, "catalog datacenters"), "dc1\n");
    let nodes = printed(agent, "catalog nodes -service=web");
    assert!(nodes.starts_with("Node    ID") && nodes.contains("host-1  ") && nodes.ends_with("  dc1\n"), "{nodes}");
    let watched = printed(agent, "watch -type=service -service=web -tag=blue -passingonly");
    assert!(watched.contains("\"ID\": \"web-1\"") && watched.contains("\"Port\": 8080"), "{watched}");

    let begun = printed(agent, "maint -enable -service=web-1 -reason=slow");
    assert_eq!(begun, "Service maintenance is now enabled for \"web-1\"\n");
    wait_for(agent, "watch -type=service -service=web -passingonly=true", "[]\n");
    assert_eq!(printed(agent, "maint"), "Service:\n  ID:     web-1\n  Reason: slow\n\n");
    printed(agent, "maint -disable -service=web-1");
    assert_eq!(printed(agent, "maint"), "");

    assert_eq!(printed(agent, "services deregister -id=web-1"), "Deregistered service: web-1\n");
    wait_for(agent, "catalog services", "consul\n");
}

fn a_watch_runs_a_program_at_a_change(agent: &Agent) {
    let log = agent.directory().join("watched");
    let mut command = child::command(binary::path("lictor"));
    command
        .arg("watch")
        .arg(format!("-http-addr=127.0.0.1:{}", agent.ports.http))
        .args(["-type=services", "-shell=false"]);
    command.args(["sh", "-c", "(cat; echo) >> $0"]).arg(&log);
    let mut watch = command.spawn().unwrap();
    let has = |text: &str| {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        wait::ensure(log.contains(text), || log.clone())
    };
    wait::until("the first state is handled", LIMIT, || has("consul"));
    printed(agent, "services register -name=web");
    wait::until("the change is handled", LIMIT, || has("web"));
    watch.kill().unwrap();
    watch.wait().unwrap();
    printed(agent, "services deregister -id=web");
}
