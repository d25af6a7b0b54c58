//! Selects the instances of a service. This is the only place that does, for all interfaces, and it is pure.

use std::sync::Arc;

use lictor_acl::Rights;
use lictor_registry::{
    model::{Check, CheckId, Key, Meta, SERF_HEALTH, ServiceQuery, Status},
    state::{Hint, Instance, Policies, Requester},
};

use crate::{Candidate, Known, Question, Standing};

/// A question with its circumstances.
pub(crate) struct Selector<'a> {
    pub question: &'a Question<'a>,
    /// The conditions of the prepared query, if the question names one.
    pub query: Option<&'a ServiceQuery>,
    /// `None`: no restriction.
    pub rights: Option<&'a Rights>,
    /// `None`: no instance is nearby, as in another datacenter.
    pub requester: Option<&'a Requester>,
}

impl Selector<'_> {
    /// Gives each instance its standing, and keeps their order. Each comes with whether its datacenter protects it.
    ///
    /// The steps are: permissions, conditions, health and drains, protection, hints, policies. If a prepared query then has no
    /// trusted instance, `queries` fails over.
    pub fn select<'i>(&self, instances: impl Iterator<Item = (&'i Arc<Instance>, bool)>) -> Known {
        let candidate = |(instance, is_protected): (&Arc<Instance>, bool)| Candidate {
            instance: instance.clone(),
            standing: self.standing(instance, is_protected),
        };
        let service = self.query.map_or(self.question.name(), |query| &query.service).clone();
        let mut known = Known { service, instances: instances.map(candidate).collect(), ..Known::default() };
        if self.worst() == Status::Critical {
            return known;
        }

        self.follow_hints(&mut known);
        if self.question.has_policies {
            known.policies = Policies::of(competing(&known.instances).map(|candidate| &*candidate.instance));
            self.prefer_nearby(&mut known);
            self.use_last_resort(&mut known);
        }
        known
    }

    /// The standing of an instance by itself.
    fn standing(&self, instance: &Instance, is_protected: bool) -> Standing {
        let question = self.question;
        if self.rights.is_some_and(|rights| !rights.sees_instance(&instance.node.name, &instance.service.name)) {
            return Standing::Hidden;
        }
        if !question.tags.iter().all(|tag| instance.has_tag(tag)) {
            return Standing::LacksTag;
        }
        if instance.service.port_named(question.port.as_deref()).is_none() {
            return Standing::LacksPort;
        }
        if self.query.is_some_and(|query| !matches(instance, query))
            || question.filter.is_some_and(|filter| !filter.0(instance))
        {
            return Standing::Filtered;
        }

        // A drain is a critical check.
        let is_healthy = instance.checks.iter().all(|check| check.status <= self.worst() || self.ignores(check));
        if is_healthy {
            self.if_addressable(instance, Standing::Served)
        } else if is_protected {
            self.if_addressable(instance, Standing::Protected)
        } else {
            Standing::Unhealthy
        }
    }

    /// Leaves out the instances with a hint against them, unless none would remain.
    fn follow_hints(&self, known: &mut Known) {
        if known.served().all(|candidate| self.doubts(&candidate.instance)) {
            known.is_doubted = !known.is_empty();
            return;
        }
        let doubted = known.instances.iter_mut().filter(|own| own.standing.is_served() && self.doubts(&own.instance));
        doubted.for_each(|candidate| candidate.standing = Standing::Unhealthy);
    }

    /// Serves only the nearby instances, while at least half of them are healthy. Protected ones do not count as healthy here.
    fn prefer_nearby(&self, known: &mut Known) {
        let Some((requester, vicinity)) = self.requester.zip(known.policies.prefer) else { return };
        let is_near = |candidate: &Candidate| requester.is_near(&candidate.instance, vicinity);
        let near = || competing(&known.instances).filter(|candidate| is_near(candidate));
        let healthy = near().filter(|candidate| candidate.standing == Standing::Served).count();
        if healthy > 0 && 2 * healthy >= near().count() {
            let distant = known.instances.iter_mut().filter(|own| own.standing.is_served() && !is_near(own));
            distant.for_each(|candidate| candidate.standing = Standing::Distant);
        }
    }

    /// Serves the unhealthy instances if there is no other, except those that an operator has taken out.
    fn use_last_resort(&self, known: &mut Known) {
        if !known.policies.has_last_resort || !known.is_empty() {
            return;
        }
        for Candidate { instance, standing } in &mut known.instances {
            if *standing == Standing::Unhealthy && !instance.is_in_maintenance() {
                *standing = self.if_addressable(instance, Standing::LastResort);
            }
        }
    }

    /// The worst status that counts as healthy.
    pub fn worst(&self) -> Status {
        if self.query.is_some_and(|query| query.only_passing) { Status::Passing } else { self.question.worst }
    }

    fn if_addressable(&self, instance: &Instance, standing: Standing) -> Standing {
        if (self.question.has_valid_address)(instance) { standing } else { Standing::InvalidAddress }
    }

    fn ignored_checks(&self) -> &[CheckId] {
        self.query.map_or(&[], |query| &query.ignored_checks)
    }

    fn ignores(&self, check: &Check) -> bool {
        self.ignored_checks().iter().any(|id| id.key() == check.id.key())
    }

    /// Whether there is a hint against an instance that cannot stem from an ignored check. A report does not name its check.
    fn doubts(&self, instance: &Instance) -> bool {
        match instance.hint {
            Some(Hint::HostGone) => self.ignored_checks().iter().all(|id| id.key() != Key::new(SERF_HEALTH)),
            Some(Hint::Reported) => instance.checks.iter().all(|check| check.is_liveness() || !self.ignores(check)),
            Some(Hint::Reachable | Hint::Role) | None => false,
        }
    }
}

/// The instances among which the policies choose.
fn competing(all: &[Candidate]) -> impl Iterator<Item = &Candidate> {
    all.iter().filter(|candidate| candidate.standing.is_matching() && candidate.standing != Standing::InvalidAddress)
}

/// Whether an instance has the tags and the metadata of a query. `!` excludes a tag.
fn matches(instance: &Instance, query: &ServiceQuery) -> bool {
    let fits_tag =
        |tag: &str| tag.strip_prefix('!').map_or_else(|| instance.has_tag(tag), |tag| !instance.has_tag(tag));
    let has = |pairs: &Meta, wanted: &Meta| wanted.iter().all(|(key, value)| pairs.get(key) == Some(value));
    query.tags.iter().all(|tag| fits_tag(tag))
        && has(&instance.node.meta, &query.node_meta)
        && has(&instance.service.meta, &query.service_meta)
}
