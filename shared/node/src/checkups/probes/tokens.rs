//! Finds the tokens that this agent still depends on, but that have ended or lost their permission.

use lictor_acl::Denial;
use lictor_doctor::{Symptom, SymptomKind};

use super::Probes;
use crate::checkups::first_registration;

impl Probes {
    pub(super) async fn tokens(&self) -> Vec<Symptom> {
        if !self.knows_leader() {
            return Vec::new();
        }
        [self.tokens_of_services().await, self.token_of_proxy().await].into_iter().flatten().collect()
    }

    async fn tokens_of_services(&self) -> Option<Symptom> {
        let detail = first_registration(&self.context.agent.services_without_token().await)?;
        let summary = "Services will not return after their agent has left, because their token no longer allows it";
        let remedy = "Register them again with a valid token. For a file or a container, correct the token in the settings, and reload";
        Some(Symptom::warning(SymptomKind::Token, summary, remedy).with(detail))
    }

    async fn token_of_proxy(&self) -> Option<Symptom> {
        let config = self.reloaded.borrow().clone();
        let proxy = &config.service_proxy;
        // Without one, it uses the token for DNS, which has its own probe.
        if proxy.ports.is_empty() || proxy.token.is_none() {
            return None;
        }

        let Err(denial @ Denial::NotFound) = self.context.authority.identify(&proxy.token).await else { return None };
        let summary = "Calls through the service proxy fail, because its token has ended";
        let symptom = Symptom::error(SymptomKind::Token, summary, "Set a valid token, and reload");
        Some(symptom.with(format!("service_proxy.token: {denial}")))
    }
}
