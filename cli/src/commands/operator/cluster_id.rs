//! `lictor operator cluster-id`: the value for `expected_cluster_id`.

use std::{io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::{
    query::Query,
    target::{self, HttpFlags},
};
use lictor_registry::lineage::Lineage;

/// Flags of `operator cluster-id`.
#[derive(Args, Debug)]
pub struct ClusterIdFlags {
    #[command(flatten)]
    http: HttpFlags,
}

pub async fn run(flags: &ClusterIdFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let query = Query::new("/v1/status/cluster").in_datacenter(&flags.http);
    let agent = target::agent(&flags.http)?;
    let lineage: Lineage = agent.get(query.as_str()).await.context("Error reading the cluster's ID")?;
    writeln!(out, "{}", lineage.cluster.context("The cluster has no ID yet (wait for its first leader)")?)?;
    Ok(ExitCode::SUCCESS)
}
