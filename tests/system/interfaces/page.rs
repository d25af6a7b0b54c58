//! The web UI in a real browser: Chromium, driven by Selenium, opens it at a server and at a sidecar.
//!
//! The browser tests are in `tests/page/everything.py`. The script prints the result and measurements of each step.
//! A test here starts the agents and fails if the script fails.

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_tests::{
    agent::Agent, binary, child, cluster::Cluster, installed, ports, process::Process, python, tier, wait,
};
use serde_json::json;

/// The secret of the management token.
const MANAGEMENT: &str = "7e1d1e4f-0000-4000-8000-000000000001";
/// Time limit for one part. It only ends a hanging script: each step has a shorter limit.
const LIMIT: Duration = Duration::from_secs(900);

/// The directory of the scripts.
fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("page")
}

/// Whether a browser is installed. Prints the missing programs.
fn is_possible() -> bool {
    let browser = [("chromium", "chromium"), ("chromedriver", "chromium-driver"), ("python3", "python3-pip")];
    browser.into_iter().all(|(program, package)| installed::find(program, package).is_some())
}

/// Enables access control. Requests without a token are denied, also those by DNS.
fn with_access_control(agent: Agent) -> Agent {
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" policy_ttl = "2s"
            tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }} }}"#
    );
    agent.argument(format!("-hcl={acl}")).with_token(MANAGEMENT)
}

/// Runs one part of the scripts against a server and a sidecar, started with `configure` and the UI at `path`.
fn look_at(part: &str, path: &str, configure: impl Fn(Agent) -> Agent) {
    if !is_possible() {
        return;
    }
    let cluster = Cluster::start_with(1, 1, |agent| {
        configure(agent).argument("-ui").argument(format!("-ui-content-path={path}"))
    });
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    run(part, server, sidecar, &[("LICTOR_PAGE_PATH", path.to_owned())]);
}

/// Runs one part of the scripts against these agents.
fn run(part: &str, server: &Agent, sidecar: &Agent, more: &[(&str, String)]) {
    let mut command = child::command("python3");
    command.arg(scripts().join("everything.py")).arg(part);
    command
        .env("PYTHONPATH", python::packages("tests/page"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("PYTHONUNBUFFERED", "1");
    command.env("LICTOR_SERVER", server.address(server.ports.http).to_string());
    command.env("LICTOR_SIDECAR", sidecar.address(sidecar.ports.http).to_string());
    command.env("LICTOR_NODE", &sidecar.name).env("LICTOR_TOKEN", MANAGEMENT);
    command.envs(more.iter().map(|(name, value)| (name, value)));
    command.envs(env::vars_os().filter(|(name, _)| name == "LICTOR_PAGE_PICTURES"));
    let mut scripts = Process::start("page", sidecar.directory(), &mut command);
    let status = scripts.wait(LIMIT);
    let output = scripts.output();
    for line in output.lines().filter(|line| line.starts_with("figure ")) {
        eprintln!("{line}");
    }
    let failed: Vec<&str> = output.lines().filter(|line| !line.starts_with("ok ")).collect();
    assert!(status.success(), "{status}\n{}\n{}", failed.join("\n"), scripts.log());
}

#[tier(programs)]
#[test]
fn every_view_shows_and_changes_what_there_is() {
    let dashboards = r#"ui_config { dashboard_url_templates {
        service = "https://example.com/d?service={{Service.Name}}&dc={{Datacenter}}" } }"#;
    look_at("open", "/ui/", |agent| agent.argument(format!("-hcl={dashboards}")));
}

#[tier(programs)]
#[test]
fn every_view_does_so_with_access_control_and_tells_nothing_else() {
    look_at("guarded", "/ui/", with_access_control);
}

#[tier(programs)]
#[test]
fn instances_are_drained_and_the_lookups_of_a_thousand_services_are_mapped() {
    if !is_possible() {
        return;
    }
    let address = format!("127.0.0.1:{}", ports::free());
    let checks = r#"-hcl=agentless { checks = true networks = ["127.0.0.1/32"] }"#;
    let proxy = format!(r#"-hcl=service_proxy {{ token = "{MANAGEMENT}" forward {{ "{address}" = "called" }} }}"#);
    let cluster = Cluster::start_with(1, 1, |agent| {
        let agent = with_access_control(agent).argument("-ui");
        if agent.name.starts_with("server") { agent.argument(checks) } else { agent.argument(&proxy) }
    });
    run("traffic", &cluster.servers[0], &cluster.sidecars[0], &[("LICTOR_FORWARDED", address)]);
}

#[tier(programs)]
#[test]
fn intentions_are_listed_while_the_mesh_is_on() {
    if !is_possible() {
        return;
    }
    let cluster = Cluster::start_with(1, 1, |agent| {
        let agent = with_access_control(agent).argument("-ui");
        if agent.name.starts_with("server") { agent.argument("-hcl=mesh { enabled = true }") } else { agent }
    });
    let sidecar = &cluster.sidecars[0];
    wait::until("the sidecar has a root", LIMIT, || sidecar.http().json("/v1/agent/connect/ca/roots"));
    run("mesh", &cluster.servers[0], sidecar, &[]);
}

/// Runs one part of the scripts against a cluster from `lictor init`.
fn run_after_init(part: &str) {
    if !is_possible() {
        return;
    }
    let cluster = Cluster::init(1, 1);
    let more = [
        ("LICTOR_ADMIN", cluster.files().directory().join("admin.env").display().to_string()),
        ("LICTOR_PROGRAM", binary::path("lictor").display().to_string()),
    ];
    run(part, &cluster.servers[0], &cluster.sidecars[0], &more);
}

#[tier(programs)]
#[test]
fn a_cluster_from_init_is_operated_with_long_names_and_narrow_tokens() {
    if installed::find("dig", "bind9-dnsutils").is_some() && installed::find("curl", "curl").is_some() {
        run_after_init("production");
    }
}

#[tier(programs)]
#[test]
fn an_action_on_an_odd_name_changes_nothing_else() {
    run_after_init("names");
}

#[tier(programs)]
#[test]
fn an_outage_shows_missing_servers_and_hints() {
    if !is_possible() {
        return;
    }
    let with_page = |agent: Agent| if agent.name == "sidecar-1" { agent.argument("-ui") } else { agent };
    let cluster = Cluster::init_with(&binary::path("lictor"), 3, 3, with_page);
    let row =
        |agent: &Agent| json!({"name": agent.name, "http": agent.address(agent.ports.http), "process": agent.pid()});
    let list = |agents: &[Agent]| json!(agents.iter().map(row).collect::<Vec<_>>()).to_string();
    let more = [
        ("LICTOR_ADMIN", cluster.files().directory().join("admin.env").display().to_string()),
        ("LICTOR_SERVERS", list(&cluster.servers)),
        ("LICTOR_HOSTS", list(&cluster.sidecars)),
    ];
    run("outage", &cluster.servers[0], &cluster.sidecars[0], &more);
}

#[tier(programs)]
#[test]
fn ten_thousand_instances_are_no_burden() {
    look_at("large", "/registry/ui/", |agent| agent);
}

#[tier(programs)]
#[test]
fn another_datacenter_is_shown_as_it_changes_and_when_it_is_lost() {
    if !is_possible() {
        return;
    }
    let of = |agent: Agent, datacenter: &str| agent.argument(format!("-datacenter={datacenter}")).argument("-ui");
    let server = of(Agent::server("a", 1), "one").started();
    let sidecar = of(Agent::sidecar("host"), "one").joining([&server.ports]).started();
    let join = format!("-retry-join-wan=127.0.0.1:{}", server.ports.serf_wan);
    let remote = of(Agent::server("c", 1), "two").argument(join).started();
    for agent in [&sidecar, &remote] {
        wait::until(&format!("{} has a leader", agent.name), LIMIT, || agent.http().json("/v1/catalog/nodes"));
    }
    run("far", &remote, &sidecar, &[("LICTOR_FAR", remote.pid().to_string())]);
}

#[tier(programs)]
#[test]
fn another_leader_is_shown_at_once() {
    if !is_possible() {
        return;
    }
    let cluster = Cluster::start_with(3, 1, |agent| agent.argument("-ui"));
    let row = |server: &Agent| json!({"name": server.name, "address": server.address(server.ports.server), "process": server.pid()});
    let servers: Vec<_> = cluster.servers.iter().map(row).collect();
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let more = [("LICTOR_SERVERS", json!(servers).to_string()), ("LICTOR_PROCESS", sidecar.pid().to_string())];
    run("leader", server, sidecar, &more);
}
