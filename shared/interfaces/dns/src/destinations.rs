//! Resolves names for the proxy, with the questions of DNS answers.
//!
//! Unlike an answer, a destination also has the healthy instances that a policy passes over, with a higher rank. The
//! proxy needs them when the preferred ones refuse connections before their checks fail.

use std::{net::IpAddr, sync::Arc};

use async_trait::async_trait;
use futures_util::future::join_all;
use hickory_proto::{op::Message, rr::RecordType};
use lictor_acl::Credential;
use lictor_config::dns::{self, Settings};
use lictor_reads::{
    Caller, Candidate, Known, Standing, Unresolved,
    destination::{Destination, Resolver, SHORT_SUFFIX, Target},
};
use lictor_registry::{model::Status, state::Hint};

use crate::{
    client::Client,
    question::{self, Subject, about_instances},
    records::host_name,
    recursor::ForwardedQuery,
    responder::Responder,
};

#[async_trait]
impl Resolver for Responder {
    fn dns_name(&self, host: &str) -> Option<String> {
        dns_name(host, &self.interface.settings())
    }

    async fn resolve(&self, dns_name: &str, token: &Credential) -> Result<Destination, Unresolved> {
        let settings = self.interface.settings();
        let Some(mut question) = about_instances(&subject_of(dns_name, &settings), &settings) else {
            return Ok(Destination::default());
        };
        let is_query = matches!(question.target, lictor_reads::Target::Query(_));
        question.execution.is_limited_by_caller = is_query && !token.is_none();

        let token = token.or(&self.reads.authority.dns_credential());
        let known = self.reads.resolve(&question, Caller::agent(&token)).await?;
        let accessor = self.reads.authority.accessor(&token);
        Ok(Destination { is_query, accessor, ..destination(known, dns_name, question.port.as_deref()) })
    }

    async fn addresses(self: Arc<Self>, host: &str) -> Vec<IpAddr> {
        let Some(name) = host_name(host) else { return Vec::new() };
        let ask =
            |record_type| Responder::resolve(&self, &ForwardedQuery::ours(&name, record_type).packet(0), Client::AGENT);
        let responses = join_all([RecordType::A, RecordType::AAAA].map(ask)).await;
        let responses = responses.into_iter().filter_map(|response| Message::from_vec(&response?).ok());
        responses.flat_map(|response| response.answers).filter_map(|record| record.data.ip_addr()).collect()
    }
}

/// What the host name of a forwarded port stands for.
pub(crate) fn subject_of_host(host: &str, settings: &Settings) -> Option<Subject> {
    Some(subject_of(&dns_name(host, settings)?, settings))
}

fn dns_name(host: &str, settings: &Settings) -> Option<String> {
    let domain = settings.domain.to_string();
    let domain = domain.trim_end_matches('.');
    let candidates = match host.strip_suffix(SHORT_SUFFIX) {
        Some(short) => vec![short.to_owned(), format!("{short}.{domain}"), format!("{short}.service.{domain}")],
        None => vec![host.to_owned()],
    };
    candidates
        .into_iter()
        .find(|name| matches!(subject_of(name, settings), Subject::Service { .. } | Subject::Query { .. }))
}

fn subject_of(name: &str, settings: &Settings) -> Subject {
    dns::domain(name).map_or(Subject::Unknown, |name| question::parse(&name, settings).subject)
}

/// The instances behind the DNS name `name`, at the port with this name.
fn destination(known: Known, name: &str, port: Option<&str>) -> Destination {
    // `None` if the instance has no port. One without weight gets the last rank.
    let target = |candidate: &Candidate, rank: u32| {
        let instance = &candidate.instance;
        // As in an answer, where the name would be an alias of itself.
        let is_own_name = instance.address().trim_end_matches('.').eq_ignore_ascii_case(name);
        Some(Target {
            host: if is_own_name { instance.node.address.as_str() } else { instance.address() }.into(),
            port: instance.service.port_named(port).filter(|port| *port != 0)?,
            weight: candidate.weight().max(1),
            rank: if candidate.weight() == 0 { u32::MAX } else { rank },
        })
    };

    // If the instances are sorted by distance, each node has the next rank.
    let served: Vec<_> = known.served().collect();
    let ranks = served.chunk_by(|one, next| !known.is_by_distance || one.instance.node.name == next.instance.node.name);
    let served = ranks.zip(0..).flat_map(|(equals, rank)| equals.iter().map(move |candidate| (*candidate, rank)));
    let all = || known.candidates().iter();
    let distant = all().filter(|candidate| candidate.standing == Standing::Distant).map(|candidate| (candidate, 1));
    let running = all().filter(|candidate| is_running(candidate)).filter_map(|candidate| target(candidate, 0));

    Destination {
        exists: all().any(|candidate| candidate.standing != Standing::Hidden),
        settings: known.settings(),
        targets: served.chain(distant).filter_map(|(candidate, rank)| target(candidate, rank)).collect(),
        running: known.missing.is_none().then(|| running.map(|target| (target.host, target.port)).collect()),
        confirmed: known.confirmed,
        service: known.service,
        datacenter: known.datacenter,
        is_query: false,
        accessor: None,
    }
}

/// Whether open calls of an instance may still succeed, as with a drained one.
fn is_running(Candidate { instance, standing }: &Candidate) -> bool {
    let has_failed = instance.checks.iter().any(|check| check.status == Status::Critical && !check.is_maintenance());
    (!has_failed || matches!(standing, Standing::Served | Standing::Protected)) && instance.hint != Some(Hint::HostGone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_and_queries_are_destinations() {
        for (host, expected) in [
            ("web.service.consul", Some("web.service.consul")),
            ("web.localhost", Some("web.service.consul")),
            ("blue.web.localhost", Some("blue.web.service.consul")),
            ("web.service.consul.localhost", Some("web.service.consul")),
            ("web.service.dc2.localhost", Some("web.service.dc2.consul")),
            ("web.service.admin.port.localhost", Some("web.service.admin.port.consul")),
            ("near.query.localhost", Some("near.query.consul")),
            ("node.localhost", Some("node.service.consul")),
            ("host.node.consul", None),
            ("7f000001.addr.dc1.consul", None),
            ("localhost", None),
            (".localhost", None),
            ("127.0.0.1", None),
            ("web.example", None),
        ] {
            assert_eq!(dns_name(host, &Settings::default()).as_deref(), expected, "{host}");
        }
    }
}
