//! What the engine reports about a container (`GET /containers/ID/json`), as far as it is needed.

use std::collections::BTreeMap;

use lictor_base::{text::beginning, time::parse_moment};
use lictor_registry::model::Status;
use serde::{Deserialize, Deserializer, de::IgnoredAny};

/// Maximum length of the output of a failed health check that is passed on, in bytes.
const OUTPUT_MAX: usize = 1024;

pub type Labels = BTreeMap<String, String>;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Container {
    pub id: String,
    /// With a leading slash.
    name: String,
    pub state: State,
    pub config: Config,
    #[serde(default)]
    pub host_config: HostConfig,
    #[serde(default)]
    pub network_settings: NetworkSettings,
    /// The ID of another container, if the two fields above are that one's.
    #[serde(skip)]
    pub network_of: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct State {
    running: bool,
    paused: bool,
    restarting: bool,
    /// In the format of RFC 3339.
    started_at: String,
    /// Whether the container whose network it uses has restarted, which leaves this one in a namespace without interfaces.
    #[serde(skip)]
    has_lost_network: bool,
    /// The second name is that of Podman before 4.3.
    #[serde(alias = "Healthcheck", deserialize_with = "or_default")]
    health: Health,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Health {
    status: String,
    #[serde(deserialize_with = "or_default")]
    log: Vec<HealthResult>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HealthResult {
    output: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Config {
    #[serde(deserialize_with = "or_default")]
    pub labels: Labels,
    /// Each as `NAME=VALUE`.
    #[serde(deserialize_with = "or_default")]
    pub env: Vec<String>,
    /// By keys such as `80/tcp`.
    #[serde(deserialize_with = "or_default")]
    pub exposed_ports: BTreeMap<String, IgnoredAny>,
    /// A name or a number.
    #[serde(deserialize_with = "or_default")]
    pub stop_signal: String,
    /// In seconds.
    pub stop_timeout: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostConfig {
    /// `host`, `none`, `container:ID`, or the name of a network.
    pub network_mode: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkSettings {
    /// By keys such as `80/tcp`; `None`: not published.
    #[serde(deserialize_with = "or_default")]
    pub ports: BTreeMap<String, Option<Vec<Binding>>>,
    #[serde(deserialize_with = "or_default")]
    pub networks: BTreeMap<String, Network>,
}

/// A published port: where the host listens for a port of the container.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Binding {
    pub host_ip: String,
    pub host_port: String,
}

/// The container's addresses in a network; a missing address is empty.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Network {
    #[serde(rename = "IPAddress")]
    pub ipv4: String,
    #[serde(rename = "GlobalIPv6Address")]
    pub ipv6: String,
    /// Whether it is the network of Swarm's routing mesh, which no client is in.
    #[serde(skip)]
    pub is_ingress: bool,
}

impl Container {
    pub fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// The name of its service, if it is a task of Docker Swarm.
    pub fn swarm_service(&self) -> Option<&str> {
        self.config.labels.get("com.docker.swarm.service.name").map(String::as_str)
    }

    /// The ID of the container whose network namespace this one uses.
    pub fn network_owner(&self) -> Option<&str> {
        self.host_config.network_mode.strip_prefix("container:")
    }

    /// Takes the addresses and bindings of [`Container::network_owner`].
    pub fn share_network(&mut self, owner: Self) {
        let starts = parse_moment(&self.state.started_at).zip(parse_moment(&owner.state.started_at));
        self.state.has_lost_network = starts.is_some_and(|(own, of_owner)| own < of_owner);
        self.host_config = owner.host_config;
        self.network_settings = owner.network_settings;
        self.network_of = Some(owner.id);
    }
}

impl State {
    /// Whether the container has a process. Docker also calls it running while it waits for a restart.
    pub fn is_running(&self) -> bool {
        (self.running || self.paused) && !self.restarting
    }

    /// The status and the output of the check of a running container.
    pub fn health(&self) -> (Status, String) {
        match self.health.status.as_str() {
            _ if self.paused => (Status::Critical, "The container is paused".into()),
            _ if self.has_lost_network => {
                (Status::Critical, "The container whose network it uses has restarted: restart this one, too".into())
            }
            "" | "none" => (Status::Passing, "The container is running".into()),
            "healthy" => (Status::Passing, "The container is healthy".into()),
            "starting" => (Status::Critical, "The container is starting".into()),
            _ => {
                let output = self.health.log.last().map_or("", |result| beginning(&result.output, OUTPUT_MAX));
                (Status::Critical, format!("The container is unhealthy\n{output}").trim_end().into())
            }
        }
    }
}

/// Engines write `null` for empty lists and maps.
pub fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_restart_of_the_owner_ends_a_shared_network() {
        let started = |time: &str| Container {
            state: State { started_at: format!("2027-01-31T{time}"), ..State::default() },
            ..Container::default()
        };
        for (owner, expected) in
            [("12:00:00.4999Z", Status::Passing), ("13:00:00+01:00", Status::Passing), ("12:00:01Z", Status::Critical)]
        {
            let mut guest = started("12:00:00.5Z");
            guest.share_network(started(owner));
            assert_eq!(guest.state.health().0, expected, "{owner}");
        }
    }

    #[test]
    fn state_becomes_a_check() {
        let failed = json!({"Status": "unhealthy", "Log": [{"Output": "fine"}, {"Output": "no database\n"}]});
        for (state, expected) in [
            (json!({"Running": false}), None),
            (json!({"Running": true, "Restarting": true}), None),
            (json!({"Running": true}), Some((Status::Passing, "running"))),
            (json!({"Running": true, "Health": {"Status": "", "Log": null}}), Some((Status::Passing, "running"))),
            (json!({"Running": true, "Health": {"Status": "starting"}}), Some((Status::Critical, "starting"))),
            (json!({"Running": true, "Health": {"Status": "healthy"}}), Some((Status::Passing, "healthy"))),
            (json!({"Running": true, "Healthcheck": {"Status": "starting"}}), Some((Status::Critical, "starting"))),
            (json!({"Running": true, "Health": failed}), Some((Status::Critical, "unhealthy\nno database"))),
            (json!({"Paused": true, "Health": {"Status": "healthy"}}), Some((Status::Critical, "paused"))),
        ] {
            let read = State::deserialize(&state).unwrap();
            let expected = expected.map(|(status, output)| (status, format!("The container is {output}")));
            assert_eq!(read.is_running().then(|| read.health()), expected, "{state}");
        }
    }
}
