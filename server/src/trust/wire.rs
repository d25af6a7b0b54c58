//! The messages with which two servers prove themselves, at the beginning of a connection.
//!
//! | from | message |
//! |---|---|
//! | client | [`MAGIC`], [`Hello`] |
//! | server | [`MAGIC`], [`Hello`] |
//! | client | a [`Proof`] of all its keys |
//! | server | a [`Proof`] of the keys that both have, or `null` to refuse the client |
//! | client | whether it accepts the server |
//!
//! Each is JSON after a length of two bytes. No key is sent. A MAC covers both hellos and the side of its sender, so it cannot be
//! replayed or reflected. The client's hello has the address that it has called, so no third host can relay the messages.

use std::io;

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};
use lictor_acl::ServerSettings;
use lictor_registry::model::SecretDigest;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The first bytes of both sides. Neither HTTP/2, TLS nor Raft's direct protocol begins with a one.
pub(super) const MAGIC: [u8; 8] = *b"\x01trust/1";
/// The size limit of a message, in bytes.
const MAX_BYTES: usize = 16 << 10;

/// Whether a connection with this first byte begins with these messages.
pub fn begins_handshake(first: u8) -> bool {
    first == MAGIC[0]
}

/// What a server claims about itself.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    pub nonce: [u8; 16],
    pub raft_id: u64,
    pub name: String,
    /// The RPC address of the connection's server.
    pub address: String,
    /// The digests of the sender's own tokens, by which the peer finds them in its registry.
    pub tokens: Vec<SecretDigest>,
    /// The sender's configured settings, once its cluster has the servers' secret.
    pub settings: Option<ServerSettings>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

/// Both hellos, as they were sent.
pub(super) struct Transcript {
    pub client: Vec<u8>,
    pub server: Vec<u8>,
}

/// One MAC of the transcript for each key.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Proof(Vec<Vec<u8>>);

impl Transcript {
    pub fn prove<'a>(&self, side: Side, keys: impl IntoIterator<Item = &'a str>) -> Proof {
        Proof(keys.into_iter().map(|key| self.mac(side, key).as_ref().to_vec()).collect())
    }

    /// Whether the proof of this side shows that it has the key.
    pub fn shows(&self, side: Side, proof: &Proof, key: &str) -> bool {
        let expected = self.mac(side, key);
        proof.0.iter().any(|mac| verify_slices_are_equal(mac, expected.as_ref()).is_ok())
    }

    fn mac(&self, side: Side, key: &str) -> hmac::Tag {
        let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()));
        context.update(&MAGIC);
        context.update(&[side as u8]);
        for hello in [&self.client, &self.server] {
            context.update(&(hello.len() as u64).to_be_bytes());
            context.update(hello);
        }
        context.sign()
    }
}

/// Sends a message after `prefix`, and returns its JSON.
pub(super) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    prefix: &[u8],
    message: &impl Serialize,
) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(message)?;
    let length = u16::try_from(json.len()).map_err(io::Error::other)?;
    stream.write_all(&[prefix, &length.to_be_bytes(), &json].concat()).await?;
    stream.flush().await?;
    Ok(json)
}

/// Reads a message, and returns it with its JSON.
pub(super) async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(T, Vec<u8>)> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a message of {length} bytes")));
    }
    let mut json = vec![0; length];
    stream.read_exact(&mut json).await?;
    Ok((serde_json::from_slice(&json)?, json))
}

/// Reads the first bytes of the peer, and returns whether they are [`MAGIC`].
// COMPAT(0.5.0): it sends the settings of HTTP/2, or closes the connection. Make both an error.
pub(super) async fn receive_magic(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<bool> {
    let mut first = [0; MAGIC.len()];
    match stream.read_exact(&mut first).await {
        Ok(_) => Ok(first == MAGIC),
        Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_fits_one_key_one_side_and_one_connection() {
        let transcript = |client: &str, server: &str| Transcript { client: client.into(), server: server.into() };
        let proof = transcript("a", "b").prove(Side::Client, ["first", "second"]);
        for (client, server, side, key, expected) in [
            ("a", "b", Side::Client, "first", true),
            ("a", "b", Side::Client, "second", true),
            ("a", "b", Side::Client, "third", false),
            ("a", "b", Side::Client, "", false),
            ("a", "b", Side::Server, "first", false),
            ("c", "b", Side::Client, "first", false),
            ("a", "c", Side::Client, "first", false),
            ("ab", "", Side::Client, "first", false),
        ] {
            let shows = transcript(client, server).shows(side, &proof, key);
            assert_eq!(shows, expected, "{client} {server} {side:?} {key}");
        }
    }

    #[tokio::test]
    async fn bad_messages_are_errors() {
        for bytes in [&b"\xff\xff"[..], b"\x00\x05tru", b"\x00\x02{}", b""] {
            assert!(receive::<bool>(&mut &bytes[..]).await.is_err(), "{bytes:?}");
        }
        assert!(receive::<bool>(&mut &b"\x00\x04true"[..]).await.unwrap().0);
    }
}
