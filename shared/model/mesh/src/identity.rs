//! The identity of a service in a certificate: `spiffe://TRUST-DOMAIN/ns/default/dc/DATACENTER/svc/NAME`.

use std::{fmt, str::FromStr};

use lictor_base::query::{decode_bytes, encode};
use lictor_registry::{command::sizes::NAME_BYTES, fields::DefinitionError};

/// No name has it. It is the only other letter whose lower case is in ASCII, and Envoy could not tell that it matches a `k`.
pub const KELVIN_SIGN: char = '\u{212A}';

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServiceUri {
    /// In lower case.
    pub trust_domain: String,
    pub datacenter: String,
    pub service: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no service's identity (spiffe://TRUST-DOMAIN/ns/default/dc/DATACENTER/svc/NAME)")]
pub struct InvalidUri(String);

/// Checks that a name stands for exactly one service.
pub fn check_service_name(name: &str) -> Result<(), DefinitionError> {
    let problem = match name {
        "" => "the name of a service is empty (give one)".into(),
        _ if name.len() > NAME_BYTES => format!("a name has {} bytes (at most {NAME_BYTES})", name.len()),
        _ if name.contains('*') => {
            format!("{name:?} is no service's name (a wildcard is a whole name in an intention)")
        }
        // A query string takes this for a namespace, so the same name would be another service there.
        _ if name.starts_with("default/") => format!("{name:?} begins with a namespace (give only the name)"),
        _ if name.contains(KELVIN_SIGN) => format!("{name:?} has the Kelvin sign (give the letter K)"),
        _ => return Ok(()),
    };
    Err(DefinitionError::invalid(problem))
}

impl fmt::Display for ServiceUri {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { trust_domain, datacenter, service } = self;
        write!(formatter, "spiffe://{trust_domain}/ns/default/dc/{}/svc/{}", encode(datacenter), encode(service))
    }
}

impl FromStr for ServiceUri {
    type Err = InvalidUri;

    fn from_str(text: &str) -> Result<Self, InvalidUri> {
        parse(text).ok_or_else(|| InvalidUri(text.into()))
    }
}

fn parse(text: &str) -> Option<ServiceUri> {
    let rest = text.strip_prefix("spiffe://").filter(|rest| !rest.contains(['?', '#']))?;
    let parts: Vec<&str> = rest.split('/').collect();
    let ([domain, "ns", "default", "dc", datacenter, "svc", service]
    | [domain, "ap", "default", "ns", "default", "dc", datacenter, "svc", service]) = parts[..]
    else {
        return None;
    };

    let decoded = |part: &str| String::from_utf8(decode_bytes(part)).ok().filter(|part| !part.is_empty());
    Some(ServiceUri {
        trust_domain: decoded(domain)?.to_ascii_lowercase(),
        datacenter: decoded(datacenter)?,
        service: decoded(service).filter(|name| !name.contains(KELVIN_SIGN))?,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_uri_of_a_service_is_an_identity() {
        for (text, service) in [
            ("spiffe://t.consul/ns/default/dc/dc1/svc/web", Some("web")),
            ("spiffe://T.consul/ap/default/ns/default/dc/dc1/svc/a%2Fb+c", Some("a/b+c")),
            ("spiffe://t.consul/ns/other/dc/dc1/svc/web", None),
            ("spiffe://t.consul/ns/default/dc/dc1/svc/web/more", None),
            ("spiffe://t.consul/ns/default/dc/dc1/svc/web?x", None),
            ("spiffe://t.consul/ns/default/dc/dc1/svc/", None),
            ("spiffe://t.consul/ns/default/dc/dc1/svc/%FF", None),
            ("spiffe://t.consul/ns/default/dc/dc1/svc/%E2%84%AAv", None),
            ("spiffe://t.consul/agent/client/dc/dc1/id/web", None),
            ("https://t.consul/ns/default/dc/dc1/svc/web", None),
            ("spiffe://t.consul", None),
        ] {
            assert_eq!(text.parse::<ServiceUri>().ok().map(|uri| uri.service).as_deref(), service, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_name_becomes_another_one(letters in prop::collection::vec(any::<char>(), 1..12)) {
            prop_assume!(!letters.contains(&KELVIN_SIGN));
            let service = String::from_iter(letters);
            let uri = ServiceUri { trust_domain: "t.consul".into(), datacenter: "dc1".into(), service };
            prop_assert_eq!(uri.to_string().parse(), Ok(uri));
        }
    }
}
