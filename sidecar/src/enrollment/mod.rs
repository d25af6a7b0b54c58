//! Gets this node's certificate from the servers, and with an introduction or an invitation its settings (`auto_encrypt` and
//! `auto_config` in Consul).
//!
//! A sidecar makes its first `request` before it joins, and waits until a server responds. The result is `stored` in the data
//! directory, so that the next start needs no servers, and has its `settings` from the beginning.
//!
//! From then on, `renewal` is the only owner of the issued credentials: the certificate, the servers' CAs, the
//! `tokens`, and the way back into the gossip pool (`contacts`). It compares them with what the servers announce, and
//! `schedule` says when it asks again. If the servers have ended the host, it stores that, too.

mod contacts;
mod renewal;
mod request;
mod schedule;
mod settings;
mod stored;
mod tokens;

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_acl::Membership;
use lictor_base::{backoff::Backoff, time::Time};
use lictor_config::{Config, EnrollmentRequest, Proof};
use lictor_net::tls::Issued;
use lictor_node::{keyring_file, node_id, server_addresses};
use lictor_proto::internal::GossipAccess;
use lictor_registry::model::Key;
use serde_json::Value;
use uuid::Uuid;

pub use self::{
    renewal::{Announcement, Renewals, RunningNode},
    settings::{load_config, load_for_next_start, without_enrollment},
};
use self::{
    request::{RESPONSE_LIMIT, RequestError, Requester},
    stored::Enrolled,
};
use crate::identity;

/// The pause after the first failed attempt; it doubles with each one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Why an invited node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum EnrollmentError {
    #[error("the servers refuse this node: {0}")]
    Refused(String),
    #[error(
        "data_dir belongs to the invited node {invited:?}, not to {configured:?} \
         (keep that name, or start with a new invitation)"
    )]
    OtherNode { invited: String, configured: String },
    #[error("{}: {reason} (reload the agent to write it again, or invite it again if it has started without the file)", path.display())]
    Lost { path: PathBuf, reason: io::Error },
}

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
    pub async fn begin(config: &Config) -> Result<Option<Self>, EnrollmentError> {
        let stored = config.data_dir.as_deref().and_then(Enrolled::load);
        let requested = config.enrollment.request.as_ref();
        // With another configuration, the node may need settings that it has not requested so far.
        let fits = |stored: &Enrolled| match (&stored.invitation, requested.map(|requested| &requested.proof)) {
            (Some(_), proof) => !matches!(proof, Some(Some(Proof::Introduction(_)))),
            (None, Some(proof)) => stored.node == config.node_name && stored.settings.is_some() == proof.is_some(),
            (None, None) => false,
        };

        Ok(match (stored, requested) {
            (Some(stored), Some(requested)) if fits(&stored) => {
                Some(with_newer_invitation(config, requested, stored).await)
            }
            (stored, Some(requested)) => {
                // The ID of an admitted host is reserved for its former name.
                let is_renamed = |former: &Enrolled| Key::new(&former.node) != Key::new(&config.node_name);
                let former = stored.filter(|former| former.agent_token().is_some() && is_renamed(former));
                let former = former.filter(|_| requested.proof.is_some());
                Some(request_until_issued(config, requested, former.as_ref()).await?)
            }
            (stored, None) => stored.filter(fits).map(Self::from),
        })
    }

    /// Fails if the node's token was issued for another name.
    pub fn check_name(&self, node: &str) -> Result<(), EnrollmentError> {
        match &self.current.node {
            own if Key::new(own) == Key::new(node) => Ok(()),
            own => Err(EnrollmentError::OtherNode { invited: own.clone(), configured: node.to_owned() }),
        }
    }

    pub fn membership(&self) -> Membership {
        self.current.membership()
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
    requested: &EnrollmentRequest,
    former: Option<&Enrolled>,
) -> Result<Enrollment, RequestError> {
    let servers = server_addresses(config).await.map_err(RequestError::failed)?;
    let configured = config.acl.tokens.agent.or(&config.acl.tokens.default);
    // At another address, this may be the copy of a running host, whose tokens would end.
    let same_host = former.filter(|former| former.address.is_none_or(|address| address == config.advertise));
    let token = same_host.and_then(Enrolled::agent_token).unwrap_or(configured);

    // The directory may be a copy of another host's. The new token cannot take the ID from that node.
    let is_renamed = former.is_some_and(|former| Key::new(&former.node) != Key::new(&config.node_name));
    let new_id = is_renamed.then(Uuid::new_v4);
    // The start reports a damaged ID later.
    let node_id = config.node_id.or(new_id).or_else(|| identity::own_id(config).ok());

    let enrollment = Requester { config, requested, servers, token, node_id }.with_proof(Issued::default()).await?;
    tracing::info!("the servers have issued this node's certificate");

    if let Some(data_dir) = &config.data_dir {
        discard_outdated_files(data_dir, new_id, &enrollment.current);
    }
    store(config, &enrollment.current);
    Ok(enrollment)
}

/// Errors are ignored: [`store`] reports a data directory that cannot be written.
fn discard_outdated_files(data_dir: &Path, new_id: Option<Uuid>, new: &Enrolled) {
    if new.invitation.is_some() {
        drop(fs::remove_file(keyring_file(data_dir, "lan")));
    }
    if let Some(id) = new_id {
        drop(node_id::save(data_dir, id));
    }
}

/// Tries an invitation that the node has not used yet. It may have expired, and a restart must not need the servers. So only a host that
/// has ended waits for them.
async fn with_newer_invitation(config: &Config, requested: &EnrollmentRequest, stored: Enrolled) -> Enrollment {
    if !matches!(&requested.proof, Some(Proof::Invitation(new)) if !stored.has_used(new)) {
        return stored.into();
    }
    let result = if stored.end.is_some() {
        request_until_issued(config, requested, Some(&stored)).await.map_err(RequestError::failed)
    } else {
        let result = tokio::time::timeout(RESPONSE_LIMIT, request_as_new(config, requested, Some(&stored))).await;
        result.unwrap_or_else(|_| Err(RequestError::Failed(format!("no response within {RESPONSE_LIMIT:?}"))))
    };
    result.unwrap_or_else(|error| {
        tracing::warn!(%error, "invitation not used; starting with the stored certificate");
        stored.into()
    })
}

/// Requests a certificate until a server issues one, or the servers refuse the invitation.
async fn request_until_issued(
    config: &Config,
    requested: &EnrollmentRequest,
    former: Option<&Enrolled>,
) -> Result<Enrollment, EnrollmentError> {
    let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
    let mut reported = None;
    loop {
        match request_as_new(config, requested, former).await {
            Ok(enrollment) => return Ok(enrollment),
            Err(RequestError::Refused(reason)) if matches!(requested.proof, Some(Proof::Invitation(_))) => {
                return Err(EnrollmentError::Refused(reason));
            }
            Err(RequestError::Ended(reason)) => return Err(EnrollmentError::Refused(reason)),
            Err(error) if reported.as_ref() != Some(&error) => {
                tracing::warn!(%error, "waiting for a certificate from the servers");
                reported = Some(error);
            }
            Err(_) => {}
        }
        tokio::time::sleep(backoff.pause().mul_f64(rand::random_range(0.5..1.5))).await;
    }
}

/// Stores the certificate if there is a data directory. A sidecar also works without the file. Returns false after an error.
fn store(config: &Config, enrolled: &Enrolled) -> bool {
    let Some(data_dir) = &config.data_dir else { return true };
    let Err(error) = enrolled.store(data_dir) else { return true };
    let path = data_dir.display();
    tracing::warn!(%path, %error, "cannot store this node's certificate; a restart needs the servers");
    false
}

fn now() -> i64 {
    Time::now().seconds()
}
