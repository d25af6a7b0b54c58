//! Keeps registrations alive through the rotation of their tokens.
//!
//! The registry keeps a service whose token is deleted. But once the node has left, the service is new again, and needs a valid one. So
//! a registration follows the token of its heartbeats, and `lictor doctor` names those that could not return.

use std::collections::HashMap;

use lictor_acl::{Authority, Credential, Denial, Level, Resource, Rights, authorize_service};
use lictor_registry::model::{Key, ServiceId, mesh::SIDECAR_SUFFIX};

use crate::{
    Agent,
    local_table::{LocalTable, is_node_group},
};

impl LocalTable {
    /// Lets a group, and the proxy that was registered with it, take the token of a heartbeat. Returns whether the group has done so.
    pub(super) fn follow_token(&mut self, group: &Key, token: &Credential, authority: &Authority) -> bool {
        if !self.takes_token(group, token, authority) {
            return false;
        }
        let proxy = Key::new(&format!("{group}{SIDECAR_SUFFIX}"));
        if self.token(&proxy) == self.token(group) && self.takes_token(&proxy, token, authority) {
            self.replace_token(&proxy, token.clone());
        }
        self.replace_token(group, token.clone());
        true
    }

    fn takes_token(&self, group: &Key, token: &Credential, authority: &Authority) -> bool {
        let current = self.token(group);
        if current == *token || self.takes_node_health(group) {
            return false;
        }
        // Without an accessor, nobody has checked the token: access control is off, or `down_policy` applies.
        let Some(caller) = authority.identify_locally(token).filter(|caller| caller.accessor.is_some()) else {
            return false;
        };
        if !self.may_register(group, &caller.rights) {
            return false;
        }

        if self.has_token_of_settings(group) {
            return self.rejections.contains_key(group);
        }
        // An operator's report must not leave a powerful token on the disk, or lend it to the application's later changes.
        let is_powerful = self.may_write_node(&caller.rights) || caller.rights.allow(Resource::Acl, Level::Write, "");
        if token.is_none() || is_powerful {
            let present = self.credentials_for_return(group, &authority.own());
            let mut present = present.iter().filter_map(|present| authority.identify_locally(present));
            return !present.any(|present| self.may_register(group, &present.rights));
        }
        true
    }

    fn may_register(&self, group: &Key, rights: &Rights) -> bool {
        match self.services.get(group) {
            Some(service) => authorize_service(rights, service).is_ok(),
            None => is_node_group(group) && self.may_write_node(rights),
        }
    }

    fn may_write_node(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Node, Level::Write, &self.node.name)
    }
}

impl Agent {
    /// The services that no token of this agent could register again, each with the reason. It omits those that the servers
    /// [reject](Self::rejections) already, and those with a token that cannot be checked now.
    pub async fn services_without_token(&self) -> Vec<(ServiceId, Denial)> {
        let authority = &self.inner.authority;
        let mut denied = Vec::new();
        if !authority.is_enabled() {
            return denied;
        }

        // An unknown token costs a request to the servers.
        let mut callers = HashMap::new();
        'services: for service in self.services() {
            if self.rejection(&service.id).is_some() {
                continue;
            }
            let credentials = self.inner.local().credentials_for_return(&service.id.key(), &authority.own());
            let mut first_denial = None;
            for credential in credentials {
                let secret = credential.expose();
                if !callers.contains_key(secret) {
                    callers.insert(secret.to_owned(), authority.identify(&credential).await);
                }
                match callers[secret].clone().and_then(|caller| authorize_service(&caller.rights, &service)) {
                    Ok(()) | Err(Denial::Unknown(_)) => continue 'services,
                    Err(denial) => first_denial = first_denial.or(Some(denial)),
                }
            }
            denied.extend(first_denial.map(|denial| (service.id.clone(), denial)));
        }
        denied
    }
}
