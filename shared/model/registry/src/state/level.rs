//! The cluster's level in a state (see `crate::level`). A restore does not change it.

use std::sync::Arc;

use super::{State, apply::Changes};
use crate::level::{ClusterLevel, Feature, LevelRise};

impl State {
    /// The cluster's level. A sidecar knows at most level 2 before its first heartbeat.
    pub fn level(&self) -> ClusterLevel {
        match (&self.rise, self.cluster()) {
            (Some(rise), _) => rise.level,
            (None, Some(_)) => ClusterLevel::V2,
            (None, None) => ClusterLevel::V1,
        }
    }

    /// Whether the level is certainly below that of a feature. A sidecar that has just received or loaded its state cannot tell.
    pub fn is_known_to_lack(&self, feature: Feature) -> bool {
        self.level_rise().is_some_and(|rise| !rise.level.has(feature))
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
        if rise.level.has(Feature::Hosts) && !self.level().has(Feature::Hosts) {
            self.convert_descriptions(changes);
        }
        if rise.level > self.level() {
            self.rise = Some(rise.clone());
        }
    }
}
