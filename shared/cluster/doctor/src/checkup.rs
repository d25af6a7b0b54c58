//! What an agent reports about itself, and the leader's memory of it.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use lictor_base::text::beginning;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::Symptom;

/// The endpoint that takes checkups.
pub const CHECKUP_PATH: &str = "/v1/lictor/doctor/checkup";
/// An unchanged checkup is sent again after this time at the latest.
pub const REPEAT: Duration = Duration::from_mins(1);
/// A checkup is forgotten after this many of its agent's intervals.
const LIFETIME_INTERVALS: f64 = 2.5;
/// An older checkup is forgotten in any case.
const AGE_MAX: Duration = Duration::from_secs(150);
/// Limit on the symptoms, and on the settings, of one checkup.
const ENTRIES_MAX: usize = 24;
/// Limit on each text, in bytes.
const TEXT_BYTES: usize = 400;

/// The result of an agent's examination of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Checkup {
    pub node: String,
    pub symptoms: Vec<Symptom>,
    /// The settings that should be equal on all agents that have them.
    pub settings: BTreeMap<String, String>,
    /// The agent sends the next one within this many seconds. `None` in its own record, which lasts as with [`REPEAT`].
    pub repeat_s: Option<u64>,
    /// The accessor ID of the token that it came with, which the leader adds. Without that token, the agent can report no change.
    #[serde(skip)]
    pub token: Option<Uuid>,
}

impl Checkup {
    /// After this time without another checkup, its agent is silent.
    fn lifetime(&self) -> Duration {
        self.repeat_s.map_or(REPEAT, Duration::from_secs).min(REPEAT).mul_f64(LIFETIME_INTERVALS)
    }

    /// Cuts it to the limits, and keeps errors first.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        let truncate = |text: &str| beginning(text, TEXT_BYTES).to_owned();
        self.symptoms.sort_by_key(|symptom| symptom.severity);
        let symptom = |symptom: &Symptom| Symptom {
            summary: truncate(&symptom.summary),
            remedy: truncate(&symptom.remedy),
            detail: truncate(&symptom.detail),
            ..*symptom
        };
        Self {
            symptoms: self.symptoms.iter().take(ENTRIES_MAX).map(symptom).collect(),
            settings: self
                .settings
                .iter()
                .take(ENTRIES_MAX)
                .map(|(key, value)| (truncate(key), truncate(value)))
                .collect(),
            ..self
        }
    }
}

/// The response to a checkup.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "CheckupReceipt")]
pub struct Receipt {
    /// The server's clock, in milliseconds since 1970.
    pub time_ms: u64,
    /// The datacenters that the server knows.
    pub datacenters: Vec<String>,
}

/// The latest checkup of each node: the agent's own, and on the leader those of all agents.
#[derive(Debug, Default)]
pub struct Records(Mutex<Latest>);

#[derive(Debug, Default)]
struct Latest {
    /// By the node's name in lower case.
    checkups: BTreeMap<String, (Instant, Arc<Checkup>)>,
    pruned: Option<Instant>,
}

impl Records {
    /// Stores a checkup, and removes old ones from time to time.
    pub fn record(&self, checkup: Checkup, now: Instant) {
        let mut latest = self.0.lock();
        if latest.pruned.is_none_or(|pruned| now.duration_since(pruned) > REPEAT) {
            latest.checkups.retain(|_, (received_at, _)| now.duration_since(*received_at) <= AGE_MAX);
            latest.pruned = Some(now);
        }
        latest.checkups.insert(checkup.node.to_lowercase(), (now, Arc::new(checkup.bounded())));
    }

    /// The checkup of a node, unless it is too old.
    pub fn of(&self, node: &str, now: Instant) -> Option<Arc<Checkup>> {
        let found = self.0.lock().checkups.get(&node.to_lowercase()).cloned();
        found
            .filter(|(received_at, checkup)| now.duration_since(*received_at) <= checkup.lifetime())
            .map(|(_, checkup)| checkup)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Severity, SymptomKind};

    #[test]
    fn a_checkup_expires_by_the_interval_of_its_agent() {
        for (repeat_s, lifetime_s) in [(None, 150), (Some(10), 25), (Some(u64::MAX), 150)] {
            let records = Records::default();
            let now = Instant::now();
            records.record(Checkup { repeat_s, ..Checkup::default() }, now);
            let is_kept = |age_s| records.of("", now + Duration::from_secs(age_s)).is_some();
            assert!(is_kept(lifetime_s) && !is_kept(lifetime_s + 1), "{repeat_s:?}");
        }
    }

    #[test]
    fn records_are_bounded_in_size_and_age() {
        let records = Records::default();
        let now = Instant::now();
        let long = "é".repeat(1000);
        let mut symptoms = vec![Symptom::warning(SymptomKind::Disk, &long, &long).with(&long); 100];
        symptoms.push(Symptom::error(SymptomKind::Clock, "late", ""));
        let settings = (0..100).map(|number| (number.to_string(), long.clone())).collect();
        records.record(Checkup { node: "Host".into(), symptoms, settings, ..Checkup::default() }, now);
        let kept = records.of("hosT", now + AGE_MAX).unwrap();
        assert_eq!((kept.symptoms.len(), kept.settings.len()), (ENTRIES_MAX, ENTRIES_MAX));
        assert_eq!((kept.symptoms[0].severity, kept.symptoms[1].detail.len()), (Severity::Error, TEXT_BYTES));
        assert!(records.of("host", now + AGE_MAX * 2).is_none());
        records.record(Checkup::default(), now + AGE_MAX * 2);
        assert_eq!(records.0.lock().checkups.len(), 1);
    }
}
