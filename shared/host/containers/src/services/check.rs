//! The check that a container declares. Images bring their own labels, so these are not trusted: a check runs no command,
//! and its target is a port of the container.

use std::time::Duration;

use lictor_base::{boolean, duration};
use serde_json::{Map, Value};

use super::{
    DeclarationError,
    endpoint::{Endpoints, Port},
    unknown_key,
};

/// Registrator's default.
const INTERVAL: &str = "10s";
/// An image must not keep the agent busy.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const KINDS: [(&str, CheckType); 5] = [
    ("http", CheckType::Http),
    ("https", CheckType::Https),
    ("tcp", CheckType::Tcp),
    ("grpc", CheckType::Grpc),
    ("ttl", CheckType::Ttl),
];
/// The keys that mean the same as in a configuration file.
const OPTIONS: [&str; 13] = [
    "interval",
    "timeout",
    "status",
    "method",
    "expect_status",
    "expect_body",
    "tag",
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
enum CheckType {
    Http,
    Https,
    Tcp,
    Grpc,
    Ttl,
}

/// The label that selects the kind of a check.
struct Selector<'a> {
    kind: CheckType,
    label: &'a str,
    value: String,
}

/// The labels or variables of a check.
#[derive(Default)]
pub struct DeclaredCheck<'a> {
    selector: Option<Selector<'a>>,
    /// `None`: the service's port.
    port: Option<Port>,
    options: Map<String, Value>,
    /// The last label with an option or the port, for errors.
    option_label: Option<&'a str>,
}

impl<'a> DeclaredCheck<'a> {
    /// Adds the label or variable `label`, whose last part is `key`.
    pub fn set(&mut self, label: &'a str, key: &str, value: &str) -> Result<(), DeclarationError> {
        if let Some((_, kind)) = KINDS.into_iter().find(|(name, _)| *name == key) {
            return self.set_kind(kind, label, value);
        }
        if COMMANDS.contains(&key) {
            return Err(DeclarationError::Command(label.into()));
        } else if key == "port" {
            self.port = Some(Port::from_label(label, value)?);
        } else if key == "interval" && duration::parse(value).is_ok_and(|time| !time.is_zero() && time < MIN_INTERVAL) {
            self.options.insert(key.into(), duration::show(MIN_INTERVAL).into());
        } else if key == "expect_status" {
            self.options.insert(key.into(), status_codes(label, value)?.into());
        } else if OPTIONS.contains(&key) {
            self.options.insert(key.into(), value.into());
        } else {
            let known = KINDS.into_iter().map(|(name, _)| name).chain(OPTIONS).chain(["port"]);
            return Err(unknown_key(label, key, known));
        }
        self.option_label = Some(label);
        Ok(())
    }

    fn set_kind(&mut self, kind: CheckType, label: &'a str, value: &str) -> Result<(), DeclarationError> {
        let invalid = |remedy| Err(DeclarationError::InvalidValue { label: label.into(), value: value.into(), remedy });
        match (kind, boolean::parse(value)) {
            (CheckType::Http | CheckType::Https, _) if !value.starts_with('/') => {
                return Err(DeclarationError::NotAPath(label.into()));
            }
            (CheckType::Tcp | CheckType::Grpc, None) => return invalid("give true or false"),
            (CheckType::Tcp | CheckType::Grpc, Some(false)) => return Ok(()),
            _ => {}
        }

        match self.selector.replace(Selector { kind, label, value: value.into() }) {
            Some(other) => Err(DeclarationError::TwoChecks(other.label.into(), label.into())),
            None => Ok(()),
        }
    }

    /// The check as in a configuration file; `None` if no check is declared. `port` is that of its service.
    pub fn stanza(mut self, port: Option<Port>, endpoints: &Endpoints<'_>) -> Result<Option<Value>, DeclarationError> {
        let Some(Selector { kind, label, value }) = self.selector else {
            let incomplete = |label: &str| Err(DeclarationError::OptionWithoutCheck(label.into()));
            return self.option_label.map_or(Ok(None), incomplete);
        };

        let target = || match self.port.or(port) {
            Some(port) => endpoints.check_target(port),
            None => Err(DeclarationError::CheckWithoutPort(label.into())),
        };
        let (key, value) = match kind {
            CheckType::Http => ("http", format!("http://{}{value}", target()?)),
            CheckType::Https => ("http", format!("https://{}{value}", target()?)),
            CheckType::Tcp => ("tcp", target()?),
            CheckType::Grpc => ("grpc", target()?),
            CheckType::Ttl => ("ttl", value),
        };

        if matches!(kind, CheckType::Ttl) {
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

/// Reads `200,204`, or the list as a configuration file has it.
fn status_codes(label: &str, value: &str) -> Result<Vec<u16>, DeclarationError> {
    let codes = value.trim_matches(['[', ']']).split(',').map(|code| code.trim().parse());
    codes.collect::<Result<_, _>>().map_err(|_| DeclarationError::InvalidValue {
        label: label.into(),
        value: value.into(),
        remedy: "give status codes, such as 200,204",
    })
}
