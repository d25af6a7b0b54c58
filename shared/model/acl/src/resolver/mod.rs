//! Resolves a credential to its permissions, on this node.
//!
//! Most tokens and policies are in the node's own view, so no network request is needed, and a revoked token becomes
//! invalid as soon as the view shows that. The result is cached for each credential until its token, roles or policies
//! change, and equal permissions are shared. The cache is limited and does not store unknown secrets.
//!
//! A token that the view lacks may exist nevertheless: the view may lag, be empty or withheld, or belong to a secondary
//! datacenter. [`Authority::identify_locally`] uses only local data. [`Authority::identify`] also asks other nodes
//! (`remote_tokens`, `lookups`), and distinguishes "no such token" from "cannot be checked".
//!
//! A sidecar that has had no contact with a leader for longer than [`Settings::policy_ttl`] applies the `down_policy`. One whose host has
//! [ended](Membership::Ended) checks no token at all, and so answers no lookup.

mod caller_cache;
mod lookups;
mod remote_tokens;
mod rotations;
mod seen_position;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::{ArcSwap, ArcSwapOption, Guard};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use lictor_base::{ticks::next_tick, time::Time};
use lictor_net::limits::Claimant;
use lictor_registry::{
    command::{Command, Premise},
    model::{ANONYMOUS, AccessToken, Grants, Index, MANAGEMENT_POLICY, Secret, SecretDigest},
    state::{State, Topic},
    view::{Reader, TopicWatch},
};
use parking_lot::Mutex;
use smol_str::SmolStr;
use uuid::Uuid;

use self::{
    caller_cache::{CacheVersion, CallerCache},
    lookups::SeenPositions,
    remote_tokens::RemoteTokens,
};
pub use self::{
    lookups::{AccessPositions, TokenAnswer},
    remote_tokens::{TOKENS_AT_ONCE, TokenRows, TokenSource, TokenSourceError},
    seen_position::SeenPosition,
};
use super::{
    Credential, Denial, DownPolicy, Level, Membership, Resource, Rights, Rules, ServerSettings, Settings, identity,
    template,
};

/// How often the silence of the servers is compared with `policy_ttl`.
const OUTAGE_INTERVAL: Duration = Duration::from_millis(500);

/// The length of the secret that servers share, in bytes: two UUIDs.
const SERVERS_SECRET_BYTES: usize = 72;

/// Creates a secret for the servers to share.
pub fn new_servers_secret() -> Secret {
    Secret::new(format!("{}{}", Uuid::new_v4(), Uuid::new_v4()))
}

/// The tokens that the node itself uses, and the recovery token, which it accepts whatever the
/// servers say. They can change at runtime.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnTokens {
    /// For requests without a token (`default`).
    pub default: Credential,
    /// For the agent's own operations (`agent`).
    pub agent: Credential,
    /// For replication from the primary datacenter (`replication`).
    pub replication: Credential,
    /// Gives an operator access to this agent at any time (`recovery`, `agent_master`).
    pub recovery: Credential,
    /// For DNS (`dns`).
    pub dns: Credential,
    /// For services and checks from configuration files that have no token (`config_file_service_registration`).
    pub registration: Credential,
}

/// The state of the replication of policies, roles and tokens from the primary datacenter, as the leader knows it.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    /// Whether this node replicates.
    pub running: bool,
    /// The replicated data: `policies`, or `tokens`, which includes policies and roles.
    pub kind: &'static str,
    /// The replicated index of the primary datacenter's policies.
    pub policies: Index,
    /// The replicated index of its roles.
    pub roles: Index,
    /// The replicated index of its tokens.
    pub tokens: Index,
    /// When the last replication succeeded.
    pub last_success: Time,
    /// When the last replication failed.
    pub last_error: Time,
    /// The error of that failure.
    pub error: String,
}

#[derive(Debug)]
pub struct AuthenticatedCaller {
    /// The accessor ID of its token. `None` if access control is disabled or there is no token.
    pub accessor: Option<Uuid>,
    pub rights: Arc<Rights>,
    /// What the permissions assume, if the view has the token.
    premise: Option<Premise>,
}

impl AuthenticatedCaller {
    fn outside_of_view(accessor: Option<Uuid>, rights: Rights) -> Self {
        Self { accessor, rights: Arc::new(rights), premise: None }
    }

    /// Whether the caller presented no token.
    pub fn is_anonymous(&self) -> bool {
        self.accessor == Some(ANONYMOUS)
    }

    /// Everything about the caller that influences a response. Callers with equal keys may share responses.
    pub fn sharing_key(&self) -> [u8; 17] {
        let mut key = [u8::from(self.is_anonymous()); 17];
        key[1..].copy_from_slice(self.rights.fingerprint());
        key
    }
}

/// Authorizes requests on this node.
pub struct Authority {
    configured: Settings,
    server_settings: ArcSwapOption<ServerSettings>,
    /// The settings in effect.
    settings: ArcSwap<Settings>,
    own: ArcSwap<OwnTokens>,
    membership: ArcSwap<Membership>,
    reader: Reader,
    source: OnceLock<Arc<dyn TokenSource>>,
    /// By secret.
    cache: CallerCache,
    /// By datacenter and secret.
    other_datacenter_cache: CallerCache,
    remote: RemoteTokens,
    seen: Mutex<SeenPositions>,
    replication: Mutex<Replication>,
    /// The caller if access control is disabled.
    all: Arc<AuthenticatedCaller>,
    /// The caller for the `down_policy` `deny`.
    none: Arc<AuthenticatedCaller>,
    /// The caller for the `down_policy` `allow`.
    open: Arc<AuthenticatedCaller>,
    /// The caller with the recovery token.
    recovery: Arc<AuthenticatedCaller>,
}

impl Authority {
    /// Creates an authority for the node whose view `reader` reads.
    pub fn new(settings: Settings, own: OwnTokens, reader: Reader) -> Self {
        let without_token = |rights| Arc::new(AuthenticatedCaller::outside_of_view(None, rights));
        let mut recovery = Rules::default();
        recovery.exact.insert((Resource::Agent, settings.node_name.clone()), Level::Write);
        recovery.prefix.insert((Resource::Node, SmolStr::default()), Level::Read);
        Self {
            all: without_token(Rights::all()),
            none: without_token(Rights::none()),
            open: without_token(Rights::new([], true)),
            recovery: without_token(Rights::new([&recovery], false)),
            configured: settings.clone(),
            server_settings: ArcSwapOption::empty(),
            settings: ArcSwap::from_pointee(settings),
            own: ArcSwap::from_pointee(own),
            membership: ArcSwap::default(),
            reader,
            source: OnceLock::new(),
            remote: RemoteTokens::default(),
            seen: Mutex::default(),
            cache: CallerCache::default(),
            other_datacenter_cache: CallerCache::default(),
            replication: Mutex::default(),
        }
    }

    /// Creates an authority that allows everything, for a node without access control.
    pub fn open(reader: Reader) -> Self {
        Self::new(Settings::default(), OwnTokens::default(), reader)
    }

    /// Connects this node to the servers. Until this is called, its view counts as complete and recent.
    pub fn connect(&self, source: Arc<dyn TokenSource>) {
        self.source.get_or_init(|| source);
    }

    /// The access control settings in effect. They change with those of the servers.
    #[must_use]
    pub fn settings(&self) -> Guard<Arc<Settings>> {
        self.settings.load()
    }

    /// The settings of the servers, if this sidecar knows them.
    pub fn server_settings(&self) -> Option<Arc<ServerSettings>> {
        self.server_settings.load_full()
    }

    /// Applies the settings of the servers where they are stricter. If they are new, returns the names of
    /// those that differ from its own.
    pub fn follow(&self, servers: ServerSettings) -> Vec<&'static str> {
        if self.server_settings.load().as_deref() == Some(&servers) {
            return Vec::new();
        }
        let differences = self.configured.differences(&servers);
        self.settings.store(Arc::new(self.configured.restricted_by(&servers)));
        self.server_settings.store(Some(Arc::new(servers)));
        self.wake_all();
        differences
    }

    /// Subscribes to everything that can change a caller's permissions, also the enabling of access control.
    #[must_use]
    pub fn changes(&self) -> TopicWatch {
        self.reader.wait_for(&Topic::Access)
    }

    /// As [`Authority::changes`], without the changes of other tokens.
    #[must_use]
    pub fn changes_of(&self, credential: &Credential) -> TopicWatch {
        self.reader.wait_for(&Topic::Token(SecretDigest::of(credential.expose())))
    }

    /// Call it after a change outside of the view.
    fn wake_all(&self) {
        self.reader.wake(Topic::Access);
        self.reader.wake(Topic::AnyToken);
    }

    /// The node's own tokens.
    pub fn own(&self) -> Arc<OwnTokens> {
        self.own.load_full()
    }

    /// Replaces the node's own tokens, and wakes the subscribers of [`Authority::changes`].
    pub fn set_own(&self, tokens: OwnTokens) {
        self.own.store(Arc::new(tokens));
        self.wake_all();
    }

    pub fn membership(&self) -> Guard<Arc<Membership>> {
        self.membership.load()
    }

    /// Wakes the subscribers of [`Authority::changes`].
    pub fn set_membership(&self, membership: Membership) {
        self.membership.store(Arc::new(membership));
        self.wake_all();
    }

    /// The state of the replication from the primary datacenter.
    pub fn replication(&self) -> Replication {
        self.replication.lock().clone()
    }

    pub fn set_replication(&self, report: Replication) {
        *self.replication.lock() = report;
    }

    pub fn is_enabled(&self) -> bool {
        self.settings().enabled
    }

    /// Whether access control has verified a token that the caller itself has shown. Every interface asks this before it lets a token
    /// replace another protection. The anonymous token and this node's default token do not count: they need no secret.
    pub fn is_authenticated(&self, credential: &Credential, caller: &AuthenticatedCaller) -> bool {
        caller.accessor.is_some() && !caller.is_anonymous() && *credential != self.own.load().default
    }

    /// Wakes the subscribers of [`Authority::changes`] when the `down_policy` begins or ends to apply, which no message announces.
    pub async fn announce_outages(&self) {
        let mut applied = false;
        loop {
            next_tick(OUTAGE_INTERVAL).await;
            let settings = self.settings();
            let applies =
                matches!(settings.down_policy, DownPolicy::Allow | DownPolicy::Deny) && self.is_down(&settings);
            if std::mem::replace(&mut applied, applies) != applies {
                self.wake_all();
            }
        }
    }

    /// A caller without any permissions.
    pub fn denied_caller(&self) -> Arc<AuthenticatedCaller> {
        self.none.clone()
    }

    /// Resolves a credential to its permissions. Asks the servers or the primary datacenter if necessary.
    ///
    /// # Errors
    /// [`Denial::NotFound`]: no token has this secret, or the token has expired. [`Denial::Unknown`]: the token cannot
    /// be checked.
    pub async fn identify(&self, credential: &Credential) -> Result<Arc<AuthenticatedCaller>, Denial> {
        self.identify_for(credential, Claimant::AGENT).await
    }

    /// As [`Authority::identify`]. A request for the token to another node counts against the share of `claimant`.
    pub async fn identify_for(
        &self,
        credential: &Credential,
        claimant: Claimant,
    ) -> Result<Arc<AuthenticatedCaller>, Denial> {
        match self.identify_locally(credential) {
            Some(caller) => Ok(caller),
            // Boxed, because this is rare and many futures contain this one.
            None => Box::pin(self.resolve_remotely(credential, claimant)).await,
        }
    }

    /// The permissions of a credential, if this node knows them. `None` does not mean that the token does not exist.
    pub fn identify_locally(&self, credential: &Credential) -> Option<Arc<AuthenticatedCaller>> {
        let settings = self.settings();
        if !settings.enabled {
            return Some(self.all.clone());
        }
        if self.is_recovery(credential) {
            return Some(self.recovery.clone());
        }
        if self.membership().has_ended() {
            return None;
        }
        match settings.down_policy {
            DownPolicy::Allow if self.is_down(&settings) => return Some(self.open.clone()),
            DownPolicy::Deny if self.is_down(&settings) => return Some(self.none.clone()),
            _ => {}
        }

        if self.reader.is_withheld() {
            return self.remote.identify_locally(credential, &settings, Index(0));
        }
        let state = self.reader.load();
        let version =
            CacheVersion { index: state.index_of(&Topic::Access), allows_by_default: settings.allows_by_default };
        if let Some(caller) = self.cache.get(credential.expose(), version) {
            return Some(caller);
        }

        match own_token(&state, credential, &settings) {
            Some(token) => {
                self.remote.forget(credential);
                self.cache.put(credential.expose(), version, token, &state, &settings.datacenter)
            }
            None => self.remote.identify_locally(credential, &settings, state.index()).or_else(|| {
                // The anonymous token has not been created yet. With an empty view, its permissions beyond the default
                // are unknown.
                let is_known = state.index() > Index(0) || settings.allows_by_default || self.source.get().is_none();
                (credential.is_none() && is_known && !settings.lacks_global_tokens).then(|| anonymous(&settings))
            }),
        }
    }

    /// The permissions of a credential in another datacenter, whose default policy may deny more than this one's.
    /// `None` if this node does not know them, or the token is local.
    pub fn identify_in(
        &self,
        datacenter: &str,
        allows: bool,
        credential: &Credential,
    ) -> Option<Arc<AuthenticatedCaller>> {
        let caller = self.identify_locally(credential)?;
        let Some(accessor) = caller.accessor else { return Some(caller) };
        let state = self.reader.load();
        let allows = allows && self.settings().allows_by_default;
        if let Some(rows) = self.remote.rows(credential) {
            return rows.caller(datacenter, allows).filter(|_| !rows.is_local()).map(Arc::new);
        }

        let key = format!("{datacenter} {}", credential.expose());
        let version = CacheVersion { index: state.index_of(&Topic::Access), allows_by_default: allows };
        let token = state.access_token(accessor).filter(|token| !token.is_local)?;
        self.other_datacenter_cache
            .get(&key, version)
            .or_else(|| self.other_datacenter_cache.put(&key, version, token, &state, datacenter))
    }

    /// Whether this node knows the token of a credential, and it is valid in all datacenters.
    pub fn is_global(&self, credential: &Credential) -> bool {
        let Some(accessor) = self.accessor(credential) else { return false };
        match self.remote.rows(credential) {
            Some(rows) => !rows.is_local(),
            None => self.reader.load().access_token(accessor).is_some_and(|token| !token.is_local),
        }
    }

    /// The accessor ID of an authorized credential. `None` without access control, and for the servers' secret.
    pub fn accessor(&self, credential: &Credential) -> Option<Uuid> {
        self.identify_locally(credential)?.accessor
    }

    /// The permissions of the token with this accessor ID, if the view has it.
    pub fn rights_of(&self, accessor: Uuid) -> Option<Rights> {
        self.rights_in(&self.reader.load(), accessor)
    }

    /// As [`Self::rights_of`], in another state.
    pub fn rights_in(&self, state: &State, accessor: Uuid) -> Option<Rights> {
        let settings = self.settings();
        let token = state.access_token(accessor).filter(|token| token.is_valid_at(Time::now()))?;
        Some(Rights::new(&rules_of(state, &token.grants, &settings.datacenter), settings.allows_by_default))
    }

    /// Checks whether a credential allows a command, and returns the premises with which to propose it. A server uses its own credential
    /// for commands that it issues itself, such as creating a token at a login.
    pub async fn authorize(&self, credential: &Credential, command: &Command) -> Result<Vec<Premise>, Denial> {
        if !self.is_enabled() || self.is_server(credential) {
            return Ok(Vec::new());
        }
        let caller = self.identify(credential).await?;
        // The state machine does not have the pending changes of this node's agent.
        let state = self.reader.base();
        let mut premises = super::authorize(&caller.rights, &state, command)?;
        premises.extend(caller.premise.clone());
        Ok(premises)
    }

    /// Whether access control lets any caller send this command, and the sender is no server.
    pub fn is_unguarded(&self, credential: &Credential, command: &Command) -> bool {
        self.is_enabled()
            && super::authorize(&self.none.rights, &self.reader.base(), command).is_ok()
            && !self.is_server(credential)
    }

    /// Checks whether a credential belongs to a server of this datacenter or to the agent of this node.
    pub async fn authorize_node(&self, credential: &Credential, node: &str) -> Result<(), Denial> {
        self.require(credential, Resource::Node, Level::Write, node).await
    }

    /// Checks whether a credential belongs to a server of this datacenter or has a permission.
    pub async fn require(
        &self,
        credential: &Credential,
        resource: Resource,
        level: Level,
        name: &str,
    ) -> Result<(), Denial> {
        if self.is_server(credential) {
            return Ok(());
        }
        self.identify(credential).await?.rights.require(resource, level, name)
    }

    /// Whether the credential still has exactly these permissions.
    pub fn still_has(&self, credential: &Credential, rights: &Rights) -> bool {
        self.identify_locally(credential).is_some_and(|caller| caller.rights.fingerprint() == rights.fingerprint())
    }

    fn is_server(&self, credential: &Credential) -> bool {
        // A token's secret never has this length, so most credentials need no further check.
        if credential.expose().len() != SERVERS_SECRET_BYTES {
            return false;
        }
        let state = self.reader.load();
        state.servers_secret().is_some_and(|secret| secret.digest().is_of(credential.expose()))
    }

    /// The credential that this node presents to servers: the servers' shared secret, the agent's token, or the default
    /// one.
    pub fn own_credential(&self) -> Credential {
        let state = self.reader.load();
        let secret = state.servers_secret().and_then(|secret| secret.text());
        let own = self.own.load();
        secret.map_or_else(|| own.agent.or(&own.default), Credential::new)
    }

    fn is_recovery(&self, credential: &Credential) -> bool {
        let own = self.own.load();
        // The comparison takes constant time. Texts of different lengths are not equal.
        !own.recovery.is_none()
            && verify_slices_are_equal(own.recovery.expose().as_bytes(), credential.expose().as_bytes()).is_ok()
    }

    fn is_down(&self, settings: &Settings) -> bool {
        settings.is_sidecar && self.source.get().is_some_and(|source| source.contact().silence > settings.policy_ttl)
    }
}

/// The token of a credential, if this datacenter's copy of it counts.
fn own_token<'a>(state: &'a State, credential: &Credential, settings: &Settings) -> Option<&'a Arc<AccessToken>> {
    token_of(state, credential).filter(|token| token.is_local || !settings.lacks_global_tokens)
}

fn token_of<'a>(state: &'a State, credential: &Credential) -> Option<&'a Arc<AccessToken>> {
    match credential.is_none() {
        true => state.access_token(ANONYMOUS),
        false => state.access_token_by_secret(SecretDigest::of(credential.expose())),
    }
}

/// A caller without a token, to whom only the default policy applies.
fn anonymous(settings: &Settings) -> Arc<AuthenticatedCaller> {
    Arc::new(AuthenticatedCaller::outside_of_view(Some(ANONYMOUS), Rights::new([], settings.allows_by_default)))
}

/// The rules of all grants that apply in this datacenter.
pub fn rules_of(state: &State, grants: &Grants, datacenter: &str) -> Vec<Rules> {
    let applies_here = |datacenters: &[SmolStr]| {
        datacenters.is_empty() || datacenters.iter().any(|name| name.eq_ignore_ascii_case(datacenter))
    };
    let roles = grants.roles.iter().filter_map(|role| state.access_role(*role));
    let mut rules = Vec::new();
    for grants in std::iter::once(grants).chain(roles.map(|role| &role.grants)) {
        for id in &grants.policies {
            if *id == MANAGEMENT_POLICY {
                rules.push(Rules::management());
            } else if let Some(policy) = state.access_policy(*id).filter(|policy| applies_here(&policy.datacenters)) {
                // Its denials are unknown, and could apply to any name that the other policies allow.
                let Ok(parsed) = Rules::of_stored(&policy.rules) else { return vec![Rules::denial()] };
                rules.push(parsed);
            }
        }

        let services = grants.services.iter().filter(|identity| applies_here(&identity.datacenters));
        rules.extend(services.map(|identity| identity::service(&identity.service)));
        let nodes = grants.nodes.iter().filter(|identity| identity.datacenter.eq_ignore_ascii_case(datacenter));
        rules.extend(nodes.map(|identity| identity::node(&identity.node)));
        let templated = grants.templated.iter().filter(|policy| applies_here(&policy.datacenters));
        rules.extend(templated.map(template::rules));
    }
    rules
}
