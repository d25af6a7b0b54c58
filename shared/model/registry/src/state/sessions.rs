//! The tables of sessions, the implementation of each [`SessionCommand`], and the other ways a session can end.
//!
//! A session is bound to a node and to checks on it. If a command removes the node or such a check, or makes the check
//! critical, it also ends the session: at the same index, the session's locks are released (or its keys deleted) and
//! its prepared queries are deleted. The leader detects an expired time to live and destroys the session with a
//! command, since this module has no clock.
//!
//! A check of the kind `session` follows the sessions of its node that have the name in its definition: it passes when
//! one begins, and turns critical when the last one ends.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{Row, State, Topic, apply::Changes};
use crate::{
    command::{Refusal, SessionCommand},
    model::{Check, Index, Key, SESSION, Session, Status},
    state::replay::Rule,
};

#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    pub rows: OrdMap<Uuid, Arc<Session>>,
    /// By node.
    groups: OrdSet<(Key, Group, Uuid)>,
    /// The index of the last change of any session.
    pub index: Index,
    /// The index at which a session last ended. It applies to all sessions that do not exist.
    pub gone: Index,
}

/// Some sessions of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    All,
    Named(SmolStr),
    WithCheck(Key),
}

/// The entries of a session in [`Sessions::groups`].
fn groups_of(session: &Session) -> impl Iterator<Item = (Key, Group, Uuid)> {
    let checks = session.checks().map(|id| Group::WithCheck(id.key()));
    let groups = [Group::All, Group::Named(session.name.clone())].into_iter().chain(checks);
    groups.map(|group| (session.node.key(), group, session.id))
}

impl Sessions {
    /// The index of the session or, if it does not exist, the one at which a session last ended.
    pub fn index_of(&self, id: Uuid) -> Index {
        self.rows.get(&id).map_or(self.gone, |session| session.modify_index)
    }

    /// The IDs in order.
    fn in_group(&self, node: &Key, group: Group) -> impl Iterator<Item = Uuid> + use<'_> {
        let first = (node.clone(), group.clone(), Uuid::nil());
        self.groups.range(first..=(node.clone(), group, Uuid::max())).map(|(_, _, id)| *id)
    }

    fn on_node(&self, node: &Key) -> impl Iterator<Item = &Arc<Session>> + use<'_> {
        self.in_group(node, Group::All).filter_map(|id| self.rows.get(&id))
    }

    /// The index of the last change of a node's sessions.
    pub fn index_on(&self, node: &Key) -> Index {
        let begun = self.on_node(node).map(|session| session.modify_index).max();
        begun.unwrap_or_default().max(self.gone)
    }

    /// Inserts a row unchanged.
    pub fn put(&mut self, session: Arc<Session>) {
        self.groups.extend(groups_of(&session));
        self.rows.insert(session.id, session);
    }

    fn remove(&mut self, id: Uuid) -> Option<Arc<Session>> {
        let session = self.rows.remove(&id)?;
        for entry in groups_of(&session) {
            self.groups.remove(&entry);
        }
        Some(session)
    }
}

impl State {
    pub fn session(&self, id: Uuid) -> Option<&Arc<Session>> {
        self.sessions.rows.get(&id)
    }

    /// All sessions, by ID.
    pub fn sessions(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.sessions.rows.values()
    }

    /// The sessions bound to a node, by ID.
    pub fn node_sessions(&self, node: &str) -> Vec<Arc<Session>> {
        self.sessions.on_node(&Key::new(node)).cloned().collect()
    }

    pub(super) fn write_session(&mut self, command: &SessionCommand, changes: &mut Changes) -> Result<(), Refusal> {
        match command {
            SessionCommand::Create(session) => self.create_session(session, changes),
            SessionCommand::Destroy(id) => {
                self.end_session(*id, changes);
                Ok(())
            }
        }
    }

    fn create_session(&mut self, session: &Session, changes: &mut Changes) -> Result<(), Refusal> {
        if self.session(session.id).is_some() {
            return Ok(());
        }

        let node = self.node(&session.node).ok_or(Refusal::MissingNode)?.name.clone();
        for id in session.checks() {
            let check = self.node_check(&node, id).ok_or_else(|| Refusal::MissingCheck(id.clone()))?;
            if check.ends_sessions() && !self.follows_sessions(check) {
                return Err(Refusal::CriticalCheck(id.clone()));
            }
        }

        let row = Session { node, create_index: self.index, modify_index: self.index, ..session.clone() };
        self.touch_session(&row, changes);
        let row = Arc::new(row);
        self.sessions.put(row.clone());
        self.update_session_checks(&row, Status::Passing, "in force", changes);
        Ok(())
    }

    fn follows_sessions(&self, check: &Check) -> bool {
        check.kind == SESSION && !self.predates(Rule::SessionChecks)
    }

    fn update_session_checks(&mut self, session: &Session, status: Status, description: &str, changes: &mut Changes) {
        let checks = self.session_checks.below([&session.node, &session.name]);
        let checks =
            checks.filter(|check| self.follows_sessions(check) && check.definition.session_name == session.name);
        for check in checks.cloned().collect::<Vec<_>>() {
            let output = format!("Session '{}' {description}", session.id).into();
            let mut row = Check { output, ..Check::clone(&check) };
            row.set_result(status);
            self.register_check(&check.node, &row, changes);
        }
    }

    fn touch_session(&mut self, session: &Session, changes: &mut Changes) {
        self.sessions.index = self.index;
        let topics = [Topic::Sessions, Topic::Session(session.id), Topic::SessionsOf(session.node.key())];
        changes.touched.extend(topics);
    }

    /// Ends a session if it exists, and releases its locks.
    pub(super) fn end_session(&mut self, id: Uuid, changes: &mut Changes) {
        let Some(session) = self.sessions.remove(id) else { return };
        self.sessions.gone = self.index;
        self.touch_session(&session, changes);

        self.release_session_keys(&session, changes);
        self.end_queries_of(id, changes);
        if self.sessions.in_group(&session.node.key(), Group::Named(session.name.clone())).next().is_none() {
            self.update_session_checks(&session, Status::Critical, "is invalid", changes);
        }
    }

    /// Ends the sessions that depend on this row, after the row has changed.
    pub(super) fn end_sessions_of(&mut self, row: &Row, changes: &mut Changes) {
        let (node, group) = match row {
            Row::Check(check) if check.ends_sessions() => (&check.node, Group::WithCheck(check.id.key())),
            Row::CheckGone(node, id) => (node, Group::WithCheck(id.key())),
            Row::NodeGone(node) => (node, Group::All),
            _ => return,
        };
        let ended: Vec<Uuid> = self.sessions.in_group(&node.key(), group).collect();
        ended.into_iter().for_each(|id| self.end_session(id, changes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_only_its_own_sessions_until_they_end() {
        let mut sessions = Sessions::default();
        for (number, node, name, check) in
            [(1, "a", "x", "c"), (2, "A", "X", "C"), (3, "a", "x", "d"), (4, "b", "x", "c")]
        {
            let id = Uuid::from_u128(number);
            let session = Session {
                id,
                node: node.into(),
                name: name.into(),
                node_checks: vec![check.into()],
                ..Session::default()
            };
            sessions.put(Arc::new(session));
        }
        for (group, expected) in [
            (Group::All, &[1, 2, 3][..]),
            (Group::Named("x".into()), &[1, 3]),
            (Group::WithCheck(Key::new("c")), &[1, 2]),
        ] {
            let found: Vec<u128> = sessions.in_group(&Key::new("a"), group.clone()).map(|id| id.as_u128()).collect();
            assert_eq!(found, expected, "{group:?}");
        }

        (1..=4).for_each(|number| drop(sessions.remove(Uuid::from_u128(number))));
        assert!(sessions.groups.is_empty());
    }
}
