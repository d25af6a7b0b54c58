//! Which commands a filling disk refuses first.

use lictor_registry::{
    command::{
        AccessCommand, Command, DrainCommand, HostCommand, KeyCommand, MeshCommand, Operation, QueryCommand,
        Registration, RestoreCommand, SessionCommand,
    },
    state::State,
};

/// The size of the largest value of a lock that a nearly full disk takes, in bytes.
const LOCK_VALUE_BYTES: usize = 1 << 10;
/// The size of the largest command with new rows that a nearly full disk takes, in bytes.
const SMALL_COMMAND_BYTES: usize = 8 << 10;

/// What a command adds to the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::raft) enum Need {
    /// Nothing. It is never refused, so that a full cluster can be emptied.
    Deletion,
    /// No new rows of programs. Without these commands, lookups or permissions would be wrong.
    Change,
    /// A few small rows.
    Little,
    Much,
}

impl Need {
    /// Without a `state`, each registration counts as new.
    pub fn of(command: &Command, state: Option<&State>) -> Self {
        match command {
            Command::Once(_, command) | Command::By(_, command) | Command::Assuming(_, command) => {
                Self::of(command, state)
            }
            Command::Key(write) => Self::of_key(write),
            Command::Access(command) => Self::of_access(command),
            Command::Transaction(operations) => {
                let of_operation = |operation: &Operation| match operation {
                    Operation::Key(write) => Self::of_key(write),
                    Operation::Put(..) => Self::Little,
                    _ => Self::Deletion,
                };
                operations.iter().map(of_operation).max().unwrap_or(Self::Deletion)
            }
            Command::Restore(RestoreCommand::Records { .. }) => Self::Much,
            Command::Deregister(_)
            | Command::Session(SessionCommand::Destroy(_))
            | Command::Query(QueryCommand::Delete(_))
            | Command::Drain(DrainCommand::End(_) | DrainCommand::Expire)
            | Command::Host(HostCommand::Remove(_) | HostCommand::Forget(_))
            | Command::Mesh(MeshCommand::SetEntry { content: None, .. })
            | Command::SetAutopilot { .. }
            | Command::Restore(_)
            | Command::Identify(_)
            | Command::RaiseLevel(_)
            | Command::Timeline(_) => Self::Deletion,
            Command::Register(registration) if state.is_some_and(|state| has_rows(state, registration)) => Self::Change,
            Command::Drain(_) | Command::Mesh(_) => Self::Change,
            Command::Register(_)
            | Command::UpdateCoordinates(_)
            | Command::Session(_)
            | Command::Query(_)
            | Command::Host(_) => Self::Little,
        }
    }

    fn of_key(write: &KeyCommand) -> Self {
        match write {
            KeyCommand::Release(..) if write.value_bytes() <= LOCK_VALUE_BYTES => Self::Change,
            KeyCommand::Acquire(..) if write.value_bytes() <= LOCK_VALUE_BYTES => Self::Little,
            KeyCommand::Set(_) | KeyCommand::Cas(..) | KeyCommand::Acquire(..) | KeyCommand::Release(..) => Self::Much,
            KeyCommand::Delete(_) | KeyCommand::DeleteCas(..) | KeyCommand::DeleteTree(_) => Self::Deletion,
        }
    }

    fn of_access(command: &AccessCommand) -> Self {
        match command {
            AccessCommand::Forced(command) => Self::of_access(command),
            AccessCommand::Remove(_) | AccessCommand::Initialise { .. } => Self::Deletion,
            AccessCommand::Bootstrap { .. } | AccessCommand::Replicate(_) => Self::Change,
            AccessCommand::Put { .. } => Self::Little,
        }
    }

    /// The need of a command whose encoding has this size.
    pub fn with_size(self, bytes: usize) -> Self {
        if self == Self::Little && bytes > SMALL_COMMAND_BYTES { Self::Much } else { self }
    }

    /// The free space that such commands leave on a disk with this [floor](super::reserve::floor).
    pub(super) fn kept_bytes(self, floor: u64) -> u64 {
        match self {
            Self::Much => floor,
            Self::Little => floor / 2,
            Self::Change => floor / 4,
            Self::Deletion => floor / 8,
        }
    }
}

fn has_rows(state: &State, registration: &Registration) -> bool {
    let node = &registration.node.name;
    state.node(node).is_some()
        && registration.service.iter().all(|service| state.node_service(node, &service.id).is_some())
        && registration.checks.iter().all(|check| state.node_check(node, &check.id).is_some())
}
