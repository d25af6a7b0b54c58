//! Keeps the service proxy out of a program without the feature `proxy`.

use lictor_config::Config;

/// If this is false, nothing serves a port of the proxy, and the linker omits its code.
pub(crate) const IS_BUILT: bool = cfg!(feature = "proxy");

#[derive(Debug, thiserror::Error)]
#[error("service_proxy: this program was built without the feature `proxy` (remove the setting)")]
pub(crate) struct WithoutProxy;

pub(crate) fn check_feature(config: &Config) -> Result<(), WithoutProxy> {
    if IS_BUILT || config.service_proxy.ports.is_empty() { Ok(()) } else { Err(WithoutProxy) }
}
