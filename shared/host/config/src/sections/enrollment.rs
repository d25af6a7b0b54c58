//! How sidecars get certificates and settings from the servers: Consul's stanzas `auto_encrypt` and `auto_config`, and
//! invitations.

use std::{net::IpAddr, path::PathBuf};

use lictor_acl::{Credential, invitation::Invitation, login::Introductions};
use lictor_cloud_join::Source;
use smol_str::SmolStr;

use super::providers;
use crate::{error::ConfigError, host::Host, layer::Partial, resolve::node_name};

/// The environment variable with the introduction.
const INTRO_TOKEN: &str = "CONSUL_INTRO_TOKEN";
/// Limit on the additional names and addresses in a certificate, each.
const MAX_NAMES: usize = 64;

/// What a sidecar requests from the servers, and what servers issue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Enrollment {
    /// What a sidecar requests; `None`: nothing.
    pub request: Option<EnrollmentRequest>,
    /// Whether a server issues certificates to sidecars without an introduction.
    pub issues_certificates: bool,
    /// The introductions that a server accepts; `None`: none.
    pub introductions: Option<Introductions>,
    /// Whether a server creates and accepts invitations.
    pub accepts_invitations: bool,
}

/// What a sidecar requests from the servers before it joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnrollmentRequest {
    /// With a proof it also gets settings; `None`: it requests only a certificate.
    pub proof: Option<Proof>,
    /// Additional DNS names in the certificate.
    pub dns_names: Vec<String>,
    /// Additional IP addresses in the certificate.
    pub ip_addresses: Vec<IpAddr>,
}

/// Shows that a new sidecar may join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// From an external issuer.
    Introduction(Introduction),
    /// From the servers.
    Invitation(Invitation),
}

/// The introduction of a sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The servers that accept it, as `HOST` or `HOST:PORT`.
    pub servers: Vec<String>,
    /// The cloud providers of further servers.
    pub providers: Vec<Source>,
    /// The JWT.
    pub token: IntroToken,
}

/// The JWT that introduces a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IntroToken {
    /// The JWT itself.
    Text(Credential),
    /// A file that contains it.
    File(PathBuf),
}

/// The settings that decide whether a sidecar uses the stored ones. They have not been validated.
pub struct SidecarOutline {
    pub data_dir: PathBuf,
    pub node_name: String,
    pub invitation: Option<Invitation>,
    pub has_introduction: bool,
}

impl SidecarOutline {
    /// Returns `None` for a server, and without a data directory.
    pub(crate) fn of(given: &Partial) -> Option<Self> {
        if given.server == Some(true) || given.dev == Some(true) {
            return None;
        }
        Some(Self {
            data_dir: given.data_dir.clone()?,
            node_name: node_name(given).unwrap_or_default(),
            invitation: invitation(given).unwrap_or_default(),
            has_introduction: given.requests_settings == Some(true),
        })
    }
}

/// Whether a sidecar gets its certificate from the servers.
pub(crate) fn requests_certificate(given: &Partial) -> bool {
    given.requests_certificate == Some(true) || given.requests_settings == Some(true) || given.invitation.is_some()
}

fn invitation(given: &Partial) -> Result<Option<Invitation>, ConfigError> {
    let parsed = given.invitation.as_deref().map(str::parse::<Invitation>).transpose();
    parsed.map_err(|error| ConfigError::setting("-invitation", error.to_string()))
}

/// Adds the settings that an invitation determines.
pub(crate) fn with_invitation(mut given: Partial) -> Result<Partial, ConfigError> {
    let Some(invitation) = invitation(&given)? else { return Ok(given) };
    let invalid = |problem: String| Err(ConfigError::setting("-invitation", problem));
    if given.server.or(given.dev) == Some(true) {
        return invalid("only sidecars join with an invitation (remove it, or -server and -dev)".into());
    }
    if given.requests_settings == Some(true) {
        return invalid("cannot be combined with auto_config.enabled (remove one of them)".into());
    }
    if given.data_dir.is_none() {
        return invalid("the agent must store what it receives (add -data-dir)".into());
    }

    for (key, own, invited) in [
        ("datacenter", &mut given.datacenter, Some(invitation.datacenter)),
        ("domain", &mut given.domain, Some(invitation.domain)),
        ("node_name", &mut given.node_name, invitation.node),
    ] {
        let Some(invited) = invited else { continue };
        let own = own.get_or_insert_with(|| invited.as_str().into());
        if !own.trim_end_matches('.').eq_ignore_ascii_case(invited.trim_end_matches('.')) {
            return invalid(format!("it is for {key} = {invited:?}, not {own:?} (remove that setting)"));
        }
    }
    given.tls.insert("tls.internal_rpc.verify_server_hostname".into(), "true".into());
    Ok(given)
}

/// Resolves the settings.
pub(crate) fn enrollment(given: &Partial, is_server: bool, host: Host) -> Result<Enrollment, ConfigError> {
    let certificate = given.requests_certificate == Some(true);
    let settings = given.requests_settings == Some(true);
    let key = if settings { "auto_config.enabled" } else { "auto_encrypt.tls" };
    if is_server && (certificate || settings) {
        return Err(ConfigError::setting(key, "only sidecars request certificates from the servers (remove it)"));
    }
    if certificate && settings {
        let problem = "cannot be combined with auto_config.enabled, which includes it (remove one of them)";
        return Err(ConfigError::setting("auto_encrypt.tls", problem));
    }

    let introductions = given.introductions.clone().filter(|_| given.accepts_introductions == Some(true));
    let request = || {
        let introduction = settings.then(|| introduction(given, host)).transpose()?;
        Ok(EnrollmentRequest {
            proof: invitation(given)?.map(Proof::Invitation).or(introduction.map(Proof::Introduction)),
            dns_names: dns_names(given)?,
            ip_addresses: ip_addresses(given)?,
        })
    };
    Ok(Enrollment {
        request: requests_certificate(given).then(request).transpose()?,
        issues_certificates: is_server && given.issues_certificates == Some(true),
        introductions: introductions.filter(|_| is_server),
        accepts_invitations: is_server && given.accepts_invitations == Some(true),
    })
}

fn introduction(given: &Partial, host: Host) -> Result<Introduction, ConfigError> {
    let text = (host.variable)(INTRO_TOKEN).filter(|text| !text.is_empty());
    let text = text.or_else(|| given.intro_token.as_ref().map(ToString::to_string));
    let token = text.map(|text| IntroToken::Text(Credential::new(text.trim())));
    let token = token.or_else(|| given.intro_token_file.clone().map(IntroToken::File));
    let missing = || {
        let problem = "requires an introduction (set intro_token, intro_token_file or CONSUL_INTRO_TOKEN)";
        ConfigError::setting("auto_config.enabled", problem)
    };
    let token = token.ok_or_else(missing)?;

    if given.enrollment_servers.is_empty() {
        return Err(ConfigError::setting(
            "auto_config.enabled",
            "requires the addresses of servers (server_addresses)",
        ));
    }
    let servers = given.enrollment_servers.iter().filter(|text| !Source::is_source(text)).cloned().collect();
    Ok(Introduction { servers, providers: providers::sources(&given.enrollment_servers, host), token })
}

fn dns_names(given: &Partial) -> Result<Vec<String>, ConfigError> {
    let names = &given.certificate_names;
    check_count("auto_encrypt.dns_san", names.len())?;
    if let Some(name) =
        names.iter().find(|name| name.is_empty() || !name.is_ascii() || name.contains(char::is_whitespace))
    {
        return Err(ConfigError::setting("auto_encrypt.dns_san", format!("invalid DNS name {name:?}")));
    }
    Ok(names.iter().map(|name| name.to_lowercase()).collect())
}

fn ip_addresses(given: &Partial) -> Result<Vec<IpAddr>, ConfigError> {
    check_count("auto_encrypt.ip_san", given.certificate_addresses.len())?;
    let address = |text: &SmolStr| {
        let invalid = |_| ConfigError::setting("auto_encrypt.ip_san", format!("invalid IP address {text:?}"));
        text.parse().map_err(invalid)
    };
    given.certificate_addresses.iter().map(address).collect()
}

fn check_count(key: &'static str, count: usize) -> Result<(), ConfigError> {
    if count > MAX_NAMES {
        return Err(ConfigError::setting(key, format!("{count} items, more than {MAX_NAMES}")));
    }
    Ok(())
}

/// Settings of a server without effect, one sentence each.
pub(crate) fn warnings(given: &Partial, has_certificate: bool) -> Vec<String> {
    let issues = [
        (given.issues_certificates, "auto_encrypt.allow_tls"),
        (given.accepts_introductions, "auto_config.authorization.enabled"),
        (given.accepts_invitations, "auto_config.allow_invitations"),
    ];
    let is_server = given.server.unwrap_or(given.dev.unwrap_or(false));
    let enabled = issues.into_iter().filter(|(enabled, _)| is_server && *enabled == Some(true));
    let problem = "has no effect without a CA and a certificate of this server (set ca_file, cert_file and key_file)";
    let mut warnings: Vec<String> =
        enabled.filter(|_| !has_certificate).map(|(_, key)| format!("{key}: {problem}")).collect();
    if is_server && given.accepts_introductions == Some(true) && given.introductions.is_none() {
        let key = "auto_config.authorization.enabled";
        warnings.push(format!(
            "{key}: has no effect without auto_config.authorization.static, which selects introductions"
        ));
    }
    warnings
}
