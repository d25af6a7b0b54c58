//! Requests for a certificate and settings, to the servers in turn.

use std::{fmt::Display, net::SocketAddr, time::Duration};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use lictor_acl::{AuthoritiesProof, Credential, invitation::Invitation};
use lictor_backend::forward::{AskError, DenialCause};
use lictor_base::text_file;
use lictor_config::{Config, EnrollmentRequest, IntroToken, Proof};
use lictor_net::tls::{Issued, Tls};
use lictor_proto::{
    client::Client,
    internal::{self, EnrollRequest, NodeSettings, ProveAuthoritiesRequest, enroll_reply::Reply},
};
use lictor_registry::model::SecretDigest;
use rustls_pki_types::CertificateDer;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Enrollment, now,
    stored::{Encoded, Enrolled, digest_of},
};

/// Time limit for the response of a server. It may have to ask the issuer of introductions.
pub const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// A larger difference from the server's clock is logged.
const CLOCK_TOLERANCE: Duration = Duration::from_mins(1);

/// Why no certificate was issued.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The servers have decided against this node.
    #[error("{0}")]
    Refused(String),
    /// This host was removed or replaced. Only a later invitation admits it.
    #[error("{0}")]
    Ended(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
}

impl RequestError {
    pub fn failed(reason: impl Display) -> Self {
        Self::Failed(reason.to_string())
    }
}

/// Sends the requests of a node.
pub struct Requester<'a> {
    pub config: &'a Config,
    pub requested: &'a EnrollmentRequest,
    pub servers: Vec<SocketAddr>,
    pub token: Credential,
    pub node_id: Option<Uuid>,
}

impl Requester<'_> {
    /// Requests a certificate as a node that the servers know, by its token or its present certificate.
    pub async fn with_token(&self, certificates: Issued) -> Result<Enrollment, RequestError> {
        self.request(certificates, String::new(), None).await
    }

    /// Requests everything as a new node. If `certificates` has no CAs of servers, those of the invitation are trusted.
    pub async fn with_proof(&self, mut certificates: Issued) -> Result<Enrollment, RequestError> {
        match &self.requested.proof {
            None => self.with_token(certificates).await,
            Some(Proof::Introduction(introduction)) => {
                self.request(certificates, read_introduction(&introduction.token)?, None).await
            }
            Some(Proof::Invitation(invitation)) => {
                if certificates.server_authorities.is_empty() {
                    certificates.server_authorities =
                        invitation.authorities.iter().map(|der| der.clone().into()).collect();
                }
                self.request(certificates, String::new(), Some(invitation)).await
            }
        }
    }

    /// The CAs of the first server that proves that it has this token. The server is not verified, and learns no secret.
    pub async fn proven_authorities(&self, token: &Credential) -> Option<Vec<CertificateDer<'static>>> {
        let client = Client::secured(Tls::open(&self.config.tls).ok()?, &self.config.datacenter);
        let nonce =
            aws_lc_rs::rand::generate::<[u8; AuthoritiesProof::NONCE_BYTES]>(&SystemRandom::new()).ok()?.expose();
        let token_digest = SecretDigest::of(token.expose()).0.to_vec().into();
        let request = ProveAuthoritiesRequest { token_digest, nonce: nonce.to_vec().into() };

        for server in &self.servers {
            if let Ok(reply) = with_time_limit(client.prove_authorities(&server.to_string(), request.clone())).await
                // Without a CA, the node would trust any server.
                && !reply.authorities.is_empty()
                && AuthoritiesProof::new(token.expose(), &nonce, &reply.authorities).accepts(&reply.proof)
            {
                return Some(reply.authorities.iter().map(|der| der.to_vec().into()).collect());
            }
        }
        None
    }

    async fn request(
        &self,
        certificates: Issued,
        introduction: String,
        invitation: Option<&Invitation>,
    ) -> Result<Enrollment, RequestError> {
        let Self { config, requested, .. } = self;
        let (key, public_key) = new_key()?;
        let message = EnrollRequest {
            node: config.node_name.clone(),
            node_id: self.node_id.map_or_default(|id| id.as_bytes().to_vec()).into(),
            public_key: public_key.into(),
            dns_names: requested.dns_names.clone(),
            ip_addresses: requested.ip_addresses.iter().map(ToString::to_string).collect(),
            introduction,
            invitation: invitation.map_or_default(|own| own.secret.expose().to_owned()),
        };

        let tls = Tls::open_issued(&config.tls, certificates).map_err(RequestError::failed)?;
        let token = self.token.clone();
        let client =
            Client::secured(tls, &config.datacenter).of_node(config.node_name.as_str().into(), move || token.clone());
        Ok(accept(config, key, self.ask_in_turn(&client, &message).await?, invitation))
    }

    async fn ask_in_turn(&self, client: &Client, message: &EnrollRequest) -> Result<internal::Enrolled, RequestError> {
        let mut remaining: Vec<String> = self.servers.iter().rev().map(ToString::to_string).collect();
        let mut errors = Vec::new();
        let mut refusal = None;
        let mut has_leader = true;
        let mut asked_leader = false;
        while let Some(server) = remaining.pop() {
            match with_time_limit(client.enroll(&server, message.clone())).await {
                Ok(Reply::Enrolled(enrolled)) => return Ok(enrolled),
                Ok(Reply::Leader(leader)) if !leader.is_empty() && !asked_leader => {
                    asked_leader = true;
                    remaining.push(leader);
                }
                Ok(Reply::Leader(leader)) => {
                    has_leader &= !leader.is_empty();
                    errors.push(format!("{server}: the servers have no leader"));
                }
                Err(AskError::Denied(DenialCause::HostEnded, reason)) => return Err(RequestError::Ended(reason)),
                Err(AskError::Denied(_, reason)) => refusal = Some(reason),
                Err(error) => errors.push(format!("{server}: {error}")),
            }
        }

        match refusal {
            Some(reason) if has_leader => Err(RequestError::Refused(reason)),
            _ => Err(RequestError::Failed(errors.join("; "))),
        }
    }
}

pub(super) async fn with_time_limit<T>(response: impl Future<Output = Result<T, AskError>>) -> Result<T, AskError> {
    let response = tokio::time::timeout(RESPONSE_LIMIT, response).await;
    response.unwrap_or_else(|_| Err(AskError::Unknown(format!("no response within {RESPONSE_LIMIT:?}"))))
}

fn accept(config: &Config, key: Vec<u8>, enrolled: internal::Enrolled, invitation: Option<&Invitation>) -> Enrollment {
    let issued = now();
    let ahead_s = issued.saturating_sub(enrolled.now);
    if ahead_s.unsigned_abs() > CLOCK_TOLERANCE.as_secs() {
        tracing::warn!(ahead_s, "this host's clock differs from the server's; synchronize the clocks");
    }

    if !enrolled.omitted_names.is_empty() {
        let names = enrolled.omitted_names.join(", ");
        tracing::warn!(names, "the certificate lacks the names of servers; remove them from dns_san and ip_san");
    }

    let settings = enrolled.settings.map(|settings| match invitation {
        Some(invitation) => invited_file(settings, &config.node_name, &invitation.domain),
        None => settings_file(settings),
    });
    let current = Enrolled {
        node: config.node_name.clone(),
        address: Some(config.advertise),
        key: Encoded(key),
        certificate: Encoded(enrolled.certificate.to_vec()),
        authority: Encoded(enrolled.authority.to_vec()),
        issued,
        expires: enrolled.expires.saturating_add(ahead_s),
        server_authorities: enrolled.server_authorities.iter().map(|authority| Encoded(authority.to_vec())).collect(),
        settings,
        invitation: invitation.map(digest_of),
        ..Enrolled::default()
    };
    Enrollment { current, gossip: enrolled.gossip }
}

/// The settings as in a configuration file. Only these keys are accepted from a server.
fn settings_file(settings: NodeSettings) -> Value {
    let mut file = json!({
        "datacenter": settings.datacenter,
        "primary_datacenter": settings.primary_datacenter,
        "retry_join": settings.retry_join,
        "encrypt": settings.encrypt,
        "encrypt_verify_incoming": settings.encrypt_verify_incoming,
        "encrypt_verify_outgoing": settings.encrypt_verify_outgoing,
        "tls": {"internal_rpc": {"verify_server_hostname": settings.verify_server_hostname}},
        "acl": {
            "enabled": settings.acl_enabled,
            "default_policy": if settings.acl_allows_by_default { "allow" } else { "deny" },
            "enable_key_list_policy": settings.acl_key_list_policy,
        },
    });
    if !settings.agent_token.is_empty() {
        file["acl"]["tokens"] = json!({"agent": settings.agent_token});
    }
    file
}

/// The settings of an invited node, which later starts without any configuration.
fn invited_file(settings: NodeSettings, node: &str, domain: &str) -> Value {
    let dns_token = settings.dns_token.clone();
    let consul_version = settings.consul_version.clone();
    let mut file = settings_file(settings);
    file["acl"]["tokens"]["dns"] = dns_token.into();
    file["consul_version"] = consul_version.into();
    file["node_name"] = node.into();
    file["domain"] = domain.into();
    file["auto_encrypt"] = json!({"tls": true});
    file
}

fn read_introduction(token: &IntroToken) -> Result<String, RequestError> {
    match token {
        IntroToken::Text(token) => Ok(Credential::expose(token).to_owned()),
        IntroToken::File(path) => {
            let text = text_file::read_to_string(path)
                .map_err(|error| RequestError::Failed(format!("intro_token_file: {}: {error}", path.display())))?;
            Ok(text.trim().to_owned())
        }
    }
}

/// Creates a private key (PKCS #8) and its public key, a point on P-256.
fn new_key() -> Result<(Vec<u8>, Vec<u8>), RequestError> {
    let failed = |_| RequestError::failed("cannot create a key");
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).map_err(failed)?;
    let key = pair.to_pkcs8v1().map_err(failed)?;
    Ok((key.as_ref().to_vec(), pair.public_key().as_ref().to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issued_settings_are_valid_in_a_configuration_file() {
        let settings = NodeSettings {
            datacenter: "dc2".into(),
            retry_join: vec!["10.0.0.1:8301".into()],
            acl_enabled: true,
            agent_token: "secret".into(),
            ..NodeSettings::default()
        };
        lictor_config::check_keys(&invited_file(settings.clone(), "a", "consul")).unwrap();
        let file = settings_file(settings);
        lictor_config::check_keys(&file).unwrap();
        assert_eq!(
            (&file["acl"]["default_policy"], &file["acl"]["tokens"]["agent"]),
            (&json!("deny"), &json!("secret"))
        );
    }
}
