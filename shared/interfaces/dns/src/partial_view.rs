//! Questions about data that a partial view does not have (`catalog_copy`).
//!
//! A service or a node is copied when it is asked for, and the question is then answered again. What concerns the whole
//! catalog comes from a server, as a small state from which the question is answered.

use std::sync::Arc;

use lictor_acl::{Credential, Rights};
use lictor_config::dns::Settings;
use lictor_reads::{Lookup, LookupSubject, Reads, Source};
use lictor_registry::{
    model::{Key, PreparedQuery},
    state::{State, Topic},
};
use smol_str::SmolStr;

use super::{other_datacenters::look_up, question::Subject};

/// Data that an answer needs and the state does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingData {
    /// A service or a node.
    Copy(Topic),
    /// Rows that only a server can select.
    Rows(LookupSubject),
}

/// Whether a prepared query needs coordinates or mesh proxies that the state does not have.
pub(super) fn needs_server(state: &State, query: &PreparedQuery) -> bool {
    state.is_partial() && (query.service.connect || !query.service.near.is_empty())
}

impl MissingData {
    /// What the state lacks to answer a question about this subject. Marks the service or the node as used. Data that
    /// `rights` hide is not needed.
    pub(super) fn of(state: &State, subject: &Subject, settings: &Settings, rights: Option<&Rights>) -> Option<Self> {
        if let Subject::Query { name, datacenter } = subject {
            let query = state
                .find_query(name)
                .ok()?
                .filter(|query| is_own(datacenter, settings) && !needs_server(state, query))?;
            let service = Topic::Service(Key::new(&query.service.service));
            // The caller's permissions do not count: the query may have its own token.
            return (!state.covers(&service)).then_some(Self::Copy(service));
        }
        let rows = local_rows(subject, settings)?;
        let topic = rows.topic();
        match Source::of(state, std::slice::from_ref(&topic), rights) {
            Source::View | Source::Hidden => None,
            Source::Copy => Some(Self::Copy(topic)),
            Source::Server => Some(Self::Rows(rows)),
        }
    }

    /// The rows for a question about this subject, at a node that has no view.
    pub(super) fn without_view(subject: &Subject, settings: &Settings) -> Option<Self> {
        local_rows(subject, settings).map(Self::Rows)
    }

    /// Gets the data, and returns a state with it. `None` if no server answers.
    pub(super) async fn get(self, reads: &Reads, token: &Credential, has_other_names: bool) -> Option<Arc<State>> {
        let Reads { reader, backend, settings, .. } = reads;
        match self {
            Self::Copy(topic) => backend.copy(reader, &topic).await.ok(),
            Self::Rows(subject) => {
                let lookup = Lookup { datacenter: settings.datacenter.as_str().into(), subject };
                match look_up(reads, &lookup, token).await {
                    Ok(rows) => Some(Arc::new(rows?.state)),
                    // Most addresses are not in the registry. The recursors must still be asked about them.
                    Err(_) if has_other_names && matches!(lookup.subject, LookupSubject::Address(_)) => {
                        Some(Arc::new(reader.load().assume_whole()))
                    }
                    Err(_) => None,
                }
            }
        }
    }
}

/// The rows of this datacenter that a question needs. `None` if it needs none, or is a prepared query.
fn local_rows(subject: &Subject, settings: &Settings) -> Option<LookupSubject> {
    let (rows, datacenter) = match subject {
        Subject::Service { name, datacenter, .. } => (LookupSubject::Service(name.clone()), datacenter),
        Subject::Node { name, datacenter } => (LookupSubject::Node(name.clone()), datacenter),
        Subject::Connect { name, datacenter } => (LookupSubject::Connect(name.clone()), datacenter),
        Subject::Reverse(network) => (LookupSubject::Address(network.as_ref()?.single()?), &None),
        Subject::Query { .. }
        | Subject::Parent { .. }
        | Subject::Address(_)
        | Subject::NoAddress
        | Subject::Unknown
        | Subject::Elsewhere => return None,
    };
    is_own(datacenter, settings).then_some(rows)
}

fn is_own(datacenter: &Option<SmolStr>, settings: &Settings) -> bool {
    datacenter.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&settings.datacenter))
}
