//! The commands of the mesh against real agents: `intention`, `config`, `connect ca`, `why -from` and `drain`.

use super::*;

/// The exit code of a command at this agent, and all that it prints, with single spaces.
fn run(agent: &Agent, token: &str, line: &str) -> (i32, String) {
    let token = format!("-token={token}");
    let line = line.replace('~', agent.directory().to_str().unwrap());
    let output = agent.command(&line.split(' ').chain([token.as_str()]).collect::<Vec<_>>());
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Runs each line, and compares its exit code and a part of its output. `~` stands for the agent's directory.
#[track_caller]
fn expect(agent: &Agent, token: &str, steps: &[(&str, i32, &str)]) {
    for (line, code, part) in steps {
        let printed = run(agent, token, line);
        assert!(printed.0 == *code && printed.1.contains(part), "{line}: expected {code} {part:?}, found {printed:?}");
    }
}

#[test]
fn intentions_and_entries_are_the_same_data() {
    let cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let token = cluster.files().token();
    let entry =
        "kind = \"service-intentions\"\nname = \"stock\"\nsources {\n name = \"shop\"\n action = \"allow\"\n}\n";
    fs::write(host.directory().join("stock.hcl"), entry).unwrap();
    fs::write(host.directory().join("misspelt.hcl"), entry.replace("action", "acton")).unwrap();

    let steps = [
        ("intention list", 2, "There are no intentions."),
        ("intention check web db", 1, "Denied"),
        ("intention create -meta ticket=17 web db", 0, "Created: web => db (allow)"),
        ("intention check web db", 0, "Allowed"),
        ("intention get web db", 0, "Meta[ticket]: 17 Created At:"),
        ("intention create -deny web db", 1, "Error creating intention"),
        ("intention create -replace -deny web db", 0, "Replaced: web => db (deny)"),
        ("intention create * db", 0, "Created: * => db (allow)"),
        ("intention match db", 0, "web => db (deny) * => db (allow)"),
        ("intention list", 0, "web deny db 9"),
        ("intention delete web db", 0, "Intention deleted."),
        ("intention get web db", 1, "Intention not found"),
        ("config write ~/misspelt.hcl", 1, "acton"),
        ("config write -cas ~/stock.hcl", 0, "Config entry written: service-intentions/stock"),
        ("config write -cas ~/stock.hcl", 1, "Config entry not updated"),
        ("config list -kind=service-intentions", 0, "db stock"),
        ("intention create -replace -deny shop stock", 0, "Replaced: shop => stock (deny)"),
        ("config read -kind=service-intentions -name=stock", 0, r#""Action": "deny""#),
        ("config delete -cas -modify-index=1 -filename=~/stock.hcl", 1, "Config entry not deleted"),
        ("config delete -filename=~/stock.hcl", 0, "Config entry deleted: service-intentions/stock"),
        ("config read -kind=service-intentions -name=stock", 1, "404"),
    ];
    expect(host, token, &steps);

    let (_, read) = run(host, token, "config read -kind=service-intentions -name=db");
    fs::write(host.directory().join("db.json"), read).unwrap();
    let steps = [
        ("config delete -kind=service-intentions -name=db", 0, "deleted"),
        ("intention check cron db", 1, "Denied"),
        ("config write ~/db.json", 0, "written"),
        ("intention check cron db", 0, "Allowed"),
    ];
    expect(host, token, &steps);

    let steps = [
        ("intention create web stock", 1, "Permission denied"),
        ("intention check web stock", 2, "Permission denied"),
        ("intention list", 2, "No token was given"),
        ("config write ~/stock.hcl", 1, "Permission denied"),
        ("connect ca rotate", 1, "Permission denied"),
    ];
    expect(host, "", &steps);
}

#[test]
fn a_configuration_keeps_the_root_and_a_rotation_replaces_it() {
    let cluster = cluster(1, 0);
    let server = &cluster.servers[0];
    let token = cluster.files().token();
    let first = active_root(server).unwrap();

    let (_, configuration) = run(server, token, "connect ca get-config");
    assert_has(&configuration, &["96h"]);
    fs::write(server.directory().join("ca.json"), configuration.replace("96h", "100h")).unwrap();
    let steps = [
        ("connect ca set-config -config-file=~/ca.json", 0, "Configuration updated!"),
        ("connect ca get-config", 0, "100h"),
    ];
    expect(server, token, &steps);
    assert_eq!(root_ids(server), [first.as_str()]);

    for (line, trusted) in [("connect ca rotate", 2), ("connect ca rotate -distrust", 1)] {
        let (code, output) = run(server, token, line);
        let active = active_root(server).unwrap();
        assert!(code == 0 && output.contains(&active) && active != first, "{line}: {output}");
        assert_eq!(root_ids(server).len(), trusted, "{line}");
    }
}

#[test]
fn why_explains_a_call_and_drain_its_limits() {
    let cluster = cluster(1, 0);
    let server = &cluster.servers[0];
    let token = cluster.files().token();
    expect(server, token, &[("why db -from=web", 2, "db has NO instance in the mesh")]);

    // The first proxy has a check of its own, and the second the default ones.
    register(server, token, "db", ports::free(), &[]);
    let second = json!({"Name": "db", "ID": "db-2", "Port": 1, "Connect": {"SidecarService": {"Port": ports::free()}}});
    server.http().put("/v1/agent/service/register", &second).unwrap();
    wait::until("both proxies are in the catalog", LIMIT, || {
        let (_, output) = run(server, token, "why db -from=web");
        wait::ensure(output.contains("db has a healthy instance in the mesh (1 of 2)"), || output)
    });

    let steps = [
        ("why db -from=web", 2, "web may NOT call db"),
        ("why db -from=web", 2, "To allow it: lictor intention create -replace -allow"),
        ("intention create -replace -allow web db", 0, "Created"),
        ("why db -from=web", 0, "web may call db"),
        ("why db -from=web -format=json", 0, r#""SourceName": "web""#),
        ("drain db -id=db -share=5% -reason=canary", 0, "-share has no effect on calls through the service mesh"),
        ("undrain db", 0, "The drain has ended"),
        ("drain db -force -reason=disk", 0, r#"through the service mesh: "db-sidecar-proxy" on "server-1". Drain"#),
    ];
    expect(server, token, &steps);
}

#[test]
fn each_command_names_the_switch_while_the_mesh_is_off() {
    let agent = Agent::dev("plain").started();
    fs::write(agent.directory().join("entry.json"), r#"{"Kind": "mesh"}"#).unwrap();
    for (line, code) in [
        ("intention create web db", 1),
        ("intention create -replace web db", 1),
        ("intention check web db", 2),
        ("intention get web db", 1),
        ("intention list", 1),
        ("intention match db", 1),
        ("intention delete web db", 1),
        ("config write ~/entry.json", 1),
        ("config read -kind=mesh -name=mesh", 1),
        ("config list -kind=mesh", 1),
        ("config delete -kind=mesh -name=mesh", 1),
        ("connect ca get-config", 1),
        ("connect ca set-config -config-file=~/entry.json", 1),
        ("connect ca rotate", 1),
        ("why db -from=web", 1),
    ] {
        expect(&agent, "", &[(line, code, "mesh { enabled = true }")]);
    }
}
