//! Answers for the names of services, of their mesh proxies, and of prepared queries. `lictor_reads` selects the instances.

use std::sync::Arc;

use hickory_proto::op::ResponseCode;
use lictor_base::duration;
use lictor_config::dns::seconds;
use lictor_reads::{ASKER, Known, LookupSubject, Question, Snapshot, Target};
use lictor_registry::{model::Index, state::Topic};
use rand::{Rng, SeedableRng, rngs::SmallRng};

use super::{AnswerSource, DnsAnswer, MAX_ALIASES, Pending, Search, Selection, empty_names::has_longer_tag};
use crate::question::{Subject, about_instances};

impl<R: Rng> Search<'_, R> {
    pub(super) fn resolve(&mut self, subject: &Subject) -> DnsAnswer {
        if let Some((question, known)) = self.context.awaited.take() {
            self.context.awaited_nodes = known.served().map(|own| own.instance.node.clone()).collect();
            return self.encode(&question, &known);
        }
        let Some(mut question) = about_instances(subject, self.settings) else { return self.no_such_name() };
        question.execution.client = self.context.requester.filter(|_| self.is_by_client(&question));

        if let Some(selection) = self.context.selection.clone().filter(|_| self.keeps_selection(&question)) {
            return self.encode_selection(&question, &selection);
        }

        let is_remote = self.context.asks_servers || question.datacenter.is_some();
        if !is_remote && self.state.index() == Index(0) {
            return DnsAnswer::with(ResponseCode::ServFail);
        }
        match self.snapshot().resolve(&question).filter(|_| !is_remote) {
            Some(Ok(known)) => self.encode(&question, &known),
            Some(Err(_)) => DnsAnswer::with(ResponseCode::ServFail),
            None => DnsAnswer { pending: Some(Pending::Instances(Box::new(question))), ..self.no_such_name() },
        }
    }

    fn snapshot(&self) -> Snapshot<'_> {
        let rights = self.context.rights.as_deref();
        Snapshot { state: self.state, host: &self.settings.host, rights, may_miss_names: self.context.may_miss_names }
    }

    /// Whether the order of the result depends on the client's address.
    fn is_by_client(&self, question: &Question<'_>) -> bool {
        let (Target::Query(name), None) = (&question.target, &question.datacenter) else { return false };
        matches!(self.state.find_query(name), Ok(Some(query)) if query.service.near == ASKER)
    }

    /// Whether the question is about the queried name and not an alias, and its order is random.
    fn keeps_selection(&self, question: &Question<'_>) -> bool {
        self.aliases_left == MAX_ALIASES && matches!(question.target, Target::Service(_))
    }

    fn encode(&mut self, question: &Question<'_>, known: &Known) -> DnsAnswer {
        let is_for_requester = question.execution.client.is_some();
        let selection = Selection::new(known);
        if selection.len() == 0 {
            return DnsAnswer { is_for_requester, ..self.without_instances(question, known) };
        }

        let answer = DnsAnswer { is_for_requester, ..self.encode_selection(question, &selection) };
        if self.keeps_selection(question) {
            self.context.selection = Some(Arc::new(selection));
        }
        answer
    }

    fn encode_selection(&mut self, question: &Question<'_>, selection: &Selection) -> DnsAnswer {
        self.port.clone_from(&question.port);
        let own_ttl = Some(&selection.dns_ttl).filter(|ttl| !ttl.is_empty()).and_then(|ttl| duration::parse(ttl).ok());
        let ttl = own_ttl.as_ref().map_or_else(|| self.settings.service_ttl(&selection.service), seconds);

        // A prepared query has its own order.
        let is_service = matches!(question.target, Target::Service(_));
        let found = if is_service {
            let random = SmallRng::from_rng(&mut self.context.random);
            self.instances(&mut selection.shuffled(self.context.first, random), ttl)
        } else {
            self.instances(&mut selection.in_order(), ttl)
        };

        // The other answers depend on several tables, so they are valid for one snapshot only.
        let source = match is_service && !question.wants_proxies {
            true => self.source_of(&found, AnswerSource::Service(selection.service.clone())),
            false => AnswerSource::State,
        };
        // C libraries also ask for the type of address that no instance has.
        let shuffled_records = if found.answers.is_empty() { 0 } else { selection.len().max(found.shuffled_records) };
        DnsAnswer { shuffled_records, source, ..found }
    }

    fn without_instances(&self, question: &Question<'_>, known: &Known) -> DnsAnswer {
        let has_all_services = || self.state.index() > Index(0) && self.state.covers(&Topic::Services);
        match (&question.target, question.tags.first()) {
            _ if known.is_role_uncertain => DnsAnswer::with(ResponseCode::ServFail),
            _ if question.wants_proxies => self.no_such_name(),
            (Target::Query(name), _) => self.without_records(self.is_above_query(name)),
            (Target::Service(_), Some(tag)) => self.without_records(has_longer_tag(known, tag)),
            (Target::Service(name), None) if name.starts_with('_') && !has_all_services() => {
                self.wait_for(None, LookupSubject::Services)
            }
            (Target::Service(name), None) => self.without_records(self.is_above_service(name)),
        }
    }
}
