//! The compiled permissions of tokens in the view.

use std::{collections::HashMap, sync::Arc};

use lictor_base::time::Time;
use lictor_registry::{
    command::Premise,
    model::{AccessToken, Index},
    state::State,
};
use parking_lot::RwLock;
use smol_str::SmolStr;

use super::{AuthenticatedCaller, rules_of};
use crate::Rights;

/// Limit on the number of cached credentials.
const MAX_ENTRIES: usize = 8 * 1024;

#[derive(Default)]
pub(super) struct CallerCache(RwLock<HashMap<SmolStr, CachedCaller>>);

/// The inputs of compiled permissions. An entry is valid while they stay the same.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CacheVersion {
    /// The index of the access tables.
    pub index: Index,
    pub allows_by_default: bool,
}

struct CachedCaller {
    version: CacheVersion,
    expires: Option<Time>,
    caller: Arc<AuthenticatedCaller>,
}

impl CallerCache {
    pub fn get(&self, key: &str, version: CacheVersion) -> Option<Arc<AuthenticatedCaller>> {
        let is_current =
            |cached: &&CachedCaller| cached.version == version && cached.expires.is_none_or(|at| Time::now() < at);
        self.0.read().get(key).filter(is_current).map(|cached| cached.caller.clone())
    }

    /// Compiles and caches the permissions of a token, unless it has expired. Tokens with equal ones share them.
    pub fn put(
        &self,
        key: &str,
        version: CacheVersion,
        token: &AccessToken,
        state: &State,
        datacenter: &str,
    ) -> Option<Arc<AuthenticatedCaller>> {
        if !token.is_valid_at(Time::now()) {
            return None;
        }
        let rights = Rights::new(&rules_of(state, &token.grants, datacenter), version.allows_by_default);

        let mut entries = self.0.write();
        let same = entries
            .values()
            .map(|cached| &cached.caller.rights)
            .find(|cached| cached.fingerprint() == rights.fingerprint());
        let rights = same.cloned().unwrap_or_else(|| Arc::new(rights));
        let accessor = token.accessor;
        let premise = state.grants_version(accessor).map(|version| Premise::Token { accessor, version });
        let caller = Arc::new(AuthenticatedCaller { accessor: Some(accessor), rights, premise });

        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(key.into(), CachedCaller { version, expires: token.expires, caller: caller.clone() });
        Some(caller)
    }
}
