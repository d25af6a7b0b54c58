//! The cluster's level in a state (see `crate::level`). A restore does not change it.

use std::sync::Arc;

use super::{State, apply::Changes, replay::Rule};
use crate::level::{ClusterLevel, LevelRise};

impl State {
    /// The cluster's level. A sidecar knows at most level 2 before its first heartbeat.
    pub fn level(&self) -> ClusterLevel {
        match (&self.rise, self.cluster()) {
            (Some(rise), _) => rise.level,
            (None, Some(_)) => ClusterLevel::V2,
            (None, None) => ClusterLevel::V1,
        }
    }

    /// The latest rise of the level.
    pub fn level_rise(&self) -> Option<&LevelRise> {
        self.rise.as_deref()
    }

    /// Tells a sidecar's state the level of its servers.
    pub fn set_level(&mut self, level: ClusterLevel) {
        self.rise = (level > ClusterLevel::V2).then(|| Arc::new(LevelRise::without_archive(level)));
    }

    pub(super) fn raise_level(&mut self, rise: &Arc<LevelRise>, changes: &mut Changes) {
        if self.predates(Rule::Hosts) && rise.level >= Rule::Hosts.level() {
            self.convert_descriptions(changes);
        }
        if rise.level > self.level() {
            self.rise = Some(rise.clone());
        }
    }
}
