//! Issues certificates and settings to sidecars that request them before they join (`auto_encrypt` and `auto_config` in
//! Consul). `authority` is the CA, and `trusted` the CAs whose certificates are accepted.
//!
//! A node gets a certificate if one of these holds:
//!
//! - It has a valid introduction. Then it also gets the settings for joining: the gossip key and a token, for example.
//! - It has a valid invitation. Then the settings also have a token for DNS, and the servers' `consul_version`.
//! - Access control is enabled, and its token has write permission for the node. This also applies to renewals.
//! - Access control is disabled, and it has a valid certificate already or `auto_encrypt.allow_tls` is set.

mod authority;
mod trusted;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::{Authority, Credential, invitation::Invitee, login::LoginError};
use lictor_backend::forward::AskError;
use lictor_base::{tasks::Tasks, time::Time};
use lictor_config::Config;
use lictor_gossip::{MemberStatus, Pool, tags};
use lictor_http::IntroductionVerifier;
use lictor_net::tls::{Issued, Tls};
use lictor_proto::internal::{EnrollRequest, Enrolled, NodeSettings};
use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::{AccessToken, Grants, NodeIdentity, Secret, SecretDigest},
    state::{AccessRow, State, Topic},
    view::Reader,
};
use smol_str::{SmolStr, format_smolstr};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use uuid::Uuid;

use self::{
    authority::{CertificateAuthority, CertificateRequest},
    trusted::TrustedAuthorities,
};
use crate::consensus::Consensus;

/// How long a request waits for the CA of a server that has just started.
const READY_LIMIT: Duration = Duration::from_secs(5);
/// The pause before using the CA again if the TLS files are invalid.
const RETRY: Duration = Duration::from_secs(10);

/// The caller of a request.
pub struct Caller {
    /// Whether the connection has a certificate of this datacenter.
    pub is_certified: bool,
    /// The caller's token.
    pub credential: Credential,
}

/// Issues certificates and settings.
pub struct EnrollmentService {
    config: Arc<Config>,
    introductions: Option<IntroductionVerifier>,
    pool: Pool,
    reader: Reader,
    tls: Arc<Tls>,
    authority: Arc<Authority>,
    consensus: Arc<dyn Consensus>,
    /// `None` until this server knows the servers' secret.
    current: watch::Sender<Option<Arc<CertificateAuthority>>>,
}

impl EnrollmentService {
    /// Creates the service; `None` if this server issues nothing, or has no certificate that proves its identity.
    pub fn new(
        config: &Arc<Config>,
        pool: &Pool,
        reader: &Reader,
        tls: &Arc<Tls>,
        authority: &Arc<Authority>,
        consensus: &Arc<dyn Consensus>,
    ) -> Option<Arc<Self>> {
        let enrollment = &config.enrollment;
        let issues =
            enrollment.issues_certificates || enrollment.introductions.is_some() || enrollment.accepts_invitations;
        (issues && tls.secures_rpc() && config.tls.internal_rpc.has_ca()).then(|| {
            Arc::new(Self {
                config: config.clone(),
                introductions: enrollment.introductions.clone().map(IntroductionVerifier::new),
                pool: pool.clone(),
                reader: reader.clone(),
                tls: tls.clone(),
                authority: authority.clone(),
                consensus: consensus.clone(),
                current: watch::Sender::new(None),
            })
        })
    }

    /// Starts to follow the secret from which the CA is derived.
    pub fn start(self: &Arc<Self>, tasks: &Tasks) {
        let (this, stopping) = (self.clone(), tasks.stopping());
        tasks.spawn("the CA of sidecars", async move {
            stopping.run_until_cancelled(this.follow_secret()).await.unwrap_or(Ok(()))
        });
    }

    async fn follow_secret(&self) -> Result<(), String> {
        let mut trusted = TrustedAuthorities::default();
        let (mut known_secret, mut authority) = (None, None);
        loop {
            let (secret, index) = {
                let state = self.reader.load();
                (state.servers_secret().cloned(), state.index_of(&Topic::Access))
            };
            if secret != known_secret {
                let text = secret.as_ref().and_then(Secret::text);
                let derived = text.map(|text| CertificateAuthority::derive(text, &self.config.tls)).transpose();
                (authority, known_secret) = (derived.map_err(|error| error.to_string())?.map(Arc::new), secret);
            }
            if trusted.update(authority.as_deref().map(CertificateAuthority::certificate), Instant::now()) {
                let issued = Issued { client_authorities: trusted.certificates(), ..Issued::default() };
                while let Err(error) = self.tls.set_issued(issued.clone()) {
                    tracing::error!(%error, "sidecars cannot get certificates while the TLS files are invalid; retrying");
                    tokio::time::sleep(RETRY).await;
                }
                authority.iter().for_each(|authority| _ = self.current.send_replace(Some(authority.clone())));
            }
            let expiry = trusted.next_expiry();
            tokio::select! {
                _ = self.reader.changed(&Topic::Access, index) => {}
                () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => {}
            }
        }
    }

    /// The fingerprint of the current CA; empty until there is one.
    #[must_use]
    pub fn fingerprint(&self) -> Bytes {
        let current = self.current.borrow();
        current.as_ref().map(|authority| authority.fingerprint()).unwrap_or_default()
    }

    /// Issues a certificate, and settings if there is an introduction or an invitation.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if only the leader can execute the request.
    pub async fn enroll(&self, request: EnrollRequest, caller: &Caller) -> Result<Enrolled, AskError> {
        let EnrollRequest { node, public_key, dns_names, ip_addresses, introduction, invitation } = request;
        let is_invited = !invitation.is_empty();
        match is_invited {
            true => self.check_invitation(&node, &invitation).await?,
            false => self.authorize(&node, &introduction, caller).await?,
        }
        let mut current = self.current.subscribe();
        let ready = tokio::time::timeout(READY_LIMIT, current.wait_for(Option::is_some)).await;
        let authority = ready.ok().and_then(Result::ok).and_then(|authority| authority.clone());
        let authority = authority.ok_or_else(|| AskError::Unsent("this server has no CA yet".into()))?;
        let ip_addresses = ip_addresses.iter().map(|text| text.parse()).collect::<Result<_, _>>();
        let ip_addresses = ip_addresses.map_err(|_| AskError::Rejected("ip_san: not an IP address".into()))?;
        let certified =
            CertificateRequest { node: node.clone(), public_key: public_key.to_vec(), dns_names, ip_addresses };
        let (certificate, expires) = authority.issue(certified).map_err(AskError::Rejected)?;
        let settings = match is_invited {
            true => Some(self.settings_of_invited(&node).await?),
            false if introduction.is_empty() => None,
            false => Some(self.settings(&node).await?),
        };
        tracing::info!(node, with_settings = settings.is_some(), "certificate issued");
        Ok(Enrolled {
            certificate: certificate.to_vec().into(),
            authority: authority.certificate().to_vec().into(),
            expires,
            server_authorities: self
                .tls
                .server_authorities()
                .iter()
                .map(|authority| authority.to_vec().into())
                .collect(),
            settings,
        })
    }

    /// Only the leader decides, because a refusal ends the new agent.
    async fn check_invitation(&self, node: &str, secret: &str) -> Result<(), AskError> {
        self.reader.reach(self.consensus.read_index().await?).await;
        let denied = |reason: String| Err(AskError::Denied(reason));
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
            Some(Invitee::AnyNewNode) if state.node(node).is_some() => denied(format!(
                "a node named {node:?} exists (choose another name with -node, or replace that node with an invitation from \
                 `lictor invite -node=NAME`)"
            )),
            Some(_) => Ok(()),
        }
    }

    async fn authorize(&self, node: &str, introduction: &str, caller: &Caller) -> Result<(), AskError> {
        let denied = |reason: &str| Err(AskError::Denied(reason.into()));
        if !introduction.is_empty() {
            let Some(introductions) = &self.introductions else {
                return denied("this server accepts no introductions (set auto_config.authorization)");
            };
            return match introductions.check(introduction, node).await {
                Ok(()) => Ok(()),
                Err(LoginError::Unavailable(_)) => {
                    Err(AskError::Unsent("the issuer of introductions is not available".into()))
                }
                Err(_) => denied("the introduction was refused; the server's log has the reason"),
            };
        }
        if self.authority.is_enabled() {
            let allowed = self.authority.authorize_node(&caller.credential, node).await;
            return allowed.map_err(|denial| {
                AskError::Denied(format!("{denial}: give the agent a token with write permission for its node"))
            });
        }
        if caller.is_certified || self.config.enrollment.issues_certificates {
            return Ok(());
        }
        denied("a certificate requires an introduction (set auto_config, or auto_encrypt.allow_tls on the servers)")
    }

    /// The settings for joining.
    async fn settings(&self, node: &str) -> Result<NodeSettings, AskError> {
        let Config { datacenter, gossip, acl, tls, .. } = &*self.config;
        let members = self.pool.members();
        let servers = members.iter().filter(|member| member.status == MemberStatus::Alive);
        let servers = servers.filter(|member| tags::server_address(member, datacenter).is_some());
        Ok(NodeSettings {
            datacenter: datacenter.clone(),
            primary_datacenter: acl.settings.primary_datacenter.to_string(),
            retry_join: servers.map(|member| member.address.to_string()).collect(),
            encrypt: self.pool.encryption_key().unwrap_or_default(),
            encrypt_verify_incoming: gossip.verify_incoming,
            encrypt_verify_outgoing: gossip.verify_outgoing,
            verify_server_hostname: tls.verify_server_hostname,
            acl_enabled: acl.settings.enabled,
            acl_allows_by_default: acl.settings.allowed_otherwise,
            acl_key_list_policy: acl.settings.key_list_policy,
            agent_token: if acl.settings.enabled { self.agent_token(node).await? } else { String::new() },
            ..NodeSettings::default()
        })
    }

    async fn settings_of_invited(&self, node: &str) -> Result<NodeSettings, AskError> {
        // A global token also answers questions about other datacenters.
        let (description, is_local) = (
            format_smolstr!("DNS of node {node}, issued by auto_config"),
            self.config.acl.settings.has_other_primary(),
        );
        Ok(NodeSettings {
            dns_token: self.token(description, lictor_acl::dns_grants(), is_local).await?,
            consul_version: self.config.consul_version.name().into(),
            verify_server_hostname: true,
            ..self.settings(node).await?
        })
    }

    async fn agent_token(&self, node: &str) -> Result<String, AskError> {
        let identity =
            NodeIdentity { node: node.to_lowercase().into(), datacenter: self.config.datacenter.as_str().into() };
        let grants = Grants { nodes: vec![identity], ..Grants::default() };
        self.token(format_smolstr!("Agent of node {node}, issued by auto_config"), grants, true).await
    }

    /// The secret of a token for a node. A node that is introduced again gets the same one.
    async fn token(&self, description: SmolStr, grants: Grants, is_local: bool) -> Result<String, AskError> {
        let secret = Uuid::new_v4().to_string();
        let token = AccessToken {
            description,
            grants,
            is_local,
            ..AccessToken::new(Uuid::new_v4(), Secret::new(secret.as_str()))
        };
        self.reader.reach(self.consensus.read_index().await?).await;
        if let Some(secret) = issued_before(&self.reader.load(), &token) {
            return Ok(secret);
        }
        let row = AccessRow::Token(Arc::new(token));
        let command = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
        let written = self.consensus.propose(Command::Access(command)).await?;
        if !written.outcome.is_done() {
            return Err(AskError::Rejected(format!("cannot create a token: {:?}", written.outcome)));
        }
        Ok(secret)
    }
}

/// The secret of a token that equals `new`, and that no operator has changed.
fn issued_before(state: &State, new: &AccessToken) -> Option<String> {
    let is_same = |token: &&Arc<AccessToken>| {
        token.is_local == new.is_local && token.description == new.description && token.grants == new.grants
    };
    let valid = state.access_tokens().filter(is_same).filter(|token| token.is_valid_at(Time::now()));
    valid.filter_map(|token| token.secret.text()).map(str::to_owned).next()
}
