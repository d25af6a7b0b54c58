//! Commands escape the control characters of users' text on a terminal, and print them unchanged into a pipe.

use std::{process::Command, time::Duration};

use lictor_tests::{child, cluster::Cluster, skips::skip, tier, wait};
use serde_json::json;

/// Clears the screen and begins another line.
const RAW: &str = "a\u{1b}[2J\nforged";
const IN_URL: &str = "a%1b%5B2J%0aforged";
const FIELD: &str = "a\\u{1b}[2J\\nforged";
const PARAGRAPH: &str = "a\\u{1b}[2J\nforged";
const WITHIN: Duration = Duration::from_secs(20);

fn on_terminal(command: &Command) -> Command {
    let mut python = child::command("python3");
    python.args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"]);
    python.arg(command.get_program()).args(command.get_args());
    python
}

/// Checks that standard output and standard error contain the text in the `expected` form, and in no other.
fn prints(mut command: Command, expected: &str) -> Result<(), String> {
    let output = command.output().unwrap();
    let bytes = [output.stdout, output.stderr].concat();
    // A terminal adds a carriage return to each line feed.
    let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
    let is_right = text.contains(expected) && !text.replace(expected, "").contains("[2J");
    wait::ensure(is_right, || format!("expected {expected:?} in {text:?}"))
}

#[tier(programs)]
#[test]
fn text_is_escaped_on_a_terminal_and_unchanged_in_a_pipe() {
    if child::command("python3").arg("--version").output().is_err() {
        skip("python3", "no python3 to provide a terminal");
        return;
    }

    let cluster = Cluster::init(1, 0);
    let files = cluster.files();
    let http = cluster.servers[0].http();
    let node = json!({"Node": "external", "Address": "127.0.0.1", "NodeMeta": {"rack": RAW}});
    http.put("/v1/catalog/register", &node).unwrap();
    http.put("/v1/agent/service/register", &json!({"Name": "web", "Tags": [RAW]})).unwrap();
    http.require("PUT", &format!("/v1/agent/service/maintenance/web?enable=true&reason={IN_URL}"), b"").unwrap();
    http.put("/v1/acl/policy", &json!({"Name": "described", "Description": RAW})).unwrap();
    http.require("PUT", &format!("/v1/kv/names/{IN_URL}"), b"plain").unwrap();
    http.require("PUT", "/v1/kv/value", RAW.as_bytes()).unwrap();

    let snapshot = cluster.servers[0].directory().join("saved.snapshot").display().to_string();
    let saved = files.admin(&["snapshot", "save", &snapshot]).output().unwrap();
    assert!(saved.status.success(), "{}", String::from_utf8_lossy(&saved.stderr));

    // The arguments, the text on a terminal, and the text in a pipe.
    let cases = [
        (vec!["catalog", "services", "-tags"], FIELD, RAW),
        (vec!["catalog", "nodes", "-detailed"], FIELD, RAW),
        (vec!["maint"], FIELD, RAW),
        (vec!["acl", "policy", "list"], FIELD, RAW),
        (vec!["acl", "policy", "read", "-name=described"], FIELD, RAW),
        (vec!["snapshot", "inspect", "-kvdetails", snapshot.as_str()], FIELD, RAW),
        (vec!["kv", "get", "-keys", "names/"], FIELD, RAW),
        (vec!["kv", "get", "-recurse", "names/"], FIELD, RAW),
        (vec!["kv", "get", "-recurse", "value"], FIELD, RAW),
        (vec!["kv", "get", "-detailed", "value"], FIELD, RAW),
        (vec!["kv", "get", "value"], RAW, RAW),
        (vec!["kv", "history", "-recurse", "names/"], FIELD, FIELD),
        // The error repeats the name of the missing key.
        (vec!["kv", "get", RAW], PARAGRAPH, RAW),
    ];
    for (arguments, terminal, pipe) in cases {
        wait::until(&format!("{arguments:?} in a pipe"), WITHIN, || prints(files.admin(&arguments), pipe));
        assert_eq!(prints(on_terminal(&files.admin(&arguments)), terminal), Ok(()), "{arguments:?} on a terminal");
    }
}
