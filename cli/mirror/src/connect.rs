//! Waits until both registries respond, and checks whether they can be mirrored.

use std::time::Duration;

use anyhow::bail;
use lictor_base::consul_version;
use lictor_terminal::warning::warn_line;
use tokio::time::sleep;

use super::{
    permissions,
    registry::{Registry, is_outage},
    side::{Pair, Side},
};

/// How often to try again while a registry is unavailable.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Waits until both registries are available.
///
/// # Errors
/// An address is not that of a registry, a token lacks a permission, or both registries are the same.
pub async fn connect(registries: &Pair<Registry>, targets: &[Side]) -> anyhow::Result<()> {
    let mut announced = String::new();
    loop {
        match check(registries, targets).await {
            Err(error) if is_outage(&error) => {
                let reason = format!("{error:#}");
                if reason != announced {
                    warn_line(&format!("waiting: {reason}"));
                    announced = reason;
                }
                sleep(RETRY_EVERY).await;
            }
            result => return result,
        }
    }
}

async fn check(registries: &Pair<Registry>, targets: &[Side]) -> anyhow::Result<()> {
    for side in Side::BOTH {
        permissions::check(&registries[side], targets.contains(&side)).await?;
    }

    let (consul, lictor) = tokio::try_join!(registries.consul.servers(), registries.lictor.servers())?;
    if !consul.is_disjoint(&lictor) {
        bail!("{} and {} belong to the same cluster", registries.consul.url(), registries.lictor.url());
    }

    let (theirs, ours) =
        tokio::try_join!(registries.consul.oldest_server_release(), registries.lictor.oldest_server_release())?;
    if let Some(advice) = theirs.zip(ours).and_then(|(theirs, ours)| consul_version::advice(theirs, ours)) {
        warn_line(&advice);
    }
    Ok(())
}
