//! Returns memory to the system after the view has lost many instances: by deregistrations, by copying less, or by a new state.

use std::time::Duration;

use tokio::{task::spawn_blocking, time::sleep};

/// About a MiB.
const MIN_INSTANCES: usize = 1000;
/// The time in which readers finish with the former view.
const READERS: Duration = Duration::from_millis(500);

/// Counts the instances whose memory is free, but not returned yet.
#[derive(Debug, Default)]
pub(crate) struct DroppedRows {
    held: usize,
    dropped: usize,
}

impl DroppedRows {
    /// Records that the view shares nothing with the former one.
    pub fn record_replacement(&mut self) {
        self.record_size(0);
    }

    /// Records the present number of instances in the view.
    pub fn record_size(&mut self, instances: usize) {
        self.dropped += self.held.saturating_sub(instances);
        self.held = instances;
        if self.dropped < MIN_INSTANCES {
            return;
        }

        self.dropped = 0;
        tokio::spawn(async {
            sleep(READERS).await;
            spawn_blocking(lictor_sys::heap::release_free_memory).await
        });
    }
}
