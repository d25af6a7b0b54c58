//! The task that keeps the issued credentials of a running sidecar current, and brings it back when it has missed their change.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::join_all;
use lictor_acl::{Authority, Credential, Membership};
use lictor_backend::Backend;
use lictor_base::{
    backoff::slowdown,
    cluster::{ClusterId, OwnCluster},
    tasks::Tasks,
};
use lictor_config::{Config, EnrollmentRequest, Proof};
use lictor_gossip::{Pool, tags};
use lictor_net::{
    peers,
    tls::{Issued, Tls, fingerprint, set_fingerprint},
};
use lictor_node::{rejoin, server_addresses};
use lictor_proto::{client::Client, internal::Heartbeat};
use lictor_registry::view::Reader;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{
    Enrollment, contacts, now,
    request::{RequestError, Requester, with_time_limit},
    schedule::{Reason, Schedule},
    store,
    stored::Enrolled,
    tokens::IssuedTokens,
};

/// The time between two comparisons.
const TICK: Duration = Duration::from_secs(1);
/// As long as a request waits for its connection.
const PROBE_LIMIT: Duration = Duration::from_secs(1);

/// The fingerprints in a server's heartbeat. A server may lack the CAs.
#[derive(Clone, Copy, Debug)]
pub struct Announcement {
    server: SocketAddr,
    sidecar_authority: Option<[u8; 8]>,
    server_authorities: Option<u64>,
}

impl Announcement {
    pub(crate) fn of(server: SocketAddr, heartbeat: &Heartbeat) -> Self {
        Self {
            server,
            sidecar_authority: heartbeat.sidecar_authority[..].try_into().ok(),
            server_authorities: Some(heartbeat.server_authorities).filter(|fingerprint| *fingerprint != 0),
        }
    }

    fn differs_from(&self, own: &Enrolled) -> bool {
        self.sidecar_authority.is_some_and(|announced| announced != fingerprint(&own.authority.0))
            || self.server_authorities.is_some_and(|announced| announced != set_fingerprint(&own.server_authorities))
    }
}

/// The parts of a running sidecar that renewals use.
pub struct RunningNode {
    /// The configuration, with the issued settings.
    pub config: Arc<Config>,
    pub tls: Arc<Tls>,
    pub pool: Pool,
    /// The RPC addresses of the servers that are alive in the pool.
    pub servers: watch::Receiver<Vec<SocketAddr>>,
    pub backend: Arc<dyn Backend>,
    pub reader: Reader,
    pub cluster: OwnCluster,
    pub authority: Arc<Authority>,
    /// From the followed server.
    pub announcement: watch::Receiver<Option<Announcement>>,
}

/// The handle of the task.
pub struct Renewals {
    tokens: Mutex<IssuedTokens>,
    reloads: Notify,
}

impl Renewals {
    pub fn start(enrollment: Enrollment, node: RunningNode, tasks: &Tasks) -> Arc<Self> {
        let Enrollment { current, gossip } = enrollment;
        // The settings have only one key, and a rotation may be in progress.
        gossip.iter().for_each(|access| contacts::install_keys(&node.pool, access));

        let tokens = Mutex::new(IssuedTokens::new(node.authority.clone(), &current));
        let handle = Arc::new(Self { tokens, reloads: Notify::new() });
        let task = RenewalTask {
            issuing_cluster: node.cluster.get(),
            current,
            node,
            handle: handle.clone(),
            unknown_token: None,
            last_error: None,
            is_stored: true,
        };
        tasks.spawn_loop("this node's credentials", task.run());
        handle
    }

    /// The configuration was reloaded.
    pub fn reloaded(&self) {
        self.tokens.lock().reloaded();
        self.reloads.notify_one();
    }
}

struct RenewalTask {
    current: Enrolled,
    node: RunningNode,
    handle: Arc<Renewals>,
    issuing_cluster: Option<ClusterId>,
    /// False until a failed write of `current` has been repeated.
    is_stored: bool,
    /// The issued token, if a renewal has succeeded although the view lacks it. So it was deleted, but the host has not ended.
    unknown_token: Option<Credential>,
    /// Each error is logged once.
    last_error: Option<RequestError>,
}

impl RenewalTask {
    async fn run(mut self) {
        let config = self.node.config.clone();
        let reason = match (self.current.end.clone(), &config.enrollment.request) {
            (Some(reason), _) => reason,
            (None, Some(requested)) => self.renew_until_ended(requested).await,
            (None, None) => return,
        };
        self.end(reason).await;
        // After an exit, the service manager would only restart it.
        std::future::pending().await
    }

    async fn end(&mut self, reason: String) {
        self.node.authority.set_membership(Membership::Ended(reason.clone()));
        // Without a token of its own, the agent was refused for its node ID alone, which may change.
        if self.current.end.is_none() && self.current.agent_token().is_some() {
            self.current.end = Some(reason.clone());
            store(&self.node.config, &self.current);
        }
        tracing::error!(%reason, "this host no longer belongs to the cluster; leaving the pool");
        // As a member, it would keep its successor out, and receive the next gossip key.
        self.node.pool.leave().await;
    }

    /// Returns the servers' reason when they have removed or replaced this host.
    async fn renew_until_ended(&mut self, requested: &EnrollmentRequest) -> String {
        let mut schedule = Schedule::new();
        let mut members = self.node.pool.changes();
        members.mark_changed();
        let mut is_reloaded = false;
        loop {
            // Servers that refuse this node do answer.
            schedule.slowdown = if self.node.reader.is_withheld() { 1 } else { slowdown(self.node.pool.alive_count()) };
            if self.node.servers.borrow_and_update().has_changed() {
                schedule.servers_changed(Instant::now());
            }
            let reason = if is_reloaded { Some(Reason::Reload) } else { self.reason() };
            if schedule.is_due(reason, Instant::now()) {
                let is_needless = reason == Some(Reason::CutOff) && self.lacks_only_leader().await;
                let has_succeeded = is_needless || self.renew(requested).await;
                if let Some(RequestError::Ended(reason)) = &self.last_error {
                    return reason.clone();
                }
                schedule.record_attempt(has_succeeded, Instant::now());
            }

            // A node that is cut off may know only a part of its cluster, or another one.
            let has_other_members = !self.is_cut_off() && members.borrow_and_update().has_changed();
            self.record_contacts(has_other_members);
            is_reloaded = timeout(TICK, self.handle.reloads.notified()).await.is_ok();
            if is_reloaded {
                // The file may have been damaged or deleted.
                self.is_stored = false;
            }
        }
    }

    fn reason(&mut self) -> Option<Reason> {
        if self.current.is_aged(now()) {
            return Some(Reason::Aged);
        }
        let has_moved = has_moved(&mut self.issuing_cluster, self.node.cluster.get());
        if has_moved || self.node.announcement.borrow().is_some_and(|announced| announced.differs_from(&self.current)) {
            return Some(Reason::Outdated);
        }
        if self.has_lost_token() && self.unknown_token != self.current.agent_token() {
            return Some(Reason::Outdated);
        }
        self.is_cut_off().then_some(Reason::CutOff)
    }

    /// With a token of the operator, a host that has ended keeps its stream. Then only the view shows that it may have.
    fn has_lost_token(&self) -> bool {
        let RunningNode { authority, backend, reader, .. } = &self.node;
        let is_unknown = |token: &Credential| authority.identify_locally(token).is_none();
        backend.contact().is_current()
            && !reader.is_withheld()
            && authority.membership().issued_token().is_some_and(is_unknown)
    }

    fn is_cut_off(&self) -> bool {
        !self.node.backend.contact().known_leader || self.node.reader.is_withheld() || !self.gossips_with_servers()
    }

    /// Whether all servers that accept connections also accept this node's certificate, have its CAs, and know no leader. Then they
    /// have lost their quorum, and new credentials would change nothing.
    async fn lacks_only_leader(&self) -> bool {
        let RunningNode { config, tls, reader, servers, .. } = &self.node;
        let servers = servers.borrow().clone();
        if servers.is_empty() || reader.is_withheld() {
            return false;
        }

        let client = Client::secured(tls.clone(), &config.datacenter);
        for server in without_vacant(servers).await {
            let Ok(heartbeat) = with_time_limit(client.describe(&server.to_string())).await else { return false };
            if heartbeat.known_leader || Announcement::of(server, &heartbeat).differs_from(&self.current) {
                return false;
            }
        }
        tracing::debug!("the servers have no leader; keeping the certificate");
        true
    }

    fn gossips_with_servers(&self) -> bool {
        !self.node.servers.borrow().is_empty()
    }

    fn record_contacts(&mut self, has_other_members: bool) {
        let RunningNode { config, pool, .. } = &self.node;
        let has_other_key = contacts::record_key(&mut self.current, pool);
        let has_other_contacts =
            has_other_members && contacts::record_members(&mut self.current, pool, &config.datacenter);
        if has_other_key || has_other_contacts {
            self.is_stored = store(config, &self.current);
        } else if !self.is_stored
            && let Some(data_dir) = &config.data_dir
        {
            self.is_stored = self.current.store(data_dir).is_ok();
        }
    }

    /// Returns whether a server has issued a certificate.
    async fn renew(&mut self, requested: &EnrollmentRequest) -> bool {
        let cluster = self.node.cluster.get();
        match self.request(requested).await {
            Ok(renewed) => {
                self.issuing_cluster = cluster;
                self.unknown_token = self.current.agent_token().filter(|_| self.has_lost_token());
                self.last_error = None;
                self.install(renewed).await;
                true
            }
            Err(ended @ RequestError::Ended(_)) => {
                self.last_error = Some(ended);
                false
            }
            Err(error) => {
                self.report(error);
                if !self.gossips_with_servers() {
                    rejoin(&self.node.pool, &self.current.neighbors).await;
                }
                false
            }
        }
    }

    /// Asks as a node that the servers know, and otherwise with its proof.
    async fn request(&self, requested: &EnrollmentRequest) -> Result<Enrollment, RequestError> {
        let configured = self.node.authority.own_credential();
        let token = self.current.agent_token().unwrap_or_else(|| configured.clone());
        let node_id = tags::id(&self.node.pool.own());
        let mut requester =
            Requester { config: &self.node.config, requested, servers: self.servers().await?, token, node_id };

        let mut result = self.request_with_token(&requester).await;
        if matches!(result, Err(RequestError::Refused(_) | RequestError::Ended(_))) && requester.token != configured {
            // An operator may have deleted the issued token, or have made this another node with another ID.
            requester.token = configured;
            match self.request_with_token(&requester).await {
                Err(RequestError::Refused(_)) => {}
                other => result = other,
            }
        }
        let error = match result {
            Ok(renewed) => return Ok(renewed),
            Err(error) => error,
        };
        tracing::debug!(%error, "request for a certificate failed");

        let anonymous = Issued { own: None, ..self.current.certificates(now()) };
        match (&requested.proof, &error) {
            (Some(Proof::Introduction(_)), _) => requester.with_proof(anonymous).await,
            (Some(Proof::Invitation(new)), _) if !self.current.has_used(new) => {
                match requester.with_proof(Issued::default()).await {
                    Err(RequestError::Refused(_)) if matches!(error, RequestError::Ended(_)) => Err(error),
                    result => result,
                }
            }
            // Only after a refusal, because it ends the node's tokens. It has usually expired, which is not the cause.
            (Some(Proof::Invitation(_)), RequestError::Refused(_)) => {
                requester.with_proof(anonymous).await.or(Err(error))
            }
            _ => Err(error),
        }
    }

    /// Each further attempt assumes one more missed change: of the CA of sidecars, and of the CAs of servers.
    async fn request_with_token(&self, requester: &Requester<'_>) -> Result<Enrollment, RequestError> {
        let certificates = self.current.certificates(now());
        let anonymous = Issued { own: None, ..certificates.clone() };
        let has_certificate = certificates.own.is_some();

        let mut result = requester.with_token(certificates).await;
        if has_certificate && result.is_err() {
            result = requester.with_token(anonymous.clone()).await;
        }
        if let Err(RequestError::Failed(_)) = result
            && let Some(token) = self.current.agent_token()
            && let Some(server_authorities) = requester.proven_authorities(&token).await
            && server_authorities != anonymous.server_authorities
        {
            result = requester.with_token(Issued { server_authorities, ..anonymous }).await;
        }
        result
    }

    /// The servers to ask. The followed one is the first, because their CAs differ while an operator replaces them.
    async fn servers(&self) -> Result<Vec<SocketAddr>, RequestError> {
        let mut servers = self.node.servers.borrow().clone();
        if servers.is_empty() {
            servers.clone_from(&self.current.servers);
            match server_addresses(&self.node.config).await {
                Ok(configured) => servers.extend(configured.iter().filter(|new| !self.current.servers.contains(new))),
                Err(error) if servers.is_empty() => return Err(RequestError::Failed(error.to_string())),
                Err(_) => {}
            }
            servers = without_vacant(servers).await;
        }
        let followed = self.node.announcement.borrow().map(|announced| announced.server);
        servers.sort_by_key(|server| Some(*server) != followed);
        Ok(servers)
    }

    async fn install(&mut self, renewed: Enrollment) {
        let former = std::mem::take(&mut self.current);
        self.current = Enrolled {
            settings: renewed.current.settings.or(former.settings),
            invitation: renewed.current.invitation.or(former.invitation),
            servers: former.servers,
            neighbors: former.neighbors,
            ..renewed.current
        };
        self.is_stored = store(&self.node.config, &self.current);
        match self.node.tls.set_issued(self.current.certificates(now())) {
            Ok(()) => tracing::info!("certificate renewed"),
            Err(error) => tracing::error!(%error, "cannot use the renewed certificate"),
        }
        self.node.authority.set_membership(self.current.membership());
        self.handle.tokens.lock().renewed(&self.current);

        // A member of the pool takes part in rotations, and may be a step ahead of the response.
        if let Some(access) = renewed.gossip.filter(|_| !self.gossips_with_servers()) {
            contacts::install_keys(&self.node.pool, &access);
            let servers: Vec<_> = access.servers.iter().filter_map(|server| server.parse().ok()).collect();
            rejoin(&self.node.pool, &servers).await;
        }
    }

    fn report(&mut self, error: RequestError) {
        if self.last_error.as_ref() == Some(&error) {
            return;
        }
        let is_excluded = self.current.invitation.is_some() && matches!(error, RequestError::Refused(_));
        let remedy =
            is_excluded.then_some("unless the servers wait for a restore, this host needs `lictor invite -node=NAME`");
        let expires_in_s = self.current.expires - now();
        tracing::warn!(%error, expires_in_s, remedy, "certificate not renewed; retrying");
        self.last_error = Some(error);
    }
}

/// Leaves out the addresses that accept no connection, unless none does. Servers that have moved leave many of them, and
/// each would delay every attempt of a renewal.
async fn without_vacant(servers: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let try_connect = |server: SocketAddr| async move {
        let connected = timeout(PROBE_LIMIT, peers::connect_to(&server.to_string())).await;
        matches!(connected, Ok(Ok(_))).then_some(server)
    };
    let accepting: Vec<_> =
        join_all(servers.clone().into_iter().map(try_connect)).await.into_iter().flatten().collect();
    if accepting.is_empty() { servers } else { accepting }
}

/// Whether the node has left the cluster that issued its certificate. An unknown issuer is set to the first cluster.
fn has_moved(issuing: &mut Option<ClusterId>, own: Option<ClusterId>) -> bool {
    own.is_some_and(|own| *issuing.get_or_insert(own) != own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_cluster_is_a_change() {
        let first = Some(ClusterId::random());
        let mut issuing = None;
        for (own, is_change) in [(None, false), (first, false), (first, false), (Some(ClusterId::random()), true)] {
            assert_eq!(has_moved(&mut issuing, own), is_change, "{own:?}");
        }
    }
}
