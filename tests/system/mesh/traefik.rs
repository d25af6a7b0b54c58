//! The real Traefik is a client of the mesh with `connectAware`.

use lictor_tests::{child, http, installed, mocks::web::Web, ports, process::Process, tier, wait};

use super::{LIMIT, cluster_with, intend, register, token, wait_for_decision};

#[tier(programs)]
#[test]
fn traefik_reaches_a_service_and_stops_at_a_denial() {
    let advice = "micromamba create -p DIRECTORY -c conda-forge traefik";
    let Some(program) = installed::find_or("traefik", advice) else { return };
    let cluster = cluster_with(1, 1, |agent| match agent.name.starts_with("server") {
        true => agent,
        false => agent.argument(r#"-hcl=mesh { proxy_for = ["web"] }"#),
    });
    let host = &cluster.sidecars[0];
    let web = Web::start("hello");
    register(host, token(&cluster, "web"), "web", web.port, &[]);

    let port = ports::free();
    let provider = [
        format!("endpoint.address={}", host.address(host.ports.http)),
        "connectaware=true".into(),
        "connectbydefault=true".into(),
        "watch=true".into(),
        "defaultrule=Path(`/{{ .Name }}`)".into(),
    ];
    let mut command = child::command(program);
    command.env("CONSUL_HTTP_TOKEN", token(&cluster, "traefik"));
    command.arg("--global.checknewversion=false").arg(format!("--entrypoints.web.address=127.0.0.1:{port}"));
    command.args(provider.map(|setting| format!("--providers.consulcatalog.{setting}")));
    let _traefik = Process::start("traefik", host.directory(), &mut command);
    let answer = || http::Client::new(port).get("/web").map(|answer| (answer.status, answer.text()));

    intend(host, "traefik", "web", "allow");
    wait::until("Traefik reaches the service", LIMIT, || {
        answer().and_then(|found| wait::ensure(found == (200, "hello".into()), || format!("{found:?}")))
    });

    intend(host, "traefik", "web", "deny");
    wait_for_decision(host, "traefik", "web", false);
    let (status, text) = answer().unwrap();
    assert!([500, 502].contains(&status), "{status} {text}");
}
