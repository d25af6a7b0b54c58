//! Finds settings of the service proxy with which its calls fail, however healthy the instances are.

use futures_util::future::join_all;
use lictor_acl::Credential;
use lictor_doctor::{Symptom, SymptomKind};
use tokio::time::timeout;

use super::{Probes, RESPONSE_LIMIT};
use crate::checkups::first_registration;

impl Probes {
    pub(super) async fn proxy(&self) -> Option<Symptom> {
        let config = self.reloaded.borrow().clone();
        let proxy = &config.service_proxy;
        if proxy.ports.is_empty() || !self.knows_leader() {
            return None;
        }

        // A token that does not exist has its own symptom.
        let authority = &self.context.authority;
        let caller = authority.identify(&proxy.token.or(&authority.dns_credential())).await.ok()?;
        if !caller.rights.sees_any_service() || !caller.rights.sees_any_node() {
            let summary = "The service proxy finds no service with its token";
            let remedy = "Set service_proxy.token to a token that may read the services and their nodes, and reload";
            return Some(Symptom::warning(SymptomKind::Proxy, summary, remedy));
        }

        let lookups = proxy.forwarded().map(|(address, host)| async move {
            Some((address.to_string(), self.unknown_name(host, &proxy.token).await?))
        });
        let unknown: Vec<_> = join_all(lookups).await.into_iter().flatten().collect();
        let summary = "Forwarded ports lead to names without an instance that the proxy's token may read";
        let remedy = "Run `lictor why NAME` on their hosts, and check service_proxy.forward";
        Some(Symptom::warning(SymptomKind::Proxy, summary, remedy).with(first_registration(&unknown)?))
    }

    /// The DNS name of a host name that is known to lead nowhere.
    async fn unknown_name(&self, host: &str, token: &Credential) -> Option<String> {
        let Some(name) = self.resolver.dns_name(host) else { return Some(host.into()) };
        let destination = timeout(RESPONSE_LIMIT, self.resolver.resolve(&name, token)).await.ok()?.ok()?;
        (!destination.exists).then_some(name)
    }
}
