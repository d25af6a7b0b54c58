//! Reloads the configuration of a running node.

use std::sync::Arc;

use lictor_config::{Config, needs_restart};
use lictor_dns::LoadedSettings;
use lictor_doctor::{Symptom, SymptomKind};

use super::Running;
use crate::{
    RoleError,
    changed_files::named_files,
    notify::{Notifier, State},
    parts::{Fault, Part, dns_faults, without_secrets},
    settings::{agentless_settings, check_supported},
    tokens::own_tokens_in_time,
};

impl Running {
    /// Applies all settings that can change at runtime, or none of them. Logs the result.
    pub(super) async fn reload(&mut self, notifier: &Notifier) -> Result<(), RoleError> {
        notifier.report(State::Reloading);
        // Boxed, because the main loop would otherwise keep its memory.
        let result = Box::pin(self.load_and_apply()).await;
        match &result {
            Ok(()) => tracing::info!("configuration reloaded"),
            Err(error) => tracing::error!(%error, "configuration not reloaded; keeping the previous one"),
        }
        self.notices.set(SymptomKind::Reload, result.as_ref().err().map(symptom));
        self.retry_left_out().await;
        // Its caller may look for the result in the log.
        self.logger.flush();
        notifier.report(State::Ready);
        result
    }

    /// Why a successful reload may not have had the effect that its caller expects.
    pub(super) fn reload_warnings(&self) -> Vec<String> {
        let current = self.configs.current();
        let name = &current.node_name;
        let pending = needs_restart(&self.configs.started, &current).into_iter();
        let mut warnings: Vec<String> =
            pending.map(|setting| format!("{name} needs a restart to apply {setting}")).collect();
        let has_other_files = named_files(&self.configs.flags, &current).next().is_some()
            || current.dns.hosts_file.is_some()
            || current.dns.recursors_file.is_some();
        if self.configs.flags.files().next().is_none() && !has_other_files {
            warnings.push(format!("{name} reads no configuration files (start it with -config-dir)"));
        }
        warnings
    }

    async fn load_and_apply(&mut self) -> Result<(), RoleError> {
        self.configs.flags.check_files_respond()?;
        let new = Config::load(&self.configs.flags)?;
        check_supported(&new)?;
        let certificates = self.tls.read(&new.tls)?;
        let tokens = own_tokens_in_time(&new)?;
        let dns = LoadedSettings::read(self.configs.started.dns.reloaded(&new.dns));
        self.refuse_new(Part::ClientCertificates.faults(certificates.errors()))?;
        self.refuse_new(dns_faults(&dns))?;
        self.refuse_new(Part::FileCheck.faults(self.agent.waiting_checks(&new.services, &new.checks)))?;

        let _binding = self.binding_lock.clone().lock_owned().await;
        let sockets = self.serving.bind_added(&self.configs.current().service_proxy, &new.service_proxy).await?;

        // This is the last step that can fail, and the first that changes the node.
        if let Err(error) = self.agent.load_files(&new.services, &new.checks) {
            self.serving.close(sockets);
            return Err(error.into());
        }

        self.tls.apply(certificates);
        self.dns.apply(dns);
        self.authority.set_own(tokens);
        self.watches.set(&new.watches);
        self.agent.set_docker_socket(new.docker.socket.clone());
        self.agent.note_relaying(new.relays_for_other_hosts());
        self.agent.set_discards_output(new.values.discard_check_output);
        self.containers.set(new.docker.clone());
        self.agentless.reload(&agentless_settings(&new));
        self.logger.set_level(&new.log.level);
        self.serving.apply(&new.service_proxy, sockets);

        for setting in needs_restart(&self.configs.started, &new) {
            tracing::warn!(setting, "changed setting requires a restart");
        }
        new.log_warnings();

        self.role.reload(&new);
        self.configs.current.send_replace(Arc::new(new));
        Ok(())
    }

    /// A part that is already left out for the same reason has no state to lose, and must not hold back other changes.
    fn refuse_new(&self, faults: Vec<Fault>) -> Result<(), RoleError> {
        let known = self.left_out.borrow();
        faults.into_iter().find(|fault| !known.contains(fault)).map_or(Ok(()), |fault| Err(fault.into()))
    }
}

fn symptom(error: &RoleError) -> Symptom {
    let summary = "Agents keep their former settings, because their last reload has failed";
    Symptom::warning(SymptomKind::Reload, summary, "Remove the cause, and reload again").with(without_secrets(&**error))
}
