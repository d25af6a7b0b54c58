//! The threads that run only Raft: its core, its timers, its connections and the state machine.
//!
//! Tasks have no priorities. Among those of thousands of sidecars, each step of a heartbeat would wait for all of them, and a busy
//! leader would be taken for dead. The system schedules these threads independently of that queue.

use std::{io, thread};

use tokio::runtime::{Builder, Handle, Runtime};

/// One thread sends heartbeats while the other applies a large command.
const WORKERS: usize = 2;

/// A runtime. Dropping it ends its tasks, and waits for their work on the disk.
pub struct RaftThreads {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl RaftThreads {
    pub fn start() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(WORKERS).thread_name("raft").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Runs `work` on these threads. The tasks that it starts stay there.
    ///
    /// # Errors
    /// The work has panicked.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
        Ok(self.handle.spawn(work).await?)
    }
}

impl Drop for RaftThreads {
    fn drop(&mut self) {
        // A runtime cannot be dropped on a thread of another one.
        let runtime = self.runtime.take();
        thread::scope(|scope| _ = scope.spawn(|| drop(runtime)));
    }
}
