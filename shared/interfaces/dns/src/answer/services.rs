//! Answers for the names of services, of their mesh proxies, and of prepared queries.

use std::sync::Arc;

use hickory_proto::op::ResponseCode;
use lictor_backend::prepared::{self, ExecutionOptions};
use lictor_config::dns::seconds;
use lictor_reads::{Lookup, LookupSubject, explanation::Standing};
use lictor_registry::{
    model::Key,
    state::{Instance, Topic, leave_out_doubted},
};
use rand::Rng;
use smol_str::SmolStr;

use super::{
    AnswerSource, DnsAnswer, Search,
    selection::{self, Selection},
};
use crate::partial_view::{MissingData, needs_server};

impl<'a, R: Rng> Search<'a, R> {
    pub(super) fn service(&mut self, service: &str, tag: Option<&str>) -> DnsAnswer {
        let mut instances = self.served(service, tag);
        if instances.is_empty() {
            if tag.is_none() && service.starts_with('_') && !self.state.covers(&Topic::Services) {
                return DnsAnswer::incomplete(MissingData::Rows(LookupSubject::Services));
            }
            if self.may_lack_instances(service) {
                return DnsAnswer::with(ResponseCode::ServFail);
            }
            return self.without_records(self.is_above_service(service, tag));
        }

        self.context.shuffle(&mut instances);
        let found = self.instances(&instances, self.settings.service_ttl(service));
        let shuffled_records = instances.len().max(found.shuffled_records);
        let source = self.source_of(&found, AnswerSource::Service(service.into()));
        DnsAnswer { shuffled_records, source, ..found }
    }

    /// Whether the state has only this host's instances of a service that the caller may see.
    fn may_lack_instances(&self, service: &str) -> bool {
        let topic = Topic::Service(Key::new(service));
        self.state.has_own_only(&topic) && self.context.rights.as_ref().is_none_or(|rights| rights.sees_topic(&topic))
    }

    /// The instances of a service that the answer may have.
    fn served(&self, service: &str, tag: Option<&str>) -> Vec<&'a Arc<Instance>> {
        let selection = Selection { service, tag, port: self.port.as_deref(), rights: self.context.rights.as_deref() };
        let (standings, _) = selection.standings(self.state, self.settings);
        // An instance with an invalid address gets no record, but its name exists.
        let is_included = |standing: Standing| standing.is_served() || standing == Standing::InvalidAddress;
        standings.into_iter().filter(|(_, standing)| is_included(*standing)).map(|(instance, _)| instance).collect()
    }

    /// The mesh proxies of a service, and its instances that need none.
    pub(super) fn mesh_service(&mut self, service: &str) -> DnsAnswer {
        let state = self.state;
        let worst = selection::worst_served(self.settings);
        let mut instances = state.connect_instances(service);
        instances.retain(|instance| instance.status() <= worst && self.context.sees(instance));
        leave_out_doubted(&mut instances, Instance::is_doubted);
        if instances.is_empty() {
            return self.no_such_name();
        }
        self.context.shuffle(&mut instances);
        let found = self.instances(&instances, self.settings.service_ttl(service));
        DnsAnswer { shuffled_records: instances.len().max(found.shuffled_records), ..found }
    }

    /// The answer for a prepared query. It depends on several tables, so it is valid for one snapshot only.
    pub(super) fn query(&mut self, name: &str) -> DnsAnswer {
        let Ok(Some(query)) = self.state.find_query(name) else {
            return self.without_records(self.is_above_query(name));
        };
        let is_for_requester = prepared::depends_on_requester(&query);
        let subject = LookupSubject::Query(name.into(), self.context.requester.filter(|_| is_for_requester));
        let by_server = Lookup { datacenter: SmolStr::default(), subject };
        if needs_server(self.state, &query) {
            return DnsAnswer { is_for_requester, lookup: Some(by_server), ..self.no_such_name() };
        }

        let options = ExecutionOptions {
            own_node: &self.settings.node_name,
            requester: self.context.requester,
            protection: self.settings.protection,
            rights: self.context.rights.as_deref(),
            ..ExecutionOptions::default()
        };
        let mut instances = prepared::execute(self.state, &query, &options, &mut self.context.random);
        if self.keeps_order {
            instances.sort_by_key(|instance| instance.service.create_index);
        }
        if instances.is_empty() {
            // Another datacenter may have instances, or the query's own token, which only servers know, may see some.
            let may_see_more = self.context.rights.is_some() && !query.token.0.is_empty();
            let lookup = (query.service.failover.names_others() || may_see_more).then_some(by_server);
            if lookup.is_none() && self.may_lack_instances(&query.service.service) {
                return DnsAnswer::with(ResponseCode::ServFail);
            }
            return DnsAnswer { is_for_requester, lookup, ..self.without_records(self.is_above_query(name)) };
        }

        let ttl = prepared::dns_ttl(&query).as_ref().map(seconds);
        let ttl = ttl.unwrap_or_else(|| self.settings.service_ttl(&query.service.service));
        let found = self.instances(&instances, ttl);
        DnsAnswer { shuffled_records: instances.len().max(found.shuffled_records), is_for_requester, ..found }
    }
}
