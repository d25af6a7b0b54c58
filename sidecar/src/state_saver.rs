//! Writes the last good state to disk, infrequently and off the async threads, so that it never delays the stream.
//!
//! The whole file is written when the catalog has changed, coordinates aside, but at most every [`SPACING`]. Other changes are
//! appended at that pace, unless `write_ahead` has done so with a revocation. Another lineage is written immediately, unless the
//! file was just written. Without changes the file is written every [`REFRESH`], because it contains the time at which the view
//! was last current. It is also written at a clean shutdown. A failed write is retried.

use std::{path::Path, sync::Arc, time::Duration};

use lictor_acl::{Authority, ServerSettings};
use lictor_base::{ticks::aligned, time::Time};
use lictor_registry::{
    lineage::Position,
    model::Index,
    state::State,
    view::{Age, Reader},
};
use parking_lot::Mutex;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    SidecarSettings,
    contact::ServerContact,
    copy_policy::{LastUse, LastUses},
    last_good::{self, Header, LoadError, StateFile, Stored},
    write_ahead::WriteAhead,
};

const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The shortest time between two writes, unless the file is invalid or the agent stops.
const SPACING: Duration = Duration::from_secs(30);
/// The longest time without a write while a leader is known.
const REFRESH: Duration = Duration::from_mins(5);
/// The pause before an invalid file is rewritten, as a multiple of the previous write's duration.
const INVALIDATION_PAUSE_FACTOR: u32 = 20;
/// The delay before the first check, and after a check that wrote nothing.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The Raft IDs of the cluster that the view came from, as reported by the stream. They stand for its
/// lineage if the view or the server has no epochs.
#[derive(Debug, Default)]
pub struct ServerIds(Mutex<KnownIds>);

#[derive(Debug, Default)]
struct KnownIds {
    present: Vec<u64>,
    /// The IDs removed from `present`, newest first. They are not stored.
    former: Vec<u64>,
}

impl ServerIds {
    /// The most former servers that are remembered.
    const MAX_FORMER: usize = 64;

    pub fn ids(&self) -> Vec<u64> {
        self.0.lock().present.clone()
    }

    pub fn set(&self, ids: Vec<u64>) {
        let mut known = self.0.lock();
        let former = known.present.iter().chain(&known.former).filter(|id| !ids.contains(id));
        *known = KnownIds { former: former.take(Self::MAX_FORMER).copied().collect(), present: ids };
    }

    /// Whether any of these servers has left the cluster, or was excluded from it, since this process has started.
    pub fn has_former(&self, ids: &[u64]) -> bool {
        self.0.lock().former.iter().any(|id| ids.contains(id))
    }
}

/// The state that an earlier process of this node has stored.
#[derive(Clone, Debug)]
pub struct LastKnown {
    /// Empty if it is too old, or may allow too much.
    pub state: State,
    /// The position of its permissions, if that is not the state's. No older state may replace it.
    pub floor: Option<Position>,
    /// The Raft IDs of the cluster that it came from.
    pub server_ids: Vec<u64>,
    pub age: Age,
    /// When the copied services and nodes were last used, if the state is partial.
    pub last_uses: Vec<LastUse>,
    /// The settings of the servers that it came from.
    pub access: Option<ServerSettings>,
    /// See [`Header::primary`].
    pub primary: Option<Position>,
    /// Whether it may differ from the servers' state at its index: it has appended rows, or another release has dropped fields.
    pub needs_reload: bool,
}

/// Loads the stored state, which is empty if it is older than `max_age`. A file that cannot be used is logged and ignored.
pub async fn last_known(directory: &Path, datacenter: &str, max_age: Duration) -> Option<(LastKnown, StateFile)> {
    let path = directory.join(last_good::FILE_NAME);
    let directory = directory.to_owned();
    let datacenter = datacenter.to_owned();
    // A file of an earlier release has no reserve. Without room for one, the first revocation marks the file.
    let load = move || last_good::load(&directory, &datacenter).inspect(|stored| drop(stored.file.reserve()));
    let Stored { header, state, appended, file } = match spawn_blocking(load).await {
        Ok(Ok(stored)) => stored,
        Ok(Err(LoadError::Absent)) => return None,
        Ok(Err(error)) => {
            warn!(path = %path.display(), %error, "stored state not used");
            return None;
        }
        Err(error) => {
            warn!(path = %path.display(), %error, "cannot read the stored state");
            return None;
        }
    };

    let path = file.path().display();
    let age = age_since(header.led_at, Time::now());
    let usable = age.assumed() < max_age && state.index() > Index(0);
    info!(%path, index = header.index.0, age = ?age.reported(), usable, "loaded the stored state");
    if file.mark().is_some() {
        warn!(%path, "the stored state lacks a revocation; what that may concern is refused until a server answers");
    }

    let Header { server_ids, last_uses, access, primary, release, .. } = header;
    let floor = if usable { appended } else { Some(file.stored().position) };
    let state = if usable { state } else { State::default() };
    let needs_reload = floor.is_some() || release != RELEASE;
    Some((LastKnown { state, floor, server_ids, age, last_uses, access, primary, needs_reload }, file))
}

/// A time in the future shows that the clock was set back, as on a host that starts without a battery.
fn age_since(led_at: Time, now: Time) -> Age {
    match now.0.checked_sub(led_at.0) {
        Some(age_ms) => Age::Known(Duration::from_millis(age_ms)),
        None => Age::Assumed(Duration::ZERO),
    }
}

/// The inverse of [`age_since`].
fn led_at(age: Age, now: Time) -> Time {
    match age {
        Age::Assumed(_) => Time(u64::MAX),
        Age::Known(_) | Age::Unknown => Time(now.0.saturating_sub(age.reported_ms())),
    }
}

/// The parts of a sidecar that provide the content of the file.
pub struct StateSources {
    pub reader: Reader,
    pub authority: Arc<Authority>,
    pub contact: Arc<ServerContact>,
    pub server_ids: Arc<ServerIds>,
    pub last_uses: LastUses,
}

/// The task that writes the file.
pub struct StateSaver {
    file: Arc<WriteAhead>,
    /// Has the fields that never change.
    header: Header,
    sources: StateSources,
    written: Option<FileSummary>,
    is_failing: bool,
}

/// The properties of a state that decide whether the file is outdated.
struct FileSummary {
    indexes: Vec<Index>,
    /// Another lineage may have the same indexes.
    replacements: u64,
    settings: Option<Arc<ServerSettings>>,
    /// With the appended changes.
    common_index: Index,
    at: Instant,
}

impl FileSummary {
    fn new(state: &State, authority: &Authority) -> Self {
        Self {
            indexes: state.significant_indexes().collect(),
            replacements: state.replacements(),
            settings: authority.server_settings(),
            common_index: state.common_index(),
            at: Instant::now(),
        }
    }

    /// Whether the lineage and the servers' settings are still those of the file.
    fn is_continued_by(&self, state: &State, authority: &Authority) -> bool {
        self.replacements == state.replacements() && self.settings == authority.server_settings()
    }
}

/// Why the file is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Periodic,
    Invalidation,
    Shutdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Write {
    Whole,
    Append,
}

impl StateSaver {
    pub fn new(file: Arc<WriteAhead>, settings: &SidecarSettings, sources: StateSources) -> Self {
        let node = settings.node.to_string();
        let datacenter = settings.datacenter.clone();
        let header = Header { node, datacenter, release: RELEASE.into(), ..Header::default() };

        // A state loaded at startup is already on disk.
        let state = sources.reader.base();
        let written = (state.index() > Index(0)).then(|| FileSummary::new(&state, &sources.authority));
        Self { file, header, sources, written, is_failing: false }
    }

    /// Runs until `stopping`, then writes a last time. Errors are logged and the write is retried.
    pub async fn run(mut self, stopping: CancellationToken) -> Result<(), !> {
        let mut check_at = Instant::now() + CHECK_INTERVAL;
        let mut not_before = Instant::now();
        loop {
            let invalid = async {
                sleep_until(not_before).await;
                self.invalidation().await;
            };
            let occasion = tokio::select! {
                () = stopping.cancelled() => break,
                () = sleep_until(check_at) => Occasion::Periodic,
                () = invalid => Occasion::Invalidation,
            };

            let began = Instant::now();
            let write = self.save(occasion).await;
            if occasion == Occasion::Periodic || write == Some(Write::Whole) {
                let pause = if write.is_some() { SPACING } else { CHECK_INTERVAL };
                check_at = aligned(Instant::now() + pause, CHECK_INTERVAL);
            }
            not_before = Instant::now() + began.elapsed() * INVALIDATION_PAUSE_FACTOR;
        }

        self.save(Occasion::Shutdown).await;
        Ok(())
    }

    /// Returns when the file has former settings, or is of a former lineage. A restarted agent would take that for a sign that the
    /// servers have lost its registrations, and overwrite them with those in the file.
    async fn invalidation(&self) {
        let changes = self.sources.authority.changes();
        loop {
            let next = changes.next();
            let state = self.sources.reader.base();
            let is_invalid = |written: &FileSummary| !written.is_continued_by(&state, &self.sources.authority);
            if self.may_store(&state) && self.written.as_ref().is_some_and(is_invalid) {
                return;
            }
            drop(state);
            next.await;
        }
    }

    /// A view that still comes from a file with sections is no state of the servers at any index.
    fn may_store(&self, state: &State) -> bool {
        state.index() > Index(0) && !self.file.is_withdrawn() && !self.sources.reader.has_floor()
    }

    /// The write that brings the file up to date, as far as the occasion requires.
    fn due_write(&self, state: &State, has_leader: bool, occasion: Occasion) -> Option<Write> {
        let status = self.file.status();
        let Some(written) = self.written.as_ref().filter(|_| status.is_valid && !self.is_failing) else {
            return Some(Write::Whole);
        };
        let has_old_catalog = |refresh| {
            !state.significant_indexes().eq(written.indexes.iter().copied())
                || (has_leader && written.at.elapsed() >= refresh)
        };
        let has_old_common = written.common_index != state.common_index();

        let needs_whole = match occasion {
            Occasion::Periodic => has_old_catalog(REFRESH),
            Occasion::Invalidation => false,
            // The next start can resume only from a file without appended sections.
            Occasion::Shutdown => has_old_catalog(SPACING) || has_old_common || status.has_sections,
        };
        if needs_whole || !written.is_continued_by(state, &self.sources.authority) {
            return Some(Write::Whole);
        }
        has_old_common.then_some(Write::Append)
    }

    /// Returns the write that was due.
    async fn save(&mut self, occasion: Occasion) -> Option<Write> {
        // The age comes first, because it must also hold for the state.
        let contact = self.sources.contact.contact();
        let state = self.sources.reader.base();
        if !self.may_store(&state) {
            return None;
        }
        let write = self.due_write(&state, contact.known_leader, occasion)?;

        if let Some(written) = self.written.as_mut().filter(|_| write == Write::Append) {
            written.common_index = state.common_index();
        } else {
            let summary = FileSummary::new(&state, &self.sources.authority);
            let header = self.header_of(&state, contact.age, &summary);
            self.written = Some(summary);
            let file = self.file.clone();
            self.is_failing = !spawn_blocking(move || file.replace(&header, &state)).await.unwrap_or(false);
        }
        // New tokens may still fit into the former file.
        if write == Write::Append || self.is_failing {
            self.file.request_write();
        }
        Some(write)
    }

    fn header_of(&self, state: &State, age: Age, summary: &FileSummary) -> Header {
        let Position { epoch, index } = state.position();
        Header {
            server_ids: self.sources.server_ids.ids(),
            index,
            epoch,
            led_at: led_at(age, Time::now()),
            last_uses: self.sources.last_uses.to_stored(),
            access: summary.settings.as_deref().cloned(),
            primary: self.sources.authority.primary_position(),
            ..self.header.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_doctor::Notices;
    use lictor_registry::{
        model::{AccessToken, Node, Secret},
        state::{AccessRow, Change, Row},
        view::{self, Writer},
    };
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_clock_that_was_set_back_makes_the_age_unknown() {
        let stored = led_at(Age::Known(Duration::from_secs(1)), Time(5000));
        assert_eq!(age_since(stored, Time(9000)), Age::Known(Duration::from_secs(5)));

        let age = age_since(stored, Time(1000));
        assert_eq!((age.reported(), age.assumed()), (Age::Unknown.reported(), Duration::ZERO));
        assert_eq!(age_since(led_at(age, Time(1000)), Time(9000)), age, "also after the next restart");
    }

    struct Host {
        writer: Writer,
        saver: StateSaver,
    }

    impl Host {
        fn new(directory: &Path) -> Self {
            let (writer, reader) = view::new();
            let authority = Arc::new(Authority::open(reader.clone()));
            let file = WriteAhead::new(directory.into(), None, reader.clone(), authority.clone(), Notices::default());
            let sources = StateSources {
                authority,
                contact: Arc::new(ServerContact::new(reader.clone(), SPACING)),
                reader,
                server_ids: Arc::default(),
                last_uses: LastUses::default(),
            };
            Self { writer, saver: StateSaver::new(file, &SidecarSettings::new("web-1", "dc1"), sources) }
        }

        fn receive(&mut self, rows: Vec<Row>) {
            let mut state = self.writer.state().without_keys();
            let position = Position { epoch: None, index: Index(state.index().0 + 1) };
            let touched = state.absorb(&Change { position, rows });
            self.saver.file.before_showing(&state, false);
            self.writer.publish(state, &touched);
        }
    }

    fn node(name: &str) -> Row {
        Row::Node(Node { name: name.into(), ..Node::default() }.into())
    }

    /// Waits until the file has these numbers of nodes and tokens, and this position of its sections.
    async fn wait_for(directory: &Path, expected: (usize, usize, Option<u64>)) {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            let found = last_good::load(directory, "dc1").map(|Stored { state, appended, .. }| {
                (state.node_count(), state.access_tokens().count(), appended.map(|position| position.index.0))
            });
            if found.as_ref().is_ok_and(|found| *found == expected) {
                return;
            }
            assert!(Instant::now() < deadline, "{found:?} instead of {expected:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn tokens_are_appended_also_while_the_catalog_changes() {
        let directory = tempfile::tempdir().unwrap();
        let mut host = Host::new(directory.path());
        let accessor = Uuid::from_u128(100);
        let login = Row::Access(AccessRow::Token(AccessToken::new(accessor, Secret::new("a")).into()));
        let logout = Row::Access(AccessRow::TokenGone(accessor));

        for (rows, write, stored) in [
            (vec![node("a")], Some((Occasion::Periodic, Write::Whole)), (1, 0, None)),
            (vec![login.clone()], Some((Occasion::Periodic, Write::Append)), (1, 1, Some(2))),
            (vec![node("b"), logout.clone()], None, (1, 0, Some(3))),
            // The file never has this token, but a server below index 5 does.
            (vec![login.clone()], None, (1, 0, Some(3))),
            (vec![logout.clone()], None, (1, 0, Some(5))),
            (vec![login], Some((Occasion::Periodic, Write::Whole)), (2, 1, None)),
            (vec![logout], None, (2, 0, Some(7))),
            (vec![], Some((Occasion::Shutdown, Write::Whole)), (2, 0, None)),
        ] {
            host.receive(rows);
            if let Some((occasion, write)) = write {
                assert_eq!(host.saver.save(occasion).await, Some(write), "{stored:?}");
            }
            wait_for(directory.path(), stored).await;
        }
    }

    #[tokio::test]
    async fn a_new_file_has_the_revocations_since_its_state() {
        let directory = tempfile::tempdir().unwrap();
        let mut host = Host::new(directory.path());
        let accessor = Uuid::from_u128(100);
        host.receive(vec![Row::Access(AccessRow::Token(AccessToken::new(accessor, Secret::new("a")).into()))]);
        let state = host.writer.reader().base();
        host.receive(vec![Row::Access(AccessRow::TokenGone(accessor))]);

        assert!(host.saver.file.replace(&host.saver.header, &state));
        wait_for(directory.path(), (0, 0, Some(2))).await;
    }

    #[tokio::test]
    async fn a_failed_write_is_repeated_without_a_change() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("data");
        let mut host = Host::new(&directory);
        host.receive(vec![node("a")]);

        std::fs::write(&directory, "not a directory").unwrap();
        assert_eq!(host.saver.save(Occasion::Periodic).await, Some(Write::Whole));
        std::fs::remove_file(&directory).unwrap();

        assert_eq!(host.saver.save(Occasion::Periodic).await, Some(Write::Whole));
        wait_for(&directory, (1, 0, None)).await;
        assert_eq!(host.saver.save(Occasion::Periodic).await, None);
    }
}
