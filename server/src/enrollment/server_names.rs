//! The names and addresses of servers, which no host's certificate gets: programs may trust the CAs of both.
//!
//! They are left out instead of refused. A sidecar on a server's machine may request them, and needs its renewals.

use std::{collections::BTreeSet, net::IpAddr};

use lictor_gossip::{MemberStatus, Pool};
use lictor_net::tls::Tls;
use lictor_registry::model::SERVER_SERVICE;

use super::{EnrollmentService, authority::CertificateRequest};

pub(super) struct ServerNames<'a> {
    /// Names of nodes, DNS names and addresses, each [`normalized`].
    names: BTreeSet<String>,
    tls: &'a Tls,
}

impl<'a> ServerNames<'a> {
    /// Those in the pools, in the catalog, in this server's certificates and in its `retry_join`.
    pub fn known_to(service: &'a EnrollmentService) -> Self {
        let EnrollmentService { config, pool, wan, reader, tls, .. } = service;
        let mut names = tls.own_dns_names();

        let members = std::iter::once(pool).chain(wan).flat_map(Pool::servers);
        for member in members.filter(|member| member.status != MemberStatus::Left) {
            // A name in the WAN pool ends with the datacenter.
            names.extend([first_label(&member.name).to_owned(), member.address.ip().to_string()]);
        }
        for server in reader.load().instances(SERVER_SERVICE) {
            let node = &server.node;
            names.extend(node.tagged_addresses.values().chain([&node.name.0, &node.address]).map(ToString::to_string));
        }
        // An address there may be a sidecar's, and those of servers are known.
        let hosts = config.join.retry.iter().chain(&config.join_wan.retry).filter_map(|own| own.split(':').next());
        names.extend(hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned));

        Self { names: names.iter().map(|name| normalized(name)).collect(), tls }
    }

    /// Returns what it has removed.
    pub fn remove_from(&self, request: &mut CertificateRequest) -> Vec<String> {
        let names = request.dns_names.extract_if(.., |name| self.contains(name));
        let addresses = request.ip_addresses.extract_if(.., |address| self.contains(&address.to_string()));
        names.chain(addresses.map(|address| address.to_string())).collect()
    }

    fn contains(&self, requested: &str) -> bool {
        let requested = normalized(requested);
        // Every certificate has these.
        if ["localhost", "127.0.0.1", "::1"].contains(&requested.as_str()) {
            return false;
        }
        match requested.parse() {
            Ok(address) => self.names.contains(&requested) || self.tls.has_own_address(address),
            Err(_) => self.names.iter().any(|server| covers(&requested, server)),
        }
    }
}

fn normalized(name: &str) -> String {
    match name.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => name.trim_end_matches('.').to_lowercase(),
    }
}

fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// Whether a certificate with the `requested` name is valid for a server. A name without a dot may be in any domain.
fn covers(requested: &str, server: &str) -> bool {
    match server.split_once('.') {
        Some((_, domain)) => requested == server || requested.strip_prefix("*.") == Some(domain),
        None => first_label(requested) == server,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_servers_name_is_found() {
        for (requested, server, expected) in [
            ("Server-1", "server-1", true),
            ("server-1.example.com", "server-1", true),
            ("server-10.example.com", "server-1", false),
            ("A.example.com.", "a.example.com", true),
            ("*.example.com", "a.example.com", true),
            ("*.example.com", "*.example.com", true),
            ("*.apps.example.com", "a.example.com", false),
            ("web.example.com", "*.example.com", false),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
        ] {
            assert_eq!(covers(&normalized(requested), server), expected, "{requested} for {server}");
        }
    }
}
