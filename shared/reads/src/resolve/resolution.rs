//! The answer to a [`Question`](crate::Question). "No instance", "I cannot tell" and "you may not ask" are three results.

use std::sync::Arc;

use lictor_acl::Denial;
use lictor_backend::BackendError;
use lictor_registry::{
    model::{Index, Status},
    state::{Instance, Policies},
};
use smol_str::SmolStr;

use crate::{Confirmed, LookupError, Reply, ServiceSettings, ViewFault};

pub type Resolution = Result<Known, Unresolved>;

/// Why a question has no answer. No interface may encode that as an empty one.
#[derive(Debug, thiserror::Error)]
pub enum Unresolved {
    #[error(transparent)]
    Unknown(Unknown),
    /// This node does not accept the caller's token, or that of the prepared query.
    #[error(transparent)]
    Denied(#[from] Denial),
}

/// Why the instances are not known.
#[derive(Debug, thiserror::Error)]
pub enum Unknown {
    #[error(transparent)]
    View(#[from] ViewFault),
    /// None of these instances is served, but there may be others.
    #[error(
        "this agent finds no instance, but may lack some: it has no leader, or its new cluster has restored no snapshot yet"
    )]
    Incomplete(Box<Known>),
    #[error(transparent)]
    Servers(#[from] LookupError),
}

impl Unresolved {
    /// None of these instances is served, but there may be others.
    pub fn incomplete(known: Known) -> Self {
        Self::Unknown(Unknown::Incomplete(Box::new(known)))
    }

    /// The result for a stream, whose client keeps its last instances after an error. It must not keep one that lacks its role.
    pub fn for_stream(self) -> Resolution {
        match self {
            Self::Unknown(Unknown::Incomplete(known)) if known.is_role_uncertain => Ok(*known),
            other => Err(other),
        }
    }

    /// Whether servers are needed and do not answer. An earlier result may then still be right.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unknown(Unknown::Servers(error)) if error.is_outage())
    }
}

impl From<ViewFault> for Unresolved {
    fn from(fault: ViewFault) -> Self {
        Self::Unknown(fault.into())
    }
}

impl From<LookupError> for Unresolved {
    fn from(error: LookupError) -> Self {
        Self::Unknown(error.into())
    }
}

impl From<BackendError> for Unresolved {
    fn from(error: BackendError) -> Self {
        LookupError::from(error).into()
    }
}

/// The instances behind a name, possibly none.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// Empty if the prepared query is missing.
    pub service: SmolStr,
    /// The datacenter of the instances, if it is another one.
    pub datacenter: Option<SmolStr>,
    pub missing: Option<Missing>,
    /// The index of the view, or the last change of a prepared query and its service. 0 for remote instances.
    pub index: Index,
    /// `None` if the view has answered. Otherwise it does not report changes.
    pub confirmed: Option<Confirmed>,
    /// The response to a prepared query that another node has executed.
    pub reply: Option<Reply>,
    /// The lookup policies that have applied.
    pub policies: Policies,
    /// The TTL that a prepared query sets; empty: none.
    pub dns_ttl: SmolStr,
    /// Whether a prepared query has asked for the nearest instances first.
    pub is_by_distance: bool,
    /// Whether there is a hint against each served instance. They are served because no other one was found.
    pub is_doubted: bool,
    /// Whether no instance is known to have the requested role, but one may have it. Clients must drop its former holder.
    pub is_role_uncertain: bool,
    pub(crate) instances: Vec<Candidate>,
}

/// The part of a name that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    Datacenter,
    Query,
}

impl Known {
    pub(crate) fn missing(missing: Missing) -> Self {
        Self { missing: Some(missing), ..Self::default() }
    }

    /// The instances that the caller gets: in the catalog's order, or in that of the prepared query.
    pub fn served(&self) -> impl Iterator<Item = &Candidate> {
        self.instances.iter().filter(|candidate| candidate.standing.is_served())
    }

    /// All instances, also those that the caller must not see.
    pub fn candidates(&self) -> &[Candidate] {
        &self.instances
    }

    pub fn standings(&self) -> impl Iterator<Item = Standing> + Clone {
        self.instances.iter().map(|candidate| candidate.standing)
    }

    pub fn is_empty(&self) -> bool {
        self.served().next().is_none()
    }

    /// Whether an instance is served that has no hint against it. Otherwise a prepared query fails over.
    pub(crate) fn has_trusted(&self) -> bool {
        !self.is_doubted && !self.is_empty()
    }

    /// The settings in the metadata of the instances that match, healthy or not.
    pub fn settings(&self) -> ServiceSettings {
        let matching = self.instances.iter().filter(|candidate| candidate.standing.is_matching());
        ServiceSettings::of(matching.map(|candidate| &*candidate.instance))
    }
}

/// An instance, and what a lookup does with it.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub instance: Arc<Instance>,
    pub standing: Standing,
}

impl Candidate {
    /// Its share of the calls. A critical check does not count if protection or the query overrides it.
    pub fn weight(&self) -> u32 {
        if !matches!(self.standing, Standing::Served | Standing::Protected) {
            return self.instance.weight();
        }
        let weights = self.instance.service.effective_weights();
        let has_warning = self.instance.checks.iter().any(|check| check.status == Status::Warning);
        if has_warning { weights.warning } else { weights.passing }
    }
}

/// What a lookup does with an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The caller may not read it.
    Hidden,
    LacksTag,
    LacksPort,
    /// A filter or a condition of the prepared query excludes it.
    Filtered,
    /// It would be served, but the interface cannot pass its address on.
    InvalidAddress,
    /// A check, a drain or a hint leaves it out.
    Unhealthy,
    /// It is healthy, but nearby instances are served instead.
    Distant,
    Served,
    /// Its node has vanished, and it is served because many have (`discovery_protection`).
    Protected,
    /// It is unhealthy, and served because all are.
    LastResort,
}

impl Standing {
    #[must_use]
    pub fn is_served(self) -> bool {
        matches!(self, Self::Served | Self::Protected | Self::LastResort)
    }

    /// Whether the question is about this instance.
    #[must_use]
    pub fn is_matching(self) -> bool {
        !matches!(self, Self::Hidden | Self::LacksTag | Self::LacksPort | Self::Filtered)
    }
}
