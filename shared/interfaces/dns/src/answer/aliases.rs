//! Resolves the targets of CNAME and SRV records within the snapshot. `follow` resolves the remaining ones.

use hickory_proto::rr::{Name, RecordType};
use rand::Rng;

use super::{DnsAnswer, Search, find, may_resolve};
use crate::records;

impl<R: Rng> Search<'_, R> {
    /// Answers with a CNAME record, and with the target's records if the state has them.
    pub(super) fn alias(&mut self, target: Name, ttl: u32) -> DnsAnswer {
        let mut answer = DnsAnswer::of(vec![records::alias(self.name.clone(), ttl, target.clone())]);
        self.has_followed_alias = true;
        if self.aliases_left > 0 && self.record_type != RecordType::CNAME {
            let next = self.find_target(target, self.record_type);
            answer.answers.extend(next.answers);
            answer.shuffled_records = next.shuffled_records;
            answer.unresolved = next.unresolved;
        }
        answer
    }

    /// The answer for a target, which counts as unresolved if it needs more than the state.
    pub(super) fn find_target(&mut self, target: Name, record_type: RecordType) -> DnsAnswer {
        let mut found =
            find(self.state, self.settings, &target, record_type, self.aliases_left.saturating_sub(1), self.context);
        let needs_query = if found.is_elsewhere {
            may_resolve(self.settings, &target)
        } else {
            self.has_followed_alias = true;
            found.pending.is_some() || (self.context.has_only_subject && found.answers.is_empty())
        };
        found.unresolved.extend(needs_query.then_some(target));
        found
    }
}
