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
use uuid::Uuid;

use super::{Row, State, Topic, apply::Changes};
use crate::{
    command::{Refusal, SessionCommand},
    level::Feature,
    model::{Check, Index, Key, NodeName, SESSION, Session, Status},
};

#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    pub rows: OrdMap<Uuid, Arc<Session>>,
    by_node: OrdSet<(Key, Uuid)>,
    /// The index of the last change of any session.
    pub index: Index,
    /// The index at which a session last ended. It applies to all sessions that do not exist.
    pub gone: Index,
}

impl Sessions {
    /// The index of the session or, if it does not exist, the one at which a session last ended.
    pub fn index_of(&self, id: Uuid) -> Index {
        self.rows.get(&id).map_or(self.gone, |session| session.modify_index)
    }

    fn on_node<'a>(&'a self, node: &'a Key) -> impl Iterator<Item = &'a Arc<Session>> {
        let ids = self.by_node.range((node.clone(), Uuid::nil())..).take_while(move |(n, _)| n == node);
        ids.filter_map(|(_, id)| self.rows.get(id))
    }

    /// The index of the last change of a node's sessions.
    pub fn index_on(&self, node: &Key) -> Index {
        let begun = self.on_node(node).map(|session| session.modify_index).max();
        begun.unwrap_or_default().max(self.gone)
    }

    /// Inserts a row unchanged.
    pub fn put(&mut self, session: Arc<Session>) {
        self.by_node.insert((session.node.key(), session.id));
        self.rows.insert(session.id, session);
    }

    fn remove(&mut self, id: Uuid) -> Option<Arc<Session>> {
        let session = self.rows.remove(&id)?;
        self.by_node.remove(&(session.node.key(), id));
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
            if check.status == Status::Critical && !self.follows_sessions(check) {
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
        check.kind == SESSION && self.level().has(Feature::SessionChecks)
    }

    fn update_session_checks(&mut self, session: &Session, status: Status, description: &str, changes: &mut Changes) {
        let checks = self.node_checks(&session.node);
        let checks =
            checks.filter(|check| self.follows_sessions(check) && check.definition.session_name == session.name);
        for check in checks.cloned().collect::<Vec<_>>() {
            let output = format!("Session '{}' {description}", session.id).into();
            self.register_check(&check.node, &Check { status, output, ..Check::clone(&check) }, changes);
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
        if self.sessions.on_node(&session.node.key()).all(|other| other.name != session.name) {
            self.update_session_checks(&session, Status::Critical, "is invalid", changes);
        }
    }

    /// Ends the sessions that depend on this row, after the row has changed.
    pub(super) fn end_sessions_of(&mut self, row: &Row, changes: &mut Changes) {
        let ended: Vec<Uuid> = match row {
            Row::Check(check) if check.status == Status::Critical => self.sessions_with_check(&check.node, &check.id),
            Row::CheckGone(node, id) => self.sessions_with_check(node, id),
            Row::NodeGone(node) => self.sessions.on_node(&node.key()).map(|session| session.id).collect(),
            _ => return,
        };
        ended.into_iter().for_each(|id| self.end_session(id, changes));
    }

    fn sessions_with_check(&self, node: &NodeName, check: &str) -> Vec<Uuid> {
        let node = node.key();
        let check = Key::new(check);
        let bound = self.sessions.on_node(&node).filter(|session| session.checks().any(|id| id.key() == check));
        bound.map(|session| session.id).collect()
    }
}
