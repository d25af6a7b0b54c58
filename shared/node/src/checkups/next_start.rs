//! Tries each [part](crate::parts) as the next start will, with the files as they are now. It changes nothing.

use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
    sync::Arc,
    time::{Duration, Instant},
};

use lictor_agent::Agent;
use lictor_base::{
    file_stamp::FileStamps,
    reason::system_reason,
    tasks::{Tasks, detached},
    ticks::next_tick,
};
use lictor_config::{AgentFlags, Config, LogFile};
use lictor_dns::{DnsInterface, LoadedSettings};
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_net::tls::Tls;
use tokio::sync::{Mutex, watch};

use crate::{
    RoleError, StartCheck,
    changed_files::named_files,
    logging::file::RotatingFile,
    membership::keyring,
    parts::{Fault, Need, Part, by_part, dns_faults, without_secrets},
    pid_file::PidFile,
    settings::check_supported,
    sockets::Port,
    tokens::own_tokens,
    writable,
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
    pub ports: Arc<Mutex<()>>,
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
            loop {
                next_tick(POLL_INTERVAL).await;
                let next_start = shared.clone();
                last = detached("next-start", move || next_start.repeat(last)).await.ok();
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
                part.faults(cluster_addresses(config).find_map(|address| self.try_address(address).err()))
            }
            Part::DnsPort | Part::HttpPort | Part::GrpcPort | Part::EncryptedDnsPort | Part::ProxyPort => {
                self.try_ports(part, config)
            }
            Part::HostsFile | Part::RecursorsFile | Part::Zone => {
                dns_faults(dns).into_iter().filter(|fault| fault.part == part).collect()
            }
            Part::FileCheck => part.faults(self.agent.file_checks(&config.services, &config.checks).waiting),
        }
    }

    fn try_stored_data(&self, config: &Config) -> Result<(), RoleError> {
        (self.role.check_data)(config)?;
        keyring::check(config)?;
        own_tokens(config)?;
        Ok(config.data_dir.as_deref().map_or(Ok(()), lictor_agent::check_journal)?)
    }

    fn try_ports(&self, part: Part, config: &Config) -> Vec<Fault> {
        if self.left_out.borrow().iter().any(|fault| fault.part == part) {
            return Vec::new();
        }
        let error = |port: Port| match port {
            Port::HttpPath(path, _) => {
                let error = writable::directory(&path.with_file_name(".")).err()?;
                // A socket of systemd needs no permission.
                let is_missing = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
                is_missing.then(|| UnusableAddress(path.display().to_string(), error))
            }
            other => self.try_address(other.address()?).err(),
        };
        part.faults(Port::all(config).into_iter().filter(|port| port.part() == part).filter_map(error))
    }

    /// This process frees its own ports when it ends.
    fn try_address(&self, address: SocketAddr) -> Result<(), UnusableAddress> {
        // A reload must not find the port in use by this trial, or the trial by a reload.
        let _ports = self.ports.blocking_lock();
        let mut own: Vec<SocketAddr> = cluster_addresses(&self.started).collect();
        own.extend(Port::all(&self.started).iter().filter_map(Port::address));
        own.extend(self.current.borrow().service_proxy.ports.keys());
        if own.iter().any(|own| own.port() == address.port()) {
            return try_ip(address);
        }
        TcpListener::bind(address).map(drop).map_err(|error| UnusableAddress(address.to_string(), error))
    }
}

/// Fails if this host lacks the address.
fn try_ip(address: SocketAddr) -> Result<(), UnusableAddress> {
    let mut any_port = address;
    any_port.set_port(0);
    UdpSocket::bind(any_port).map(drop).map_err(|error| UnusableAddress(address.to_string(), error))
}

fn cluster_addresses(config: &Config) -> impl Iterator<Item = SocketAddr> {
    let listen = &config.listen;
    let mut addresses = vec![SocketAddr::new(listen.serf_lan_bind, listen.serf_lan)];
    if config.is_server() {
        addresses.push(SocketAddr::new(listen.bind, listen.server));
        addresses.push(SocketAddr::new(listen.serf_wan_bind, listen.serf_wan));
    }
    addresses.into_iter().filter(|address| address.port() != 0)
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
