//! The networks from which agents and clients may connect: `allowed_cidrs`, and Consul's lists for the two pools.

use lictor_base::network::{Network, NoNetwork};
use lictor_net::sources::Sources;
use smol_str::SmolStr;

use crate::{error::ConfigError, layer::Partial, resolve::Resolved};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedNetworks {
    /// For the ports without a protection of their own.
    pub sources: Sources,
    /// The only networks of the members of the LAN pool; empty: no such restriction.
    pub serf_lan: Vec<Network>,
    /// The same for the WAN pool.
    pub serf_wan: Vec<Network>,
}

pub(crate) fn allowed(given: &Partial) -> Resolved<AllowedNetworks> {
    Ok(AllowedNetworks {
        sources: sources(given)?,
        serf_lan: parse("serf_lan_allowed_cidrs", &given.serf_lan_allowed_cidrs)?,
        serf_wan: parse("serf_wan_allowed_cidrs", &given.serf_wan_allowed_cidrs)?,
    })
}

pub(crate) fn sources(given: &Partial) -> Resolved<Sources> {
    Ok(Sources::default().with(&parse("allowed_cidrs", &given.allowed_cidrs)?))
}

/// Skips empty strings, which a flag with an unset variable gives.
pub(crate) fn parse(setting: &'static str, texts: &[SmolStr]) -> Resolved<Vec<Network>> {
    let network =
        |text: &str| text.parse().map_err(|error: NoNetwork| ConfigError::setting(setting, error.to_string()));
    texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty()).map(network).collect()
}
