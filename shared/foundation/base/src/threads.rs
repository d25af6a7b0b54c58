//! Threads for one kind of work, apart from the node's other tasks.
//!
//! Tasks have no priorities, so each of their steps waits for all other ready tasks of its runtime. The system
//! schedules these threads independently of that queue.

use std::{io, thread};

use tokio::runtime::{Builder, EnterGuard, Handle, Runtime};

/// A runtime. Dropping it ends its tasks, and waits for their work on the disk.
pub struct Threads {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl Threads {
    pub fn start(name: &str, workers: usize) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(workers).thread_name(name).enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Until the guard is dropped, new tasks and sockets belong to these threads.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.handle.enter()
    }

    /// Runs `work` on these threads. The tasks that it starts stay there.
    ///
    /// # Errors
    /// The work has panicked.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
        Ok(self.handle.spawn(work).await?)
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // A runtime cannot be dropped on a thread of another one.
        let runtime = self.runtime.take();
        thread::scope(|scope| _ = scope.spawn(|| drop(runtime)));
    }
}
