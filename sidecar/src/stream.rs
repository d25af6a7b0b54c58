//! Keeps the view up to date by following one server at a time, while the process runs.
//!
//! All servers are equivalent, so `round` offers them in random order. A stream resumes from the view's position. The
//! whole state is requested only after a gap, or for a view that is empty, partial or stored by another release.
//!
//! The next step depends on why a stream has ended ([`StreamEnd`]):
//!
//! - **The stream had worked.** A new round begins, in which its server comes last. There is no pause, unless
//!   `adaptive_limits` asks for one. The sidecar also leaves a server for better ones ([`Flaw`]).
//! - **It failed early, or the server stayed behind the view.** The round continues. After a whole round of failures,
//!   the pauses grow, with jitter.
//! - **The server has another lineage.** Its log does not continue the view (`lictor_registry::lineage`). It is
//!   followed only after all others have been tried again. If its cluster has a server that this process saw leave
//!   ours, as after a recovery by `peers.json`, our servers must also have been away for five minutes.
//! - **The copy mode has changed.** The same server gets the other kind of stream: one for everything, as here, or one
//!   for some services and nodes (`subscriptions`). At each heartbeat, `copy_policy` decides by its mode and the
//!   registry's size, unless a reader needs everything.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::forward::{AskError, Router, SpareConnections};
use lictor_base::{backoff::Backoff, cluster::ClusterId};
use lictor_proto::{
    DecodeError,
    client::{Client, PROTOCOL_VERSION, Progress},
    decode_cluster,
    internal::{Heartbeat, Resumption, WatchEvent, WatchRequest},
};
use lictor_registry::{
    level::ClusterLevel,
    model::{Index, Key},
    state::{State, Topic},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout, timeout_at},
};
use tonic::{Status, Streaming};
use tracing::{debug, error, info, warn};

use crate::{
    Announcement, SidecarSettings,
    adaptive_limits::AdaptiveLimits,
    better_servers::{Comparison, Flaw},
    contact::ServerContact,
    copy_policy::CopyPolicy,
    refusal::follow_settings,
    round::Round,
    state_saver::ServerIds,
    stream_decoder::{AbsorbError, AppliedMessage, Replacement, StreamDecoder},
    subscriptions::SWEEP_INTERVAL,
};

/// The first delay when no server can be followed. It doubles with each round.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// A stream that lasted this long has worked: when it ends, the next server is tried without delay.
const MIN_WORKING_STREAM: Duration = Duration::from_secs(1);
/// A server without a leader for this long is not in an election. Its sidecars may follow another lineage's leader.
const LOST_QUORUM: Duration = Duration::from_secs(10);
/// How long recovered servers may be away before the sidecar returns to those that the recovery has excluded. It covers a
/// reboot, and lets an operator choose the excluded servers after all.
const EXCLUSION: Duration = Duration::from_mins(5);
/// Log an error after more than this many consecutive streams whose servers were behind the view, and again after as
/// many more.
const BEHIND_STREAMS: u32 = 8;

/// Why the sidecar stopped following a server.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamEnd {
    #[error("connection failed: {0}")]
    NotOpened(#[from] AskError),
    #[error("no response in time")]
    OpenTimedOut,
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
    #[error("this node switches between a whole and a partial copy")]
    CopyModeChanged,
    #[error("the server has another lineage, and other servers have not been tried yet")]
    OtherLineage,
    #[error("the server belongs to another cluster")]
    OtherCluster,
    /// Contains the servers that work.
    #[error("{0}")]
    OthersAreBetter(Flaw, Vec<SocketAddr>),
}

impl From<DecodeError> for StreamEnd {
    fn from(error: DecodeError) -> Self {
        Self::Absorb(error.into())
    }
}

impl StreamEnd {
    /// Whether a stream that ends this way after `duration` had worked.
    fn had_worked(&self, duration: Duration) -> bool {
        (duration >= MIN_WORKING_STREAM && !self.is_behind()) || matches!(self, Self::OthersAreBetter(..))
    }

    fn is_behind(&self) -> bool {
        matches!(self, Self::Behind(_) | Self::Absorb(AbsorbError::Older { .. }))
    }
}

/// The server of one stream.
pub(super) struct FollowedServer {
    address: SocketAddr,
    /// Whether it has had everything that the view has.
    has_reached_view: bool,
    /// Since when its state has been older than the view.
    behind_since: Option<Instant>,
    /// The Raft IDs of its cluster; `None` before the first heartbeat that has them.
    server_ids: Option<Vec<u64>>,
}

impl FollowedServer {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self { address, has_reached_view: false, behind_since: None, server_ids: None }
    }
}

/// The parameters of [`StreamTask::new`].
pub struct StreamParts {
    pub settings: SidecarSettings,
    /// The RPC addresses of the servers that are alive.
    pub servers: watch::Receiver<Vec<SocketAddr>>,
    pub decoder: StreamDecoder,
    pub contact: Arc<ServerContact>,
    pub server_ids: Arc<ServerIds>,
    pub authority: Arc<Authority>,
    pub router: Arc<Router>,
    /// Must send no position, so that servers with another lineage answer, too.
    pub client: Client,
    pub policy: CopyPolicy,
}

/// The task that keeps the view up to date.
pub struct StreamTask {
    pub(super) settings: SidecarSettings,
    round: Round,
    pub(super) decoder: StreamDecoder,
    pub(super) contact: Arc<ServerContact>,
    pub(super) authority: Arc<Authority>,
    /// The last logged reason for a refusal of the stream. A heartbeat on a stream clears it.
    pub(super) last_refusal: Option<String>,
    pub(super) client: Arc<Client>,
    spare_connections: SpareConnections,
    /// Its probes show whether other servers are better than the followed one.
    router: Arc<Router>,
    pub(super) policy: CopyPolicy,
    limits: AdaptiveLimits,
    /// Whether to request the whole state instead of resuming.
    needs_whole_state: bool,
    /// When a server with the view's lineage was last heard, or else when this task has started.
    own_lineage_heard: Instant,
    /// The RPC addresses of the servers that have answered with another lineage since then.
    diverged_servers: BTreeSet<String>,
    /// The Raft IDs of the cluster that the view came from.
    server_ids: Arc<ServerIds>,
    /// The number of consecutive streams whose servers were behind the view.
    streams_behind: u32,
}

impl StreamTask {
    pub fn new(parts: StreamParts) -> Self {
        let StreamParts { settings, servers, decoder, contact, server_ids, authority, router, client, mut policy } =
            parts;

        let state = decoder.writer.state();
        // A whole stored view stays whole, if the mode allows that, until a heartbeat reports the registry's size.
        let is_whole = state.index() > Index(0) && !state.is_partial();
        policy.copies_everything |= is_whole && policy.wants_everything(0);

        Self {
            settings,
            round: Round::new(servers),
            decoder,
            contact,
            authority,
            last_refusal: None,
            client: Arc::new(client),
            spare_connections: SpareConnections::default(),
            router,
            policy,
            limits: AdaptiveLimits::default(),
            needs_whole_state: false,
            own_lineage_heard: Instant::now(),
            diverged_servers: BTreeSet::new(),
            server_ids,
            streams_behind: 0,
        }
    }

    /// Never returns: every failure is retried.
    pub async fn run(mut self) {
        let spare_connections = self.spare_connections.clone();
        let client = self.client.clone();
        tokio::join!(self.follow_servers(), spare_connections.run(|server| client.close_all_except(server)));
    }

    async fn follow_servers(&mut self) {
        let mut backoff = Backoff::new(MIN_BACKOFF, self.settings.max_backoff);
        loop {
            let Some(server) = self.round.next_server() else {
                self.wait_without_server().await;
                continue;
            };

            let opened = Instant::now();
            let ended = self.follow(server).await;
            if matches!(ended, StreamEnd::CopyModeChanged) {
                self.switch_copy_mode();
                self.round.try_next(server);
                continue;
            }

            self.contact.record_stream_end();
            self.router.set_followed(None);
            self.settings.announcement.send_replace(None);
            if matches!(ended, StreamEnd::OtherLineage) {
                self.defer_other_lineage(server).await;
                continue;
            }

            let had_worked = ended.had_worked(opened.elapsed());
            self.log_end(server, &ended, had_worked);
            self.needs_whole_state |= matches!(ended, StreamEnd::Absorb(AbsorbError::Gap { .. }));

            if had_worked {
                backoff.reset();
                self.begin_failover(server, &ended).await;
            } else if self.round.is_exhausted() {
                if backoff.is_first() {
                    warn!(%server, %ended, "no server available; lookups use the last known state");
                    self.stand_alone();
                }
                self.round.pause(backoff.pause().mul_f64(rand::random_range(0.5..1.0))).await;
            }
        }
    }

    async fn wait_without_server(&mut self) {
        self.stand_alone();
        self.round.pause(self.settings.max_backoff).await;
    }

    /// Lets all other servers try to continue the view before `server` may replace it.
    async fn defer_other_lineage(&mut self, server: SocketAddr) {
        if !self.round.may_end_in_other_lineage {
            self.round.restart(Some(server));
            self.round.may_end_in_other_lineage = true;
        } else if self.round.is_exhausted() {
            // A recovery has excluded the server, and `EXCLUSION` has not passed yet.
            self.wait_without_server().await;
        }
    }

    /// Prepares the round after a stream from `server` that had worked.
    async fn begin_failover(&mut self, server: SocketAddr, ended: &StreamEnd) {
        // An orderly close is no sign of overload.
        if !matches!(ended, StreamEnd::Closed) {
            self.limits.record_change(self.settings.pool_size.get());
        }

        self.round.restart(Some(server));
        if let StreamEnd::OthersAreBetter(flaw, working) = ended {
            if matches!(flaw, Flaw::SlowLink) {
                self.contact.record_move();
            }
            self.round.restrict_to(working);
            // The others may have been recovered into a new lineage. Accept it without trying this server again, which
            // still has the view's lineage and would be preferred forever.
            self.round.may_end_in_other_lineage = self.contact.contact().silence >= LOST_QUORUM;
        }
        sleep(self.limits.delay(MIN_BACKOFF)).await;
    }

    fn switch_copy_mode(&mut self) {
        self.policy.copies_everything = !self.policy.copies_everything;
        let is_view_empty = self.decoder.index() == Index(0);
        match self.policy.copies_everything {
            true if is_view_empty => {}
            true => info!("copying the whole catalog"),
            false => info!("registry is large: copying only what this host uses"),
        }
    }

    /// Follows one server until its stream ends, or a probe finds better servers.
    async fn follow(&mut self, server: SocketAddr) -> StreamEnd {
        let address = server.to_string();
        self.spare_connections.set_in_use(address.clone());

        let silence = self.settings.behind_limit / 2;
        let comparison = Comparison {
            progress: self.client.progress(&address),
            server: address,
            router: self.router.clone(),
            contact: self.contact.clone(),
            silence,
            shortest_stay: self.limits.delay(silence),
        };
        tokio::select! {
            ended = self.follow_when_admitted(server) => ended,
            (flaw, working) = comparison.until_others_are_better() => StreamEnd::OthersAreBetter(flaw, working),
        }
    }

    /// Asks for the stream again while the server refuses it for lack of a permission (`refusal`).
    async fn follow_when_admitted(&mut self, server: SocketAddr) -> StreamEnd {
        let mut is_repeated = false;
        loop {
            let Err(ended) = self.follow_stream(server).await;
            let StreamEnd::NotOpened(AskError::Denied(cause, reason)) = &ended else { return ended };
            let should_retry = self.wait_after_refusal(server, *cause, reason, is_repeated).await;
            if !should_retry {
                return ended;
            }
            is_repeated = true;
        }
    }

    async fn follow_stream(&mut self, server: SocketAddr) -> Result<!, StreamEnd> {
        self.decoder.begin();
        if self.policy.copies_everything {
            self.follow_everything(server).await
        } else {
            self.follow_subscriptions(server).await
        }
    }

    async fn follow_everything(&mut self, server: SocketAddr) -> Result<!, StreamEnd> {
        let is_resumable =
            !self.needs_whole_state && !self.decoder.needs_reload && !self.decoder.writer.state().is_partial();
        let resume = if is_resumable { self.decoder.index() } else { Index(0) };
        let mut stream = self.open_in_time(self.client.watch(&server.to_string(), self.watch_request(resume))).await?;
        info!(%server, resume = resume.0, "following server");

        let mut followed = FollowedServer::new(server);
        let progress = self.client.progress(&server.to_string());
        let mut sweep_at = Instant::now() + SWEEP_INTERVAL;
        loop {
            if Instant::now() >= sweep_at {
                sweep_at = Instant::now() + SWEEP_INTERVAL;
                self.record_uses();
            }

            let event = next_message(&mut stream, &progress, Instant::now(), self.silence_limit()).await?;
            self.handle_watch_event(event, &mut followed)?;
        }
    }

    pub(super) async fn open_in_time<T>(
        &self,
        opening: impl Future<Output = Result<T, AskError>>,
    ) -> Result<T, StreamEnd> {
        let opened = timeout(self.limits.limit(self.settings.open_limit), opening).await;
        Ok(opened.map_err(|_| StreamEnd::OpenTimedOut)??)
    }

    pub(super) fn silence_limit(&self) -> Duration {
        self.limits.limit(self.settings.silence_limit)
    }

    /// Identifies this node and the state from which it resumes.
    pub(super) fn watch_request(&self, resume: Index) -> WatchRequest {
        WatchRequest {
            node: self.settings.node.to_string(),
            datacenter: self.settings.datacenter.clone(),
            resume_index: resume.0,
            protocol_version: PROTOCOL_VERSION,
            server_ids: self.server_ids.ids(),
            node_id: self.settings.node_id.map_or_default(|id| id.as_bytes().to_vec().into()),
            position: Some(self.decoder.position().into()),
            // COMPAT(0.5.0): without this, its servers send an empty change for each index.
            has_sparse_view: true,
        }
    }

    fn handle_watch_event(&mut self, event: WatchEvent, server: &mut FollowedServer) -> Result<(), StreamEnd> {
        match self.decoder.apply(event)? {
            AppliedMessage::Progress => Ok(()),
            AppliedMessage::State => {
                self.needs_whole_state = false;
                self.record_origin(server);
                Ok(())
            }
            AppliedMessage::Heartbeat(heartbeat) => self.handle_heartbeat(*heartbeat, server),
        }
    }

    /// Records whether the view is from the followed cluster, and then the servers of that cluster. That changes with a
    /// heartbeat, and with a state that replaces the view.
    pub(super) fn record_origin(&mut self, server: &FollowedServer) {
        let is_other_lineage = self.decoder.expects_other_lineage();
        self.contact.expect_other_lineage(is_other_lineage);
        if !is_other_lineage {
            self.round.may_end_in_other_lineage = false;
            self.own_lineage_heard = Instant::now();
            self.diverged_servers.clear();
        }
        if let Some(ids) = server.server_ids.as_ref().filter(|_| self.decoder.replacement.is_none()) {
            self.server_ids.set(ids.clone());
        }
    }

    /// Puts the cluster's ID and level into the view, and wakes the requests that wait for the level.
    fn publish_cluster_level(&mut self, cluster: Option<ClusterId>, level: ClusterLevel) {
        let base = self.decoder.writer.state();
        if cluster.is_some() && base.level() != level && base.index() > Index(0) && self.decoder.replacement.is_none() {
            let mut state = State::clone(&base);
            state.set_cluster(cluster);
            state.set_level(level);
            self.decoder.writer.publish(state, &[Topic::Node(Key::new(&self.settings.node))].into_iter().collect());
        }
    }

    /// Checks that the server may be followed, applies its heartbeat, and checks that the stream is still useful.
    pub(super) fn handle_heartbeat(
        &mut self,
        mut heartbeat: Heartbeat,
        server: &mut FollowedServer,
    ) -> Result<(), StreamEnd> {
        self.identify_server(&heartbeat, server);
        let own_cluster = self.settings.cluster.get();
        let cluster = self.check_cluster(&heartbeat, own_cluster)?;
        self.check_lineage(&heartbeat, server.address)?;

        if let Some(access) = heartbeat.access.take() {
            follow_settings(&self.authority, access.into());
        }
        self.decoder.writer.set_withheld(false);
        self.last_refusal = None;

        self.record_origin(server);
        if own_cluster.is_none()
            && let Some(cluster) = cluster
        {
            self.settings.cluster.set(cluster);
        }
        self.publish_cluster_level(cluster, ClusterLevel(heartbeat.level));

        let server_index = Index(heartbeat.index);
        let knows_leader = heartbeat.known_leader;
        let wants_everything = self.wants_everything(&heartbeat);
        self.settings.announcement.send_replace(Some(Announcement::of(server.address, &heartbeat)));
        self.contact.record(heartbeat);
        self.decoder.dropped_rows.record_size(self.decoder.writer.state().instance_count());

        if wants_everything != self.policy.copies_everything && server_index > Index(0) {
            return Err(StreamEnd::CopyModeChanged);
        }
        self.check_lag(server, server_index)?;

        // Without a leader, the server may be cut off from the others.
        let serves_reads = server.has_reached_view && knows_leader;
        self.router.set_followed(serves_reads.then(|| server.address.to_string()));
        Ok(())
    }

    /// Records the Raft IDs in a heartbeat. The first heartbeat with IDs decides whether the view must be replaced.
    fn identify_server(&mut self, heartbeat: &Heartbeat, server: &mut FollowedServer) {
        if heartbeat.server_ids.is_empty() {
            return;
        }
        let is_first = server.server_ids.replace(heartbeat.server_ids.clone()).is_none();
        if is_first {
            let reload = self.decoder.needs_reload.then_some(Replacement::Unverified);
            self.decoder.replacement = self.replacement(heartbeat).or(reload);
        }
    }

    /// Returns the ID of the server's cluster, if known. Fails if this node belongs to another cluster.
    fn check_cluster(&self, heartbeat: &Heartbeat, own: Option<ClusterId>) -> Result<Option<ClusterId>, StreamEnd> {
        let cluster = decode_cluster(&heartbeat.cluster)?;
        // A new cluster has its ID a moment after its leader. Until then its servers accept every node.
        let may_be_ours = cluster.is_none() && !self.decoder.expects_other_lineage();
        if own.is_some() && own != cluster && !may_be_ours {
            return Err(StreamEnd::OtherCluster);
        }
        Ok(cluster)
    }

    fn check_lineage(&mut self, heartbeat: &Heartbeat, server: SocketAddr) -> Result<(), StreamEnd> {
        if !self.decoder.expects_other_lineage() {
            return Ok(());
        }

        self.diverged_servers.insert(server.to_string());
        if self.may_change_lineage(heartbeat) { Ok(()) } else { Err(StreamEnd::OtherLineage) }
    }

    /// Records whether the server has reached the view's index. Fails if it has been behind for too long.
    fn check_lag(&mut self, server: &mut FollowedServer, server_index: Index) -> Result<(), StreamEnd> {
        // The index of another lineage is not comparable, and its state may take long to arrive.
        if server_index >= self.decoder.position().index
            || (self.decoder.expects_other_lineage() && server_index > Index(0))
        {
            server.has_reached_view = true;
            server.behind_since = None;
            self.streams_behind = 0;
            return Ok(());
        }

        let since = *server.behind_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= self.settings.behind_limit { Err(StreamEnd::Behind(server_index)) } else { Ok(()) }
    }

    fn wants_everything(&mut self, heartbeat: &Heartbeat) -> bool {
        self.decoder.writer.is_whole_required() || self.policy.wants_everything(heartbeat.instances())
    }

    /// Whether to follow the sender of this heartbeat, which has another lineage.
    fn may_change_lineage(&self, heartbeat: &Heartbeat) -> bool {
        let may_return = self.contact.peers().iter().any(|server| !self.diverged_servers.contains(server));
        let is_awaited = may_return && self.own_lineage_heard.elapsed() < EXCLUSION;
        let is_excluded = is_awaited && self.server_ids.has_former(&heartbeat.server_ids);
        self.round.may_end_in_other_lineage && self.round.is_exhausted() && !is_excluded
    }

    /// How the state that follows the first heartbeat of a stream relates to the view.
    fn replacement(&self, heartbeat: &Heartbeat) -> Option<Replacement> {
        let known = self.server_ids.ids();
        let is_new_cluster = !known.is_empty() && !heartbeat.server_ids.iter().any(|id| known.contains(id));
        match heartbeat.resumption() {
            Resumption::Diverged if is_new_cluster => Some(Replacement::NewCluster),
            Resumption::Unspecified | Resumption::Continued => None,
            Resumption::Unverified => Some(Replacement::Unverified),
            Resumption::Diverged => Some(Replacement::Diverged),
        }
    }

    fn log_end(&mut self, server: SocketAddr, ended: &StreamEnd, had_worked: bool) {
        match ended {
            StreamEnd::NotOpened(AskError::Rejected(reason)) => {
                error!(%server, reason, "server rejects this node")
            }
            StreamEnd::Absorb(AbsorbError::Decode(_) | AbsorbError::OutOfPlace(_) | AbsorbError::TooLarge) => {
                error!(%server, %ended, "cannot follow server");
            }
            _ if had_worked => warn!(%server, %ended, "server stream ended; switching to another server"),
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
                 serving its own state. To use theirs, stop this agent, delete last-good.state* and \
                 last-used.state* in its data directory, and start it again"
            );
        }
    }
}

/// Fails if no message and no part of one arrives within `limit` after the server was last `heard`.
pub(super) async fn next_message<T>(
    stream: &mut Streaming<T>,
    progress: &Progress,
    mut heard: Instant,
    limit: Duration,
) -> Result<T, StreamEnd> {
    loop {
        if let Ok(message) = timeout_at(heard + limit, stream.message()).await {
            return message?.ok_or(StreamEnd::Closed);
        }
        heard = progress.last().filter(|last| *last > heard).ok_or(StreamEnd::Silent)?;
    }
}
