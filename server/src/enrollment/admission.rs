//! Admits invited and introduced hosts. The registry has the rules; only the leader asks it, because a refusal ends an agent.

use lictor_backend::forward::{AskError, DenialCause};
use lictor_base::time::Time;
use lictor_proto::internal::NodeSettings;
use lictor_registry::{
    command::{Applicant, Command, HostClaim, HostCommand, Outcome},
    level::ClusterLevel,
    model::{
        AccessToken, Grants, NodeIdentity, NodeName, Secret, SecretDigest, TokenPurpose,
        timeline::{Author, Cause, Sender},
    },
    state::HostError,
};
use uuid::Uuid;

use super::EnrollmentService;

impl EnrollmentService {
    /// Returns the accessor ID of the token with this secret. [`Self::admit_invited`] checks whom it invites.
    pub(super) async fn find_invitation(&self, secret: &str) -> Result<Uuid, AskError> {
        self.catch_up().await?;
        if !self.config.enrollment.accepts_invitations || !self.authority.is_enabled() {
            let reason = "the leader accepts no invitations (set auto_config.allow_invitations on all servers)";
            return Err(AskError::Denied(DenialCause::Other, reason.into()));
        }
        let accessor = self.reader.load().access_token_by_secret(SecretDigest::of(secret)).map(|token| token.accessor);
        accessor.ok_or_else(|| denial(&HostError::NoInvitation))
    }

    /// Fails for a host that was removed or replaced.
    pub(super) async fn refuse_ended(&self, applicant: &Applicant) -> Result<(), AskError> {
        let check = || self.reader.load().check_not_ended(applicant, None);
        if check().is_err() {
            // This server may have missed a later admission.
            self.catch_up().await?;
        }
        check().map_err(|error| denial(&error))
    }

    /// Fails if the name belongs to an admitted host, and the applicant does not prove to be that.
    pub(super) fn refuse_other_host(&self, applicant: &Applicant) -> Result<(), AskError> {
        let state = self.reader.load();
        let Some(host) = state.current_host(&applicant.name) else { return Ok(()) };
        // An operator may have deleted that token, and given the host another one.
        let has_proof = host.tokens.iter().any(|token| token.purpose == TokenPurpose::Agent);
        if !self.authority.is_enabled() || !has_proof || applicant.proves_to_be(host) {
            return Ok(());
        }

        let name = applicant.name.as_str();
        let reason = format!(
            "only the invited host {name:?} gets a certificate in its name (choose another name, use an invitation from \
             `lictor invite -node=NAME`, or end that host's tokens with `lictor force-leave -prune`)"
        );
        Err(AskError::Denied(DenialCause::Other, reason))
    }

    /// Returns the settings of an invited host, with new tokens.
    pub(super) async fn admit_invited(
        &self,
        applicant: &Applicant,
        invitation: Uuid,
    ) -> Result<NodeSettings, AskError> {
        let settings = NodeSettings {
            agent_token: Uuid::new_v4().to_string(),
            dns_token: Uuid::new_v4().to_string(),
            consul_version: self.config.consul_version.name().into(),
            verify_server_hostname: true,
            ..self.common_settings()
        };
        let claim = HostClaim {
            applicant: applicant.clone(),
            invitation: Some(invitation),
            agent_token: self.new_token(&applicant.name, TokenPurpose::Agent, &settings.agent_token),
            dns_token: Some(self.new_token(&applicant.name, TokenPurpose::Dns, &settings.dns_token)),
        };
        self.admit(claim).await?;
        Ok(settings)
    }

    /// Returns the settings of an introduced host. The same host gets the same token again.
    pub(super) async fn admit_introduced(&self, applicant: &Applicant) -> Result<NodeSettings, AskError> {
        if !self.authority.is_enabled() {
            return Ok(self.common_settings());
        }
        self.catch_up().await?;
        if let Some(agent_token) = self.unchanged_agent_token(applicant) {
            return Ok(NodeSettings { agent_token, ..self.common_settings() });
        }

        let secret = Uuid::new_v4().to_string();
        let agent_token = self.new_token(&applicant.name, TokenPurpose::Agent, &secret);
        self.admit(HostClaim { applicant: applicant.clone(), invitation: None, agent_token, dns_token: None }).await?;
        Ok(NodeSettings { agent_token: secret, ..self.common_settings() })
    }

    async fn admit(&self, claim: HostClaim) -> Result<(), AskError> {
        // An agent may repeat a refused claim, which must not fill the log.
        self.reader.base().check_admission(&claim, Time::now()).map_err(|error| denial(&error))?;

        let Applicant { name, address, .. } = claim.applicant.clone();
        let invitation = claim.invitation;
        let author =
            Author { cause: Cause::Request, token: invitation, sender: Sender { node: name.clone(), address } };
        let written = self.consensus.propose(Command::Host(HostCommand::Admit(Box::new(claim))).by(author)).await?;
        self.reader.reach(written.index).await;
        // The agent repeats a claim that has lost a race, and then gets a denial.
        if let Outcome::Refused(refusal) = written.outcome {
            return Err(AskError::Rejected(format!("cannot admit the node: {refusal}")));
        }

        let invitation = invitation.map(tracing::field::display);
        tracing::info!(node = %name, address = address.map(tracing::field::display), invitation, "host admitted");
        Ok(())
    }

    async fn catch_up(&self) -> Result<(), AskError> {
        self.reader.reach(self.consensus.read_index().await?).await;
        // Older data gets its hosts and invitations only with the rise.
        if self.reader.load().level() < ClusterLevel::FLOOR {
            return Err(AskError::Unsent("the leader has not raised the cluster's level yet".into()));
        }
        Ok(())
    }

    fn new_token(&self, node: &NodeName, purpose: TokenPurpose, secret: &str) -> AccessToken {
        AccessToken {
            description: purpose.description(node),
            grants: self.grants(node, purpose),
            // Only the primary datacenter creates global tokens. Elsewhere, `remote_lookups` has the same effect.
            is_local: purpose == TokenPurpose::Agent || self.authority.settings().has_other_primary(),
            ..AccessToken::new(Uuid::new_v4(), Secret::new(secret))
        }
    }

    fn grants(&self, node: &NodeName, purpose: TokenPurpose) -> Grants {
        match purpose {
            TokenPurpose::Dns => lictor_acl::dns_grants(),
            TokenPurpose::Agent => {
                let datacenter = self.config.datacenter.as_str().into();
                Grants {
                    nodes: vec![NodeIdentity { node: node.key().as_str().into(), datacenter }],
                    ..Grants::default()
                }
            }
        }
    }

    /// The secret of an earlier token of the agent, if no operator has changed it.
    fn unchanged_agent_token(&self, applicant: &Applicant) -> Option<String> {
        let state = self.reader.base();
        let host = state.current_host(&applicant.name)?;
        let has_other_id = host.node_id.zip(applicant.node_id).is_some_and(|(known, given)| known != given);
        if has_other_id {
            return None;
        }

        let grants = self.grants(&applicant.name, TokenPurpose::Agent);
        let tokens = host.tokens.iter().filter_map(|token| state.access_token(token.accessor));
        let mut unchanged =
            tokens.filter(|token| token.is_local && token.grants == grants && token.is_valid_at(Time::now()));
        unchanged.find_map(|token| token.secret.text()).map(str::to_owned)
    }
}

fn denial(error: &HostError) -> AskError {
    let has_ended = matches!(error, HostError::Removed(_) | HostError::Replaced(_));
    AskError::Denied(if has_ended { DenialCause::HostEnded } else { DenialCause::Other }, error.to_string())
}
