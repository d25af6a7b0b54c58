//! The inputs of an answer other than its question, the state and the settings.

use std::{net::IpAddr, sync::Arc};

use lictor_acl::{Level, Resource, Rights};
use lictor_reads::{Known, Question};
use lictor_registry::{model::Node, state::Instance};
use rand::{Rng, seq::SliceRandom};
use smol_str::SmolStr;

use super::Selection;

/// The circumstances of one query: its client, the source of its data, and the order of instances.
pub(crate) struct QueryContext<R> {
    pub random: R,
    /// The position of the first instance in the catalog's order, modulo their number; `None`: random.
    pub first: Option<usize>,
    /// The number of records that are useful, at least 1: one more than fits into the response.
    pub max_records: usize,
    /// The client's address according to the query's client subnet option (RFC 7871). Prepared
    /// queries can sort by distance from it.
    pub requester: Option<IpAddr>,
    /// The caller's permissions; `None`: no restriction.
    pub rights: Option<Arc<Rights>>,
    /// Whether a name may be missing only because the servers are out of reach.
    pub may_miss_names: bool,
    /// Whether the servers have the data for this datacenter's names, because this node has no view.
    pub asks_servers: bool,
    /// Whether the state has only the rows that a server has sent for the question, and so lacks the targets of
    /// aliases.
    pub has_only_subject: bool,
    /// The question for which the answer has waited, and its instances.
    pub awaited: Option<(Box<Question<'static>>, Box<Known>)>,
    /// The nodes of these instances, which their host names may refer to.
    pub awaited_nodes: Vec<Arc<Node>>,
    /// Whether the query has the form of a C library's: see `empty_names`.
    pub is_stub: bool,
    /// Set by the answer: the service of this datacenter that the question is about, for counting.
    pub service: Option<SmolStr>,
    /// Set by an answer about a service. The caller may pass it to the same question while that answer is valid.
    pub selection: Option<Arc<Selection>>,
}

impl<R: Rng> QueryContext<R> {
    pub fn new(random: R, first: Option<usize>) -> Self {
        Self {
            random,
            first,
            max_records: usize::MAX,
            requester: None,
            rights: None,
            may_miss_names: false,
            asks_servers: false,
            has_only_subject: false,
            awaited: None,
            awaited_nodes: Vec::new(),
            is_stub: false,
            service: None,
            selection: None,
        }
    }

    pub fn sees(&self, instance: &Instance) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees_instance(&instance.node.name, &instance.service.name))
    }

    pub fn sees_node(&self, node: &Node) -> bool {
        self.may_read_node(&node.name)
    }

    pub fn may_read_node(&self, name: &str) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.allow(Resource::Node, Level::Read, name))
    }

    /// Shuffles the instances. If `first` is set, that instance comes first.
    pub(super) fn shuffle<T>(&mut self, instances: &mut [T]) {
        match self.first {
            Some(first) if !instances.is_empty() => {
                instances.swap(0, first % instances.len());
                instances[1..].shuffle(&mut self.random);
            }
            _ => instances.shuffle(&mut self.random),
        }
    }
}
