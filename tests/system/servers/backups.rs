//! The leader's backups, in a directory and in a real S3 server.

use std::{fs, path::Path, time::Duration};

use lictor_tests::{
    agent::Agent, binary, child, cluster::Cluster, doctor, http, installed, ports, process::Process, tier, wait,
};
use serde_json::json;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(60);

/// The names of the backups in a directory, the oldest first.
fn backups(directory: &Path) -> Vec<String> {
    let names =
        fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.filter(|name| name.starts_with("dc1-")).collect();
    names.sort();
    names
}

/// Restores a file into a new server, and returns the value of a key there.
fn restored(file: &Path, key: &str) -> serde_json::Value {
    let server = Agent::server("new", 1).started();
    wait::until("the restore succeeds", LIMIT, || {
        let output = server.command(&["snapshot", "restore", file.to_str().unwrap()]);
        wait::ensure(output.status.success(), || format!("{output:?}"))
    });
    server.http().json(&format!("/v1/kv/{key}?raw")).unwrap()
}

/// Waits for two more backups in the log, so that the newest one was begun after now.
fn wait_for_new_backup(server: &Agent) {
    let count = || server.log().matches("backup written").count();
    let before = count();
    wait::until("two more backups", LIMIT, || wait::ensure(count() >= before + 2, || server.log()));
}

#[test]
fn a_directory_keeps_the_last_backups_through_a_failure_and_a_change_of_the_leader() {
    let home = TempDir::new().unwrap();
    let directory = home.path().join("backups");
    // A file is in the way.
    fs::write(&directory, "").unwrap();
    let settings = format!(r#"-hcl=backup {{ interval = "1s" retain = 2 path = {directory:?} }}"#);
    let mut cluster = Cluster::start_with(3, 0, |agent| agent.argument(&settings));
    doctor::wait_for(&cluster.servers[0], &[("error backup", directory.to_str().unwrap())]);
    fs::remove_file(&directory).unwrap();
    fs::create_dir_all(&directory).unwrap();
    let foreign = "dc1-20200101T000000Z-0badcafe.snap";
    fs::write(directory.join(foreign), "of another cluster").unwrap();
    doctor::wait_for_none(&cluster.servers[0], " backup ");

    let leader = cluster.leader();
    cluster.servers.remove(leader).kill();
    wait::until("a write", LIMIT, || cluster.servers[0].http().put("/v1/kv/saved", &json!("by the next leader")));
    let leader = &cluster.servers[cluster.leader()];
    wait_for_new_backup(leader);
    let metrics = leader.http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
    assert!(
        metrics.contains("\nlictor_backup_interval_seconds 1\n")
            && metrics.contains("\nlictor_backup_last_good_seconds 1")
    );
    wait_for_new_backup(leader);
    cluster.kill_servers();
    let names = backups(&directory);
    // The leader may have been killed before it removed the oldest one.
    assert!(names[0] == foreign && (3..=4).contains(&names.len()), "{names:?}");
    assert_eq!(restored(&directory.join(names.last().unwrap()), "saved"), "by the next leader");
}

/// Runs `snapshot list`, and returns its exit code and its JSON.
fn list(agent: &Agent, arguments: &[&str]) -> (i32, serde_json::Value) {
    let token = format!("-token={}", agent.token().unwrap_or_default());
    let output = agent.command(&[&["snapshot", "list", "-format=json", &token], arguments].concat());
    let list = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code().unwrap(), list)
}

#[test]
fn the_list_has_the_backups_of_every_server_also_without_a_leader() {
    let mut cluster = Cluster::init(3, 1);
    let leader = cluster.leader();
    let directory = cluster.servers[leader].data_directory().join("backups");
    let own = wait::until("the first backup", LIMIT, || backups(&directory).pop().ok_or("none yet".to_owned()));
    let own = directory.join(own);

    let follower = (leader + 1) % 3;
    let directory = cluster.servers[follower].data_directory().join("backups");
    let lost = directory.join("dc1-20200101T000000Z-0badcafe.snap");
    fs::create_dir_all(&directory).unwrap();
    fs::write(&lost, "lost").unwrap();
    fs::write(directory.join("dc2-20190101T000000Z-0badcafe.snap"), "of another datacenter").unwrap();
    fs::write(directory.join("notes.txt"), "no snapshot").unwrap();

    let expected = json!({
        "Location": lost,
        "Servers": [cluster.servers[follower].name],
        "Time": "2020-01-01T00:00:00Z",
        "Bytes": 4,
        "OtherCluster": true,
    });
    for agent in cluster.agents() {
        let (code, list) = list(agent, &[]);
        assert_eq!((code, &list["Backups"][0]), (0, &expected), "{list}");
        let found = list["Backups"].as_array().unwrap().iter().find(|backup| backup["Location"] == json!(own));
        assert_eq!(found.unwrap()["OtherCluster"], false, "{list}");
    }

    cluster.servers[leader].freeze();
    cluster.servers[(leader + 2) % 3].kill();
    for agent in [&cluster.servers[follower], &cluster.sidecars[0]] {
        let (code, list) = list(agent, &[]);
        assert_eq!((code, &list["Backups"][0]), (2, &expected), "{list}");
        assert_eq!(list["Problems"].as_array().unwrap().len(), 2, "{list}");
    }

    let (code, in_directory) = list(&cluster.sidecars[0], &[directory.to_str().unwrap()]);
    assert_eq!((code, &in_directory["Backups"][1]["Location"]), (0, &json!(lost)), "{in_directory}");
    let misspelt = cluster.sidecars[0].command(&["snapshot", "list", "/no/such/directory"]);
    assert_eq!(misspelt.status.code(), Some(1), "{misspelt:?}");
}

#[test]
fn the_list_warns_of_a_failed_server_that_has_lost_its_vote() {
    let mut cluster = Cluster::init(4, 0);
    cluster.servers[3].kill();
    let server = &cluster.servers[0];
    wait::until("it is removed", LIMIT, || {
        let peers = server.http().json("/v1/status/peers")?;
        wait::ensure(peers.as_array().is_some_and(|peers| peers.len() == 3), || peers.to_string())
    });

    let (code, list) = list(server, &[]);
    assert_eq!((code, list["Problems"].as_array().unwrap().len()), (2, 1), "{list}");
}

/// SeaweedFS with the bucket `safe`. Returns the ports of S3, and of the same files without authentication.
fn start_s3(weed: &Path, home: &Path) -> (Process, u16, u16) {
    let identity = |(name, action): (&str, &str)| {
        let key = json!({"accessKey": name, "secretKey": "right"});
        json!({"name": name, "credentials": [key], "actions": [action]})
    };
    let identities = [("lictor", "Admin"), ("writer", "Write"), ("reader", "Read")].map(identity);
    let identities = json!({"identities": identities});
    fs::write(home.join("s3.json"), identities.to_string()).unwrap();
    let s3 = ports::free();
    let files = ports::free();
    let mut command = child::command(weed);
    command.current_dir(home).args([
        "server",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-dir=.",
        "-s3",
        "-s3.config=s3.json",
    ]);
    command.args([
        "-s3.port.iceberg=0",
        "-master.volumeSizeLimitMB=64",
        "-master.telemetry=false",
        "-volume.minFreeSpace=0",
    ]);
    command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    for (part, port) in [("s3", s3), ("filer", files), ("master", ports::free()), ("volume", ports::free())] {
        command.arg(format!("-{part}.port={port}")).arg(format!("-{part}.port.grpc={}", ports::free()));
    }
    let process = Process::start("weed", home, &mut command);
    wait::until("the bucket exists", LIMIT, || {
        let status = http::Client::new(files).send("POST", "/buckets/safe/", &[], b"")?.status;
        wait::ensure([201, 409].contains(&status), || status.to_string())
    });
    (process, s3, files)
}

#[tier(programs)]
#[test]
fn a_bucket_gets_backups_in_parts_and_only_with_the_right_key() {
    let Some(weed) = installed::find_or("weed", "conda-forge: seaweedfs") else { return };
    let home = TempDir::new().unwrap();
    let (_s3, port, files) = start_s3(&weed, home.path());
    let configure = |server: &Agent, secret: &str| {
        let s3 = json!({"endpoint": format!("http://127.0.0.1:{port}"), "access_key_id": "lictor", "secret_access_key": secret});
        let backup = json!({"interval": "1s", "retain": 1, "path": "s3://safe/a folder", "s3": s3});
        server.write_file("backup.json", &json!({"backup": backup}).to_string());
    };
    let mut server = Agent::server("server", 1).with_config_directory();
    configure(&server, "mistaken");
    server.start();
    doctor::wait_for(&server, &[("error backup server", "SignatureDoesNotMatch")]);
    assert!(!server.log().contains("mistaken"));
    server.kill();
    configure(&server, "right");
    server.start();
    wait_for_new_backup(&server);
    let (code, list) = list(&server, &[]);
    let location = list["Backups"][0]["Location"].as_str().unwrap();
    assert!(code == 0 && location.starts_with("s3://safe/a folder/dc1-"), "{list}");

    // Random values exceed one part of 8 MiB, also compressed.
    let mut noise = vec![0; 450_000];
    for number in 0..20 {
        std::io::Read::read_exact(&mut fs::File::open("/dev/urandom").unwrap(), &mut noise).unwrap();
        server.http().require("PUT", &format!("/v1/kv/noise/{number}"), &noise).unwrap();
    }
    server.http().put("/v1/kv/saved", &json!("in a bucket")).unwrap();
    wait_for_new_backup(&server);
    server.kill();
    let files = http::Client::new(files);
    let folder = "/buckets/safe/a%20folder/";
    let listed = files.send("GET", folder, &[("Accept", "application/json")], b"").unwrap();
    let listed: serde_json::Value = serde_json::from_slice(&listed.body).unwrap();
    let paths = lictor_tests::agent::texts(&listed["Entries"], "/FullPath");
    assert!((1..=2).contains(&paths.len()), "{paths:?}");
    let newest = files.get(&paths.iter().max().unwrap().replace(' ', "%20")).unwrap().body;
    assert!(newest.len() > 8 << 20, "{}", newest.len());
    fs::write(home.path().join("newest.snap"), newest).unwrap();
    assert_eq!(restored(&home.path().join("newest.snap"), "saved"), "in a bucket");
}

#[tier(programs)]
#[test]
fn one_key_may_only_write_backups_and_another_restores_them() {
    let Some(weed) = installed::find_or("weed", "conda-forge: seaweedfs") else { return };
    let home = TempDir::new().unwrap();
    let (_s3, port, _) = start_s3(&weed, home.path());
    let endpoint = format!("http://127.0.0.1:{port}");
    let folder = "s3://safe/a+b &ü%/";
    let start = |path: &str, retain: usize| {
        let s3 = format!(r#"endpoint = "{endpoint}" access_key_id = "writer" secret_access_key = "right""#);
        let backup = format!(r#"-hcl=backup {{ interval = "1s" retain = {retain} path = "{path}" s3 {{ {s3} }} }}"#);
        Cluster::init_with(&binary::path("lictor"), 1, 0, |agent| agent.argument(&backup))
    };

    let rotating = start("s3://safe/rotating", 1);
    wait_for_new_backup(&rotating.servers[0]);
    doctor::wait_for(&rotating.servers[0], &[("warning backup", "Old backups cannot be removed")]);
    drop(rotating);

    let cluster = start(folder, 0);
    let server = &cluster.servers[0];
    server.http().put("/v1/kv/saved", &json!("in a bucket")).unwrap();
    wait_for_new_backup(server);
    assert!(!server.log().contains("AccessDenied"), "{}", server.log());

    let snapshot = |command: &str, key: &str, name: &str| {
        let mut command = cluster.files().admin(&["snapshot", command, &format!("{folder}{name}")]);
        command.env("AWS_ENDPOINT_URL", &endpoint).env("AWS_REGION", "us-east-1");
        let output = command.env("AWS_ACCESS_KEY_ID", key).env("AWS_SECRET_ACCESS_KEY", "right").output().unwrap();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    };
    assert_eq!(snapshot("list", "lictor", ""), Ok(()));
    let (code, list) = list(server, &[]);
    assert!(code == 2 && list["Problems"][0].as_str().unwrap().contains("AccessDenied"), "{list}");

    let listed = snapshot("restore", "lictor", "").unwrap_err();
    let newest = listed.split_whitespace().last().unwrap();
    server.http().put("/v1/kv/saved", &json!("later")).unwrap();
    for (key, name, expected) in [("writer", newest, "403: AccessDenied"), ("lictor", "typo", "404: NoSuchKey")] {
        let error = snapshot("restore", key, name).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for command in ["inspect", "decode", "restore"] {
        assert_eq!(snapshot(command, "reader", newest), Ok(()));
    }
    assert_eq!(server.http().json("/v1/kv/saved?raw"), Ok(json!("in a bucket")));
}
