//! Makes the certificates of the mesh. They have only a URI as their name, so they are worth nothing at the ports between agents.

use std::time::Duration;

use aws_lc_rs::digest;
use lictor_base::{
    text::hex,
    time::{Time, moment},
};
use lictor_mesh::{
    ServiceUri,
    ca::{CaError, SignRequest, SignedLeaf},
    check_service_name,
};
use lictor_registry::model::{Intermediate, MeshCa, Root};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose,
    SanType, SerialNumber,
};
use smol_str::SmolStr;
use time::OffsetDateTime;

use super::{
    issuer::{self, to_pem},
    key::SigningKey,
};
use crate::enrollment::authority::PublicKey;

/// Tolerates clocks that are behind that of the server, in milliseconds.
const CLOCK_SKEW_MS: u64 = 60_000;
/// How long peers that know only the former root accept new leaves.
const CROSS_SIGNATURE_LIFE: Duration = Duration::from_hours(7 * 24);
/// A peer that has missed more rotations refuses new leaves. TLS libraries limit the length of a chain.
const MAX_CROSS_SIGNATURES: usize = 3;

/// A new root for `ca`. With the key of the active root, that one signs it too.
pub(super) fn root(ca: &MeshCa, key: &SigningKey, former_key: Option<&SigningKey>, now: Time) -> Result<Root, CaError> {
    // JSON has it as a number, which stays exact below 2^53.
    let serial_number = rand::random_range(1 << 48..1 << 53);
    let name = format!("Lictor Mesh CA {serial_number:x}");
    let (not_before, not_after) = validity(now, ca.lives.root);

    let mut parameters = signer_parameters(ca, &name, not_before, not_after)?;
    parameters.serial_number = Some(serial_number.into());
    let certificate = parameters.self_signed(key).map_err(failed)?;

    let mut cross_signed = None;
    if let Some(former_key) = former_key {
        let (_, until) = validity(now, CROSS_SIGNATURE_LIFE);
        parameters.not_after = date(until);
        let signed = issuer::sign(&parameters, key, &ca.active.certificate, former_key)?;
        cross_signed = Some((to_pem(&signed).into(), until));
    }

    Ok(Root {
        id: fingerprint(certificate.der()),
        name: name.into(),
        serial_number,
        key_id: with_colons(&parameters.key_identifier(key)).into(),
        key_type: key.kind.into(),
        key_bits: key.bits,
        not_before,
        not_after,
        certificate: certificate.pem().into(),
        cross_signed,
    })
}

/// Signs the key of another datacenter with that of the active root. It can sign only leaves.
pub(super) fn intermediate(
    ca: &MeshCa,
    root_key: &SigningKey,
    datacenter: &str,
    public_key: &[u8],
    now: Time,
) -> Result<Intermediate, CaError> {
    let (not_before, not_after) = validity(now, ca.lives.intermediate);
    let not_after = not_after.min(root_end(ca, now)?);
    let serial_number = random_serial_number();
    // A name has at most 64 characters, and that of a renewed intermediate must differ.
    let name = format!("Lictor Mesh {datacenter:.32} {}", hex(&serial_number[8..]));

    let mut parameters = signer_parameters(ca, &name, not_before, not_after)?;
    parameters.serial_number = Some(SerialNumber::from_slice(&serial_number));
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let signed = issuer::sign(&parameters, &requested_key(public_key)?, &ca.active.certificate, root_key)?;
    let id = fingerprint(&signed);
    Ok(Intermediate { id, root_id: ca.active.id.clone(), certificate: to_pem(&signed).into(), not_before, not_after })
}

/// The server builds the one name itself, and takes only the key from the request.
pub(super) fn leaf(
    ca: &MeshCa,
    key: &SigningKey,
    datacenter: &str,
    request: &SignRequest,
    now: Time,
) -> Result<SignedLeaf, CaError> {
    check_service_name(&request.service)?;
    let public_key = requested_key(&request.public_key)?;
    let (signer, root_id, signer_end) = match &ca.intermediate {
        Some(own) if ca.is_copy() => (&own.certificate, &own.root_id, intermediate_end(ca, own, now)?),
        _ => (&ca.active.certificate, &ca.active.id, root_end(ca, now)?),
    };

    let service = request.service.to_string();
    let uri = ServiceUri { trust_domain: ca.trust_domain(), datacenter: datacenter.into(), service }.to_string();
    let (valid_after, valid_before) = validity(now, ca.lives.leaf);
    let valid_before = valid_before.min(signer_end);
    let serial_number = random_serial_number();

    let mut parameters = parameters(&uri, valid_after, valid_before)?;
    parameters.serial_number = Some(SerialNumber::from_slice(&serial_number));
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let mut chain = to_pem(&issuer::sign(&parameters, &public_key, signer, key)?);
    if ca.is_copy() {
        chain.push_str(signer);
    }
    let newest_first = [&ca.active].into_iter().chain(ca.retired.iter().rev().map(|(root, _)| root));
    for root in newest_first.skip_while(|root| root.id != *root_id).take(MAX_CROSS_SIGNATURES) {
        let Some((cross_signed, _)) = root.cross_signed.as_ref().filter(|(_, until)| now < *until) else { break };
        chain.push_str(cross_signed);
    }

    let serial_number = with_colons(&serial_number);
    Ok(SignedLeaf { uri, serial_number, chain, valid_after, valid_before, root_id: root_id.clone() })
}

fn root_end(ca: &MeshCa, now: Time) -> Result<Time, CaError> {
    if ca.active.not_after <= now {
        let end = moment(ca.active.not_after);
        return Err(CaError::Unavailable(format!("the mesh's root has expired at {end} (lictor connect ca rotate)")));
    }
    Ok(ca.active.not_after)
}

fn intermediate_end(ca: &MeshCa, intermediate: &Intermediate, now: Time) -> Result<Time, CaError> {
    if intermediate.not_after <= now || ca.roots().all(|root| root.id != intermediate.root_id) {
        return Err(no_intermediate(ca));
    }
    Ok(intermediate.not_after)
}

pub(super) fn no_intermediate(ca: &MeshCa) -> CaError {
    CaError::Unavailable(format!("this datacenter needs a new intermediate from {} (see: lictor doctor)", ca.primary))
}

fn requested_key(point: &[u8]) -> Result<PublicKey, CaError> {
    PublicKey::new(point.to_vec()).map_err(|error| CaError::Invalid(error.to_string()))
}

/// It is random, so that signing needs no write. The first byte keeps it positive, and its length fixed.
fn random_serial_number() -> [u8; 16] {
    let mut serial_number: [u8; 16] = rand::random();
    serial_number[0] = 0x40;
    serial_number
}

fn fingerprint(certificate: &[u8]) -> SmolStr {
    with_colons(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, certificate).as_ref()).into()
}

/// Those of a certificate that signs others.
fn signer_parameters(ca: &MeshCa, name: &str, not_before: Time, not_after: Time) -> Result<CertificateParams, CaError> {
    let mut parameters = parameters(&format!("spiffe://{}", ca.trust_domain()), not_before, not_after)?;
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages =
        vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(parameters)
}

fn parameters(uri: &str, not_before: Time, not_after: Time) -> Result<CertificateParams, CaError> {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(failed)?)];
    parameters.use_authority_key_identifier_extension = true;
    parameters.not_before = date(not_before);
    parameters.not_after = date(not_after);
    Ok(parameters)
}

/// In whole seconds, as a certificate has them.
fn validity(now: Time, life: Duration) -> (Time, Time) {
    let now_ms = now.0 / 1000 * 1000;
    (Time(now_ms.saturating_sub(CLOCK_SKEW_MS)), Time(now_ms.saturating_add(life.as_secs().saturating_mul(1000))))
}

fn date(time: Time) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(time.seconds()).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn with_colons(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| hex([*byte]))).join(":")
}

#[allow(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
pub(super) fn failed(error: impl std::fmt::Display) -> CaError {
    CaError::Unavailable(format!("cannot make a certificate: {error}"))
}
