//! `lictor kubernetes`: copies Services and EndpointSlices into the catalog, and has the commands that the chart's Job needs.
//!
//! `source` keeps an inventory equal to the API server. `mapping` derives the wanted instances from it, without I/O. `catalog` knows
//! the stored ones, and writes the differences under a lock. `sync` connects the three.
//!
//! The client for Kubernetes is that of `provider=k8s`. The crate `kube` needs a newer Rust than Lictor does, and would add 51 crates to 341.

mod arguments;
mod catalog;
mod log;
mod mapping;
mod purge;
mod source;
mod store;
mod sync;
#[cfg(test)]
mod tests;
mod unblock;

use std::{io, process::ExitCode};

use futures_util::future::LocalBoxFuture;

pub use self::arguments::KubernetesCommand;
use self::store::Kind;

pub fn run(command: KubernetesCommand, out: &mut dyn io::Write) -> LocalBoxFuture<'_, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            KubernetesCommand::Sync(flags) => sync::run(*flags).await?,
            KubernetesCommand::Purge(flags) => purge::run(*flags, out).await?,
            KubernetesCommand::Secret(flags) => store::run(Kind::Secret, flags, out).await?,
            KubernetesCommand::ConfigMap(flags) => store::run(Kind::ConfigMap, flags, out).await?,
            KubernetesCommand::Unblock(flags) => unblock::run(flags, out).await?,
        }
        Ok(ExitCode::SUCCESS)
    })
}
