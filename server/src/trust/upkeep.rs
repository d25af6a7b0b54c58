//! The tasks that keep a server's memory in step with its state and with the other members.

use std::{io, time::Duration};

use futures_util::future::join_all;
use tokio::{task::spawn_blocking, time::sleep};

use super::{Trust, memory::Memory};

/// The shortest and the longest time between two attempts to meet a member.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Everything that lets a peer in without a proof.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Exemptions {
    requires_proof: bool,
    is_upgraded: bool,
    is_open_to_members: bool,
    is_open_to_all: bool,
}

impl Trust {
    /// Lets the tasks look at the members and the level again. Call it every few seconds.
    pub fn refresh(&self) {
        self.changed.notify_one();
    }

    /// Follows the state and the membership, and stores the memory. `stored` is the content of its file.
    pub(super) async fn keep_memory(&self, mut stored: Option<Memory>) -> io::Result<()> {
        let access_changes = self.authority.changes();
        let members = self.members();
        let mut exemptions = self.exemptions();
        loop {
            let access_change = access_changes.next();
            let next = self.next_memory();
            // Until a server is in a cluster, its configuration alone decides.
            if let Some(file) = self.file.clone().filter(|_| !members.is_empty() && stored.as_ref() != Some(&next)) {
                let memory = next.clone();
                spawn_blocking(move || memory.save(&file)).await??;
                stored = Some(next.clone());
            }
            self.use_keys(next);
            self.unmet.notify_one();

            let now = self.exemptions();
            if std::mem::replace(&mut exemptions, now) != now && now.requires_proof {
                std::mem::take(&mut self.known.lock().provisional).cancel();
            }

            self.refusals.expire();
            tokio::select! {
                () = access_change => {}
                () = self.changed.notified() => {}
            }
        }
    }

    /// Shakes hands with the members that have not shown the current secret. Followers have no other connections to each other.
    pub(super) async fn meet_members(&self) {
        let mut pause = FIRST_PAUSE;
        let mut former = Vec::new();
        loop {
            let unmet = self.unconfirmed_addresses();
            if unmet.is_empty() {
                former.clear();
                self.unmet.notified().await;
                continue;
            }

            let has_new = unmet.iter().any(|address| !former.contains(address));
            pause = if has_new { FIRST_PAUSE } else { (2 * pause).min(LONGEST_PAUSE) };
            // Raft and `refusals` report the failures.
            join_all(unmet.iter().map(|address| self.meet(address))).await;
            former = unmet;
            sleep(pause).await;
        }
    }

    fn unconfirmed_addresses(&self) -> Vec<String> {
        let mut others = self.members().addresses();
        let known = self.known.lock();
        others.retain(|id, _| *id != self.raft_id && !known.confirmed.contains(id) && !known.memory.keys.is_empty());
        others.into_values().map(|address| address.rpc).collect()
    }

    /// Forgets what no member needs. Returns the memory with the keys for the present state, which are not in use yet.
    fn next_memory(&self) -> Memory {
        let state = self.reader.load_full();
        let members = self.members().addresses();
        let mut known = self.known.lock();
        if members.contains_key(&self.raft_id) {
            known.confirmed.retain(|id| members.contains_key(id));
            known.memory.settings.retain(|id, _| members.contains_key(id));
            self.apply_settings(&known.memory);

            let are_confirmed = members.keys().all(|id| *id == self.raft_id || known.confirmed.contains(id));
            if are_confirmed && !known.memory.keys.is_empty() {
                known.memory.forget_former_secrets();
                known.memory.is_open &= self.awaits_bootstrap(&state);
            }
        }

        let mut next = known.memory.clone();
        if let Some(secret) = state.servers_secret().and_then(|secret| secret.text()) {
            next.note_secret(secret, state.log_index());
        }
        next
    }

    /// A key is used only when it is stored, because the others then forget the former one.
    fn use_keys(&self, next: Memory) {
        let mut known = self.known.lock();
        if known.memory.keys != next.keys {
            known.memory.keys = next.keys;
            known.memory.log_index = next.log_index;
            known.confirmed.clear();
            // A single server can forget its former secret at once.
            self.changed.notify_one();
        }
    }

    fn exemptions(&self) -> Exemptions {
        let state = self.reader.load_full();
        let is_open = self.known.lock().memory.is_open;
        Exemptions {
            requires_proof: self.requires_proof(),
            is_upgraded: self.is_upgraded(),
            is_open_to_members: is_open,
            is_open_to_all: is_open && self.awaits_bootstrap(&state),
        }
    }
}
