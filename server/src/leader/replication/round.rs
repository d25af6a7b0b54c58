//! One comparison of the primary's rows with the local ones.
//!
//! Removals are written first, because they revoke access and need nothing but the lists. A list or a row that cannot be
//! read is reported and skipped; its local copy stays.
//!
//! A rebuilt primary is empty until its restore. It has deleted nothing, so nothing is copied from it until then.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use lictor_acl::{Credential, Replication};
use lictor_registry::{
    command::{AccessCommand, Command},
    lineage::Lineage,
    model::{ANONYMOUS, Index, SecretDigest, timeline::Cause},
    state::{AccessRow, State},
};
use serde_json::Value;

use super::{
    Replicator,
    memory::CopiedVersions,
    primary::PrimaryError,
    rows::{RowId, RowKind, version},
};
use crate::{
    leader::catch_up,
    raft::{ProposeError, ReadError},
};

/// The most rows in one command.
const MAX_ROWS_PER_COMMAND: usize = 64;
/// The most rows that are requested at the same time.
const CONCURRENT_READS: usize = 16;

/// Why a round did not get to its end.
#[derive(Debug, thiserror::Error)]
pub enum RoundError {
    #[error(transparent)]
    Primary(#[from] PrimaryError),
    #[error(transparent)]
    CatchUp(#[from] ReadError),
    #[error(
        "the primary datacenter is a new cluster, so this one keeps its tokens and policies: restore a snapshot there \
         (to discard them instead, save and restore a snapshot of the new cluster)"
    )]
    PrimaryIsNew,
    #[error(
        "the primary datacenter returned 403 ACL not found for acl.tokens.replication, and has no token of \
         acl.tokens.replication_setup: unless it waits for a restore, create a token with acl:write there \
         (`lictor acl token create`), put its secret into acl.tokens.replication, and reload the servers"
    )]
    UnknownToken,
    #[error("cannot read {id}: {reason}")]
    ReadRow { id: RowId, reason: PrimaryError },
    #[error("cannot write the copied rows: {0}")]
    Write(ProposeError),
}

pub struct RoundOutcome {
    /// The primary's index after which a change needs another round. `None` if the round did not get to its end.
    pub index: Option<Index>,
    /// A description of the failure, for the operator.
    pub problem: Option<String>,
    /// Whether the local rows now grant nothing that the primary had revoked before the round.
    pub has_revocations: bool,
}

impl From<RoundError> for RoundOutcome {
    fn from(error: RoundError) -> Self {
        Self { index: None, problem: Some(error.to_string()), has_revocations: false }
    }
}

/// A round in progress.
pub struct Round<'a> {
    replicator: &'a Replicator,
    token: &'a Credential,
    memory: &'a mut CopiedVersions,
    /// The reasons for skipped lists and rows.
    skipped: Vec<String>,
    may_miss_revocation: bool,
}

/// The primary's rows of one kind.
struct List {
    kind: RowKind,
    index: Index,
    rows: BTreeMap<RowId, Value>,
}

impl List {
    /// Whether the primary does not have this row of the local `state`.
    fn lacks(&self, id: &RowId, state: &State) -> bool {
        self.rows.get(id).is_none_or(|row| id.is_replaced(row, state))
    }
}

/// A row to write, with its version in the primary datacenter; `None` for a removal.
struct Write {
    id: RowId,
    row: AccessRow,
    version: Option<Index>,
}

impl<'a> Round<'a> {
    /// Copies the changed rows, and updates the indexes in `report`.
    pub async fn run(
        replicator: &'a Replicator,
        token: &'a Credential,
        memory: &'a mut CopiedVersions,
        report: &mut Replication,
    ) -> RoundOutcome {
        let mut round = Self { replicator, token, memory, skipped: Vec::new(), may_miss_revocation: false };
        match round.copy_all(report).await {
            Ok(index) => {
                let problem = round.skipped.first().map(|first| match round.skipped.len() - 1 {
                    0 => first.clone(),
                    more => format!("{first} (and {more} more)"),
                });
                RoundOutcome { index, problem, has_revocations: !round.may_miss_revocation }
            }
            Err(error) => error.into(),
        }
    }

    async fn copy_all(&mut self, report: &mut Replication) -> Result<Option<Index>, RoundError> {
        let Replicator { raft, reader, tokens, .. } = self.replicator;
        let lineage = self.replicator.primary(self.token).lineage().await?;
        // A new leader may not have applied the rows that the former one has copied.
        catch_up(raft, reader).await?;

        let mut lists = Vec::new();
        for kind in RowKind::ALL.into_iter().filter(|kind| *tokens || *kind != RowKind::Token) {
            lists.extend(self.list(kind).await);
        }
        if self.awaits_restore(&lineage, &lists) {
            return Err(RoundError::PrimaryIsNew);
        }

        self.memory.advance(&lineage, reader.base().restored());
        self.remove_deleted(&lists).await?;
        for list in &lists {
            let skipped = self.skipped.len();
            self.copy_changed(list).await?;
            match list.kind {
                _ if self.skipped.len() > skipped => {}
                RowKind::Policy => report.policies = list.index,
                RowKind::Role => report.roles = list.index,
                RowKind::Token => report.tokens = list.index,
                RowKind::AuthMethod | RowKind::BindingRule => {}
            }
        }

        // A change or a restore since the lineage was read may have made the lists inconsistent with it or each other.
        Ok(lists.first().map(|list| list.index.min(lineage.index.max(Index(1)))))
    }

    /// Whether the primary is another cluster than the source of the local copies, and has restored no snapshot.
    fn awaits_restore(&self, lineage: &Lineage, lists: &[List]) -> bool {
        let state = self.replicator.reader.base();
        if lineage.restored > Index(0) {
            return false;
        }
        if self.memory.is_of_other_cluster(lineage) {
            return self.replicator.has_copies();
        }

        // A new leader remembers no cluster. But only a new registry has created both the anonymous token and the
        // replication token again since they were copied.
        let Some(tokens) = lists.iter().find(|list| list.kind == RowKind::Token) else { return false };
        let is_lacking = |id| tokens.lacks(&RowId::Token(id), &state);
        let configured = self.replicator.authority.own().replication.clone();
        // A new cluster has the setup token even if the former one had deleted it.
        let secrets = [self.token, &configured].map(|token| SecretDigest::of(token.expose()));
        let mut copies = secrets.into_iter().filter_map(|secret| state.access_token_by_secret(secret));
        is_lacking(ANONYMOUS) && copies.any(|copy| !copy.is_local && is_lacking(copy.accessor))
    }

    async fn list(&mut self, kind: RowKind) -> Option<List> {
        let listed = self.replicator.primary(self.token).list(kind).await;
        self.may_miss_revocation |= listed.is_err();
        let failed = |error| self.skipped.push(format!("cannot read {}: {error}", kind.list_path()));
        let (listed, index) = listed.map_err(failed).ok()?;
        let mut rows = BTreeMap::new();
        for row in listed.into_iter().filter(|row| kind != RowKind::Token || row["Local"] != true) {
            match kind.id(&row) {
                Ok(id) => _ = rows.insert(id, row),
                Err(error) => self.skipped.push(error.to_string()),
            }
        }
        Some(List { kind, index, rows })
    }

    async fn remove_deleted(&mut self, lists: &[List]) -> Result<(), RoundError> {
        let state = self.replicator.reader.base();
        let mut removals = Vec::new();
        for list in lists.iter().rev() {
            let deleted = list.kind.copies(&state).into_iter().filter(|id| list.lacks(id, &state));
            removals.extend(deleted.map(|id| Write { row: id.removal(), id, version: None }));
        }
        drop(state);
        self.write(&removals).await
    }

    async fn copy_changed(&mut self, list: &List) -> Result<(), RoundError> {
        let rows = self.read_changed(list).await?;
        let state = self.replicator.reader.base();
        let mut writes = Vec::new();
        for (id, row) in rows {
            let version = version(&row);
            match id.change(&row, &state) {
                Ok(Some(row)) => writes.push(Write { id, row, version: Some(version) }),
                Ok(None) => self.memory.remember(id, version),
                Err(error) => self.skip(&id, &error.to_string()),
            }
        }
        drop(state);
        self.write(&writes).await
    }

    /// The complete rows that may differ from their copies.
    async fn read_changed(&mut self, list: &List) -> Result<Vec<(RowId, Value)>, RoundError> {
        let state = self.replicator.reader.base();
        let changed = list.rows.iter().filter(|(id, row)| !self.memory.has(id, version(row)) || !id.is_in(&state));
        let changed: Vec<_> = changed.map(|(id, row)| (id.clone(), row.clone())).collect();
        drop(state);
        if list.kind.is_listed_in_full() {
            return Ok(changed);
        }

        let primary = &self.replicator.primary(self.token);
        let reads = stream::iter(changed).map(|(id, _)| async move { (primary.row(&id).await, id) });
        let mut reads = reads.buffered(CONCURRENT_READS);
        let mut rows = Vec::new();
        while let Some((row, id)) = reads.next().await {
            match row {
                Ok(row) => rows.extend(row.map(|row| (id, row))),
                // Each further row would wait for its time limit, too.
                Err(reason @ PrimaryError::Unreachable(_)) => return Err(RoundError::ReadRow { id, reason }),
                Err(error) => self.skip(&id, &error.to_string()),
            }
        }
        Ok(rows)
    }

    async fn write(&mut self, writes: &[Write]) -> Result<(), RoundError> {
        let mut parts: Vec<_> = writes.chunks(MAX_ROWS_PER_COMMAND).rev().collect();
        while let Some(part) = parts.pop() {
            let rows = part.iter().map(|write| write.row.clone()).collect();
            let command = Command::Access(AccessCommand::Replicate(rows)).by(Cause::Replication);
            match (self.replicator.raft.propose(command).await, part) {
                (Ok(_), _) => part.iter().for_each(|Write { id, version, .. }| match version {
                    Some(version) => self.memory.remember(id.clone(), *version),
                    None => self.memory.forget(id),
                }),
                (Err(error @ ProposeError::TooLarge(_)), [only]) => self.skip(&only.id, &error.to_string()),
                (Err(ProposeError::TooLarge(_)), _) => parts.extend(part.chunks(1).rev()),
                (Err(error), _) => {
                    // The rows may have been written, and then the remembered versions are no longer the local ones.
                    part.iter().for_each(|write| self.memory.forget(&write.id));
                    return Err(RoundError::Write(error));
                }
            }
        }
        Ok(())
    }

    fn skip(&mut self, id: &RowId, reason: &str) {
        // A new policy or role can deny. Any other row grants nothing as long as it has no copy.
        let may_deny = matches!(id, RowId::Policy(_) | RowId::Role(_));
        self.may_miss_revocation |= may_deny || id.is_in(&self.replicator.reader.base());
        self.skipped.push(format!("cannot copy {id}: {reason}"));
    }
}
