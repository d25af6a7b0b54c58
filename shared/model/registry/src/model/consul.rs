//! Records of a Consul archive that have no meaning in this registry.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A record that a restored archive of Consul had and that Lictor does not use, such as a gateway. It is kept as
/// it was, so that an archive for Consul can have it again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsulRecord {
    /// Consul's number for records of this type.
    pub kind: u8,
    /// The record in MessagePack.
    pub value: Bytes,
}

/// The types whose records may hold secrets: tokens (4: those of before Consul 1.4), the mesh's private key and what
/// its certificate authority needs, secrets of peers.
const WITH_SECRETS: [u8; 5] = [4, 14, 15, 17, 40];

impl ConsulRecord {
    /// Whether it may hold a secret, which archives of Lictor do not have.
    pub fn may_have_secrets(&self) -> bool {
        WITH_SECRETS.contains(&self.kind)
    }
}
