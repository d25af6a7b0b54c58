//! Notices that the files of the configuration, of its certificates or of its zones have changed (`auto_reload_config`).
//!
//! It polls, because notifications miss what Kubernetes and network file systems do: replacing a link above the file, and
//! writing on another host.

use std::{path::PathBuf, time::Duration};

use lictor_base::file_stamp::FileStamp;
use lictor_config::{AgentFlags, Config};
use tokio::time::{Interval, MissedTickBehavior, interval};

/// The time between two looks. A change counts when two looks agree, so that a certificate and its key are both new.
const PERIOD: Duration = Duration::from_secs(1);

type Stamps = Vec<(Option<FileStamp>, PathBuf)>;

pub(super) struct ChangedFiles {
    ticks: Interval,
    /// As they were last read.
    read: Stamps,
    /// As they were at the last look.
    seen: Stamps,
}

impl ChangedFiles {
    /// The files count as read.
    pub(super) fn new(flags: &AgentFlags, config: &Config) -> Self {
        let mut ticks = interval(PERIOD);
        let read = stamps(flags, config);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { ticks, seen: read.clone(), read }
    }

    /// Returns when the files have changed, and then count as read. Cancel safe.
    pub(super) async fn next(&mut self, flags: &AgentFlags, config: &Config) {
        loop {
            self.ticks.tick().await;
            let now = stamps(flags, config);
            if now != self.seen {
                self.seen = now;
            } else if now != self.read {
                self.read = now;
                return;
            }
        }
    }
}

fn stamps(flags: &AgentFlags, config: &Config) -> Stamps {
    let named = config.tls.paths().chain(config.dns.zone_files.values()).cloned();
    flags.present_files().into_iter().chain(named).map(|path| (FileStamp::of(&path), path)).collect()
}
