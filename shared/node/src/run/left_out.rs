//! Tries the optional [parts](crate::parts) again that could not start, and reports them.

use std::time::Duration;

use lictor_doctor::{Symptom, SymptomKind};

use super::Running;
use crate::parts::{Fault, Part, by_part, dns_faults};

pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);

impl Running {
    /// Whether [`Self::retry_left_out`] may find a change.
    pub(super) fn may_lack_parts(&self) -> bool {
        !self.left_out.borrow().is_empty() || self.agent.has_attached_checks()
    }

    /// Starts what can start now.
    pub(super) async fn retry_left_out(&mut self) {
        self.serving.retry(&self.configs.started).await;
        self.dns.set_listeners(self.serving.dns_addresses());
        let faults = Part::ALL.iter().flat_map(|part| self.retry(*part)).collect();
        self.report(faults);
    }

    /// Returns why the part is still left out.
    fn retry(&mut self, part: Part) -> Vec<Fault> {
        let config = self.configs.current();
        match part {
            Part::Settings | Part::Certificates | Part::AuditLog | Part::StoredData | Part::ClusterPort => Vec::new(),
            Part::DnsPort
            | Part::HttpPort
            | Part::GrpcPort
            | Part::EncryptedDnsPort
            | Part::ProxyPort
            | Part::LateAddress => part.select(self.serving.faults()),
            Part::ClientCertificates => {
                self.tls.retry_left_out();
                part.faults(self.tls.left_out())
            }
            Part::LogFile => part.faults(self.logger.open_file().err()),
            Part::PidFile => part.faults(self.pid_file.as_mut().and_then(|file| file.write().err())),
            // DNS and the agent start these by themselves.
            Part::HostsFile | Part::RecursorsFile | Part::Zone => part.select(dns_faults(&self.dns.files())),
            Part::FileCheck => part.faults(self.agent.waiting_checks(&config.services, &config.checks)),
        }
    }

    fn report(&self, faults: Vec<Fault>) {
        let former = self.left_out.send_replace(faults.clone());
        for Fault { part, reason } in faults.iter().filter(|fault| !former.contains(fault)) {
            tracing::error!(part = part.name(), %reason, "running without a part; retrying");
        }
        for (part, _) in by_part(&former).filter(|(part, _)| faults.iter().all(|fault| fault.part != *part)) {
            tracing::info!(part = part.name(), "part is no longer left out");
        }

        let remedy = "Remove the cause. The agents try again every few seconds, and need no restart";
        let symptom = |(part, reasons): (Part, String)| {
            Symptom::error(SymptomKind::LeftOut, &format!("Agents run without {}", part.name()), remedy).with(reasons)
        };
        self.notices.set(SymptomKind::LeftOut, by_part(&faults).map(symptom));
    }
}
