//! Issues certificates and settings to sidecars that request them before they join (`auto_encrypt` and `auto_config` in
//! Consul). `authority` is the CA, and `trusted` the CAs whose certificates are accepted.
//!
//! A node gets a certificate in any of these cases:
//!
//! - It has a valid introduction. Then it also gets the settings for joining: the gossip key and a token, for example.
//! - It has a valid invitation. Then the settings also have a token for DNS, and the servers' `consul_version`.
//! - Access control is enabled, and its token has write permission for the node. This also applies to renewals. The name of an
//!   admitted host needs the token that was issued to it.
//! - Access control is disabled, and it has a valid certificate already or `auto_encrypt.allow_tls` is set.
//!
//! `admission` gives a host its name and tokens, and `settings` the rest. `server_names` are left out of its certificate.
//! `absence` ends the tokens of hosts that do not return.

mod absence;
mod admission;
pub(crate) mod authority;
mod server_names;
mod settings;
mod trusted;

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::{AuthoritiesProof, Authority, Credential, Denial, login::LoginError};
use lictor_backend::forward::{AskError, DenialCause};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_config::Config;
use lictor_gossip::Pool;
use lictor_http::IntroductionVerifier;
use lictor_net::tls::{Issued, Tls};
use lictor_proto::internal::{EnrollRequest, Enrolled, ProveAuthoritiesReply, ProveAuthoritiesRequest};
use lictor_reads::{ViewFault, awaits_restore};
use lictor_registry::{
    command::Applicant,
    model::{Secret, SecretDigest},
    state::Topic,
    view::Reader,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use uuid::Uuid;

use self::{
    authority::{CertificateAuthority, CertificateRequest, IssueError},
    server_names::ServerNames,
    trusted::TrustedAuthorities,
};
use crate::{consensus::Consensus, raft::RaftNode};

/// How long a request waits for the CA of a server that has just started.
const READY_LIMIT: Duration = Duration::from_secs(5);
/// The pause before using the CA again if the TLS files are invalid.
const RETRY: Duration = Duration::from_secs(10);

pub struct Caller {
    /// Whether the connection has a certificate of this datacenter.
    pub is_certified: bool,
    pub credential: Credential,
    pub address: Option<IpAddr>,
}

/// Issues certificates and settings.
pub struct EnrollmentService {
    config: Arc<Config>,
    introductions: Option<IntroductionVerifier>,
    pool: Pool,
    wan: Option<Pool>,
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
        wan: Option<Pool>,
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
                wan,
                reader: reader.clone(),
                tls: tls.clone(),
                authority: authority.clone(),
                consensus: consensus.clone(),
                current: watch::Sender::new(None),
            })
        })
    }

    /// Starts to follow the secret from which the CA is derived, and the hosts that are absent.
    pub fn start(self: &Arc<Self>, raft: &RaftNode, tasks: &Tasks) {
        absence::start(self.config.values.forget_hosts_after, raft.clone(), self.reader.clone(), tasks);
        let this = self.clone();
        let stopping = tasks.stopping();
        tasks.spawn("the CA of sidecars", async move {
            stopping.run_until_cancelled(this.follow_secret()).await.unwrap_or(Ok(()))
        });
    }

    async fn follow_secret(&self) -> Result<(), rcgen::Error> {
        let mut trusted = TrustedAuthorities::default();
        let mut known_secret = None;
        let mut authority = None;
        loop {
            let (secret, index) = {
                let state = self.reader.load();
                (state.servers_secret().cloned(), state.index_of(&Topic::Access))
            };
            if secret != known_secret {
                let text = secret.as_ref().and_then(Secret::text);
                let derived = text.map(|text| CertificateAuthority::derive(text, &self.config.tls)).transpose();
                authority = derived?.map(Arc::new);
                known_secret = secret;
            }

            if trusted.update(authority.as_deref().map(CertificateAuthority::certificate), Instant::now()) {
                let issued = Issued { client_authorities: trusted.certificates(), ..Issued::default() };
                while let Err(error) = self.tls.set_issued(issued.clone()) {
                    tracing::error!(%error, "sidecars cannot get certificates while the TLS files are invalid; retrying");
                    tokio::time::sleep(RETRY).await;
                }
                if let Some(authority) = &authority {
                    self.current.send_replace(Some(authority.clone()));
                }
            }

            let expiry = trusted.next_expiry();
            tokio::select! {
                _ = self.reader.changed(&Topic::Access, index) => {}
                () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => {}
            }
        }
    }

    /// The fingerprint of the current CA; empty until there is one.
    pub fn fingerprint(&self) -> Bytes {
        let current = self.current.borrow();
        current.as_ref().map_or_default(|authority| authority.fingerprint())
    }

    /// Issues a certificate, and settings if there is an introduction or an invitation.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if only the leader can execute the request.
    pub async fn enroll(&self, request: EnrollRequest, caller: &Caller) -> Result<Enrolled, AskError> {
        // After a refusal, a host would use its invitation again. That ends the tokens with which its copy answers.
        if awaits_restore(self.config.expected_cluster, &self.reader.load()) {
            return Err(AskError::Unsent(ViewFault::AwaitsRestore.to_string()));
        }

        let EnrollRequest { node, node_id, public_key, dns_names, ip_addresses, introduction, invitation } = request;
        let applicant = Applicant {
            name: node.as_str().into(),
            node_id: Uuid::from_slice(&node_id).ok(),
            address: caller.address,
            token: (!caller.credential.is_none()).then(|| SecretDigest::of(caller.credential.expose())),
        };
        let invitation = if invitation.is_empty() {
            self.refuse_ended(&applicant).await?;
            self.authorize(&node, &introduction, caller).await?;
            if introduction.is_empty() {
                self.refuse_other_host(&applicant)?;
            }
            None
        } else {
            Some(self.find_invitation(&invitation).await?)
        };

        let mut current = self.current.subscribe();
        let ready = tokio::time::timeout(READY_LIMIT, current.wait_for(Option::is_some)).await;
        let authority = ready.ok().and_then(Result::ok).and_then(|authority| authority.clone());
        let authority = authority.ok_or_else(|| AskError::Unsent("this server has no CA yet".into()))?;

        let ip_addresses = ip_addresses.iter().map(|text| text.parse()).collect::<Result<_, _>>();
        let ip_addresses = ip_addresses.map_err(|_| AskError::Rejected("ip_san: not an IP address".into()))?;
        let mut certified =
            CertificateRequest { node: node.clone(), public_key: public_key.to_vec(), dns_names, ip_addresses };
        let rejected = |error: IssueError| AskError::Rejected(error.to_string());
        authority.validate(&certified).map_err(rejected)?;
        let omitted_names = ServerNames::known_to(self).remove_from(&mut certified);
        let (certificate, expires) = authority.issue(certified).map_err(rejected)?;

        let settings = match invitation {
            Some(invitation) => Some(self.admit_invited(&applicant, invitation).await?),
            None if introduction.is_empty() => None,
            None => Some(self.admit_introduced(&applicant).await?),
        };
        tracing::info!(node, with_settings = settings.is_some(), "certificate issued");
        let is_host = settings.is_some() || self.reader.load().is_admitted(&applicant);
        Ok(Enrolled {
            certificate: certificate.to_vec().into(),
            authority: authority.certificate().to_vec().into(),
            expires,
            now: Time::now().seconds(),
            server_authorities: self.server_authorities(),
            gossip: if is_host { self.gossip_access() } else { None },
            settings,
            omitted_names,
        })
    }

    async fn authorize(&self, node: &str, introduction: &str, caller: &Caller) -> Result<(), AskError> {
        let denied = |reason: &str| Err(AskError::Denied(DenialCause::Other, reason.into()));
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
            return allowed.map_err(|denial| match denial {
                Denial::Unknown(_) => AskError::Unsent(denial.to_string()),
                _ => AskError::Denied(
                    (&denial).into(),
                    format!("{denial}: give the agent a token with write permission for its node"),
                ),
            });
        }
        if caller.is_certified || self.config.enrollment.issues_certificates {
            return Ok(());
        }
        denied("a certificate requires an introduction (set auto_config, or auto_encrypt.allow_tls on the servers)")
    }

    /// The servers' CAs, with a proof for the host whose token has the digest.
    ///
    /// # Errors
    /// No host has such a token, or this server lacks its secret, because it is from an archive.
    pub fn prove_authorities(&self, request: &ProveAuthoritiesRequest) -> Result<ProveAuthoritiesReply, AskError> {
        let state = self.reader.load();
        let digest = request.token_digest[..].try_into().ok().map(SecretDigest);
        let token = digest.and_then(|digest| state.access_token_by_secret(digest));
        let secret = token.filter(|token| state.is_host_token(token)).and_then(|token| token.secret.text());
        let secret = secret.ok_or_else(|| {
            AskError::Denied(DenialCause::Other, "this server does not have the agent's token".into())
        })?;

        let authorities = self.server_authorities();
        let proof = AuthoritiesProof::new(secret, &request.nonce, &authorities).sign().into();
        Ok(ProveAuthoritiesReply { authorities, proof })
    }

    fn server_authorities(&self) -> Vec<Bytes> {
        self.tls.server_authorities().iter().map(|authority| authority.to_vec().into()).collect()
    }

    /// The fingerprint of the servers' CAs.
    pub fn server_authorities_fingerprint(&self) -> u64 {
        self.tls.server_authorities_fingerprint()
    }
}
