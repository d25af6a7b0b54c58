//! The check that a container declares. Images bring their own labels, so these are not trusted: a check runs no command,
//! and its target is a port of the container.

use std::time::Duration;

use lictor_base::{boolean, duration};
use serde_json::{Map, Value};

use super::{
    endpoint::{Endpoints, Port},
    unknown_key,
};

/// Registrator's default.
const INTERVAL: &str = "10s";
/// An image must not keep the agent busy.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const KINDS: [(&str, Kind); 5] =
    [("http", Kind::Http), ("https", Kind::Https), ("tcp", Kind::Tcp), ("grpc", Kind::Grpc), ("ttl", Kind::Ttl)];
/// The keys that mean the same as in a configuration file.
const OPTIONS: [&str; 10] = [
    "interval",
    "timeout",
    "status",
    "method",
    "tls_server_name",
    "tls_skip_verify",
    "grpc_use_tls",
    "success_before_passing",
    "failures_before_warning",
    "failures_before_critical",
];
/// The keys for commands, in files and in registrator.
const COMMANDS: [&str; 5] = ["args", "script", "shell", "cmd", "docker_container_id"];

#[derive(Clone, Copy)]
enum Kind {
    Http,
    Https,
    Tcp,
    Grpc,
    Ttl,
}

/// The labels or variables of a check.
#[derive(Default)]
pub struct DeclaredCheck<'a> {
    /// With the label that selects it, and that label's value.
    kind: Option<(Kind, &'a str, String)>,
    /// `None`: the service's port.
    port: Option<Port>,
    options: Map<String, Value>,
    /// One of the labels with an option or the port.
    option_label: Option<&'a str>,
}

impl<'a> DeclaredCheck<'a> {
    /// Adds the label or variable `written`, whose last part is `key`.
    pub fn set(&mut self, written: &'a str, key: &str, value: &str) -> Result<(), String> {
        if let Some((_, kind)) = KINDS.into_iter().find(|(name, _)| *name == key) {
            return self.set_kind(kind, written, value);
        }
        if COMMANDS.contains(&key) {
            return Err(format!("{written}: a container cannot make the agent run a command (use HEALTHCHECK)"));
        } else if key == "port" {
            self.port = Some(Port::from_label(written, value)?);
        } else if key == "interval" && duration::parse(value).is_ok_and(|time| !time.is_zero() && time < MIN_INTERVAL) {
            self.options.insert(key.into(), duration::show(MIN_INTERVAL).into());
        } else if OPTIONS.contains(&key) {
            self.options.insert(key.into(), value.into());
        } else {
            let known = KINDS.into_iter().map(|(name, _)| name).chain(OPTIONS).chain(["port"]);
            return Err(unknown_key(written, key, known));
        }
        self.option_label = Some(written);
        Ok(())
    }

    fn set_kind(&mut self, kind: Kind, written: &'a str, value: &str) -> Result<(), String> {
        let invalid = |remedy| Err(format!("{written}: invalid value {value:?} ({remedy})"));
        match (kind, boolean::parse(value)) {
            (Kind::Http | Kind::Https, _) if !value.starts_with('/') => return invalid("give a path, such as /health"),
            (Kind::Tcp | Kind::Grpc, None) => return invalid("give true or false"),
            (Kind::Tcp | Kind::Grpc, Some(false)) => return Ok(()),
            _ => {}
        }
        match self.kind.replace((kind, written, value.into())) {
            Some((_, other, _)) => Err(format!("{other} and {written} both declare a check (remove one)")),
            None => Ok(()),
        }
    }

    /// The check as in a configuration file; `None` if there is none. `port` is that of its service.
    pub fn stanza(mut self, port: Option<Port>, endpoints: &Endpoints<'_>) -> Result<Option<Value>, String> {
        let Some((kind, written, value)) = self.kind else {
            let incomplete = |label| Err(format!("{label} needs a check (add lictor.check.http, tcp, grpc or ttl)"));
            return self.option_label.map_or(Ok(None), incomplete);
        };
        let target = || match self.port.or(port) {
            Some(port) => endpoints.check_target(port),
            None => Err(format!("{written} needs a port (set lictor.port)")),
        };
        let (key, value) = match kind {
            Kind::Http => ("http", format!("http://{}{value}", target()?)),
            Kind::Https => ("http", format!("https://{}{value}", target()?)),
            Kind::Tcp => ("tcp", target()?),
            Kind::Grpc => ("grpc", target()?),
            Kind::Ttl => ("ttl", value),
        };
        if matches!(kind, Kind::Ttl) {
            self.options.remove("interval");
        } else {
            self.options.entry("interval").or_insert(INTERVAL.into());
        }
        if key == "http" {
            // A redirect would let the container choose what the agent requests. The agent still follows those to the
            // same address and port.
            self.options.insert("disable_redirects".into(), true.into());
        }
        self.options.insert(key.into(), value.into());
        Ok(Some(self.options.into()))
    }
}
