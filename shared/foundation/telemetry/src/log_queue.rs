//! Writes the lines of a log on a thread of its own, so that a stalled reader or disk holds up nothing else.
//!
//! A full queue drops its oldest lines. The last ones before an exit have its reason, and are thus never lost for lack of room.

use std::{
    collections::VecDeque,
    io,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};

const MAX_BYTES: usize = 4 << 20;
/// [`LogQueue::flush`] gives up when one line has taken this long, or all together five times as long.
const FLUSH_PATIENCE: Duration = Duration::from_secs(1);

/// The thread ends when this is dropped, and the queue is empty.
#[derive(Debug)]
pub struct LogQueue(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    has_work: Condvar,
    is_idle: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// When the thread began with its current line.
    writing_since: Option<Instant>,
    is_closed: bool,
}

impl LogQueue {
    /// Starts a thread with this name, which calls `write` for each line.
    pub fn start(name: &str, mut write: impl FnMut(&[u8]) + Send + 'static) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let of_thread = shared.clone();
        thread::Builder::new().name(name.into()).spawn(move || {
            while let Some(line) = of_thread.next_line() {
                write(&line);
            }
        })?;
        Ok(Self(shared))
    }

    /// Never waits for the output. Returns how many older lines it has dropped.
    #[must_use]
    pub fn push(&self, line: Vec<u8>) -> u64 {
        let mut state = self.0.state.lock();
        let mut dropped = 0;
        while state.bytes + line.len() > MAX_BYTES && state.pop().is_some() {
            dropped += 1;
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        drop(state);

        self.0.has_work.notify_one();
        dropped
    }

    /// For how long the output has not taken the current line.
    pub fn stalled_for(&self) -> Duration {
        self.0.state.lock().writing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Blocks until all lines are written, unless the output is stalled or slow.
    pub fn flush(&self) {
        let end = Instant::now() + 5 * FLUSH_PATIENCE;
        let mut state = self.0.state.lock();
        while state.writing_since.is_some() || !state.lines.is_empty() {
            let deadline = state.writing_since.map_or(end, |since| end.min(since + FLUSH_PATIENCE));
            if deadline <= Instant::now() {
                return;
            }
            self.0.is_idle.wait_until(&mut state, deadline.min(Instant::now() + FLUSH_PATIENCE));
        }
    }
}

impl Drop for LogQueue {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.has_work.notify_one();
    }
}

impl Shared {
    fn next_line(&self) -> Option<Vec<u8>> {
        let mut state = self.state.lock();
        loop {
            if let Some(line) = state.pop() {
                state.writing_since = Some(Instant::now());
                return Some(line);
            }
            state.writing_since = None;
            self.is_idle.notify_all();
            if state.is_closed {
                return None;
            }
            self.has_work.wait(&mut state);
        }
    }
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        Some(line)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_stalled_output_blocks_nothing_and_later_gets_the_newest_lines() {
        let (output, written) = mpsc::sync_channel(0);
        let queue = LogQueue::start("log", move |line| output.send(line[0]).unwrap()).unwrap();
        assert_eq!(queue.push(vec![0]), 0);
        queue.flush();
        assert!(queue.stalled_for() >= FLUSH_PATIENCE);

        let dropped: u64 = (1..=10).map(|number| queue.push(vec![number; MAX_BYTES / 4])).sum();
        assert_eq!(dropped, 6);
        drop(queue);
        assert_eq!(Vec::from_iter(written), [0, 7, 8, 9, 10]);
    }

    #[test]
    fn a_flush_waits_for_all_lines() {
        let (output, written) = mpsc::channel();
        let queue = LogQueue::start("log", move |line| output.send(line[0]).unwrap()).unwrap();
        assert_eq!((0..100).map(|number| queue.push(vec![number])).sum::<u64>(), 0);
        queue.flush();
        assert!(written.try_iter().eq(0..100));
    }
}
