//! Executes the steps that `formation` decides: stores the agreement, publishes it in gossip, and initialises Raft.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    time::{Duration, Instant},
};

use lictor_gossip::tags;

use super::{
    Duties, DutyError,
    formation::{self, Agreement, Step},
    proofs::Proofs,
};
use crate::raft::{BootstrapError, RaftNode};

/// How long an agreement may wait for the other servers before a warning is logged.
const AGREEMENT_WARNING_DELAY: Duration = Duration::from_secs(30);

/// This server's progress in forming a cluster.
pub(super) struct Bootstrap {
    agreed: Option<Agreement>,
    /// Since when this server waits for the others of the agreement. `None` once the warning has been logged.
    agreed_at: Option<Instant>,
    /// Whether this server has formed a cluster, or has been added to one.
    is_formed: bool,
    has_logged_existing_cluster: bool,
    published_tags: Option<BTreeMap<String, String>>,
}

impl Bootstrap {
    /// Continues from the agreement in the data directory, if any.
    pub(super) fn load(data_dir: Option<&Path>) -> io::Result<Self> {
        let agreed = data_dir.map_or(Ok(None), Agreement::load)?;
        let agreed_at = agreed.as_ref().map(|_| Instant::now());
        Ok(Self { agreed, agreed_at, is_formed: false, has_logged_existing_cluster: false, published_tags: None })
    }

    /// Takes the next step, unless this server is in a cluster.
    pub(super) async fn advance(&mut self, duties: &Duties, proofs: &Proofs) -> Result<(), DutyError> {
        self.is_formed = self.is_formed || duties.raft.is_initialized().await?;
        if self.is_formed {
            return Ok(());
        }

        let step = self.next_step(duties, proofs);
        if step != Step::Wait && self.would_form_second_cluster(duties).await {
            if !std::mem::replace(&mut self.has_logged_existing_cluster, true) {
                tracing::info!("a cluster exists already; waiting for its leader to add this server");
            }
            return Ok(());
        }
        // The pool may have changed while the join targets were asked.
        if step != self.next_step(duties, proofs) {
            return Ok(());
        }

        match step {
            Step::Wait => self.warn_of_stalled_agreement(),
            Step::Agree(agreement) => self.agree(agreement, duties.data_dir.as_deref())?,
            Step::Initialise(servers) => {
                match duties.raft.bootstrap(servers).await {
                    // Another server may have been faster, and have requested this one's vote already.
                    Ok(()) | Err(BootstrapError::AlreadyInitialized) => tracing::info!("formed the cluster"),
                    Err(error) => return Err(error.into()),
                }
                self.is_formed = true;
            }
        }
        Ok(())
    }

    /// Publishes the progress in this server's gossip tags, if it has changed.
    pub(super) fn publish_tags(&mut self, duties: &Duties) {
        let mut tags = duties.tags.clone();
        tags.insert(formation::RAFT_ID.into(), format!("{:016x}", duties.raft_id));
        if self.is_formed {
            tags.insert(tags::FORMED.into(), "1".into());
        } else {
            tags.insert(formation::EXPECT.into(), duties.expect.to_string());
        }
        if let Some(agreed) = &self.agreed
            && (!self.is_formed || matches_membership(agreed, &duties.raft))
        {
            tags.insert(formation::AGREED.into(), agreed.digest());
        }

        if self.published_tags.as_ref() != Some(&tags) {
            if let Err(error) = duties.pool.set_tags(tags.clone()) {
                tracing::error!(%error, "cannot publish this server's gossip tags");
            }
            self.published_tags = Some(tags);
        }
    }

    fn next_step(&self, duties: &Duties, proofs: &Proofs) -> Step {
        if duties.expect == 1 {
            return Step::Initialise(Agreement::alone(duties.raft_id, duties.address.clone()).servers().clone());
        }
        let Some(members) = proofs.for_formation(duties.pool.members()) else { return Step::Wait };
        formation::next(duties.raft_id, duties.expect, self.agreed.as_ref(), &members, &duties.datacenter)
    }

    /// Whether the next step would begin a new cluster although one is running. A server of `-dev` always has its own.
    async fn would_form_second_cluster(&self, duties: &Duties) -> bool {
        let Duties { data_dir, join_targets, pool, expect, .. } = duties;
        let is_undecided = self.agreed.is_none() || *expect == 1;
        data_dir.is_some() && is_undecided && (join_targets.lead_to_cluster().await || pool.knows_server())
    }

    fn agree(&mut self, agreement: Agreement, data_dir: Option<&Path>) -> Result<(), DutyError> {
        if let Some(data_dir) = data_dir {
            agreement
                .save(data_dir)
                .map_err(|reason| DutyError::SaveAgreement { data_dir: data_dir.into(), reason })?;
        }
        tracing::info!(servers = %names(&agreement), "agreed to form a cluster");
        self.agreed = Some(agreement);
        self.agreed_at = Some(Instant::now());
        Ok(())
    }

    /// Warns when an agreement takes long. It never expires, so the operator must know which servers are missing.
    fn warn_of_stalled_agreement(&mut self) {
        let is_stalled = self.agreed_at.is_some_and(|since| since.elapsed() >= AGREEMENT_WARNING_DELAY);
        if let Some(agreed) = self.agreed.as_ref().filter(|_| is_stalled) {
            self.agreed_at = None;
            tracing::warn!(
                servers = %names(agreed),
                "cluster formation is incomplete: start all of these servers with their data directories; if a data \
                 directory is lost and no cluster was formed, stop all servers and remove agreed.json from the \
                 others"
            );
        }
    }
}

/// Whether the known members of the cluster are those of the agreement. Another cluster may have added this server.
fn matches_membership(agreed: &Agreement, raft: &RaftNode) -> bool {
    let servers: BTreeSet<u64> = raft.servers().iter().map(|server| server.raft_id).collect();
    servers.is_empty() || servers.iter().eq(agreed.servers().keys())
}

fn names(agreement: &Agreement) -> String {
    let names: Vec<&str> = agreement.servers().values().map(|server| server.name.as_str()).collect();
    names.join(", ")
}
