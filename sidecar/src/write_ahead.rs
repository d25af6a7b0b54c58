//! Writes each revocation to the stored state before the view shows it, so that no restart allows what this node has refused.
//!
//! The stream waits for the write, which survives `kill -9`. It also waits for the sync, which survives a power loss, unless another
//! one is running or has just ended. A slow disk delays it by at most [`WAIT_LIMIT`], and by a quarter of the time in the long run.
//! Lookups never wait. At most one thread writes and one syncs, however long they hang.

use std::{
    io, mem,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use lictor_acl::{Authority, ServerSettings};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_registry::{model::SecretDigest, state::State, view::Reader};
use lictor_sys::{blocking::blocking, durable_files, files};
use parking_lot::Mutex;
use tracing::{debug, warn};

use crate::last_good::{self, Header, Mark, Permissions, StateFile, ValidTokens};

/// The longest delay of a revocation.
const WAIT_LIMIT: Duration = Duration::from_millis(250);
/// Each wait adds this multiple of its duration to a debt, which time pays off. The stream does not wait above [`MAX_DEBT`].
const DEBT_FACTOR: u32 = 4;
const MAX_DEBT: Duration = Duration::from_secs(4);
/// The pause between two syncs, as a multiple of the first one's duration, and at most.
const SYNC_PAUSE_FACTOR: u32 = 20;
const MAX_SYNC_PAUSE: Duration = Duration::from_secs(1);

/// The only owner of the stored state's file.
pub struct WriteAhead {
    directory: PathBuf,
    reader: Reader,
    authority: Arc<Authority>,
    notices: Notices,
    /// Locked during calls to the file system, so never by a task. Lock it before `queue`.
    disk: Mutex<Disk>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Disk {
    file: Option<StateFile>,
    /// What the file has after a power loss.
    synced: Permissions,
    /// Why the file is not current.
    error: Option<String>,
    /// Whether a file allows too much, and can be neither marked nor removed.
    is_unsafe: bool,
    /// What the log last said about a restart.
    logged: Option<&'static str>,
}

struct Queue {
    /// Those of the view, or of the state that it is about to show.
    wanted: Permissions,
    is_write_due: bool,
    /// Dropped when the due write is complete.
    waiter: Option<mpsc::Sender<()>>,
    is_writing: bool,
    is_sync_due: bool,
    is_syncing: bool,
    sync_after: Instant,
    debt_ends: Instant,
    status: FileStatus,
}

#[derive(Clone, Copy, Default)]
pub struct FileStatus {
    /// Whether there is a file without a mark.
    pub is_valid: bool,
    pub has_sections: bool,
}

impl WriteAhead {
    pub fn new(
        directory: PathBuf,
        file: Option<StateFile>,
        reader: Reader,
        authority: Arc<Authority>,
        notices: Notices,
    ) -> Arc<Self> {
        let stored = file.as_ref().map_or_default(|file| file.stored().clone());
        let disk = Disk { file, synced: stored.clone(), ..Disk::default() };
        let queue = Queue {
            wanted: stored,
            is_write_due: false,
            waiter: None,
            is_writing: false,
            is_sync_due: false,
            is_syncing: false,
            sync_after: Instant::now(),
            debt_ends: Instant::now(),
            status: disk.status(),
        };
        Arc::new(Self { directory, reader, authority, notices, disk: Mutex::new(disk), queue: Mutex::new(queue) })
    }

    pub fn status(&self) -> FileStatus {
        self.queue.lock().status
    }

    /// Takes the next state from the servers. Blocks for a moment if it revokes something. `is_whole`: its indexes may mean other rows.
    pub fn before_showing(self: &Arc<Self>, state: &State, is_whole: bool) {
        let mut queue = self.queue.lock();
        queue.wanted.position = state.position();
        if !is_whole && state.common_index() == queue.wanted.common.common_index() {
            return;
        }
        let is_revocation = state.may_revoke_since(&queue.wanted.common);
        queue.wanted.common = state.only_common_tables();
        if !is_revocation {
            return;
        }

        queue.wanted.revocations += 1;
        let (waiter, complete) = mpsc::channel();
        queue.waiter = Some(waiter);
        let began = Instant::now();
        let debt_ends = queue.debt_ends.max(began);
        drop(queue);

        self.request_write();
        if debt_ends <= began + MAX_DEBT {
            let _ = blocking(|| complete.recv_timeout(WAIT_LIMIT));
            self.queue.lock().debt_ends = debt_ends + began.elapsed() * DEBT_FACTOR;
        }
    }

    /// Follows what revokes from outside of the view: the servers' settings, their refusal of this host, and the primary datacenter. Never returns.
    pub async fn follow_authority(self: Arc<Self>) {
        let changes = self.authority.changes();
        let mut former = (self.settings(), false, self.authority.primary_position());
        loop {
            let next = changes.next();
            let present = (self.settings(), self.is_withdrawn(), self.authority.primary_position());
            if present != former {
                self.request_write();
            }
            former = present;
            next.await;
        }
    }

    /// Whether the servers no longer tell this node about revocations, and it does not use the tokens of its view.
    pub fn is_withdrawn(&self) -> bool {
        self.reader.is_withheld() || (self.authority.is_enabled() && self.authority.membership().has_ended())
    }

    /// Appends the changes of the common tables, without waiting.
    pub fn request_write(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        queue.is_write_due = true;
        if !queue.is_writing {
            // Unlike a thread of the runtime, it does not keep the process from ending.
            let own = self.clone();
            queue.is_writing = thread::Builder::new().name("stored state".into()).spawn(move || own.work()).is_ok();
        }
    }

    /// Replaces the file by one with the view's present state, and returns whether that has worked. Blocks, but revocations are
    /// written meanwhile.
    pub fn replace(&self, header: &Header, state: &State) -> bool {
        let revocations = self.queue.lock().wanted.revocations;
        let prepared = last_good::prepare(&self.directory, header, state, revocations);
        let replaced = prepared.and_then(|file| self.install(file));
        let mut disk = self.disk.lock();
        disk.error = replaced.as_ref().err().map(ToString::to_string);
        self.report(&mut disk);
        drop(disk);

        if replaced.is_ok() {
            self.sync();
        }
        replaced.is_ok()
    }

    fn install(&self, mut file: StateFile) -> io::Result<()> {
        let reserved = file.reserve();
        let synced = file.stored().clone();
        let mut disk = self.disk.lock();
        let installed = match reserved {
            // An older catalog does less harm than the loss of the reserve.
            Err(error) if disk.status().is_valid => Err(error),
            _ if self.is_withdrawn() => Err(io::Error::other("the servers refuse this host")),
            _ => file.install(&self.wanted()),
        };
        match installed {
            Ok(()) => *disk = Disk { file: Some(file), synced, ..Disk::default() },
            Err(_) => drop(files::remove(file.path())),
        }
        installed
    }

    fn settings(&self) -> Option<ServerSettings> {
        self.authority.server_settings().as_deref().cloned()
    }

    fn wanted(&self) -> Permissions {
        let wanted = self.queue.lock().wanted.clone();
        Permissions { settings: self.settings(), primary: self.authority.primary_position(), ..wanted }
    }

    /// The life of a thread. When it begins to sync, another one takes the next write.
    fn work(&self) {
        let mut waiter = None;
        let mut queue = self.queue.lock();
        while mem::take(&mut queue.is_write_due) {
            waiter = queue.waiter.take();
            drop(queue);
            self.write();
            queue = self.queue.lock();
        }
        queue.is_writing = false;
        queue.is_sync_due = true;
        if mem::replace(&mut queue.is_syncing, true) {
            return;
        }

        while queue.is_sync_due {
            let pause = queue.sync_after.saturating_duration_since(Instant::now());
            drop(queue);
            if !pause.is_zero() {
                drop(waiter.take());
                thread::sleep(pause);
            }

            self.queue.lock().is_sync_due = false;
            let began = Instant::now();
            self.sync();
            queue = self.queue.lock();
            queue.sync_after = Instant::now() + (began.elapsed() * SYNC_PAUSE_FACTOR).min(MAX_SYNC_PAUSE);
            drop(waiter.take());
        }
        queue.is_syncing = false;
    }

    fn write(&self) {
        let mut disk = self.disk.lock();
        let wanted = self.wanted();
        let Some(file) = &mut disk.file else {
            // The next start might use a file that this one could not.
            if wanted.revocations > 0 || self.is_withdrawn() {
                self.remove(&mut disk);
            }
            return self.report(&mut disk);
        };

        let error = file.follow(&wanted).err();
        if self.is_withdrawn() {
            self.mark(&mut disk, Mark { position: wanted.position, has_mesh: false, tokens: ValidTokens::None });
        } else if error.is_some() || file.mark().is_some() {
            let mark = file.mark_for(file.stored(), &wanted, self.dns_secret());
            self.mark(&mut disk, mark);
        }
        disk.error = error.map(|error| error.to_string()).or(disk.error.take());
        self.report(&mut disk);
    }

    /// Makes the file's content and name durable.
    fn sync(&self) {
        let opened = self.disk.lock().file.as_ref().map(|file| (file.open(), file.stored().clone()));
        if let Some((file, stored)) = opened {
            match file.and_then(|file| file.sync_data()) {
                Ok(()) => self.disk.lock().synced = stored,
                Err(error) => self.lose_unsynced(&error),
            }
        }
        if let Err(error) = durable_files::sync_directory(&self.directory) {
            debug!(%error, "cannot sync the data directory");
        }
    }

    /// After a failed sync, the system may drop all sections since the last one.
    fn lose_unsynced(&self, error: &io::Error) {
        let mut disk = self.disk.lock();
        let Some(file) = &disk.file else { return };
        let wanted = self.wanted();
        if wanted.common.may_revoke_since(&disk.synced.common) || wanted.tightens(&disk.synced) {
            let mark = file.mark_for(&disk.synced, &wanted, self.dns_secret());
            self.mark(&mut disk, mark);
        }
        disk.error = Some(error.to_string());
        self.report(&mut disk);
    }

    fn dns_secret(&self) -> SecretDigest {
        SecretDigest::of(self.authority.dns_credential().expose())
    }

    fn mark(&self, disk: &mut Disk, mark: Mark) {
        if disk.file.as_mut().is_some_and(|file| file.set_mark(mark).is_err()) {
            self.remove(disk);
        }
    }

    fn remove(&self, disk: &mut Disk) {
        let error = last_good::remove_except(&self.directory, None).err();
        disk.file = None;
        disk.is_unsafe = error.is_some();
        disk.error = error.map(|error| error.to_string()).or(disk.error.take());
    }

    /// Tells the saver, the log and `lictor doctor` about the file.
    fn report(&self, disk: &mut Disk) {
        self.queue.lock().status = disk.status();
        let Some(error) = &disk.error else { return self.notices.set(SymptomKind::Disk, None) };

        let effect = disk.effect_of_restart();
        if disk.logged.replace(effect) != Some(effect) {
            warn!(directory = %self.directory.display(), error, "cannot store the state; {effect}");
        }
        self.notices.set(SymptomKind::Disk, Some(symptom(&self.directory, error, effect).urgent_if(disk.is_unsafe)));
    }
}

impl Disk {
    fn status(&self) -> FileStatus {
        self.file
            .as_ref()
            .map_or_default(|file| FileStatus { is_valid: file.mark().is_none(), has_sections: file.has_sections() })
    }

    fn effect_of_restart(&self) -> &'static str {
        let mark = self.file.as_ref().and_then(StateFile::mark);
        match mark.map_or((ValidTokens::All, true), |mark| (mark.tokens, mark.has_mesh)) {
            _ if self.is_unsafe => "a restart without servers might allow what was revoked",
            _ if self.file.is_none() => "a restart without servers would have no data",
            (ValidTokens::None, _) => "a restart without servers would have no data",
            (ValidTokens::Dns(_), _) => "a restart without servers would know no token except that of DNS",
            (ValidTokens::All, false) => "a restart without servers would allow no call in the mesh",
            (ValidTokens::All, true) => "a restart without servers would have an older catalog, and all revocations",
        }
    }
}

fn symptom(directory: &Path, error: &str, effect: &str) -> Symptom {
    let remedy = format!("Free some space, or repair the disk. Until then, {effect}");
    Symptom::warning(SymptomKind::Disk, "Copies of the catalog cannot be stored", &remedy)
        .with(format!("{}: {error}", directory.display()))
}
