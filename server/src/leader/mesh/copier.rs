//! The task in which the leader of a further datacenter follows the mesh of the primary one.
//!
//! An operator revokes tokens, and then distrusts the roots. So new roots are taken at once, but an intermediate of a new root only after
//! a round of ACL replication that has begun later. The log then has the revocations before the intermediate, for every server.

use std::{sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential};
use lictor_backend::{
    Backend, Fetch,
    json_call::{Caller, JsonCallError},
};
use lictor_base::{
    backoff::Backoff,
    time::{Time, moment},
};
use lictor_config::MeshSwitch;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_local_mesh::COPY;
use lictor_mesh::{
    ca::CaError,
    replication::{CopyRequest, MeshCopy},
};
use lictor_net::limits::{Claimant, Duty};
use lictor_registry::{command::Command, level::ClusterLevel, model::Index, view::Reader};
use smol_str::SmolStr;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    leader::{
        catch_up, next_restore,
        replication::{RoundRequests, Ticket},
    },
    mesh::copy::{OtherMesh, Round, signing_root},
    raft::{ProposeError, RaftNode, ReadError},
};

/// The shortest time between two copies, each of which has all entries.
const PACE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// How long the wait for ACL replication may delay the next copy, which can have a denial.
const REPLICATION_LIMIT: Duration = Duration::from_secs(1);
/// Some failures in a row are normal at a start, and during an election in the primary datacenter.
const USUAL_FAILURES: u32 = 4;

#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error("{0}: acl.tokens.replication needs acl:write there")]
    Denied(String),
    #[error("it signs no intermediate (see: lictor doctor, in that datacenter)")]
    Unsigned,
    #[error("its new root signs here only after ACL replication, which {0}")]
    Unreplicated(String),
    #[error("it has changed while this datacenter restored a snapshot")]
    Restored,
    #[error(transparent)]
    Call(JsonCallError),
    #[error(transparent)]
    OtherMesh(#[from] OtherMesh),
    #[error(transparent)]
    Key(#[from] CaError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] ProposeError),
}

impl From<JsonCallError> for CopyError {
    fn from(error: JsonCallError) -> Self {
        match error {
            JsonCallError::Refused { status: 403, reason } => Self::Denied(reason),
            error => Self::Call(error),
        }
    }
}

pub(super) struct Copier {
    pub backend: Arc<dyn Backend>,
    pub raft: RaftNode,
    pub reader: Reader,
    /// Has the names of both datacenters, and the replication token.
    pub authority: Arc<Authority>,
    pub setup_token: Credential,
    pub switch: Option<MeshSwitch>,
    pub replication: RoundRequests,
    /// A lasting failure, for `doctor`.
    pub symptom: watch::Sender<Option<Symptom>>,
}

/// What one copy leaves for the next.
#[derive(Default)]
struct Progress {
    /// The primary's index of the last copy, or 0 to ask for a new one at once.
    index: Index,
    /// This cluster's level at that time. A higher one stores more of a copy.
    level: Option<ClusterLevel>,
    /// The round that must precede an intermediate, with the ID of its root and the index of the last restore here.
    awaited: Option<((SmolStr, Index), Ticket)>,
    /// A root of the last copy that was left out.
    distrusted_root: Option<SmolStr>,
}

impl Copier {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut progress = Progress::default();
        let mut failures = 0;
        loop {
            let copied = tokio::select! {
                copied = self.copy(&mut progress) => copied,
                () = next_restore(&self.reader, self.reader.base().restored()) => Err(CopyError::Restored),
            };
            match copied {
                Ok(()) => {
                    self.symptom.send_replace(progress.distrusted_root.as_deref().map(distrusted_root_symptom));
                    if failures > USUAL_FAILURES {
                        tracing::info!("the mesh is copied from the primary datacenter again");
                    }
                    failures = 0;
                    sleep(PACE).await;
                }
                Err(error) => {
                    progress.index = Index(0);
                    failures += 1;
                    if failures == USUAL_FAILURES + 1 {
                        tracing::warn!(reason = %error, "cannot copy the mesh from the primary datacenter; retrying");
                    }
                    if failures > USUAL_FAILURES {
                        self.symptom.send_replace(Some(self.symptom_of(&error)));
                    }
                    sleep(Backoff::new(PACE, LONGEST_PAUSE).jittered(failures, rand::random())).await;
                }
            }
        }
    }

    /// Waits for a change after the last copy, and applies it.
    async fn copy(&self, progress: &mut Progress) -> Result<(), CopyError> {
        catch_up(&self.raft, &self.reader).await?;
        let settings = self.authority.settings();
        let level = self.reader.base().level();
        if progress.level.replace(level) != Some(level) {
            progress.index = Index(0);
        }
        // An old state would keep its version of the stored keys during the wait.
        let mut state = self.reader.base().only_common_tables();
        state.set_level(level);
        let round = Round::new(&state, self.switch.as_ref(), &settings.primary_datacenter)?;

        let request = round.request(&settings.datacenter, progress.index, Time::now());
        let Some(mut copy) = self.ask(&request).await? else { return Ok(()) };
        progress.distrusted_root = round.distrusted_root(&copy).cloned();
        if progress.distrusted_root.as_ref() == Some(&copy.ca.active.id) {
            copy.intermediate = None;
        }
        let awaited =
            round.new_signing_root(&copy).and_then(|root| self.awaited_round(root, state.restored(), progress));
        if awaited.is_some() {
            copy.intermediate = None;
        }
        self.write(&round, &copy).await?;

        if let Some(ticket) = awaited {
            // The next copy brings another intermediate.
            progress.index = Index(0);
            let served = timeout(REPLICATION_LIMIT, self.replication.until_served(ticket)).await;
            return served.map_err(|_| self.replication_error());
        }
        signing_root(&self.reader.base(), Time::now()).ok_or(CopyError::Unsigned)?;
        progress.index = copy.index;
        Ok(())
    }

    /// Requests a round of ACL replication, once for each root. Returns `None` when that is complete.
    fn awaited_round(&self, root_id: &SmolStr, restored: Index, progress: &mut Progress) -> Option<Ticket> {
        let reason = (root_id.clone(), restored);
        progress.awaited.take_if(|(former, _)| *former != reason);
        let (_, ticket) = progress.awaited.get_or_insert_with(|| (reason, self.replication.request()));
        (!self.replication.is_served(*ticket)).then_some(*ticket)
    }

    fn replication_error(&self) -> CopyError {
        let error = self.authority.replication().error;
        CopyError::Unreplicated(if error.is_empty() { "is still running".into() } else { format!("fails: {error}") })
    }

    async fn write(&self, round: &Round<'_>, copy: &MeshCopy) -> Result<(), CopyError> {
        for command in round.commands(copy)? {
            let written = self.raft.propose(Command::Mesh(command)).await?;
            if !written.outcome.is_done() {
                return Err(CopyError::Restored);
            }
            self.reader.reach(written.index).await;
        }
        if let Some(intermediate) = &copy.intermediate {
            tracing::info!(
                until = moment(intermediate.not_after),
                "this datacenter has a new intermediate of the mesh"
            );
        }
        Ok(())
    }

    /// As in the replication of access control, the setup token stands in for one that the primary refuses.
    async fn ask(&self, request: &CopyRequest) -> Result<Option<MeshCopy>, CopyError> {
        let own_token = self.authority.own().replication.clone();
        match self.ask_with(request, &own_token).await {
            Err(CopyError::Denied(_)) if !self.setup_token.is_none() => self.ask_with(request, &self.setup_token).await,
            answer => answer,
        }
    }

    async fn ask_with(&self, request: &CopyRequest, token: &Credential) -> Result<Option<MeshCopy>, CopyError> {
        let datacenter = self.authority.settings().primary_datacenter.to_string();
        let caller = Caller { token, claimant: Claimant::AGENT.on(Duty::Replication) };
        Ok(COPY.send(request, caller, |fetch| self.backend.fetch(Fetch { datacenter, ..fetch })).await?)
    }

    fn symptom_of(&self, error: &CopyError) -> Symptom {
        let state = self.reader.base();
        let signer = state.mesh_ca().filter(|ca| ca.signing_root_id().is_some() && state.mesh_key().is_some());
        let signing = match signer.and_then(|ca| ca.intermediate.as_ref()) {
            Some(own) => format!("can sign leaves until {}", moment(own.not_after)),
            None => "signs no leaf".into(),
        };

        let not_copied = "The mesh is not copied from the primary datacenter";
        let (summary, effect) = match error {
            CopyError::Unreplicated(_) => ("The mesh's new root waits for the replication of access control", signing),
            _ if state.mesh_ca().is_none() => (not_copied, "has no mesh".into()),
            _ => (not_copied, format!("gets no new denial, and {signing}")),
        };
        let remedy = format!("Remove that cause. Until then, this datacenter {effect}");
        Symptom::warning(SymptomKind::Mesh, summary, &remedy).with(error.to_string())
    }
}

fn distrusted_root_symptom(root_id: &str) -> Symptom {
    let summary = "The primary datacenter trusts a root that has been distrusted. This one refuses it";
    Symptom::error(SymptomKind::Mesh, summary, "Run `lictor connect ca rotate -distrust`")
        .with(format!("root {root_id}"))
}
