//! Replaces the registry by an archive, on the leader.
//!
//! The leader stores the upload in an unnamed file, verifies the complete file, and saves the current state in its data
//! directory before it proposes anything. The state then goes through the log in parts of [`PART_BYTES`], which have no
//! effect before the last step (see `lictor_registry::state`, `restore`). If a server, the leader or this process fails
//! before that, the registry is unchanged. An archive of Consul is converted to the same records. Its mesh is
//! converted only if that of this cluster is on.

use std::{
    fs::File,
    io::{self, Read, Seek, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::StreamExt;
use lictor_acl::{Authority, Credential, Level, Resource};
use lictor_archive::{
    ArchiveError, Manifest, UnusedRecords,
    consul::{
        self,
        mesh::{Import, Imported, LossKind},
    },
    read,
};
use lictor_backend::{ByteStream, PreviousArchive, RestoreOptions, Restored, forward::AskError};
use lictor_registry::{
    command::{Command, Outcome, Refusal, RestoreCommand, Written},
    level::Feature,
    model::{
        ANONYMOUS, Index,
        timeline::{Author, Cause},
    },
    state::{Record, State},
};
use lictor_sys::durable_files;
use tokio::sync::mpsc;
use uuid::Uuid;

use super::{
    ArchiveService, PIECE_LIMIT, READ_AHEAD, blocking, hosts, refusals,
    regrants::Regrants,
    revocations::Comparison,
    save_failed,
    warnings::{self, ArchiveSummary},
};
use crate::{
    mesh::{distrust, duties},
    raft::fail_point::FailPoint,
};

/// Maximum size of an uploaded archive, in bytes.
const MAX_ARCHIVE_BYTES: u64 = 8 << 30;
/// Size of the records at which a part is complete, in bytes: well below the limit of a log entry.
const PART_BYTES: usize = 512 << 10;
/// How often the leader compares the staged archive with a state in which intentions keep changing.
const MAX_COMPARISONS: usize = 10;

/// A restore between its first and its last step.
struct Staging {
    id: Uuid,
    parts: u32,
    comparison: Comparison,
    /// About the roots of the mesh that were left out.
    warnings: Vec<String>,
}

/// A restore that has taken effect.
struct Committed {
    index: Index,
    /// The state with which the archive was last compared.
    before: State,
    comparison: Comparison,
    warnings: Vec<String>,
}

impl ArchiveService {
    /// Replaces the registry by an archive. Unless it is forced, one that seems to be the wrong one replaces no data.
    ///
    /// # Errors
    /// [`AskError`]; only `Unknown` leaves the outcome open.
    pub async fn restore(
        &self,
        pieces: ByteStream,
        options: RestoreOptions,
        authority: &Arc<Authority>,
        by: &Credential,
    ) -> Result<Restored, AskError> {
        let busy = |_| AskError::Rejected("another restore is in progress; try again later".into());
        let _one_at_a_time = self.restores.try_acquire().map_err(busy)?;

        // Refuse early, before a client uploads gigabytes to a server that cannot restore them.
        let began = self.consensus.read_index().await?;
        let file = self.receive(pieces).await?;
        let has_mesh = duties::is_on(&self.reader.base(), self.has_mesh_switch);
        let VerifiedArchive { file, manifest, unused, summary } = blocking(move || verify(file, has_mesh)).await?;

        // The upload may have taken long, and the state to keep must have all writes until now.
        let index = self.consensus.read_index().await?;
        self.reader.reach(index).await;
        if summary.has_mesh && !self.has_mesh_switch && self.reader.base().mesh_ca().is_none() {
            let remedy = "give the servers `mesh { enabled = true }`, and restart them";
            return Err(AskError::Rejected(format!(
                "the snapshot has a service mesh, and nothing was changed: {remedy}"
            )));
        }
        if !options.is_forced {
            self.refuse_wrong_archive(&manifest, &summary)?;
        }
        let previous = self.keep_current_state().await?;
        let location = previous.as_ref().map(|path| self.locate(path));
        let mut warnings = self.log_warnings(&manifest, &summary, location.as_ref());
        let archived_only = hosts::archived_only(&summary.tokens, &self.reader.base());

        let undone = options.undoes_revocations.then_some(began);
        let initial_tokens = self.kept_access.initial_tokens.clone();
        let comparison = Comparison::new(&manifest, self.is_related(&manifest, &summary), undone, initial_tokens);
        let replaced = self.replace(file, &manifest, summary, comparison, authority, by).await;
        if let Some(path) = previous {
            self.prune_previous(path, matches!(replaced, Ok(_) | Err(AskError::Unknown(_)))).await;
        }
        let committed = replaced.map_err(|error| match (error, &location) {
            (AskError::Unknown(reason), Some(location)) => {
                AskError::Unknown(format!("{reason}; the previous state is saved in {location}"))
            }
            (error, _) => error,
        })?;
        let index = committed.index;
        tracing::info!(snapshot = %manifest.id, index = index.0, "snapshot restored");

        if !unused.is_empty() {
            tracing::warn!(records = %unused, "snapshot has records of Consul that Lictor stores but does not use");
        }
        for (auth_method, error) in warnings::unusable_auth_methods(&self.reader.base()) {
            tracing::warn!(auth_method, %error, "restored auth method denies every login");
        }
        self.reader.reach(index).await;
        if let Some(reason) = hosts::readmitted(&archived_only, &self.reader.base()) {
            tracing::warn!(snapshot = %manifest.id, %reason, "restore has admitted hosts");
            warnings.push(reason);
        }
        warnings.extend_from_slice(&committed.warnings);
        warnings.extend(self.report_access(committed, authority).await);
        Ok(Restored { index, warnings, previous: location })
    }

    /// Logs what has stayed revoked and what is allowed again, and returns the warnings.
    async fn report_access(&self, committed: Committed, authority: &Authority) -> Vec<String> {
        let Committed { before, comparison, .. } = committed;
        let restored = self.reader.base();
        let settings = authority.settings().clone();
        let report = move || {
            let mut warnings = comparison.report(&before, &restored);
            warnings.extend(Regrants { before: &before, restored: &restored, settings: &settings }.report());
            warnings
        };
        tokio::task::spawn_blocking(report).await.unwrap_or_default()
    }

    /// A rebuilt cluster has another ID than its backups, but shares their tokens.
    fn is_related(&self, manifest: &Manifest, summary: &ArchiveSummary) -> bool {
        let present = self.reader.base();
        let mut tokens = summary.tokens.iter().filter(|token| token.accessor != ANONYMOUS);
        refusals::other_cluster(manifest, &self.manifest()).is_none()
            || tokens.any(|token| present.access_token(token.accessor).is_some())
    }

    fn refuse_wrong_archive(&self, manifest: &Manifest, summary: &ArchiveSummary) -> Result<(), AskError> {
        let ours = self.manifest();
        if self.awaits_restore() {
            return refusals::check_awaited(manifest, &ours);
        }
        refusals::check(manifest, summary, &ours, &self.reader.base_with_keys(), &self.kept_access)
    }

    /// Returns the path of the archive, or `None` without a data directory.
    async fn keep_current_state(&self) -> Result<Option<PathBuf>, AskError> {
        let Some(archives) = self.before_restore.clone() else { return Ok(None) };
        let state = self.reader.base_with_keys();
        let manifest = self.manifest();
        let server = self.node_name.clone();
        blocking(move || {
            archives.add(manifest, &state).map(Some).map_err(|error| {
                let directory = archives.directory().display();
                tracing::error!(%directory, %error, "restore refused: cannot save the current state");
                save_failed(&archives, &server, &error)
            })
        })
        .await
    }

    fn locate(&self, path: &Path) -> PreviousArchive {
        PreviousArchive { server: self.node_name.clone(), path: path.display().to_string() }
    }

    /// Logs the warnings about an archive before a failure can lose them, and returns them.
    fn log_warnings(
        &self,
        manifest: &Manifest,
        summary: &ArchiveSummary,
        previous: Option<&PreviousArchive>,
    ) -> Vec<String> {
        let present = self.reader.base();
        let other_datacenter = refusals::other_datacenter(manifest, &self.datacenter).map(|sign| sign.to_string());
        let found = [other_datacenter, warnings::all_tokens_removed(summary, &present)];
        let mut found: Vec<_> =
            found.iter().flatten().map(|warning| warnings::with_remedy(warning, previous)).collect();
        for reason in &found {
            tracing::warn!(snapshot = %manifest.id, %reason, "restoring a snapshot that may be the wrong one");
        }

        let unknown = hosts::unknown_nodes(&summary.nodes, &present).filter(|_| !summary.tokens.is_empty());
        let cut_off = hosts::nodes_without_token(&summary.tokens, &present, &self.datacenter);
        for reason in [cut_off, unknown, hosts::services_without_token(&summary.tokens, &present)].into_iter().flatten()
        {
            tracing::warn!(snapshot = %manifest.id, %reason, "restore may cut hosts off");
            found.push(reason);
        }

        found.extend(summary.rows.report_removals(&present));
        let losses = summary.consul_mesh.iter().flat_map(|mesh| &mesh.losses);
        for loss in losses.filter(|loss| !present.replicates_mesh() || loss.kind != LossKind::Secondary) {
            tracing::warn!(snapshot = %manifest.id, reason = %loss, "restore changes the mesh of Consul");
            found.push(warnings::shortened(loss));
        }

        for (policy, error) in &summary.unparsable_policies {
            tracing::warn!(%policy, %error, "snapshot has a policy that cannot be parsed");
        }
        found.extend(warnings::unparsable_policies(summary));
        found.extend(warnings::newer_consul(summary, &present));

        let server = &self.node_name;
        if let Some(PreviousArchive { path, .. }) = previous {
            tracing::info!(%server, %path, "saved the state before a restore");
        } else {
            tracing::warn!(%server, "state before a restore not kept: no data directory");
            found
                .push(format!("no snapshot of the previous state was kept: the server {server} has no data directory"));
        }
        found
    }

    /// Removes the oldest archive of a previous state, or the new one if the restore has certainly failed.
    async fn prune_previous(&self, new: PathBuf, is_needed: bool) {
        let Some(archives) = self.before_restore.clone() else { return };
        let prune_previous = move || {
            if let Err(error) = if is_needed { archives.prune() } else { durable_files::remove(&new) } {
                let directory = archives.directory().display();
                tracing::warn!(%directory, %error, "cannot remove the snapshot of a previous state");
            }
        };
        drop(tokio::task::spawn_blocking(prune_previous).await);
    }

    /// Sends a verified archive through the log.
    async fn replace(
        &self,
        file: File,
        manifest: &Manifest,
        summary: ArchiveSummary,
        comparison: Comparison,
        authority: &Arc<Authority>,
        by: &Credential,
    ) -> Result<Committed, AskError> {
        let (sender, parts) = mpsc::channel(READ_AHEAD);
        let reading = tokio::task::spawn_blocking(self.reading(file, manifest, summary, sender));

        let id = Uuid::new_v4();
        let mut staging = Staging { id, parts: 0, comparison, warnings: Vec::new() };
        let restored = match self.propose_all(&mut staging, parts).await {
            Ok(()) => self.commit(staging, Index(manifest.index), authority, by).await,
            Err(error) => Err(error),
        };
        if let Err(error) = &restored
            && !matches!(error, AskError::Unknown(_))
        {
            // Frees the memory early; the staged records would also expire.
            drop(self.consensus.propose(Command::Restore(RestoreCommand::Abandon(id))).await);
        }
        drop(reading.await);
        restored
    }

    /// Returns the blocking work that sends the parts: those of the archive, and then the present rows that stay.
    fn reading(
        &self,
        file: File,
        manifest: &Manifest,
        mut summary: ArchiveSummary,
        sender: mpsc::Sender<Result<Arc<[Record]>, ArchiveError>>,
    ) -> impl FnOnce() + use<> {
        let present = self.reader.base();
        let is_consul = manifest.is_consul();
        let digests: Vec<_> = summary.tokens.iter().map(|token| token.secret.digest()).collect();
        let mut carried_over = self.kept_access.initial_tokens.to_carry_over(manifest, &digests, &present);
        let kept_access = self.kept_access.clone();
        move || {
            let mesh = summary.consul_mesh.take();
            let kept = kept_access.policies(&present, &summary.policies());
            let is_withheld = |record: &Record| match record {
                Record::Access(row) => kept.replaces(row),
                Record::Revocation(_) => !present.level().has(Feature::Revocations),
                record => mesh.is_some() && consul::mesh::replaces(record),
            };
            read_parts(file, is_withheld, is_consul.then_some(&*present), &sender);

            let Imported { rows, key, .. } = mesh.unwrap_or_default();
            carried_over.extend(key);
            carried_over.extend(kept.records());
            for part in in_parts(rows.into_iter().map(Record::Mesh).chain(carried_over)) {
                drop(sender.blocking_send(Ok(part)));
            }
        }
    }

    async fn propose_all(
        &self,
        staging: &mut Staging,
        mut parts: mpsc::Receiver<Result<Arc<[Record]>, ArchiveError>>,
    ) -> Result<(), AskError> {
        accepted(self.consensus.propose(Command::Restore(RestoreCommand::Begin(staging.id))).await?)?;
        while let Some(records) = parts.recv().await {
            let records = records.map_err(|error| refused(&error))?;
            let records = distrust::screen_records(records, &self.reader.base(), &mut staging.warnings);
            self.stage(staging, records).await?;
        }
        Ok(())
    }

    async fn stage(&self, staging: &mut Staging, records: Arc<[Record]>) -> Result<(), AskError> {
        records.iter().for_each(|record| staging.comparison.add(record));
        let step = RestoreCommand::Records { id: staging.id, number: staging.parts, records };
        self.consensus.propose(Command::Restore(step)).await.and_then(accepted).map_err(unchanged)?;
        FailPoint::RestoreStaged.pass();
        staging.parts += 1;
        Ok(())
    }

    /// Stages what keeps the revocations, and proposes the last step. That is refused if it would miss one that came in between.
    async fn commit(
        &self,
        mut staging: Staging,
        saved: Index,
        authority: &Arc<Authority>,
        by: &Credential,
    ) -> Result<Committed, AskError> {
        for _ in 0..MAX_COMPARISONS {
            let present = self.reader.base_with_keys();
            // The proposals below wait for other servers, and must keep no version of the database meanwhile.
            let before = present.without_keys();
            // The caller's own token may have been revoked during the upload.
            authority.require(by, Resource::Acl, Level::Write, "").await?;
            let caller = authority.accessor(by);

            let authority = authority.clone();
            let corrections;
            (corrections, staging) =
                blocking(move || Ok((staging.comparison.correct(&present, &authority, caller)?, staging))).await?;
            for part in in_parts(corrections.records.into_iter()) {
                self.stage(&mut staging, part).await?;
            }

            let compared = before.level().has(Feature::Revocations).then(|| before.index());
            let step = RestoreCommand::Commit { id: staging.id, parts: staging.parts, saved, compared };
            let author = Author { token: caller, ..Cause::Request.into() };
            let written =
                self.consensus.propose(Command::Restore(step).by(author).assuming(corrections.premises)).await?;
            if written.outcome != Outcome::Refused(Refusal::FalsePremise) {
                let index = accepted(written)?;
                FailPoint::RestoreCommitted.pass();
                return Ok(Committed { index, before, comparison: staging.comparison, warnings: staging.warnings });
            }
        }
        Err(AskError::Rejected(
            "intentions or management tokens keep changing, and nothing was changed: try again".into(),
        ))
    }

    /// Receives the complete archive into an unnamed file, which disappears when it is closed.
    async fn receive(&self, mut pieces: ByteStream) -> Result<File, AskError> {
        let dir = self.dir.clone().unwrap_or_else(std::env::temp_dir);
        let failed =
            |error: io::Error| AskError::Rejected(format!("cannot store the snapshot for verification: {error}"));
        let mut file = blocking(move || durable_files::create_unnamed(&dir).map_err(failed)).await?;

        let mut bytes = 0;
        loop {
            let piece = tokio::time::timeout(PIECE_LIMIT, pieces.next()).await;
            let piece = piece.map_err(|_| AskError::Rejected("the snapshot was not received in time".into()))?;
            let Some(piece) = piece else { return Ok(file) };
            let piece = piece
                .map_err(|error| AskError::Rejected(format!("the snapshot was not received completely: {error}")))?;
            bytes += piece.len() as u64;
            if bytes > MAX_ARCHIVE_BYTES {
                let reason = format!("the snapshot exceeds the limit of {MAX_ARCHIVE_BYTES} bytes");
                return Err(AskError::Rejected(reason));
            }
            file = blocking(move || file.write_all(&piece).map(|()| file).map_err(failed)).await?;
        }
    }
}

fn accepted(written: Written) -> Result<Index, AskError> {
    match written.outcome {
        Outcome::Refused(refusal) => Err(AskError::Rejected(format!("{refusal}; nothing was changed"))),
        _ => Ok(written.index),
    }
}

/// Divides rows that do not come from the archive's file into parts.
fn in_parts(records: impl Iterator<Item = Record>) -> Vec<Arc<[Record]>> {
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut part_bytes = 0;
    for record in records {
        part_bytes += lictor_proto::encode_record(&record).len();
        part.push(record);
        if part_bytes >= PART_BYTES {
            parts.push(std::mem::take(&mut part).into());
            part_bytes = 0;
        }
    }
    parts.extend((!part.is_empty()).then(|| part.into()));
    parts
}

/// A failure before the last step: the proposed records have no effect.
fn unchanged(error: AskError) -> AskError {
    AskError::Rejected(format!("the restore was interrupted, and nothing was changed: {error}"))
}

fn refused(error: &ArchiveError) -> AskError {
    AskError::Rejected(format!("the snapshot {error}"))
}

struct VerifiedArchive {
    file: File,
    manifest: Manifest,
    unused: UnusedRecords,
    summary: ArchiveSummary,
}

/// `has_mesh` tells whether the mesh of this cluster is on.
fn verify(mut file: File, has_mesh: bool) -> Result<VerifiedArchive, AskError> {
    let rewind = |file: &mut File| file.rewind().map_err(|error| refused(&error.into()));
    rewind(&mut file)?;
    let mut unused = UnusedRecords::default();
    let mut summary = ArchiveSummary::default();
    let mut import = Import::default();
    let checked = read(&file, |entry| {
        unused.add(&entry);
        summary.add(&entry);
        entry.records.iter().filter(|_| has_mesh).for_each(|record| import.add(record));
        Ok(())
    });
    let manifest = checked.map_err(|error| refused(&error))?;
    if has_mesh && manifest.is_consul() {
        summary.consul_mesh = Some(import.finish().map_err(|error| refused(&error))?);
        unused = unused.beside_a_mesh();
    }
    rewind(&mut file)?;
    Ok(VerifiedArchive { file, manifest, unused, summary })
}

/// Reads a verified archive again and sends it in parts, without the withheld records. Returns early if the receiver is closed.
/// For an archive of Consul, `present` is the current state of the registry.
fn read_parts(
    file: impl Read,
    is_withheld: impl Fn(&Record) -> bool,
    present: Option<&State>,
    sender: &mpsc::Sender<Result<Arc<[Record]>, ArchiveError>>,
) {
    let mut part = Vec::new();
    let mut part_bytes = 0;
    let gone = || ArchiveError::Io(io::ErrorKind::BrokenPipe.into());

    let all = read(file, |entry| {
        let records = entry.records.into_iter().filter(|record| !is_withheld(record));
        part.extend(records.map(|record| match present {
            Some(present) => consul::fit(record, present),
            None => record,
        }));
        part_bytes += entry.bytes;
        if part_bytes < PART_BYTES {
            return Ok(());
        }
        part_bytes = 0;
        sender.blocking_send(Ok(std::mem::take(&mut part).into())).map_err(|_| gone())
    });
    let last = all.map(|_| part.into());
    drop(sender.blocking_send(last));
}
