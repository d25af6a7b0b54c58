//! The datacenters that a server knew before its start, and of which its WAN pool has had no member since. They are unreachable,
//! not unknown. This knowledge stays on the node: stored members would spread outdated verdicts to the pool.

use std::collections::BTreeMap;

use lictor_base::time::Time;

use crate::{Pool, protocol::Protocol, tags};

impl Pool {
    /// The missing datacenters, and since when. Each is kept as long as a failed member.
    pub fn missing_datacenters(&self) -> BTreeMap<String, Time> {
        let now = Time::now();
        let mut protocol = self.shared.lock();
        let Protocol { missing_datacenters, table, timing, .. } = &mut *protocol;
        missing_datacenters.retain(|name, since| {
            let is_recent = u128::from(now.0.saturating_sub(since.0)) < timing.reap.as_millis();
            is_recent && table.tagged(tags::DATACENTER, name).next().is_none()
        });
        missing_datacenters.clone()
    }

    /// Forgets the datacenter of the server `NODE.DATACENTER`. Returns false if it is not missing.
    pub(crate) fn forget_datacenter_of(&self, server: &str) -> bool {
        let Some((_, datacenter)) = server.rsplit_once('.') else { return false };
        let was_missing = self.shared.lock().missing_datacenters.remove(datacenter).is_some();
        self.shared.revision.send_if_modified(|_| was_missing)
    }
}
