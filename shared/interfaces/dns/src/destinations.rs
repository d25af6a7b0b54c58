//! Resolves names for the proxy, with the grammar and the selection of DNS answers.
//!
//! Unlike an answer, a destination also has the healthy instances that a policy passes over, with a higher rank. The
//! proxy needs them when the preferred ones refuse connections before their checks fail.

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use futures_util::future::join_all;
use hickory_proto::{op::Message, rr::RecordType};
use lictor_acl::{Credential, Rights};
use lictor_backend::prepared::{self, ExecutionOptions};
use lictor_config::dns::{self, Settings};
use lictor_reads::{
    Lookup, LookupError, LookupSubject, Reads, ServiceSettings,
    destination::{Destination, ResolveError, Resolver, SHORT_SUFFIX, Target},
    explanation::Standing,
};
use lictor_registry::{
    model::{Index, PreparedQuery, Status},
    state::{Hint, Instance, State, Verdict},
};
use smol_str::SmolStr;

use crate::{
    answer::{is_other_datacenter, selection::Selection},
    client::Client,
    partial_view::{MissingData, needs_server},
    question::{self, Subject},
    records::host_name,
    recursor::ForwardedQuery,
    responder::Responder,
};

#[async_trait]
impl Resolver for Responder {
    fn dns_name(&self, host: &str) -> Option<String> {
        dns_name(host, &self.interface.settings())
    }

    async fn resolve(&self, dns_name: &str, token: &Credential) -> Result<Destination, ResolveError> {
        let reads = &*self.reads;
        if !reads.reader.is_withheld() {
            if reads.reader.load().index() == Index(0) {
                return Err(ResolveError::NoState);
            } else if reads.is_too_old() {
                return Err(ResolveError::TooOld);
            }
        }

        let limits_queries = !token.is_none();
        let token = &token.or(&reads.authority.dns_credential());
        let caller = reads.authority.identify(token).await.map_err(ResolveError::Token)?;
        let settings = self.interface.settings();
        let subject = subject_of(dns_name, &settings);
        let search = Search {
            reads,
            settings: &settings,
            name: dns_name,
            subject: &subject,
            token,
            rights: &caller.rights,
            limits_queries,
        };
        let found = match &subject {
            Subject::Service { name, tag, port, datacenter, .. } => {
                let selection = Selection { service: name, tag: tag.as_deref(), port: port.as_deref(), rights: None };
                search.service(selection, search.other(datacenter)).await?
            }
            Subject::Query { name, datacenter } => search.query(name, search.other(datacenter)).await?,
            _ => Destination::default(),
        };
        Ok(Destination { accessor: caller.accessor, ..found })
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

struct Search<'a> {
    reads: &'a Reads,
    settings: &'a Settings,
    /// The DNS name.
    name: &'a str,
    subject: &'a Subject,
    token: &'a Credential,
    rights: &'a Rights,
    /// Whether the token also limits a query that has its own. In DNS it does not.
    limits_queries: bool,
}

impl Search<'_> {
    /// The datacenter, unless it is this one.
    fn other(&self, datacenter: &Option<SmolStr>) -> Option<SmolStr> {
        datacenter.clone().filter(|name| !name.is_empty() && is_other_datacenter(name, self.settings))
    }

    /// The view with a copy of the subject's service. `None` if only a server can answer.
    async fn view(&self, datacenter: Option<&SmolStr>) -> Result<Option<Arc<State>>, LookupError> {
        let Reads { reader, backend, .. } = self.reads;
        if datacenter.is_some() || reader.is_withheld() {
            return Ok(None);
        }
        let state = reader.load_full();
        match MissingData::of(&state, self.subject, self.settings, Some(self.rights)) {
            None => Ok(Some(state)),
            Some(MissingData::Copy(topic)) => Ok(Some(backend.copy(reader, &topic).await?)),
            Some(MissingData::Rows(_)) => Ok(None),
        }
    }

    async fn service(&self, selection: Selection<'_>, datacenter: Option<SmolStr>) -> Result<Destination, LookupError> {
        if let Some(state) = self.view(datacenter.as_ref()).await? {
            return Ok(self.select(&Selection { rights: Some(self.rights), ..selection }, &state, self.settings));
        }

        let subject = LookupSubject::Service(selection.service.into());
        let lookup = Lookup { datacenter: datacenter.clone().unwrap_or_default(), subject };
        let state = self.reads.look_up(&lookup, self.token).await?.map(|rows| rows.state).unwrap_or_default();
        let remote = datacenter.as_ref().map(|name| self.settings.of_datacenter(name));
        let found = self.select(&selection, &state, remote.as_ref().unwrap_or(self.settings));
        Ok(Destination { datacenter, is_from_server: true, ..found })
    }

    async fn query(&self, name: &SmolStr, datacenter: Option<SmolStr>) -> Result<Destination, LookupError> {
        let mut is_by_distance = false;
        if let Some(state) = self.view(datacenter.as_ref()).await? {
            let Ok(Some(query)) = state.find_query(name) else { return Ok(Destination::default()) };
            // The client's address is that of this host, not of the user.
            is_by_distance = !query.service.near.is_empty() && !prepared::depends_on_requester(&query);
            if let Some(found) = self.execute(&state, &query, is_by_distance) {
                return Ok(found);
            }
        }

        let subject = LookupSubject::Query(name.clone(), None);
        let lookup = Lookup { datacenter: datacenter.unwrap_or_default(), subject };
        let Some(rows) = self.reads.look_up(&lookup, self.token).await? else { return Ok(Destination::default()) };
        let service = rows.state.queries().next().map(|query| query.service.service.clone()).unwrap_or_default();
        let mut instances: Vec<_> = rows.state.all_instances().collect();
        instances.sort_by_key(|instance| instance.service.create_index);

        let datacenter = self.other(&Some(rows.datacenter.clone()));
        if self.limits_queries {
            self.retain_readable(&mut instances, datacenter.as_deref());
        }
        let found = self.of_query(service, &instances, is_by_distance && datacenter.is_none());
        Ok(Destination { datacenter, is_from_server: true, ..found })
    }

    fn retain_readable(&self, instances: &mut Vec<&Arc<Instance>>, datacenter: Option<&str>) {
        // A local token is unknown in another datacenter, so its rules of this one apply.
        let remote = datacenter.and_then(|name| self.reads.authority.identify_in(name, true, self.token));
        let rights = remote.as_ref().map_or(self.rights, |caller| &caller.rights);
        instances.retain(|instance| rights.sees_instance(&instance.node.name, &instance.service.name));
    }

    /// Executes a query in the view. `None` if a server may find more.
    fn execute(&self, state: &State, query: &PreparedQuery, is_by_distance: bool) -> Option<Destination> {
        if needs_server(state, query) {
            return None;
        }
        let options = ExecutionOptions {
            own_node: &self.settings.node_name,
            protection: self.settings.protection,
            rights: Some(self.rights),
            ..ExecutionOptions::default()
        };
        let instances = prepared::execute(state, query, &options, &mut rand::rng());

        let may_see_more = !self.limits_queries && !self.rights.sees_all_instances() && !query.token.0.is_empty();
        let is_final = !instances.is_empty() || !(query.service.failover.names_others() || may_see_more);
        let service = &query.service.service;
        is_final.then(|| Destination {
            exists: state.instances(service).any(|instance| self.rights.sees_instance(&instance.node.name, service)),
            running: Some(self.running(state.instances(service), None)),
            ..self.of_query(service.clone(), &instances, is_by_distance)
        })
    }

    fn select(&self, selection: &Selection<'_>, state: &State, settings: &Settings) -> Destination {
        let (standings, _) = selection.standings(state, settings);
        let matching = standings.iter().filter(|(_, standing)| matches!(standing, Standing::Evaluated(_)));
        let targets = standings.iter().filter_map(|(instance, standing)| match standing {
            Standing::Evaluated(Verdict::Served | Verdict::LastResort) => self.target(instance, selection.port, 0),
            Standing::Evaluated(Verdict::Distant) => self.target(instance, selection.port, 1),
            _ => None,
        });
        Destination {
            service: selection.service.into(),
            exists: standings.iter().any(|(_, standing)| *standing != Standing::Hidden),
            settings: ServiceSettings::of(matching.map(|(instance, _)| &***instance)),
            targets: targets.collect(),
            running: Some(self.running(state.instances(selection.service), selection.port)),
            ..Destination::default()
        }
    }

    /// If the instances are sorted by distance, each node has the next rank.
    fn of_query(&self, service: SmolStr, instances: &[&Arc<Instance>], is_by_distance: bool) -> Destination {
        let ranks = instances.chunk_by(|one, next| !is_by_distance || one.node.name == next.node.name).zip(0..);
        let targets = ranks
            .flat_map(|(equals, rank)| equals.iter().filter_map(move |instance| self.target(instance, None, rank)));
        Destination {
            service,
            exists: !instances.is_empty(),
            settings: ServiceSettings::of(instances.iter().map(|instance| &***instance)),
            targets: targets.collect(),
            running: Some(self.running(instances.iter().copied(), None)),
            ..Destination::default()
        }
    }

    fn running<'i>(
        &self,
        instances: impl Iterator<Item = &'i Arc<Instance>>,
        port: Option<&str>,
    ) -> HashSet<(SmolStr, u16)> {
        let running = instances.filter(|instance| {
            let is_failing =
                instance.checks.iter().any(|check| check.status == Status::Critical && !check.is_maintenance());
            !is_failing && instance.hint != Some(Hint::HostGone)
        });
        running.filter_map(|instance| self.target(instance, port, 0)).map(|target| (target.host, target.port)).collect()
    }

    /// `None` if the instance has no port. One without weight gets the last rank.
    fn target(&self, instance: &Instance, port: Option<&str>, rank: u32) -> Option<Target> {
        // As in an answer, where the name would be an alias of itself.
        let is_own_name = instance.address().trim_end_matches('.').eq_ignore_ascii_case(self.name);
        Some(Target {
            host: if is_own_name { instance.node.address.as_str() } else { instance.address() }.into(),
            port: instance.service.port_named(port).filter(|port| *port != 0)?,
            weight: instance.weight().max(1),
            rank: if instance.weight() == 0 { u32::MAX } else { rank },
        })
    }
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
