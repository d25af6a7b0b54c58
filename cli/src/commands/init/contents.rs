//! The files of a new cluster: a CA, a folder for each server, and the environment of an operator's shell.

use std::{net::Ipv4Addr, path::Path};

use lictor_base::consul_version::ConsulVersion;
use lictor_base::text::shell_word;
use lictor_gossip::GossipKey;
use rcgen::{Issuer, KeyPair, SanType};
use uuid::Uuid;

use super::{output::Entry, servers::Address};
use crate::commands::tls::{
    authority,
    certificate::{self, Purpose},
};

/// The file for an operator's shell.
pub const ADMIN_FILE: &str = "admin.env";
/// The CA's files have the names that `lictor tls` looks for.
const CA_FILE: &str = "consul-agent-ca.pem";
/// The CA's private key.
pub const CA_KEY_FILE: &str = "consul-agent-ca-key.pem";
const CA_DAYS: i64 = 3650;
const SERVER_DAYS: i64 = 1825;

/// What all servers have in common.
struct Cluster<'a> {
    servers: &'a [Address],
    datacenter: &'a str,
    gossip_key: GossipKey,
    management_token: Uuid,
    dns_token: Uuid,
}

/// Creates the files, with new keys and secrets. `directory` is their absolute path.
pub fn create(servers: &[Address], datacenter: &str, directory: &Path) -> anyhow::Result<Vec<Entry>> {
    let (management_token, dns_token) = (Uuid::new_v4(), Uuid::new_v4());
    let cluster = Cluster { servers, datacenter, gossip_key: GossipKey::generate()?, management_token, dns_token };
    let (parameters, key) = (authority::base(None, CA_DAYS)?, KeyPair::generate()?);
    let ca = parameters.self_signed(&key)?.pem();
    let file = |name: &str, text| Entry::File(name.into(), text);
    let mut entries = vec![
        file(ADMIN_FILE, cluster.environment(directory)),
        file(CA_FILE, ca.clone()),
        file(CA_KEY_FILE, key.serialize_pem()),
    ];
    let issuer = Issuer::new(parameters, key);
    for (number, server) in (1..).zip(servers) {
        let (certificate, key) = cluster.certificate(server, &issuer)?;
        let files = vec![
            file("server.hcl", cluster.configuration(number, server)),
            file("ca.pem", ca.clone()),
            file("server.pem", certificate),
            file("server-key.pem", key),
        ];
        entries.push(Entry::Folder(server.to_string(), files));
    }
    Ok(entries)
}

impl Cluster<'_> {
    /// A server's certificate and its key, in PEM format.
    fn certificate(&self, server: &Address, issuer: &Issuer<'_, KeyPair>) -> anyhow::Result<(String, String)> {
        let name = format!("server.{}.consul", self.datacenter);
        let mut parameters =
            certificate::base(Purpose::Server, &name, &[name.clone(), "localhost".into()], SERVER_DAYS)?;
        let own = match server {
            Address::Ip(ip) => SanType::IpAddress(*ip),
            Address::Name(name) => SanType::DnsName(name.as_str().try_into()?),
        };
        parameters.subject_alt_names.extend([own, SanType::IpAddress(Ipv4Addr::LOCALHOST.into())]);
        let key = KeyPair::generate()?;
        Ok((parameters.signed_by(&key, issuer)?.pem(), key.serialize_pem()))
    }

    fn configuration(&self, number: usize, server: &Address) -> String {
        let Self { servers, datacenter, gossip_key, management_token, dns_token } = self;
        let bind = match server {
            Address::Ip(ip) => *ip,
            Address::Name(_) => Ipv4Addr::UNSPECIFIED.into(),
        };
        // Servers on loopback share a machine, and so cannot all use 127.0.0.1.
        let client = if server.is_loopback() { bind } else { Ipv4Addr::LOCALHOST.into() };
        let join: Vec<String> = servers.iter().map(|server| format!("\"{}:8301\"", server.host())).collect();
        format!(
            include_str!("server.hcl.in"),
            number = number,
            count = servers.len(),
            datacenter = datacenter,
            bind = bind,
            client = client,
            join = join.join(", "),
            version = ConsulVersion::CURRENT.name(),
            gossip_key = gossip_key.reveal(),
            management_token = management_token,
            dns_token = dns_token,
        )
    }

    fn environment(&self, directory: &Path) -> String {
        let address = |server: &Address| {
            format!("export CONSUL_HTTP_ADDR={}\n", shell_word(&format!("https://{}:8501", server.host())))
        };
        let addresses: Vec<String> = self.servers.iter().map(address).collect();
        format!(
            "# Full access to the cluster. Read it into a shell with: . ./{ADMIN_FILE}\n\
             export CONSUL_HTTP_TOKEN={}\n\
             # Change this path if you move the file.\n\
             export CONSUL_CACERT={}\n\
             # Any server works.\n{}",
            self.management_token,
            shell_word(&directory.join(CA_FILE).to_string_lossy()),
            addresses.join("# "),
        )
    }
}
