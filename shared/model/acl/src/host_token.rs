//! The tokens that the servers issue to an invited or introduced host.
//!
//! They are ordinary tokens whose description marks them, so every release can store them. An operator who rewrites the
//! description takes the token over.

use std::sync::Arc;

use lictor_base::time::{Time, moment, parse_moment};
use lictor_registry::{
    command::AccessCommand,
    model::{AccessToken, SecretDigest},
    state::{AccessRow, State},
};
use ring::hmac;
use smol_str::{SmolStr, format_smolstr};

use crate::{Credential, Settings};

/// Follows the node's name in the description.
const ISSUED: &str = ", issued by auto_config";
/// Follows that while the node is not in the catalog, with the time.
const ABSENT: &str = "; absent since ";
/// Separates this use of a secret from any other.
const PROOF_PURPOSE: &[u8] = b"lictor: CAs of the servers";

/// What a host uses a token for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    Agent,
    Dns,
}

impl Purpose {
    fn prefix(self) -> &'static str {
        match self {
            Self::Agent => "Agent of node ",
            Self::Dns => "DNS of node ",
        }
    }
}

/// The parsed description of an issued token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostToken<'a> {
    pub node: &'a str,
    pub purpose: Purpose,
    /// When a leader has noted that the catalog lacks the node.
    pub absent_since: Option<Time>,
}

impl<'a> HostToken<'a> {
    /// `None` if the token was not issued to a host.
    pub fn of(token: &'a AccessToken) -> Option<Self> {
        // A caller who logs in chooses a part of the description.
        Self::parse(&token.description).filter(|_| token.auth_method.is_empty())
    }

    /// `None` if the credential is not the secret of a token issued to a host.
    pub fn presented(state: &'a State, credential: &Credential) -> Option<Self> {
        Self::of(state.access_token_by_secret(SecretDigest::of(credential.expose()))?)
    }

    fn parse(description: &'a str) -> Option<Self> {
        let mut purposes = [Purpose::Agent, Purpose::Dns].into_iter();
        let (purpose, rest) =
            purposes.find_map(|purpose| Some((purpose, description.strip_prefix(purpose.prefix())?)))?;
        let (node, note) = rest.rsplit_once(ISSUED)?;
        let absent_since = match note {
            "" => None,
            note => Some(parse_moment(note.strip_prefix(ABSENT)?)?),
        };
        Some(Self { node, purpose, absent_since })
    }

    pub fn description(&self) -> SmolStr {
        let note = self.absent_since.map(|time| format!("{ABSENT}{}", moment(time))).unwrap_or_default();
        format_smolstr!("{}{}{ISSUED}{note}", self.purpose.prefix(), self.node)
    }
}

/// The tokens of this datacenter's hosts. A secondary datacenter may also have copies of those of the primary one.
pub fn all<'a>(
    state: &'a State,
    settings: &Settings,
) -> impl Iterator<Item = (HostToken<'a>, &'a Arc<AccessToken>)> + use<'a> {
    let is_primary = !settings.has_other_primary();
    let own = state.access_tokens().filter(move |token| token.is_local || is_primary);
    own.filter_map(|token| Some((HostToken::of(token)?, token)))
}

/// The tokens of one host.
pub fn of_node<'a>(state: &'a State, settings: &Settings, node: &str) -> Vec<&'a Arc<AccessToken>> {
    all(state, settings).filter(|(host, _)| host.node.eq_ignore_ascii_case(node)).map(|(_, token)| token).collect()
}

/// The command that deletes the tokens of a host; `None` if it has no tokens.
pub fn removal(state: &State, settings: &Settings, node: &str) -> Option<AccessCommand> {
    let tokens = of_node(state, settings, node);
    let rows: Vec<_> = tokens.iter().map(|token| AccessRow::TokenGone(token.accessor)).collect();
    (!rows.is_empty()).then_some(AccessCommand::Remove(rows))
}

/// Lets a server prove its CAs to a host that trusts none of them, by the secret of that host's token.
pub struct AuthoritiesProof {
    key: hmac::Key,
    message: Vec<u8>,
}

impl AuthoritiesProof {
    pub const NONCE_BYTES: usize = 16;

    /// The host chooses `nonce`, so that an attacker cannot replay the proof of a removed CA.
    pub fn new(secret: &str, nonce: &[u8], authorities: &[impl AsRef<[u8]>]) -> Self {
        let mut message = PROOF_PURPOSE.to_vec();
        for part in std::iter::once(nonce).chain(authorities.iter().map(AsRef::as_ref)) {
            message.extend((part.len() as u64).to_be_bytes());
            message.extend(part);
        }
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), message }
    }

    pub fn sign(&self) -> Vec<u8> {
        hmac::sign(&self.key, &self.message).as_ref().to_vec()
    }

    pub fn accepts(&self, signature: &[u8]) -> bool {
        hmac::verify(&self.key, &self.message, signature).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_description_marks_a_token() {
        let host = |purpose, absent_since| Some(HostToken { node: "web-1", purpose, absent_since });
        for (description, expected) in [
            ("Agent of node web-1, issued by auto_config", host(Purpose::Agent, None)),
            ("DNS of node web-1, issued by auto_config", host(Purpose::Dns, None)),
            ("Agent of node web-1, issued by auto_config; keep it", None),
            ("Agent of node web-1", None),
        ] {
            assert_eq!(HostToken::parse(description), expected);
        }
        let absent = host(Purpose::Dns, Some(Time(86_400_000)));
        assert_eq!(HostToken::parse(&absent.unwrap().description()), absent);
    }

    #[test]
    fn a_proof_fits_one_secret_one_request_and_one_list() {
        let signature = AuthoritiesProof::new("secret", b"1", &["a", "b"]).sign();
        let cases: [(&str, &[u8], &[&str], bool); 5] = [
            ("secret", b"1", &["a", "b"], true),
            ("other", b"1", &["a", "b"], false),
            ("secret", b"2", &["a", "b"], false),
            ("secret", b"1", &["ab"], false),
            ("secret", b"1a", &["b"], false),
        ];
        for (secret, nonce, authorities, expected) in cases {
            assert_eq!(AuthoritiesProof::new(secret, nonce, authorities).accepts(&signature), expected);
        }
    }
}
