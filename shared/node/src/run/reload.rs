//! Reloads the configuration of a running node.

use std::sync::Arc;

use lictor_config::{Config, needs_restart};
use lictor_dns::LoadedSettings;

use super::Running;
use crate::{
    RoleError,
    notify::{Notifier, State},
    service_proxy,
    settings::agentless_settings,
    tokens::own_tokens,
};

impl Running {
    /// Applies all settings that can change at runtime, or none of them. Logs the result.
    pub(super) fn reload(&mut self, notifier: &Notifier) -> Result<(), RoleError> {
        notifier.report(State::Reloading);
        let result = self.load_and_apply();
        match &result {
            Ok(()) => tracing::info!("configuration reloaded"),
            Err(error) => tracing::error!(%error, "configuration not reloaded; keeping the previous one"),
        }
        notifier.report(State::Ready);
        result
    }

    fn load_and_apply(&mut self) -> Result<(), RoleError> {
        let new = Config::load(&self.configs.flags)?;
        let certificates = self.tls.read(&new.tls)?;
        let tokens = own_tokens(&new)?;
        let dns = LoadedSettings::read(self.configs.started.dns.reloaded(&new.dns))?;
        service_proxy::check_feature(&new)?;
        let proxy_sockets = self.proxy.bind_new(&new.service_proxy)?;

        // This is the last step that can fail, and the first that changes the node.
        self.agent.load_files(&new.services, &new.checks)?;

        self.tls.apply(certificates);
        self.dns.apply(dns);
        self.authority.set_own(tokens);
        self.watches.set(&new.watches);
        self.agent.set_docker_socket(new.docker.socket.clone());
        self.containers.set(new.docker.clone());
        self.agentless.reload(&agentless_settings(&new));
        self.level.set(&new.log.level);
        if service_proxy::IS_BUILT {
            self.proxy.apply(&new.service_proxy, proxy_sockets, &mut self.listeners);
        }

        for setting in needs_restart(&self.configs.started, &new) {
            tracing::warn!(setting, "changed setting requires a restart");
        }
        new.log_warnings();

        self.configs.current = Arc::new(new);
        self.role.reload(&self.configs.current);
        Ok(())
    }
}
