//! The settings, tokens and gossip keys that a host gets from the servers.

use std::sync::Arc;

use lictor_acl::host_token::{self, HostToken, Purpose};
use lictor_backend::forward::AskError;
use lictor_base::time::Time;
use lictor_config::Config;
use lictor_gossip::{MemberStatus, tags};
use lictor_proto::internal::{GossipAccess, NodeSettings};
use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::{AccessToken, Grants, NodeIdentity, Secret},
    state::AccessRow,
};
use uuid::Uuid;

use super::EnrollmentService;

impl EnrollmentService {
    /// The settings of an introduced host. A repeated introduction returns the same token.
    pub(super) async fn settings(&self, node: &str) -> Result<NodeSettings, AskError> {
        if !self.config.acl.settings.enabled {
            return Ok(self.common_settings());
        }
        self.reader.reach(self.consensus.read_index().await?).await;
        let agent_token = match self.unchanged_agent_token(node) {
            Some(secret) => secret,
            None => self.create_token(node, Purpose::Agent).await?,
        };
        Ok(NodeSettings { agent_token, ..self.common_settings() })
    }

    /// The settings without tokens.
    pub(super) fn common_settings(&self) -> NodeSettings {
        let Config { datacenter, gossip, acl, tls, .. } = &*self.config;
        NodeSettings {
            datacenter: datacenter.clone(),
            primary_datacenter: acl.settings.primary_datacenter.to_string(),
            retry_join: self.live_servers(),
            encrypt: self.pool.encryption_key().unwrap_or_default(),
            encrypt_verify_incoming: gossip.verify_incoming,
            encrypt_verify_outgoing: gossip.verify_outgoing,
            verify_server_hostname: tls.verify_server_hostname,
            acl_enabled: acl.settings.enabled,
            acl_allows_by_default: acl.settings.allows_by_default,
            acl_key_list_policy: acl.settings.key_list_policy,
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

    /// Returns the secret.
    pub(super) async fn create_token(&self, node: &str, purpose: Purpose) -> Result<String, AskError> {
        let secret = Uuid::new_v4().to_string();
        let token = AccessToken {
            description: HostToken { node, purpose, absent_since: None }.description(),
            grants: self.grants(node, purpose),
            // Only the primary datacenter creates global tokens. Elsewhere, `remote_lookups` has the same effect.
            is_local: purpose == Purpose::Agent || self.config.acl.settings.has_other_primary(),
            ..AccessToken::new(Uuid::new_v4(), Secret::new(secret.as_str()))
        };
        let row = AccessRow::Token(Arc::new(token));
        let command = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
        self.propose(Command::Access(command)).await.map(|()| secret)
    }

    fn grants(&self, node: &str, purpose: Purpose) -> Grants {
        match purpose {
            Purpose::Dns => lictor_acl::dns_grants(),
            Purpose::Agent => {
                let datacenter = self.config.datacenter.as_str().into();
                Grants {
                    nodes: vec![NodeIdentity { node: node.to_lowercase().into(), datacenter }],
                    ..Grants::default()
                }
            }
        }
    }

    /// The secret of an earlier token of the agent, if no operator has changed it.
    fn unchanged_agent_token(&self, node: &str) -> Option<String> {
        let state = self.reader.load();
        let grants = self.grants(node, Purpose::Agent);
        let tokens = host_token::of_node(&state, &self.config.acl.settings, node).into_iter();
        let mut unchanged =
            tokens.filter(|token| token.is_local && token.grants == grants && token.is_valid_at(Time::now()));
        unchanged.find_map(|token| token.secret.text()).map(str::to_owned)
    }
}
