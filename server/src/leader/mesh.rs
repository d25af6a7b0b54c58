//! Proposes the commands that the mesh needs from a leader.

use lictor_base::time::Time;
use lictor_doctor::SymptomKind;
use lictor_reads::awaits_restore;
use lictor_registry::{
    command::{Command, MeshCommand},
    model::Index,
};

use super::Duties;
use crate::mesh::duties;

impl Duties {
    pub(super) async fn update_mesh(&self, entries_written_after: &mut Option<Index>) {
        let state = self.reader.base();
        let switch = self.mesh.as_ref();
        // A root would let this cluster decide about calls without the intentions of its predecessor.
        if awaits_restore(self.expected_cluster, &state) {
            return;
        }
        self.notices.set(SymptomKind::Mesh, duties::symptom(&state, switch, Time::now()));

        let mut commands = match duties::commands(&state, switch, Time::now()) {
            Ok(commands) => commands,
            Err(error) => return tracing::error!(%error, "cannot make a root for the mesh"),
        };
        if let Some(switch) =
            switch.filter(|_| state.mesh_ca().is_some() && *entries_written_after != Some(state.restored()))
        {
            commands.extend(duties::missing_entries(&state, switch));
        }

        for command in commands {
            match self.raft.propose(Command::Mesh(command.clone())).await {
                Ok(written) if written.outcome.is_done() => log(&command),
                Ok(_) => {}
                Err(error) => return tracing::debug!(%error, "cannot update the mesh; retrying"),
            }
        }
        if self.reader.base().mesh_ca().is_some() {
            *entries_written_after = Some(state.restored());
        }
    }
}

fn log(command: &MeshCommand) {
    match command {
        MeshCommand::SetCa { ca, key: Some(_), .. } => tracing::info!(root = %ca.active.id, "the mesh has a new key"),
        MeshCommand::SetCa { .. } => {}
        MeshCommand::SetEntry { id, .. } => {
            tracing::info!(kind = id.kind.as_str(), name = %id.name, "wrote a missing entry of config_entries.bootstrap");
        }
    }
}
