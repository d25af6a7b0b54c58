//! The ports that other hosts can reach, and that lack protection.

use std::net::SocketAddr;

use lictor_acl::{Level, Resource};
use lictor_config::Config;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_http::Context;
use lictor_net::tls::Tls;

use super::list;

pub(super) fn symptoms(config: &Config, context: &Context, tls: &Tls) -> Vec<Symptom> {
    let listen = &config.listen;
    let mut symptoms = Vec::new();
    let mut report = |addresses: &[SocketAddr], symptom: Symptom| {
        let reachable: Vec<_> = addresses.iter().filter(|address| !address.ip().is_loopback()).collect();
        symptoms.extend((!reachable.is_empty()).then(|| symptom.with(list(&reachable))));
    };

    if config.http_access.write_from.is_empty() && allows_anonymous_writes(context) {
        let needs_certificate = config.tls.https.as_ref().is_some_and(|https| https.verify_incoming);
        let https = if needs_certificate { &[][..] } else { &listen.https };
        let remedy = r#"Enable access control with default_policy = "deny" and no powerful default token, or listen on 127.0.0.1"#;
        let symptom = Symptom::error(SymptomKind::OpenPort, "Anybody who reaches HTTP can change the registry", remedy);
        report(&[&listen.http, https].concat(), symptom);
    }

    if context.authority.is_enabled() {
        let remedy = "Use ports.https and ports.grpc_tls for other hosts, and client_addr = \"127.0.0.1\"";
        let symptom = Symptom::warning(SymptomKind::OpenPort, "Tokens can cross the network unencrypted", remedy);
        report(&[&listen.http[..], &listen.grpc].concat(), symptom);
    }

    if config.is_server() && !tls.rpc_verifies() {
        let remedy = "Give all agents certificates, and set tls.internal_rpc.verify_incoming";
        let symptom =
            Symptom::warning(SymptomKind::OpenPort, "The servers' port accepts clients without a certificate", remedy);
        report(&[SocketAddr::new(listen.bind, listen.server)], symptom);
    }

    if context.members.encryption_key().is_none() || !config.gossip.verify_incoming {
        let remedy = "Give all agents the same `encrypt` key (`lictor keygen`), and leave encrypt_verify_incoming on";
        let symptom = Symptom::warning(SymptomKind::OpenPort, "Anybody who reaches the gossip port can join", remedy);
        report(&[SocketAddr::new(listen.serf_lan_bind, listen.serf_lan)], symptom);
    }
    symptoms
}

/// Whether a request without a token may write services, nodes or keys of any name, or manage the cluster.
fn allows_anonymous_writes(context: &Context) -> bool {
    let resources = [Resource::Service, Resource::Node, Resource::Key, Resource::Acl, Resource::Operator];
    let caller = context.authority.identify_locally(&context.authority.own().default);
    caller.is_some_and(|caller| resources.into_iter().any(|resource| caller.rights.allow(resource, Level::Write, "")))
}
