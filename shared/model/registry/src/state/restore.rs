//! The implementation of each [`RestoreCommand`]: a saved state is received in parts and takes effect as a whole.
//!
//! The received parts belong to the state, so they survive a restart and are the same on every server, but they are not
//! visible to readers. Each part is loaded into the new state's tables when it arrives, so the last step is fast even
//! for a large state. A restore without a new part for [`RESTORE_LIMIT`], by the timestamps of commands, is dropped.
//!
//! **Indexes.** Rows keep their saved indexes. The registry's index continues from the higher of the current and the
//! saved one, because it must neither decrease nor be lower than that of a row. If the saved one was higher (in a new
//! cluster), the registry's indexes are *ahead* of the log from then on. Every topic has at least
//! [`Indexes::restored`](super::Indexes), so that all waiting readers see a higher index.

use std::{sync::Arc, time::Duration};

use imbl::Vector;
use lictor_base::time::Time;
use uuid::Uuid;

use super::{Loader, Record, State, apply::Changes};
use crate::{
    command::{Refusal, RestoreCommand},
    model::Index,
    state::replay::Rule,
};

/// Maximum time between two parts of a restore.
pub const RESTORE_LIMIT: Duration = Duration::from_mins(5);
/// The highest accepted index of a saved state, which leaves room for later indexes.
pub const MAX_SAVED_INDEX: Index = Index(1 << 62);

/// A restore in progress.
#[derive(Clone, Debug)]
pub(super) struct Staged {
    pub id: Uuid,
    /// When the last part was received.
    pub time: Time,
    /// The received parts, for snapshots. They share their rows with the loader.
    pub parts: Vector<Arc<[Record]>>,
    loader: Loader,
}

impl State {
    /// The registry's index for the command at this log index.
    pub fn next_index(&self, log_index: u64) -> Index {
        Index(log_index.saturating_add(self.ahead))
    }

    /// The log index of the last applied command, on a server.
    pub fn log_index(&self) -> u64 {
        self.index.0.saturating_sub(self.ahead)
    }

    /// The index at which the state was last replaced by a saved one; 0: never.
    pub fn restored(&self) -> Index {
        self.indexes.restored
    }

    /// Executes a command. Its last step sets `changes.replaced`.
    pub(super) fn restore(&mut self, command: &RestoreCommand, changes: &mut Changes) -> Result<(), Refusal> {
        let time = changes.time;
        match command {
            RestoreCommand::Begin(id) => self.begin_restore(*id, time),
            RestoreCommand::Records { id, number, records } => {
                self.expect_restore(*id, *number)?;
                self.stage(records.clone());
                if let Some(staged) = &mut self.staged {
                    Arc::make_mut(staged).time = time;
                }
            }
            RestoreCommand::Commit { id, parts, saved, compared } => {
                self.expect_restore(*id, *parts)?;
                if compared.is_some_and(|compared| !self.has_revoked_only_tokens_after(compared)) {
                    return Err(Refusal::FalsePremise);
                }
                self.finish_restore(*saved, *compared, time);
                self.record_restore(*saved, changes);
                changes.replaced = true;
            }
            RestoreCommand::Abandon(id) => self.staged = self.staged.take().filter(|staged| staged.id != *id),
        }
        Ok(())
    }

    pub(super) fn begin_restore(&mut self, id: Uuid, time: Time) {
        self.staged = Some(Arc::new(Staged { id, time, parts: Vector::new(), loader: Loader::default() }));
    }

    /// Loads the next part of the restore in progress.
    pub(super) fn stage(&mut self, records: Arc<[Record]>) {
        let Some(staged) = &mut self.staged else { return };
        let staged = Arc::make_mut(staged);
        records.iter().for_each(|record| staged.loader.push(record.clone()));
        staged.parts.push_back(records);
    }

    pub(super) fn forget_stale_restore(&mut self, time: Time) {
        let limit_ms = u64::try_from(RESTORE_LIMIT.as_millis()).unwrap_or(u64::MAX);
        let is_stale = |staged: &Arc<Staged>| time.0.saturating_sub(staged.time.0) > limit_ms;
        if self.staged.as_ref().is_some_and(is_stale) {
            self.staged = None;
        }
    }

    fn expect_restore(&self, id: Uuid, parts: u32) -> Result<(), Refusal> {
        let staged = self.staged.as_ref().filter(|staged| staged.id == id);
        let expected = staged.filter(|staged| staged.parts.len() == parts as usize);
        if expected.is_some() { Ok(()) } else { Err(Refusal::NotRestoring(id)) }
    }

    fn finish_restore(&mut self, saved: Index, compared: Option<Index>, time: Time) {
        let Some(staged) = self.staged.take() else { return };
        let index = self.index.max(Index(saved.min(MAX_SAVED_INDEX).0 + 1));
        let ahead = self.ahead + (index.0 - self.index.0);
        let mut state = Arc::unwrap_or_clone(staged).loader.finish(index).0;

        // The saved state may itself be the result of a restore.
        state.ahead = ahead;
        state.indexes.restored = index;
        state.staged = None;

        state.restore_revocations(self, compared);
        if !self.predates(Rule::Hosts) {
            state.restore_hosts(self, time);
        }

        state.mesh.restore_over(&self.mesh);

        // These belong to the cluster, not to the saved data.
        state.lineage = self.lineage.clone();
        state.writers = self.writers.clone();
        state.timeline = self.timeline.clone();
        state.rise = self.rise.take();
        *self = state;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::StateWithKeys;
    use crate::{
        command::{Command, KeyCommand, KeyEntry, Outcome},
        level::{ClusterLevel, LevelRise},
        state::{Topic, stored::tests::Database},
    };

    struct Log {
        state: StateWithKeys,
        database: Database,
        next: u64,
        time: Time,
    }

    impl Log {
        fn new() -> Self {
            Self { state: StateWithKeys::default(), database: Database::default(), next: 0, time: Time(1000) }
        }

        fn apply(&mut self, command: &Command) -> Outcome {
            self.next += 1;
            let outcome = self.state.apply(self.state.next_index(self.next), self.time, command).outcome;
            assert_eq!(self.state.log_index(), self.next);
            outcome
        }

        fn set(&mut self, key: &str) {
            let entry = KeyEntry { key: key.into(), value: self.next.to_string().into(), flags: 0 };
            assert!(self.apply(&Command::Key(KeyCommand::Set(entry))).is_done());
        }

        fn step(&mut self, step: RestoreCommand) -> Outcome {
            self.apply(&Command::Restore(step))
        }

        fn begin(&mut self, id: Uuid, saved: &StateWithKeys, part: usize) -> u32 {
            assert!(self.step(RestoreCommand::Begin(id)).is_done());
            let records: Vec<Record> = saved.saved_records().collect();
            for (number, records) in records.chunks(part).enumerate() {
                let number = u32::try_from(number).unwrap();
                let records = records.into();
                assert!(self.step(RestoreCommand::Records { id, number, records }).is_done());
            }
            u32::try_from(records.len().div_ceil(part)).unwrap()
        }

        /// Restarts from a database or from a snapshot, which have the same content.
        fn restart(&mut self) {
            self.database.follow(&self.state);
            assert!(self.database.load().records().eq(self.state.records()));
            let mut loader = Loader::default();
            self.state.records().for_each(|record| loader.push(record));
            self.state = loader.finish_at(self.next);
        }
    }

    fn saved(keys: u32) -> StateWithKeys {
        let mut log = Log::new();
        (0..keys).for_each(|key| log.set(&format!("k{key:03}")));
        log.state
    }

    const ID: Uuid = Uuid::from_u128(7);

    #[test]
    fn a_saved_state_takes_effect_as_a_whole_with_its_rows_as_they_were() {
        for (present, keys) in [(3, 40), (90, 40)] {
            let saved = saved(keys);
            let mut log = Log::new();
            (0..present).for_each(|_| log.set("other"));
            let parts = log.begin(ID, &saved, 7);
            assert!(log.state.key("other").is_some() && log.state.key("k000").is_none());
            let before = log.state.index();
            log.restart();
            assert!(log.step(RestoreCommand::Commit { id: ID, parts, saved: saved.index(), compared: None }).is_done());
            let state = &log.state;
            assert!(state.key("other").is_none());
            let rows = |state: &StateWithKeys| state.keys_below("").collect::<Vec<_>>();
            assert_eq!(rows(state), rows(&saved));
            assert!(state.index() > before && state.index() > saved.index(), "{:?}", state.index());
            for topic in [Topic::Key("k001".into()), Topic::Key("other".into()), Topic::Nodes, Topic::Sessions] {
                assert_eq!(state.index_of(&topic), state.index(), "{topic:?}");
            }
            log.restart();
            log.set("k001");
            let row = log.state.key("k001").unwrap();
            assert_eq!((row.create_index, row.modify_index), (Index(2), log.state.index()));
            assert!(row.modify_index > saved.index() && row.modify_index > before);
        }
    }

    #[test]
    fn the_level_survives_a_restore_and_a_restart_and_never_falls() {
        let raise = |level| Command::RaiseLevel(LevelRise::without_archive(level).into());
        let mut log = Log::new();
        log.apply(&raise(ClusterLevel(3)));
        assert!(!log.state.saved_records().any(|record| matches!(record, Record::Level(_))));

        let parts = log.begin(ID, &saved(1), 4);
        assert!(log.step(RestoreCommand::Commit { id: ID, parts, saved: Index(1), compared: None }).is_done());
        log.restart();
        log.apply(&raise(ClusterLevel::V2));
        assert_eq!(log.state.level(), ClusterLevel(3));
    }

    #[test]
    fn out_of_order_restore_steps_change_nothing() {
        let saved = saved(9);
        let mut log = Log::new();
        log.set("other");
        let parts = log.begin(ID, &saved, 4);
        let other = Uuid::from_u128(8);
        let records: Arc<[Record]> = [].into();
        let commit = |id, parts| RestoreCommand::Commit { id, parts, saved: Index(9), compared: None };
        for step in [
            commit(other, parts),
            commit(ID, parts - 1),
            RestoreCommand::Records { id: other, number: parts, records: records.clone() },
            RestoreCommand::Records { id: ID, number: parts - 1, records },
        ] {
            assert!(matches!(log.step(step.clone()), Outcome::Refused(Refusal::NotRestoring(_))), "{step:?}");
        }
        assert!(log.step(RestoreCommand::Abandon(other)).is_done());
        assert!(log.step(RestoreCommand::Abandon(ID)).is_done());
        assert!(!log.step(commit(ID, parts)).is_done());
        assert!(log.state.key("other").is_some() && log.state.key("k000").is_none());
    }

    #[test]
    fn abandoned_restore_expires() {
        let mut log = Log::new();
        let parts = log.begin(ID, &saved(9), 4);
        log.time = Time(1000 + u64::try_from(RESTORE_LIMIT.as_millis()).unwrap());
        log.set("other");
        assert!(log.state.staged.is_some());
        log.time = Time(log.time.0 + 1);
        log.set("other");
        assert!(log.state.staged.is_none());
        assert!(!log.step(RestoreCommand::Commit { id: ID, parts, saved: Index(9), compared: None }).is_done());
    }

    #[test]
    fn an_index_without_room_above_it_is_not_taken() {
        let mut log = Log::new();
        let parts = log.begin(ID, &saved(1), 4);
        assert!(log.step(RestoreCommand::Commit { id: ID, parts, saved: Index(u64::MAX), compared: None }).is_done());
        log.set("k");
        assert_eq!(log.state.index(), Index(MAX_SAVED_INDEX.0 + 2));
    }
}
