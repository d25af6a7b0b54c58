//! Settings for the registration of containers: the `docker` stanza, which Consul does not have.

use std::path::PathBuf;

use lictor_acl::Credential;
use smol_str::SmolStr;

use crate::{error::ConfigError, layer::Partial};

/// Which containers are registered, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Docker {
    /// Whether any are registered.
    pub enabled: bool,
    /// The engine's socket, also for Docker checks; `None`: the default one.
    pub socket: Option<PathBuf>,
    /// The token for writing the services to the registry; none: the agent's own.
    pub token: Credential,
    /// The network whose addresses are preferred to published ports.
    pub network: Option<SmolStr>,
    /// The labels that a container must have, with their values; `None`: any value.
    pub required_labels: Vec<(SmolStr, Option<SmolStr>)>,
    /// Whether `SERVICE_*` variables count.
    pub registrator: bool,
}

pub(crate) fn docker(given: &Partial) -> Result<Docker, ConfigError> {
    if let Some(socket) = given.docker_socket.as_ref().filter(|socket| !socket.is_absolute()) {
        let problem = format!("invalid value {socket:?} (give an absolute path, such as \"/run/podman/podman.sock\")");
        return Err(ConfigError::setting("docker.socket", problem));
    }
    let required_labels = given.docker_required_labels.iter().map(|label| required_label(label));
    Ok(Docker {
        enabled: given.docker_enabled.unwrap_or(false),
        socket: given.docker_socket.clone(),
        token: Credential::new(given.docker_token.as_deref().unwrap_or_default()),
        network: given.docker_network.clone(),
        required_labels: required_labels.collect::<Result<_, _>>()?,
        registrator: given.docker_registrator.unwrap_or(true),
    })
}

fn required_label(label: &str) -> Result<(SmolStr, Option<SmolStr>), ConfigError> {
    let (key, value) = label.split_once('=').map_or((label, None), |(key, value)| (key, Some(value.into())));
    if key.is_empty() {
        let problem = format!("invalid value {label:?} (write KEY or KEY=VALUE)");
        return Err(ConfigError::setting("docker.required_labels", problem));
    }
    Ok((key.into(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_values_are_named() {
        for (given, expected) in [
            (
                Partial { docker_socket: Some("tcp://127.0.0.1:2375".into()), ..Partial::default() },
                "docker.socket: invalid value \"tcp://127.0.0.1:2375\" (give an absolute path",
            ),
            (
                Partial { docker_required_labels: vec!["a".into(), "=b".into()], ..Partial::default() },
                "docker.required_labels: invalid value \"=b\"",
            ),
        ] {
            let error = docker(&given).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
