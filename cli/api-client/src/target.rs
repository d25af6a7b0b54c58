//! Selects the agent for a command: from flags, then the environment, then the default address on this host.
//!
//! The variables are Consul's: `CONSUL_HTTP_ADDR`, `CONSUL_HTTP_AUTH`, `CONSUL_HTTP_TOKEN`, `CONSUL_HTTP_TOKEN_FILE`,
//! `CONSUL_HTTP_SSL`, `CONSUL_HTTP_SSL_VERIFY`, `CONSUL_CACERT`, `CONSUL_CAPATH`, `CONSUL_CLIENT_CERT`,
//! `CONSUL_CLIENT_KEY`, `CONSUL_TLS_SERVER_NAME`, `CONSUL_NAMESPACE`, `CONSUL_PARTITION`. An `https` address or
//! `CONSUL_HTTP_SSL` enables TLS, and the other TLS variables configure it.

use std::{env, io, sync::Once};

use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use hyper::header::{self, HeaderValue};
use lictor_base::{boolean, tenancy, text::shell_word, text_file};
use lictor_net::tls::{
    client_settings::ClientTlsSettings,
    settings::{Pair, Source},
};
use lictor_terminal::warning::warn;

use crate::{
    client::{AddressError, Agent},
    local_agent,
};

/// Which agent to ask, and as whom. What is absent is taken from the environment.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Connection to the agent")]
pub struct HttpFlags {
    /// Agent address: HOST:PORT, https://HOST:PORT or unix:///PATH [env: CONSUL_HTTP_ADDR] [default: 127.0.0.1:8500]
    #[arg(long, value_name = "ADDRESS")]
    pub http_addr: Option<String>,
    /// Token for the requests [env: CONSUL_HTTP_TOKEN]
    #[arg(long, value_name = "TOKEN")]
    pub token: Option<String>,
    /// File with the token; it takes precedence over -token [env: CONSUL_HTTP_TOKEN_FILE]
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<String>,
    /// Datacenter [default: the agent's]
    #[arg(long, value_name = "NAME")]
    pub datacenter: Option<String>,
    /// Allow a possibly outdated response, without contacting the leader
    #[arg(long)]
    pub stale: bool,
    /// The settings for HTTPS.
    #[command(flatten)]
    pub tls: TlsFlags,
    /// Namespace and partition.
    #[command(flatten)]
    pub tenancy: TenancyFlags,
}

impl HttpFlags {
    /// The line that runs `command` at the same agent and in the same datacenter, for a message. It has no token.
    pub fn command_line(&self, command: &str) -> String {
        let mut words = vec![format!("lictor {command}")];
        words.extend(self.http_addr.as_ref().map(|address| format!("-http-addr={}", shell_word(address))));
        words.extend(self.datacenter.as_ref().map(|name| format!("-datacenter={}", shell_word(name))));
        words.join(" ")
    }
}

/// Parts of a registry that Consul's enterprise edition has. Only `default` and `*` are accepted, and sent on.
#[derive(Args, Clone, Debug, Default)]
pub struct TenancyFlags {
    /// Namespace [env: CONSUL_NAMESPACE]
    #[arg(long, value_name = "NAME", hide = true)]
    namespace: Option<String>,
    /// Partition [env: CONSUL_PARTITION]
    #[arg(long, value_name = "NAME", hide = true)]
    partition: Option<String>,
}

/// How an agent is asked by HTTPS. What is absent is taken from the environment.
#[derive(Args, Clone, Debug, Default)]
pub struct TlsFlags {
    /// File with CA certificates to verify the agent [env: CONSUL_CACERT] [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<String>,
    /// Directory with CA certificates [env: CONSUL_CAPATH]
    #[arg(long, value_name = "DIR")]
    pub ca_path: Option<String>,
    /// File with the client certificate, if the agent requires one [env: CONSUL_CLIENT_CERT]
    #[arg(long, value_name = "FILE")]
    pub client_cert: Option<String>,
    /// File with the key of the client certificate [env: CONSUL_CLIENT_KEY]
    #[arg(long, value_name = "FILE")]
    pub client_key: Option<String>,
    /// Expected name in the agent's certificate [env: CONSUL_TLS_SERVER_NAME] [default: the host]
    #[arg(long, value_name = "NAME")]
    pub tls_server_name: Option<String>,
}

impl TlsFlags {
    /// Takes the absent settings from `defaults`.
    pub fn or(self, defaults: Self) -> Self {
        Self {
            ca_file: self.ca_file.or(defaults.ca_file),
            ca_path: self.ca_path.or(defaults.ca_path),
            client_cert: self.client_cert.or(defaults.client_cert),
            client_key: self.client_key.or(defaults.client_key),
            tls_server_name: self.tls_server_name.or(defaults.tls_server_name),
        }
    }
}

/// The default address, on this host.
const DEFAULT_ADDRESS: &str = "127.0.0.1:8500";

/// Why no agent can be selected.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The address is invalid.
    #[error("the agent's address {address:?} (from {origin})")]
    Address {
        /// The address as given.
        address: String,
        /// Its source: a flag or variable.
        origin: &'static str,
        source: AddressError,
    },
    /// A certificate without its key, or a key without its certificate.
    #[error("{0}: a client certificate needs its key, and vice versa (-client-cert and -client-key)")]
    IncompleteKeyPair(String),
    /// A namespace or partition other than the default one.
    // COMPAT(0.5.0): its agents ignore it, and change the data of the default one. Leave the refusal to the agent.
    #[error(transparent)]
    Tenant(#[from] tenancy::OtherTenant),
    /// The token file cannot be read.
    #[error("cannot read the token file {path:?} (from {origin}): {reason}")]
    TokenFile {
        /// The path as given.
        path: String,
        /// Its source: a flag or variable.
        origin: &'static str,
        reason: io::Error,
    },
    /// The token contains characters that an HTTP header cannot carry.
    #[error("the token contains characters other than visible ASCII")]
    Token,
}

/// The agent that `flags` and the environment select.
///
/// # Errors
/// See [`TargetError`]. Each message names the flag or the variable.
pub fn agent(flags: &HttpFlags) -> Result<Agent, TargetError> {
    agent_from(flags, |variable| env::var(variable).ok())
}

/// As [`agent`], for a command that concerns only the agent that gets it, such as `leave`. Users mean this host's agent, but
/// `admin.env` selects a server. So it says on standard error if the environment has selected another agent.
pub async fn single_agent(flags: &HttpFlags) -> Result<Agent, TargetError> {
    let agent = agent(flags)?.for_itself();
    if is_other_agent(&agent, flags).await {
        let address = agent.address();
        warn(&format!(
            "Using the agent at {address} (from CONSUL_HTTP_ADDR). For this host's, add -http-addr={DEFAULT_ADDRESS}"
        ));
    }
    Ok(agent)
}

/// Whether the environment, and not a flag, has selected another agent than this host's.
pub async fn is_other_agent(agent: &Agent, flags: &HttpFlags) -> bool {
    flags.http_addr.is_none() && local_agent::is_other(agent, DEFAULT_ADDRESS).await
}

fn agent_from(flags: &HttpFlags, environment: impl Fn(&str) -> Option<String>) -> Result<Agent, TargetError> {
    let variable = |name| read_variable(&environment, name);
    let (address, origin) = flags
        .http_addr
        .clone()
        .map(|address| (address, "-http-addr"))
        .or_else(|| variable("CONSUL_HTTP_ADDR"))
        .unwrap_or((DEFAULT_ADDRESS.into(), "the default"));
    let mut agent = Agent::new(&address).map_err(|source| TargetError::Address { address, origin, source })?;

    if agent.is_https() || variable("CONSUL_HTTP_SSL").is_some_and(|(value, _)| !is_false(&value)) {
        agent = agent.with_tls(tls_settings(&flags.tls, &environment)?);
    }
    if let Some((login, _)) = variable("CONSUL_HTTP_AUTH") {
        agent = agent.with_header(header::AUTHORIZATION, basic_auth(&login));
    }

    for (parameter, given, flag, name) in [
        ("ns", &flags.tenancy.namespace, "-namespace", "CONSUL_NAMESPACE"),
        ("partition", &flags.tenancy.partition, "-partition", "CONSUL_PARTITION"),
    ] {
        if let Some((value, origin)) = given.clone().map(|value| (value, flag)).or_else(|| variable(name)) {
            tenancy::require_default_or_all(origin, &value)?;
            agent = agent.with_parameter(parameter, &value);
        }
    }

    match token(flags, &environment)? {
        Some((token, origin)) => agent.with_token(&token, origin).map_err(|_| TargetError::Token),
        None => Ok(agent),
    }
}

/// The token that `flags` and the environment select, for another program.
///
/// # Errors
/// Its file cannot be read.
pub fn selected_token(flags: &HttpFlags) -> Result<Option<String>, TargetError> {
    Ok(token(flags, &|variable| env::var(variable).ok())?.map(|(token, _)| token))
}

/// The token and its origin, in Consul's order: flags before variables, and a file before a token. An empty token counts as absent.
fn token(
    flags: &HttpFlags,
    environment: &impl Fn(&str) -> Option<String>,
) -> Result<Option<(String, &'static str)>, TargetError> {
    let mut given = flags.token.clone().map(|token| (token, "-token"));
    let mut file = flags.token_file.clone().map(|path| (path, "-token-file"));
    if given.is_none() && file.is_none() {
        given = read_variable(environment, "CONSUL_HTTP_TOKEN");
        file = read_variable(environment, "CONSUL_HTTP_TOKEN_FILE");
    }
    let given = given.filter(|(token, _)| !token.is_empty());
    let Some((path, origin)) = file else { return Ok(given) };

    let read = text_file::read_to_string(&path).map(|text| text.trim().to_owned());
    match (read.map_err(|reason| TargetError::TokenFile { path, origin, reason }), &given) {
        (Ok(token), None) if token.is_empty() => Ok(None),
        (Ok(token), Some((_, other))) if token.is_empty() => {
            warn_once(&format!("Warning: the file of {origin} is empty; {other} is used"));
            Ok(given)
        }
        (Ok(token), Some((ignored, other))) if token != *ignored => {
            warn_once(&format!("Warning: {origin} and {other} have different tokens; that of {origin} is used"));
            Ok(Some((token, origin)))
        }
        (Ok(token), _) => Ok(Some((token, origin))),
        // Consul fails here, but a script may name a file that does not exist yet.
        (Err(error), Some((_, other))) => {
            warn_once(&format!("Warning: {error}; {other} is used"));
            Ok(given)
        }
        (Err(error), None) => Err(error),
    }
}

/// A command may select its agent several times.
fn warn_once(text: &str) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| warn(text));
}

/// The value of a variable, with its name for messages. An empty value counts as absent.
fn read_variable(environment: &impl Fn(&str) -> Option<String>, name: &'static str) -> Option<(String, &'static str)> {
    environment(name).filter(|value| !value.is_empty()).map(|value| (value, name))
}

/// The TLS settings: each from its flag, or else from its variable.
fn tls_settings(
    flags: &TlsFlags,
    environment: &impl Fn(&str) -> Option<String>,
) -> Result<ClientTlsSettings, TargetError> {
    let given = |flag: &Option<String>, name: &str, variable: &str| {
        let flag = flag.clone().map(|value| (name.to_owned(), value));
        let found = flag.or_else(|| environment(variable).map(|value| (variable.to_owned(), value)));
        found.filter(|(_, value)| !value.is_empty())
    };
    let file = |flag, name, variable| given(flag, name, variable).map(|(key, path)| Source::new(&key, path));

    let certificate = file(&flags.client_cert, "-client-cert", "CONSUL_CLIENT_CERT");
    let key = file(&flags.client_key, "-client-key", "CONSUL_CLIENT_KEY");
    let pair = match (certificate, key) {
        (Some(certificate), Some(key)) => Some(Pair { certificate, key }),
        (None, None) => None,
        (Some(half), None) | (None, Some(half)) => return Err(TargetError::IncompleteKeyPair(half.key)),
    };

    let server_name = given(&flags.tls_server_name, "-tls-server-name", "CONSUL_TLS_SERVER_NAME");
    Ok(ClientTlsSettings {
        ca_file: file(&flags.ca_file, "-ca-file", "CONSUL_CACERT"),
        ca_path: file(&flags.ca_path, "-ca-path", "CONSUL_CAPATH"),
        pair,
        server_name: server_name.map(|(_, name)| name),
        accept_any: environment("CONSUL_HTTP_SSL_VERIFY").is_some_and(|value| is_false(&value)),
    })
}

/// Whether Go parses the value as false.
fn is_false(value: &str) -> bool {
    boolean::parse(value) == Some(false)
}

/// The header for `USER:PASSWORD`, used by a proxy in front of the agent (RFC 7617).
fn basic_auth(login: &str) -> HeaderValue {
    let login = if login.contains(':') { login.into() } else { format!("{login}:") };
    let mut value = HeaderValue::from_str(&format!("Basic {}", BASE64_STANDARD.encode(login)))
        .expect("base64 has no characters that a header cannot carry");
    value.set_sensitive(true);
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address_of(flag: Option<&str>, environment: &[(&str, &str)]) -> Result<String, String> {
        let flags = HttpFlags { http_addr: flag.map(str::to_string), ..HttpFlags::default() };
        let lookup = |name: &str| environment.iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_string());
        agent_from(&flags, lookup)
            .map(|agent| agent.url("/"))
            .map_err(|error| format!("{:#}", anyhow::Error::from(error)))
    }

    #[test]
    fn the_flag_goes_before_the_variable_and_the_variable_before_the_default() {
        let variable = [("CONSUL_HTTP_ADDR", "http://10.0.0.1:80")];
        for (flag, environment, expected) in [
            (None, &[][..], "http://127.0.0.1:8500/"),
            (None, &[("CONSUL_HTTP_ADDR", "")][..], "http://127.0.0.1:8500/"),
            (None, &variable[..], "http://10.0.0.1:80/"),
            (Some("localhost:1"), &variable[..], "http://localhost:1/"),
            (Some("[::1]:8500"), &[("CONSUL_HTTP_SSL", "false")][..], "http://[::1]:8500/"),
        ] {
            assert_eq!(address_of(flag, environment), Ok(expected.to_string()));
        }
    }

    #[test]
    fn unsupported_address_is_rejected_with_its_source() {
        for (flag, environment, expected) in [
            (None, &[("CONSUL_HTTP_ADDR", "ftp://a:1")][..], "(from CONSUL_HTTP_ADDR): unsupported scheme ftp"),
            (Some("https://a:1"), &[("CONSUL_CLIENT_KEY", "k.pem")][..], "CONSUL_CLIENT_KEY: a client certificate"),
            (Some("unix://run/lictor.sock"), &[][..], "(from -http-addr): invalid socket path"),
            (Some("a b"), &[][..], "\"a b\" (from -http-addr): not HOST:PORT"),
            (None, &[("CONSUL_HTTP_TOKEN_FILE", "/nonexistent/token")][..], "\"/nonexistent/token\""),
            (None, &[("CONSUL_HTTP_TOKEN", "a\nb")][..], "the token"),
        ] {
            let error = address_of(flag, environment).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn https_is_asked_for_by_the_address_or_the_variable() {
        for (flag, environment, expected) in [
            (Some("https://a:1"), &[][..], "https://a:1/"),
            (Some("a:1"), &[("CONSUL_HTTP_SSL", "true")][..], "https://a:1/"),
            (Some("a:1"), &[("CONSUL_HTTP_SSL", "0")][..], "http://a:1/"),
            (Some("unix:///a"), &[("CONSUL_HTTP_SSL", "true")][..], "http://localhost/"),
        ] {
            assert_eq!(address_of(flag, environment), Ok(expected.to_string()));
        }
    }

    #[test]
    fn flags_for_tls_go_before_variables() {
        let flags = TlsFlags { ca_file: Some("flag.pem".into()), ..TlsFlags::default() };
        let environment = |name: &str| match name {
            "CONSUL_CACERT" => Some("variable.pem".into()),
            "CONSUL_TLS_SERVER_NAME" => Some("server.dc1.consul".into()),
            "CONSUL_HTTP_SSL_VERIFY" => Some("false".into()),
            "CONSUL_CAPATH" => Some(String::new()),
            _ => None,
        };
        let expected = ClientTlsSettings {
            ca_file: Some(Source::new("-ca-file", "flag.pem")),
            server_name: Some("server.dc1.consul".into()),
            accept_any: true,
            ..ClientTlsSettings::default()
        };
        assert_eq!(tls_settings(&flags, &environment).unwrap(), expected);
        assert_eq!(tls_settings(&TlsFlags::default(), &|_| None).unwrap(), ClientTlsSettings::default());
    }

    #[test]
    fn flags_beat_variables_and_a_file_beats_a_token() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token").display().to_string();
        std::fs::write(&path, "from-a-file\n").unwrap();
        let file = path.as_str();
        for (token, token_file, environment, expected) in [
            (None, None, &[][..], None),
            (Some("a"), Some(file), &[("CONSUL_HTTP_TOKEN", "b")][..], Some("-token-file")),
            (Some("a"), None, &[("CONSUL_HTTP_TOKEN_FILE", file)][..], Some("-token")),
            (Some("a"), Some("/dev/null"), &[][..], Some("-token")),
            (Some("a"), Some("/missing"), &[][..], Some("-token")),
            (None, Some(file), &[("CONSUL_HTTP_TOKEN", "b")][..], Some("-token-file")),
            (
                None,
                None,
                &[("CONSUL_HTTP_TOKEN", "b"), ("CONSUL_HTTP_TOKEN_FILE", file)][..],
                Some("CONSUL_HTTP_TOKEN_FILE"),
            ),
            (None, None, &[("CONSUL_HTTP_TOKEN_FILE", file)][..], Some("CONSUL_HTTP_TOKEN_FILE")),
            (Some(""), None, &[("CONSUL_HTTP_TOKEN", "b")][..], None),
        ] {
            let token = token.map(str::to_string);
            let token_file = token_file.map(str::to_string);
            let flags = HttpFlags { token, token_file, ..HttpFlags::default() };
            let lookup =
                |name: &str| environment.iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_string());
            assert_eq!(agent_from(&flags, lookup).unwrap().token_origin(), expected, "{flags:?}");
        }
    }

    #[test]
    fn a_login_is_sent_as_rfc_7617_says() {
        assert_eq!(basic_auth("Aladdin:open sesame"), "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
        assert_eq!(basic_auth("user"), "Basic dXNlcjo=");
    }
}
