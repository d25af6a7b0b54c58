//! Keeps a small file up to date for the next start of this node. A failed write does not stop the node.

use std::{io, path::PathBuf, time::Duration};

use futures_util::future::OptionFuture;
use lictor_base::tasks::Tasks;
use lictor_sys::durable_files;
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

/// A file that is updated at the start, at intervals, and when the node stops.
pub struct NoteFile<T = ()> {
    pub path: PathBuf,
    /// The longest time between two updates.
    pub interval: Duration,
    /// Causes further updates.
    pub changes: Option<watch::Receiver<T>>,
    /// Logs a failed write. The next update tries again.
    pub warn: fn(&io::Error),
}

impl<T: Send + Sync + 'static> NoteFile<T> {
    /// Starts the task. An update writes nothing if `content` returns `None` or the text of the last write.
    pub fn start(
        mut self,
        name: &'static str,
        tasks: &Tasks,
        mut content: impl FnMut() -> Option<String> + Send + 'static,
    ) {
        let stopping = tasks.stopping();
        tasks.spawn(name, async move {
            let mut written = None;
            loop {
                let is_last = stopping.is_cancelled();
                if let Some(text) = content()
                    && written.as_ref() != Some(&text)
                {
                    match self.write(text.clone()).await {
                        Ok(()) => written = Some(text),
                        Err(error) => (self.warn)(&error),
                    }
                }
                if is_last {
                    return Ok::<_, !>(());
                }

                tokio::select! {
                    () = stopping.cancelled() => {}
                    () = sleep(self.interval) => {}
                    Some(Ok(())) = OptionFuture::from(self.changes.as_mut().map(watch::Receiver::changed)) => {}
                }
            }
        });
    }

    async fn write(&self, text: String) -> io::Result<()> {
        let path = self.path.clone();
        spawn_blocking(move || durable_files::replace(&path, text)).await?
    }
}
