//! The addresses for clients whose templates find nothing at the start, such as that of a bridge which Docker creates later.

use std::sync::Arc;

use crate::{Config, ConfigError, Listen, host::Host, layer::Partial, sections::listen::listen};

#[derive(Debug, thiserror::Error)]
#[error("{0} finds no address on this host")]
pub struct EmptyTemplate(String);

/// The settings as they were written, to expand them again.
#[derive(Clone, Debug)]
pub struct LateAddresses(Arc<Partial>);

impl LateAddresses {
    /// Returns `None` if every template has found an address.
    pub(crate) fn of(given: &Partial, host: Host) -> Option<Self> {
        (!empty_templates(given, host).is_empty()).then(|| Self(Arc::new(given.clone())))
    }

    /// The templates that still find nothing.
    pub fn missing(&self) -> Vec<EmptyTemplate> {
        empty_templates(&self.0, Host::THIS)
    }

    /// The addresses of `config`, with the interfaces that the host has now.
    pub fn listen(&self, config: &Config) -> Result<Listen, ConfigError> {
        listen(&self.0, config.listen.bind, config.is_server(), Host::THIS)
    }
}

fn empty_templates(given: &Partial, host: Host) -> Vec<EmptyTemplate> {
    let Partial { client_addr, http_addr, https_addr, dns_addr, dns_encrypted_addr, grpc_addr, grpc_tls_addr, .. } =
        given;
    let settings = [client_addr, http_addr, https_addr, dns_addr, dns_encrypted_addr, grpc_addr, grpc_tls_addr];

    let mut empty = Vec::new();
    for piece in settings.into_iter().flatten().flat_map(|text| text.split_inclusive("}}")) {
        let Some(start) = piece.find("{{") else { continue };
        let template = &piece[start..];
        if host.expand("-client", template).is_ok_and(|addresses| addresses.trim().is_empty()) {
            empty.push(EmptyTemplate(template.into()));
        }
    }
    empty
}
