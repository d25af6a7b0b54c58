//! The parts of the `agentless` stanza that need validation. Consul does not have it.

use lictor_acl::Credential;
use lictor_base::network::{Network, NoNetwork};

use crate::{error::ConfigError, layer::Partial};

/// What the checks of other nodes may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentlessAccess {
    pub networks: Vec<Network>,
    pub token: Credential,
}

pub(crate) fn access(given: &Partial) -> Result<AgentlessAccess, ConfigError> {
    let invalid = |problem: String| ConfigError::setting("agentless.networks", problem);
    if given.agentless_checks == Some(true) && given.agentless_networks.is_empty() {
        return Err(invalid(r#"agentless.checks requires it (list what the checks may reach: ["10.0.0.0/8"])"#.into()));
    }
    let networks: Result<_, NoNetwork> = given.agentless_networks.iter().map(|network| network.parse()).collect();
    Ok(AgentlessAccess {
        networks: networks.map_err(|error| invalid(error.to_string()))?,
        token: Credential::new(given.agentless_token.as_deref().unwrap_or_default()),
    })
}
