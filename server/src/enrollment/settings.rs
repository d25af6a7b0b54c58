//! The settings and gossip keys that a host gets from the servers.

use lictor_config::Config;
use lictor_gossip::{MemberStatus, tags};
use lictor_proto::internal::{GossipAccess, NodeSettings};

use super::EnrollmentService;

impl EnrollmentService {
    /// The settings without tokens.
    pub(super) fn common_settings(&self) -> NodeSettings {
        let Config { datacenter, gossip, tls, .. } = &*self.config;
        let acl = self.authority.settings();
        NodeSettings {
            datacenter: datacenter.clone(),
            primary_datacenter: acl.primary_datacenter.to_string(),
            retry_join: self.live_servers(),
            encrypt: self.pool.encryption_key().unwrap_or_default(),
            encrypt_verify_incoming: gossip.verify_incoming,
            encrypt_verify_outgoing: gossip.verify_outgoing,
            verify_server_hostname: tls.verify_server_hostname,
            acl_enabled: acl.enabled,
            acl_allows_by_default: acl.allows_by_default,
            acl_key_list_policy: acl.key_list_policy,
            ..NodeSettings::default()
        }
    }

    /// `None` unless this server gossips with a majority: it may have missed a rotation itself.
    pub(super) fn gossip_access(&self) -> Option<GossipAccess> {
        let servers = self.live_servers();
        let has_majority = 2 * servers.len() > self.consensus.servers().len();
        has_majority.then(|| GossipAccess { keys: self.pool.own_keyring().reveal(), servers })
    }

    /// The gossip addresses of the live servers.
    fn live_servers(&self) -> Vec<String> {
        let members = self.pool.members();
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
        let servers = alive.filter(|member| tags::server_address(member, &self.config.datacenter).is_some());
        servers.map(|member| member.address.to_string()).collect()
    }
}
