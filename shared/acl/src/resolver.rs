//! Resolves a credential to its permissions, on this node.
//!
//! Tokens and policies are in the node's own view, so no network request is needed, and a revoked token becomes invalid
//! as soon as the view shows that. The result is cached for each credential until any access control data changes, and
//! equal permissions are shared. The cache is limited and does not store unknown secrets.
//!
//! A sidecar that has had no contact with a leader for longer than [`Settings::staleness`] applies the `down_policy`.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, OnceLock, PoisonError, RwLock},
    time::Duration,
};

use arc_swap::ArcSwap;
use lictor_base::time::Time;
use lictor_catalog::{
    command::Command,
    model::{ANONYMOUS, AccessToken, Grants, Index, MANAGEMENT_POLICY, SecretDigest},
    state::{State, Topic},
    view::{Contact, Reader},
};
use smol_str::SmolStr;
use subtle::ConstantTimeEq;
use uuid::Uuid;

use super::{Credential, Denial, Level, Resource, Rights, Rules, identity, template};

/// The length of the secret that servers share, in bytes: two UUIDs.
const SERVERS_SECRET_BYTES: usize = 72;
/// Limit on the number of cached credentials.
const MAX_KEPT: usize = 8 * 1024;

/// The policy for a sidecar that has had no contact with a leader for too long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DownPolicy {
    /// Allow everything except access control operations.
    Allow,
    /// Deny everything.
    Deny,
    /// Use the last known tokens and policies (Consul's `extend-cache` and `async-cache`).
    #[default]
    ExtendCache,
}

/// The access control settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Whether access control is enabled. If not, everything is allowed.
    pub enabled: bool,
    /// Whether requests that no rule covers are allowed (`default_policy`).
    pub allowed_otherwise: bool,
    /// The policy while there is no contact with a leader.
    pub down_policy: DownPolicy,
    /// Time since the last contact with a leader after which `down_policy` applies. `None`: never, as on
    /// servers, which hold the tokens themselves.
    pub staleness: Option<Duration>,
    /// Whether listing keys requires the level `list` (`enable_key_list_policy`).
    pub key_list_policy: bool,
    /// This node's datacenter.
    pub datacenter: SmolStr,
    /// The datacenter that manages policies, roles and global tokens; empty: this one.
    pub primary_datacenter: SmolStr,
    /// This node's name.
    pub node_name: SmolStr,
}

impl DownPolicy {
    /// The name in the configuration.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::ExtendCache => "extend-cache",
        }
    }
}

impl Settings {
    /// Whether another datacenter manages policies, roles and global tokens.
    #[must_use]
    pub fn has_other_primary(&self) -> bool {
        !self.primary_datacenter.is_empty() && !self.primary_datacenter.eq_ignore_ascii_case(&self.datacenter)
    }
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
    /// The same for roles.
    pub roles: Index,
    /// The same for tokens.
    pub tokens: Index,
    /// When the last replication succeeded.
    pub last_success: Time,
    /// When the last replication failed.
    pub last_error: Time,
    /// The error of that failure.
    pub error: String,
}

/// An authenticated caller.
#[derive(Debug)]
pub struct AuthenticatedCaller {
    /// The accessor ID of its token. `None` if access control is disabled or there is no token.
    pub accessor: Option<Uuid>,
    /// Its permissions.
    pub rights: Arc<Rights>,
}

impl AuthenticatedCaller {
    /// Whether the caller presented no token.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.accessor == Some(ANONYMOUS)
    }
}

struct CachedCaller {
    index: Index,
    expires: Option<Time>,
    known: Arc<AuthenticatedCaller>,
}

type ContactOf = Arc<dyn Fn() -> Contact + Send + Sync>;

/// Authorizes requests on this node.
pub struct Authority {
    settings: Settings,
    own: ArcSwap<OwnTokens>,
    reader: Reader,
    contact: OnceLock<ContactOf>,
    kept: RwLock<HashMap<SmolStr, CachedCaller>>,
    replication: Mutex<Replication>,
    /// The caller if access control is disabled. The next ones apply the `down_policy`.
    all: Arc<AuthenticatedCaller>,
    none: Arc<AuthenticatedCaller>,
    open: Arc<AuthenticatedCaller>,
    recovery: Arc<AuthenticatedCaller>,
}

impl Authority {
    /// Creates an authority for the node whose view `reader` reads.
    #[must_use]
    pub fn new(settings: Settings, own: OwnTokens, reader: Reader) -> Self {
        let nobody = |rights| Arc::new(AuthenticatedCaller { accessor: None, rights: Arc::new(rights) });
        let mut recovery = Rules::default();
        recovery.exact.insert((Resource::Agent, settings.node_name.clone()), Level::Write);
        recovery.prefix.insert((Resource::Node, SmolStr::default()), Level::Read);
        Self {
            all: nobody(Rights::all()),
            none: nobody(Rights::none()),
            open: nobody(Rights::new([], true)),
            recovery: nobody(Rights::new([&recovery], false)),
            settings,
            own: ArcSwap::from_pointee(own),
            reader,
            contact: OnceLock::new(),
            kept: RwLock::default(),
            replication: Mutex::default(),
        }
    }

    /// Creates an authority that allows everything, for a node without access control.
    #[must_use]
    pub fn open(reader: Reader) -> Self {
        Self::new(Settings::default(), OwnTokens::default(), reader)
    }

    /// Sets the function that reports the last contact with a leader. Until this is
    /// called, the contact counts as recent.
    pub fn hear(&self, contact: impl Fn() -> Contact + Send + Sync + 'static) {
        self.contact.get_or_init(|| Arc::new(contact));
    }

    /// The access control settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The node's own tokens.
    #[must_use]
    pub fn own(&self) -> Arc<OwnTokens> {
        self.own.load_full()
    }

    /// Replaces the node's own tokens.
    pub fn set_own(&self, tokens: OwnTokens) {
        self.own.store(Arc::new(tokens));
    }

    /// The state of the replication from the primary datacenter.
    #[must_use]
    pub fn replication(&self) -> Replication {
        self.replication.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Updates the state of the replication.
    pub fn set_replication(&self, report: Replication) {
        *self.replication.lock().unwrap_or_else(PoisonError::into_inner) = report;
    }

    /// Whether access control is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.settings.enabled
    }

    /// A caller without any permissions.
    #[must_use]
    pub fn nobody(&self) -> Arc<AuthenticatedCaller> {
        self.none.clone()
    }

    /// Resolves a credential to its permissions.
    ///
    /// # Errors
    /// [`Denial::NotFound`]: no token has this secret, or the token has expired.
    pub fn identify(&self, credential: &Credential) -> Result<Arc<AuthenticatedCaller>, Denial> {
        if !self.settings.enabled {
            return Ok(self.all.clone());
        }
        if self.is_recovery(credential) {
            return Ok(self.recovery.clone());
        }
        if self.is_down() {
            match self.settings.down_policy {
                DownPolicy::Allow => return Ok(self.open.clone()),
                DownPolicy::Deny => return Ok(self.none.clone()),
                DownPolicy::ExtendCache => {}
            }
        }
        let state = self.reader.load();
        let index = state.index_of(&Topic::Access);
        let is_current = |kept: &&CachedCaller| kept.index == index && kept.expires.is_none_or(|at| Time::now() < at);
        {
            let kept = self.kept.read().unwrap_or_else(PoisonError::into_inner);
            if let Some(kept) = kept.get(credential.expose()).filter(is_current) {
                return Ok(kept.known.clone());
            }
        }
        self.find(&state, index, credential)
    }

    /// Checks whether a credential allows a command. A server uses its own credential for commands that it issues
    /// itself, such as creating a token at a login.
    ///
    /// # Errors
    /// The missing permission.
    pub fn authorize(&self, credential: &Credential, command: &Command) -> Result<(), Denial> {
        if !self.settings.enabled || self.is_server(credential) {
            return Ok(());
        }
        let known = self.identify(credential)?;
        super::authorize(&known.rights, &self.reader.load(), command)
    }

    /// Checks whether a credential belongs to a server of this datacenter or to the agent of this node.
    ///
    /// # Errors
    /// The missing permission.
    pub fn authorize_node(&self, credential: &Credential, node: &str) -> Result<(), Denial> {
        self.require(credential, Resource::Node, Level::Write, node)
    }

    /// Checks whether a credential belongs to a server of this datacenter or has a permission.
    ///
    /// # Errors
    /// The missing permission.
    pub fn require(&self, credential: &Credential, resource: Resource, level: Level, name: &str) -> Result<(), Denial> {
        if self.is_server(credential) {
            return Ok(());
        }
        self.identify(credential)?.rights.require(resource, level, name)
    }

    /// Whether the credential still has exactly these permissions.
    #[must_use]
    pub fn still_has(&self, credential: &Credential, rights: &Rights) -> bool {
        self.identify(credential).is_ok_and(|known| known.rights.fingerprint() == rights.fingerprint())
    }

    fn is_server(&self, credential: &Credential) -> bool {
        // A token's secret never has this length, so most credentials need no further check.
        if credential.expose().len() != SERVERS_SECRET_BYTES {
            return false;
        }
        let state = self.reader.load();
        state.servers_secret().is_some_and(|secret| secret.digest().is_of(credential.expose()))
    }

    /// The credential that this node presents to servers: the servers' shared secret or the agent's token.
    #[must_use]
    pub fn own_credential(&self) -> Credential {
        let state = self.reader.load();
        let secret = state.servers_secret().and_then(|secret| secret.text());
        secret.map_or_else(|| self.own.load().agent.clone(), Credential::new)
    }

    fn is_recovery(&self, credential: &Credential) -> bool {
        let own = self.own.load();
        // The comparison takes constant time. Texts of different lengths are not equal.
        !own.recovery.is_none() && bool::from(own.recovery.expose().as_bytes().ct_eq(credential.expose().as_bytes()))
    }

    fn is_down(&self) -> bool {
        self.settings
            .staleness
            .is_some_and(|staleness| self.contact.get().is_some_and(|contact| contact().last > staleness))
    }

    fn find(&self, state: &State, index: Index, credential: &Credential) -> Result<Arc<AuthenticatedCaller>, Denial> {
        let token = match credential.is_none() {
            true => state.access_token(ANONYMOUS),
            false => state.access_token_by_secret(SecretDigest::of(credential.expose())),
        };
        let token = token.filter(|token| token.is_valid_at(Time::now()));
        let known = match token {
            Some(token) => AuthenticatedCaller { accessor: Some(token.accessor), rights: self.rights(state, token) },
            // The anonymous token has not been created yet.
            None if credential.is_none() => {
                let rights = Rights::new([], self.settings.allowed_otherwise);
                return Ok(Arc::new(AuthenticatedCaller { accessor: Some(ANONYMOUS), rights: Arc::new(rights) }));
            }
            None => return Err(Denial::NotFound),
        };
        let known = Arc::new(known);
        let mut kept = self.kept.write().unwrap_or_else(PoisonError::into_inner);
        if kept.len() >= MAX_KEPT {
            kept.clear();
        }
        let expires = token.and_then(|token| token.expires);
        kept.insert(credential.expose().into(), CachedCaller { index, expires, known: known.clone() });
        Ok(known)
    }

    /// The permissions of a token. If another token has equal ones, the same object is returned.
    fn rights(&self, state: &State, token: &AccessToken) -> Arc<Rights> {
        let rules = rules_of(state, &token.grants, &self.settings.datacenter);
        let rights = Rights::new(&rules, self.settings.allowed_otherwise);
        let kept = self.kept.read().unwrap_or_else(PoisonError::into_inner);
        let same = kept.values().map(|kept| &kept.known.rights).find(|kept| kept.fingerprint() == rights.fingerprint());
        same.cloned().unwrap_or_else(|| Arc::new(rights))
    }
}

/// The rules of all grants that apply in this datacenter.
fn rules_of(state: &State, grants: &Grants, datacenter: &str) -> Vec<Rules> {
    let counts = |datacenters: &[SmolStr]| {
        datacenters.is_empty() || datacenters.iter().any(|name| name.eq_ignore_ascii_case(datacenter))
    };
    let roles = grants.roles.iter().filter_map(|role| state.access_role(*role));
    let mut rules = Vec::new();
    for grants in std::iter::once(grants).chain(roles.map(|role| &role.grants)) {
        for id in &grants.policies {
            if *id == MANAGEMENT_POLICY {
                rules.push(Rules::management());
            } else if let Some(policy) = state.access_policy(*id).filter(|policy| counts(&policy.datacenters)) {
                // The policy was valid when it was written, perhaps by a newer version. Since its
                // denials are unknown here, deny everything.
                rules.push(Rules::parse(&policy.rules).unwrap_or_else(|_| Rules::denial()));
            }
        }
        let services = grants.services.iter().filter(|identity| counts(&identity.datacenters));
        rules.extend(services.map(identity::of_service));
        let nodes = grants.nodes.iter().filter(|identity| identity.datacenter.eq_ignore_ascii_case(datacenter));
        rules.extend(nodes.map(identity::of_node));
        let templated = grants.templated.iter().filter(|policy| counts(&policy.datacenters));
        rules.extend(templated.map(template::rules));
    }
    rules
}
