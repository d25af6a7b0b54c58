//! Tries the path of this agent's writes, and a new connection to each server.

use std::{net::SocketAddr, sync::Arc};

use futures_util::future::{BoxFuture, join_all};
use lictor_backend::forward::AskError;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_gossip::{MemberStatus, tags};
use lictor_net::tls::Tls;
use tokio::time::timeout;

use super::{Probes, RESPONSE_LIMIT};

/// Opens a new connection to a server of a datacenter, and checks that the server accepts a request on it.
pub type ConnectionProbe = fn(Arc<Tls>, &str, SocketAddr) -> BoxFuture<'static, Result<(), AskError>>;

impl Probes {
    /// A barrier takes the connection and the route of a write, and needs the same quorum, but stores nothing. The leader checks the
    /// agent's permission to write with each checkup.
    pub(super) async fn write(&self) -> Option<Symptom> {
        if !self.knows_leader() {
            return None;
        }
        let error = self.backend.barrier().await.err()?;
        let remedy = "Look at their logs, and check their way to the leader's RPC port. Until then, lookups lack the results of their checks";
        Some(Symptom::error(SymptomKind::Write, "Agents cannot write", remedy).with(error.to_string()))
    }

    pub(super) async fn connections(&self) -> Option<Symptom> {
        let servers = self.other_servers();
        let attempts = servers.iter().map(|(name, address)| self.connection_failure(name, *address));
        let failures: Vec<String> = join_all(attempts).await.into_iter().flatten().collect();
        if failures.is_empty() {
            return None;
        }

        let remedy = "Correct this before you restart anything: open connections may still work. Check the network, and that each side has the CA of the other's certificate. An invited host gets both with `lictor invite -node=NAME`";
        let symptom =
            Symptom::warning(SymptomKind::Connection, "Agents cannot open new connections to servers", remedy);
        Some(symptom.urgent_if(failures.len() == servers.len()).with(failures.join("; ")))
    }

    /// The names and RPC addresses of the live servers, sorted.
    fn other_servers(&self) -> Vec<(String, SocketAddr)> {
        let members = self.context.members.servers();
        let mut servers: Vec<_> = members
            .iter()
            .filter(|member| member.status == MemberStatus::Alive && member.name != self.config.node_name)
            .filter_map(|member| Some((member.name.clone(), tags::server_address(member, &self.config.datacenter)?)))
            .collect();
        servers.sort_unstable();
        servers
    }

    async fn connection_failure(&self, name: &str, address: SocketAddr) -> Option<String> {
        match timeout(RESPONSE_LIMIT, (self.connect)(self.tls.clone(), &self.config.datacenter, address)).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(format!("to {name}: {error}")),
            Err(_) => Some(format!("to {name}: no response within {RESPONSE_LIMIT:?}")),
        }
    }
}
