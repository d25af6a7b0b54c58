//! Tries each [part](crate::parts) as the next start will, with the files as they are now. It changes nothing.

use std::{
    io,
    net::SocketAddr,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use lictor_agent::Agent;
use lictor_base::{
    reason::system_reason,
    tasks::{DetachedThread, Tasks},
    ticks::next_tick,
};
use lictor_config::{AgentFlags, Config, ConfigError, LateAddresses, LogFile};
use lictor_dns::{DnsInterface, LoadedSettings};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_net::tls::Tls;
use lictor_sys::{file_stamp::FileStamps, sockets, timed_files};
use tokio::sync::{Mutex, watch};

use crate::{
    RoleError, StartCheck,
    changed_files::named_files,
    logging::file::RotatingFile,
    membership::keyring,
    parts::{Fault, Need, Part, by_part, dns_faults, without_secrets},
    pid_file::PidFile,
    settings::check_supported,
    sockets::{Port, cluster_addresses},
    tokens::own_tokens,
};

/// How often it looks for changed files.
const POLL_INTERVAL: Duration = Duration::from_secs(4);
/// It also runs without them, because the host's addresses, directories and stored files may have changed.
const REPEAT_AFTER: Duration = Duration::from_secs(18);

pub(crate) struct NextStart {
    pub flags: AgentFlags,
    pub role: StartCheck,
    pub started: Arc<Config>,
    pub current: watch::Receiver<Arc<Config>>,
    pub left_out: watch::Receiver<Vec<Fault>>,
    pub binding_lock: Arc<Mutex<()>>,
    pub agent: Agent,
    pub tls: Arc<Tls>,
    pub dns: Arc<DnsInterface>,
}

struct Trial {
    time: Instant,
    stamps: FileStamps,
    /// Keeps an unchanged zone from being parsed again.
    dns: LoadedSettings,
    symptoms: Vec<Symptom>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {0}: {reason}", reason = system_reason(.1))]
struct UnusableAddress(String, io::Error);

impl NextStart {
    pub fn start(self, notices: Notices, tasks: &Tasks) {
        let shared = Arc::new(self);
        tasks.spawn_loop("trials of the next start", async move {
            let mut last = None;
            let mut thread = DetachedThread::new("next-start");
            loop {
                next_tick(POLL_INTERVAL).await;
                let next_start = shared.clone();
                last = thread.run(move || next_start.repeat(last)).await.ok();
                if let Some(trial) = &last {
                    notices.set(SymptomKind::NextStart, trial.symptoms.clone());
                }
            }
        });
    }

    /// Blocks.
    fn repeat(&self, last: Option<Trial>) -> Trial {
        let current = self.current.borrow().clone();
        let served = self.dns.files();
        let stamps = FileStamps::of(named_files(&self.flags, &current).chain(served.zone_paths().cloned()));
        let tried = match last {
            Some(last) if last.symptoms.is_empty() && last.stamps == stamps && last.time.elapsed() < REPEAT_AFTER => {
                return last;
            }
            Some(last) => last.dns,
            None => served.clone(),
        };

        let mut faults = Vec::new();
        let config = self.load_config(&current).unwrap_or_else(|error| {
            faults.push(Fault { part: Part::Settings, reason: without_secrets(&*error) });
            current
        });
        let dns = LoadedSettings::read_changed(config.dns.clone(), &[&served, &tried]);
        faults.extend(Part::ALL.iter().flat_map(|part| self.try_part(*part, &config, &dns)));

        // Other findings have what fails already.
        faults.retain(|fault| {
            !self.left_out.borrow().contains(fault) && served.problems().all(|known| known.message != fault.reason)
        });
        let symptoms = by_part(&faults).map(|(part, reasons)| symptom(part, &config).with(reasons)).collect();
        Trial { time: Instant::now(), stamps, dns, symptoms }
    }

    fn load_config(&self, current: &Arc<Config>) -> Result<Arc<Config>, RoleError> {
        self.flags.check_files_respond()?;
        // A pipe can be read only once.
        let has_pipe = self.flags.present_files().iter().any(|path| path.exists() && !path.is_file() && !path.is_dir());
        if has_pipe { Ok(current.clone()) } else { (self.role.load_config)(self.flags.clone()).map(Arc::new) }
    }

    fn try_part(&self, part: Part, config: &Config, dns: &LoadedSettings) -> Vec<Fault> {
        let of_result = |result: Result<(), RoleError>| result.err().iter().map(|error| part.fault(&**error)).collect();
        let of_log =
            |file: &Option<LogFile>| part.faults(file.as_ref().and_then(|file| RotatingFile::check(file).err()));
        match part {
            Part::Settings => of_result(check_supported(config)),
            Part::Certificates => match self.tls.read(&config.tls) {
                Ok(loaded) => Part::ClientCertificates.faults(loaded.errors()),
                Err(error) => part.faults([error]),
            },
            // They are read with the other certificates.
            Part::ClientCertificates => Vec::new(),
            Part::AuditLog => of_log(&config.audit),
            Part::LogFile => of_log(&config.log.file),
            Part::PidFile => part.faults(config.pid_file.as_deref().and_then(|path| PidFile::check(path).err())),
            Part::StoredData => of_result(self.try_stored_data(config)),
            Part::ClusterPort => {
                part.faults(cluster_addresses(config).find_map(|address| self.try_address(address, bind_both).err()))
            }
            Part::DnsPort | Part::HttpPort | Part::GrpcPort | Part::EncryptedDnsPort | Part::ProxyPort => {
                self.try_ports(part, config)
            }
            Part::HostsFile | Part::RecursorsFile | Part::Zone => part.select(dns_faults(dns)),
            Part::LateAddress => part.faults(config.late_addresses.iter().flat_map(LateAddresses::missing)),
            Part::FileCheck => part.faults(self.agent.waiting_checks(&config.services, &config.checks)),
        }
    }

    fn try_stored_data(&self, config: &Config) -> Result<(), RoleError> {
        if let Some(path) = &config.data_dir {
            timed_files::check_responds(path)
                .map_err(|reason| ConfigError::Unreadable { path: path.clone(), reason })?;
        }
        (self.role.check_data)(config)?;
        keyring::check(config)?;
        own_tokens(config)?;
        Ok(config.data_dir.as_deref().map_or(Ok(()), lictor_agent::check_journal)?)
    }

    fn try_ports(&self, part: Part, config: &Config) -> Vec<Fault> {
        if self.left_out.borrow().iter().any(|fault| fault.part == part) {
            return Vec::new();
        }
        let ports = Port::all(config).into_iter().filter(|port| port.part() == part);
        ports.filter_map(|port| self.try_port(&port, config).err()).collect()
    }

    fn try_port(&self, port: &Port, config: &Config) -> Result<(), Fault> {
        port.check_reserved(config)?;
        let tried = match port {
            Port::HttpPath(path, _) => try_socket_path(path),
            Port::Dns(address) => self.try_address(*address, bind_both),
            Port::DnsQuic(address) => self.try_address(*address, bind_udp),
            other => other.address().map_or(Ok(()), |address| self.try_address(address, bind_tcp)),
        };
        tried.map_err(|error| port.part().fault(&error))
    }

    fn try_address(&self, address: SocketAddr, bind: fn(SocketAddr) -> io::Result<()>) -> Result<(), UnusableAddress> {
        // A reload must not find the port in use by this trial, or the trial by a reload.
        let _binding = self.binding_lock.blocking_lock();
        let mut own: Vec<SocketAddr> = cluster_addresses(&self.started).collect();
        own.extend(Port::all(&self.started).iter().filter_map(Port::address));
        own.extend(self.current.borrow().service_proxy.ports.keys());

        // This process frees its own ports when it ends, so the host only needs to have the address.
        let is_own = own.iter().any(|own| own.port() == address.port());
        let bound = if is_own { bind_udp(SocketAddr::new(address.ip(), 0)) } else { bind(address) };
        bound.map_err(|error| UnusableAddress(address.to_string(), error))
    }
}

fn bind_tcp(address: SocketAddr) -> io::Result<()> {
    sockets::listen_tcp(address).map(drop)
}

fn bind_udp(address: SocketAddr) -> io::Result<()> {
    sockets::bind_udp(address).map(drop)
}

fn bind_both(address: SocketAddr) -> io::Result<()> {
    bind_tcp(address).and(bind_udp(address))
}

/// Needs only the directory, because systemd may create the socket.
fn try_socket_path(path: &Path) -> Result<(), UnusableAddress> {
    timed_files::metadata(&path.with_file_name("."))
        .map(drop)
        .map_err(|error| UnusableAddress(path.display().to_string(), error))
}

fn symptom(part: Part, config: &Config) -> Symptom {
    let name = part.name();
    let need = part.need(config);
    let summary = match need {
        Need::Essential => format!("The next start of agents will fail, because of {name}"),
        Need::OneAddress => format!("The next start of agents may fail, because of {name}"),
        Need::Optional => format!("After their next start, agents will run without {name}"),
    };
    let remedy = "Remove the cause before they restart. Until then, they use what they have loaded";
    Symptom::warning(SymptomKind::NextStart, &summary, remedy).urgent_if(need != Need::Optional)
}
