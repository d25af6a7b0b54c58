//! Follows one server at a time while the process runs.
//!
//! All servers are equivalent, so they are tried in random order; the one that failed last comes last. After
//! a stream that worked, the next server is tried immediately, unless `patience` advises a pause. When no server can be followed, the delays
//! grow, with jitter; a change to the list of servers ends a delay early. A stream resumes from the view's
//! position. The whole state is requested only after a gap or for an empty view. The sidecar leaves a server that stays
//! behind its view, or that is silent or knows no leader while another one does. A server with another lineage is followed only after
//! all others have been tried again. If a recovery has excluded it, they must also have been away for five minutes.
//!
//! `copy_policy` decides whether the sidecar follows everything, as here, or only some services and nodes
//! (`subscriptions`). Each heartbeat contains the size of the registry, on which that may depend.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::forward::{AskError, Router, SPARE_CONNECTIONS};
use lictor_base::{backoff::Backoff, cluster::ClusterId};
use lictor_gossip::Pool;
use lictor_proto::{
    DecodeError,
    client::{Client, PROTOCOL_VERSION},
    decode_cluster,
    internal::{Heartbeat, Resumption, WatchEvent, WatchRequest},
};
use lictor_registry::{
    level::ClusterLevel,
    model::{Index, Key},
    state::{State, Topic},
};
use rand::seq::SliceRandom;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::{Status, Streaming};
use tracing::{debug, error, info, warn};

use crate::{
    Announcement, SidecarSettings,
    contact::ServerContact,
    copy_policy::CopyPolicy,
    dropped_rows::DroppedRows,
    adaptive_limits::Patience,
    refusal::follow_settings,
    state_saver::ServerIds,
    stream_decoder::{AbsorbError, AppliedMessage, Replacement, StreamDecoder},
    subscriptions::SWEEP_INTERVAL,
};

/// The first delay when no server can be followed. It doubles with each round.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// A stream that lasted this long has worked: when it ends, the next server is tried without delay.
const LIVED: Duration = Duration::from_secs(1);
/// A server without a leader for this long is not in an election. Its sidecars may follow another lineage's leader.
const LOST_QUORUM: Duration = Duration::from_secs(10);
/// How long recovered servers may be away before the sidecar returns to those that the recovery has excluded. It covers a
/// reboot, and lets an operator choose the excluded servers after all.
const EXCLUSION: Duration = Duration::from_secs(300);
/// Log an error after this many consecutive streams whose servers were behind the view, and again after as many more.
const BEHIND_STREAMS: u32 = 8;

/// Why the sidecar stopped following a server.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error("connection failed: {0}")]
    Refused(#[from] AskError),
    #[error("no response in time")]
    NoAnswer,
    #[error("no message for too long")]
    Silent,
    #[error("the server closed the stream")]
    Closed,
    #[error("the stream failed: {0}")]
    Broken(#[from] Status),
    #[error(transparent)]
    Absorb(#[from] AbsorbError),
    #[error("the server's state, with index {0}, stayed older than this node's")]
    Behind(Index),
    #[error("the registry's size has changed what this node copies")]
    Switched,
    #[error("the server has another lineage, and other servers have not been tried yet")]
    OtherLineage,
    #[error("the server belongs to another cluster")]
    OtherCluster,
    #[error("the server is silent or knows no leader, but others do")]
    Leaderless(Vec<SocketAddr>),
}

impl Ended {
    pub(super) fn undecodable(error: DecodeError) -> Self {
        Self::Absorb(error.into())
    }

    fn is_behind(&self) -> bool {
        matches!(self, Self::Behind(_) | Self::Absorb(AbsorbError::Older { .. }))
    }
}

/// The server of one stream.
pub(super) struct FollowedServer {
    address: SocketAddr,
    /// Since when its state has been older than the view.
    behind_since: Option<Instant>,
    /// The Raft IDs of its cluster; `None` before the first heartbeat that has them.
    server_ids: Option<Vec<u64>>,
}

impl FollowedServer {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self { address, behind_since: None, server_ids: None }
    }
}

/// The task that keeps the view up to date.
pub struct Follow {
    pub(super) settings: SidecarSettings,
    servers: watch::Receiver<Vec<SocketAddr>>,
    pub(super) decoder: StreamDecoder,
    pub(super) contact: Arc<ServerContact>,
    pub(super) authority: Arc<Authority>,
    /// Why the servers have refused the stream, if they have since the last one.
    pub(super) last_refusal: Option<String>,
    pub(super) client: Arc<Client>,
    router: Arc<Router>,
    pub(super) policy: CopyPolicy,
    pub(super) patience: Patience,
    pub(super) dropped_rows: DroppedRows,
    /// Whether to request the whole state instead of resuming.
    anew: bool,
    /// The servers that are still to be tried in this round.
    round: Vec<SocketAddr>,
    /// Whether this round has begun because of a server with another lineage, which waits at its end.
    has_deferred: bool,
    /// When a server with the view's lineage was last heard, or else when this task has started.
    own_lineage_heard: Instant,
    /// The Raft IDs of the cluster that the view came from.
    server_ids: Arc<ServerIds>,
    /// The number of consecutive streams whose servers were behind the view.
    streams_behind: u32,
}

impl Follow {
    /// Creates the task for the servers in `servers` and the view of `decoder`.
    pub fn new(
        settings: SidecarSettings,
        servers: watch::Receiver<Vec<SocketAddr>>,
        decoder: StreamDecoder,
        (contact, server_ids, authority, router): (Arc<ServerContact>, Arc<ServerIds>, Arc<Authority>, Arc<Router>),
        client: Client,
        mut policy: CopyPolicy,
    ) -> Self {
        let state = decoder.writer.state();
        // An empty view does not show how large the registry is. The first heartbeat does.
        policy.copies_everything |= state.index() > Index(0) && !state.is_partial() && policy.wants_everything(0);
        Self {
            settings,
            servers,
            decoder,
            contact,
            authority,
            last_refusal: None,
            client: Arc::new(client),
            router,
            policy,
            patience: Patience::default(),
            dropped_rows: DroppedRows::default(),
            anew: false,
            round: Vec::new(),
            has_deferred: false,
            own_lineage_heard: Instant::now(),
            server_ids,
            streams_behind: 0,
        }
    }

    /// Never returns: every failure is retried.
    pub async fn run(mut self) {
        let mut backoff = Backoff::new(MIN_BACKOFF, self.settings.max_backoff);
        loop {
            let Some(server) = self.next_server() else {
                self.stand_alone();
                self.pause(self.settings.max_backoff).await;
                continue;
            };
            let opened = Instant::now();
            let ended = self.follow(server).await;
            if matches!(ended, Ended::Switched) {
                self.switch_mode();
                self.round.push(server);
                continue;
            }
            self.contact.lose();
            self.settings.announcement.send_replace(None);
            if matches!(ended, Ended::OtherLineage) {
                if !self.has_deferred {
                    self.begin_round(Some(server));
                    self.has_deferred = true;
                } else if self.round.is_empty() {
                    self.stand_alone();
                    self.pause(self.settings.max_backoff).await;
                }
                continue;
            }
            // A stream from a server that lags has not worked, so the next server of the round is tried.
            let worked = (opened.elapsed() >= LIVED && !ended.is_behind()) || matches!(ended, Ended::Leaderless(_));
            self.log_end(server, &ended, worked);
            self.anew |= matches!(ended, Ended::Absorb(AbsorbError::Hole { .. }));
            if worked && !matches!(ended, Ended::Closed) {
                self.patience.record_change(self.settings.pool.as_ref().map_or(1, Pool::alive_count));
            }
            if worked {
                backoff.reset();
                self.begin_round(Some(server));
                if let Ended::Leaderless(with_leader) = ended {
                    self.round.retain(|server| with_leader.contains(server));
                    // They may have been recovered without this server, which would continue the view forever.
                    self.has_deferred = self.contact.contact().last >= LOST_QUORUM;
                }
                sleep(self.patience.delay(MIN_BACKOFF)).await;
            } else if self.round.is_empty() {
                if backoff.is_first() {
                    warn!(%server, %ended, "no server available; lookups use the last known state");
                    self.stand_alone();
                }
                self.pause(backoff.pause().mul_f64(rand::random_range(0.5..1.0))).await;
            }
        }
    }

    fn switch_mode(&mut self) {
        self.policy.copies_everything = !self.policy.copies_everything;
        let is_first = self.decoder.index() == Index(0);
        match self.policy.copies_everything {
            true if is_first => {}
            true => info!("copying the whole catalog"),
            false => info!("registry is large: copying only what this host uses"),
        }
    }

    /// Follows one server until its stream ends.
    async fn follow(&mut self, server: SocketAddr) -> Ended {
        let router = self.router.clone();
        let contact = self.contact.clone();
        let address = server.to_string();
        let silence = self.settings.behind_limit / 2;
        let shortest_stay = self.patience.delay(silence);
        let better_servers = async {
            sleep(shortest_stay).await;
            router.better_than(&address).await
        };
        let client = self.client.clone();
        let close_spares = async {
            sleep(SPARE_CONNECTIONS).await;
            client.close_all_except(&address);
            std::future::pending().await
        };

        tokio::select! {
            ended = self.follow_when_admitted(server) => ended,
            others = better_servers => {
                Ended::Leaderless(others.iter().filter_map(|other| other.parse().ok()).collect())
            }
            never = close_spares => never,
            never = recheck_when_silent(&router, &contact, silence) => match never {},
        }
    }

    async fn follow_when_admitted(&mut self, server: SocketAddr) -> Ended {
        loop {
            match self.follow_stream(server).await {
                Ended::Refused(AskError::Denied(cause, reason))
                    if self.wait_after_refusal(server, cause, &reason).await => {}
                ended => return ended,
            }
        }
    }

    async fn follow_stream(&mut self, server: SocketAddr) -> Ended {
        self.decoder.begin();
        if !self.policy.copies_everything
            && let Some(ended) = self.follow_subscriptions(server).await
        {
            return ended;
        }
        self.follow_everything(server).await
    }

    async fn follow_everything(&mut self, server: SocketAddr) -> Ended {
        let is_resumable = !self.anew && !self.decoder.may_lack_fields && !self.decoder.writer.state().is_partial();
        let resume = if is_resumable { self.decoder.index() } else { Index(0) };
        let mut stream = match self.open(server, resume).await {
            Ok(stream) => stream,
            Err(ended) => return ended,
        };
        info!(%server, resume = resume.0, "following server");
        let mut followed = FollowedServer::new(server);
        let mut sweep_at = Instant::now() + SWEEP_INTERVAL;
        loop {
            if Instant::now() >= sweep_at {
                sweep_at = Instant::now() + SWEEP_INTERVAL;
                self.record_uses();
            }
            let event = match timeout(self.patience.limit(self.settings.silence_limit), stream.message()).await {
                Err(_) => return Ended::Silent,
                Ok(Err(status)) => return status.into(),
                Ok(Ok(None)) => return Ended::Closed,
                Ok(Ok(Some(event))) => event,
            };
            if let Err(ended) = self.take(event, &mut followed) {
                return ended;
            }
        }
    }

    async fn open(&self, server: SocketAddr, resume: Index) -> Result<Streaming<WatchEvent>, Ended> {
        let server = server.to_string();
        let opened = timeout(
            self.patience.limit(self.settings.open_limit),
            self.client.watch(&server, self.watch_request(resume)),
        )
        .await;
        Ok(opened.map_err(|_| Ended::NoAnswer)??)
    }

    /// Identifies this node and the state from which it resumes.
    pub(super) fn watch_request(&self, resume: Index) -> WatchRequest {
        WatchRequest {
            node: self.settings.node.to_string(),
            datacenter: self.settings.datacenter.clone(),
            resume_index: resume.0,
            protocol_version: PROTOCOL_VERSION,
            server_ids: self.server_ids.ids(),
            node_id: self.settings.node_id.map(|id| id.as_bytes().to_vec().into()).unwrap_or_default(),
            position: Some(self.decoder.writer.state().position().into()),
        }
    }

    /// Handles one message.
    fn take(&mut self, event: WatchEvent, server: &mut FollowedServer) -> Result<(), Ended> {
        match self.decoder.take(event)? {
            AppliedMessage::Part => Ok(()),
            AppliedMessage::State => {
                self.anew = false;
                self.dropped_rows.record_replacement();
                self.remember_servers(server);
                Ok(())
            }
            AppliedMessage::Heartbeat(heartbeat) => self.take_heartbeat(*heartbeat, server),
        }
    }

    /// Records the servers of the followed cluster, once the view is from there.
    pub(super) fn remember_servers(&self, server: &FollowedServer) {
        if let Some(ids) = server.server_ids.as_ref().filter(|_| self.decoder.replacement.is_none()) {
            self.server_ids.set(ids.clone());
        }
    }

    /// Puts the cluster's ID and level into the view, and wakes the agent: the servers may now store more fields of its registrations.
    fn show_cluster(&mut self, cluster: Option<ClusterId>, level: ClusterLevel) {
        let base = self.decoder.writer.state();
        if cluster.is_some() && base.level() != level && base.index() > Index(0) && self.decoder.replacement.is_none() {
            let mut state = State::clone(&base);
            state.set_cluster(cluster);
            state.set_level(level);
            self.decoder.writer.publish(state, &[Topic::Node(Key::new(&self.settings.node))].into_iter().collect());
        }
    }

    /// Handles a heartbeat.
    pub(super) fn take_heartbeat(
        &mut self,
        mut heartbeat: Heartbeat,
        server: &mut FollowedServer,
    ) -> Result<(), Ended> {
        if !heartbeat.server_ids.is_empty() && server.server_ids.replace(heartbeat.server_ids.clone()).is_none() {
            let reload = self.decoder.may_lack_fields.then_some(Replacement::Unverified);
            self.decoder.replacement = self.replacement(&heartbeat).or(reload);
        }
        let has_diverged = matches!(self.decoder.replacement, Some(Replacement::Diverged | Replacement::NewCluster));
        let own = self.settings.cluster.get();
        let cluster = decode_cluster(&heartbeat.cluster).map_err(Ended::undecodable)?;
        // A new cluster has its ID a moment after its leader. Until then its servers refuse nobody.
        let may_be_ours = cluster.is_none() && !(has_diverged && heartbeat.resumption() != Resumption::Unspecified);
        if own.is_some() && own != cluster && !may_be_ours {
            return Err(Ended::OtherCluster);
        }
        if !has_diverged {
            self.has_deferred = false;
            self.own_lineage_heard = Instant::now();
        } else if !self.may_change_lineage(&heartbeat) {
            return Err(Ended::OtherLineage);
        }
        heartbeat.access.take().into_iter().for_each(|access| follow_settings(&self.authority, access.into()));
        self.decoder.writer.set_withheld(false);
        self.last_refusal = None;
        self.remember_servers(server);
        cluster.into_iter().filter(|_| own.is_none()).for_each(|cluster| self.settings.cluster.set(cluster));
        self.show_cluster(cluster, heartbeat.cluster_level());
        let theirs = Index(heartbeat.index);
        let ours = self.decoder.index();
        // Servers that do not say how many there are only send everything.
        let wants_everything = self.decoder.writer.is_whole_required()
            || heartbeat.instances.is_none_or(|instances| self.policy.wants_everything(instances));
        self.settings.announcement.send_replace(Some(Announcement::of(server.address, &heartbeat)));
        self.contact.record(heartbeat);
        self.dropped_rows.record_size(self.decoder.writer.state().instance_count());
        if wants_everything != self.policy.copies_everything && theirs > Index(0) {
            return Err(Ended::Switched);
        }
        // The index of another lineage is not comparable, and its state may take long to arrive.
        if theirs >= ours || (has_diverged && theirs > Index(0)) {
            self.contact.follow(server.address);
            server.behind_since = None;
            self.streams_behind = 0;
            return Ok(());
        }
        let since = *server.behind_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= self.settings.behind_limit { Err(Ended::Behind(theirs)) } else { Ok(()) }
    }

    /// Whether to follow the sender of this heartbeat, which has another lineage.
    fn may_change_lineage(&self, heartbeat: &Heartbeat) -> bool {
        let is_excluded = self.server_ids.has_former(&heartbeat.server_ids);
        self.has_deferred && self.round.is_empty() && !(is_excluded && self.own_lineage_heard.elapsed() < EXCLUSION)
    }

    /// How the state that follows the first heartbeat of a stream relates to the view.
    fn replacement(&self, heartbeat: &Heartbeat) -> Option<Replacement> {
        let known = self.server_ids.ids();
        let is_new_cluster = !known.is_empty() && !heartbeat.server_ids.iter().any(|id| known.contains(id));
        match heartbeat.resumption() {
            Resumption::Unspecified | Resumption::Diverged if is_new_cluster => Some(Replacement::NewCluster),
            Resumption::Unspecified | Resumption::Continued => None,
            Resumption::Unverified => Some(Replacement::Unverified),
            Resumption::Diverged => Some(Replacement::Diverged),
        }
    }

    fn next_server(&mut self) -> Option<SocketAddr> {
        if self.round.is_empty() {
            self.begin_round(None);
        }
        self.round.pop()
    }

    /// Starts a round with all servers in random order. `last` is tried last.
    fn begin_round(&mut self, last: Option<SocketAddr>) {
        self.round = self.servers.borrow_and_update().clone();
        self.has_deferred = false;
        self.round.shuffle(&mut rand::rng());
        if let Some(position) = self.round.iter().position(|server| Some(*server) == last) {
            self.round.swap(0, position);
        }
    }

    /// Waits for `limit` or until the list of servers changes.
    async fn pause(&mut self, limit: Duration) {
        let changed = async {
            if self.servers.changed().await.is_err() {
                // The sender is gone, so the list will not change any more.
                std::future::pending::<()>().await;
            }
        };
        if timeout(limit, changed).await.is_ok() {
            self.round.clear();
        }
    }

    fn log_end(&mut self, server: SocketAddr, ended: &Ended, worked: bool) {
        match ended {
            Ended::Refused(AskError::Rejected(reason)) => {
                error!(%server, reason, "server rejects this node")
            }
            Ended::Absorb(AbsorbError::Decode(_) | AbsorbError::OutOfPlace(_) | AbsorbError::TooLarge) => {
                error!(%server, %ended, "cannot follow server");
            }
            _ if worked => warn!(%server, %ended, "server stream ended; switching to another server"),
            _ => debug!(%server, %ended, "cannot follow server"),
        }
        if !ended.is_behind() {
            return;
        }
        self.streams_behind = self.streams_behind.saturating_add(1);
        if self.streams_behind % BEHIND_STREAMS == 1 && self.streams_behind > 1 {
            error!(
                %ended,
                "the servers' registry is older than this node's view: they lag, or have lost data. This node keeps \
                 serving its own state. To use theirs, stop this agent, delete last-good.state and \
                 last-used.state in its data directory, and start it again"
            );
        }
    }
}

/// Raises a doubt whenever no leader has been heard for `silence`: the followed server may have failed, or be cut off from the
/// majority, or the cluster may have been recovered without it.
async fn recheck_when_silent(router: &Router, contact: &ServerContact, silence: Duration) -> std::convert::Infallible {
    sleep(silence / 4).await;
    loop {
        let remaining = silence.saturating_sub(contact.contact().last);
        if remaining.is_zero() {
            router.recheck();
        }
        sleep(if remaining.is_zero() { silence } else { remaining }).await;
    }
}
