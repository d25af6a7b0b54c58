//! Finds the data of a state that Consul lacks after it has restored the archive.

use std::{fmt, sync::Arc};

use lictor_registry::{
    model::{AGENTLESS_NODE, Check},
    state::State,
};

use super::{super::mesh, access};

/// The most rows that a message names. It has to fit into an HTTP header.
const MAX_NAMED: usize = 5;
/// The most characters of each name.
const MAX_NAME_CHARACTERS: usize = 128;

/// Something that is left out, with the affected rows. `Display` gives a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Omission {
    /// Tokens of which the servers know only the digest. Consul looks tokens up by their secrets.
    Tokens(Vec<String>),
    /// The numbers of results after which checks change their status.
    Thresholds(Vec<String>),
    /// What checks expect of a response, and the tags that they decide about.
    TagsAndExpectations(Vec<String>),
    /// Drains, by their services. Nothing would end them in Consul.
    Drains(Vec<String>),
    /// The definitions of the cluster's own checks. No agent would register them again.
    Definitions(Vec<String>),
    /// Parts of the service mesh.
    Mesh(Vec<String>),
}

/// Lists what [`write`](super::write) leaves out of this state, or writes only for Lictor.
pub fn omissions(state: &State) -> Vec<Omission> {
    let tokens = state.access_tokens().filter(|token| access::secret(token).is_none());
    let tokens: Vec<_> = tokens.map(|token| token.accessor.to_string()).collect();

    let name = |check: &Arc<Check>| format!("{}/{}", check.node.0, check.id.0);
    let checks = state.checks().filter(|check| has_thresholds(check)).map(name).collect();
    let is_extended = |check: &&Arc<Check>| check.any_definition().has_tag_or_expectations();
    let extended = Omission::TagsAndExpectations(state.checks().filter(is_extended).map(name).collect());
    let agentless = state.node_checks(AGENTLESS_NODE).filter(|check| check.runs.is_some()).map(name).collect();

    let drains = Omission::Drains(state.drains().map(|drain| drain.selector.service.to_string()).collect());
    let all = [
        Omission::Tokens(tokens),
        Omission::Thresholds(checks),
        extended,
        drains,
        Omission::Definitions(agentless),
        Omission::Mesh(mesh::omissions(state)),
    ];
    all.into_iter().filter(|omission| !omission.rows().is_empty()).collect()
}

fn has_thresholds(check: &Check) -> bool {
    let definition = &check.definition;
    [definition.success_before_passing, definition.failures_before_warning, definition.failures_before_critical]
        != [0; 3]
}

impl Omission {
    /// The accessor IDs of tokens, `NODE/ID` of checks, the services of drains, or parts of the mesh.
    pub fn rows(&self) -> &[String] {
        match self {
            Self::Tokens(rows)
            | Self::Thresholds(rows)
            | Self::TagsAndExpectations(rows)
            | Self::Drains(rows)
            | Self::Definitions(rows)
            | Self::Mesh(rows) => rows,
        }
    }
}

impl fmt::Display for Omission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (part, noun, advice) = match self {
            Self::Tokens(_) => (
                "",
                "token",
                "The servers know only the digests of secrets that come from a snapshot of Lictor. Create these tokens \
                 again in Consul, with `consul acl token create -accessor=ID -secret=SECRET`",
            ),
            Self::Thresholds(_) => (
                "SuccessBeforePassing, FailuresBeforeWarning and FailuresBeforeCritical of ",
                "check",
                "Consul has no such fields; set them where the checks run",
            ),
            Self::TagsAndExpectations(_) => (
                "Tag, ExpectStatus and ExpectBody of ",
                "check",
                "Consul has no such fields, and the tags stay as they are now; replace these checks",
            ),
            Self::Definitions(_) => {
                ("the definitions of ", "check", "After a restore in Consul, register their services again")
            }
            Self::Mesh(_) => ("", "mesh record", "Set up in Consul what you still need of that"),
            Self::Drains(_) => ("", "drain", "In Consul, use `consul maint` on the hosts of these instances"),
        };

        let count = self.rows().len();
        let named = self.rows().iter().take(MAX_NAMED).map(|name| format!("{name:.MAX_NAME_CHARACTERS$}"));
        let rest = (count > MAX_NAMED).then(|| format!("and {} more", count - MAX_NAMED));
        let named = named.chain(rest).collect::<Vec<_>>().join(", ");
        let plural = if count == 1 { "" } else { "s" };
        let loss = match self {
            Self::Tokens(_) | Self::Drains(_) | Self::Mesh(_) => "the snapshot omits",
            Self::Thresholds(_) | Self::TagsAndExpectations(_) | Self::Definitions(_) => "Consul does not restore",
        };
        write!(formatter, "{loss} {part}{count} {noun}{plural} ({named}). {advice}")
    }
}
