//! `lictor tls cert create`.

use std::{
    io,
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, bail};
use clap::Args;
use lictor_base::text_file;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose, SanType};
use rustls_pki_types::{CertificateDer, pem::PemObject};

use super::{files, validated_name, validity_period};

/// Flags of `tls cert create`.
#[derive(Args, Debug)]
pub struct CertificateFlags {
    /// Certificate for a server, which may take part in Raft
    #[arg(long)]
    server: bool,
    /// Certificate for a sidecar
    #[arg(long)]
    client: bool,
    /// Certificate for commands and other HTTPS clients; not valid between nodes
    #[arg(long)]
    cli: bool,
    /// CA certificate [default: DOMAIN-agent-ca.pem]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// CA key [default: DOMAIN-agent-ca-key.pem]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Validity in days
    #[arg(long, value_name = "N", default_value_t = 365)]
    days: i64,
    /// Datacenter of the node
    #[arg(long, value_name = "NAME", default_value = "dc1")]
    dc: String,
    /// Domain of the registry
    #[arg(long, value_name = "DOMAIN", default_value = "consul")]
    domain: String,
    /// Node name of the server; no other server can use the certificate
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Additional DNS name; repeatable
    #[arg(long, value_name = "NAME")]
    additional_dnsname: Vec<String>,
    /// Additional IP address; repeatable
    #[arg(long, value_name = "IP")]
    additional_ipaddress: Vec<IpAddr>,
}

/// The purpose of a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Server,
    Client,
    CommandLine,
}

impl Purpose {
    /// The first part of its name.
    pub fn word(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Client => "client",
            Self::CommandLine => "cli",
        }
    }

    /// The purpose with this word.
    pub fn of_word(word: &str) -> Option<Self> {
        [Self::Server, Self::Client, Self::CommandLine].into_iter().find(|purpose| purpose.word() == word)
    }
}

/// Creates a certificate.
///
/// # Errors
/// Invalid flags, or the CA's files are missing or invalid.
pub fn run(flags: &CertificateFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    create_in(flags, Path::new("."), out)
}

fn create_in(flags: &CertificateFlags, directory: &Path, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let purpose = match (flags.server, flags.client, flags.cli) {
        (true, false, false) => Purpose::Server,
        (false, true, false) => Purpose::Client,
        (false, false, true) => Purpose::CommandLine,
        (false, false, false) => bail!("give the purpose of the certificate: -server, -client or -cli"),
        _ => bail!("a certificate has one purpose: give only one of -server, -client and -cli"),
    };
    let domain = validated_name("-domain", &flags.domain)?;
    let datacenter = validated_name("-dc", &flags.dc)?;
    let parameters = parameters(flags, purpose, datacenter, domain)?;

    let [default_ca, default_key] = files::of_authority(directory, domain);
    let ca = flags.ca.clone().unwrap_or(default_ca);
    let ca_key = flags.key.clone().unwrap_or(default_key);
    let issuer = issuer(&ca, &ca_key)?;
    let key = super::new_key()?;
    let certificate = parameters.signed_by(&key, &issuer)?;

    if purpose == Purpose::Server {
        writeln!(out, "==> Anyone with this key can act as a server: keep it on that server only")?;
    }
    writeln!(
        out,
        "==> Using {} and {}",
        files::relative_path(directory, &ca),
        files::relative_path(directory, &ca_key)
    )?;

    let stem = format!("{datacenter}-{}-{domain}", purpose.word());
    let [certificate_path, key_path] = files::next(directory, &stem)?;
    files::write_pair([(&certificate_path, &certificate.pem()), (&key_path, &key.serialize_pem())])?;
    files::print_saved_files(out, directory, [&certificate_path, &key_path])?;
    Ok(ExitCode::SUCCESS)
}

fn parameters(
    flags: &CertificateFlags,
    purpose: Purpose,
    datacenter: &str,
    domain: &str,
) -> anyhow::Result<CertificateParams> {
    let word = purpose.word();
    let name = format!("{word}.{datacenter}.{domain}");
    let mut names = Vec::new();
    if let Some(node) = &flags.node {
        names.push(name_with_node(node, purpose, &name)?);
    }
    names.extend([name.clone(), "localhost".into()]);
    names.extend(flags.additional_dnsname.iter().cloned());

    let mut parameters = base_parameters(purpose, &name, &names, flags.days)?;
    if purpose != Purpose::CommandLine {
        parameters.subject_alt_names.push(SanType::IpAddress(Ipv4Addr::LOCALHOST.into()));
    }
    parameters.subject_alt_names.extend(flags.additional_ipaddress.iter().copied().map(SanType::IpAddress));
    Ok(parameters)
}

/// The DNS name that restricts a certificate with the subject `name` to one node.
pub(super) fn name_with_node(node: &str, purpose: Purpose, name: &str) -> anyhow::Result<String> {
    anyhow::ensure!(purpose == Purpose::Server, "-node: valid only for server certificates");
    Ok(format!("{}.{name}", validated_name("-node", node)?))
}

/// A certificate for this purpose, with the subject `name` and these DNS names, valid for some days from now.
pub fn base_parameters(
    purpose: Purpose,
    name: &str,
    dns_names: &[String],
    days: i64,
) -> anyhow::Result<CertificateParams> {
    let mut parameters = CertificateParams::new(dns_names).context("-additional-dnsname")?;
    parameters.distinguished_name.push(DnType::CommonName, name);
    (parameters.not_before, parameters.not_after) = validity_period(days)?;
    parameters.use_authority_key_identifier_extension = true;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    parameters.extended_key_usages = match purpose {
        // Servers also connect to other servers, and sidecars also serve HTTPS and gRPC.
        Purpose::Server | Purpose::Client => {
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]
        }
        Purpose::CommandLine => vec![ExtendedKeyUsagePurpose::ClientAuth],
    };
    Ok(parameters)
}

/// Reads a CA, which signs certificates.
pub fn issuer(ca: &Path, key: &Path) -> anyhow::Result<Issuer<'static, KeyPair>> {
    let read = |path: &Path| {
        let missing = || format!("{}: cannot be read (create a CA with `lictor tls ca create`)", path.display());
        text_file::read_to_string(path).with_context(missing)
    };
    let ca_text = read(ca)?;
    let key_text = read(key)?;
    let key = KeyPair::from_pem(&key_text).with_context(|| format!("{}: contains no private key", key.display()))?;
    let public = key.public_key_raw().to_vec();
    let issuer =
        Issuer::from_ca_cert_pem(&ca_text, key).with_context(|| format!("{}: no certificate", ca.display()))?;

    let may_sign = issuer.key_usages().is_empty() || issuer.key_usages().contains(&KeyUsagePurpose::KeyCertSign);
    anyhow::ensure!(may_sign, "{}: not a CA certificate", ca.display());

    // The certificate contains its public key as raw bytes.
    let der = CertificateDer::from_pem_slice(ca_text.as_bytes())
        .with_context(|| format!("{}: no certificate", ca.display()))?;
    let matches_key = der.windows(public.len()).any(|window| window == public);
    anyhow::ensure!(matches_key, "{}: the certificate does not match the key", ca.display());
    Ok(issuer)
}

#[cfg(test)]
pub mod tests {
    use std::fs;

    use clap::Parser;
    use lictor_net::tls::{Settings, Tls, settings::Source};

    use super::{super::authority, *};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: CertificateFlags,
    }

    /// Runs the command in `directory` and returns its output.
    pub fn made(arguments: &[&str], directory: &Path) -> Result<String, String> {
        let line = Line::try_parse_from([&["create"], arguments].concat()).map_err(|error| error.to_string())?;
        let mut out = Vec::new();
        let code = create_in(&line.flags, directory, &mut out).map_err(|error| format!("{error:#}"))?;
        assert_eq!(code, ExitCode::SUCCESS);
        Ok(String::from_utf8(out).unwrap())
    }

    fn files(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    #[test]
    fn files_have_their_names_are_private_and_never_written_over() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let ca = authority::tests::made(&["--name-constraint", "--additional-name-constraint=example"], path).unwrap();
        assert_eq!(ca, "==> Saved consul-agent-ca.pem\n==> Saved consul-agent-ca-key.pem\n");
        let again = authority::tests::made(&[], path).unwrap_err();
        assert!(again.contains("consul-agent-ca.pem: already exists"), "{again}");
        made(&["--server", "--node=node-1", "--additional-ipaddress=10.0.0.1"], path).unwrap();
        made(&["--server", "--additional-dnsname=a.example"], path).unwrap();
        made(&["--client", "--dc=dc2"], path).unwrap();
        made(&["--cli"], path).unwrap();
        let expected = [
            "consul-agent-ca-key.pem",
            "consul-agent-ca.pem",
            "dc1-cli-consul-0-key.pem",
            "dc1-cli-consul-0.pem",
            "dc1-server-consul-0-key.pem",
            "dc1-server-consul-0.pem",
            "dc1-server-consul-1-key.pem",
            "dc1-server-consul-1.pem",
            "dc2-client-consul-0-key.pem",
            "dc2-client-consul-0.pem",
        ];
        assert_eq!(files(path), expected);
        for name in expected.iter().filter(|name| name.ends_with("-key.pem")) {
            let mode = fs::metadata(path.join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
        }
        // An agent accepts the files.
        let file = |name: &str| Source::new("file", path.join(name));
        let mut settings = Settings { verify_server_hostname: true, ..Settings::default() };
        settings.domain = "consul".into();
        settings.holder.node_name = "node-1".into();
        settings.internal_rpc.ca_file = Some(file("consul-agent-ca.pem"));
        let certificate = file("dc1-server-consul-0.pem");
        let key = file("dc1-server-consul-0-key.pem");
        settings.internal_rpc.pair = Some(lictor_net::tls::settings::Pair { certificate, key });
        assert!(Tls::open(&settings).unwrap().secures_rpc());
        settings.holder.node_name = "node-2".into();
        assert!(Tls::open(&settings).unwrap_err().to_string().contains("belongs to the server node-1, not to node-2"));
    }

    #[test]
    fn invalid_certificate_requests_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let error = made(&["--server"], path).unwrap_err();
        assert!(
            error.contains("consul-agent-ca.pem: cannot be read (create a CA with `lictor tls ca create`)"),
            "{error}"
        );
        authority::tests::made(&[], path).unwrap();
        authority::tests::made(&["--domain=other"], path).unwrap();
        let other = format!("--key={}", path.join("other-agent-ca-key.pem").display());
        for (arguments, expected) in [
            (&["--server", "--client"][..], "one purpose"),
            (&[], "give the purpose of the certificate"),
            (&["--client", "--node=a"], "-node: valid only for server certificates"),
            (&["--server", "--dc=../x"], "-dc: invalid name \"../x\""),
            (&["--server", "--additional-dnsname=ä"], "-additional-dnsname"),
            (&["--server", "--additional-ipaddress=x"], "invalid"),
            (&["--server", &other], "consul-agent-ca.pem: the certificate does not match the key"),
        ] {
            let error = made(arguments, path).unwrap_err();
            assert!(error.contains(expected), "{arguments:?}: {error}");
        }
        assert_eq!(files(path).len(), 4, "{:?}", files(path));
    }
}
