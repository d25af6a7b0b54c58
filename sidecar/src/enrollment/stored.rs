//! What the servers have issued to this node, in a file of the data directory. With it, a sidecar starts without servers.
//!
//! The file is private, because it contains the certificate's key, the gossip key and tokens. If it is missing or damaged,
//! the sidecar requests everything again, for which an invited one needs a valid invitation.

use std::{
    fmt, fs, io,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use lictor_acl::{Credential, Membership, invitation::Invitation};
use lictor_net::tls::{Issued, OwnCertificate};
use lictor_sys::{durable_files, timed_files};
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use serde_json::Value;

/// The file's name in the data directory.
pub const FILE: &str = "enrollment.json";

/// The certificate and settings of this node. Certificates are in DER format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolled {
    /// The node's name.
    pub node: String,
    /// The node's address when the certificate was issued. Release 0.2.0 stores none.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// The private key (PKCS #8).
    pub key: Encoded,
    /// The node's certificate.
    pub certificate: Encoded,
    /// The CA that issued it.
    pub authority: Encoded,
    /// When it was issued, in seconds since 1970 by this host's clock.
    pub issued: i64,
    /// When it expires, by the same clock.
    pub expires: i64,
    /// The CAs of the servers' certificates.
    pub server_authorities: Vec<Encoded>,
    /// The settings; `None`: the node did not request any.
    pub settings: Option<Value>,
    /// The digest of the invitation with which the node has joined, if any.
    #[serde(default)]
    pub invitation: Option<Encoded>,
    /// The RPC addresses of the servers, when a leader was last known.
    #[serde(default)]
    pub servers: Vec<SocketAddr>,
    /// The gossip addresses of some other sidecars, which know the servers if all of them are replaced.
    #[serde(default)]
    pub neighbors: Vec<SocketAddr>,
    /// The servers' reason, if they have removed or replaced this host. Only another admission clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
}

impl Enrolled {
    pub fn read(data_dir: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(data_dir.join(FILE))?)?)
    }

    /// Returns `None` if the file is missing or damaged, and logs the latter.
    pub fn load(data_dir: &Path) -> Option<Self> {
        match Self::read(data_dir) {
            Ok(enrolled) => Some(enrolled),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(path = %data_dir.join(FILE).display(), %error, "stored certificate cannot be read");
                None
            }
        }
    }

    /// Writes the file, durably.
    pub fn store(&self, data_dir: &Path) -> io::Result<()> {
        let content = serde_json::to_vec(self)?;
        let data_dir = data_dir.to_owned();
        // The certificate must be renewed also while the disk hangs.
        timed_files::access(&data_dir.join(FILE), move |path| {
            durable_files::create_directory(&data_dir)?;
            durable_files::replace(path, content)
        })
    }

    /// Whether half of the certificate's life is over, or the clock was set back so that its age is unknown.
    pub fn is_aged(&self, now: i64) -> bool {
        !(self.issued..self.issued.midpoint(self.expires)).contains(&now)
    }

    pub fn has_used(&self, invitation: &Invitation) -> bool {
        self.invitation == Some(digest_of(invitation))
    }

    pub fn membership(&self) -> Membership {
        match (&self.end, self.agent_token()) {
            (Some(reason), _) => Membership::Ended(reason.clone()),
            (None, Some(token)) => Membership::Admitted(token),
            (None, None) => Membership::Configured,
        }
    }

    pub fn agent_token(&self) -> Option<Credential> {
        self.token("agent")
    }

    pub fn dns_token(&self) -> Option<Credential> {
        self.token("dns")
    }

    fn token(&self, key: &str) -> Option<Credential> {
        self.settings.as_ref()?["acl"]["tokens"][key].as_str().map(Credential::new)
    }

    /// The certificates for handshakes. An expired one is omitted, because servers would reject the connection.
    pub fn certificates(&self, now: i64) -> Issued {
        let der = |encoded: &Encoded| CertificateDer::from(encoded.0.clone());
        let chain = vec![der(&self.certificate), der(&self.authority)];
        Issued {
            own: (now < self.expires).then(|| OwnCertificate { chain, key: self.key.0.clone() }),
            server_authorities: self.server_authorities.iter().map(der).collect(),
            client_authorities: Vec::new(),
        }
    }
}

/// Tells invitations apart, without their secrets.
pub fn digest_of(invitation: &Invitation) -> Encoded {
    Encoded(digest(&SHA256, invitation.secret.expose().as_bytes()).as_ref().to_vec())
}

/// Bytes that a file contains in base64.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Encoded(pub Vec<u8>);

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        STANDARD.decode(String::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enrolled() -> Enrolled {
        let bytes = |byte| Encoded(vec![byte; 3]);
        let settings = Some(serde_json::json!({"encrypt": "x"}));
        let server_authorities = vec![bytes(4), bytes(5)];
        let key = bytes(1);
        let certificate = bytes(2);
        let authority = bytes(3);
        Enrolled {
            node: "a".into(),
            address: Some([127, 0, 0, 3].into()),
            key,
            certificate,
            authority,
            issued: 10,
            expires: 20,
            server_authorities,
            settings,
            invitation: Some(bytes(6)),
            servers: vec!["127.0.0.1:8300".parse().unwrap()],
            neighbors: vec!["127.0.0.2:8301".parse().unwrap()],
            end: Some("removed".into()),
        }
    }

    #[test]
    fn only_a_whole_file_is_loaded() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path().join("data");
        assert_eq!(Enrolled::load(&data_dir), None);
        enrolled().store(&data_dir).unwrap();
        assert_eq!(Enrolled::load(&data_dir), Some(enrolled()));
        fs::write(data_dir.join(FILE), "{").unwrap();
        assert_eq!(Enrolled::load(&data_dir), None, "damaged");
    }

    #[test]
    fn certificates_are_renewed_after_half_of_their_life() {
        for (now, expected) in [(9, true), (10, false), (14, false), (15, true), (9000, true)] {
            assert_eq!(enrolled().is_aged(now), expected, "{now}");
        }
    }

    #[test]
    fn an_expired_certificate_is_not_shown() {
        let valid = enrolled().certificates(19);
        let expired = enrolled().certificates(20);
        assert_eq!(valid.own.unwrap().chain.len(), 2);
        assert!(expired.own.is_none() && expired.server_authorities.len() == 2);
    }

    #[test]
    fn the_file_keeps_its_recorded_form() {
        let recorded = concat!(
            r#"{"node":"a","address":"127.0.0.3","key":"AQEB","certificate":"AgIC","authority":"AwMD","issued":10,"#,
            r#""expires":20,"server_authorities":["BAQE","BQUF"],"settings":{"encrypt":"x"},"invitation":"BgYG","#,
            r#""servers":["127.0.0.1:8300"],"neighbors":["127.0.0.2:8301"],"end":"removed"}"#,
        );
        assert_eq!(serde_json::to_string(&enrolled()).unwrap(), recorded);
        assert_eq!(serde_json::from_str::<Enrolled>(recorded).unwrap(), enrolled());
    }
}
