//! Questions about data that a partial view does not have (`catalog_copy`).
//!
//! A service or a node is copied when it is asked for, and the question is then answered again. What concerns the whole
//! catalog comes from a server, through this node's HTTP interface, as a small state from which the question is answered.

use std::sync::Arc;

use lictor_acl::{Credential, Rights};
use lictor_backend::Backend;
use lictor_catalog::{
    model::{Key, PreparedQuery},
    state::{State, Topic},
    view::Reader,
};
use smol_str::SmolStr;

use super::{
    Settings,
    other_datacenters::{LookupPermit, RemoteQuery, RemoteSubject},
    question::Subject,
};

/// Data that an answer needs and the state does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingData {
    /// A service or a node.
    Copy(Topic),
    /// Rows that only a server can select.
    Rows(RemoteSubject),
}

/// Whether a prepared query needs coordinates or mesh proxies that the state does not have.
pub(super) fn needs_server(state: &State, query: &PreparedQuery) -> bool {
    state.is_partial() && (query.service.connect || !query.service.near.is_empty())
}

impl MissingData {
    /// What the state lacks to answer a question about this subject. Marks the service or the node as used. One that `rights`
    /// hide is not needed.
    pub(super) fn of(state: &State, subject: &Subject, settings: &Settings, rights: Option<&Rights>) -> Option<Self> {
        // A prepared query may have a token of its own.
        let rights = rights.filter(|_| !matches!(subject, Subject::Query { .. }));
        let is_hidden = |topic: &Topic| rights.is_some_and(|rights| !rights.sees_topic(topic));
        let is_own = |datacenter: &Option<SmolStr>| {
            datacenter.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&settings.datacenter))
        };
        let needed = match subject {
            Subject::Service { name, datacenter, .. } if is_own(datacenter) => {
                Self::Copy(Topic::Service(Key::new(name)))
            }
            Subject::Node { name, datacenter } if is_own(datacenter) => Self::Copy(Topic::Node(Key::new(name))),
            Subject::Query { name, datacenter } if is_own(datacenter) => {
                let query = state.find_query(name).ok()??;
                if needs_server(state, &query) {
                    return None;
                }
                Self::Copy(Topic::Service(Key::new(&query.service.service)))
            }
            Subject::Connect { name, datacenter } if is_own(datacenter) => {
                Self::Rows(RemoteSubject::Connect(name.clone()))
            }
            Subject::Reverse(Some(network)) => Self::Rows(RemoteSubject::Address(network.single()?)),
            _ => return None,
        };
        let is_there = match &needed {
            Self::Copy(topic) => state.covers(topic) || is_hidden(topic),
            Self::Rows(_) => !state.is_partial(),
        };
        (!is_there).then_some(needed)
    }

    /// The rows for a question about this subject, at a node that has no view.
    pub(super) fn without_view(subject: &Subject, settings: &Settings) -> Option<Self> {
        let (subject, datacenter) = match subject {
            Subject::Service { name, datacenter, .. } => (RemoteSubject::Service(name.clone()), datacenter),
            Subject::Node { name, datacenter } => (RemoteSubject::Node(name.clone()), datacenter),
            Subject::Connect { name, datacenter } => (RemoteSubject::Connect(name.clone()), datacenter),
            Subject::Reverse(Some(network)) => (RemoteSubject::Address(network.single()?), &None),
            _ => return None,
        };
        let is_own = datacenter.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&settings.datacenter));
        is_own.then_some(Self::Rows(subject))
    }

    /// Gets the data, and returns a state with it. `None` if no server answers.
    pub(super) async fn get(
        self,
        reader: &Reader,
        backend: &dyn Backend,
        lookup: &LookupPermit,
        settings: &Settings,
        by: &Credential,
    ) -> Option<Arc<State>> {
        match self {
            Self::Copy(topic) => backend.copy(reader, &topic).await.ok(),
            Self::Rows(subject) => {
                let query = RemoteQuery { datacenter: settings.datacenter.clone(), subject };
                match lookup.ask(&query, by).await {
                    Some(rows) => Some(Arc::new(rows?.state)),
                    // Most addresses are not in the registry. The recursors must still be asked about them.
                    None if matches!(query.subject, RemoteSubject::Address(_)) => {
                        Some(Arc::new(reader.load().assume_whole()))
                    }
                    None => None,
                }
            }
        }
    }
}
