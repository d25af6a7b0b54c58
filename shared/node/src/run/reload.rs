//! Reloads the configuration.

use super::*;

impl<R: Role> Running<R> {
    /// Reloads the configuration and applies all settings that can change at runtime, or none of them.
    pub(super) fn reload(&mut self, notifier: &Notifier) -> Result<(), RoleError> {
        notifier.tell(State::Reloading);
        let result = self.read_again();
        notifier.tell(State::Ready);
        result
    }

    fn read_again(&mut self) -> Result<(), RoleError> {
        let result = Config::load(&self.configs.flags).map_err(RoleError::from).and_then(|new| {
            let certificates = self.tls.read(&new.tls)?;
            let tokens = own_tokens(&new)?;
            let dns = LoadedSettings::read(self.configs.started.dns.reloaded(&new.dns))?;
            self.agent.load_files(&new.services, &new.checks)?;
            self.tls.take(certificates);
            self.dns.apply(dns);
            Ok((new, tokens))
        });
        match result {
            Ok((new, tokens)) => {
                self.authority.set_own(tokens);
                self.watches.set(&new.watches);
                self.agent.set_docker_socket(new.docker.socket.clone());
                self.containers.set(new.docker.clone());
                self.level.set(&new.log.level);
                for setting in needs_restart(&self.configs.started, &new) {
                    tracing::warn!(setting, "changed setting requires a restart");
                }
                new.log_warnings();
                self.configs.current = Arc::new(new);
                self.role.reload(&self.configs.current);
                tracing::info!("configuration reloaded");
                Ok(())
            }
            Err(error) => {
                tracing::error!(%error, "configuration not reloaded; keeping the previous one");
                Err(error)
            }
        }
    }
}
