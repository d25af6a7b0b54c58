//! The history names the author of a mistake, lets an operator undo it, and shows each token only its share.

use super::*;

/// More keys than a restore writes with one request.
const KEYS: usize = 5120;

/// The output of a command that succeeds.
fn run(agent: &Agent, token: &str, command: &str) -> String {
    let token = format!("-token={token}");
    let mut words = command.split(' ').collect::<Vec<_>>();
    words.push(&token);
    let output = agent.command(&words);
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_deleted_tree_comes_back_and_its_history_names_the_token() {
    let mut server = server();
    let sidecar = sidecar("host", &server).started();
    let reader = token(&server, "reader", r#"key_prefix "app/" { policy = "read" }"#);
    put(&server, "/v1/acl/policy", &json!({"Name": "writer", "Rules": r#"key_prefix "app/" { policy = "write" }"#}));
    let writer = create_token(&sidecar, &json!({"Description": "deploy script", "Policies": [{"Name": "writer"}]}));
    let numbers: Vec<usize> = (0..KEYS).collect();
    for numbers in numbers.chunks(64) {
        let set =
            |at| json!({"KV": {"Verb": "set", "Key": format!("app/{at}"), "Value": format!("{at:04}"), "Flags": at}});
        put(&sidecar, "/v1/txn", &numbers.iter().map(set).collect());
    }
    run(&sidecar, MANAGEMENT, "kv put other 1");
    let exported = run(&sidecar, writer, "kv export app/");
    run(&sidecar, writer, "kv delete -recurse app/");
    run(&sidecar, MANAGEMENT, "kv put other 2");
    server.kill();
    server.start();
    put(&sidecar, "/v1/kv/app/created-later", &json!(1));

    let last = |token| {
        let mut page: Value = serde_json::from_str(&run(&sidecar, token, "kv history -format=json app/7")).unwrap();
        page["Entries"][0].take()
    };
    let deletion = last(MANAGEMENT);
    let for_reader = last(reader);
    let accessor = &sidecar.http().showing(Some(writer)).json("/v1/acl/token/self").unwrap()["AccessorID"];
    let author = json!({
        "Cause": "request", "AccessorID": accessor, "Description": "deploy script", "Node": "host", "Address": "127.0.0.1",
    });
    assert_eq!(
        [&deletion["Operation"], &deletion["Author"], &deletion["Former"]["Value"]],
        [&json!("delete-tree"), &author, &json!("0007")]
    );
    assert_eq!([&for_reader["Former"], &for_reader["Author"]["AccessorID"]], [&Value::Null; 2]);
    let restore = format!("kv restore -recurse -to={} app/", deletion["Index"].as_u64().unwrap() - 1);
    let denied = sidecar.command(&[restore.split(' ').collect(), vec![&*format!("-token={reader}")]].concat());
    assert!(String::from_utf8_lossy(&denied.stderr).contains(r#"lacks permission 'key:write' on "app/"#), "{denied:?}");

    let restored = run(&sidecar, writer, &restore);
    assert!(
        restored.contains("\ndelete app/created-later\n") && restored.contains(&format!("Restored {} keys", KEYS + 1))
    );
    assert_eq!(run(&sidecar, writer, "kv export app/"), exported);
    assert_eq!(run(&sidecar, MANAGEMENT, "kv get other"), "2\n");
    assert_eq!(last(MANAGEMENT)["Author"]["Node"], "host");

    let events = run(&sidecar, MANAGEMENT, "history -kind=token,leader");
    assert!(
        events.lines().any(|line| line.contains("\"deploy script\" added") && line.contains("at host")),
        "{events}"
    );
    assert!(events.matches("server became the leader").count() >= 2 && !events.contains(writer), "{events}");
    assert_eq!(run(&sidecar, reader, "history"), "");
    // Whether a hidden key has existed makes no difference.
    let [existing, missing] = ["oth", "otx"].map(|prefix| {
        let answer =
            sidecar.http().showing(Some(reader)).get(&format!("/v1/lictor/history/keys/{prefix}?recurse")).unwrap();
        answer.header("x-consul-results-filtered-by-acls").map(str::to_owned)
    });
    assert_eq!((existing.as_deref(), missing.as_deref()), (Some("true"), Some("true")));

    // Only callers that may read some of its keys see a purge.
    let narrow = token(&server, "narrow", r#"key_prefix "app/inner/" { policy = "read" }"#);
    let before = last(MANAGEMENT)["Index"].clone();
    run(&sidecar, MANAGEMENT, "kv delete -recurse -purge app/");
    wait_for_answer(&sidecar, Some(narrow), "/v1/lictor/history/keys/app/inner/?recurse", (200, "purged"));
    answers(
        &sidecar,
        Some(narrow),
        &format!("/v1/lictor/history/values/app/?recurse&at={before}"),
        (200, r#""Gaps":[]"#),
    )
    .unwrap();
}
