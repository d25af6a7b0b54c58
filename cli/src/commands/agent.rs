//! `lictor agent`: runs a server or a sidecar until it is stopped.

use std::process::ExitCode;

use lictor_config::AgentFlags;
use lictor_server::ServerRole;
use lictor_sidecar::SidecarRole;

use crate::{linux_parts::PROFILER, trace_exporter::Exporter};

/// Runs the agent until a signal or `lictor leave` stops it.
///
/// # Errors
/// The configuration is invalid, or an essential part of the agent fails.
pub async fn run(mut flags: AgentFlags) -> anyhow::Result<ExitCode> {
    let sockets = lictor_node::inherit_sockets();
    let config = lictor_sidecar::load_config(&mut flags)?;
    let exporter = config.traces.as_ref().map(|settings| Exporter::start(settings, &config)).transpose()?;

    let role: Box<dyn lictor_node::Role> =
        if config.is_server() { Box::<ServerRole>::default() } else { Box::<SidecarRole>::default() };
    let result = lictor_node::run(flags, config, role, PROFILER, sockets).await;

    if let Some(exporter) = exporter {
        exporter.stop().await;
    }
    result.map_err(anyhow::Error::from_boxed)?;
    Ok(ExitCode::SUCCESS)
}
