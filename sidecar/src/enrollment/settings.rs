//! Adds the stored settings to the configuration, so that files are valid at each start if they were at the first.

use std::path::Path;

use lictor_acl::Membership;
use lictor_config::{AgentFlags, Config, ConfigError, SidecarOutline};
use lictor_net::tls::Issued;
use lictor_node::RoleError;
use serde_json::json;

use super::{
    Enrollment, EnrollmentError,
    stored::{Enrolled, FILE},
};

/// Loads the configuration of any agent. That of a sidecar has the settings that the servers have issued to it.
pub fn load_config(flags: &mut AgentFlags) -> Result<Config, ConfigError> {
    Config::load_with_stored(flags, |outline| {
        Enrolled::read(&outline.data_dir).ok().filter(|stored| applies(stored, outline))?.settings
    })
}

fn applies(stored: &Enrolled, outline: &SidecarOutline) -> bool {
    match (&stored.invitation, &outline.invitation) {
        // A new invitation may be for another datacenter or name, and brings both.
        (Some(_), Some(given)) => stored.has_used(given),
        (Some(_), None) => !outline.has_introduction,
        (None, _) => outline.has_introduction && stored.node == outline.node_name,
    }
}

/// What applies to a sidecar that has neither requested nor loaded anything. If its file is damaged, it must assume that the file has
/// asked for access control and TLS.
pub fn without_enrollment(config: &Config) -> lictor_node::Enrolled {
    let is_damaged = |data_dir: &Path| data_dir.join(FILE).exists() && Enrolled::read(data_dir).is_err();
    if !config.data_dir.as_deref().is_some_and(is_damaged) {
        return lictor_node::Enrolled::default();
    }
    let settings = json!({"acl": {"enabled": true, "default_policy": "deny"}});
    lictor_node::Enrolled { certificates: Issued::default(), settings: Some(settings), membership: Membership::Damaged }
}

/// Loads the configuration of a running sidecar as its next start will. Fails if that would lack what the servers have issued.
pub fn load_for_next_start(mut flags: AgentFlags) -> Result<Config, RoleError> {
    let was_issued = flags.issued_settings.is_some();
    let config = load_config(&mut flags)?;
    if was_issued && let Some(data_dir) = &config.data_dir {
        let stored =
            Enrolled::read(data_dir).map_err(|reason| EnrollmentError::Lost { path: data_dir.join(FILE), reason })?;
        if flags.issued_settings.is_some() {
            Enrollment::from(stored).check_name(&config.node_name)?;
        }
    }
    Ok(config)
}
