//! Gets this node's certificate from the servers, and with an introduction or an invitation its settings (`auto_encrypt` and
//! `auto_config` in Consul).
//!
//! A sidecar makes its first `request` before it joins, and waits until a server responds. The result is `stored` in the data
//! directory, so that the next start needs no servers.
//!
//! From then on, `renewal` is the only owner of everything that was issued: the certificate, the servers' CAs, the `tokens`, and the
//! way back into the gossip pool (`contacts`). It compares them with what the servers announce, and `schedule` says when it asks again.

mod contacts;
mod renewal;
mod request;
mod schedule;
mod stored;
mod tokens;

use std::{fs, path::Path, time::Duration};

use lictor_base::{backoff::Backoff, time::Time};
use lictor_config::{Config, EnrollmentRequest, Proof};
use lictor_net::tls::Issued;
use lictor_node::{keyring_file, node_id, server_addresses};
use lictor_proto::internal::GossipAccess;
use serde_json::Value;
use uuid::Uuid;

pub use self::renewal::{Announcement, Renewals, RunningNode};
use self::{
    request::{RESPONSE_LIMIT, RequestError, Requester},
    stored::Enrolled,
};

/// The pause after the first failed attempt; it doubles with each one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// What the servers have issued to a sidecar.
pub struct Enrollment {
    current: Enrolled,
    /// Only from a response: the pool stores its keys itself.
    gossip: Option<GossipAccess>,
}

impl From<Enrolled> for Enrollment {
    fn from(current: Enrolled) -> Self {
        Self { current, gossip: None }
    }
}

impl Enrollment {
    /// Loads what the servers have issued to this node, or requests it until a server responds. Returns `None` if the
    /// configuration requests nothing, and the node has not joined with an invitation.
    ///
    /// # Errors
    /// The servers refuse the invitation.
    pub async fn begin(config: &Config) -> Result<Option<Self>, String> {
        let stored = config.data_dir.as_deref().and_then(Enrolled::load);
        let asked = config.enrollment.request.as_ref();
        // With another configuration, the node may need settings that it has not requested so far.
        let fits = |stored: &Enrolled| match (&stored.invitation, asked.map(|asked| &asked.proof)) {
            (Some(_), proof) => !matches!(proof, Some(Some(Proof::Introduction(_)))),
            (None, Some(proof)) => stored.node == config.node_name && stored.settings.is_some() == proof.is_some(),
            (None, None) => false,
        };
        Ok(match (stored.filter(fits), asked) {
            (Some(stored), Some(asked)) => Some(with_newer_invitation(config, asked, stored).await),
            (None, Some(asked)) => Some(request_until_issued(config, asked).await?),
            (stored, None) => stored.map(Self::from),
        })
    }

    /// Fails if the node has another name than the one that its token is for.
    pub fn check_name(&self, node: &str) -> Result<(), String> {
        match &self.current.node {
            own if own.eq_ignore_ascii_case(node) => Ok(()),
            own => Err(format!(
                "data_dir belongs to the invited node {own:?}, not to {node:?} (keep that name, or start with a new invitation)"
            )),
        }
    }

    /// The certificates to use.
    pub fn certificates(&self) -> Issued {
        self.current.certificates(now())
    }

    /// The settings that the servers have issued.
    pub fn settings(&self) -> Option<&Value> {
        self.current.settings.as_ref()
    }
}

/// Requests everything as a new node, and stores it. The token in `former` shows that the node's name is its own.
async fn request_as_new(
    config: &Config,
    asked: &EnrollmentRequest,
    former: Option<&Enrolled>,
) -> Result<Enrollment, RequestError> {
    let servers = server_addresses(config).await.map_err(|error| error.to_string())?;
    let configured = config.acl.tokens.agent.or(&config.acl.tokens.default);
    // At another address, this may be the copy of a running host, whose tokens would end.
    let same_host = former.filter(|former| former.address.is_none_or(|address| address == config.advertise));
    let token = same_host.and_then(Enrolled::agent_token).unwrap_or(configured);
    let enrollment = Requester { config, asked, servers, token }.with_proof(Issued::default()).await?;
    tracing::info!("the servers have issued this node's certificate");

    if let Some(data_dir) = &config.data_dir {
        discard_outdated_files(data_dir, former, &enrollment.current);
    }
    store(config, &enrollment.current);
    Ok(enrollment)
}

/// Errors are ignored: [`store`] reports a data directory that cannot be written.
fn discard_outdated_files(data_dir: &Path, former: Option<&Enrolled>, new: &Enrolled) {
    if new.invitation.is_some() {
        drop(fs::remove_file(keyring_file(data_dir, "lan")));
    }
    // The directory may be a copy of another host's. The new token cannot take the ID from that node.
    if former.is_some_and(|former| !former.node.eq_ignore_ascii_case(&new.node)) {
        drop(node_id::save(data_dir, Uuid::new_v4()));
    }
}

/// Tries an invitation that the node has not used yet, once: it may have expired, and a restart must not need the servers.
async fn with_newer_invitation(config: &Config, asked: &EnrollmentRequest, stored: Enrolled) -> Enrollment {
    if !matches!(&asked.proof, Some(Proof::Invitation(new)) if !stored.has_used(new)) {
        return stored.into();
    }
    let result = tokio::time::timeout(RESPONSE_LIMIT, request_as_new(config, asked, Some(&stored))).await;
    result.unwrap_or_else(|_| Err(format!("no response within {RESPONSE_LIMIT:?}").into())).unwrap_or_else(|error| {
        tracing::warn!(%error, "invitation not used; starting with the stored certificate");
        stored.into()
    })
}

/// Requests a certificate until a server issues one, or the servers refuse the invitation.
async fn request_until_issued(config: &Config, asked: &EnrollmentRequest) -> Result<Enrollment, String> {
    let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
    let mut reported = None;
    loop {
        match request_as_new(config, asked, None).await {
            Ok(enrollment) => return Ok(enrollment),
            Err(RequestError::Refused(reason)) if matches!(asked.proof, Some(Proof::Invitation(_))) => {
                return Err(format!("the servers refuse this node: {reason}"));
            }
            Err(error) if reported.as_ref() != Some(&error) => {
                tracing::warn!(%error, "waiting for a certificate from the servers");
                reported = Some(error);
            }
            Err(_) => {}
        }
        tokio::time::sleep(backoff.pause().mul_f64(rand::random_range(0.5..1.5))).await;
    }
}

/// Stores the certificate if there is a data directory. A sidecar also works without the file.
fn store(config: &Config, enrolled: &Enrolled) {
    let Some(data_dir) = &config.data_dir else { return };
    if let Err(error) = enrolled.store(data_dir) {
        let path = data_dir.display();
        tracing::warn!(%path, %error, "cannot store this node's certificate; a restart needs the servers");
    }
}

fn now() -> i64 {
    Time::now().seconds()
}
