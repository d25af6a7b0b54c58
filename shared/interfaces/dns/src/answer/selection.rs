//! Decides which instances of a service an answer has, and why not the others. Answers and their explanations both use it.

use std::sync::Arc;

use lictor_acl::Rights;
use lictor_config::dns::Settings;
use lictor_reads::explanation::Standing;
use lictor_registry::{
    model::Status,
    state::{Instance, Policies, State, Steering, Verdict},
};

use crate::address;

/// The instances that a question asks for.
pub struct Selection<'a> {
    pub service: &'a str,
    pub tag: Option<&'a str>,
    /// The name of a port.
    pub port: Option<&'a str>,
    /// The permissions of DNS clients; `None`: no restriction.
    pub rights: Option<&'a Rights>,
}

/// The worst status with which an instance counts as healthy.
pub fn worst_served(settings: &Settings) -> Status {
    if settings.only_passing { Status::Passing } else { Status::Warning }
}

impl Selection<'_> {
    /// The standing of each instance of the service, in the catalog's order, and the policies that have applied.
    pub fn standings<'s>(
        &self,
        state: &'s State,
        settings: &Settings,
    ) -> (Vec<(&'s Arc<Instance>, Standing)>, Policies) {
        let mut healthy =
            state.served(self.service, worst_served(settings), settings.protection).into_iter().peekable();
        // Both lists have the same order.
        let is_healthy = |instance| healthy.next_if(|next| Arc::ptr_eq(next, instance)).is_some();
        let health = state.instances(self.service).map(is_healthy);
        let all: Vec<_> = state
            .instances(self.service)
            .zip(health)
            .map(|(instance, health)| (instance, self.mismatch(instance, health), health))
            .collect();

        let candidates = all.iter().filter(|(_, mismatch, _)| mismatch.is_none());
        let steering =
            Steering::of(candidates.map(|(instance, _, health)| (&***instance, *health)), settings.requester.as_ref());

        let standings = all.into_iter().map(|(instance, mismatch, is_healthy)| {
            let by_policy = || match steering.verdict(instance, is_healthy) {
                Verdict::LastResort if !address::is_valid(instance) => Standing::InvalidAddress,
                verdict => Standing::Evaluated(verdict),
            };
            (instance, mismatch.unwrap_or_else(by_policy))
        });
        (standings.collect(), steering.policies)
    }

    fn mismatch(&self, instance: &Instance, is_healthy: bool) -> Option<Standing> {
        if self.rights.is_some_and(|rights| !rights.sees_instance(&instance.node.name, &instance.service.name)) {
            Some(Standing::Hidden)
        } else if self.tag.is_some_and(|tag| !instance.has_tag(tag)) {
            Some(Standing::LacksTag)
        } else if instance.service.port_named(self.port).is_none() {
            Some(Standing::LacksPort)
        } else {
            (is_healthy && !address::is_valid(instance)).then_some(Standing::InvalidAddress)
        }
    }
}
