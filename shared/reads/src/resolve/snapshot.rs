//! Answers questions from one state of the view, without waiting.

use lictor_acl::{Level, Resource, Rights};
use lictor_registry::{
    model::{Key, PreparedQuery, ServiceQuery},
    state::{Protection, Requester, State, Topic},
};

use super::select::Selector;
use crate::{Candidate, Known, Missing, Question, Resolution, Source, Standing, Target, Unresolved};

/// The settings of this agent that select instances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// For services that prefer nearby instances, and for prepared queries with `_agent`.
    pub requester: Requester,
    /// When the instances of vanished nodes are served nevertheless; `None`: never.
    pub protection: Option<Protection>,
}

/// A state, as one caller sees it.
#[derive(Clone, Copy)]
pub struct Snapshot<'a> {
    pub state: &'a State,
    pub host: &'a Host,
    /// `None`: no restriction.
    pub rights: Option<&'a Rights>,
    /// Whether an instance may be missing only because the servers are out of reach.
    pub may_miss_names: bool,
}

impl Snapshot<'_> {
    /// `None` if the answer needs a copy, a token or a server: [`Reads::resolve`](crate::Reads::resolve) waits for these.
    pub fn resolve(&self, question: &Question<'_>) -> Option<Resolution> {
        if question.datacenter.is_some() {
            return None;
        }
        let Target::Query(name) = &question.target else {
            return self.has_rows(question.name(), question.wants_proxies).then(|| self.select(question));
        };

        let Ok(Some(query)) = self.state.find_query(name) else { return Some(self.without_query(name)) };
        let wanted = &query.service;
        if !query.token.0.is_empty() || self.lacks_tables(wanted, question) || !self.has_rows(&wanted.service, false) {
            return None;
        }
        let resolution = self.execute(&query, question);
        (has_trusted(&resolution) || !may_fail_over(wanted, question)).then_some(resolution)
    }

    /// Answers a question about a service that the state has.
    pub fn select(&self, question: &Question<'_>) -> Resolution {
        self.complete(Known { index: self.state.index(), ..self.candidates(question, None) }, question)
    }

    /// Executes a prepared query on the rows that the state has, and with the caller's permissions.
    pub(crate) fn execute(&self, query: &PreparedQuery, question: &Question<'_>) -> Resolution {
        let mut known = self.candidates(question, Some(&query.service));
        question.execution.order(&mut known, &query.service, self.state, &self.host.requester.node);

        let topics = [Topic::Query(query.id), Topic::Service(Key::new(&known.service))];
        let index = topics.iter().map(|topic| self.state.index_of(topic)).max().unwrap_or_default();
        self.complete(Known { index, dns_ttl: query.dns_ttl.clone(), ..known }, question)
    }

    /// Whether a prepared query needs the coordinates or the mesh proxies. A partial state leaves those to a server.
    pub(crate) fn lacks_tables(&self, query: &ServiceQuery, question: &Question<'_>) -> bool {
        self.state.is_partial() && (query.connect || question.wants_proxies || question.execution.is_by_distance(query))
    }

    /// Whether the state has all instances of a service that the caller may see. Marks the service as used.
    pub(crate) fn has_rows(&self, service: &str, wants_proxies: bool) -> bool {
        let key = Key::new(service);
        let source = match wants_proxies {
            true => Source::of(self.state, &[Topic::Service(key.clone()), Topic::Proxies(key)], self.rights),
            false => Source::of(self.state, &[Topic::Service(key)], self.rights),
        };
        matches!(source, Source::View | Source::Hidden)
    }

    fn candidates(&self, question: &Question<'_>, query: Option<&ServiceQuery>) -> Known {
        let service = query.map_or(question.name(), |query| &query.service);
        let selector = Selector { question, query, rights: self.rights, requester: Some(&self.host.requester) };
        if question.wants_proxies || query.is_some_and(|query| query.connect) {
            // The proxies have their own names. As in Consul, only a prepared query needs no permission for the service itself.
            let may_ask = query.is_some() || self.may_read(service);
            let proxies = if may_ask { self.state.connect_instances(service) } else { Vec::new() };
            return selector.select(proxies.into_iter().map(|instance| (instance, false)));
        }

        let protected = self.state.protected(service, selector.worst(), self.host.protection);
        selector.select(self.state.instances(service).map(|instance| (instance, protected.contains(instance))))
    }

    /// An empty result counts only if the state cannot lack an instance, or if an instance has lost the role in question: a client
    /// that gets no answer keeps calling it.
    fn complete(&self, mut known: Known, question: &Question<'_>) -> Resolution {
        if !known.is_empty() {
            return Ok(known);
        }
        let topic = Topic::Service(Key::new(&known.service));
        let has_own_only = self.state.has_own_only(&topic);
        let is_uncertain = has_own_only || self.state.is_uncertain(&topic);
        let may_lack_instances = self.may_miss_names || (is_uncertain && self.may_read(&known.service));

        let without_role = || known.candidates().iter().filter(|candidate| lacks_role(candidate, question));
        let is_lost = without_role().any(|own| self.state.has_lost_role(&own.instance));
        // A partial state does not know the other holders.
        let is_vacant = !has_own_only && without_role().any(|own| may_lack_instances || own.instance.hint.is_some());
        known.is_role_uncertain = is_lost || is_vacant;

        if may_lack_instances && !is_lost { Err(Unresolved::incomplete(known)) } else { Ok(known) }
    }

    fn without_query(&self, name: &str) -> Resolution {
        let known = Known::missing(Missing::Query);
        if self.state.had_query(name) { Err(Unresolved::incomplete(known)) } else { Ok(known) }
    }

    fn may_read(&self, service: &str) -> bool {
        self.rights.is_none_or(|rights| rights.allow(Resource::Service, Level::Read, service))
    }
}

/// Whether the instance may be left out because it lacks a role that it offers.
fn lacks_role(Candidate { instance, standing }: &Candidate, question: &Question<'_>) -> bool {
    let mut lacking = instance.offered_roles().filter(|role| !instance.has_tag(role));
    match standing {
        Standing::LacksTag => lacking.any(|role| question.tags.iter().any(|tag| Key::compare(tag, role).is_eq())),
        Standing::Filtered => lacking.next().is_some(),
        _ => false,
    }
}

pub(super) fn has_trusted(resolution: &Resolution) -> bool {
    resolution.as_ref().is_ok_and(Known::has_trusted)
}

pub(super) fn may_fail_over(query: &ServiceQuery, question: &Question<'_>) -> bool {
    query.failover.names_others() && !question.execution.is_for_other_datacenter
}
