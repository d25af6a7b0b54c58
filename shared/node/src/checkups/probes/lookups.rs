//! Tries lookups with this agent's token for DNS, in its own datacenter and in the others.
//!
//! An operator may limit that token to some names. So a missing name is a symptom only if the token should see it.

use futures_util::future::join_all;
use lictor_acl::{Denial, Rights};
use lictor_backend::{BackendError, Fetch};
use lictor_base::{error_phrases::refuses_token, query::encode};
use lictor_doctor::{Symptom, SymptomKind};
use lictor_net::limits::{Claimant, Duty};

use super::{Probes, RESPONSE_LIMIT};

/// The lookup of the servers' own service, which every datacenter has.
const SERVERS_LOOKUP: &str = "/v1/catalog/service/consul?stale&uncounted";
/// Limit on its response, in bytes.
const RESPONSE_BYTES: usize = 1 << 20;

/// Why a lookup in another datacenter has failed.
#[derive(Debug, thiserror::Error)]
enum RemoteFailure {
    #[error("the token for DNS is refused: {0}")]
    Denied(String),
    #[error("the token for DNS does not see the service consul")]
    Hidden,
    #[error("status {0}: {1}")]
    Status(u16, String),
    #[error(transparent)]
    Unavailable(#[from] BackendError),
}

impl Probes {
    pub(super) async fn lookup(&self) -> Option<Symptom> {
        if !self.should_answer() {
            return None;
        }

        let token = self.context.authority.dns_credential();
        let problem = match self.context.authority.identify(&token).await {
            Ok(caller) if !caller.rights.sees_any_service() => "may read no service",
            Ok(caller) if !caller.rights.sees_any_node() => "may read no node",
            Err(Denial::NotFound) => "does not exist",
            Ok(_) | Err(_) => return self.query_own_name().await,
        };

        if token.is_none() {
            let remedy = "Set acl.tokens.dns to a token from `lictor acl token create -templated-policy=builtin/dns`. If they need no DNS, set ports.dns = -1";
            return Some(Symptom::warning(
                SymptomKind::Lookup,
                "DNS finds no service, because it has no token",
                remedy,
            ));
        }

        let accessor = self.context.authority.accessor(&token).map_or_default(|id| format!(" {id}"));
        let remedy = "Give the token the templated policy builtin/dns, or set acl.tokens.dns to one that has it. An invited host gets one with `lictor invite -node=NAME`";
        let symptom = Symptom::error(SymptomKind::Lookup, "DNS finds no service with its token", remedy);
        Some(symptom.with(format!("the token{accessor} {problem}")))
    }

    /// Sends a query along the path of those from clients. Every view has the agent's own node, so it causes no copy.
    async fn query_own_name(&self) -> Option<Symptom> {
        let name = format!("{}.node.{}", self.config.node_name, self.config.dns.domain);
        let token = self.context.authority.dns_credential();
        let facts = self.context.explainer.as_ref()?.explain(&name, &token, &Rights::all()).await.ok()?;

        let symptom = Symptom::error(SymptomKind::Lookup, "DNS queries fail", "Run `lictor why NAME` on their hosts");
        (facts.code == "SERVFAIL").then(|| symptom.with(format!("{}: {}", facts.name, facts.code)))
    }

    pub(super) async fn remote_lookups(&self) -> Option<Symptom> {
        // A token that fails here too has its own symptom.
        let caller = self.context.authority.dns_caller()?;
        if !self.should_answer() || !caller.rights.sees_any_service() {
            return None;
        }

        let datacenters = self.other_datacenters();
        let results = join_all(datacenters.iter().map(|name| self.look_up_in(name, &caller.rights))).await;
        let failures: Vec<_> =
            datacenters.iter().zip(results).filter_map(|(name, result)| Some((name, result.err()?))).collect();
        if failures.is_empty() {
            return None;
        }

        let is_denied = failures.iter().any(|(_, failure)| matches!(failure, RemoteFailure::Denied(_)));
        let details: Vec<_> = failures.iter().map(|(name, failure)| format!("in {name}: {failure}")).collect();
        let remedy = "The token for DNS must be global, with policies that apply there. If that datacenter does not answer, see `lictor members -wan`";
        let symptom = Symptom::warning(SymptomKind::RemoteLookup, "DNS lookups in other datacenters fail", remedy);
        Some(symptom.urgent_if(is_denied).with(details.join("; ")))
    }

    fn other_datacenters(&self) -> Vec<String> {
        let reads = &self.context.reads;
        let mut names =
            if self.config.is_server() { reads.known_datacenters() } else { self.datacenters.borrow().clone() };
        names.retain(|name| !reads.is_local(name));
        names.sort_unstable();
        names
    }

    /// `rights` are those of the token in this agent's datacenter.
    async fn look_up_in(&self, datacenter: &str, rights: &Rights) -> Result<(), RemoteFailure> {
        let fetch = Fetch {
            method: "GET".into(),
            path_and_query: format!("{SERVERS_LOOKUP}&dc={}", encode(datacenter)),
            datacenter: datacenter.into(),
            token: self.context.authority.dns_credential(),
            any_server: true,
            limit: RESPONSE_LIMIT,
            claimant: Claimant::AGENT.on(Duty::Health),
            ..Fetch::default()
        };

        let fetched = self.backend.fetch(fetch).await?;
        let status = fetched.status;
        let body = String::from_utf8_lossy(&fetched.whole(RESPONSE_BYTES).await?).trim().to_owned();
        match status {
            200 if body == "[]" && rights.sees_all_instances() => Err(RemoteFailure::Hidden),
            200 => Ok(()),
            _ if refuses_token(status, &body) => Err(RemoteFailure::Denied(body)),
            _ => Err(RemoteFailure::Status(status, body)),
        }
    }

    /// Whether this agent serves DNS from a current view. An agent whose view is withheld cannot report either.
    fn should_answer(&self) -> bool {
        let listen = &self.config.listen;
        let ports = [&listen.dns, &listen.dns_tls, &listen.dns_https, &listen.dns_quic];
        ports.iter().any(|addresses| !addresses.is_empty()) && self.knows_leader() && !self.context.reader.is_withheld()
    }
}
