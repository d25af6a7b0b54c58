//! Joins the LAN or WAN pool: resolves host names, asks cloud providers, and retries (`-retry-join`).

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_cloud_join::Client;
use lictor_config::Join;
use lictor_gossip::Pool;
use lictor_net::resolve;

use super::discovery::Discovery;

/// The pause after the first attempt. It doubles with each attempt, up to the configured interval.
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// A pool with its join settings.
pub struct Joining {
    pub pool: Pool,
    /// The pool's name in messages.
    pub name: &'static str,
    /// The port for targets without one.
    pub default_port: u16,
    /// The targets, and how often to retry.
    pub join: Join,
}

/// The addresses of all targets, and why some targets have none.
pub(crate) async fn resolve_all(targets: &[String], default_port: u16) -> (Vec<SocketAddr>, Vec<String>) {
    let mut addresses = Vec::new();
    let mut causes = Vec::new();
    for target in targets {
        match resolve::addresses(target, default_port).await {
            Ok(found) => addresses.extend(found),
            Err(cause) => causes.push(cause.to_string()),
        }
    }
    (addresses, causes)
}

/// Resolves and joins all targets. Returns the number of members contacted.
async fn join(pool: &Pool, targets: &[String], default_port: u16) -> Result<usize, String> {
    let (addresses, causes) = resolve_all(targets, default_port).await;
    match pool.join(&addresses).await {
        Ok(joined) if joined > 0 => Ok(joined),
        Ok(_) => Err(causes.join("; ")),
        Err(error) => Err(causes.into_iter().chain([error.to_string()]).collect::<Vec<_>>().join("; ")),
    }
}

impl Joining {
    /// Joins the targets that must be reachable at startup.
    ///
    /// # Errors
    /// No target could be joined. The error has the cause for each of them.
    pub async fn start(&self) -> Result<(), String> {
        if !self.join.start.is_empty() {
            let members = join(&self.pool, &self.join.start, self.default_port).await?;
            tracing::info!(members, pool = self.name, "joined");
        }
        Ok(())
    }

    /// Starts to retry the other targets until one could be joined, and then runs `afterwards`. If the limit of attempts is
    /// reached, the process ends.
    pub fn retry(self, afterwards: impl Future<Output = ()> + Send + 'static, tasks: &Tasks) {
        let group = tasks.clone();
        tasks.spawn_cancellable(async move {
            match self.try_on().await {
                Ok(()) => afterwards.await,
                Err(reason) => group.fail(reason),
            }
        });
    }

    /// Retries the hosts and each cloud provider side by side, so that a provider that does not answer delays nothing.
    async fn try_on(self) -> Result<(), String> {
        let Join { retry, providers, max, .. } = &self.join;
        let has_joined = AtomicBool::new(false);
        let client = Client::default();
        let hosts = (!retry.is_empty()).then_some(Targets::Hosts(retry));
        let discoveries = providers.iter().map(|source| Discovery::new(source, self.name, client.clone()));
        let targets = hosts.into_iter().chain(discoveries.map(Targets::Discovered));
        let errors = join_all(targets.map(|targets| self.repeat(targets, &has_joined))).await;
        if errors.is_empty() || has_joined.load(Relaxed) {
            return Ok(());
        }
        let errors = errors.into_iter().flatten().collect::<Vec<_>>().join("; ");
        Err(format!("retry-join, {} pool: gave up after {max} tries: {errors}", self.name))
    }

    /// Tries to join the targets until any target of this pool has been joined. Returns the latest error if the limit of
    /// attempts is reached before.
    async fn repeat(&self, mut targets: Targets<'_>, has_joined: &AtomicBool) -> Option<String> {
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
                Err(Failure::NotDiscovered(error)) => error,
                Err(Failure::NotJoined(error)) => {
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

/// Why an attempt failed.
enum Failure {
    /// The provider returned no address. [`Discovery`] has logged the reason.
    NotDiscovered(String),
    /// No address could be joined.
    NotJoined(String),
}

impl Targets<'_> {
    /// Joins all targets. Returns the number of members contacted.
    async fn join(&mut self, pool: &Pool, default_port: u16) -> Result<usize, Failure> {
        let joined = match self {
            Self::Hosts(hosts) => join(pool, hosts, default_port).await,
            Self::Discovered(discovery) => {
                let found = discovery.addresses().await.map_err(Failure::NotDiscovered)?;
                join(pool, &found, default_port).await
            }
        };
        joined.map_err(Failure::NotJoined)
    }
}

fn one_line(error: &str) -> String {
    error.split_whitespace().collect::<Vec<_>>().join(" ")
}
