//! Proposes the commands that the mesh needs from a leader. In a further datacenter, it also keeps the `copier` running.

mod copier;

use lictor_base::time::Time;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_reads::awaits_restore;
use lictor_registry::{
    command::{Command, MeshCommand},
    model::{EntryId, Index},
};
use tokio::sync::watch;
use tokio_util::sync::DropGuard;

use self::copier::Copier;
use super::Duties;
use crate::mesh::{
    bootstrap::{self, Absence},
    duties,
};

/// What a server carries from one pass to the next.
#[derive(Default)]
pub(super) struct MeshProgress {
    /// The state's last restore when this process logged the config entries of its files that it does not write.
    named_missing_entries_after: Option<Index>,
    copier: Option<RunningCopier>,
}

struct RunningCopier {
    symptom: watch::Receiver<Option<Symptom>>,
    _stop: DropGuard,
}

impl MeshProgress {
    pub fn stop_leading(&mut self) {
        self.copier = None;
    }
}

impl Duties {
    pub(super) async fn update_mesh(&self, progress: &mut MeshProgress) {
        let state = self.reader.base();
        let switch = self.mesh.as_ref();
        // A root would let this cluster decide about calls without the intentions of its predecessor.
        if awaits_restore(self.expected_cluster, &state) {
            return;
        }

        let settings = self.acl_in_effect().settings;
        let primary = if settings.has_other_primary() { settings.primary_datacenter.as_str() } else { "" };
        if !primary.is_empty() && duties::is_on(&state, switch.is_some()) {
            progress.copier.get_or_insert_with(|| self.start_copier());
        }
        let of_copier = progress.copier.as_ref().and_then(|copier| copier.symptom.borrow().clone());
        let symptoms = [
            duties::symptom(&state, Time::now()),
            duties::distrusted_key_symptom(&state, switch),
            duties::unadopted_symptom(&state),
            of_copier,
        ];
        self.notices.set(SymptomKind::Mesh, symptoms.into_iter().flatten());

        let commands = match duties::commands(&state, switch, primary, Time::now()) {
            Ok(commands) => commands,
            Err(error) => return tracing::error!(%error, "cannot make a root for the mesh"),
        };
        for command in commands {
            match self.raft.propose(Command::Mesh(command.clone())).await {
                Ok(written) if written.outcome.is_done() => log(&command),
                Ok(_) => {}
                Err(error) => return tracing::debug!(%error, "cannot update the mesh; retrying"),
            }
        }

        let updated = self.reader.base();
        let last_restore = progress.named_missing_entries_after;
        if primary.is_empty() && updated.mesh_ca().is_some() && last_restore != Some(state.restored()) {
            progress.named_missing_entries_after = Some(state.restored());
            for entry in bootstrap::missing(&updated, switch) {
                log_missing(&entry.id, Absence::of(&state, last_restore));
            }
        }
    }

    fn start_copier(&self) -> RunningCopier {
        let (sender, symptom) = watch::channel(None);
        let copier = Copier {
            backend: self.backend.clone(),
            raft: self.raft.clone(),
            reader: self.reader.clone(),
            authority: self.authority.clone(),
            setup_token: self.acl.replication_setup.clone(),
            switch: self.mesh.clone(),
            replication: self.replication.clone(),
            symptom: sender,
        };
        let stop = self.tasks.stopping().child_token();
        let running = stop.clone().run_until_cancelled_owned(copier.run());
        self.tasks.spawn_short(async move { running.await.unwrap_or_default() });
        RunningCopier { symptom, _stop: stop.drop_guard() }
    }
}

fn log_missing(id: &EntryId, absence: Absence) {
    let kind = id.kind.as_str();
    let name = &id.name;
    match absence {
        Absence::Deleted => tracing::info!(kind, %name, "an entry of config_entries.bootstrap stays deleted"),
        Absence::Unknown => tracing::warn!(
            kind,
            %name,
            "an entry of config_entries.bootstrap is missing and is not written; `lictor config write` creates it"
        ),
    }
}

fn log(command: &MeshCommand) {
    match command {
        MeshCommand::SetCa { ca, key: Some(_), .. } => tracing::info!(root = %ca.active.id, "the mesh has a new key"),
        MeshCommand::SetCa { .. } | MeshCommand::Copy { .. } => {}
        MeshCommand::SetEntry { id, .. } => {
            tracing::info!(kind = id.kind.as_str(), name = %id.name, "wrote a new entry of config_entries.bootstrap");
        }
    }
}
