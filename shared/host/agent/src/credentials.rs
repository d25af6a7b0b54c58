//! Selects the tokens with which the agent writes a group. The agent must not lend a client its own permissions.
//!
//! A new service that has a token, from its client or its file, is written only with that. Once the registry has the service,
//! the agent's own tokens are tried as well: its health must arrive even after its token is deleted.
//!
//! A server needs no agent token. The servers' secret allows everything, so it is used only for what a token of the node could do.

use lictor_acl::{Authority, Credential, Level, OwnTokens, Resource, Rights, Rules, affects_whole_node};
use lictor_registry::{command::Command, model::Key, state::State};

use crate::{
    Agent,
    local_table::{LocalTable, is_node_group},
};

impl Agent {
    /// The present token of a service, with which this agent may act for it: that of its client, its file or its heartbeats, or else the
    /// one that any client here has. It is never the node's token or the servers' secret. `None` if the service is not registered here.
    pub fn registration_token(&self, id: &str) -> Option<Credential> {
        let group = Key::new(id);
        let own = self.inner.authority.own();
        let local = self.inner.local();
        local.services.get(&group)?;

        let token = local.token(&group);
        let token = if local.is_from_file(&group) { token.or(&own.registration) } else { token };
        Some(token.or(&own.default))
    }
}

impl LocalTable {
    /// The tokens to try, in order, for these commands of a group.
    pub(super) fn credentials(
        &self,
        group: &Key,
        commands: &[Command],
        authority: &Authority,
        base: &State,
    ) -> Vec<Credential> {
        let uses_servers_secret = self.is_server
            && (is_node_group(group) || (authority.is_enabled() && self.node_token_allows(commands, base)));
        let servers_secret = uses_servers_secret.then(|| authority.own_credential());
        let mut all = self.select_credentials(
            group,
            self.token(group),
            self.is_new(group, base),
            &authority.own(),
            servers_secret,
        );

        // With another token, a node with a new ID would count as another machine that claims the host's name.
        let writes_node = |command: &Command| matches!(command, Command::Register(new) if !new.skip_node_update);
        if is_node_group(group)
            && commands.iter().any(writes_node)
            && let Some(issued) = authority.membership().issued_token()
        {
            all.retain(|other| other != issued);
            all.insert(0, issued.clone());
        }
        all
    }

    /// The tokens that the next process will try if the registry has lost the group's service.
    pub(super) fn credentials_for_return(&self, group: &Key, own: &OwnTokens) -> Vec<Credential> {
        self.select_credentials(group, self.token_at_next_start(group), true, own, None)
    }

    fn select_credentials(
        &self,
        group: &Key,
        mut registrant: Credential,
        is_new: bool,
        own: &OwnTokens,
        servers_secret: Option<Credential>,
    ) -> Vec<Credential> {
        if self.is_from_file(group) {
            registrant = registrant.or(&own.registration);
        }
        if self.takes_node_health(group) || (is_new && !registrant.is_none()) {
            return vec![registrant.or(&own.default)];
        }

        let mut all = match is_node_group(group) {
            // The node's checks may be from files as well.
            true => vec![own.agent.clone(), registrant, own.registration.clone(), own.default.clone()],
            false => vec![registrant, own.default.clone(), own.agent.clone()],
        };
        all.extend(servers_secret);
        all.retain(|credential| !credential.is_none());
        all.dedup();
        // A client without a token has registered as the anonymous one.
        all.push(Credential::none());
        all
    }

    /// Whether a service has a check that would replace the health of the whole node.
    pub(super) fn takes_node_health(&self, group: &Key) -> bool {
        !is_node_group(group) && self.checks_of(group).any(|check| affects_whole_node(&check.row.id))
    }

    /// Whether the registry lacks the group's service, or has it with another name or destination.
    pub(super) fn is_new(&self, group: &Key, base: &State) -> bool {
        let registered = base.node_service(&self.node.name, group.as_str());
        self.services.get(group).is_some_and(|wanted| {
            registered.is_none_or(|found| found.name.key() != wanted.name.key() || found.proxied() != wanted.proxied())
        })
    }

    fn node_token_allows(&self, commands: &[Command], base: &State) -> bool {
        let mut rules = Rules::default();
        rules.exact.insert((Resource::Node, self.node.name.0.clone()), Level::Write);
        let rights = Rights::new([&rules], false);
        commands.iter().all(|command| lictor_acl::authorize(&rights, base, command).is_ok())
    }
}
