//! The cluster's CA, and the certificates of servers.

use std::{net::Ipv4Addr, path::Path};

use anyhow::ensure;
use rcgen::{Issuer, KeyPair, SanType};
use rustls_pki_types::{CertificateDer, pem::PemObject};

use super::{existing::read, output::Entry, servers::Address};
use crate::commands::tls::{
    authority,
    certificate::{self, Purpose},
};

/// The CA's files have the names that `lictor tls` looks for.
pub const CA_FILE: &str = "consul-agent-ca.pem";
pub const CA_KEY_FILE: &str = "consul-agent-ca-key.pem";
/// The CAs that a server trusts, in its folder.
const TRUSTED_FILE: &str = "ca.pem";
const CA_DAYS: i64 = 3650;
const SERVER_DAYS: i64 = 1825;

/// A CA with its key. The texts are in PEM format.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
    /// Has a second CA while one replaces the other.
    trusted: String,
}

impl Authority {
    pub fn generate() -> anyhow::Result<Self> {
        let parameters = authority::base_parameters(None, CA_DAYS)?;
        let key = crate::commands::tls::new_key()?;
        let certificate = parameters.self_signed(&key)?.pem();
        Ok(Self { issuer: Issuer::new(parameters, key), trusted: certificate.clone(), certificate })
    }

    /// Reads the CA in `directory`. The server with this `folder` must trust it.
    pub fn load(directory: &Path, folder: &Path) -> anyhow::Result<Self> {
        let file = directory.join(CA_FILE);
        let key_file = directory.join(CA_KEY_FILE);
        for path in [&file, &key_file] {
            ensure!(
                path.exists(),
                "{}: not found (put it back: the cluster's CA must sign the new certificates)",
                path.display()
            );
        }
        let issuer = certificate::issuer(&file, &key_file)?;

        let certificate = read(&file)?;
        let trusted_file = folder.join(TRUSTED_FILE);
        let trusted = read(&trusted_file)?;
        let own = CertificateDer::from_pem_slice(certificate.as_bytes())?;
        ensure!(
            CertificateDer::pem_slice_iter(trusted.as_bytes()).flatten().any(|other| other == own),
            "{}: this CA is not in {} (put the cluster's present CA into both files)",
            file.display(),
            trusted_file.display()
        );
        Ok(Self { issuer, certificate, trusted })
    }

    /// The CA's own files.
    pub fn files(&self) -> [Entry; 2] {
        [
            Entry::File(CA_FILE.into(), self.certificate.clone()),
            Entry::File(CA_KEY_FILE.into(), self.issuer.key().serialize_pem()),
        ]
    }

    /// The files for TLS in a server's folder, with a new key. The certificate is valid only for this `node`.
    pub fn server_files(&self, node: &str, server: &Address, datacenter: &str) -> anyhow::Result<Vec<Entry>> {
        let name = format!("server.{datacenter}.consul");
        let names = [format!("{node}.{name}"), name.clone(), "localhost".into()];
        let mut parameters = certificate::base_parameters(Purpose::Server, &name, &names, SERVER_DAYS)?;
        let own = match server {
            Address::Ip(ip) => SanType::IpAddress(*ip),
            Address::Name(name) => SanType::DnsName(name.as_str().try_into()?),
        };
        parameters.subject_alt_names.extend([own, SanType::IpAddress(Ipv4Addr::LOCALHOST.into())]);

        let key = crate::commands::tls::new_key()?;
        Ok(vec![
            Entry::File(TRUSTED_FILE.into(), self.trusted.clone()),
            Entry::File("server.pem".into(), parameters.signed_by(&key, &self.issuer)?.pem()),
            Entry::File("server-key.pem".into(), key.serialize_pem()),
        ])
    }
}
