//! The tables of prepared queries, the implementation of each [`QueryCommand`], and the lookup by name.
//!
//! Every node has these tables, so it can execute queries itself. Tokens of queries stay on the servers: the rows on
//! other nodes only state that there is one ([`PreparedQuery::without_secret`]).
//!
//! A text in the form of an ID refers to the query with that ID. Otherwise it refers to the query with that name, in
//! any letter case, or else to the template with the longest name that is a prefix of the text.

pub(super) mod template;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, ordmap::DiffItem};
use uuid::Uuid;

use self::template::Renderer;
use super::{ChangedTopics, Row, State, Topic, apply::Changes, topic::common_prefix};
use crate::{
    command::{QueryCommand, Refusal},
    model::{Key, PreparedQuery},
};

/// Limit on the number of queries, since every node holds all of them.
pub(super) const MAX_QUERIES: u32 = 4096;
/// Length limit in bytes of a name to look up, since it is inserted into the texts of a template.
pub const MAX_QUERY_NAME_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Queries {
    pub rows: OrdMap<Uuid, Arc<PreparedQuery>>,
    /// Queries by name, including templates.
    names: OrdMap<Key, Uuid>,
    templates: OrdMap<Key, Renderer>,
    /// Sessions with the queries that are deleted with them.
    bound: OrdSet<(Uuid, Uuid)>,
}

impl Queries {
    /// Finds the template for a name.
    fn template(&self, name: &Key) -> Option<&Renderer> {
        // In sorted order, all prefixes of a text come before it, the longer ones later. An entry in between that is
        // not a prefix limits the length of the next candidate.
        let mut upper = name.as_str();
        loop {
            let (prefix, renderer) = self.templates.get_prev(upper)?;
            if name.as_str().starts_with(prefix.as_str()) {
                return Some(renderer);
            }
            upper = common_prefix(name.as_str(), prefix.as_str());
        }
    }

    fn put(&mut self, query: &Arc<PreparedQuery>) {
        self.remove(query.id);
        let name = Key::new(&query.name);
        if !query.name.is_empty() {
            self.names.insert(name.clone(), query.id);
        }
        if query.template.is_some() {
            self.templates.insert(name, Renderer::new(query.clone()));
        }
        if let Some(session) = query.session {
            self.bound.insert((session, query.id));
        }
        self.rows.insert(query.id, query.clone());
    }

    fn remove(&mut self, id: Uuid) {
        let Some(query) = self.rows.remove(&id) else { return };
        let name = Key::new(&query.name);
        self.names.remove(&name);
        if query.template.is_some() {
            self.templates.remove(&name);
        }
        if let Some(session) = query.session {
            self.bound.remove(&(session, id));
        }
    }

    fn bound_to(&self, session: Uuid) -> impl Iterator<Item = Uuid> {
        self.bound.range((session, Uuid::nil())..).take_while(move |(s, _)| *s == session).map(|(_, id)| *id)
    }
}

impl State {
    /// All prepared queries, by ID.
    pub fn queries(&self) -> impl Iterator<Item = &Arc<PreparedQuery>> {
        self.queries.rows.values()
    }

    /// The prepared query with this ID.
    pub fn query(&self, id: Uuid) -> Option<&Arc<PreparedQuery>> {
        self.queries.rows.get(&id)
    }

    /// Finds a prepared query by ID or name. A template is rendered for the name.
    ///
    /// # Errors
    /// [`IsTemplate`]: the text is the ID of a template, which cannot be executed.
    pub fn find_query(&self, id_or_name: &str) -> Result<Option<Arc<PreparedQuery>>, IsTemplate> {
        if id_or_name.is_empty() || id_or_name.len() > MAX_QUERY_NAME_BYTES {
            return Ok(None);
        }
        if let Some(query) = as_id(id_or_name).and_then(|id| self.query(id)) {
            return if query.template.is_some() { Err(IsTemplate) } else { Ok(Some(query.clone())) };
        }

        let name = Key::new(id_or_name);
        let named = self.queries.names.get(&name).and_then(|id| self.query(*id));
        if let Some(query) = named.filter(|query| query.template.is_none()) {
            return Ok(Some(query.clone()));
        }
        Ok(self.queries.template(&name).map(|renderer| Arc::new(renderer.render(id_or_name))))
    }

    pub(super) fn write_query(&mut self, command: &QueryCommand, changes: &mut Changes) -> Result<(), Refusal> {
        match command {
            QueryCommand::Create(query) if self.query(query.id).is_some() => Ok(()),
            QueryCommand::Create(query) => {
                if u32::try_from(self.queries.rows.len()).is_ok_and(|count| count >= MAX_QUERIES) {
                    return Err(Refusal::TooManyQueries(MAX_QUERIES));
                }
                self.set_query(query, None, changes)
            }
            QueryCommand::Update(query) => {
                let old = self.query(query.id).cloned().ok_or(Refusal::NoQuery(query.id))?;
                self.set_query(query, Some(&old), changes)
            }
            QueryCommand::Delete(id) => {
                self.query(*id).ok_or(Refusal::NoQuery(*id))?;
                self.change(Row::QueryGone(*id), changes);
                Ok(())
            }
        }
    }

    fn set_query(
        &mut self,
        query: &PreparedQuery,
        old: Option<&PreparedQuery>,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        self.refuse_taken_query_name(query)?;
        if let Some(session) = query.session.filter(|session| self.session(*session).is_none()) {
            return Err(Refusal::NoSession(session));
        }

        let create_index = old.map_or(self.index, |old| old.create_index);
        let row = PreparedQuery { create_index, modify_index: self.index, ..query.clone() };
        if let Some(old) = old {
            let unchanged = PreparedQuery { modify_index: old.modify_index, ..row.clone() };
            if unchanged == *old {
                return Ok(());
            }
        }

        let row = Arc::new(row);
        self.put(&Row::Query(row.clone()), &mut changes.touched);
        changes.push_row(Row::Query(row.without_secret()));
        Ok(())
    }

    fn refuse_taken_query_name(&self, query: &PreparedQuery) -> Result<(), Refusal> {
        let key = Key::new(&query.name);
        let of_another = |id: Uuid| id != query.id;
        if query.name.is_empty() {
            let taken = self.queries.templates.get(&key).is_some_and(|template| of_another(template.query().id));
            return if query.template.is_some() && taken { Err(Refusal::TemplateForAllTaken) } else { Ok(()) };
        }
        if self.queries.names.get(&key).is_some_and(|id| of_another(*id)) {
            return Err(Refusal::QueryNameTaken(query.name.clone()));
        }
        // A lookup tries IDs first, so this name would never be found.
        if as_id(&query.name).is_some_and(|id| self.query(id).is_some()) {
            return Err(Refusal::QueryNameIsId(query.name.clone()));
        }
        Ok(())
    }

    /// The changes since an earlier state, without secrets.
    pub(super) fn changed_queries<'a>(&'a self, since: &'a Self) -> impl Iterator<Item = Row> + 'a {
        since.queries.rows.diff(&self.queries.rows).map(|change| match change {
            DiffItem::Add(_, query) | DiffItem::Update { new: (_, query), .. } => Row::Query(query.without_secret()),
            DiffItem::Remove(id, _) => Row::QueryGone(*id),
        })
    }

    /// Deletes the queries that are bound to a session.
    pub(super) fn end_queries_of(&mut self, session: Uuid, changes: &mut Changes) {
        let ended: Vec<Uuid> = self.queries.bound_to(session).collect();
        ended.into_iter().for_each(|id| self.change(Row::QueryGone(id), changes));
    }

    /// Inserts a row unchanged.
    pub(super) fn put_query(&mut self, query: &Arc<PreparedQuery>, touched: &mut ChangedTopics) {
        self.queries.put(query);
        self.touch_query(query.id, touched);
    }

    pub(super) fn remove_query(&mut self, id: Uuid, touched: &mut ChangedTopics) {
        self.queries.remove(id);
        self.indexes.queries_gone = self.index;
        self.touch_query(id, touched);
    }

    fn touch_query(&mut self, id: Uuid, touched: &mut ChangedTopics) {
        self.indexes.queries = self.index;
        touched.extend([Topic::Queries, Topic::Query(id)]);
    }
}

/// Parses an ID in its canonical form.
fn as_id(text: &str) -> Option<Uuid> {
    if text.len() == 36 { Uuid::try_parse(text).ok() } else { None }
}

/// The requested ID belongs to a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a prepared query template can only be asked by a name, not by its ID")]
pub struct IsTemplate;
