//! Waits until both registries respond, and checks whether they can be mirrored.

use std::time::Duration;

use anyhow::bail;
use lictor_base::{consul_version, error_phrases::FORCE};
use lictor_terminal::warning::warn_line;
use tokio::time::sleep;

use super::{
    arguments::MirrorFlags,
    fence::Fence,
    permissions,
    registry::{Registry, is_outage},
    restored,
    side::{Pair, Side},
};

/// How often to try again while a registry is unavailable.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Waits until both registries are available.
///
/// # Errors
/// An address is not that of a registry, a token lacks a permission, or the registries do not belong together.
pub async fn connect(
    registries: &Pair<Registry>,
    targets: &[Side],
    flags: &MirrorFlags,
    fence: &Fence,
) -> anyhow::Result<()> {
    let mut announced = String::new();
    loop {
        match check(registries, targets, flags, fence).await {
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

async fn check(
    registries: &Pair<Registry>,
    targets: &[Side],
    flags: &MirrorFlags,
    fence: &Fence,
) -> anyhow::Result<()> {
    for side in Side::BOTH {
        permissions::check(&registries[side], targets.contains(&side)).await?;
    }

    let (consul, lictor) = tokio::try_join!(registries.consul.servers(), registries.lictor.servers())?;
    if !consul.is_disjoint(&lictor) {
        bail!("{} and {} belong to the same cluster", registries.consul.url(), registries.lictor.url());
    }

    if !flags.force {
        refuse_mistakes(registries, flags, fence).await?;
    }

    let (theirs, ours) =
        tokio::try_join!(registries.consul.oldest_server_release(), registries.lictor.oldest_server_release())?;
    if let Some(advice) = theirs.zip(ours).and_then(|(theirs, ours)| consul_version::advice(theirs, ours)) {
        warn_line(&advice);
    }
    Ok(())
}

/// Names all that looks like a wrong address or flag, because `-force` overrides all of it.
async fn refuse_mistakes(registries: &Pair<Registry>, flags: &MirrorFlags, fence: &Fence) -> anyhow::Result<()> {
    let Pair { consul, lictor } = registries;
    let mut causes = Vec::new();

    // That flag selects the same name in both registries.
    if flags.http.datacenter.as_deref().is_none_or(str::is_empty) {
        let (theirs, ours) = tokio::try_join!(consul.datacenter(), lictor.datacenter())?;
        if !theirs.eq_ignore_ascii_case(&ours) {
            let from = consul.url();
            causes
                .push(format!("{from} is in the datacenter {theirs:?}, and its data would overwrite that of {ours:?}"));
        }
    }
    if flags.restored
        && let Some(doubt) = restored::doubt(registries, fence).await?
    {
        causes.push(format!("{doubt}, so -restored would delete its own data"));
    }

    if !causes.is_empty() {
        bail!("{}: check the flags, or {FORCE} (-force)", causes.join("; "));
    }
    Ok(())
}
