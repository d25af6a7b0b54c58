//! The compiled permissions of tokens in the view.

use std::{collections::HashMap, sync::Arc};

use lictor_base::time::Time;
use lictor_registry::{
    model::{AccessToken, Index},
    state::State,
};
use parking_lot::RwLock;
use smol_str::SmolStr;

use super::{AuthenticatedCaller, rules_of};
use crate::Rights;

/// Limit on the number of cached credentials.
const MAX_KEPT: usize = 8 * 1024;

#[derive(Default)]
pub(super) struct CallerCache(RwLock<HashMap<SmolStr, CachedCaller>>);

struct CachedCaller {
    /// The index of the access tables, and the default policy.
    basis: (Index, bool),
    expires: Option<Time>,
    known: Arc<AuthenticatedCaller>,
}

impl CallerCache {
    pub fn get(&self, key: &str, basis: (Index, bool)) -> Option<Arc<AuthenticatedCaller>> {
        let is_current = |kept: &&CachedCaller| kept.basis == basis && kept.expires.is_none_or(|at| Time::now() < at);
        let kept = self.0.read();
        kept.get(key).filter(is_current).map(|kept| kept.known.clone())
    }

    /// Compiles and caches the permissions of a token, unless it has expired. Tokens with equal ones share them.
    pub fn put(
        &self,
        key: &str,
        basis: (Index, bool),
        token: &AccessToken,
        state: &State,
        datacenter: &str,
    ) -> Option<Arc<AuthenticatedCaller>> {
        if !token.is_valid_at(Time::now()) {
            return None;
        }
        let rights = Rights::new(&rules_of(state, &token.grants, datacenter), basis.1);
        let mut kept = self.0.write();
        let same = kept.values().map(|kept| &kept.known.rights).find(|kept| kept.fingerprint() == rights.fingerprint());
        let rights = same.cloned().unwrap_or_else(|| Arc::new(rights));
        let known = Arc::new(AuthenticatedCaller { accessor: Some(token.accessor), rights });
        if kept.len() >= MAX_KEPT {
            kept.clear();
        }
        kept.insert(key.into(), CachedCaller { basis, expires: token.expires, known: known.clone() });
        Some(known)
    }
}
