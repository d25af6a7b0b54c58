//! The validity period of a certificate, for monitoring only. webpki decides whether a certificate is accepted.

use x509_parser::{nom::Parser, prelude::X509CertificateParser};

/// The validity period of a certificate, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The certificate is not valid before this time.
    pub not_before: i64,
    /// The certificate is not valid after this time.
    pub not_after: i64,
}

impl Validity {
    /// Parses a certificate; `None` if it is malformed.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let (_, parsed) = X509CertificateParser::new().with_deep_parse_extensions(false).parse(certificate).ok()?;
        let validity = parsed.validity();
        Some(Self { not_before: validity.not_before.timestamp(), not_after: validity.not_after.timestamp() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_a_certificate() {
        for (year, unix) in
            [(2027, 1_805_414_400), (2049, 2_499_724_800), (2050, 2_531_260_800), (9999, 253_377_417_600)]
        {
            let mut parameters = rcgen::CertificateParams::new(vec!["a".into()]).unwrap();
            parameters.not_before = rcgen::date_time_ymd(1996, 2, 29);
            parameters.not_after = rcgen::date_time_ymd(year, 3, 19);
            let made = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            let validity = Validity::of(made.der()).unwrap();
            assert_eq!((validity.not_before, validity.not_after), (825_552_000, unix), "{year}");
        }
    }

    #[test]
    fn invalid_certificate_has_no_validity() {
        let made = rcgen::generate_simple_self_signed(vec!["a".into()]).unwrap();
        let der = made.cert.der();
        for length in 0..der.len() {
            assert!(Validity::of(&der[..length]).is_none(), "{length}");
        }
        for place in 0..der.len() {
            let mut broken = der.to_vec();
            broken[place] ^= 0xff;
            // The result does not matter, but there must be no panic.
            let _ = Validity::of(&broken);
        }
    }
}
