//! Reads the files that the settings name: zones, the hosts file, and the file with recursors.

use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use hickory_proto::rr::Name;
use lictor_base::{file_stamp::FileStamp, reason::system_reason};
use lictor_config::dns::Settings;
use lictor_net::resolve::{Hosts, listed_servers, read_text};

use crate::local::{InvalidZone, LocalNames, Zone};

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{setting}: cannot read {}: {}", path.display(), system_reason(reason))]
    Unreadable { setting: &'static str, path: PathBuf, reason: io::Error },
    #[error("{}:{line}: {problem}", path.display())]
    Invalid { path: PathBuf, line: usize, problem: Box<dyn std::error::Error + Send + Sync> },
}

/// Settings, with the content of their files.
#[derive(Clone)]
pub struct LoadedSettings {
    pub(crate) settings: Settings,
    pub(crate) local: LocalNames,
    /// The name servers in `recursors_file`.
    pub(crate) name_servers: Vec<IpAddr>,
    /// From before the files were read.
    pub(crate) stamps: Stamps,
    /// Why a followed file has kept its former content.
    pub(crate) error: Option<Arc<FileError>>,
}

/// The state of the files whose changes the agent follows.
pub(crate) type Stamps = [Option<FileStamp>; 2];

pub(crate) fn stamps(settings: &Settings) -> Stamps {
    [&settings.hosts_file, &settings.recursors_file].map(|path| FileStamp::of(path.as_ref()?))
}

impl LoadedSettings {
    /// Reads all files. The file with recursors may be missing, because the network may not be up yet.
    pub fn read(settings: Settings) -> Result<Self, FileError> {
        let stamps = stamps(&settings);
        let zones = settings.zone_files.iter().map(|(origin, path)| zone(origin, path)).collect::<Result<_, _>>()?;
        let local = LocalNames { hosts: hosts(&settings)?, zones };
        Ok(Self { local, name_servers: name_servers(&settings)?, stamps, error: None, settings })
    }

    /// Reads the followed files again. An unusable file keeps its former content.
    pub(crate) fn refreshed(&self) -> Self {
        let mut new = Self { stamps: stamps(&self.settings), error: None, ..self.clone() };
        let mut report = |error: FileError| {
            tracing::warn!(%error, "DNS: keeping the former content of a file");
            new.error = Some(Arc::new(error));
        };
        new.local.hosts = hosts(&self.settings).map_err(&mut report).unwrap_or(new.local.hosts);
        new.name_servers = name_servers(&self.settings).map_err(&mut report).unwrap_or(new.name_servers);
        new
    }
}

fn text(setting: &'static str, path: &Path) -> Result<String, FileError> {
    read_text(path).map_err(|reason| FileError::Unreadable { setting, path: path.into(), reason })
}

fn zone(origin: &Name, path: &Path) -> Result<Zone, FileError> {
    let invalid =
        |InvalidZone { line, problem }| FileError::Invalid { path: path.into(), line, problem: problem.into() };
    Zone::parse(origin, &text("dns_config.zone_files", path)?).map_err(invalid)
}

fn hosts(settings: &Settings) -> Result<Option<Arc<Hosts>>, FileError> {
    let Some(path) = &settings.hosts_file else { return Ok(None) };
    match Hosts::parse(&text("dns_config.hosts_file", path)?) {
        (hosts, None) => Ok(Some(Arc::new(hosts))),
        (_, Some(line)) => Err(FileError::Invalid { path: path.clone(), line: line.number, problem: line.into() }),
    }
}

fn name_servers(settings: &Settings) -> Result<Vec<IpAddr>, FileError> {
    let Some(path) = &settings.recursors_file else { return Ok(Vec::new()) };
    match text("dns_config.recursors_file", path) {
        Err(FileError::Unreadable { reason, .. }) if reason.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        text => Ok(listed_servers(&text?)),
    }
}
