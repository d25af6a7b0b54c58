//! The roles of an instance as its host reports them. A report gives only a role that a check in the catalog declares, and
//! decides only about checks that the host runs.

use std::{collections::BTreeSet, sync::Arc};

use super::RoleDigest;
use crate::{
    model::{Check, CheckTag, Origin, Service, Status},
    state::{Instance, State},
};

/// What a host says about its roles. The default takes all away.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleHint {
    /// Its instances have no other role.
    pub held: BTreeSet<RoleDigest>,
    /// Whether they also get those that their rows lack.
    pub may_give: bool,
}

impl RoleHint {
    /// The instance with the reported roles, if its rows have others.
    pub(super) fn apply(&self, instance: &Instance) -> Option<Instance> {
        let results: Vec<(usize, Status)> = (0..)
            .zip(instance.checks.iter())
            .filter_map(|(at, check)| Some((at, self.other_result(instance, check)?)))
            .collect();
        if results.is_empty() {
            return None;
        }

        let mut checks = instance.checks.to_vec();
        for (at, result) in results {
            let check = Arc::make_mut(&mut checks[at]);
            check.set_result(result);
            // The output belongs to the former result.
            check.output = "".into();
        }
        let decided: Vec<&CheckTag> = checks.iter().filter_map(|check| check.tag.as_deref()).collect();
        let present = &instance.service.tags;
        let tags = CheckTag::apply(present, &decided, present).into_owned();
        let service = Arc::new(Service { tags, ..Service::clone(&instance.service) });
        Some(Instance { service, checks: checks.into(), ..instance.clone() })
    }

    /// The result of a check according to the host, if that contradicts the instance's tags.
    fn other_result(&self, instance: &Instance, check: &Check) -> Option<Status> {
        let tag = check.own_role()?;
        let is_held = self.held.contains(&RoleDigest::of(&instance.node, &instance.service, &tag.name));
        match (is_held, instance.has_tag(&tag.name)) {
            (true, false) if self.may_give => Some(Status::Passing),
            (false, true) => Some(Status::Critical),
            _ => None,
        }
    }
}

impl Check {
    /// The tag that it decides about, if the agent of its node runs it.
    pub fn own_role(&self) -> Option<&CheckTag> {
        self.tag.as_deref().filter(|_| self.origin != Origin::Catalog)
    }
}

impl State {
    /// Lets [`State::has_lost_role`] compare this visible state with its base.
    pub(crate) fn remember_base(&mut self, base: &Self) {
        self.recorded = Some(base.instances.clone());
    }

    /// Whether the servers have a role for the instance that a hint or a result of this node has taken away.
    pub fn has_lost_role(&self, instance: &Instance) -> bool {
        let (node, id) = instance.node_and_id();
        let recorded = self.recorded.as_ref().and_then(|all| all.get(&(instance.service.name.key(), node, id)));
        recorded.is_some_and(|recorded| {
            recorded.offered_roles().any(|role| recorded.has_tag(role) && !instance.has_tag(role))
        })
    }

    /// The checks by which a node's agent gives a role now.
    pub fn role_checks<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Arc<Check>> {
        self.node_checks(node).filter(|check| check.own_role().is_some_and(|tag| tag.result == Some(Status::Passing)))
    }
}
