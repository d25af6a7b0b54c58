//! `lictor tls`: creates a private certificate authority, and certificates for servers, sidecars and the command line.
//!
//! It sends no requests. Keys are ECDSA on P-256, in files of mode 0600 in the current
//! directory, with the names that Consul's command uses. Existing files are never overwritten.
//! `authority` creates a CA, `certificate` issues certificates, `renewal` renews them, `files` writes them.

pub mod authority;
pub mod certificate;
mod files;
mod renewal;

use std::{io, process::ExitCode};

use clap::Subcommand;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use time::{Duration, OffsetDateTime};

/// What to make.
#[derive(Debug, Subcommand)]
pub enum TlsCommand {
    /// Manage certificate authorities
    #[command(subcommand)]
    Ca(CaCommand),
    /// Manage certificates
    #[command(subcommand)]
    Cert(CertCommand),
}

/// What to do with a CA.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Create a CA: DOMAIN-agent-ca.pem and DOMAIN-agent-ca-key.pem
    Create(authority::AuthorityFlags),
}

/// What to do with certificates.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Create a certificate and its key: DATACENTER-server-DOMAIN-0.pem, or the next free number
    Create(certificate::CertificateFlags),
    /// Renew a certificate: the new one has the same names and the same key, and the next free number
    Renew(renewal::RenewalFlags),
}

/// Runs the command.
///
/// # Errors
/// Invalid flags, a file that exists already or does not belong to a CA, or a directory that cannot be written to.
pub fn run(command: TlsCommand, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    match command {
        TlsCommand::Ca(CaCommand::Create(flags)) => authority::run(&flags, out),
        TlsCommand::Cert(CertCommand::Create(flags)) => certificate::run(&flags, out),
        TlsCommand::Cert(CertCommand::Renew(flags)) => renewal::run(&flags, out),
    }
}

/// A key on P-256, as Consul makes them. The library's default has slower handshakes, and some clients lack it.
pub fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Maximum validity of a certificate in days: a century.
const MAX_DAYS: i64 = 36_525;
/// Certificates are valid from this long ago, because the clocks of other hosts may be slow.
const CLOCK_SKEW: Duration = Duration::minutes(5);

/// The start and end of a validity of this many days.
fn validity_period(days: i64) -> anyhow::Result<(OffsetDateTime, OffsetDateTime)> {
    anyhow::ensure!((1..=MAX_DAYS).contains(&days), "-days: {days} is not between 1 and {MAX_DAYS}");
    let now = OffsetDateTime::now_utc();
    Ok((now - CLOCK_SKEW, now + Duration::days(days)))
}

/// Checks a domain or datacenter that becomes a part of certificate names and file names.
fn validated_name<'t>(flag: &str, text: &'t str) -> anyhow::Result<&'t str> {
    let text = text.trim_end_matches('.');
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_valid = !text.is_empty() && text.chars().all(allowed) && text.split('.').all(|label| !label.is_empty());
    anyhow::ensure!(
        is_valid,
        "{flag}: invalid name {text:?} (use letters, digits, dashes and underscores, separated by dots)"
    );
    Ok(text)
}
