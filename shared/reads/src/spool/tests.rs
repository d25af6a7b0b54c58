//! Spools on a disk whose free space the test decides.

use std::{cell::Cell, fs, sync::Weak};

use futures_util::TryStreamExt;
use tempfile::TempDir;
use tokio::time::sleep;

use super::*;

const MIB: u64 = 1 << 20;
/// The size of the disk. A tenth of it is its reserve.
const TOTAL: u64 = 1000 * MIB;
const RESERVE: u64 = TOTAL / 10;
/// The size of each response.
const RESPONSE_BYTES: u64 = 2 * MIB;

thread_local! {
    static FREE: Cell<u64> = const { Cell::new(0) };
}

fn spools(free: u64, max_bytes: u64) -> (Arc<Spools>, TempDir) {
    FREE.set(free);
    let directory = tempfile::tempdir().unwrap();
    let spools = Spools {
        directory: directory.path().to_owned(),
        max_bytes,
        used_bytes: AtomicU64::new(0),
        measure: |_| Ok(Disk { total: TOTAL, free: FREE.get(), ..Disk::default() }),
    };
    (Arc::new(spools), directory)
}

fn content() -> Vec<u8> {
    (0..RESPONSE_BYTES).map(|position| (position % 251) as u8).collect()
}

/// Starts a response, and waits until its spool has done what it can. Also returns the cost of its version, while that is read.
async fn unread_response(spools: &Arc<Spools>) -> (Pieces, Weak<AtomicU64>) {
    let source: Vec<_> = content().chunks(100_000).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    let pinned = Arc::new(AtomicU64::new(0));
    let version = Arc::downgrade(&pinned);
    let pieces = spools.relay(stream::iter(source), move || pinned.load(Ordering::Relaxed));
    sleep(2 * CHECK_INTERVAL).await;
    (pieces, version)
}

async fn read_slowly(mut pieces: Pieces) -> io::Result<Vec<u8>> {
    let mut received = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        received.extend(piece);
        sleep(STALL_LIMIT / 100).await;
    }
    Ok(received)
}

fn used(spools: &Spools) -> u64 {
    spools.used_bytes.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn a_slow_peer_gets_everything_and_keeps_the_version_only_without_room() {
    for (free, max_bytes, most_used, keeps_version) in [
        (TOTAL, u64::MAX, RESPONSE_BYTES, false),
        (TOTAL, MIB / 2, MIB / 2, true),
        (RESERVE + MIB / 2, u64::MAX, MIB / 2, true),
        (RESERVE, u64::MAX, 0, true),
        (0, u64::MAX, 0, true),
    ] {
        let (spools, directory) = spools(free, max_bytes);
        let (pieces, version) = unread_response(&spools).await;
        assert_eq!(version.strong_count() > 0, keeps_version, "{free} {max_bytes}");
        assert!((most_used / 2..=most_used).contains(&used(&spools)), "{free} {max_bytes}: {}", used(&spools));
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);

        assert!(read_slowly(pieces).await.unwrap() == content(), "{free} {max_bytes}");
        assert_eq!(used(&spools), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn without_room_a_version_may_cost_a_quarter_of_the_free_space() {
    let (spools, _directory) = spools(RESERVE, u64::MAX);
    let (pieces, version) = unread_response(&spools).await;
    for (pinned, is_read) in [(RESERVE / 4, true), (RESERVE / 4 + 1, false)] {
        version.upgrade().unwrap().store(pinned, Ordering::Relaxed);
        sleep(2 * CHECK_INTERVAL).await;
        assert_eq!(version.strong_count() > 0, is_read);
    }
    assert_eq!(read_slowly(pieces).await.unwrap_err().kind(), io::ErrorKind::StorageFull);
}

#[tokio::test(start_paused = true)]
async fn a_file_gives_way_to_the_server() {
    let (spools, _directory) = spools(TOTAL, u64::MAX);
    let (pieces, _) = unread_response(&spools).await;
    FREE.set(RESERVE);
    sleep(2 * CHECK_INTERVAL).await;
    assert_eq!(used(&spools), 0);
    assert_eq!(read_slowly(pieces).await.unwrap_err().kind(), io::ErrorKind::StorageFull);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_leaves_or_stalls_keeps_nothing() {
    let (spools, _directory) = spools(TOTAL, MIB);
    let (left, version) = unread_response(&spools).await;
    drop(left);
    sleep(CHECK_INTERVAL).await;
    assert_eq!((used(&spools), version.strong_count()), (0, 0));

    let (stalled, version) = unread_response(&spools).await;
    sleep(STALL_LIMIT).await;
    assert_eq!((used(&spools), version.strong_count()), (0, 0));
    assert_eq!(read_slowly(stalled).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_does_not_look_complete() {
    let (spools, _directory) = spools(TOTAL, u64::MAX);
    let source = stream::iter([Ok(Bytes::from("begun")), Err(io::ErrorKind::InvalidData.into())]);
    assert_eq!(read_slowly(spools.relay(source, || 0)).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
}
