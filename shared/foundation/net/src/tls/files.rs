//! Reads certificates and keys from PEM files (RFC 7468) and detects changes of the files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_base::text_file;
use lictor_sys::files::{Identity, identity, is_exposed};
use lictor_sys::timed_files;
use rustls::{
    RootCertStore,
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject},
    },
};

use super::settings::{Interface, Settings, Source};

/// Size limit of a file. A bundle of all public CAs has a quarter of a megabyte.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Why TLS cannot be set up, with the setting, the file and the problem.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {}: {problem}", path.display())]
pub struct TlsError {
    key: String,
    path: PathBuf,
    problem: String,
}

impl TlsError {
    pub(super) fn new(source: &Source, problem: impl Into<String>) -> Self {
        Self { key: source.key.clone(), path: source.path.clone(), problem: problem.into() }
    }
}

/// Reads the certificates in a file, at least one.
pub fn certificates(source: &Source) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = certificates_in(&read(source, &source.path)?)
        .map_err(|error| TlsError::new(source, format!("is not a PEM file: {error}")))?;
    if found.is_empty() {
        return Err(TlsError::new(source, "contains no certificate (expected PEM with -----BEGIN CERTIFICATE-----)"));
    }
    Ok(found)
}

/// Reads the private key in a file.
pub fn key(source: &Source) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = read(source, &source.path)?;
    PrivateKeyDer::from_pem_slice(&text).map_err(|error| {
        TlsError::new(source, format!("contains no readable private key: {error} (expected PEM without a password)"))
    })
}

pub fn warn_of_exposed_keys(settings: &Settings) {
    for source in settings.interfaces().flat_map(|interface| &interface.pair).map(|pair| &pair.key) {
        if timed_files::access(&source.path, is_exposed).unwrap_or(false) {
            let path = source.path.display();
            tracing::warn!(setting = source.key, %path, "private key is readable by other users (run chmod 600, or icacls on Windows)");
        }
    }
}

/// A CA certificate and its file.
pub type Authority = (CertificateDer<'static>, PathBuf);

/// Reads the trusted CAs from the file and the directory.
pub fn authorities(interface: &Interface) -> Result<(RootCertStore, Vec<Authority>), TlsError> {
    let mut roots = RootCertStore::empty();
    let mut found = Vec::new();
    let mut add = |source: &Source, certificate: CertificateDer<'static>, path: &Path| {
        let unusable = |error| TlsError::new(source, format!("{}: not a CA certificate: {error}", path.display()));
        roots.add(certificate.clone()).map_err(unusable)?;
        found.push((certificate, path.to_owned()));
        Ok(())
    };

    if let Some(source) = &interface.ca_file {
        for certificate in certificates(source)? {
            add(source, certificate, &source.path)?;
        }
    }

    if let Some(source) = &interface.ca_path {
        let mut any = false;
        for path in files_in(source)? {
            // The directory may contain other files.
            for certificate in certificates_in(&read(source, &path)?).unwrap_or_default() {
                any = true;
                add(source, certificate, &path)?;
            }
        }
        if !any {
            return Err(TlsError::new(source, "contains no file with a certificate"));
        }
    }
    Ok((roots, found))
}

fn certificates_in(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    CertificateDer::pem_slice_iter(text).collect()
}

fn files_in(source: &Source) -> Result<Vec<PathBuf>, TlsError> {
    let unreadable = |error: io::Error| TlsError::new(source, format!("cannot be read: {error}"));
    let list = |folder: &Path| {
        let entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
        Ok(entries.into_iter().map(|entry| entry.path()).filter(|path| path.is_file()).collect())
    };
    let mut files: Vec<PathBuf> = timed_files::access(&source.path, list).map_err(unreadable)?;
    files.sort();
    Ok(files)
}

fn read(source: &Source, path: &Path) -> Result<Vec<u8>, TlsError> {
    let unreadable = |error: io::Error| {
        let place = if path == source.path { String::new() } else { format!("{}: ", path.display()) };
        TlsError::new(source, format!("{place}cannot be read: {error}"))
    };
    let metadata = timed_files::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(TlsError::new(source, format!("is not a file of at most {} MiB", FILE_BYTES_MAX >> 20)));
    }
    timed_files::access(path, |path| text_file::read(path)).map_err(unreadable)
}

/// A file and its version; `None` if the file does not exist.
pub type Stamp = (PathBuf, Option<FileVersion>);

/// Changes with a file's content. Unlike `lictor_sys::file_stamp`, it ignores changes of the owner and the mode.
#[derive(PartialEq, Eq)]
pub struct FileVersion {
    modified: i128,
    size: u64,
    inode: u64,
}

/// The stamps of all files of an interface.
pub fn stamps(interface: &Interface) -> Vec<Stamp> {
    let pair = interface.pair.iter().flat_map(|pair| [&pair.certificate, &pair.key]);
    let single = pair.chain(&interface.ca_file).map(|source| source.path.clone());
    let in_directory = interface.ca_path.iter().flat_map(|source| files_in(source).unwrap_or_default());
    let stamped = single.chain(in_directory).map(|path| {
        let version = version(&path);
        (path, version)
    });
    stamped.collect()
}

fn version(path: &Path) -> Option<FileVersion> {
    let Identity { modified, size, inode, .. } = timed_files::access(path, identity).ok()?;
    Some(FileVersion { modified, size, inode })
}
