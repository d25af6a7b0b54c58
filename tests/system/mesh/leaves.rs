//! What callers share in the mesh, and the record of what the servers have signed.

use lictor_tests::tier;

use super::{tls::Leaf, *};

fn accessor(agent: &Agent, token: &'static str) -> String {
    with_token(agent, token).json("/v1/acl/token/self").unwrap()["AccessorID"].as_str().unwrap().into()
}

/// Waits for the line of a server's log that has this text.
fn logged(server: &Agent, text: &str) -> String {
    wait::until(&format!("{text} is logged"), LIMIT, || {
        let log = server.log();
        log.lines().find(|line| line.contains(text)).map(str::to_owned).ok_or(log)
    })
}

fn signatures(server: &Agent, kind: &str) -> usize {
    let metrics = server.http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
    let series = format!("lictor_mesh_signatures_total{{kind=\"{kind}\"}} ");
    metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).expect(&metrics)
}

#[test]
fn each_signature_is_logged_and_counted() {
    let cluster = cluster(1, 1);
    let any = token_of_rules(&cluster, "any", r#"service_prefix "" { policy = "write" }"#);
    let server = &cluster.servers[0];
    for (agent, service, in_log) in
        [(&cluster.sidecars[0], "web", "web"), (server, "db", "db"), (&cluster.sidecars[0], "a%0Ab", r"a\nb")]
    {
        let leaf = with_token(agent, any).json(&format!("/v1/agent/connect/ca/leaf/{service}")).unwrap();
        let line = logged(server, leaf["SerialNumber"].as_str().unwrap());
        assert_has(&line, &["signed a leaf of the mesh", in_log, &accessor(server, any), &agent.name]);
    }
    assert_eq!([signatures(server, "leaf"), signatures(server, "intermediate")], [3, 0]);

    let _further = cluster.add_datacenter("dc2", 1, 0);
    let server = &cluster.servers[0];
    assert_has(&logged(server, "signed an intermediate of the mesh"), &["dc2", "serial", "accessor", "host"]);
    assert!(signatures(server, "intermediate") > 0);
}

#[test]
fn no_token_removes_the_leaf_of_another() {
    let mut cluster = cluster(1, 1);
    let api = token(&cluster, "api");
    let any = token_of_rules(&cluster, "any", r#"service_prefix "" { policy = "write" }"#);
    let host = &cluster.sidecars[0];
    let leaf = Leaf::read(&with_token(host, api), "api").unwrap();
    assert_eq!(Leaf::read(&with_token(host, api), "API").as_ref(), Ok(&leaf), "a name has one leaf");

    thread::scope(|scope| {
        for part in 0..4 {
            let client = with_token(host, any);
            scope.spawn(move || (0..275).for_each(|job| drop(Leaf::read(&client, &format!("{part}-{job}")).unwrap())));
        }
    });
    let directory = host.data_directory().join("leaves");
    wait::until("the token has its share", LIMIT, || {
        let files = directory.read_dir().unwrap().count();
        wait::ensure(files == 1 + 1024, || format!("{files} files"))
    });

    cluster.kill_servers();
    let host = &mut cluster.sidecars[0];
    host.terminate();
    host.start();
    assert_eq!(wait::until("the stored leaf", LIMIT, || Leaf::read(&with_token(host, api), "api")), leaf);
}

#[tier(quick)]
#[test]
fn a_distrusted_leaf_leaves_the_disk() {
    let cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let files = || host.data_directory().join("leaves").read_dir().unwrap().count();
    let former = Leaf::read(&host.http(), "web").unwrap();
    assert_eq!(files(), 1);

    admin(&cluster, &["connect", "ca", "rotate", "-distrust"]);
    wait::until("its file is removed", LIMIT, || wait::ensure(files() == 0, || "it is there".into()));
    assert_ne!(Leaf::read(&host.http(), "web").unwrap(), former);
}

#[test]
fn no_token_takes_the_room_that_a_denial_needs() {
    let cluster = cluster(1, 1);
    let host = &cluster.sidecars[0];
    let writer = |prefix: &str| {
        let rules = format!(r#"service_prefix "{prefix}" {{ policy = "read" intentions = "write" }}"#);
        with_token(host, token_of_rules(&cluster, prefix, &rules))
    };
    let [greedy, team] = ["greedy", "team"].map(writer);
    let write = |client: &http::Client, destination: &str, action: &str, bytes: usize| {
        let source = json!({"Name": "web", "Action": action, "Description": "x".repeat(bytes)});
        client.put("/v1/config", &json!({"Kind": "service-intentions", "Name": destination, "Sources": [source]}))
    };
    let intend_cron = |client: &http::Client, destination: &str, action: &str| {
        let path = format!("/v1/connect/intentions/exact?source=cron&destination={destination}");
        client.put(&path, &json!({"Action": action, "Description": "x".repeat(500)})).map(drop)
    };

    write(&team, "team-full", "allow", (256 << 10) - 100).unwrap();
    assert_has(&intend_cron(&team, "team-full", "allow").unwrap_err(), &["at most 262144"]);
    intend_cron(&team, "team-full", "deny").unwrap();

    // All at once, so that none is applied before the others are admitted.
    let large = |number| write(&greedy, &format!("greedy-{number}"), "deny", 250_000).is_ok();
    let written = thread::scope(|scope| {
        let writes = Vec::from_iter((0..70).map(|number| scope.spawn(move || large(number))));
        writes.into_iter().filter_map(|write| write.join().unwrap().then_some(())).count()
    });
    assert!(written <= 43, "{written}");
    for bytes in [250_000, 25_000, 2500, 250] {
        let refusal =
            (0..50).find_map(|number| write(&greedy, &format!("greedy-{bytes}-{number}"), "deny", bytes).err());
        assert_has(&refusal.unwrap(), &["would exceed"]);
    }

    for (client, destination) in [(&team, "team-db"), (&host.http(), "db"), (&host.http(), "greedy-db")] {
        assert_has(&intend_cron(client, destination, "allow").unwrap_err(), &["would exceed 8388608"]);
        intend_cron(client, destination, "deny").unwrap();
    }
}
