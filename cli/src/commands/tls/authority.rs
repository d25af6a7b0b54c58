//! `lictor tls ca create`.

use std::{io, path::Path, process::ExitCode};

use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, KeyUsagePurpose, NameConstraints, SanType,
};

use super::{files, validated_name, validity_period};

/// Flags of `tls ca create`.
#[derive(Args, Debug)]
pub struct AuthorityFlags {
    /// Domain of the names in its certificates
    #[arg(long, value_name = "DOMAIN", default_value = "consul")]
    domain: String,
    /// Validity in days
    #[arg(long, value_name = "N", default_value_t = 1825)]
    days: i64,
    /// Name
    #[arg(long, value_name = "NAME")]
    common_name: Option<String>,
    /// ID of the cluster; adds the name spiffe://ID.consul
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Restrict the CA to names in the domain, localhost and -additional-name-constraint
    #[arg(long)]
    name_constraint: bool,
    /// Additional permitted domain; repeatable
    #[arg(long, value_name = "DOMAIN")]
    additional_name_constraint: Vec<String>,
}

/// Creates a CA.
///
/// # Errors
/// Invalid flags, or a CA exists already.
pub fn run(flags: &AuthorityFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    create_in(flags, Path::new("."), out)
}

fn create_in(flags: &AuthorityFlags, directory: &Path, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let domain = validated_name("-domain", &flags.domain)?;
    anyhow::ensure!(
        flags.name_constraint || flags.additional_name_constraint.is_empty(),
        "-additional-name-constraint: has no effect without -name-constraint"
    );

    let key = super::new_key()?;
    let mut parameters = base_parameters(flags.common_name.clone(), flags.days)?;
    if flags.name_constraint {
        let more =
            flags.additional_name_constraint.iter().map(|name| validated_name("-additional-name-constraint", name));
        let names = [Ok(domain), Ok("localhost")].into_iter().chain(more).collect::<anyhow::Result<Vec<_>>>()?;
        let permitted_subtrees = names.into_iter().map(|name| GeneralSubtree::DnsName(name.into())).collect();
        parameters.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    }
    if let Some(id) = &flags.cluster_id {
        let uri = format!("spiffe://{}.consul", validated_name("-cluster-id", id)?);
        parameters.subject_alt_names.push(SanType::URI(uri.try_into()?));
    }

    let certificate = parameters.self_signed(&key)?;
    let [certificate_path, key_path] = files::of_authority(directory, domain);
    files::write_pair([(&certificate_path, &certificate.pem()), (&key_path, &key.serialize_pem())])?;
    files::print_saved_files(out, directory, [&certificate_path, &key_path])?;
    Ok(ExitCode::SUCCESS)
}

/// A CA's certificate, valid for some days from now. Its name is random by default.
pub fn base_parameters(common_name: Option<String>, days: i64) -> anyhow::Result<CertificateParams> {
    let mut parameters = CertificateParams::default();
    (parameters.not_before, parameters.not_after) = validity_period(days)?;
    let common_name = common_name.unwrap_or_else(|| format!("Lictor Agent CA {:016x}", rand::random::<u64>()));
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages =
        vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(parameters)
}

#[cfg(test)]
pub mod tests {
    use clap::Parser;
    use rustls_pki_types::{CertificateDer, pem::PemObject};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: AuthorityFlags,
    }

    /// Runs the command in `directory` and returns its output.
    pub fn made(arguments: &[&str], directory: &Path) -> Result<String, String> {
        let line = Line::try_parse_from([&["create"], arguments].concat()).map_err(|error| error.to_string())?;
        let mut out = Vec::new();
        let code = create_in(&line.flags, directory, &mut out).map_err(|error| format!("{error:#}"))?;
        assert_eq!(code, ExitCode::SUCCESS);
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn a_ca_names_its_cluster() {
        let directory = tempfile::tempdir().unwrap();
        made(&["--cluster-id=4f2a-1"], directory.path()).unwrap();
        let certificate = std::fs::read(directory.path().join("consul-agent-ca.pem")).unwrap();
        let certificate = CertificateDer::from_pem_slice(&certificate).unwrap();
        let name = b"spiffe://4f2a-1.consul";
        assert!(certificate.windows(name.len()).any(|bytes| bytes == name));
    }

    #[test]
    fn invalid_certificate_requests_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        for (arguments, expected) in [
            (&["--days=0"][..], "-days: 0 is not between"),
            (&["--days=99999999"], "-days: 99999999"),
            (&["--domain=a/b"], "-domain: invalid name \"a/b\""),
            (&["--domain=a..b"], "-domain:"),
            (&["--cluster-id=a b"], "-cluster-id: invalid name \"a b\""),
            (&["--additional-name-constraint=a"], "without -name-constraint"),
        ] {
            let error = made(arguments, directory.path()).unwrap_err();
            assert!(error.contains(expected), "{arguments:?}: {error}");
        }
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
