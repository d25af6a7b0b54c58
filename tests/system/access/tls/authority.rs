//! A certificate authority created with `lictor tls`, and expired certificates, which the command cannot create.

use std::{
    fs,
    path::{Path, PathBuf},
};

use lictor_tests::{binary, child};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use tempfile::TempDir;

/// The files of a certificate and its key.
#[derive(Clone, Debug)]
pub struct Pair {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

pub struct Authority {
    directory: TempDir,
}

impl Authority {
    pub fn new() -> Self {
        let authority = Self { directory: tempfile::tempdir().unwrap() };
        authority.lictor(&["ca", "create"]);
        authority
    }

    fn lictor(&self, arguments: &[&str]) -> String {
        let mut command = child::command(binary::path("lictor"));
        let output = command.current_dir(self.directory.path()).arg("tls").args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn ca(&self) -> PathBuf {
        self.path("consul-agent-ca.pem")
    }

    /// Creates a certificate with `lictor tls cert create` and these flags.
    pub fn issue(&self, flags: &[&str]) -> Pair {
        let printed = self.lictor(&[&["cert", "create"], flags].concat());
        let saved: Vec<&str> = printed.lines().filter_map(|line| line.strip_prefix("==> Saved ")).collect();
        let [certificate, key] = saved[..] else { panic!("{printed}") };
        Pair { certificate: self.path(certificate), key: self.path(key) }
    }

    /// Creates a certificate for `name` that expired on the last day of `year`.
    pub fn issue_until(&self, name: &str, year: i32) -> Pair {
        let read = |name: &str| fs::read_to_string(self.path(name)).unwrap();
        let key = KeyPair::from_pem(&read("consul-agent-ca-key.pem")).unwrap();
        let issuer = Issuer::from_ca_cert_pem(&read("consul-agent-ca.pem"), key).unwrap();
        let mut parameters = CertificateParams::new(vec![name.to_owned()]).unwrap();
        parameters.not_before = rcgen::date_time_ymd(2000, 1, 1);
        parameters.not_after = rcgen::date_time_ymd(year, 12, 31);
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &issuer).unwrap();
        let pair = Pair {
            certificate: self.path(&format!("{name}-{year}.pem")),
            key: self.path(&format!("{name}-{year}-key.pem")),
        };
        fs::write(&pair.certificate, certificate.pem()).unwrap();
        fs::write(&pair.key, key.serialize_pem()).unwrap();
        pair
    }
}

impl Pair {
    /// Copies the certificate and key to `own.pem` and `own-key.pem` in a directory, replacing existing files.
    pub fn put_into(&self, directory: &Path) {
        for (from, name) in [(&self.certificate, "own.pem"), (&self.key, "own-key.pem")] {
            let beside = directory.join("own.new");
            fs::copy(from, &beside).unwrap();
            fs::rename(&beside, directory.join(name)).unwrap();
        }
    }
}
