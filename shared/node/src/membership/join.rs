//! Joins the LAN or WAN pool: resolves host names, asks cloud providers, and retries (`-retry-join`).
//!
//! Targets often include the node itself. Its own answer satisfies `retry_max`, but the attempts go on until the [`Goal`] is reached.

use std::{
    fmt,
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_cloud_join::Client;
use lictor_config::Join;
use lictor_gossip::{JoinError, Member, MemberStatus, Pool, tags};
use lictor_net::resolve;

use super::discovery::{Discovery, ProviderError};

/// The pause after the first attempt. It doubles with each attempt, up to the configured interval.
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// Joins one pool.
pub struct Joiner {
    pub pool: Pool,
    /// The pool's name in messages.
    pub name: &'static str,
    /// The port for targets without one.
    pub default_port: u16,
    /// The targets, and how often to retry.
    pub join: Join,
    pub goal: Goal,
}

/// What a node must find in a pool before it stops joining.
#[derive(Clone, Copy)]
pub enum Goal {
    OtherMember,
    OtherDatacenter,
}

impl Goal {
    fn is_reached(self, pool: &Pool) -> bool {
        match self {
            Self::OtherMember => pool.alive_count() > 1,
            Self::OtherDatacenter => {
                let own = pool.own();
                let is_remote = |member: &Member| tags::datacenter(member) != tags::datacenter(&own);
                pool.members().iter().any(|member| member.status == MemberStatus::Alive && is_remote(member))
            }
        }
    }
}

/// No target could be joined.
#[derive(Debug, thiserror::Error)]
pub struct JoinFailed {
    /// A message for each target without an address.
    unresolved: Vec<String>,
    /// The failure at the other targets.
    pool_error: Option<JoinError>,
}

impl fmt::Display for JoinFailed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut causes = self.unresolved.clone();
        causes.extend(self.pool_error.as_ref().map(ToString::to_string));
        formatter.write_str(&causes.join("; "))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("retry-join, {pool} pool: gave up after {attempts} tries: {}", errors.join("; "))]
struct RetriesExhausted {
    pool: &'static str,
    attempts: u32,
    /// The last message for the hosts, and for each provider.
    errors: Vec<String>,
}

/// The addresses of all targets, and a message for each target that cannot be resolved.
pub(crate) async fn resolve_all(targets: &[String], default_port: u16) -> (Vec<SocketAddr>, Vec<String>) {
    let mut addresses = Vec::new();
    let mut unresolved = Vec::new();
    for target in targets {
        match resolve::addresses(target, default_port).await {
            Ok(found) => addresses.extend(found),
            Err(cause) => unresolved.push(cause.to_string()),
        }
    }
    (addresses, unresolved)
}

/// The addresses of the targets that can be resolved, without this node's own.
pub(super) async fn resolve_peers(pool: &Pool, targets: &[String], default_port: u16) -> Vec<SocketAddr> {
    let (mut addresses, _) = resolve_all(targets, default_port).await;
    let own = pool.own().address;
    addresses.retain(|address| *address != own);
    addresses
}

/// Resolves and joins all targets. Returns the number of members contacted.
async fn join(pool: &Pool, targets: &[String], default_port: u16) -> Result<usize, JoinFailed> {
    let (addresses, unresolved) = resolve_all(targets, default_port).await;
    match pool.join(&addresses).await {
        Ok(joined) if joined > 0 => Ok(joined),
        Ok(_) => Err(JoinFailed { unresolved, pool_error: None }),
        Err(error) => Err(JoinFailed { unresolved, pool_error: Some(error) }),
    }
}

impl Joiner {
    /// Joins the targets that must be reachable at startup.
    pub async fn start(&self) -> Result<(), JoinFailed> {
        if !self.join.start.is_empty() {
            let members = join(&self.pool, &self.join.start, self.default_port).await?;
            tracing::info!(members, pool = self.name, "joined");
        }
        Ok(())
    }

    /// Starts to retry the other targets until one could be joined or `other_way` has returned, and then runs `afterwards`. If
    /// the limit of attempts is reached, the process ends.
    pub fn retry(
        self,
        other_way: impl Future<Output = ()> + Send + 'static,
        afterwards: impl Future<Output = ()> + Send + 'static,
        tasks: &Tasks,
    ) {
        let group = tasks.clone();
        tasks.spawn_cancellable(async move {
            let joined = tokio::select! {
                joined = self.retry_all() => joined,
                () = other_way => Ok(()),
            };
            match joined {
                Ok(()) => {
                    tokio::join!(afterwards, join_all(self.targets().map(|targets| self.retry_until_goal(targets))));
                }
                Err(error) => group.fail(error.to_string()),
            }
        });
    }

    /// The hosts and each cloud provider are tried concurrently, so that a provider that does not answer delays nothing.
    fn targets(&self) -> impl Iterator<Item = Targets<'_>> {
        let Join { retry, providers, .. } = &self.join;
        let client = Client::default();
        let hosts = (!retry.is_empty()).then_some(Targets::Hosts(retry));
        let discovered =
            providers.iter().map(|source| Targets::Discovered(Discovery::new(source, self.name, client.clone())));
        hosts.into_iter().chain(discovered.collect::<Vec<_>>())
    }

    async fn retry_until_goal(&self, mut targets: Targets<'_>) {
        let mut backoff = Backoff::new(FIRST_PAUSE, self.join.interval);
        loop {
            tokio::time::sleep(backoff.pause()).await;
            if self.goal.is_reached(&self.pool) {
                return;
            }
            if let Ok(members) = targets.join(&self.pool, self.default_port).await
                && self.goal.is_reached(&self.pool)
            {
                return tracing::info!(members, pool = self.name, "joined");
            }
        }
    }

    async fn retry_all(&self) -> Result<(), RetriesExhausted> {
        let has_joined = AtomicBool::new(false);
        let errors = join_all(self.targets().map(|targets| self.retry_targets(targets, &has_joined))).await;
        if errors.is_empty() || has_joined.load(Relaxed) {
            return Ok(());
        }
        Err(RetriesExhausted {
            pool: self.name,
            attempts: self.join.max,
            errors: errors.into_iter().flatten().collect(),
        })
    }

    /// Tries to join the targets until any target of this pool has been joined. Returns the latest error if the limit of
    /// attempts is reached before.
    async fn retry_targets(&self, mut targets: Targets<'_>, has_joined: &AtomicBool) -> Option<String> {
        let Join { interval, max, .. } = &self.join;
        let mut backoff = Backoff::new(FIRST_PAUSE, *interval);
        let mut is_reported = false;
        for attempt in 1_u32.. {
            let error = match targets.join(&self.pool, self.default_port).await {
                Ok(members) => {
                    tracing::info!(members, pool = self.name, "joined");
                    has_joined.store(true, Relaxed);
                    return None;
                }
                Err(AttemptError::NotDiscovered(error)) => error.to_string(),
                Err(AttemptError::NotJoined(error)) => {
                    let error = one_line(&error);
                    // Logged once; repeating it every few seconds does not help the operator.
                    if is_reported {
                        tracing::debug!(%error, pool = self.name, attempt, "cannot join");
                    } else if *max != attempt {
                        tracing::warn!(%error, pool = self.name, "cannot join; retrying");
                        is_reported = true;
                    }
                    error
                }
            };

            if *max > 0 && attempt >= *max {
                return Some(error);
            }
            tokio::time::sleep(backoff.pause()).await;
            if has_joined.load(Relaxed) {
                return None;
            }
        }
        None
    }
}

/// The targets of one series of attempts.
enum Targets<'a> {
    Hosts(&'a [String]),
    Discovered(Discovery<'a>),
}

enum AttemptError {
    /// The provider returned no address. [`Discovery`] has logged the reason.
    NotDiscovered(ProviderError),
    NotJoined(JoinFailed),
}

impl Targets<'_> {
    /// Joins all targets. Returns the number of members contacted.
    async fn join(&mut self, pool: &Pool, default_port: u16) -> Result<usize, AttemptError> {
        let joined = match self {
            Self::Hosts(hosts) => join(pool, hosts, default_port).await,
            Self::Discovered(discovery) => {
                let found = discovery.addresses().await.map_err(AttemptError::NotDiscovered)?;
                join(pool, &found, default_port).await
            }
        };
        joined.map_err(AttemptError::NotJoined)
    }
}

pub(super) fn one_line(error: &impl fmt::Display) -> String {
    error.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}
