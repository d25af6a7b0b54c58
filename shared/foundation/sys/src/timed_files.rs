//! Access to files with a time limit. **A file that hangs is a file that cannot be read**, and its caller handles that like any other error.
//!
//! A call to a dead network disk never returns, and nothing can cancel it. So a helper thread makes the call, and is left behind if it is overdue.
//! Until it returns, further calls for that path fail at once. A path thus holds no more threads than it had callers when it began to hang.
//!
//! These functions [block](crate::blocking) for at most [`LIMIT`].

use std::{
    cell::Cell,
    fs::{self, File, Metadata},
    io::{self, ErrorKind, Read},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError, Weak,
        mpsc::{self, RecvTimeoutError, Sender},
    },
    thread,
    time::Duration,
};

use crate::blocking::blocking;

pub const LIMIT: Duration = Duration::from_secs(5);
/// The limit in a folder where another file hangs. Otherwise each of its files would add the whole limit to a start.
const LIMIT_BESIDE_OVERDUE: Duration = Duration::from_millis(500);
/// How much of a file must arrive within the limit.
const PIECE_BYTES: u64 = 1 << 20;

type Call = Box<dyn FnOnce() + Send>;

/// The paths of overdue calls. Each call holds its marker until it returns.
static OVERDUE: Mutex<Vec<(PathBuf, Weak<()>)>> = Mutex::new(Vec::new());

thread_local! {
    /// The helper of this thread. It ends when this is dropped.
    static HELPER: Cell<Option<Sender<Call>>> = const { Cell::new(None) };
}

/// Lets `access` use the file or folder at `path`.
///
/// # Errors
/// Those of `access`, or [`ErrorKind::TimedOut`]. After that one, `access` may still have its effect.
pub fn access<T: Send + 'static>(
    path: &Path,
    access: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = mpsc::sync_channel(1);
    let own_path = path.to_owned();
    let call = Box::new(move || drop(sender.send(access(&own_path))));
    blocking(|| call_in_time(path, call))?;
    result.recv().map_err(io::Error::other)?
}

/// Follows links.
pub fn metadata(path: &Path) -> io::Result<Metadata> {
    access(path, |path| fs::metadata(path))
}

/// Fails only if the path hangs. It precedes a call that cannot have a limit.
pub fn check_responds(path: &Path) -> io::Result<()> {
    access(path, |path| Ok(path.exists())).map(drop)
}

/// Reads a whole file. The limit applies to each piece, so a slow disk is no error.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    let mut open = None;
    loop {
        (open, content) = access(path, move |path| {
            let file = open.map_or_else(|| File::open(path), Ok)?;
            let has_more = (&file).take(PIECE_BYTES).read_to_end(&mut content)? as u64 == PIECE_BYTES;
            // Closing may hang, too.
            Ok((has_more.then_some(file), content))
        })?;
        if open.is_none() {
            return Ok(content);
        }
    }
}

fn call_in_time(path: &Path, call: Call) -> io::Result<()> {
    let limit = limit_for(path).ok_or_else(no_response)?;
    let helper = HELPER.take().map_or_else(start_helper, Ok)?;
    let marker = Arc::new(());
    let is_running = Arc::downgrade(&marker);
    let (done, ended) = mpsc::sync_channel::<()>(0);
    let marked = Box::new(move || {
        call();
        drop((marker, done));
    });
    helper.send(marked).map_err(|_| io::Error::other("the thread for files has ended"))?;

    if ended.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
        OVERDUE.lock().unwrap_or_else(PoisonError::into_inner).push((path.to_owned(), is_running));
        return Err(no_response());
    }
    HELPER.set(Some(helper));
    Ok(())
}

/// `None` if an earlier call for the path is overdue.
fn limit_for(path: &Path) -> Option<Duration> {
    let mut overdue = OVERDUE.lock().unwrap_or_else(PoisonError::into_inner);
    overdue.retain(|(_, marker)| marker.strong_count() > 0);
    if overdue.iter().any(|(other, _)| other == path) {
        return None;
    }
    let is_beside = overdue.iter().any(|(other, _)| other.parent() == path.parent());
    Some(if is_beside { LIMIT_BESIDE_OVERDUE } else { LIMIT })
}

fn start_helper() -> io::Result<Sender<Call>> {
    let (sender, calls) = mpsc::channel::<Call>();
    thread::Builder::new().name("files".into()).spawn(move || calls.into_iter().for_each(|call| call()))?;
    Ok(sender)
}

fn no_response() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "its file system does not respond")
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_path_that_hangs_fails_until_it_returns() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let (resume, resumed) = mpsc::channel::<()>();
        let hung = access(&path, move |_| Ok(resumed.recv()));
        assert_eq!(hung.unwrap_err().kind(), ErrorKind::TimedOut);

        let further = access::<()>(&path, |_| panic!("it has a second thread"));
        assert_eq!(further.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(limit_for(&folder.path().join("other")), Some(LIMIT_BESIDE_OVERDUE));
        assert!(metadata(folder.path()).unwrap().is_dir());

        drop(resume);
        let start = Instant::now();
        while check_responds(&path).is_err() {
            assert!(start.elapsed() < 4 * LIMIT, "it stays overdue");
            thread::yield_now();
        }
    }

    #[test]
    fn a_file_of_any_size_is_read_whole() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        assert_eq!(read(&path).unwrap_err().kind(), ErrorKind::NotFound);
        for size in [0, PIECE_BYTES, 2 * PIECE_BYTES + 1] {
            let content = Vec::from_iter((0..size).map(|position| (position % 251) as u8));
            fs::write(&path, &content).unwrap();
            assert!(read(&path).unwrap() == content, "{size}");
        }
    }
}
