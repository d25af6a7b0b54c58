//! Tries the optional [parts](crate::parts) again that could not start, and reports them.

use std::time::Duration;

use lictor_doctor::{Symptom, SymptomKind};

use super::Running;
use crate::parts::{Fault, Part, by_part, dns_faults};

pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);

impl Running {
    /// Starts what can start now. DNS follows its files by itself.
    pub(super) async fn retry_left_out(&mut self) {
        self.tls.retry_left_out();
        let faults = [
            Part::LogFile.faults(self.level.open_file().err()),
            Part::PidFile.faults(self.pid_file.as_mut().and_then(|file| file.write().err())),
            Part::ClientCertificates.faults(self.tls.left_out()),
            self.serving.retry().await,
            dns_faults(&self.dns.files()),
            self.retry_file_checks(),
        ];
        self.report(faults.concat());
    }

    fn retry_file_checks(&mut self) -> Vec<Fault> {
        if self.waiting_checks.is_empty() {
            return Vec::new();
        }
        let config = self.configs.current();
        let checks = self.agent.file_checks(&config.services, &config.checks);
        if checks.waiting != self.waiting_checks {
            if let Err(error) = self.agent.load_files(&config.services, &checks.ready) {
                return Part::FileCheck.faults([error]);
            }
            self.waiting_checks.clone_from(&checks.waiting);
        }
        Part::FileCheck.faults(checks.waiting)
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
