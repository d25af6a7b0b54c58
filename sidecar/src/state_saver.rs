//! Writes the last good state to disk, infrequently and off the async threads, so that it never delays the stream.
//!
//! The file is written when something other than coordinates has changed, but at most every [`SPACING`]. A revoked
//! permission and another lineage are written immediately, unless the file was just written. Without changes the file is
//! written every [`REFRESH`], because it contains the time at which the view was last current. It is also written at a
//! clean shutdown. A write error is logged once and the write is retried.

use std::{path::PathBuf, sync::Arc, time::Duration};

use lictor_acl::{Authority, ServerSettings};
use lictor_base::time::Time;
use lictor_registry::{
    lineage::Position,
    model::Index,
    state::State,
    view::{Age, Reader},
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    SidecarSettings,
    contact::ServerContact,
    copy_policy::{LastUse, LastUses},
    last_good::{self, Header, LoadError},
};

const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The shortest time between two writes, except for the one at shutdown.
const SPACING: Duration = Duration::from_secs(30);
/// The longest time without a write while a leader is known.
const REFRESH: Duration = Duration::from_secs(300);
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
    /// Whether another release has stored it.
    pub is_of_other_release: bool,
}

/// Loads the stored state, unless it is older than `max_age`. A file that cannot be used is logged and ignored.
pub async fn last_known(settings: &SidecarSettings, max_age: Duration) -> Option<LastKnown> {
    let directory = settings.data_dir.clone()?;
    let datacenter = settings.datacenter.clone();
    let path = directory.join(last_good::FILE_NAME);
    let loaded = tokio::task::spawn_blocking(move || last_good::load(&directory, &datacenter)).await;
    match loaded {
        Ok(Ok((header, state))) => {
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
                is_of_other_release: release != RELEASE,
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
    /// Its tokens, policies and roles.
    access: State,
    settings: Option<Arc<ServerSettings>>,
    at: Instant,
}

impl FileSummary {
    fn new(state: &State, authority: &Authority) -> Self {
        Self {
            indexes: state.significant_indexes().collect(),
            replacements: state.replacements(),
            access: state.only_access(),
            settings: authority.server_settings(),
            at: Instant::now(),
        }
    }
}

impl StateSaver {
    pub fn new(directory: PathBuf, settings: &SidecarSettings, sources: StateSources) -> Self {
        let node = settings.node.to_string();
        let datacenter = settings.datacenter.clone();
        let header = Header { node, datacenter, release: RELEASE.into(), ..Header::default() };

        // A state loaded at startup is already on disk.
        let state = sources.reader.base();
        let written = (state.index() > Index(0)).then(|| FileSummary::new(&state, &sources.authority));
        Self { directory, header, sources, written, is_failing: false }
    }

    /// Runs until `stopping`, then writes a last time. Errors are logged and the write is retried.
    pub async fn run(mut self, stopping: CancellationToken) -> Result<(), std::convert::Infallible> {
        let mut check_at = Instant::now() + CHECK_INTERVAL;
        let mut not_before = Instant::now();
        loop {
            let invalid = async {
                sleep_until(not_before).await;
                self.invalidation().await;
            };
            tokio::select! {
                () = stopping.cancelled() => break,
                () = sleep_until(check_at) => {}
                () = invalid => {}
            }

            let began = Instant::now();
            let pause = if self.save_if_due(REFRESH).await { SPACING } else { CHECK_INTERVAL };
            check_at = Instant::now() + pause;
            not_before = Instant::now() + began.elapsed() * INVALIDATION_PAUSE_FACTOR;
        }

        self.save_if_due(SPACING).await;
        Ok(())
    }

    /// Returns when the file may allow something that the servers do not, or is of a former lineage. A restarted agent would
    /// take that for a sign that the servers have lost its registrations, and overwrite them with those in the file.
    async fn invalidation(&self) {
        let changes = self.sources.authority.changes();
        loop {
            let next = changes.next();
            let is_invalid = |written: &FileSummary| {
                written.settings != self.sources.authority.server_settings()
                    || written.replacements != self.sources.reader.base().replacements()
                    || self.sources.reader.base().revokes_access_since(&written.access)
            };
            if !self.sources.reader.is_withheld() && self.written.as_ref().is_some_and(is_invalid) {
                return;
            }
            next.await;
        }
    }

    /// Writes the state if it has changed or was last written `refresh` ago. Returns whether it was due.
    async fn save_if_due(&mut self, refresh: Duration) -> bool {
        // The age comes first, because it must also hold for the state.
        let contact = self.sources.contact.contact();
        let state = self.sources.reader.base();
        let current = FileSummary::new(&state, &self.sources.authority);
        let due = self.written.as_ref().is_none_or(|written| {
            self.is_failing
                || written.indexes != current.indexes
                || written.replacements != current.replacements
                || written.settings != current.settings
                || state.revokes_access_since(&written.access)
                || (contact.known_leader && written.at.elapsed() >= refresh)
        });
        if !due || state.index() == Index(0) || self.sources.reader.is_withheld() {
            return false;
        }

        let Position { epoch, index } = state.position();
        let header = Header {
            server_ids: self.sources.server_ids.ids(),
            index,
            epoch,
            led_at: led_at(contact.age, Time::now()),
            last_uses: self.sources.last_uses.to_stored(),
            access: current.settings.as_deref().cloned(),
            ..self.header.clone()
        };

        let directory = self.directory.clone();
        let saved = tokio::task::spawn_blocking(move || last_good::save(&directory, &header, &state)).await;
        match saved.map_err(std::io::Error::other).flatten() {
            Ok(()) => self.is_failing = false,
            Err(error) => {
                if !self.is_failing {
                    let directory = self.directory.display();
                    warn!(%directory, %error, "cannot store the state; a restart without servers would have no data");
                }
                self.is_failing = true;
            }
        }
        self.written = Some(current);
        true
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{state::Loader, view};

    use super::*;

    #[test]
    fn a_clock_that_was_set_back_makes_the_age_unknown() {
        let stored = led_at(Age::Known(Duration::from_secs(1)), Time(5000));
        assert_eq!(age_since(stored, Time(9000)), Age::Known(Duration::from_secs(5)));

        let age = age_since(stored, Time(1000));
        assert_eq!((age.reported(), age.assumed()), (Age::Unknown.reported(), Duration::ZERO));
        assert_eq!(age_since(led_at(age, Time(1000)), Time(9000)), age, "also after the next restart");
    }

    #[tokio::test]
    async fn a_failed_write_is_repeated_without_a_change() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("data");
        let (mut writer, reader) = view::new();
        let sources = StateSources {
            authority: Arc::new(Authority::open(reader.clone())),
            contact: Arc::new(ServerContact::new(reader.clone(), SPACING)),
            reader,
            server_ids: Arc::default(),
            last_uses: LastUses::default(),
        };
        let mut saver = StateSaver::new(directory.clone(), &SidecarSettings::new("web-1", "dc1"), sources);
        writer.replace(Loader::default().finish(Index(5)));

        std::fs::write(&directory, "not a directory").unwrap();
        assert!(saver.save_if_due(REFRESH).await);
        std::fs::remove_file(&directory).unwrap();

        assert!(saver.save_if_due(REFRESH).await);
        assert_eq!(last_good::load(&directory, "dc1").unwrap().1.index(), Index(5));
        assert!(!saver.save_if_due(REFRESH).await);
    }
}
