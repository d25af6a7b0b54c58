//! The sidecar role of a node: a watch stream from a server updates the view, and writes go to the leader.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_backend::{Backend, PoolSize, handshake_backoff::HandshakeBackoff};
use lictor_base::{backoff::slowdown, cluster::OwnCluster, tasks::Tasks};
use lictor_config::Config;
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use lictor_node::{ConnectionProbe, DataDirLock, Enrolled, LockError, NodeContext, Role, RoleError, StartCheck};
use lictor_proto::{client::Client, origin::Origin};
use rand::seq::IteratorRandom;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use uuid::Uuid;

use crate::{
    Connect, Sidecar, SidecarSettings, WriteAhead,
    enrollment::{Enrollment, Renewals, RunningNode, load_for_next_start, without_enrollment},
    identity, last_good, state_saver,
};

/// The average time between attempts to rejoin a failed server. One server at a time, because
/// many nodes look for the same ones. It is longer in a large pool, where one success is enough for all.
const REJOIN_INTERVAL: Duration = Duration::from_secs(1);

/// The role of a stateless node.
#[derive(Default)]
pub struct SidecarRole {
    enrollment: Option<Enrollment>,
    renewals: Option<Arc<Renewals>>,
    /// Held until the process ends.
    lock: Option<Result<DataDirLock, LockError>>,
}

#[async_trait]
impl Role for SidecarRole {
    fn connection_probe(&self) -> ConnectionProbe {
        lictor_proto::client::probe::connect
    }

    fn start_check(&self) -> StartCheck {
        StartCheck { load_config: load_for_next_start, check_data: |config| Ok(identity::check(config)?) }
    }

    fn lock(&mut self, data_dir: &Path) -> Result<(), RoleError> {
        self.lock = match DataDirLock::acquire(data_dir) {
            Err(error @ LockError::InUse(_)) => return Err(error.into()),
            // A sidecar runs without a usable directory.
            result => Some(result),
        };
        Ok(())
    }

    async fn enroll(&mut self, config: &Config) -> Result<Enrolled, RoleError> {
        if let Some(Err(error)) = &self.lock {
            tracing::warn!(%error, "cannot lock the data directory");
        }
        self.enrollment = Enrollment::begin(config).await?;
        let Some(enrollment) = &self.enrollment else { return Ok(without_enrollment(config)) };
        Ok(Enrolled {
            certificates: enrollment.certificates(),
            settings: enrollment.settings().cloned(),
            membership: enrollment.membership(),
        })
    }

    async fn prepare(&mut self, config: &Config, cluster: &OwnCluster) -> Result<Uuid, RoleError> {
        self.enrollment.iter().try_for_each(|enrollment| enrollment.check_name(&config.node_name))?;
        config.data_dir.iter().for_each(|directory| identity::load_cluster(directory, cluster));
        Ok(identity::own_id(config)?)
    }

    async fn start(&mut self, context: NodeContext) -> Result<Arc<dyn Backend>, RoleError> {
        let node_id = tags::id(&context.pool.own());
        let servers = watch_servers(context.pool.clone(), context.config.datacenter.clone(), &context.tasks);
        let config = &context.config;
        if let Some(directory) = config.data_dir.clone() {
            identity::store_cluster(directory, context.cluster.clone(), &context.tasks);
        }

        let mut settings = SidecarSettings {
            node_id,
            cluster: context.cluster.clone(),
            pool_size: PoolSize::Live(context.pool.clone()),
            timeouts: config.rpc_timeouts,
            copy: config.catalog_copy.clone(),
            ..SidecarSettings::new(&config.node_name, &config.datacenter)
        };
        open_stored_state(&context, &mut settings).await;

        let connect = client_factory(&context, &settings);
        let announcement = settings.announcement.subscribe();
        let backend = Sidecar::start(
            settings,
            servers.clone(),
            context.writer,
            &connect,
            context.authority.clone(),
            &context.tasks,
        );

        if let Some(enrollment) = self.enrollment.take() {
            let node = RunningNode {
                config: context.config.clone(),
                tls: context.tls,
                pool: context.pool,
                servers,
                backend: backend.clone(),
                cluster: context.cluster,
                reader: context.reader,
                authority: context.authority,
                announcement,
            };
            self.renewals = Some(Renewals::start(enrollment, node, &context.tasks));
        }
        Ok(backend)
    }

    fn reload(&mut self, _: &Config) {
        self.renewals.iter().for_each(|renewals| renewals.reloaded());
    }

    async fn hand_over(&mut self) {}

    async fn stop(&mut self) {}
}

async fn open_stored_state(context: &NodeContext, settings: &mut SidecarSettings) {
    let Some(directory) = context.config.data_dir.clone() else { return };
    let max_age = context.config.values.discovery_max_stale;
    if max_age.is_zero() {
        // Without stale answers there is no use for a stored state. A former one would miss the revocations until its next use.
        drop(tokio::task::spawn_blocking(move || last_good::remove_except(&directory, None)));
        return;
    }

    let (last_known, file) = state_saver::last_known(&directory, &settings.datacenter, max_age).await.unzip();
    let NodeContext { reader, authority, notices, .. } = context;
    settings.last_known = last_known;
    settings.file = Some(WriteAhead::new(directory, file, reader.clone(), authority.clone(), notices.clone()));
}

/// The clients share their backoff for handshakes, but no connections.
fn client_factory(context: &NodeContext, settings: &SidecarSettings) -> Box<Connect> {
    let node = settings.node.clone();
    let datacenter = settings.datacenter.clone();
    let tls = context.tls.clone();
    let authority = context.authority.clone();
    let origin = Origin { cluster: context.cluster.clone(), view: Some(context.reader.clone()) };
    let backoff = Arc::new(HandshakeBackoff::new(settings.pool_size.clone()));

    Box::new(move || {
        let authority = authority.clone();
        Client::secured(tls.clone(), &datacenter)
            .with_origin(origin.clone())
            .with_backoff(backoff.clone())
            .of_node(node.clone(), move || authority.own_credential())
    })
}

/// Watches the RPC addresses of the live servers in the pool. If all servers have failed, it
/// regularly tries to rejoin one, which the pool itself rarely does.
fn watch_servers(pool: Pool, datacenter: String, tasks: &Tasks) -> watch::Receiver<Vec<SocketAddr>> {
    let (sender, receiver) = watch::channel(Vec::new());
    let stopping = tasks.stopping();
    tasks.spawn("the list of servers", async move {
        let mut changes = pool.changes();
        let mut rejoin_at = None;
        loop {
            changes.borrow_and_update();
            let members = pool.servers();
            let alive = alive_servers(&members, &datacenter);
            let to_rejoin = random_failed_server(&members, &datacenter).filter(|_| alive.is_empty());
            rejoin_at = rejoin_at.filter(|_| to_rejoin.is_some());
            sender.send_if_modified(|known| {
                let new = *known != alive;
                *known = alive;
                new
            });

            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                changed = changes.changed() => if changed.is_err() { return Err("the LAN pool has stopped") },
                () = rejoin_later(&pool, to_rejoin, &mut rejoin_at), if to_rejoin.is_some() => {}
            }
        }
    });
    receiver
}

/// The RPC addresses of the servers that may be followed.
fn alive_servers(members: &[Member], datacenter: &str) -> Vec<SocketAddr> {
    let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
    let mut alive: Vec<_> =
        alive.filter_map(|member| Some((member, tags::server_address(member, datacenter)?))).collect();

    // A server that the cluster has not added may have been refused, and must not get this node's tokens.
    let is_formed = |member: &Member| member.tags.contains_key(tags::FORMED);
    let mut servers = members.iter().filter(|member| tags::server_address(member, datacenter).is_some());
    if servers.any(|server| server.status != MemberStatus::Left && is_formed(server)) {
        alive.retain(|(member, _)| is_formed(member));
    }
    alive.into_iter().map(|(_, address)| address).collect()
}

/// Returns its gossip address.
fn random_failed_server(members: &[Member], datacenter: &str) -> Option<SocketAddr> {
    members
        .iter()
        .filter(|member| member.status == MemberStatus::Failed && tags::server_address(member, datacenter).is_some())
        .map(|member| member.address)
        .choose(&mut rand::rng())
}

/// `rejoin_at` keeps the end of the wait, so that other changes of the pool do not postpone it.
async fn rejoin_later(pool: &Pool, failed: Option<SocketAddr>, rejoin_at: &mut Option<Instant>) {
    let pause = (REJOIN_INTERVAL * slowdown(pool.alive_count())).mul_f64(rand::random_range(0.5..1.5));
    sleep_until(*rejoin_at.get_or_insert(Instant::now() + pause)).await;
    *rejoin_at = None;

    if let Some(failed) = failed
        && let Err(error) = pool.reconnect(failed).await
    {
        tracing::debug!(%error, "no server available yet");
    }
}
