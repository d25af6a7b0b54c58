//! One request for a certificate and settings, to the servers in turn.

use std::{net::SocketAddr, time::Duration};

use lictor_acl::{Credential, invitation::Invitation};
use lictor_backend::forward::AskError;
use lictor_config::{Config, EnrollmentRequest, IntroToken, Proof};
use lictor_net::tls::{Issued, Tls};
use lictor_proto::{
    client::Client,
    internal::{self, EnrollRequest, NodeSettings, enroll_reply::Reply},
};
use ring::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use serde_json::{Value, json};

use super::{
    now,
    stored::{Encoded, Enrolled},
};

/// Time limit for the response of a server. It may have to ask the issuer of introductions.
pub const RESPONSE_LIMIT: Duration = Duration::from_secs(10);

/// Why no certificate was issued.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The servers have decided against this node.
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
}

impl From<String> for RequestError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// Requests a certificate from the servers in turn. `is_new` nodes present their proof.
pub async fn request(
    config: &Config,
    asked: &EnrollmentRequest,
    servers: &[SocketAddr],
    (mut certificates, token): (Issued, &Credential),
    is_new: bool,
) -> Result<Enrolled, RequestError> {
    let (introduction, invitation) = match asked.proof.as_ref().filter(|_| is_new) {
        Some(Proof::Introduction(introduction)) => (read_introduction(&introduction.token)?, None),
        Some(Proof::Invitation(invitation)) => (String::new(), Some(invitation)),
        None => (String::new(), None),
    };
    if let Some(invitation) = invitation {
        certificates.server_authorities = invitation.authorities.iter().map(|der| der.clone().into()).collect();
    }
    let (key, public_key) = new_key()?;
    let message = EnrollRequest {
        node: config.node_name.clone(),
        public_key: public_key.into(),
        dns_names: asked.dns_names.clone(),
        ip_addresses: asked.ip_addresses.iter().map(ToString::to_string).collect(),
        introduction,
        invitation: invitation.map(|own| own.secret.expose().to_owned()).unwrap_or_default(),
    };
    let tls = Tls::open_issued(&config.tls, certificates).map_err(|error| error.to_string())?;
    let token = token.clone();
    let client =
        Client::secured(tls, &config.datacenter).of_node(config.node_name.as_str().into(), move || token.clone());
    let (mut errors, mut refusal, mut has_leader) = (Vec::new(), None, true);
    let mut remaining: Vec<String> = servers.iter().rev().map(ToString::to_string).collect();
    let mut asked_leader = false;
    while let Some(server) = remaining.pop() {
        let response = tokio::time::timeout(RESPONSE_LIMIT, client.enroll(&server, message.clone())).await;
        match response.unwrap_or_else(|_| Err(AskError::Unknown(format!("no response within {RESPONSE_LIMIT:?}")))) {
            Ok(Reply::Enrolled(enrolled)) => return Ok(accept(config, key, enrolled, invitation)),
            Ok(Reply::Leader(leader)) if !leader.is_empty() && !asked_leader => {
                asked_leader = true;
                remaining.push(leader);
            }
            Ok(Reply::Leader(leader)) => {
                has_leader &= !leader.is_empty();
                errors.push(format!("{server}: the servers have no leader"));
            }
            Err(AskError::Denied(reason)) if invitation.is_some() => refusal = Some(reason),
            Err(error) => errors.push(format!("{server}: {error}")),
        }
    }
    Err(refusal.filter(|_| has_leader).map_or_else(|| errors.join("; ").into(), RequestError::Refused))
}

fn accept(config: &Config, key: Vec<u8>, enrolled: internal::Enrolled, invitation: Option<&Invitation>) -> Enrolled {
    let internal::Enrolled { certificate, authority, expires, server_authorities, settings } = enrolled;
    let settings = settings.map(|settings| match invitation {
        Some(invitation) => invited_file(settings, &config.node_name, &invitation.domain),
        None => settings_file(settings),
    });
    Enrolled {
        node: config.node_name.clone(),
        key: Encoded(key),
        certificate: Encoded(certificate.to_vec()),
        authority: Encoded(authority.to_vec()),
        issued: now(),
        expires,
        server_authorities: server_authorities.into_iter().map(|authority| Encoded(authority.to_vec())).collect(),
        settings,
        invitation: invitation.map(digest_of),
    }
}

/// The settings as in a configuration file. Only these keys are accepted from a server.
///
/// Release 0.2.0 refuses to start with a stored key that it does not know. Store such a setting in another field of `Enrolled`.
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

/// The same for an invited node, which later starts without any configuration.
fn invited_file(settings: NodeSettings, node: &str, domain: &str) -> Value {
    let (dns_token, consul_version) = (settings.dns_token.clone(), settings.consul_version.clone());
    let mut file = settings_file(settings);
    file["acl"]["tokens"]["dns"] = dns_token.into();
    file["consul_version"] = consul_version.into();
    file["node_name"] = node.into();
    file["domain"] = domain.into();
    file["auto_encrypt"] = json!({"tls": true});
    file
}

fn read_introduction(token: &IntroToken) -> Result<String, String> {
    match token {
        IntroToken::Text(token) => Ok(Credential::expose(token).to_owned()),
        IntroToken::File(path) => {
            let text = std::fs::read_to_string(path)
                .map_err(|error| format!("intro_token_file: {}: {error}", path.display()))?;
            Ok(text.trim().to_owned())
        }
    }
}

/// Creates a private key (PKCS #8) and its public key, a point on P-256.
fn new_key() -> Result<(Vec<u8>, Vec<u8>), String> {
    let random = SystemRandom::new();
    let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
    let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).map_err(|_| "cannot create a key: no random numbers")?;
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref(), &random).map_err(|error| error.to_string())?;
    Ok((key.as_ref().to_vec(), pair.public_key().as_ref().to_vec()))
}

/// Tells invitations apart, without their secrets.
pub fn digest_of(invitation: &Invitation) -> Encoded {
    Encoded(digest(&SHA256, invitation.secret.expose().as_bytes()).as_ref().to_vec())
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
