//! Signs with the key of a certificate, which Consul or an operator may have made.
//!
//! A certificate's issuer must be the subject of its signer, byte for byte. rcgen keeps only one value for each attribute of a name, so it
//! would turn `DC=com, DC=example` into another one. It therefore only encodes the certificate here, and the name is put in afterwards.

use lictor_mesh::ca::CaError;
use rcgen::{CertificateParams, Issuer, KeyIdMethod, PublicKeyData, SignatureAlgorithm, SigningKey as _};
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension, pem::parse_x509_pem};

use super::{certificates::failed, key::SigningKey};

/// The place of the issuer among the fields that are signed (RFC 5280, 4.1).
const ISSUER_FIELD: usize = 3;

/// Returns the certificate in DER. `signer` is in PEM.
pub(super) fn sign(
    parameters: &CertificateParams,
    subject_key: &impl PublicKeyData,
    signer: &str,
    key: &SigningKey,
) -> Result<Vec<u8>, CaError> {
    let (_, signer) = parse_x509_pem(signer.as_bytes()).map_err(failed)?;
    let signer = signer.parse_x509().map_err(failed)?;
    let mut of_signer = CertificateParams::default();
    if let Some(id) = key_id(&signer) {
        of_signer.key_identifier_method = KeyIdMethod::PreSpecified(id.to_vec());
    }
    let draft = parameters.signed_by(subject_key, &Issuer::new(of_signer, WithoutSignature(key))).map_err(failed)?;

    let [content, algorithm, _]: [Vec<u8>; 3] =
        fields(draft.der())?.try_into().map_err(|_| failed("it has other parts"))?;
    let mut content = fields(&content)?;
    *content.get_mut(ISSUER_FIELD).ok_or_else(|| failed("it has no issuer"))? = signer.subject().as_raw().to_vec();
    let content = sequence(&content);

    let signature = key.sign(&content).map_err(failed)?;
    let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
    Ok(sequence(&[content, algorithm, signature]))
}

/// Whether a certificate in PEM is that of this key.
pub(super) fn has_key(certificate: &str, key: &SigningKey) -> bool {
    public_key(certificate).is_some_and(|public| public == key.der_bytes())
}

/// The key of a certificate in PEM, in the form of [`PublicKeyData::der_bytes`].
pub(super) fn public_key(certificate: &str) -> Option<Vec<u8>> {
    let (_, pem) = parse_x509_pem(certificate.as_bytes()).ok()?;
    Some(pem.parse_x509().ok()?.public_key().subject_public_key.data.to_vec())
}

pub(super) fn to_pem(certificate: &[u8]) -> String {
    let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new("CERTIFICATE", certificate), lines)
}

fn key_id<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    })
}

fn fields(sequence: &[u8]) -> Result<Vec<Vec<u8>>, CaError> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der())).map_err(failed)
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| fields.iter().for_each(|field| writer.next().write_der(field)))
    })
}

/// Gives a draft the algorithm of a key.
struct WithoutSignature<'a>(&'a SigningKey);

impl PublicKeyData for WithoutSignature<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0.algorithm()
    }
}

impl rcgen::SigningKey for WithoutSignature<'_> {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Vec::new())
    }
}
