//! Returns memory to the system after the view has lost many instances: by deregistrations, by copying less, or by a new state.

use std::{sync::Arc, time::Duration};

use lictor_base::tasks::Tasks;
use tokio::{sync::Notify, task::spawn_blocking, time::sleep};

/// Memory is returned after this many dropped instances, which take about a MiB.
const MIN_INSTANCES: usize = 1000;
/// The time in which readers finish with the former view.
const READERS_GRACE: Duration = Duration::from_millis(500);

/// Counts the instances whose memory is free, but not returned yet.
#[derive(Debug, Default)]
pub(crate) struct DroppedRows {
    in_view: usize,
    dropped: usize,
    release: Arc<Notify>,
}

impl DroppedRows {
    /// Starts the task that returns the memory.
    pub fn start(&self, tasks: &Tasks) {
        let release = self.release.clone();
        tasks.spawn_cancellable(async move {
            loop {
                release.notified().await;
                sleep(READERS_GRACE).await;
                drop(spawn_blocking(lictor_sys::heap::release_free_memory).await);
            }
        });
    }

    /// Records that the view shares nothing with the former one.
    pub fn record_replacement(&mut self) {
        self.record_size(0);
    }

    /// Records the present number of instances in the view.
    pub fn record_size(&mut self, instances: usize) {
        self.dropped += self.in_view.saturating_sub(instances);
        self.in_view = instances;
        if self.dropped < MIN_INSTANCES {
            return;
        }

        self.dropped = 0;
        self.release.notify_one();
    }
}
