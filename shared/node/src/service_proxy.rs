//! Keeps the service proxy and the proxies of the mesh out of a program without the feature `proxy`.

use lictor_config::Config;

/// If this is false, nothing serves a port of the proxy, and the linker omits its code.
pub(crate) const IS_BUILT: bool = cfg!(feature = "proxy");

#[derive(Debug, thiserror::Error)]
#[error("{0}: this program was built without the feature `proxy` (remove the setting)")]
pub(crate) struct WithoutProxy(&'static str);

pub(crate) fn check_feature(config: &Config) -> Result<(), WithoutProxy> {
    if !IS_BUILT && !config.service_proxy.ports.is_empty() {
        return Err(WithoutProxy("service_proxy"));
    }
    if !IS_BUILT && !config.mesh.proxy_for.is_empty() {
        return Err(WithoutProxy("mesh.proxy_for"));
    }
    Ok(())
}
