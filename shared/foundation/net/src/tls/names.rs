//! The names in certificates that determine a node's role, as in Consul ("TLS encryption", certificate names):
//! `server.DATACENTER.DOMAIN` and `NODE.server.DATACENTER.DOMAIN` for servers, the same with `client` for other nodes.
//!
//! Only the subject alternative names of verified certificates count; webpki extracts them. Wildcards are ignored:
//! `*.dc1.consul` does not identify a server.
//!
//! A server's certificate with a `NODE` is valid only for that server, so that a copy of its files makes no second one. The server may
//! take another name while it keeps an IP address of the certificate and the default port, which no second process can have.
//! With `*.server.DATACENTER.DOMAIN` beside that name, the certificate is valid for any server.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustls::pki_types::{CertificateDer, InvalidDnsNameError, ServerName};
use smol_str::SmolStr;
use x509_parser::extensions::GeneralName;

use super::{Peer, Settings, settings::Holder};
use crate::peers::SERVER_PORT;

/// The role that a name denotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Server,
    Client,
}

/// A certificate is used by another node than the server that it names.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the certificate belongs to the server {owners}, not to {node}")]
pub struct OtherServer {
    owners: String,
    node: String,
}

/// The rules for names in one domain, from the view of one datacenter.
#[derive(Clone, Debug, Default)]
pub struct Names {
    datacenter: String,
    domain: String,
}

impl Names {
    /// Creates the rules for these settings.
    pub fn new(settings: &Settings) -> Self {
        Self { datacenter: settings.datacenter.to_lowercase(), domain: settings.domain.to_lowercase() }
    }

    /// The name of a datacenter's servers.
    pub fn server(&self, datacenter: &str) -> String {
        format!("server.{}.{}", datacenter.to_lowercase(), self.domain)
    }

    /// The name of a datacenter's servers, as rustls takes it.
    pub fn handshake_name(&self, datacenter: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
        ServerName::try_from(self.server(datacenter))
    }

    /// A client of this datacenter.
    pub fn own_client(&self) -> Peer {
        Peer::Client { datacenter: SmolStr::new(&self.datacenter) }
    }

    /// The role of a verified certificate's owner. Of several names, the one with the most permissions here counts.
    pub fn peer(&self, certificate: &CertificateDer<'_>) -> Peer {
        let names = dns_names(certificate);
        let roles: Vec<(Role, &str)> = names.iter().filter_map(|name| self.role(name)).collect();
        let has = |kind, own: bool| {
            roles.iter().find(|(found, datacenter)| *found == kind && (*datacenter == self.datacenter) == own)
        };

        let best = has(Role::Server, true)
            .or_else(|| has(Role::Client, true))
            .or_else(|| has(Role::Server, false))
            .or_else(|| has(Role::Client, false));
        match best {
            Some((Role::Server, datacenter)) => Peer::Server { datacenter: SmolStr::new(datacenter) },
            Some((Role::Client, datacenter)) => Peer::Client { datacenter: SmolStr::new(datacenter) },
            None => Peer::Unnamed,
        }
    }

    /// The first node that a verified certificate names; `NODE.DATACENTER` if it is in another datacenter.
    pub(super) fn node(&self, certificate: &CertificateDer<'_>) -> Option<SmolStr> {
        dns_names(certificate).iter().find_map(|name| match self.parse(name)? {
            (Some(node), _, datacenter) if datacenter == self.datacenter => Some(node.into()),
            (Some(node), _, datacenter) => Some(format!("{node}.{datacenter}").into()),
            (None, ..) => None,
        })
    }

    /// Checks whether the server `requested` may have this verified certificate. Client certificates are always
    /// rejected. With `requires_name`, the certificate must have the requested name.
    ///
    /// # Errors
    /// A message with the names in the certificate.
    pub fn check_server(
        &self,
        certificate: &CertificateDer<'_>,
        requested: &str,
        requires_name: bool,
    ) -> Result<(), String> {
        let names = dns_names(certificate);
        let wanted = self.role(requested);
        let roles = || names.iter().filter_map(|name| self.role(name));
        if wanted.is_some() && roles().any(|role| Some(role) == wanted) {
            return Ok(());
        }

        let is_only_client =
            roles().any(|(kind, _)| kind == Role::Client) && !roles().any(|(kind, _)| kind == Role::Server);
        if requires_name || is_only_client {
            return Err(format!("the certificate is valid for {}, not for {requested}", listed(&names)));
        }
        Ok(())
    }

    /// Checks that a certificate names no server's node, or that the holder is that server.
    pub fn check_node(&self, certificate: &CertificateDer<'_>, holder: &Holder) -> Result<(), OtherServer> {
        let is_own_address =
            |rpc: SocketAddr| rpc.port() == SERVER_PORT && host_addresses(certificate).contains(&rpc.ip());
        if holder.rpc.is_some_and(is_own_address) {
            return Ok(());
        }

        let node = &holder.node_name;
        let owners = self.owners(certificate);
        if owners.is_empty() || owners.iter().any(|owner| owner.eq_ignore_ascii_case(node)) {
            return Ok(());
        }
        Err(OtherServer { owners: owners.join(" or "), node: node.clone() })
    }

    /// Whether a certificate names a server's node, and has IP addresses of hosts, but not this one.
    pub fn is_for_other_host(&self, certificate: &CertificateDer<'_>, address: IpAddr) -> bool {
        let addresses = host_addresses(certificate);
        !self.owners(certificate).is_empty() && !addresses.is_empty() && !addresses.contains(&address.to_canonical())
    }

    /// The only servers for which a certificate is valid. Empty if it is valid for any.
    fn owners(&self, certificate: &CertificateDer<'_>) -> Vec<String> {
        let names = dns_names(certificate);
        let mut wildcards = names.iter().filter_map(|name| self.parse(name.strip_prefix("*.")?));
        if wildcards.any(|(node, role, _)| node.is_none() && role == Role::Server) {
            return Vec::new();
        }

        let owners = names.iter().filter_map(|name| match self.parse(name)? {
            (owner, Role::Server, _) => owner,
            (_, Role::Client, _) => None,
        });
        owners.map(str::to_owned).collect()
    }

    /// The role and the datacenter in a lower-case name.
    fn role<'n>(&self, name: &'n str) -> Option<(Role, &'n str)> {
        self.parse(name).map(|(_, role, datacenter)| (role, datacenter))
    }

    /// The node, the role and the datacenter in a lower-case name.
    fn parse<'n>(&self, name: &'n str) -> Option<(Option<&'n str>, Role, &'n str)> {
        let rest = name.strip_suffix(self.domain.as_str())?.strip_suffix('.')?;
        let (front, datacenter) = rest.rsplit_once('.')?;
        let (node, kind) = front.rsplit_once('.').map_or((None, front), |(node, kind)| (Some(node), kind));
        if datacenter.is_empty() || node.is_some_and(|node| node.is_empty() || node.contains('*')) {
            return None;
        }
        match kind {
            "server" => Some((node, Role::Server, datacenter)),
            "client" => Some((node, Role::Client, datacenter)),
            _ => None,
        }
    }
}

/// The DNS names of a certificate in lower case; empty if it cannot be parsed.
pub(super) fn dns_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let parsed = webpki::EndEntityCert::try_from(certificate);
    parsed.map_or_else(|_| Vec::new(), |parsed| parsed.valid_dns_names().map(str::to_lowercase).collect())
}

pub(super) fn has_address(certificate: &CertificateDer<'_>, address: IpAddr) -> bool {
    let parsed = webpki::EndEntityCert::try_from(certificate);
    parsed.is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(&address.into()).is_ok())
}

/// The IP addresses of a certificate, without those of `localhost`, which every certificate may have.
fn host_addresses(certificate: &CertificateDer<'_>) -> Vec<IpAddr> {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    let addresses = names.value.general_names.iter().filter_map(|name| {
        let GeneralName::IPAddress(bytes) = name else { return None };
        <[u8; 4]>::try_from(*bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()
    });
    addresses.filter(|address| *address != Ipv4Addr::LOCALHOST && *address != Ipv6Addr::LOCALHOST).collect()
}

fn listed(names: &[String]) -> String {
    if names.is_empty() { "no name".into() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let settings = Settings { datacenter: "DC1".into(), domain: "consul".into(), ..Settings::default() };
        Names::new(&settings)
    }

    fn certificate(names: &[&str]) -> CertificateDer<'static> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        rcgen::generate_simple_self_signed(names).unwrap().cert.der().clone()
    }

    fn server(datacenter: &str) -> Peer {
        Peer::Server { datacenter: datacenter.into() }
    }

    fn client(datacenter: &str) -> Peer {
        Peer::Client { datacenter: datacenter.into() }
    }

    #[test]
    fn certificate_names_determine_the_role() {
        let table = [
            (&["server.dc1.consul", "localhost"][..], server("dc1")),
            (&["SERVER.DC1.Consul"], server("dc1")),
            (&["node-1.server.dc1.consul"], server("dc1")),
            (&["a.b.server.dc1.consul"], server("dc1")),
            (&["server.dc2.consul"], server("dc2")),
            (&["client.dc1.consul"], client("dc1")),
            (&["node-1.client.dc1.consul"], client("dc1")),
            (&["client.dc1.consul", "server.dc1.consul"], server("dc1")),
            (&["server.dc2.consul", "server.dc1.consul"], server("dc1")),
            (&["server.dc2.consul", "client.dc1.consul"], client("dc1")),
            // The position determines the meaning, not the word itself.
            (&["client.server.consul"], client("server")),
            (&["server.client.consul"], server("client")),
            (&["server.client.dc1.consul"], client("dc1")),
            (&["server.dc1.client.dc1.consul"], client("dc1")),
            // Names that do not belong to a node.
            (&["*.dc1.consul"], Peer::Unnamed),
            (&["*.server.dc1.consul"], Peer::Unnamed),
            (&["server.consul"], Peer::Unnamed),
            (&["server.dc1.example"], Peer::Unnamed),
            (&["server.dc1.notconsul"], Peer::Unnamed),
            (&["server.dc1.consul.example"], Peer::Unnamed),
            (&["myserver.dc1.consul"], Peer::Unnamed),
            (&["cli.dc1.consul", "localhost"], Peer::Unnamed),
            (&["10.0.0.1"], Peer::Unnamed),
            (&[], Peer::Unnamed),
        ];
        for (given, expected) in table {
            assert_eq!(names().peer(&certificate(given)), expected, "{given:?}");
        }
    }

    #[test]
    fn accepted_server_certificates() {
        let table = [
            (&["server.dc1.consul"][..], true, true),
            (&["node-1.server.dc1.consul"], true, true),
            (&["client.dc1.consul", "server.dc1.consul"], true, true),
            (&["server.dc2.consul"], false, true),
            (&["registry.example"], false, true),
            (&["client.dc1.consul"], false, false),
            (&["node-1.client.dc1.consul", "localhost"], false, false),
            (&["*.dc1.consul"], false, true),
        ];
        for (given, with_name, without) in table {
            let check = |requires_name| names().check_server(&certificate(given), "server.dc1.consul", requires_name);
            assert_eq!((check(true).is_ok(), check(false).is_ok()), (with_name, without), "{given:?}");
        }
        let error = names().check_server(&certificate(&["client.dc1.consul"]), "server.dc1.consul", true);
        assert_eq!(error.unwrap_err(), "the certificate is valid for client.dc1.consul, not for server.dc1.consul");
    }

    #[test]
    fn a_certificate_that_names_a_server_is_for_no_other_node() {
        for (given, node, is_accepted) in [
            (&["one.server.dc1.consul", "server.dc1.consul"][..], "One", true),
            (&["one.server.dc1.consul", "server.dc1.consul"], "two", false),
            (&["one.server.dc2.consul"], "two", false),
            (&["one.server.dc1.consul", "two.server.dc1.consul"], "two", true),
            (&["one.example.server.dc1.consul"], "one.example", true),
            (&["server.dc1.consul", "one", "one.example"], "two", true),
            (&["server.dc1.consul", "*.server.dc1.consul"], "two", true),
            (&["one.server.dc1.consul", "*.server.dc1.consul"], "two", true),
            (&["one.server.dc1.consul", "*.one.server.dc1.consul", "*.client.dc1.consul"], "two", false),
            (&["one.client.dc1.consul"], "two", true),
        ] {
            let holder = Holder { node_name: node.into(), rpc: None };
            assert_eq!(names().check_node(&certificate(given), &holder).is_ok(), is_accepted, "{given:?} {node}");
        }
    }

    #[test]
    fn a_server_may_take_another_name_only_at_its_own_address() {
        let certificate = certificate(&["one.server.dc1.consul", "10.0.0.1", "127.0.0.1"]);
        for (rpc, is_accepted) in
            [("10.0.0.1:8300", true), ("10.0.0.1:18300", false), ("10.0.0.5:8300", false), ("127.0.0.1:8300", false)]
        {
            let holder = Holder { node_name: "two".into(), rpc: rpc.parse().ok() };
            assert_eq!(names().check_node(&certificate, &holder).is_ok(), is_accepted, "{rpc}");
        }
    }

    #[test]
    fn only_a_certificate_with_a_node_and_an_address_is_for_one_host() {
        for (given, is_for_other) in [
            (&["one.server.dc1.consul", "10.0.0.1", "127.0.0.1"][..], true),
            (&["one.server.dc1.consul", "fd00::1"], true),
            (&["one.server.dc1.consul", "10.0.0.1", "10.0.0.5"], false),
            (&["one.server.dc1.consul", "one.example", "127.0.0.1", "::1"], false),
            (&["one.server.dc1.consul", "*.server.dc1.consul", "10.0.0.1"], false),
            (&["server.dc1.consul", "10.0.0.1"], false),
        ] {
            assert_eq!(names().is_for_other_host(&certificate(given), [10, 0, 0, 5].into()), is_for_other, "{given:?}");
        }
    }

    #[test]
    fn invalid_certificate_has_no_names() {
        assert_eq!(names().peer(&CertificateDer::from(vec![0x30, 0x03, 1, 2, 3])), Peer::Unnamed);
    }
}
