//! The keys with which this server proves itself, and what each proves about a peer.

use lictor_acl::{Credential, Level, Resource};
use lictor_registry::{
    model::{AccessToken, Index, SecretDigest},
    state::State,
};

use super::{Trust, wire::Hello};

/// The key that every server has.
pub(super) const OPEN_KEY: &str = "";
/// The most tokens of a peer that are looked up.
const MAX_TOKENS: usize = 4;

/// What a peer has proven, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Unproven,
    /// It knows a token of this new server, which cannot check that token's permissions yet. It may lead, but is no founder.
    Presumed,
    /// Its cluster needs no proof, or has needed none when it became a member.
    Open,
    Proven,
}

pub(super) struct Key {
    pub text: String,
    /// The standing of a peer that has it.
    pub standing: Standing,
}

impl Key {
    fn new(text: &str, standing: Standing) -> Self {
        Self { text: text.to_owned(), standing }
    }
}

impl Trust {
    /// The keys for a handshake with this peer.
    pub(super) fn keys(&self, peer: &Hello) -> Vec<Key> {
        let state = self.reader.load_full();
        let mut keys = self.secret_keys(&state, peer.raft_id);
        keys.extend(self.own_token_keys(&state));

        let tokens = peer.tokens.iter().take(MAX_TOKENS).filter_map(|digest| self.token(&state, *digest));
        let secrets = tokens.filter(|token| self.writes_acl(token)).filter_map(|token| token.secret.text());
        keys.extend(secrets.map(|secret| Key::new(secret, Standing::Proven)));

        // While plain gossip is accepted, any host can list and install keys.
        let standing = if self.enforces_gossip_key { Standing::Proven } else { Standing::Unproven };
        keys.extend(self.pool.own_keyring().reveal().into_iter().map(|text| Key { text, standing }));
        keys
    }

    /// The tokens that this server offers.
    pub(super) fn own_tokens(&self) -> Vec<Credential> {
        let own = self.authority.own();
        let mut tokens = vec![self.acl.initial_management.clone(), own.replication.clone(), own.agent.or(&own.default)];
        tokens.retain(|token| !token.is_none());
        tokens
    }

    /// Whether any caller can get the first management token, or the cluster has not even its secret.
    pub(super) fn awaits_bootstrap(&self, state: &State) -> bool {
        if self.authority.settings().has_other_primary() {
            state.servers_secret().is_none()
        } else {
            state.access_bootstrapped() == Index(0)
        }
    }

    fn secret_keys(&self, state: &State, peer: u64) -> Vec<Key> {
        let is_member = self.members().contains(peer);
        let known = self.known.lock();
        let may_lag = is_member && !known.confirmed.contains(&peer);

        let mut keys = Vec::new();
        if let Some((current, former)) = known.memory.keys.split_last() {
            keys.push(Key::new(current, Standing::Proven));
            let standing = if may_lag { Standing::Proven } else { Standing::Unproven };
            keys.extend(former.iter().map(|key| Key::new(key, standing)));
        }
        if known.memory.is_open && !self.enforces_gossip_key {
            let counts = may_lag || self.awaits_bootstrap(state);
            keys.push(Key::new(OPEN_KEY, if counts { Standing::Open } else { Standing::Unproven }));
        }
        keys
    }

    fn own_token_keys(&self, state: &State) -> Vec<Key> {
        let settings = self.authority.settings();
        let replication = self.authority.own().replication.clone();
        let is_new = self.known.lock().memory.keys.is_empty();
        let has_no_copies = settings.has_other_primary() && (settings.lacks_global_tokens || replication.is_none());
        let is_voter = self.members().is_voter(self.raft_id);

        let standing = |own: &Credential| {
            // Only servers have it, and the registry of a secondary datacenter may never get it.
            if settings.has_other_primary() && *own == replication {
                return Standing::Proven;
            }
            match self.token(state, SecretDigest::of(own.expose())) {
                Some(token) if self.writes_acl(token) => Standing::Proven,
                Some(_) => Standing::Unproven,
                None if *own == self.acl.initial_management && (is_new || has_no_copies) => Standing::Proven,
                // It was deleted.
                None if is_voter => Standing::Unproven,
                None => Standing::Presumed,
            }
        };
        self.own_tokens().iter().map(|own| Key::new(own.expose(), standing(own))).collect()
    }

    /// The token with this secret, unless it is a copy that is no longer replicated.
    fn token<'a>(&self, state: &'a State, digest: SecretDigest) -> Option<&'a AccessToken> {
        let token = state.access_token_by_secret(digest)?;
        (token.is_local || !self.authority.settings().lacks_global_tokens).then_some(&**token)
    }

    fn writes_acl(&self, token: &AccessToken) -> bool {
        self.authority.rights_of(token.accessor).is_some_and(|rights| rights.allow(Resource::Acl, Level::Write, ""))
    }
}
