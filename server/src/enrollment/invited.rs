//! Decides whether an invitation admits a host under a name, and ends what the former host of that name had.

use lictor_acl::{
    host_token::{self, Purpose},
    invitation::Invitee,
};
use lictor_backend::forward::{AskError, DenialCause};
use lictor_base::time::Time;
use lictor_proto::internal::NodeSettings;
use lictor_registry::{
    command::{Command, Deregistration},
    model::{AGENTLESS_NODE, Node, SERF_HEALTH, SERVER_SERVICE, SecretDigest, Status},
    state::State,
};

use super::{Caller, EnrollmentService};

/// What becomes of the catalog's node with the name of an admitted host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// The host continues it, if there is one.
    Continues,
    /// It is removed, because the host would adopt the services of another one.
    Replaces,
}

impl EnrollmentService {
    /// Only the leader decides, because a refusal ends the new agent.
    pub(super) async fn check_invitation(
        &self,
        node: &str,
        secret: &str,
        caller: &Caller,
    ) -> Result<Admission, AskError> {
        self.reader.reach(self.consensus.read_index().await?).await;
        let denied = |reason: String| Err(AskError::Denied(DenialCause::Other, reason));
        if !self.config.enrollment.accepts_invitations || !self.authority.is_enabled() {
            return denied(
                "the leader accepts no invitations (set auto_config.allow_invitations on all servers)".into(),
            );
        }

        let state = self.reader.load();
        let token = state.access_token_by_secret(SecretDigest::of(secret)).filter(|own| own.is_valid_at(Time::now()));
        match token.and_then(|token| Invitee::of(token)) {
            None => {
                denied("the invitation has expired or was revoked (create another one with `lictor invite`)".into())
            }
            Some(Invitee::Node(invited)) if !invited.eq_ignore_ascii_case(node) => {
                denied(format!("the invitation is for the node {invited:?} (set -node to that name)"))
            }
            Some(Invitee::AnyNewNode) if !self.is_host(caller, node) => self.claim(&state, node).ok_or_else(|| {
                AskError::Denied(DenialCause::Other, format!(
                    "a node named {node:?} exists (choose another name with -node, or replace that node with an invitation from \
                     `lictor invite -node=NAME`)"
                ))
            }),
            Some(_) => Ok(Admission::Continues),
        }
    }

    /// How any invited host may take a name; `None` if it is in use.
    fn claim(&self, state: &State, name: &str) -> Option<Admission> {
        if name.eq_ignore_ascii_case(AGENTLESS_NODE) {
            return None;
        }
        let Some(node) = state.node(name) else { return Some(Admission::Continues) };
        let is_server = state.node_service(name, SERVER_SERVICE).is_some();
        let gossip = state.node_check(name, SERF_HEALTH).filter(|_| !is_server)?;
        if host_token::of_node(state, &self.config.acl.settings, name).is_empty() {
            return is_unregistered(state, node).then_some(Admission::Continues);
        }
        (gossip.status == Status::Critical).then_some(Admission::Replaces)
    }

    /// Returns the settings of an invited host, with new tokens.
    pub(super) async fn admit(&self, node: &str, admission: Admission) -> Result<NodeSettings, AskError> {
        // First, because only the former tokens allow another attempt to claim the name.
        if admission == Admission::Replaces {
            self.propose(Command::Deregister(Deregistration::Node(node.into()))).await?;
        }
        let former = host_token::removal(&self.reader.load(), &self.config.acl.settings, node);
        let settings = NodeSettings {
            agent_token: self.create_token(node, Purpose::Agent).await?,
            dns_token: self.create_token(node, Purpose::Dns).await?,
            consul_version: self.config.consul_version.name().into(),
            verify_server_hostname: true,
            ..self.common_settings()
        };
        // Last, so that a host keeps working if this request fails.
        if let Some(removal) = former {
            self.propose(Command::Access(removal)).await?;
        }
        Ok(settings)
    }
}

/// Whether only gossip has added this member to the catalog, as in a rebuilt cluster. Every agent adds tagged addresses.
pub(crate) fn is_unregistered(state: &State, member: &Node) -> bool {
    member.tagged_addresses.is_empty() && state.node_services(&member.name).next().is_none()
}
