//! Tells a slow or hanging disk from a single stall, by the times of the log's commits.

use std::time::Duration;

use tokio::time::Instant;

const SLOW: Duration = Duration::from_millis(400);
const SLOW_IN_A_ROW: u32 = 3;
const HANGING: Duration = Duration::from_secs(5);
/// Without further commits, slow ones count for this long.
const MEMORY: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    Slow,
    Hanging,
}

#[derive(Default)]
pub(super) struct SyncTimes {
    /// The start of the last commit.
    began: Option<Instant>,
    is_syncing: bool,
    slow_in_a_row: u32,
    /// The duration of the last complete commit.
    pub last: Duration,
}

impl SyncTimes {
    pub fn begin(&mut self, now: Instant) {
        self.began = Some(now);
        self.is_syncing = true;
    }

    pub fn end(&mut self, now: Instant) {
        self.last = self.began.map_or(Duration::ZERO, |began| now - began);
        let is_slow = self.last >= SLOW;
        self.slow_in_a_row = if is_slow { self.slow_in_a_row.saturating_add(1) } else { 0 };
        self.is_syncing = false;
    }

    pub fn fault(&self, now: Instant) -> Option<DiskFault> {
        let age = now - self.began?;
        if self.is_syncing && age >= HANGING {
            return Some(DiskFault::Hanging);
        }
        (self.slow_in_a_row >= SLOW_IN_A_ROW && age < MEMORY).then_some(DiskFault::Slow)
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskFault::*, *};

    #[test]
    fn a_fault_is_found_during_a_commit_or_after_several() {
        let mut times = SyncTimes::default();
        let mut now = Instant::now();
        for (ms, during, after) in
            [(9000, Some(Hanging), None), (450, None, None), (450, None, Some(Slow)), (5, Some(Slow), None)]
        {
            times.begin(now);
            now += Duration::from_millis(ms);
            assert_eq!(times.fault(now), during);
            times.end(now);
            assert_eq!([times.fault(now), times.fault(now + MEMORY)], [after, None]);
        }
    }
}
