//! `lictor tls cert renew`.

use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context;
use clap::Args;
use lictor_base::text_file;
use rcgen::{KeyPair, SanType};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use x509_parser::{extensions::GeneralName, prelude::X509Certificate};

use super::{
    MAX_DAYS,
    certificate::{self, Purpose},
    files, validated_name,
};

/// Flags of `tls cert renew`.
#[derive(Args, Debug)]
pub struct RenewalFlags {
    /// Certificate to renew
    #[arg(long, value_name = "FILE")]
    existingcert: PathBuf,
    /// Its key, which the new certificate keeps
    #[arg(long, value_name = "FILE")]
    existingkey: PathBuf,
    /// CA certificate [default: DOMAIN-agent-ca.pem]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// CA key [default: DOMAIN-agent-ca-key.pem]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Validity in days, from now [default: that of the existing certificate, and at least 365]
    #[arg(long, value_name = "N")]
    days: Option<i64>,
    /// Node name of the server; no other server can use the certificate [default: that of the existing certificate, if any]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Additional DNS name; repeatable
    #[arg(long, value_name = "NAME")]
    additional_dnsname: Vec<String>,
    /// Additional IP address; repeatable
    #[arg(long, value_name = "IP")]
    additional_ipaddress: Vec<IpAddr>,
}

/// Creates a certificate with the names and the key of an existing one.
///
/// # Errors
/// The files are no certificate of `tls cert create` with its key, or the CA's files are missing or invalid.
pub fn run(flags: &RenewalFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    create_in(flags, Path::new("."), out)
}

fn create_in(flags: &RenewalFlags, directory: &Path, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let path = flags.existingcert.display();
    let pem = text_file::read(&flags.existingcert).with_context(|| format!("-existingcert: {path}: cannot be read"))?;
    let der = CertificateDer::from_pem_slice(&pem).with_context(|| format!("-existingcert: {path}: no certificate"))?;
    let (_, old) = x509_parser::parse_x509_certificate(&der)
        .with_context(|| format!("-existingcert: {path}: invalid certificate"))?;
    let node = NodeName::of(&old).with_context(|| {
        format!("-existingcert: {path}: the subject is not server, client or cli with a datacenter and a domain")
    })?;
    let key = key_of(&old, &flags.existingkey)?;

    let validity = old.validity().not_after.to_datetime() - old.validity().not_before.to_datetime();
    let days = flags.days.unwrap_or(validity.whole_days().clamp(365, MAX_DAYS));
    let mut parameters = certificate::base_parameters(node.purpose, &node.text, &flags.additional_dnsname, days)?;
    let mut names = names(&old)?;
    if let Some(name) = &flags.node {
        let suffix = format!(".{}", node.text);
        names.retain(|name| !matches!(name, SanType::DnsName(name) if name.as_str().ends_with(&suffix)));
        names.insert(0, SanType::DnsName(certificate::name_with_node(name, node.purpose, &node.text)?.try_into()?));
    }
    parameters.subject_alt_names.splice(0..0, names);
    parameters.subject_alt_names.extend(flags.additional_ipaddress.iter().copied().map(SanType::IpAddress));

    let [default_ca, default_key] = files::of_authority(directory, &node.domain);
    let ca = flags.ca.clone().unwrap_or(default_ca);
    let ca_key = flags.key.clone().unwrap_or(default_key);
    let renewed = parameters.signed_by(&key, &certificate::issuer(&ca, &ca_key)?)?;
    writeln!(
        out,
        "==> Using {} and {}",
        files::relative_path(directory, &ca),
        files::relative_path(directory, &ca_key)
    )?;
    let [path, _] = files::next(directory, &node.file_stem())?;
    files::write_certificate(&path, &renewed.pem())?;
    writeln!(out, "==> Saved {}", files::relative_path(directory, &path))?;
    Ok(ExitCode::SUCCESS)
}

/// The subject of a node's certificate: `server.dc1.consul`.
struct NodeName {
    text: String,
    purpose: Purpose,
    datacenter: String,
    domain: String,
}

impl NodeName {
    fn of(certificate: &X509Certificate<'_>) -> Option<Self> {
        let text = certificate.subject().iter_common_name().next()?.as_str().ok()?;
        let (word, rest) = text.split_once('.')?;
        let (datacenter, domain) = rest.split_once('.')?;
        // The names become parts of file names.
        let valid = validated_name("", datacenter).is_ok() && validated_name("", domain).is_ok();
        let purpose = Purpose::of_word(word).filter(|_| valid)?;
        Some(Self { text: text.into(), purpose, datacenter: datacenter.into(), domain: domain.into() })
    }

    fn file_stem(&self) -> String {
        format!("{}-{}-{}", self.datacenter, self.purpose.word(), self.domain)
    }
}

fn names(certificate: &X509Certificate<'_>) -> anyhow::Result<Vec<SanType>> {
    let Some(names) = certificate.subject_alternative_name()? else { return Ok(Vec::new()) };
    let address = |bytes: &[u8]| match *bytes {
        [a, b, c, d] => Some(IpAddr::from([a, b, c, d])),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    };
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).try_into().map(SanType::DnsName)),
        GeneralName::IPAddress(bytes) => address(bytes).map(SanType::IpAddress).map(Ok),
        _ => None,
    };
    Ok(names.value.general_names.iter().filter_map(name).collect::<Result<_, _>>()?)
}

fn key_of(certificate: &X509Certificate<'_>, path: &Path) -> anyhow::Result<KeyPair> {
    let name = path.display();
    let text = text_file::read_to_string(path).with_context(|| format!("-existingkey: {name}: cannot be read"))?;
    let key = KeyPair::from_pem(&text).with_context(|| format!("-existingkey: {name}: contains no private key"))?;
    let matches_key = certificate.public_key().subject_public_key.data.as_ref() == key.public_key_raw();
    anyhow::ensure!(matches_key, "-existingkey: {name}: does not match the certificate");
    Ok(key)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser;

    use super::{
        super::{authority, certificate::tests::made as create},
        *,
    };

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: RenewalFlags,
    }

    fn renewed(arguments: &[String], directory: &Path) -> Result<String, String> {
        let line =
            Line::try_parse_from([&["renew".to_owned()], arguments].concat()).map_err(|error| error.to_string())?;
        let mut out = Vec::new();
        let code = create_in(&line.flags, directory, &mut out).map_err(|error| format!("{error:#}"))?;
        assert_eq!(code, ExitCode::SUCCESS);
        Ok(String::from_utf8(out).unwrap())
    }

    fn read(path: &Path) -> (Vec<String>, Vec<u8>, i64) {
        let der = CertificateDer::from_pem_slice(&fs::read(path).unwrap()).unwrap();
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).unwrap();
        let names = certificate.subject_alternative_name().unwrap().unwrap().value;
        let names = names.general_names.iter().map(ToString::to_string).collect();
        let key = certificate.public_key().subject_public_key.data.to_vec();
        (names, key, certificate.validity().not_after.timestamp())
    }

    #[test]
    fn names_and_key_stay() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        authority::tests::made(&["--domain=a.example"], path).unwrap();
        let names = ["--additional-dnsname=b.example", "--additional-ipaddress=::1", "--node=node-1"];
        create(&[&["--server", "--domain=a.example", "--dc=dc2"], &names[..]].concat(), path).unwrap();
        let file = |name: &str| path.join(name).display().to_string();
        let old = file("dc2-server-a.example-0.pem");
        let key = file("dc2-server-a.example-0-key.pem");
        let flags = [format!("--existingcert={old}"), format!("--existingkey={key}")];
        let more = ["--additional-dnsname=c.example".into(), "--days=1000".into()];
        let said = renewed(&[&flags[..], &more].concat(), path).unwrap();
        assert!(said.ends_with("==> Saved dc2-server-a.example-1.pem\n"), "{said}");
        let before = read(Path::new(&old));
        let after = read(&path.join("dc2-server-a.example-1.pem"));
        assert_eq!([&before.0[..], &["DNSName(c.example)".to_owned()]].concat(), after.0);
        assert!(before.1 == after.1 && before.2 < after.2);
        assert!(!path.join("dc2-server-a.example-1-key.pem").exists());

        renewed(&[format!("--existingcert={}", file("dc2-server-a.example-1.pem")), flags[1].clone()], path).unwrap();
        assert!(read(&path.join("dc2-server-a.example-2.pem")).2 >= after.2, "the validity stays");

        renewed(&[&flags[..], &["--node=node-2".into()]].concat(), path).unwrap();
        let (renamed, ..) = read(&path.join("dc2-server-a.example-3.pem"));
        assert_eq!((renamed[0].as_str(), &renamed[1..]), ("DNSName(node-2.server.dc2.a.example)", &before.0[1..]));
    }

    #[test]
    fn unusable_files_are_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        authority::tests::made(&[], path).unwrap();
        create(&["--client"], path).unwrap();
        create(&["--client"], path).unwrap();
        let [certificate, key] = ["dc1-client-consul-0.pem", "dc1-client-consul-0-key.pem"];
        for (certificate, key, expected) in [
            ("none.pem", key, "none.pem: cannot be read"),
            (key, key, "no certificate"),
            ("consul-agent-ca.pem", "consul-agent-ca-key.pem", "the subject is not server"),
            (certificate, certificate, "contains no private key"),
            (certificate, "dc1-client-consul-1-key.pem", "does not match the certificate"),
        ] {
            let file = |flag: &str, name: &str| format!("--{flag}={}", path.join(name).display());
            let error = renewed(&[file("existingcert", certificate), file("existingkey", key)], path).unwrap_err();
            assert!(error.contains(expected), "{certificate} {key}: {error}");
        }
        assert_eq!(fs::read_dir(path).unwrap().count(), 6);
    }
}
