//! Tests of the log: openraft's own suite, and group commit, restarts and crashes, which it does not cover.

use std::{
    fs,
    path::Path,
    sync::{Arc, mpsc},
};

use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, Deregistration},
    view,
};
use lictor_sys::durable_files::recorder;
use openraft::{
    EntryPayload, StorageError,
    storage::RaftLogStorageExt,
    testing::log::{StoreBuilder, Suite},
    type_config::TypeConfigExt,
    vote::RaftLeaderIdExt,
};
use tempfile::TempDir;

use super::{faulty_disk::FaultyDisk, *};
use crate::raft::{machine::Machine, proposal::Proposal, store::StateStore, tests::Ignored};

fn open(path: Option<&Path>) -> LogStore {
    LogStore::open(path.map(Path::to_owned), |reason| panic!("{reason}")).unwrap()
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(openraft::type_config::alias::LeaderIdOf::<TypeConfig>::new_committed(term, 1), index)
}

fn entry(term: u64, index: u64) -> Entry {
    let command = Command::Deregister(Deregistration::Node(format!("node-{index}").into()));
    Entry { log_id: log_id(term, index), payload: EntryPayload::Normal(Proposal::new(Time(index), command)) }
}

async fn indexes(log: &mut LogStore) -> Vec<(u64, u64)> {
    let entries = log.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    entries.iter().map(|entry| (entry.log_id.committed_leader_id().term, entry.log_id.index)).collect()
}

/// Waits until every queued job is durable.
async fn settle(log: &mut LogStore) {
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
}

struct Builder {
    in_memory: bool,
}

impl StoreBuilder<TypeConfig, LogStore, Machine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let log = open((!self.in_memory).then(|| dir.path().join("log")).as_deref());
        let (store, stored) =
            StateStore::open((!self.in_memory).then(|| dir.path()), |reason| panic!("{reason}")).unwrap();
        let machine = Machine::new(view::new().0, Arc::new(Ignored), Arc::new(store), stored, log.reader());
        Ok((dir, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_suite_of_openraft_on_disk() {
    Suite::test_all(Builder { in_memory: false }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_suite_of_openraft_in_memory() {
    Suite::test_all(Builder { in_memory: true }).await.unwrap();
}

#[tokio::test]
async fn concurrent_appends_share_a_commit() {
    const APPENDS: u64 = 256;
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(Some(&dir.path().join("log")));
    let mut flushed = Vec::new();
    for index in 0..APPENDS {
        let (sender, receiver) = TypeConfig::oneshot();
        log.append([entry(1, index)], IOFlushed::signal(sender)).await.unwrap();
        flushed.push(receiver);
    }
    for receiver in flushed {
        receiver.await.unwrap().unwrap();
    }
    let commits = log.reader().commits();
    assert!(commits < APPENDS / 4, "{commits} commits for {APPENDS} appends");
}

#[test]
fn a_read_during_a_purge_returns_the_remaining_entries() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        open(Some(&path)).blocking_append((0..8).map(|index| entry(1, index))).await.unwrap();
        let mut log = open(Some(&path));

        // The read waits for the only blocking thread.
        let (release, released) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || released.recv());
        let mut reader = log.reader();
        let purge = async {
            log.purge(log_id(1, 4)).await.unwrap();
            drop(release);
        };
        let (entries, ()) = futures_util::future::join(reader.try_get_log_entries(..), purge).await;
        assert_eq!(Vec::from_iter(entries.unwrap().iter().map(RaftEntry::index)), [5, 6, 7]);
    });
}

#[tokio::test]
async fn restart_preserves_vote_entries_and_truncation() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    let vote = Vote::new(7, 3);
    log.save_vote(&vote).await.unwrap();
    log.blocking_append((0..20).map(|index| entry(1, index))).await.unwrap();
    log.truncate_after(Some(log_id(1, 14))).await.unwrap();
    log.blocking_append((15..18).map(|index| entry(2, index))).await.unwrap();
    log.purge(log_id(1, 4)).await.unwrap();
    log.save_committed(Some(log_id(2, 16))).await.unwrap();
    let before = indexes(&mut log).await;
    drop(log);

    let mut log = open(Some(&path));
    assert_eq!(log.get_log_reader().await.read_vote().await.unwrap(), Some(vote));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(2, 16)));
    let state = log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(log_id(1, 4)), Some(log_id(2, 17))));
    let expected: Vec<_> = (5..15).map(|index| (1, index)).chain((15..18).map(|index| (2, index))).collect();
    assert_eq!(before, expected);
    assert_eq!(indexes(&mut log).await, expected);
    let part = log.get_log_reader().await.limited_get_log_entries(16, 18).await.unwrap();
    assert_eq!(part, [entry(2, 16), entry(2, 17)]);
}

#[tokio::test]
async fn a_log_above_its_limit_is_halved_but_keeps_needed_entries_that_fit() {
    let mut log = open(None);
    log.blocking_append((0..30).map(|index| entry(1, index))).await.unwrap();
    log.truncate_after(Some(log_id(1, 20))).await.unwrap();
    log.purge(log_id(1, 10)).await.unwrap();
    settle(&mut log).await;

    let reader = log.reader();
    let size = (0..).find(|bytes| reader.last_beyond(*bytes).is_none()).unwrap();
    assert_eq!(reader.excess(size, 0), None);
    // Eight of the entries 11 to 20 fit.
    for (last_unneeded, expected) in [(u64::MAX, 16), (14, 14), (12, 12), (11, 16)] {
        assert_eq!(reader.excess(size / 10 * 8, last_unneeded), Some(expected), "{last_unneeded}");
    }
}

#[tokio::test]
async fn fully_purged_log_continues_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    log.blocking_append((0..3).map(|index| entry(1, index))).await.unwrap();
    log.purge(log_id(3, 90)).await.unwrap();
    drop(log);
    let mut log = open(Some(&path));
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(3, 90)));
    log.blocking_append([entry(3, 91)]).await.unwrap();
    assert_eq!(indexes(&mut log).await, [(3, 91)]);
}

#[tokio::test]
async fn reads_join_the_file_and_the_tail() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    log.blocking_append((0..50).map(|index| entry(1, index))).await.unwrap();
    drop(log);
    let mut log = open(Some(&path));
    log.blocking_append((50..100).map(|index| entry(1, index))).await.unwrap();
    assert_eq!(log.shared.lock().tail.first(), 50);
    let mut reader = log.get_log_reader().await;
    for (range, expected) in
        [(0..100, 0..100), (40..60, 40..60), (60..70, 60..70), (10..20, 10..20), (90..200, 90..100)]
    {
        let found = reader.try_get_log_entries(range).await.unwrap();
        assert_eq!(found, expected.map(|index| entry(1, index)).collect::<Vec<_>>());
    }
    // A limit shortens the result, but always leaves one entry.
    for (start, limit) in [(0, 1), (48, 1), (60, 1), (48, 2 * recent_entries::bytes(&entry(1, 48)))] {
        let found = log.shared.read(start..100, limit).await.unwrap();
        let expected = if limit == 1 { 1 } else { 2 };
        assert_eq!(found, (start..start + expected).map(|index| entry(1, index)).collect::<Vec<_>>());
    }
}

fn open_disk(disk: &FaultyDisk, fail: OnFailure) -> LogStore {
    LogStore::start(Arc::new(disk.clone()), fail).unwrap()
}

/// An entry of some kilobytes, which spans several sectors.
fn large_entry(index: u64) -> Entry {
    let name = format!("{index}-{}", "x".repeat(3000 * (index as usize % 4)));
    let command = Command::Deregister(Deregistration::Node(name.as_str().into()));
    Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(Proposal::new(Time(index), command)) }
}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_preserves_acknowledged_entries() {
    for seed in 0..48_u64 {
        let mut random = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
        let mut survives = || {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            random % 3 > 0
        };
        let mut disk = FaultyDisk::default();
        let mut acknowledged = None;
        // Cut the power repeatedly, also during the recovery from an earlier cut.
        for _ in 0..4 {
            let mut log = open_disk(&disk, Box::new(|reason| panic!("{reason}")));
            let found = indexes(&mut log).await;
            let expected: Vec<_> = (0..found.len() as u64).map(|index| (1, index)).collect();
            assert_eq!(found, expected, "seed {seed}: a hole");
            assert!(
                found.len() as u64 >= acknowledged.map_or(0, |index| index + 1),
                "seed {seed}: lost an acknowledged entry"
            );
            let committed = log.read_committed().await.unwrap();
            assert!(committed <= log.last(), "seed {seed}: committed before it is there");
            let next = found.len() as u64;
            for index in next..next + 20 {
                let (sender, flushed) = TypeConfig::oneshot();
                log.append([large_entry(index)], IOFlushed::signal(sender)).await.unwrap();
                log.save_committed(Some(log_id(1, index))).await.unwrap();
                if (index + seed) % 3 == 0 {
                    flushed.await.unwrap().unwrap();
                    acknowledged = Some(index);
                }
            }
            // At this point the writer is in the middle of the last entries.
            disk = disk.cut(&mut survives);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unsynced_data_is_durable_after_it_is_read() {
    let disk = FaultyDisk::default();
    let mut log = open_disk(&disk, Box::new(drop));
    log.blocking_append([entry(1, 0)]).await.unwrap();
    disk.set_broken(true);
    assert!(log.blocking_append([entry(1, 1)]).await.is_err(), "written and not synced");
    drop(log);
    disk.set_broken(false);
    let mut log = open_disk(&disk, Box::new(|reason| panic!("{reason}")));
    assert_eq!(indexes(&mut log).await, [(1, 0), (1, 1)]);
    drop(log);
    let mut log = open_disk(&disk.cut(|| false), Box::new(|reason| panic!("{reason}")));
    assert_eq!(indexes(&mut log).await, [(1, 0), (1, 1)]);
}

#[test]
fn the_names_of_segments_survive_a_power_loss() {
    let dir = tempfile::tempdir().unwrap();
    let directory = Directory::open(dir.path().to_owned()).unwrap();
    assert!(recorder::is_durable(|| directory.sync_names().unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_commit_fails_all_callers_permanently() {
    let disk = FaultyDisk::default();
    let (sender, failures) = mpsc::channel();
    let mut log = open_disk(&disk, Box::new(move |reason| sender.send(reason).unwrap()));
    log.blocking_append([entry(1, 0)]).await.unwrap();
    disk.set_broken(true);
    assert!(log.blocking_append([entry(1, 1)]).await.unwrap_err().to_string().contains("the disk is gone"));
    assert!(failures.recv().unwrap().starts_with("cannot write the Raft log"));
    disk.set_broken(false);
    assert!(log.save_vote(&Vote::new(9, 1)).await.is_err());
    assert!(log.blocking_append([entry(1, 2)]).await.is_err());
}

#[tokio::test]
async fn the_commit_index_becomes_durable_without_a_further_entry() {
    let disk = FaultyDisk::default();
    let mut log = open_disk(&disk, Box::new(|reason| panic!("{reason}")));
    log.blocking_append([entry(1, 0)]).await.unwrap();
    log.save_committed(Some(log_id(1, 0))).await.unwrap();

    let after_power_loss = || Journal::open(Arc::new(disk.cut(|| false))).unwrap().metadata().committed;
    let deadline = Instant::now() + std::time::Duration::from_secs(30);
    while after_power_loss() != Some(log_id(1, 0)) {
        assert!(Instant::now() < deadline);
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn entries_count_as_unstored_until_their_commit_ends() {
    // Without a writer, as if the disk hung.
    let (shared, mut journal) = Shared::open(Arc::new(FaultyDisk::default())).unwrap();
    let mut log = LogStore { shared: shared.clone(), writer: None };
    let reader = log.reader();
    log.append(megabytes(0..1), IOFlushed::noop()).await.unwrap();
    let batch = writer::take_batch(&mut shared.lock());
    assert_eq!((reader.first_unstored_commit(), reader.is_full()), (None, false));

    log.append(megabytes(1..32), IOFlushed::noop()).await.unwrap();
    log.save_committed(Some(log_id(1, 31))).await.unwrap();
    assert_eq!((reader.first_unstored_commit(), reader.is_full()), (Some(0), true));

    writer::store(&mut journal, &batch).unwrap();
    writer::complete_batch(&shared, batch);
    assert_eq!((reader.first_unstored_commit(), reader.is_full()), (Some(1), false));
}

/// The files of a log, sorted by name.
fn files(path: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// Entries of a megabyte each.
fn megabytes(indexes: std::ops::Range<u64>) -> impl Iterator<Item = Entry> {
    indexes.map(|index| {
        let command = Command::Deregister(Deregistration::Node("x".repeat(1 << 20).as_str().into()));
        Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(Proposal::new(Time(index), command)) }
    })
}

#[tokio::test]
async fn files_go_when_all_in_them_is_purged_and_the_marks_stay() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    log.save_vote(&Vote::new(3, 2)).await.unwrap();
    for entry in megabytes(0..40) {
        log.blocking_append([entry]).await.unwrap();
    }
    let before = files(&path);
    assert_eq!(before.len(), 5);
    // Two full segments and a part of the third.
    log.purge(log_id(1, 18)).await.unwrap();
    settle(&mut log).await;
    settle(&mut log).await;
    assert_eq!(files(&path)[..3], before[2..]);
    log.purge(log_id(1, 39)).await.unwrap();
    settle(&mut log).await;
    settle(&mut log).await;
    assert!(!files(&path).contains(&before[3]));
    drop(log);
    let mut log = open(Some(&path));
    assert_eq!((log.vote(), log.last()), (Some(Vote::new(1, 1)), Some(log_id(1, 39))));
    log.blocking_append([entry(1, 40)]).await.unwrap();
    assert_eq!(indexes(&mut log).await, [(1, 40)]);
}

#[test]
fn no_commit_waits_for_more_than_one_file_to_go() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut journal = Journal::open(Arc::new(Directory::open(path.clone()).unwrap())).unwrap();
    for entry in megabytes(0..40) {
        journal.commit([LogOperation::Append(vec![entry])].iter(), None).unwrap();
    }

    let before = files(&path);
    journal.commit([LogOperation::Purge(log_id(1, 39))].iter(), None).unwrap();
    assert_eq!(files(&path)[..before.len() - 1], before[1..]);
}

#[tokio::test]
async fn an_idle_log_deletes_all_purged_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    for entry in megabytes(0..40) {
        log.blocking_append([entry]).await.unwrap();
    }

    log.purge(log_id(1, 39)).await.unwrap();
    let deadline = Instant::now() + std::time::Duration::from_secs(30);
    while files(&path).len() > 1 {
        assert!(Instant::now() < deadline, "{:?}", files(&path));
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn purge_ignores_the_term() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    // Uncommitted entries. The leader's snapshot then ends at a higher index but in an earlier term.
    log.blocking_append([entry(1, 0), entry(5, 1)]).await.unwrap();
    log.purge(log_id(3, 90)).await.unwrap();
    assert_eq!(log.last(), Some(log_id(3, 90)));
    drop(log);
    assert_eq!(open(Some(&path)).last(), Some(log_id(3, 90)));
}

#[tokio::test]
async fn damage_is_refused_by_name_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut log = open(Some(&path));
    for entry in megabytes(0..20) {
        log.blocking_append([entry]).await.unwrap();
    }
    drop(log);
    let names = files(&path);
    let whole: Vec<Vec<u8>> = names.iter().map(|name| fs::read(name).unwrap()).collect();
    assert_eq!(names.len(), 3);
    let flip = |file: usize, at: usize| {
        let mut bytes = whole[file].clone();
        bytes[at] ^= 1;
        fs::write(&names[file], bytes).unwrap();
    };
    let cases: [(&str, &dyn Fn(), usize); 5] = [
        ("followed by valid ones", &|| flip(2, 100_000), 2),
        ("damaged end", &|| flip(0, (8 << 20) + 100_000), 0),
        ("not a log segment", &|| flip(1, 3), 1),
        ("the entries before 8 are missing", &|| fs::write(&names[0], &whole[0][..frame::SEGMENT_HEAD]).unwrap(), 0),
        ("missing", &|| fs::remove_file(&names[1]).unwrap(), 1),
    ];
    for (expected, damage, named) in cases {
        damage();
        let left: Vec<Vec<u8>> = files(&path).iter().map(|name| fs::read(name).unwrap()).collect();
        let error = LogStore::open(Some(path.clone()), |_| ()).err().expect(expected).to_string();
        assert!(error.contains(expected) && error.contains(names[named].to_str().unwrap()), "{expected}: {error}");
        assert_eq!(files(&path).iter().map(|name| fs::read(name).unwrap()).collect::<Vec<_>>(), left, "{expected}");
        for (name, bytes) in names.iter().zip(&whole) {
            fs::write(name, bytes).unwrap();
        }
    }
    fs::write(path.join("letter.txt"), "").unwrap();
    assert!(LogStore::open(Some(path.clone()), |_| ()).err().unwrap().to_string().contains("letter.txt"));
    fs::remove_file(path.join("letter.txt")).unwrap();
    assert_eq!(indexes(&mut open(Some(&path))).await.len(), 20);
}

#[tokio::test]
async fn the_tail_keeps_what_is_not_durable_and_little_else() {
    let mut log = open(None);
    for batch in 0..12_u64 {
        log.blocking_append((batch * 500..(batch + 1) * 500).map(|index| entry(1, index))).await.unwrap();
    }
    settle(&mut log).await;
    let first = log.shared.lock().tail.first();
    assert!(first >= 1500, "{first}");
    assert_eq!(indexes(&mut log).await.len(), 6000);
}
