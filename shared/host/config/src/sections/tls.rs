//! Consul's TLS settings in both forms: the older keys at the top level, which apply to all
//! interfaces, and since Consul 1.12 the `tls` stanza, with `defaults` and overrides for
//! `internal_rpc`, `https` and `grpc`. A setting for one interface takes precedence over one for
//! all interfaces. If both have the same scope, the stanza takes precedence over the older keys.
//!
//! The files that these settings name are read by `lictor_net::tls` when an agent starts.

use std::net::SocketAddr;

use lictor_net::tls::{
    Settings,
    settings::{Holder, Interface, MinVersion, Pair, Source},
};
use lictor_registry::fields::{DefinitionError, Fields};
use smol_str::SmolStr;

use super::enrollment::requests_certificate;
use crate::{Listen, error::ConfigError, keys, layer::Partial};

/// Keys with a string value, as written; folded keys have no underscores.
const TEXTS: [&str; 6] = ["ca_file", "ca_path", "cert_file", "key_file", "tls_min_version", "tls_cipher_suites"];
/// Keys with a boolean value at the top level.
const FLAGS: [&str; 5] =
    ["verify_incoming", "verify_incoming_rpc", "verify_incoming_https", "verify_outgoing", "verify_server_hostname"];
/// Keys with a boolean value in the stanza.
const STANZA_FLAGS: [&str; 3] = ["verify_incoming", "verify_outgoing", "verify_server_hostname"];
const STANZAS: [&str; 5] = ["defaults", "internal_rpc", "https", "grpc", "dns"];

/// Each older key after the one that has replaced it, separated by a space.
pub(crate) fn aliases() -> impl Iterator<Item = String> {
    let of_all = TEXTS.into_iter().chain(STANZA_FLAGS).map(|key| format!("tls.defaults.{key} {key}"));
    let of_one =
        ["tls.internal_rpc.verify_incoming verify_incoming_rpc", "tls.https.verify_incoming verify_incoming_https"];
    of_all.chain(of_one.map(String::from))
}

/// Decodes the keys of one file.
pub fn decode(fields: &mut Fields<'_>, partial: &mut Partial) -> Result<(), DefinitionError> {
    take(fields, "", &FLAGS, partial)?;
    let Some(mut tls) = fields.fields("tls")? else { return Ok(()) };
    for stanza in STANZAS {
        let Some(mut fields) = tls.fields(&folded(stanza))? else { continue };
        let within = format!("tls.{stanza}");
        take(&mut fields, &format!("{within}."), &STANZA_FLAGS, partial)?;
        keys::ignore_within(&within, &mut fields, partial);
        fields.finish().map_err(|error| error.within(format!("tls: {stanza}")))?;
    }
    tls.finish().map_err(|error| error.within("tls"))
}

fn take(fields: &mut Fields<'_>, within: &str, flags: &[&str], partial: &mut Partial) -> Result<(), DefinitionError> {
    for key in TEXTS {
        let text = fields.text(&folded(key))?;
        if !text.is_empty() {
            partial.tls.insert(format!("{within}{key}"), text);
        }
    }
    for key in flags {
        if let Some(flag) = fields.optional_flag(&folded(key))? {
            partial.tls.insert(format!("{within}{key}"), SmolStr::from(if flag { "true" } else { "false" }));
        }
    }
    Ok(())
}

fn folded(key: &str) -> String {
    key.replace('_', "")
}

pub(crate) fn min_version(text: &str) -> Option<MinVersion> {
    match text.to_ascii_lowercase().replace(['v', '_'], "").as_str() {
        // Older versions are accepted here but never used.
        "tls10" | "tls11" | "tls12" | "tlsauto" => Some(MinVersion::Tls12),
        "tls13" => Some(MinVersion::Tls13),
        _ => None,
    }
}

pub(crate) fn suite_names(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// The settings of one interface.
struct InterfaceSettings<'a> {
    partial: &'a Partial,
    interface: &'static str,
}

impl InterfaceSettings<'_> {
    /// The effective value, and the key that set it.
    fn get(&self, key: &str) -> Option<(String, SmolStr)> {
        let older = match (self.interface, key) {
            ("internal_rpc", "verify_incoming") => Some("verify_incoming_rpc"),
            ("https", "verify_incoming") => Some("verify_incoming_https"),
            _ => None,
        };
        let keys = [
            Some(format!("tls.{}.{key}", self.interface)),
            older.map(str::to_owned),
            Some(format!("tls.defaults.{key}")),
            Some(key.to_owned()),
        ];
        keys.into_iter().flatten().find_map(|key| self.partial.tls.get(&key).map(|value| (key, value.clone())))
    }

    /// The key that enables a flag, or `None` if the flag is off.
    fn enabling_key(&self, key: &str) -> Option<String> {
        self.get(key).filter(|(_, value)| value == "true").map(|(key, _)| key)
    }

    fn file(&self, key: &str) -> Option<Source> {
        self.get(key).map(|(key, path)| Source { key, path: path.as_str().into() })
    }

    fn min_version(&self) -> Result<MinVersion, ConfigError> {
        let Some((key, text)) = self.get("tls_min_version") else { return Ok(MinVersion::default()) };
        let problem = || format!("invalid version {text:?} (give \"TLSv1_2\" or \"TLSv1_3\")");
        min_version(&text).ok_or_else(|| ConfigError::setting(key, problem()))
    }

    /// Names of suites that Lictor lacks are accepted, and select nothing.
    fn cipher_suites(&self) -> Result<Vec<String>, ConfigError> {
        let Some((key, text)) = self.get("tls_cipher_suites") else { return Ok(Vec::new()) };
        let names: Vec<String> = suite_names(&text).map(String::from).collect();
        if let Some(name) = names.iter().find(|name| !name.starts_with("TLS_")) {
            let problem = format!("invalid cipher suite {name:?} (example: TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384)");
            return Err(ConfigError::setting(key, problem));
        }
        Ok(names)
    }

    fn interface(&self) -> Result<Interface, ConfigError> {
        let pair = self.file("cert_file").zip(self.file("key_file"));
        let pair = pair.map(|(certificate, key)| Pair { certificate, key });
        let incoming = self.enabling_key("verify_incoming");
        let outgoing = self.enabling_key("verify_outgoing");
        let interface = Interface {
            ca_file: self.file("ca_file"),
            ca_path: self.file("ca_path"),
            pair,
            verify_incoming: incoming.is_some(),
            verify_outgoing: outgoing.is_some(),
            min_version: self.min_version()?,
            cipher_suites: self.cipher_suites()?,
        };

        // The servers also issue the certificates of the CAs.
        let is_issued = requests_certificate(self.partial);
        let verifying = incoming.clone().or(outgoing);
        if let Some(key) = verifying.filter(|_| !interface.has_ca() && !is_issued) {
            return Err(ConfigError::setting(key, "verifying certificates requires a CA (set ca_file or ca_path)"));
        }
        if let Some(key) = incoming.filter(|_| interface.pair.is_none() && !is_issued) {
            return Err(ConfigError::setting(
                key,
                "requires a certificate of this node, too (set cert_file and key_file)",
            ));
        }
        Ok(interface)
    }
}

/// Whether an interface has a certificate with its key, or gets one from the servers.
pub fn has_certificate(given: &Partial, interface: &'static str) -> bool {
    let files = InterfaceSettings { partial: given, interface };
    requests_certificate(given) || files.get("cert_file").is_some() && files.get("key_file").is_some()
}

pub fn verifies_clients(given: &Partial, interface: &'static str) -> bool {
    InterfaceSettings { partial: given, interface }.enabling_key("verify_incoming").is_some()
}

pub fn lists_cipher_suites(given: &Partial) -> bool {
    given.tls.keys().any(|key| key.ends_with("tls_cipher_suites"))
}

/// Consul 1.10 applies the TLS of HTTPS to `ports.grpc`. A file that relies on that would get a port without certificates.
fn check_plain_grpc(given: &Partial, listen: &Listen) -> Result<(), ConfigError> {
    let is_remote = |addresses: &[SocketAddr]| addresses.iter().any(|address| !address.ip().is_loopback());
    let Some(key) = (InterfaceSettings { partial: given, interface: "grpc" }).enabling_key("verify_incoming") else {
        return Ok(());
    };
    if is_remote(&listen.grpc) && !listen.grpc_tls_is_wanted && !is_remote(&listen.http) {
        let problem = format!(
            "this port has no TLS, so {key} would not protect it (use ports.grpc_tls instead, or set that to -1 to serve plain gRPC)"
        );
        return Err(ConfigError::setting("ports.grpc", problem));
    }
    Ok(())
}

/// Warns about TLS ports without a certificate, and about certificates and keys without their counterpart.
pub fn warnings(given: &Partial) -> Vec<String> {
    let mut warnings = Vec::new();
    let ports = [
        ("https", "ports.https", given.https_port),
        ("grpc", "ports.grpc_tls", given.grpc_tls_port),
        ("dns", "ports.dns_tls", given.dns_tls_port),
        ("dns", "ports.dns_https", given.dns_https_port),
        ("dns", "ports.dns_quic", given.dns_quic_port),
    ];
    for (interface, setting, port) in ports {
        if port.is_some_and(|port| port > 0) && !has_certificate(given, interface) {
            warnings.push(format!(
                "{setting}: the port stays closed without a certificate (set tls.{interface}.cert_file and key_file)"
            ));
        }
    }

    for interface in ["internal_rpc", "https", "grpc", "dns"] {
        let given = InterfaceSettings { partial: given, interface };
        for (file, other) in [("cert_file", "key_file"), ("key_file", "cert_file")] {
            let Some(alone) = given.file(file).filter(|_| given.file(other).is_none()) else { continue };
            let warning = format!("{}: {} has no effect without {other}", alone.key, alone.path.display());
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
    warnings
}

/// Validates the settings of all interfaces in use.
pub fn settings(
    given: &Partial,
    holder: Holder,
    datacenter: &str,
    domain: &str,
    listen: &Listen,
) -> Result<Settings, ConfigError> {
    check_plain_grpc(given, listen)?;
    let of = |interface| InterfaceSettings { partial: given, interface };
    let open = |interface, is_open: bool| is_open.then(|| of(interface).interface()).transpose();
    let rpc = of("internal_rpc");
    let internal_rpc = rpc.interface()?;
    let verify_server_hostname = rpc.enabling_key("verify_server_hostname");
    if let Some(key) =
        verify_server_hostname.as_ref().filter(|_| !internal_rpc.has_ca() && !requests_certificate(given))
    {
        let problem = "verifying servers requires a CA (set ca_file or ca_path)";
        return Err(ConfigError::setting(key.clone(), problem));
    }

    Ok(Settings {
        holder,
        datacenter: datacenter.to_lowercase(),
        domain: domain.trim_end_matches('.').to_lowercase(),
        internal_rpc,
        https: open("https", !listen.https.is_empty())?,
        grpc: open("grpc", !listen.grpc_tls.is_empty())?,
        dns: open("dns", [&listen.dns_tls, &listen.dns_https, &listen.dns_quic].iter().any(|port| !port.is_empty()))?,
        verify_server_hostname: verify_server_hostname.is_some(),
        has_issued_certificate: requests_certificate(given),
    })
}

#[cfg(test)]
mod tests {
    use lictor_base::hcl;

    use super::*;

    fn given(text: &str) -> Partial {
        crate::decode::decode(&serde_json::Value::Object(hcl::parse(text).unwrap())).unwrap()
    }

    fn listen(https: bool) -> Listen {
        let bind = SmolStr::from("127.0.0.1");
        let given =
            Partial { dev: Some(true), node_name: Some("n".into()), bind_addr: Some(bind), ..Partial::default() };
        let mut listen = crate::resolve::resolve(given, crate::host::Host::THIS).unwrap().listen;
        listen.https = https.then(|| ([127, 0, 0, 1], 8501).into()).into_iter().collect();
        listen
    }

    fn read(text: &str, https: bool) -> Result<Settings, String> {
        settings(&given(text), Holder::default(), "dc1", "consul.", &listen(https)).map_err(|error| error.to_string())
    }

    #[test]
    fn both_generations_say_the_same() {
        let older = r#"ca_file = "ca.pem" cert_file = "c.pem" key_file = "k.pem" verify_incoming = true
            verify_incoming_https = false verify_outgoing = true verify_server_hostname = true tls_min_version = "tls13""#;
        let stanza = r#"tls { defaults { ca_file = "ca.pem" cert_file = "c.pem" key_file = "k.pem" verify_incoming = true
            verify_outgoing = true tls_min_version = "TLSv1_3" } internal_rpc { verify_server_hostname = true }
            https { verify_incoming = false } }"#;
        for text in [older, stanza] {
            let settings = read(text, true).unwrap();
            let rpc = &settings.internal_rpc;
            let https = settings.https.as_ref().unwrap();
            assert_eq!(rpc.ca_file.as_ref().unwrap().path, std::path::Path::new("ca.pem"), "{text}");
            assert!(rpc.verify_incoming && rpc.verify_outgoing && settings.verify_server_hostname, "{text}");
            assert!(rpc.pair.is_some() && rpc.pair.as_ref().unwrap().key.path.ends_with("k.pem"), "{text}");
            assert_eq!((rpc.min_version, https.verify_incoming), (MinVersion::Tls13, false), "{text}");
            assert_eq!((settings.domain.as_str(), settings.datacenter.as_str()), ("consul", "dc1"));
        }
    }

    #[test]
    fn interface_settings_take_precedence() {
        let text = r#"cert_file = "old.pem" key_file = "old-key.pem" tls { defaults { cert_file = "c.pem" }
            https { cert_file = "web.pem" key_file = "web-key.pem" } }"#;
        let settings = read(text, true).unwrap();
        let files = |interface: &Interface| {
            let pair = interface.pair.clone().unwrap();
            (pair.certificate.key, pair.certificate.path, pair.key.key)
        };
        let rpc = files(&settings.internal_rpc);
        assert_eq!(rpc, ("tls.defaults.cert_file".into(), "c.pem".into(), "key_file".into()));
        assert_eq!(files(&settings.https.unwrap()).1, std::path::Path::new("web.pem"));
        assert!(!settings.internal_rpc.verify_incoming && settings.grpc.is_none());
    }

    #[test]
    fn incomplete_settings_cause_warnings() {
        let pair = r#"cert_file = "c" key_file = "k""#;
        for (text, expected) in [
            (r#"cert_file = "c""#, &["cert_file: c has no effect without key_file"][..]),
            (r#"tls { https { key_file = "k" } }"#, &["tls.https.key_file: k has no effect without cert_file"]),
            ("ports { https = 8501 }", &["ports.https: the port stays closed without a certificate"]),
            ("ports { grpc_tls = 8503 https = -1 }", &["ports.grpc_tls: the port stays closed"]),
            ("ports { dns_tls = 853 }", &["ports.dns_tls: the port stays closed"]),
            (&format!("ports {{ https = 8501 grpc_tls = 8503 dns_https = 443 }} {pair}"), &[]),
        ] {
            let given = given(text);
            let warnings = warnings(&given);
            assert_eq!(warnings.len(), expected.len(), "{text}: {warnings:?}");
            assert!(warnings.iter().zip(expected).all(|(warning, start)| warning.starts_with(start)), "{warnings:?}");
            let settings = settings(&given, Holder::default(), "dc1", "consul.", &listen(false)).unwrap();
            assert_eq!(settings.internal_rpc.pair.is_some(), text.contains(pair), "{text}");
        }
    }

    #[test]
    fn invalid_settings_are_named() {
        for (text, expected) in [
            ("verify_incoming = true", "verify_incoming: verifying certificates requires a CA"),
            ("verify_outgoing = true", "verify_outgoing: verifying certificates requires a CA"),
            ("verify_server_hostname = true", "verify_server_hostname: verifying servers requires a CA"),
            (
                "tls { internal_rpc { verify_incoming = true ca_file = \"a\" } }",
                "tls.internal_rpc.verify_incoming: requires a certificate",
            ),
            ("verify_incoming_rpc = true ca_path = \"a\"", "verify_incoming_rpc: requires a certificate"),
            (
                "tls { https { verify_incoming = true cert_file = \"c\" key_file = \"k\" } }",
                "tls.https.verify_incoming: verifying certificates",
            ),
            ("tls { defaults { tls_min_version = \"9\" } }", "tls.defaults.tls_min_version: invalid version \"9\""),
        ] {
            let error = read(text, true).unwrap_err();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
        assert!(!read("", false).unwrap().secures_rpc());
        assert!(
            read("tls { https { verify_incoming = true } }", false).is_ok(),
            "unused interfaces have no requirements"
        );
    }
}
