//! Tokens that this node's view does not have. A sidecar asks its servers for them, and a server of a secondary
//! datacenter asks the primary one.
//!
//! The answer is cached, and requested again every [`REFRESH`] while the token is in use. If that fails, the last
//! answer stays valid, unless `down_policy` is `deny`. That a token does not exist is not cached: it may be created at
//! any moment. Instead, `lookups` takes no later answer from an older state.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use lictor_base::{ticks::next_tick, time::Time};
use lictor_net::limits::{Claimant, Duty};
use lictor_registry::{
    lineage::Position,
    model::{ANONYMOUS, AccessToken, Index, Secret},
    state::{AccessRow, Loader, Record, State},
    view::Contact,
};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use tokio::time::{Instant, timeout};

use super::{AccessPositions, AuthenticatedCaller, Authority, TokenAnswer, own_token, rules_of, token_of};
use crate::{Credential, Denial, DownPolicy, Membership, Rights, Settings};

/// The most tokens in one request.
pub const TOKENS_AT_ONCE: usize = 256;
/// The time between two requests for a token. A change reaches a sidecar of another datacenter within twice this time.
const REFRESH: Duration = Duration::from_secs(3);
/// The time between two attempts to resolve the token for DNS, whose queries cannot wait for it.
const DNS_PAUSE: Duration = Duration::from_millis(500);
/// How long a server waits for the initial tokens. A leader without access control never creates them.
const INITIAL_TOKENS_LIMIT: Duration = Duration::from_secs(2);
/// A token that is unused for this long is forgotten, but not while it cannot be requested again.
const UNUSED_LIMIT: Duration = Duration::from_mins(10);
/// Limit on the cached tokens. The least recently used one makes room.
const MAX_TOKENS: usize = 16 * 1024;

/// Why a [`TokenSource`] has no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TokenSourceError {
    #[error("the servers do not accept this agent's token")]
    AgentRejected,
    #[error("invalid response: {0}")]
    InvalidResponse(String),
    #[error("access control has changed during each request: try again")]
    Overtaken,
    /// The message of the connection or of the server.
    #[error("{0}")]
    Failed(String),
}

/// A node's access to the servers that have the tokens.
#[async_trait]
pub trait TokenSource: Send + Sync {
    /// How current the node's view is.
    fn contact(&self) -> Contact;

    /// Waits until the view has everything that the leader has committed.
    async fn catch_up(&self) -> Result<(), TokenSourceError>;

    /// Asks a server of `datacenter` for at most [`TOKENS_AT_ONCE`] tokens; empty means the own one. The answer
    /// must include the position `primary` of the primary datacenter.
    async fn look_up(
        &self,
        datacenter: &str,
        secrets: &[Credential],
        primary: Position,
        claimant: Claimant,
    ) -> Result<TokenAnswer, TokenSourceError>;
}

/// A token without its secret, followed by its roles and policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRows(Arc<[AccessRow]>);

impl TokenRows {
    pub(super) fn of(token: &AccessToken, state: &State) -> Self {
        let roles: Vec<_> = token.grants.roles.iter().filter_map(|id| state.access_role(*id)).collect();
        let grants = roles.iter().map(|role| &role.grants).chain([&token.grants]);
        let policies = grants.flat_map(|grants| &grants.policies).filter_map(|id| state.access_policy(*id));
        let token = AccessRow::Token(Arc::new(token.clone()).without_secret());
        let roles = roles.iter().map(|role| AccessRow::Role(Arc::clone(role)));
        Self([token].into_iter().chain(roles).chain(policies.cloned().map(AccessRow::Policy)).collect())
    }

    fn token(&self) -> Option<&AccessToken> {
        if let Some(AccessRow::Token(token)) = self.0.first() { Some(token) } else { None }
    }

    /// Whether the token is valid in one datacenter only.
    pub(super) fn is_local(&self) -> bool {
        self.token().is_some_and(|token| token.is_local)
    }

    /// A state with only these rows.
    pub fn state(&self) -> State {
        let mut loader = Loader::default();
        self.0.iter().for_each(|row| loader.push(Record::Access(row.clone())));
        loader.finish(Index(1)).without_keys()
    }

    /// The token's permissions in a datacenter with this default policy.
    pub(super) fn caller(&self, datacenter: &str, allows_by_default: bool) -> Option<AuthenticatedCaller> {
        let token = self.token()?;
        let rights = Rights::new(&rules_of(&self.state(), &token.grants, datacenter), allows_by_default);
        Some(AuthenticatedCaller::outside_of_view(Some(token.accessor), rights))
    }
}

/// The cached answers, by secret.
#[derive(Default)]
pub(super) struct RemoteTokens {
    tokens: RwLock<HashMap<SmolStr, RemoteToken>>,
}

struct RemoteToken {
    rows: TokenRows,
    caller: Arc<AuthenticatedCaller>,
    /// The default policy that `caller` has.
    allows_by_default: bool,
    /// When a server last returned these rows.
    confirmed: Instant,
    /// The positions of that answer.
    positions: AccessPositions,
    /// The mesh's root that signed before the primary datacenter last confirmed it (`rotations`).
    root_id: Option<SmolStr>,
    /// Whether it was used since the last sweep, which then updates `last_used`.
    is_used: AtomicBool,
    last_used: Instant,
}

impl RemoteToken {
    /// Whether a view with this index would have the token, if it still existed.
    fn is_due_in_view(&self, view: Index, settings: &Settings) -> bool {
        let Some(token) = self.rows.token() else { return false };
        if token.accessor == ANONYMOUS || (settings.has_other_primary() && !token.is_local) {
            return false;
        }
        // COMPAT(0.5.0): delete the use of `create_index`. Its servers name no position, and answer however old they are.
        let existed_at = self.positions.local.map_or(token.create_index, |position| position.index);
        view > Index(0) && view >= existed_at
    }
}

impl RemoteTokens {
    /// The caller of a token that the view lacks. `view` is the index of that view, or 0 if it is withheld.
    pub fn identify_locally(
        &self,
        credential: &Credential,
        settings: &Settings,
        view: Index,
    ) -> Option<Arc<AuthenticatedCaller>> {
        let tokens = self.tokens.read();
        let cached =
            tokens.get(credential.expose()).filter(|cached| cached.allows_by_default == settings.allows_by_default)?;
        if cached.is_due_in_view(view, settings) {
            return None;
        }
        let is_denied =
            settings.down_policy == DownPolicy::Deny && cached.confirmed.elapsed() > settings.policy_ttl + REFRESH;
        cached.is_used.store(true, Relaxed);
        (!is_denied && cached.rows.token()?.is_valid_at(Time::now())).then(|| cached.caller.clone())
    }

    pub fn rows(&self, credential: &Credential) -> Option<TokenRows> {
        self.tokens.read().get(credential.expose()).map(|cached| cached.rows.clone())
    }

    pub fn positions(&self, credential: &Credential) -> AccessPositions {
        self.tokens.read().get(credential.expose()).map_or_default(|cached| cached.positions)
    }

    pub fn root_id(&self, credential: &Credential) -> Option<SmolStr> {
        self.tokens.read().get(credential.expose())?.root_id.clone()
    }

    pub fn set_root_id(&self, secrets: &[Credential], root_id: Option<&SmolStr>) {
        let mut tokens = self.tokens.write();
        for secret in secrets {
            if let Some(cached) = tokens.get_mut(secret.expose()) {
                cached.root_id = root_id.cloned();
            }
        }
    }

    /// Returns whether the token was cached.
    pub fn forget(&self, credential: &Credential) -> bool {
        let is_cached = self.tokens.read().contains_key(credential.expose());
        is_cached && self.tokens.write().remove(credential.expose()).is_some()
    }

    /// Caches an answer. Returns whether it changes a cached one.
    fn put(
        &self,
        credential: &Credential,
        rows: Option<TokenRows>,
        positions: AccessPositions,
        settings: &Settings,
    ) -> bool {
        let Some(rows) = rows else { return self.forget(credential) };
        let now = Instant::now();
        let allows_by_default = settings.allows_by_default;
        let mut tokens = self.tokens.write();
        let former = tokens.get_mut(credential.expose());
        let last_used = former.as_ref().map_or(now, |cached| cached.last_used);
        if let Some(cached) =
            former.filter(|cached| cached.rows == rows && cached.allows_by_default == allows_by_default)
        {
            cached.confirmed = now;
            cached.positions = positions;
            return false;
        }

        let Some(caller) = rows.caller(&settings.datacenter, allows_by_default).map(Arc::new) else { return false };
        if tokens.len() >= MAX_TOKENS
            && let Some(oldest) =
                tokens.iter().min_by_key(|(_, cached)| cached.last_used).map(|(secret, _)| secret.clone())
        {
            tokens.remove(&oldest);
        }
        let cached = RemoteToken {
            rows,
            caller,
            allows_by_default,
            confirmed: now,
            positions,
            root_id: None,
            is_used: AtomicBool::new(true),
            last_used,
        };
        tokens.insert(credential.expose().into(), cached).is_some()
    }

    /// Forgets the unused tokens, and returns the others: the local ones, and the global ones. A request or a stream that
    /// holds a token's permissions uses it.
    fn sweep(&self) -> (Vec<Credential>, Vec<Credential>) {
        let now = Instant::now();
        let mut tokens = self.tokens.write();
        tokens.retain(|_, cached| {
            let is_held = Arc::strong_count(&cached.caller) > 1 || Arc::strong_count(&cached.caller.rights) > 1;
            if cached.is_used.swap(false, Relaxed) || is_held {
                cached.last_used = now;
            }
            cached.confirmed.saturating_duration_since(cached.last_used) < UNUSED_LIMIT
        });
        let secrets = tokens.keys().map(|secret| Credential::new(secret));
        secrets.partition(|secret| tokens[secret.expose()].rows.is_local())
    }
}

/// The datacenter that this node asks; empty: its own. `None` at a server that has all tokens.
pub(super) fn upstream(settings: &Settings) -> Option<&str> {
    if settings.is_sidecar { Some("") } else { settings.has_other_primary().then_some(&settings.primary_datacenter) }
}

/// Whether this is the primary datacenter, or has received its global tokens and so does not need it.
pub(super) fn has_global_tokens(state: &State, settings: &Settings) -> bool {
    if !settings.has_other_primary() {
        return true;
    }
    !settings.lacks_global_tokens && state.access_tokens().any(|token| !token.is_local && token.accessor != ANONYMOUS)
}

impl Authority {
    /// Resolves a credential that this node does not know.
    pub(super) async fn resolve_remotely(
        &self,
        credential: &Credential,
        claimant: Claimant,
    ) -> Result<Arc<AuthenticatedCaller>, Denial> {
        if let Membership::Ended(reason) = &**self.membership() {
            return Err(Denial::Unknown(reason.clone()));
        }
        let Some(source) = self.source.get() else { return Err(Denial::NotFound) };

        // The token may be missing only because the view lags.
        let caught_up = source.catch_up().await;
        if caught_up.is_ok() && !self.settings().is_sidecar {
            let _ = timeout(INITIAL_TOKENS_LIMIT, self.wait_for_initial_tokens()).await;
        }
        if let Some(caller) = self.identify_locally(credential) {
            return Ok(caller);
        }

        // Decide whether the view proves that the token is invalid.
        let settings = Arc::clone(&self.settings());
        let state = self.reader.load_full();
        let has_expired = !self.reader.is_withheld() && own_token(&state, credential, &settings).is_some();
        let is_complete = caught_up.is_ok() && has_global_tokens(&state, &settings);
        let fallback =
            token_of(&state, credential).filter(|_| credential.is_none()).map(|token| TokenRows::of(token, &state));
        drop(state);
        if has_expired || (is_complete && !settings.has_other_primary()) {
            return Err(Denial::NotFound);
        }

        // Otherwise ask the servers or the primary datacenter.
        let found = match (upstream(&settings), &caught_up) {
            (Some(_), _) => self.look_up(std::slice::from_ref(credential), Position::default(), claimant).await,
            (None, caught_up) => caught_up.clone().map(|()| TokenAnswer::default()),
        };
        let positions = found.as_ref().map_or_default(|found| found.positions);
        let rows = match (found.map(|mut found| found.rows.pop().flatten()), caught_up) {
            (Ok(Some(rows)), _) => Some(rows),
            (Ok(None), _) if credential.is_none() => fallback.or_else(|| Some(without_grants())),
            // This datacenter's anonymous token stands in, unless that would hide everything.
            (Err(_), _) if fallback.is_some() && (settings.allows_by_default || is_complete) => fallback,
            // This server may lack a local token.
            (Ok(None), Err(reason)) if !settings.is_sidecar => return Err(Denial::Unknown(reason.to_string())),
            (Ok(None), _) => None,
            (Err(_), _) if is_complete => None,
            (Err(reason), _) => return Err(Denial::Unknown(reason.to_string())),
        };

        self.remote.put(credential, rows, positions, &settings);
        self.identify_locally(credential).ok_or(Denial::NotFound)
    }

    /// The leader of a new or restored registry serves requests shortly before it has created the tokens of its
    /// configuration. The servers' secret comes with the last of them.
    async fn wait_for_initial_tokens(&self) {
        let incomplete_at = |state: &State| state.servers_secret().is_none().then(|| state.index());
        loop {
            let Some(Index(index)) = incomplete_at(&self.reader.base()) else { return };
            self.reader.reach(Index(index + 1)).await;
        }
    }

    /// The token of a credential, for a node that asks this server or for its holder. `None` if there is no such token,
    /// or if it is local and the node is in another datacenter.
    pub async fn rows_for(
        &self,
        credential: &Credential,
        is_remote: bool,
        claimant: Claimant,
    ) -> Result<Option<TokenRows>, Denial> {
        let accessor = match self.identify_for(credential, claimant).await {
            Err(Denial::NotFound) => None,
            caller => caller?.accessor,
        };
        let rows = accessor.and_then(|accessor| {
            let state = self.reader.load();
            self.remote.rows(credential).or_else(|| Some(TokenRows::of(state.access_token(accessor)?, &state)))
        });
        Ok(rows.filter(|rows| !(is_remote && rows.is_local())))
    }

    /// The credential of DNS queries, which carry no token.
    pub fn dns_credential(&self) -> Credential {
        let own = self.own.load();
        own.dns.or(&own.default)
    }

    /// The caller of DNS queries. `None` if its token does not exist, or is not known yet.
    pub fn dns_caller(&self) -> Option<Arc<AuthenticatedCaller>> {
        self.identify_locally(&self.dns_credential())
    }

    /// Keeps the tokens from other nodes up to date, and resolves the one for DNS. Never returns.
    pub async fn refresh_tokens(&self) {
        let for_dns = async {
            loop {
                let credential = self.dns_credential();
                let needs_lookup = self.reader.is_withheld() || self.settings().has_other_primary();
                let is_missing = needs_lookup && self.identify(&credential).await.err() == Some(Denial::NotFound);
                next_tick(if is_missing { REFRESH } else { DNS_PAUSE }).await;
            }
        };
        let for_cache = async {
            loop {
                next_tick(REFRESH).await;
                // Separately, because the request for global tokens may fail without the primary datacenter.
                let (local, global) = self.remote.sweep();
                for secrets in local.chunks(TOKENS_AT_ONCE).chain(global.chunks(TOKENS_AT_ONCE)) {
                    self.refresh(secrets).await;
                }
            }
        };
        tokio::join!(for_dns, for_cache);
    }

    async fn refresh(&self, secrets: &[Credential]) {
        let claimant = Claimant::AGENT.on(Duty::Tokens);
        match self.update(secrets, Position::default(), claimant).await {
            Ok(()) => self.confirm_for_new_root(secrets, claimant).await,
            Err(_) if self.settings().down_policy == DownPolicy::Deny => self.wake_all(),
            Err(_) => {}
        }
    }

    /// Asks for these tokens, and updates those that are cached. `wanted` is as in [`Self::look_up`].
    pub(super) async fn update(
        &self,
        secrets: &[Credential],
        wanted: Position,
        claimant: Claimant,
    ) -> Result<(), TokenSourceError> {
        let TokenAnswer { rows, positions } = self.look_up(secrets, wanted, claimant).await?;
        let settings = self.settings();
        let mut has_changed = false;
        for (secret, rows) in secrets.iter().zip(rows) {
            // The view may have taken the token over in the meantime, and then have lost it.
            let is_cached = self.remote.rows(secret).is_some();
            if is_cached && (rows.is_some() || !secret.is_none()) {
                has_changed |= self.remote.put(secret, rows, positions, &settings);
            }
        }
        if has_changed {
            self.wake_all();
        }
        Ok(())
    }
}

/// The anonymous token as it is created.
fn without_grants() -> TokenRows {
    TokenRows([AccessRow::Token(Arc::new(AccessToken::new(ANONYMOUS, Secret::new(""))))].into())
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        command::{AccessCommand, Command},
        view::{self, Writer},
    };
    use tokio::time::sleep;
    use uuid::Uuid;

    use super::*;
    use crate::{OwnTokens, new_servers_secret};

    const INITIAL: &str = "00000000-aaaa-bbbb-cccc-000000000001";

    /// The source of a leader, whose view is always current.
    struct Leader;

    #[async_trait]
    impl TokenSource for Leader {
        fn contact(&self) -> Contact {
            Contact::new(true, Duration::ZERO)
        }

        async fn catch_up(&self) -> Result<(), TokenSourceError> {
            Ok(())
        }

        async fn look_up(
            &self,
            _: &str,
            _: &[Credential],
            _: Position,
            _: Claimant,
        ) -> Result<TokenAnswer, TokenSourceError> {
            Err(TokenSourceError::Failed("a leader asks nobody".into()))
        }
    }

    fn new_leader() -> (Writer, Authority) {
        let (writer, reader) = view::new();
        let authority = Authority::new(Settings { enabled: true, ..Settings::default() }, OwnTokens::default(), reader);
        authority.connect(Arc::new(Leader));
        (writer, authority)
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_does_not_call_its_initial_token_unknown() {
        let (mut writer, authority) = new_leader();
        let accessor = Uuid::new_v4();
        let initialise = async {
            sleep(INITIAL_TOKENS_LIMIT / 2).await;
            let management = Some(Secret::new(INITIAL));
            let command = AccessCommand::Initialise { management, accessor, servers: new_servers_secret() };
            let mut state = StateWithKeys::default();
            state.apply(Index(1), Time(1), &Command::Access(command));
            writer.replace(state);
        };
        let credential = Credential::new(INITIAL);
        let (caller, ()) = tokio::join!(authority.identify(&credential), initialise);
        assert_eq!(caller.unwrap().accessor, Some(accessor));

        let start = Instant::now();
        assert!(matches!(authority.identify(&Credential::new("other")).await, Err(Denial::NotFound)));
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_initial_tokens_ends() {
        let (_writer, authority) = new_leader();
        let identified = timeout(2 * INITIAL_TOKENS_LIMIT, authority.identify(&Credential::new(INITIAL))).await;
        assert!(matches!(identified, Ok(Err(Denial::NotFound))));
    }
}
