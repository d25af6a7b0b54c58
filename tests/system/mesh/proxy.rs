//! `lictor connect proxy`, and the scenarios that it shares with the agent as the proxy.

use std::{collections::BTreeSet, process::Command};

use lictor_tests::{binary, child, process::Process, tier};
use rustix::process::Signal;

use super::{
    tls::{Leaf, Roots, as_client, dial},
    *,
};

/// Who runs the proxies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    Command,
    Agent,
    Envoy,
}

/// `web` and `cron` on the first host have `db` on the second as their upstream. Only `web` is allowed.
pub(super) struct Scene {
    /// Empty if the agents are the proxies.
    processes: Vec<Process>,
    pub cluster: Cluster,
    runner: Runner,
    /// Of `web`, `cron` and `db`.
    pub tokens: [&'static str; 3],
    pub db: Echo,
    pub public_port: u16,
    pub from_web: u16,
    pub from_cron: u16,
}

impl Scene {
    /// The callers' host has a partial copy.
    pub fn start(runner: Runner) -> Self {
        let cluster = cluster_with(1, 2, |mut agent| {
            agent.set_environment(&[("LICTOR_SHORT_LEAVES", "1".into())]);
            if agent.name == "sidecar-1" {
                agent = agent.argument(r#"-hcl=catalog_copy { mode = "used" }"#);
            }
            match runner == Runner::Agent && !agent.name.starts_with("server") {
                true => agent.argument(r#"-hcl=mesh { proxy_for = ["web", "cron", "DB"] }"#),
                false => agent,
            }
        });
        let tokens = ["web", "cron", "db"].map(|service| token(&cluster, service));
        let [caller, callee] = &cluster.sidecars[..] else { unreachable!() };
        let db = Echo::start("db");
        let [from_web, from_cron] = [ports::free(), ports::free()];
        register(caller, tokens[0], "web", 0, &[("db", from_web)]);
        register(caller, tokens[1], "cron", 0, &[("db", from_cron)]);
        let public_port = register(callee, tokens[2], "db", db.port, &[]);
        intend(caller, "web", "db", "allow");

        let mut scene = Self { processes: Vec::new(), cluster, runner, tokens, db, public_port, from_web, from_cron };
        scene.start_proxies();
        wait_for_call(from_web);
        scene
    }

    fn start_proxies(&mut self) {
        if self.runner != Runner::Agent {
            let [caller, callee] = &self.cluster.sidecars[..] else { unreachable!() };
            let services = [(caller, "web"), (caller, "cron"), (callee, "db")].into_iter().zip(self.tokens);
            let proxy = |((agent, name), token)| match self.runner {
                Runner::Envoy => envoy::start(agent, token, name),
                _ => start(agent, token, name, &["-sidecar-for", name]),
            };
            self.processes = services.map(proxy).collect();
        }
    }

    pub fn server(&self) -> &Agent {
        &self.cluster.servers[0]
    }

    /// Checks that the proxy of `db` has refused `cron`, which has a certificate and knows the instance.
    fn assert_cron_is_denied(&self) {
        if self.runner == Runner::Envoy {
            let host = &self.cluster.sidecars[0];
            let leaf = Leaf::read(&with_token(host, self.tokens[1]), "cron").unwrap();
            let answer = dial(self.public_port, &leaf, &Roots::read(host).unwrap());
            return assert!(answer.as_ref().is_err_and(|error| error.starts_with("closed")), "{answer:?}");
        }

        let before = self.db.connections();
        let log = || self.processes.last().map_or_else(|| self.cluster.sidecars[1].log(), Process::output);
        let denials = || log().lines().filter(|line| line.contains("svc/cron") && line.contains("denied")).count();
        let logged = denials();
        wait::until("cron is denied", LIMIT, || {
            let answer = call(self.from_cron);
            assert!(answer.is_err(), "{answer:?}");
            wait::ensure(denials() > logged, log)
        });
        assert_eq!(self.db.connections(), before);
    }

    pub fn a_new_denial_closes_open_connections(self) {
        self.assert_cron_is_denied();
        intend(self.server(), "cron", "db", "allow");
        wait_for_call(self.from_cron);
        let [web, mut cron] = [self.from_web, self.from_cron].map(|port| connect(port).unwrap());
        assert_eq!([greet(&web), greet(&cron)], [Ok("db hello".into()), Ok("db hello".into())]);

        intend(self.server(), "cron", "db", "deny");
        cron.set_read_timeout(Some(LIMIT)).unwrap();
        assert_eq!(cron.read(&mut [0]).map_err(|error| error.kind()), Err(io::ErrorKind::ConnectionReset));
        assert!(call(self.from_cron).is_err());
        assert_eq!(greet(&web).unwrap(), "db hello");
    }

    pub fn a_distrust_closes_open_connections(mut self) {
        let caller = &self.cluster.sidecars[0];
        let stolen = Leaf::read(&with_token(caller, self.tokens[0]), "web").unwrap();
        let roots = Roots::read(caller).unwrap();
        let mut thief = as_client(connect(self.public_port).unwrap(), &stolen, &roots);
        assert_eq!(greet(&mut thief).unwrap(), "db hello");

        admin(&self.cluster, &["connect", "ca", "rotate", "-distrust"]);
        wait::until("the thief is cut off", LIMIT, || greet(&mut thief).err().ok_or("it is connected"));
        wait_for_call(self.from_web);
        assert!(dial(self.public_port, &stolen, &roots).is_err());

        // A proxy without its agent keeps its roots, so only the caller's proxy can close this one.
        if self.runner != Runner::Agent {
            let open = connect(self.from_web).unwrap();
            assert_eq!(greet(&open).unwrap(), "db hello");
            self.cluster.sidecars[1].kill();
            assert_eq!(greet(&open).unwrap(), "db hello");
            admin(&self.cluster, &["connect", "ca", "rotate", "-distrust"]);
            wait::until("the caller closes it", LIMIT, || greet(&open).err().ok_or("it is connected"));
        }
    }

    pub fn no_call_fails_during_renewals_and_a_rotation(self) {
        let open = connect(self.from_web).unwrap();
        let callee = with_token(&self.cluster.sidecars[1], self.tokens[2]);
        let call_during_renewals = |count: usize| {
            let mut seen = BTreeSet::new();
            wait::until("the leaf is renewed", 2 * LIMIT, || {
                assert_eq!([call(self.from_web), greet(&open)], [Ok("db hello".into()), Ok("db hello".into())]);
                seen.insert(Leaf::read(&callee, "db")?.key);
                wait::ensure(seen.len() > count, || format!("{} leaves", seen.len()))
            });
        };

        // The first rotation replaces the long leaves. Five renewals take longer than the life of a short one.
        set_ca(self.server(), &json!({"LeafCertTTL": "12s"})).unwrap();
        admin(&self.cluster, &["connect", "ca", "rotate"]);
        call_during_renewals(3);
        let former = active_root(self.server()).unwrap();
        admin(&self.cluster, &["connect", "ca", "rotate"]);
        call_during_renewals(5);
        assert_ne!(wait_for_root(&self.cluster), former);
    }

    pub fn calls_outlast_the_servers_and_a_reboot(mut self) {
        self.assert_cron_is_denied();
        self.cluster.kill_servers();
        assert_eq!(call(self.from_web).unwrap(), "db hello");

        self.processes.clear();
        for host in &mut self.cluster.sidecars {
            host.terminate();
            host.start();
        }
        for host in &self.cluster.sidecars {
            wait::until("the stored roots", LIMIT, || active_root(host));
        }
        self.start_proxies();
        wait_for_call(self.from_web);
        self.assert_cron_is_denied();
    }
}

fn command(agent: &Agent, token: &str, flags: &[&str]) -> Command {
    let mut command = child::command(binary::path("lictor"));
    command.args(["connect", "proxy"]).args(flags).arg(format!("-http-addr={}", agent.address(agent.ports.http)));
    command.env("CONSUL_HTTP_TOKEN", token);
    command
}

pub(super) fn start(agent: &Agent, token: &str, name: &str, flags: &[&str]) -> Process {
    Process::start(&format!("proxy-{name}"), agent.directory(), &mut command(agent, token, flags))
}

pub(super) fn wait_for_call(port: u16) {
    assert_eq!(wait::until("a call works", LIMIT, || call(port)), "db hello");
}

#[tier(quick)]
#[test]
fn a_new_denial_closes_open_connections() {
    Scene::start(Runner::Command).a_new_denial_closes_open_connections();
}

#[test]
fn a_distrust_closes_open_connections() {
    Scene::start(Runner::Command).a_distrust_closes_open_connections();
}

#[test]
fn the_end_of_a_token_closes_the_calls_of_its_service() {
    let scene = Scene::start(Runner::Command);
    let open = connect(scene.from_web).unwrap();
    assert_eq!(greet(&open).unwrap(), "db hello");

    let own = with_token(scene.server(), scene.tokens[0]).json("/v1/acl/token/self").unwrap();
    admin(&scene.cluster, &["acl", "token", "delete", "-accessor-id", own["AccessorID"].as_str().unwrap()]);
    wait::until("the connection closes", LIMIT, || greet(&open).err().ok_or("it is open"));
}

#[test]
fn the_down_policy_deny_applies_after_the_policy_ttl() {
    let mut cluster =
        cluster_with(1, 1, |agent| agent.argument(r#"-hcl=acl { down_policy = "deny" policy_ttl = "3s" }"#));
    let host = &cluster.sidecars[0];
    let db = Echo::start("db");
    let own = token(&cluster, "db");
    let upstream = ports::free();
    let public_port = register(host, own, "db", db.port, &[("db", upstream)]);
    intend(host, "db", "db", "allow");
    let _proxy = start(host, own, "db", &["-sidecar-for=db"]);
    wait_for_call(upstream);
    let open = connect(upstream).unwrap();
    assert_eq!(greet(&open).unwrap(), "db hello");

    cluster.kill_servers();
    // Without a wake-up, the proxy would ask again only after 30 seconds.
    wait::until("the proxy refuses", Duration::from_secs(15), || {
        wait::ensure(connect(public_port).is_err() && greet(&open).is_err(), || "it is open".into())
    });
    cluster.servers[0].start();
    wait_for_call(upstream);
}

#[test]
fn no_call_fails_during_renewals_and_a_rotation() {
    Scene::start(Runner::Command).no_call_fails_during_renewals_and_a_rotation();
}

#[test]
fn calls_outlast_the_servers_and_a_reboot() {
    Scene::start(Runner::Command).calls_outlast_the_servers_and_a_reboot();
}

#[test]
fn open_connections_outlast_the_agent_and_new_ones_need_it() {
    let mut scene = Scene::start(Runner::Command);
    let open = connect(scene.from_web).unwrap();
    assert_eq!(greet(&open).unwrap(), "db hello");

    scene.cluster.sidecars[1].kill();
    wait::until("a call fails", LIMIT, || call(scene.from_web).err().ok_or("it works"));
    assert_eq!(greet(&open).unwrap(), "db hello");
    scene.cluster.sidecars[1].start();
    wait_for_call(scene.from_web);
    assert_eq!(greet(&open).unwrap(), "db hello");
}

#[test]
fn a_server_with_the_certificate_of_another_service_gets_no_call() {
    let scene = Scene::start(Runner::Command);
    let caller = &scene.cluster.sidecars[0];
    let stock = json!({"Service": "stock", "Port": scene.public_port, "Connect": {"Native": true}});
    let outdated = json!({"Node": "former", "Address": "127.0.0.1", "Service": stock});
    scene.server().http().put("/v1/catalog/register", &outdated).unwrap();
    intend(scene.server(), "web", "stock", "allow");

    let before = scene.db.connections();
    let to_stock = ports::free();
    register(caller, scene.tokens[0], "web", 0, &[("db", scene.from_web), ("stock", to_stock)]);
    wait::until("the proxy names the certificate", LIMIT, || {
        assert!(call(to_stock).is_err());
        let log = scene.processes[0].output();
        wait::ensure(log.contains("svc/db, and not stock in dc1"), || log)
    });
    assert_eq!(scene.db.connections(), before);
}

#[test]
fn proxies_from_flags_register_and_leave() {
    let cluster = cluster(1, 0);
    let agent = &cluster.servers[0];
    let db = Echo::start("db");
    let [public, by_name, by_query] = [ports::free(), ports::free(), ports::free()];
    intend(agent, "web", "db", "allow");
    agent.http().require("POST", "/v1/query", br#"{"Name": "near", "Service": {"Service": "db"}}"#).unwrap();

    let offer =
        format!("-service=db -listen=127.0.0.1:{public} -service-addr=127.0.0.1:{} -register -register-id=a", db.port);
    let rules = r#"service "db" { policy = "write" } service "db-proxy" { policy = "write" }"#;
    let mut callee = start(agent, token_of_rules(&cluster, "db", rules), "db", &Vec::from_iter(offer.split(' ')));
    let web = token(&cluster, "web");
    let calls = format!("-service=web -upstream=db:{by_name} -upstream=near.query:{by_query} -log-json");
    let caller = start(agent, web, "web", &Vec::from_iter(calls.split(' ')));
    wait_for_call(by_name);
    wait_for_call(by_query);
    let leaf = Leaf::read(&with_token(agent, web), "web").unwrap();
    assert_eq!(dial(public, &leaf, &Roots::read(agent).unwrap()).unwrap(), "db hello");
    wait::until("a line in JSON", LIMIT, || {
        wait::ensure(caller.output().contains(r#""listening""#), || caller.output())
    });

    let registered = || agent.http().get("/v1/agent/service/db-proxy-a").unwrap().status;
    assert_eq!(registered(), 200);
    callee.signal(Signal::TERM);
    assert!(callee.wait(LIMIT).success());
    assert_eq!(registered(), 404);
}

#[test]
fn a_start_that_cannot_work_names_the_remedy() {
    let cluster = cluster(1, 0);
    let agent = &cluster.servers[0];
    let web = token(&cluster, "web");
    register(agent, web, "web", 1, &[]);
    let without_mesh = Agent::dev("plain").started();
    let upstream = format!("-upstream=mail:{}", ports::free());

    for (agent, flags, expected) in [
        (agent, &[][..], "-sidecar-for, -proxy-id or -service"),
        (agent, &["-service=web"], "add -upstream"),
        (agent, &["-sidecar-for=web", &upstream], "need -service"),
        (agent, &["-service=web", &upstream, "-register"], "-register needs -listen"),
        (agent, &["-sidecar-for=db"], "No sidecar proxy registered for db"),
        (agent, &["-proxy-id=db"], "has no service with the ID"),
        (agent, &["-proxy-id=web"], "use -sidecar-for"),
        (agent, &["-service=db", &upstream], "Permission denied"),
        (&without_mesh, &["-sidecar-for=web"], "mesh { enabled = true }"),
    ] {
        let mut proxy = start(agent, web, "failing", flags);
        assert!(!proxy.wait(LIMIT).success(), "{flags:?}");
        assert_has(&proxy.log(), &[expected]);
    }

    let mut by_variable = command(agent, web, &[]);
    let proxy = Process::start("by-variable", agent.directory(), by_variable.env("CONNECT_SIDECAR_FOR", "web"));
    wait::until("it listens", LIMIT, || wait::ensure(proxy.output().contains("listening"), || proxy.log()));
}
