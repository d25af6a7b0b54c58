//! Keeps and executes foca's timers. Those that would find nothing to do do not wake the process.

use std::{cmp::Reverse, time::Duration};

use foca::Timer;

use super::Protocol;
use crate::identity::Identity;

/// A timer of foca. Ordered by time, then by the order in which they were set.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ScheduledTimer {
    pub at: Duration,
    number: u64,
    timer: Timer<Identity>,
}

impl Ord for ScheduledTimer {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

impl PartialOrd for ScheduledTimer {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Protocol {
    /// Executes the timers that are due, and that of a probe that has been answered.
    pub(super) fn run_timers(&mut self, now: Duration) {
        while self.timers.peek().is_some_and(|Reverse(due)| due.at <= now || self.is_answered(&due.timer)) {
            let Some(Reverse(due)) = self.timers.pop() else { break };
            self.fire_timer(now, due);
        }
    }

    fn is_answered(&self, timer: &Timer<Identity>) -> bool {
        matches!(timer, Timer::SendIndirectProbe { probed_id, .. } if !self.tcp_probe.waits_for(*probed_id))
    }

    fn has_news(&self) -> bool {
        self.foca.updates_backlog() + self.foca.custom_broadcast_backlog() > 0
    }

    /// Resumes the rounds of gossip if there is news. The first comes after the average wait for a running timer.
    pub(super) fn resume_gossip(&mut self, now: Duration) {
        if self.has_news() {
            for timer in std::mem::take(&mut self.paused_timers) {
                self.set_timer(now + self.timing.gossip / 2, timer);
            }
        }
    }

    /// Executes a timer of foca, possibly late.
    fn fire_timer(&mut self, now: Duration, ScheduledTimer { at, timer, .. }: ScheduledTimer) {
        let late = self.health.record_timer_delay(now.saturating_sub(at), self.timing.probe_rtt);
        match timer {
            // The message that refutes the suspicion may have arrived but not been read yet.
            Timer::ChangeSuspectToDown { .. } if late => {
                return self.set_timer(now + self.health.scaled(self.timing.probe_period), timer);
            }
            Timer::ChangeSuspectToDown { member_id, incarnation, .. }
                if !self.confirm_timeout(member_id, incarnation) =>
            {
                return;
            }
            Timer::SendIndirectProbe { probed_id, .. } => {
                if self.tcp_probe.waits_for(probed_id) {
                    self.probe_over_tcp(probed_id);
                }
                if late {
                    self.postpone_probe(now);
                }
            }
            Timer::ProbeRandomMember(_) => {
                if let Some(answered) = self.tcp_probe.end() {
                    self.health.end_probe(answered);
                }
                self.suspicions.forget(now);
            }
            Timer::PeriodicGossip(_) if !self.has_news() => return self.paused_timers.push(timer),
            _ => {}
        }
        if let Err(error) = self.foca.handle_timer(timer, &mut self.foca_output) {
            tracing::debug!(%error, "gossip timer failed");
        }
        self.settle(now);
    }

    /// The indirect probes were sent late, so the end of the probe is postponed accordingly.
    fn postpone_probe(&mut self, now: Duration) {
        let end = now + self.health.scaled(self.timing.probe_period - self.timing.probe_rtt);
        let timers = std::mem::take(&mut self.timers).into_iter().map(|Reverse(mut due)| {
            if matches!(due.timer, Timer::ProbeRandomMember(_)) {
                due.at = due.at.max(end);
            }
            Reverse(due)
        });
        self.timers = timers.collect();
    }

    pub(crate) fn set_timer(&mut self, at: Duration, timer: Timer<Identity>) {
        self.timer_count += 1;
        self.timers.push(Reverse(ScheduledTimer { at, number: self.timer_count, timer }));
    }

    /// The duration of a timer of foca: as requested, unless this module decides it.
    pub(super) fn timer_duration(&mut self, now: Duration, wanted: Duration, timer: &Timer<Identity>) -> Duration {
        match timer {
            Timer::SendIndirectProbe { .. } | Timer::ProbeRandomMember(_) => self.health.scaled(wanted),
            Timer::ChangeSuspectToDown { .. } => self.begin_suspicion(now, timer).unwrap_or(wanted),
            _ => wanted,
        }
    }
}
