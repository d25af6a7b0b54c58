//! The CA for the certificates of sidecars.
//!
//! All servers of a datacenter are the same CA: its key is derived from the secret that they share, which the registry
//! replicates to servers only. So any server can issue certificates, and no private key is stored or sent. A new secret,
//! after `operator rotate-secret` or a restore from an archive, makes a new CA.
//!
//! Certificates have the names of clients (`lictor_net::tls::Peer::Client`). A node cannot request other names in the
//! cluster's domain, because those of servers have more permissions.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use aws_lc_rs::{digest, hkdf};
use bytes::Bytes;
use lictor_base::text::hex;
use lictor_net::tls;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber, SignatureAlgorithm, date_time_ymd,
};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use time::OffsetDateTime;

/// How long a certificate is valid. A sidecar renews it after half of this time.
pub const LIFETIME: Duration = Duration::from_hours(72);
/// Tolerates clocks that are behind that of the server.
const CLOCK_SKEW: Duration = Duration::from_mins(1);
/// Separates this use of the secret from any other.
const PURPOSE: &[u8] = b"lictor: CA of sidecars' certificates, Ed25519";
/// The encoding of an Ed25519 private key without its last 32 bytes, the key itself (RFC 8410, section 7).
const ED25519_PKCS8: [u8; 16] = [0x30, 46, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 34, 4, 32];
/// The length of an uncompressed point on P-256, and its first byte (SEC 1, section 2.3.3).
const POINT_BYTES: usize = 65;
const POINT_PREFIX: u8 = 4;
/// Limit on the additional names in a certificate, and on the additional addresses.
const MAX_NAMES: usize = 64;

/// What the CA certifies.
#[derive(Clone, Debug, Default)]
pub struct CertificateRequest {
    pub node: String,
    /// The node's public key, an uncompressed point on P-256.
    pub public_key: Vec<u8>,
    /// Additional DNS names.
    pub dns_names: Vec<String>,
    /// Additional IP addresses.
    pub ip_addresses: Vec<IpAddr>,
}

/// Why no certificate was issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error("the public key is not a point on P-256")]
    InvalidKey,
    #[error("more than {MAX_NAMES} additional names or addresses")]
    TooManyNames,
    #[error("dns_san: {0:?} is in the cluster's domain, whose names identify nodes (remove it)")]
    ReservedName(String),
    #[error("dns_san: {0}")]
    InvalidName(rcgen::Error),
    #[error(transparent)]
    Signing(rcgen::Error),
}

pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    fingerprint: Bytes,
    /// The part of a client's name after the node: `client.dc1.consul`.
    client_name: String,
    domain: String,
}

impl CertificateAuthority {
    /// Derives the CA from the servers' secret. All servers derive the same certificate.
    pub fn derive(secret: &str, names: &tls::Settings) -> Result<Self, rcgen::Error> {
        let prk = hkdf::Salt::new(hkdf::HKDF_SHA256, PURPOSE).extract(secret.as_bytes());
        let mut key = [0; ED25519_PKCS8.len() + 32];
        let (encoding, seed) = key.split_at_mut(ED25519_PKCS8.len());
        encoding.copy_from_slice(&ED25519_PKCS8);
        let context = [names.datacenter.as_bytes()];
        let derived = prk.expand(&context, hkdf::HKDF_SHA256);
        derived.and_then(|derived| derived.fill(seed)).map_err(|_| rcgen::Error::RingUnspecified)?;
        let key = KeyPair::try_from(&PrivatePkcs8KeyDer::from(&key[..]))?;

        let number = digest::digest(&digest::SHA256, key.public_key_raw());
        let number = &number.as_ref()[..8];
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, format!("Lictor Sidecar CA {}", hex(number)));
        parameters.serial_number = Some(SerialNumber::from_slice(number));
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        // The CA is valid until the secret changes.
        parameters.not_before = date_time_ymd(2020, 1, 1);
        parameters.not_after = date_time_ymd(2100, 1, 1);
        let certificate = parameters.self_signed(&key)?.der().clone();

        let client_name = format!("client.{}.{}", names.datacenter, names.domain);
        let fingerprint = tls::fingerprint(&certificate).to_vec().into();
        Ok(Self {
            issuer: Issuer::new(parameters, key),
            certificate,
            fingerprint,
            client_name,
            domain: names.domain.clone(),
        })
    }

    /// The CA's own certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The fingerprint of that certificate, which every heartbeat to a sidecar carries.
    pub fn fingerprint(&self) -> Bytes {
        self.fingerprint.clone()
    }

    /// Issues a certificate that is valid from now on. Returns it with the time when it expires, in seconds since 1970.
    pub fn issue(&self, request: CertificateRequest) -> Result<(CertificateDer<'static>, i64), IssueError> {
        self.validate(&request)?;
        let CertificateRequest { node, public_key, dns_names, ip_addresses } = request;

        let node_name = format!("{node}.{}", self.client_name).to_lowercase();
        let own = is_label(&node).then_some(node_name);
        let names: Vec<String> =
            [self.client_name.clone(), "localhost".into()].into_iter().chain(own).chain(dns_names).collect();
        let mut parameters = CertificateParams::new(names).map_err(IssueError::InvalidName)?;
        let loopback = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()];
        parameters.subject_alt_names.extend(loopback.into_iter().chain(ip_addresses).map(SanType::IpAddress));

        parameters.distinguished_name.push(DnType::CommonName, self.client_name.clone());
        // Servers count a host's connections by the subject. A node's name may be too long for it.
        let unit = hex(&digest::digest(&digest::SHA256, node.to_lowercase().as_bytes()).as_ref()[..16]);
        parameters.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        parameters.use_authority_key_identifier_extension = true;

        let now = OffsetDateTime::now_utc();
        parameters.not_before = now - CLOCK_SKEW;
        parameters.not_after = now + LIFETIME;
        let certificate = parameters.signed_by(&PublicKey(public_key), &self.issuer).map_err(IssueError::Signing)?;
        Ok((certificate.der().clone(), (now + LIFETIME).unix_timestamp()))
    }

    pub fn validate(&self, request: &CertificateRequest) -> Result<(), IssueError> {
        let CertificateRequest { public_key, dns_names, ip_addresses, .. } = request;
        PublicKey::new(public_key.clone())?;
        if dns_names.len().max(ip_addresses.len()) > MAX_NAMES {
            return Err(IssueError::TooManyNames);
        }
        match dns_names.iter().find(|name| self.is_reserved(name)) {
            Some(name) => Err(IssueError::ReservedName(name.clone())),
            None => Ok(()),
        }
    }

    /// Whether a name is in the cluster's domain.
    fn is_reserved(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.').to_lowercase();
        name.strip_suffix(&self.domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

/// Whether a node's name can be a part of a DNS name.
fn is_label(name: &str) -> bool {
    (1..=63).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// The public key of a node or of a service.
pub struct PublicKey(Vec<u8>);

impl PublicKey {
    pub fn new(point: Vec<u8>) -> Result<Self, IssueError> {
        if point.len() != POINT_BYTES || point.first() != Some(&POINT_PREFIX) {
            return Err(IssueError::InvalidKey);
        }
        Ok(Self(point))
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
    use webpki::EndEntityCert;

    use super::*;

    fn names() -> tls::Settings {
        tls::Settings { datacenter: "dc1".into(), domain: "consul".into(), ..tls::Settings::default() }
    }

    fn request(dns_names: &[&str]) -> CertificateRequest {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let dns_names = dns_names.iter().map(|name| (*name).into()).collect();
        let public_key = key.public_key().as_ref().to_vec();
        CertificateRequest { node: "Host-A".into(), public_key, dns_names, ip_addresses: vec![[10, 0, 0, 7].into()] }
    }

    #[test]
    fn all_servers_are_the_same_authority() {
        let derive = |secret: &str| CertificateAuthority::derive(secret, &names()).unwrap().certificate().clone();
        assert_eq!(derive("a"), derive("a"));
        assert_ne!(derive("a"), derive("b"));
    }

    #[test]
    fn certificates_have_the_names_of_a_client() {
        let authority = CertificateAuthority::derive("a", &names()).unwrap();
        let (certificate, expires) = authority.issue(request(&["web.example"])).unwrap();
        let parsed = EndEntityCert::try_from(&certificate).unwrap();
        let found: Vec<&str> = parsed.valid_dns_names().collect();
        assert_eq!(found, ["client.dc1.consul", "localhost", "host-a.client.dc1.consul", "web.example"]);
        let life = expires - OffsetDateTime::now_utc().unix_timestamp();
        assert!((LIFETIME.as_secs() as i64 - 60..=LIFETIME.as_secs() as i64).contains(&life), "{life}");
    }

    #[test]
    fn names_of_servers_are_refused() {
        let authority = CertificateAuthority::derive("a", &names()).unwrap();
        for name in ["server.dc1.consul", "SERVER.dc2.Consul.", "*.dc1.consul", "web.service.consul", "consul"] {
            let error = authority.issue(request(&[name])).unwrap_err().to_string();
            assert!(error.contains(&format!("{name:?} is in the cluster's domain")), "{error}");
        }
        assert!(authority.issue(request(&["notconsul"])).is_ok());
        let without_key = CertificateRequest { public_key: vec![4; 64], ..request(&[]) };
        assert!(authority.issue(without_key).unwrap_err().to_string().contains("not a point on P-256"));
    }
}
