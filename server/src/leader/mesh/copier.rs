//! The task in which the leader of a further datacenter follows the mesh of the primary one.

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
use lictor_registry::{command::Command, model::Index, view::Reader};
use tokio::{sync::watch, time::sleep};

use crate::{
    leader::{catch_up, next_restore},
    mesh::copy::{OtherMesh, Round, signing_root},
    raft::{ProposeError, RaftNode, ReadError},
};

/// The shortest time between two copies, each of which has all entries.
const PACE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// Some failures in a row are normal at a start, and during an election in the primary datacenter.
const USUAL_FAILURES: u32 = 4;

#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error("{0}: acl.tokens.replication needs acl:write there")]
    Denied(String),
    #[error("it signs no intermediate (see: lictor doctor, in that datacenter)")]
    Unsigned,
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
    /// A lasting failure, for `doctor`.
    pub symptom: watch::Sender<Option<Symptom>>,
}

impl Copier {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut index = Index(0);
        let mut failures = 0;
        loop {
            let copied = tokio::select! {
                copied = self.copy(index) => copied,
                () = next_restore(&self.reader, self.reader.base().restored()) => Err(CopyError::Restored),
            };
            match copied {
                Ok(reached) => {
                    if self.symptom.send_replace(None).is_some() {
                        tracing::info!("the mesh is copied from the primary datacenter again");
                    }
                    index = reached;
                    failures = 0;
                    sleep(PACE).await;
                }
                Err(error) => {
                    index = Index(0);
                    failures += 1;
                    if failures > USUAL_FAILURES {
                        self.report(&error);
                    }
                    sleep(Backoff::new(PACE, LONGEST_PAUSE).jittered(failures, rand::random())).await;
                }
            }
        }
    }

    /// Waits for a change after `index`, and applies it. Returns the index of the copy.
    async fn copy(&self, index: Index) -> Result<Index, CopyError> {
        catch_up(&self.raft, &self.reader).await?;
        let settings = self.authority.settings();
        // An old state would keep its version of the stored keys during the wait.
        let state = self.reader.base().only_common_tables();
        let round = Round::new(&state, self.switch.as_ref(), &settings.primary_datacenter)?;

        let request = round.request(&settings.datacenter, index, Time::now());
        let Some(copy) = self.ask(&request).await? else { return Ok(index) };
        for command in round.commands(&copy)? {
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

        signing_root(&self.reader.base(), Time::now()).ok_or(CopyError::Unsigned)?;
        Ok(copy.index)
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

    fn report(&self, error: &CopyError) {
        let state = self.reader.base();
        let remedy = match state.mesh_ca().map(|ca| ca.intermediate.as_ref().filter(|_| state.mesh_key().is_some())) {
            None => "Remove that cause. Until then, this datacenter has no mesh".into(),
            Some(None) => "Remove that cause. Until then, this datacenter gets no new denial, and signs no leaf".into(),
            Some(Some(own)) => format!(
                "Remove that cause. Until then, this datacenter gets no new denial. It can sign leaves until {}",
                moment(own.not_after)
            ),
        };
        let summary = "The mesh is not copied from the primary datacenter";
        let symptom = Symptom::warning(SymptomKind::Mesh, summary, &remedy).with(error.to_string());
        if self.symptom.send_replace(Some(symptom)).is_none() {
            tracing::warn!(reason = %error, "cannot copy the mesh from the primary datacenter; retrying");
        }
    }
}
