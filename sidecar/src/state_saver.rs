//! Writes the last good state to disk, infrequently and off the async threads, so that it never delays the stream.
//!
//! The whole file is written when the catalog has changed, coordinates aside, but at most every [`SPACING`]. Other changes are
//! appended at that pace. A revoked permission or a change of the mesh is appended immediately, and another lineage is written immediately, unless the
//! file was just written. Without changes the file is written every [`REFRESH`], because it contains the time at which the view
//! was last current. It is also written at a clean shutdown. A write error is logged once and the write is retried.

use std::{io, mem, path::PathBuf, sync::Arc, time::Duration};

use lictor_acl::{Authority, ServerSettings};
use lictor_base::{ticks::aligned, time::Time};
use lictor_registry::{
    lineage::Position,
    model::Index,
    state::{State, Topic},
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
    last_good::{self, Header, LoadError, Stored},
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
    pub state: State,
    /// The Raft IDs of the cluster that it came from.
    pub server_ids: Vec<u64>,
    pub age: Age,
    /// When the copied services and nodes were last used, if the state is partial.
    pub last_uses: Vec<LastUse>,
    /// The settings of the servers that it came from.
    pub access: Option<ServerSettings>,
    /// Whether it may differ from the servers' state at its index: it has appended rows, or another release has dropped fields.
    pub needs_reload: bool,
}

/// Loads the stored state, unless it is older than `max_age`. A file that cannot be used is logged and ignored.
pub async fn last_known(settings: &SidecarSettings, max_age: Duration) -> Option<LastKnown> {
    let directory = settings.data_dir.clone()?;
    let datacenter = settings.datacenter.clone();
    let path = directory.join(last_good::FILE_NAME);
    let loaded = spawn_blocking(move || last_good::load(&directory, &datacenter)).await;
    match loaded {
        Ok(Ok(Stored { header, state, has_appended })) => {
            let age = age_since(header.led_at, Time::now());
            let usable = age.assumed() < max_age;
            info!(path = %path.display(), index = header.index.0, age = ?age.reported(), usable, "loaded the stored state");
            let Header { server_ids, last_uses, access, release, .. } = header;
            usable.then_some(LastKnown {
                state,
                server_ids,
                age,
                last_uses,
                access,
                needs_reload: has_appended || release != RELEASE,
            })
        }
        Ok(Err(LoadError::Absent)) => None,
        Ok(Err(error)) => {
            warn!(path = %path.display(), %error, "stored state not used");
            None
        }
        Err(error) => {
            warn!(path = %path.display(), %error, "cannot read the stored state");
            None
        }
    }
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
    directory: PathBuf,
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
    is_partial: bool,
    settings: Option<Arc<ServerSettings>>,
    /// Its common tables, with the appended changes.
    common: State,
    end: FileEnd,
    at: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileEnd {
    /// An earlier process has written the file, and may have left a part of a section.
    Unknown,
    State,
    Appended,
}

impl FileSummary {
    fn new(state: &State, authority: &Authority, end: FileEnd) -> Self {
        Self {
            indexes: state.significant_indexes().collect(),
            replacements: state.replacements(),
            is_partial: state.is_partial(),
            settings: authority.server_settings(),
            common: state.only_common_tables(),
            end,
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
    pub fn new(directory: PathBuf, settings: &SidecarSettings, sources: StateSources) -> Self {
        let node = settings.node.to_string();
        let datacenter = settings.datacenter.clone();
        let header = Header { node, datacenter, release: RELEASE.into(), ..Header::default() };

        // A state loaded at startup is already on disk.
        let state = sources.reader.base();
        let written =
            (state.index() > Index(0)).then(|| FileSummary::new(&state, &sources.authority, FileEnd::Unknown));
        Self { directory, header, sources, written, is_failing: false }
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

    /// Returns when the file may allow something that the servers do not, or is of a former lineage. A restarted agent would
    /// take that for a sign that the servers have lost its registrations, and overwrite them with those in the file.
    async fn invalidation(&self) {
        let changes = self.sources.authority.changes();
        let mesh_changes = self.sources.reader.wait_for(&Topic::Mesh);
        loop {
            let next = changes.next();
            let next_of_mesh = mesh_changes.next();
            let is_invalid = |written: &FileSummary| {
                let state = self.sources.reader.base();
                !written.is_continued_by(&state, &self.sources.authority)
                    || state.revokes_access_since(&written.common)
                    || state.indexes().mesh > written.common.indexes().mesh
            };
            if !self.sources.reader.is_withheld() && self.written.as_ref().is_some_and(is_invalid) {
                return;
            }
            tokio::select! {
                () = next => {}
                () = next_of_mesh => {}
            }
        }
    }

    /// The write that brings the file up to date, as far as the occasion requires.
    fn due_write(&self, state: &State, has_leader: bool, occasion: Occasion) -> Option<Write> {
        let Some(written) = self.written.as_ref().filter(|_| !self.is_failing) else { return Some(Write::Whole) };
        let has_old_catalog = |refresh| {
            !state.significant_indexes().eq(written.indexes.iter().copied())
                || (has_leader && written.at.elapsed() >= refresh)
        };
        let has_old_common =
            written.common.common_index() != state.common_index() || state.revokes_access_since(&written.common);

        let needs_whole = match occasion {
            Occasion::Periodic => has_old_catalog(REFRESH),
            Occasion::Invalidation => false,
            // The next start can resume only from a file without appended sections.
            Occasion::Shutdown => has_old_catalog(SPACING) || has_old_common || written.end == FileEnd::Appended,
        };
        if needs_whole || !written.is_continued_by(state, &self.sources.authority) {
            return Some(Write::Whole);
        }
        let can_append = written.end != FileEnd::Unknown && written.is_partial == state.is_partial();
        has_old_common.then_some(if can_append { Write::Append } else { Write::Whole })
    }

    /// Returns the write that was due.
    async fn save(&mut self, occasion: Occasion) -> Option<Write> {
        // The age comes first, because it must also hold for the state.
        let contact = self.sources.contact.contact();
        let state = self.sources.reader.base();
        if state.index() == Index(0) || self.sources.reader.is_withheld() {
            return None;
        }
        let write = self.due_write(&state, contact.known_leader, occasion)?;

        let directory = self.directory.clone();
        let saving = if let Some(written) = self.written.as_mut().filter(|_| write == Write::Append) {
            let since = mem::replace(&mut written.common, state.only_common_tables());
            written.end = FileEnd::Appended;
            spawn_blocking(move || last_good::append(&directory, &state, &since))
        } else {
            let summary = FileSummary::new(&state, &self.sources.authority, FileEnd::State);
            let header = self.header_of(&state, contact.age, &summary);
            self.written = Some(summary);
            spawn_blocking(move || last_good::save(&directory, &header, &state))
        };

        let saved = saving.await.map_err(io::Error::other).flatten();
        if let Some(error) = saved.as_ref().err().filter(|_| !self.is_failing) {
            let directory = self.directory.display();
            warn!(%directory, %error, "cannot store the state; a restart without servers would have no data");
        }
        self.is_failing = saved.is_err();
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
            ..self.header.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        model::{AccessToken, Node, Secret},
        state::{AccessRow, Change, Loader, Row},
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

    fn saver(directory: PathBuf) -> (Writer, StateSaver) {
        let (writer, reader) = view::new();
        let sources = StateSources {
            authority: Arc::new(Authority::open(reader.clone())),
            contact: Arc::new(ServerContact::new(reader.clone(), SPACING)),
            reader,
            server_ids: Arc::default(),
            last_uses: LastUses::default(),
        };
        (writer, StateSaver::new(directory, &SidecarSettings::new("web-1", "dc1"), sources))
    }

    #[tokio::test]
    async fn tokens_are_appended_also_while_the_catalog_changes() {
        let directory = tempfile::tempdir().unwrap();
        let (mut writer, mut saver) = saver(directory.path().to_owned());
        let accessor = Uuid::from_u128(100);
        let login = Row::Access(AccessRow::Token(AccessToken::new(accessor, Secret::new("a")).into()));
        let logout = Row::Access(AccessRow::TokenGone(accessor));
        let node = |name: &str| Row::Node(Node { name: name.into(), ..Node::default() }.into());

        // The last three values are the stored nodes and tokens, and whether a start must load the state again.
        for (rows, occasion, write, stored) in [
            (vec![node("a")], Occasion::Periodic, Write::Whole, (1, 0, false)),
            (vec![login.clone()], Occasion::Periodic, Write::Append, (1, 1, true)),
            (vec![node("b"), logout.clone()], Occasion::Invalidation, Write::Append, (1, 0, true)),
            (vec![login], Occasion::Periodic, Write::Whole, (2, 1, false)),
            (vec![logout], Occasion::Invalidation, Write::Append, (2, 0, true)),
            (vec![], Occasion::Shutdown, Write::Whole, (2, 0, false)),
        ] {
            let mut state = writer.state().without_keys();
            let position = Position { epoch: None, index: Index(state.index().0 + 1) };
            let touched = state.absorb(&Change { position, rows });
            writer.publish(state, &touched);

            assert_eq!(saver.save(occasion).await, Some(write), "{position:?}");
            let Stored { state, has_appended, .. } = last_good::load(directory.path(), "dc1").unwrap();
            assert_eq!((state.node_count(), state.access_tokens().count(), has_appended), stored, "{position:?}");
        }
    }

    #[tokio::test]
    async fn a_failed_write_is_repeated_without_a_change() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("data");
        let (mut writer, mut saver) = saver(directory.clone());
        writer.replace(Loader::default().finish(Index(5)));

        std::fs::write(&directory, "not a directory").unwrap();
        assert_eq!(saver.save(Occasion::Periodic).await, Some(Write::Whole));
        std::fs::remove_file(&directory).unwrap();

        assert_eq!(saver.save(Occasion::Periodic).await, Some(Write::Whole));
        assert_eq!(last_good::load(&directory, "dc1").unwrap().state.index(), Index(5));
        assert_eq!(saver.save(Occasion::Periodic).await, None);
    }
}
