//! Compares the state of servers without responses of hundreds of megabytes: reads the snapshot that a server makes of
//! its own state (`/v1/snapshot?stale`) and keeps only a digest.

use std::{
    hash::{DefaultHasher, Hasher},
    io::{self, Read},
};

use flate2::read::GzDecoder;

use super::steps::STEP_LIMIT;
use crate::agent::Agent;

/// The archive member that contains the state.
const STATE: &str = "state.bin";

/// The digest of a server's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// Length of the state, in bytes.
    pub bytes: u64,
    /// Hash of the state.
    pub hash: u64,
}

/// Returns the digest of the server's current state, and the length of the archive.
///
/// # Errors
/// The request fails, or the response is not a valid archive.
pub fn of(server: &Agent) -> Result<(Digest, usize), String> {
    let answer = server.http().with_time_out(STEP_LIMIT).get("/v1/snapshot?stale")?;
    if answer.status != 200 {
        return Err(format!("{}: {} {}", server.name, answer.status, answer.text()));
    }
    let digest = read(&answer.body[..]).map_err(|error| format!("{}: {error}", server.name))?;
    Ok((digest, answer.body.len()))
}

fn read(archive: impl Read) -> io::Result<Digest> {
    for file in tar::Archive::new(GzDecoder::new(archive)).entries()? {
        let mut file = file?;
        if file.path_bytes() != STATE.as_bytes() {
            continue;
        }
        let mut hash = DefaultHasher::new();
        let mut piece = vec![0; 64 << 10];
        while let length @ 1.. = file.read(&mut piece)? {
            hash.write(&piece[..length]);
        }
        return Ok(Digest { bytes: file.size(), hash: hash.finish() });
    }
    Err(io::Error::other(format!("the archive has no {STATE}")))
}
