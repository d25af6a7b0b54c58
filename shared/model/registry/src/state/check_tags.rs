//! Keeps the tags of an instance in step with the checks that decide about them ([`CheckTag`]).
//!
//! The command that changes a result also changes the instance's row. So the tag is an ordinary one for every reader, whoever has
//! run the check.

use std::sync::Arc;

use smol_str::SmolStr;

use super::{Row, State, apply::Changes};
use crate::{
    command::{Refusal, Registration},
    model::{Check, CheckTag, SESSION, Service, Status},
};

impl State {
    /// The tags that the checks of an instance decide about, in the order of the checks' IDs.
    pub fn check_tags<'a>(&'a self, service: &'a Service) -> Vec<&'a CheckTag> {
        self.bound
            .below([service.node.as_str(), service.id.as_str()])
            .filter_map(|check| check.tag.as_deref())
            .collect()
    }

    /// The tags of an instance that is registered with those in its row, before the `checks` of that registration.
    pub(super) fn tags_with_checks(&self, service: &Service, checks: &[Check]) -> Vec<SmolStr> {
        if let Some(old) = self.node_service(&service.node, &service.id)
            && !self.takes_over_id(&service.node, service)
        {
            return CheckTag::apply(&service.tags, &self.check_tags(service), &old.tags).into_owned();
        }
        let own = checks.iter().filter(|check| check.service_id.key() == service.id.key());
        let decided: Vec<&CheckTag> = own.filter_map(|check| check.tag.as_deref()).collect();
        CheckTag::others(&service.tags, &decided).into_owned()
    }

    /// Lictor runs a definition from the catalog only on an external node. Elsewhere, its tag or expectations would have no effect.
    pub(super) fn refuse_unchecked_node(&self, registration: &Registration, check: &Check) -> Result<(), Refusal> {
        let follows_session = check.kind == SESSION && !check.definition.session_name.is_empty();
        if !check.definition.has_expectations() && (check.definition.tag.is_empty() || follows_session) {
            return Ok(());
        }
        let kept = self.node(&registration.node.name).filter(|_| registration.skip_node_update);
        let node = kept.map_or(&registration.node, |node| &**node);
        if node.is_external() { Ok(()) } else { Err(Refusal::UncheckedNode(check.id.clone())) }
    }

    /// Updates the instances of a check that has been added, changed or removed.
    pub(super) fn update_check_tags(&mut self, old: Option<&Check>, new: Option<&Check>, changes: &mut Changes) {
        for check in [old, new].into_iter().flatten() {
            let Some(tag) = &check.tag else { continue };
            let Some(service) = self.node_service(&check.node, &check.service_id).cloned() else { continue };
            // No check may be left that decides about this tag.
            let registered = CheckTag::others(&service.tags, &[tag]);
            let tags = CheckTag::apply(&registered, &self.check_tags(&service), &service.tags);
            if *tags == service.tags {
                continue;
            }

            // Its index stays, because the last registration of a service decides its policies.
            let row = Arc::new(Service { tags: tags.into_owned(), ..Service::clone(&service) });
            self.record_check_tags(&service, &row, changes);
            self.change_unrecorded(Row::Service(row), changes);
        }
    }
}

/// Gives a row without a result that of its former version. A new check has not passed.
pub(super) fn complete_result(row: &mut Check, old: Option<&Check>) {
    if row.result().is_none() {
        row.set_result(Status::Critical);
        if let Some(old) = old {
            row.continue_from(old);
        }
    }
}
