//! Gets this node's certificate from the servers, and with an introduction or an invitation its settings (`auto_encrypt` and
//! `auto_config` in Consul).
//!
//! A sidecar requests them before it joins, and waits until a server responds. They are `stored` in the data directory, so
//! that the next start needs no servers. The certificate is renewed after half of its life, after a reload of the
//! configuration, when the servers have another CA, and when they may have one: the node has changed its cluster, or can follow
//! no server.

mod join_targets;
mod request;
mod stored;

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use lictor_acl::{Authority, Credential, OwnTokens};
use lictor_backend::Backend;
use lictor_base::{
    backoff::Backoff,
    cluster::{ClusterId, OwnCluster},
    tasks::Tasks,
    time::Time,
};
use lictor_config::{Config, EnrollmentRequest, Proof};
use lictor_gossip::Pool;
use lictor_net::tls::{Issued, Tls, fingerprint};
use lictor_node::server_addresses;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use self::{
    join_targets::JoinTargets,
    request::{RESPONSE_LIMIT, RequestError, digest_of, request},
    stored::{Encoded, Enrolled},
};

/// The pause after the first failed attempt; it doubles with each one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// How long no leader may be known before another certificate is requested.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(30);
/// That time doubles with each renewal after which no leader is known, up to this one. The CA may have changed again.
const UNREACHABLE_AGAIN_LIMIT: Duration = Duration::from_secs(600);
/// Sidecars spread their renewals over this time when the CA or the cluster has changed.
const RENEWAL_SPREAD: Duration = Duration::from_secs(10);

/// The parts of a running sidecar that renewals use.
pub struct RunningNode {
    /// The configuration, with the issued settings.
    pub config: Arc<Config>,
    /// Gets the new certificate.
    pub tls: Arc<Tls>,
    pub pool: Pool,
    /// The known RPC addresses.
    pub servers: watch::Receiver<Vec<SocketAddr>>,
    /// Knows whether there is a leader.
    pub backend: Arc<dyn Backend>,
    pub cluster: OwnCluster,
    /// Has the node's token.
    pub access: Arc<Authority>,
    /// The fingerprint of the servers' CA for sidecars; empty if it is not known.
    pub current_authority: watch::Receiver<Bytes>,
}

/// The certificate of a running sidecar.
pub struct Enrollment {
    current: Enrolled,
    /// Requests a renewal now.
    pub renew: Arc<Notify>,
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
        let current = match (stored.filter(fits), asked) {
            (Some(stored), Some(asked)) => with_newer_invitation(config, asked, stored).await,
            (Some(stored), None) => stored,
            (None, Some(asked)) => request_until_issued(config, asked).await?,
            (None, None) => return Ok(None),
        };
        Ok(Some(Self { current, renew: Arc::default() }))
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

    /// Starts to renew the certificate.
    pub fn start(self, node: RunningNode, tasks: &Tasks) {
        tasks.spawn_loop("this node's certificate", self.renew_regularly(node));
    }

    async fn renew_regularly(mut self, node: RunningNode) {
        let RunningNode { config, tls, pool, servers, backend, cluster, access, mut current_authority } = node;
        let Some(asked) = &config.enrollment.request else { return };
        let mut targets = JoinTargets { pool, backend: backend.clone(), servers: servers.clone() };
        let mut issuing_cluster = cluster.get();
        let renew = self.renew.clone();
        let (mut unreachable_limit, mut issued_tokens) = (UNREACHABLE_LIMIT, Vec::new());
        let (mut backoff, mut reported) = (Backoff::new(FIRST_PAUSE, MAX_PAUSE), String::new());
        loop {
            tokio::select! {
                () = tokio::time::sleep(until_renewal(&self.current, now())) => {}
                () = renew.notified() => {}
                () = unreachable(&*backend, &mut unreachable_limit) => {}
                () = replaced(&self.current.authority, &mut current_authority) => {}
                () = changed(&cluster, &mut issuing_cluster) => {}
                settings = targets.corrected(self.current.settings.as_ref()) => {
                    self.current.settings = Some(settings);
                    store(&config, &self.current);
                    continue;
                }
            }
            let asked_cluster = cluster.get();
            // A reload brings back the token that this process has started with.
            self.use_issued_tokens(&access, &mut issued_tokens);
            let known = servers.borrow().clone();
            match self.renew_once(&config, asked, known, &access.own_credential()).await {
                Ok(()) => {
                    backoff.reset();
                    unreachable_limit = (unreachable_limit * 2).min(UNREACHABLE_AGAIN_LIMIT);
                    issuing_cluster = asked_cluster;
                    self.use_issued_tokens(&access, &mut issued_tokens);
                    reported.clear();
                    match tls.set_issued(self.certificates()) {
                        Ok(()) => tracing::info!("certificate renewed"),
                        Err(error) => tracing::error!(%error, "cannot use the renewed certificate"),
                    }
                }
                Err(error) => {
                    // Each reason is logged once.
                    if error != reported {
                        let expires_in_s = self.current.expires - now();
                        tracing::warn!(%error, expires_in_s, "certificate not renewed; retrying");
                        reported = error;
                    }
                    tokio::time::sleep(backoff.pause().mul_f64(rand::random_range(0.5..1.5))).await;
                }
            }
        }
    }

    /// Replaces the tokens of the agent and of DNS if the servers have issued them before. `issued` collects such tokens.
    fn use_issued_tokens(&self, access: &Authority, issued: &mut Vec<Credential>) {
        let own = access.own();
        let mut tokens = OwnTokens::clone(&own);
        for (key, used) in [("agent", &mut tokens.agent), ("dns", &mut tokens.dns)] {
            let token = self.settings().and_then(|settings| settings["acl"]["tokens"][key].as_str());
            let Some(token) = token.map(Credential::new) else { continue };
            if issued.contains(used) {
                *used = token.clone();
            }
            if !issued.contains(&token) {
                issued.push(token);
            }
        }
        if tokens != *own {
            access.set_own(tokens);
        }
    }

    /// Requests another certificate: with the current one, then with the token alone, then with the proof.
    async fn renew_once(
        &mut self,
        config: &Config,
        asked: &EnrollmentRequest,
        mut servers: Vec<SocketAddr>,
        token: &Credential,
    ) -> Result<(), String> {
        if servers.is_empty() {
            servers = server_addresses(config).await?;
        }
        let certificates = self.certificates();
        let anonymous = Issued { own: None, ..certificates.clone() };
        let attempts = [
            certificates.own.is_some().then_some((certificates, false)),
            Some((anonymous.clone(), false)),
            asked.proof.is_some().then_some((anonymous, true)),
        ];
        let mut renewed = Err(String::new());
        for (certificates, is_new) in attempts.into_iter().flatten() {
            renewed = request(config, asked, &servers, (certificates, token), is_new).await.map_err(|e| e.to_string());
            let Err(error) = &renewed else { break };
            tracing::debug!(%error, "request for a certificate failed");
        }
        let renewed = renewed?;
        let settings = renewed.settings.or_else(|| self.current.settings.take());
        let invitation = renewed.invitation.or_else(|| self.current.invitation.take());
        self.current = Enrolled { settings, invitation, ..renewed };
        store(config, &self.current);
        Ok(())
    }
}

/// Requests everything as a new node, and stores it.
async fn request_as_new(config: &Config, asked: &EnrollmentRequest) -> Result<Enrolled, RequestError> {
    let (servers, token) = (server_addresses(config).await?, config.acl.tokens.agent.or(&config.acl.tokens.default));
    let enrolled = request(config, asked, &servers, (Issued::default(), &token), true).await?;
    tracing::info!("the servers have issued this node's certificate");
    store(config, &enrolled);
    Ok(enrolled)
}

/// Tries an invitation that the node has not used yet, once: it may have expired, and a restart must not need the servers.
async fn with_newer_invitation(config: &Config, asked: &EnrollmentRequest, stored: Enrolled) -> Enrolled {
    if !matches!(&asked.proof, Some(Proof::Invitation(new)) if stored.invitation != Some(digest_of(new))) {
        return stored;
    }
    let result = tokio::time::timeout(RESPONSE_LIMIT, request_as_new(config, asked)).await;
    result.unwrap_or_else(|_| Err(format!("no response within {RESPONSE_LIMIT:?}").into())).unwrap_or_else(|error| {
        tracing::warn!(%error, "invitation not used; starting with the stored certificate");
        stored
    })
}

/// Requests a certificate until a server issues one, or the servers refuse the invitation.
async fn request_until_issued(config: &Config, asked: &EnrollmentRequest) -> Result<Enrolled, String> {
    let (mut backoff, mut reported) = (Backoff::new(FIRST_PAUSE, MAX_PAUSE), String::new());
    loop {
        match request_as_new(config, asked).await {
            Ok(enrolled) => return Ok(enrolled),
            Err(RequestError::Refused(reason)) => return Err(format!("the servers refuse this node: {reason}")),
            // Each reason is logged once.
            Err(RequestError::Failed(error)) if error != reported => {
                tracing::warn!(%error, "waiting for a certificate from the servers");
                reported = error;
            }
            Err(RequestError::Failed(_)) => {}
        }
        tokio::time::sleep(backoff.pause().mul_f64(rand::random_range(0.5..1.5))).await;
    }
}

/// Stores the certificate if there is a data directory. A sidecar also works without the file.
fn store(config: &Config, enrolled: &Enrolled) {
    let Some(data_dir): Option<&PathBuf> = config.data_dir.as_ref() else { return };
    if let Err(error) = enrolled.store(data_dir) {
        let path = data_dir.display();
        tracing::warn!(%path, %error, "cannot store this node's certificate; a restart needs the servers");
    }
}

/// The time until half of the certificate's life is over.
fn until_renewal(current: &Enrolled, now: i64) -> Duration {
    let due = current.issued + (current.expires - current.issued) / 2;
    Duration::from_secs(u64::try_from(due - now).unwrap_or(0))
}

/// Returns when no leader has been known for `limit`. A known leader resets the limit.
async fn unreachable(backend: &dyn Backend, limit: &mut Duration) {
    let mut silent = Duration::ZERO;
    while silent < *limit {
        if backend.contact().known_leader {
            (silent, *limit) = (Duration::ZERO, UNREACHABLE_LIMIT);
        }
        tokio::time::sleep(FIRST_PAUSE).await;
        silent += FIRST_PAUSE;
    }
}

/// Returns soon after the servers have named another CA than `own`.
async fn replaced(own: &Encoded, current: &mut watch::Receiver<Bytes>) {
    let own = fingerprint(&own.0);
    if current.wait_for(|current| !current.is_empty() && current[..] != own).await.is_err() {
        return std::future::pending().await;
    }
    spread().await;
}

/// Returns soon after the node has changed from `known` to another cluster. Its first cluster is no change.
async fn changed(cluster: &OwnCluster, known: &mut Option<ClusterId>) {
    // Does not fail, because `cluster` has the sender.
    let _ = cluster.changes().wait_for(|now| now.is_some_and(|now| *known.get_or_insert(now) != now)).await;
    spread().await;
}

async fn spread() {
    tokio::time::sleep(RENEWAL_SPREAD.mul_f64(rand::random_range(0.1..1.0))).await;
}

fn now() -> i64 {
    i64::try_from(Time::now().0 / 1000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use lictor_backend::fake::Fake;
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_is_lost_right_after_a_renewal_counts_as_known() {
        let (backend, mut limit, renewed) = (Fake::new(), UNREACHABLE_AGAIN_LIMIT, Instant::now());
        let lose = async {
            sleep(FIRST_PAUSE / 2).await;
            backend.lose_leader(Duration::ZERO);
        };
        tokio::join!(unreachable(&*backend, &mut limit), lose);
        assert_eq!(renewed.elapsed(), UNREACHABLE_LIMIT);
    }

    #[tokio::test(start_paused = true)]
    async fn only_another_cluster_is_a_change() {
        let (cluster, mut known) = (OwnCluster::default(), None);
        for is_change in [false, true] {
            cluster.set(ClusterId::random());
            assert_eq!(timeout(RENEWAL_SPREAD * 2, changed(&cluster, &mut known)).await.is_ok(), is_change);
        }
    }

    #[test]
    fn certificates_are_renewed_after_half_of_their_life() {
        let bytes = || Encoded(Vec::new());
        let current = Enrolled {
            node: "a".into(),
            key: bytes(),
            certificate: bytes(),
            authority: bytes(),
            issued: 1000,
            expires: 3000,
            server_authorities: Vec::new(),
            settings: None,
            invitation: None,
        };
        for (now, expected) in [(1000, 1000), (1500, 500), (2000, 0), (9000, 0)] {
            assert_eq!(until_renewal(&current, now), Duration::from_secs(expected), "{now}");
        }
    }
}
