//! The keys that a write may change, as far as a node without keys can tell.

use lictor_registry::{
    command::{Command, KeyCommand, Operation, SessionCommand, TimelineCommand},
    model::{Check, timeline::Scope},
};

#[derive(Debug, Default)]
pub(crate) struct WrittenKeys {
    scopes: Vec<Scope>,
    /// The end of a session changes the keys that it has locked, which only the servers know.
    pub may_end_sessions: bool,
}

impl WrittenKeys {
    pub fn of_command(command: &Command) -> Self {
        match command {
            Command::Key(command) => Self::of_scope(scope_of(command)),
            Command::Timeline(TimelineCommand::Purge(scope)) => Self::of_scope(scope.clone()),
            Command::Session(SessionCommand::Destroy(_)) | Command::Deregister(_) => Self::of_sessions(true),
            Command::Register(registration) => Self::of_sessions(registration.checks.iter().any(Check::ends_sessions)),
            Command::Transaction(operations) => Self::of_operations(operations),
            _ => Self::default(),
        }
    }

    fn of_sessions(may_end_sessions: bool) -> Self {
        Self { scopes: Vec::new(), may_end_sessions }
    }

    pub fn of_scope(scope: Scope) -> Self {
        Self { scopes: vec![scope], may_end_sessions: false }
    }

    pub fn of_operations<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> Self {
        let mut written = Self::default();
        for operation in operations {
            match operation {
                Operation::Key(command) => written.scopes.push(scope_of(command)),
                Operation::Put(..) | Operation::Remove(..) | Operation::DestroySession(_) => {
                    written.may_end_sessions = true;
                }
                Operation::GetKey(_)
                | Operation::GetKeyOrEmpty(_)
                | Operation::GetTree(_)
                | Operation::CheckIndex(..)
                | Operation::CheckSession(..)
                | Operation::CheckAbsent(_)
                | Operation::Get(_) => {}
            }
        }
        written
    }

    /// Whether the write names a key with this prefix, or a tree around it.
    pub fn names_any_below(&self, prefix: &str) -> bool {
        self.scopes.iter().any(|scope| scope.key.starts_with(prefix) || scope.has(prefix))
    }
}

fn scope_of(command: &KeyCommand) -> Scope {
    Scope { key: command.key().into(), is_prefix: matches!(command, KeyCommand::DeleteTree(_)) }
}
