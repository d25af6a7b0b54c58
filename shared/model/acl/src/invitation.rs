//! The text of an invitation, with which a new host joins. The servers store a local token without permissions for it, so an
//! invitation expires, is revoked, backed up and recorded in the history as tokens are.
//!
//! The text is `lictor1.FIELDS.CA[.CA...].CHECKSUM`, each part in base64url. `FIELDS` is JSON, a `CA` a certificate in
//! DER format. It has whole CAs instead of digests, so the first connection is verified before it carries the secret.

use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

use crate::Credential;

/// The beginning of the text, with the version of its format.
const PREFIX: &str = "lictor1.";
const CHECKSUM_BYTES: usize = 6;

/// What a new host needs to find the servers, to verify them, and to be admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The secret of its token.
    pub secret: Credential,
    /// The only node that may use it; `None`: any new node.
    pub node: Option<String>,
    pub datacenter: String,
    /// The domain of the names in certificates.
    pub domain: String,
    /// The RPC addresses of the servers.
    pub servers: Vec<String>,
    /// The CAs of the servers' certificates, in DER format.
    pub authorities: Vec<Vec<u8>>,
}

/// Why a text is no invitation. The message never contains the text, which may have a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    #[error("not an invitation, which begins with \"{PREFIX}\" (give what `lictor invite` has printed)")]
    Foreign,
    /// Its checksum is wrong.
    #[error("the invitation is incomplete or was changed (copy the whole line that `lictor invite` has printed)")]
    Damaged,
}

impl Invitation {
    /// The text, with the secret. It needs no quotes in a shell.
    pub fn reveal(&self) -> String {
        let fields = serde_json::json!([self.secret.expose(), self.node, self.datacenter, self.domain, self.servers]);
        let parts = std::iter::once(fields.to_string().into_bytes()).chain(self.authorities.iter().cloned());
        let body = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).collect::<Vec<_>>().join(".");
        format!("{PREFIX}{body}.{}", checksum(&body))
    }
}

impl FromStr for Invitation {
    type Err = InvitationError;

    /// Ignores white space, which terminals and mail programs insert into long lines.
    fn from_str(text: &str) -> Result<Self, InvitationError> {
        let text: String = text.split_whitespace().collect();
        decode(text.strip_prefix(PREFIX).ok_or(InvitationError::Foreign)?).ok_or(InvitationError::Damaged)
    }
}

fn decode(text: &str) -> Option<Invitation> {
    let (body, _) = text.rsplit_once('.').filter(|(body, sum)| checksum(body) == *sum)?;
    let parts: Vec<Vec<u8>> = body.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).ok()).collect::<Option<_>>()?;
    // Without a CA, the host would trust any server.
    let (fields, authorities) = parts.split_first().filter(|(_, authorities)| !authorities.is_empty())?;
    let (secret, node, datacenter, domain, servers): (String, _, _, _, _) = serde_json::from_slice(fields).ok()?;
    Some(Invitation {
        secret: Credential::new(&secret),
        node,
        datacenter,
        domain,
        servers,
        authorities: authorities.to_vec(),
    })
}

fn checksum(body: &str) -> String {
    URL_SAFE_NO_PAD.encode(&digest(&SHA256, body.as_bytes()).as_ref()[..CHECKSUM_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation() -> Invitation {
        Invitation {
            secret: Credential::new("secret"),
            node: Some("host 1".into()),
            datacenter: "dc1".into(),
            domain: "consul".into(),
            servers: vec!["10.0.0.1:8300".into(), "[2001:db8::1]:8300".into()],
            authorities: vec![vec![0xff; 5], vec![2]],
        }
    }

    #[test]
    fn only_the_whole_text_is_accepted() {
        let text = invitation().reveal();
        assert!(text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)), "{text}");
        assert_eq!(format!(" {}\r\n{}\n", &text[..30], &text[30..]).parse(), Ok(invitation()));
        for end in 0..text.len() {
            let expected = if end < PREFIX.len() { InvitationError::Foreign } else { InvitationError::Damaged };
            assert_eq!(text[..end].parse::<Invitation>(), Err(expected));
            assert_eq!(format!("{}{}", &text[..end], &text[end + 1..]).parse::<Invitation>(), Err(expected));
        }
        let unverifiable = Invitation { authorities: Vec::new(), ..invitation() };
        assert_eq!(unverifiable.reveal().parse::<Invitation>(), Err(InvitationError::Damaged));
    }

    #[test]
    fn the_text_keeps_its_recorded_form() {
        let recorded = "lictor1.WyJzZWNyZXQiLCJob3N0IDEiLCJkYzEiLCJjb25zdWwiLFsiMTAuMC4wLjE6OD\
            MwMCIsIlsyMDAxOmRiODo6MV06ODMwMCJdXQ.______8.Ag.OkGsRmTV";
        assert_eq!(invitation().reveal(), recorded);
    }
}
