//! The compiled permissions of tokens in the view.

use std::{collections::HashMap, sync::Arc};

use lictor_base::time::Time;
use lictor_registry::{
    command::Premise,
    model::{AccessToken, Index, Policy, Role},
    state::State,
};
use parking_lot::RwLock;
use smol_str::SmolStr;

use super::{AuthenticatedCaller, rules_of};
use crate::Rights;

/// Limit on the number of cached credentials.
const MAX_ENTRIES: usize = 8 * 1024;

#[derive(Default)]
pub(super) struct CallerCache(RwLock<Entries>);

#[derive(Default)]
struct Entries {
    callers: HashMap<SmolStr, CachedCaller>,
    /// By fingerprint, so that tokens with equal permissions share them.
    rights: HashMap<Box<[u8]>, Arc<Rights>>,
}

/// An entry is valid without a look at its rows while this stays the same.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CacheVersion {
    /// The index of the access tables.
    pub index: Index,
    pub allows_by_default: bool,
}

struct CachedCaller {
    version: CacheVersion,
    sources: Sources,
    caller: Arc<AuthenticatedCaller>,
}

/// Everything that permissions are compiled from. Unchanged rows are compared by their addresses.
#[derive(PartialEq, Eq)]
struct Sources {
    token: Arc<AccessToken>,
    roles: Vec<Arc<Role>>,
    policies: Vec<Arc<Policy>>,
    allows_by_default: bool,
}

impl Sources {
    fn of(token: &Arc<AccessToken>, state: &State, allows_by_default: bool) -> Self {
        let roles: Vec<_> = token.grants.roles.iter().filter_map(|id| state.access_role(*id)).cloned().collect();
        let policies = roles.iter().flat_map(|role| &role.grants.policies).chain(&token.grants.policies);
        let policies = policies.filter_map(|id| state.access_policy(*id)).cloned().collect();
        Self { token: token.clone(), roles, policies, allows_by_default }
    }
}

impl CallerCache {
    pub fn get(&self, key: &str, version: CacheVersion) -> Option<Arc<AuthenticatedCaller>> {
        let is_current = |cached: &&CachedCaller| {
            cached.version == version && cached.sources.token.expires.is_none_or(|at| Time::now() < at)
        };
        self.0.read().callers.get(key).filter(is_current).map(|cached| cached.caller.clone())
    }

    /// Caches the permissions of a token, unless it has expired. Compiles them only if their sources have changed.
    pub fn put(
        &self,
        key: &str,
        version: CacheVersion,
        token: &Arc<AccessToken>,
        state: &State,
        datacenter: &str,
    ) -> Option<Arc<AuthenticatedCaller>> {
        if !token.is_valid_at(Time::now()) {
            return None;
        }
        let sources = Sources::of(token, state, version.allows_by_default);
        if let Some(cached) = self.0.write().callers.get_mut(key).filter(|cached| cached.sources == sources) {
            cached.version = version;
            return Some(cached.caller.clone());
        }

        let rights = Rights::new(&rules_of(state, &token.grants, datacenter), version.allows_by_default);
        let accessor = token.accessor;
        let premise = state.grants_version(accessor).map(|version| Premise::Token { accessor, version });

        let mut entries = self.0.write();
        if entries.callers.len().max(entries.rights.len()) >= MAX_ENTRIES {
            *entries = Entries::default();
        }
        let rights = entries.rights.entry(rights.fingerprint().into()).or_insert_with(|| Arc::new(rights)).clone();
        let caller = Arc::new(AuthenticatedCaller { accessor: Some(accessor), rights, premise });
        entries.callers.insert(key.into(), CachedCaller { version, sources, caller: caller.clone() });
        Some(caller)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use lictor_registry::{
        lineage::Position,
        model::{ANONYMOUS, Grants, Secret},
        state::{AccessRow, Change, Row},
        view,
    };
    use uuid::Uuid;

    use super::*;
    use crate::{Authority, Credential, OwnTokens, Settings};

    fn token(accessor: Uuid, secret: &str) -> AccessRow {
        let grants = Grants { policies: vec![Uuid::from_u128(50)], ..Grants::default() };
        AccessRow::Token(Arc::new(AccessToken { grants, ..AccessToken::new(accessor, Secret::new(secret)) }))
    }

    fn policy(id: u128) -> AccessRow {
        let rules = r#"key "a" { policy = "read" }"#.into();
        AccessRow::Policy(Arc::new(Policy { id: Uuid::from_u128(id), rules, ..Policy::default() }))
    }

    #[test]
    fn only_its_own_rows_compile_a_token_again_and_other_tokens_do_not_wake_it() {
        let (mut writer, reader) = view::new();
        let authority = Authority::new(Settings { enabled: true, ..Settings::default() }, OwnTokens::default(), reader);
        let mut put = |row| {
            let mut state = writer.state().without_keys();
            let position = Position { epoch: None, index: Index(state.index().0 + 1) };
            let touched = state.absorb(&Change { position, rows: vec![Row::Access(row)] });
            writer.publish(state, &touched);
        };
        let [own, other] = [100, 101].map(Uuid::from_u128);
        let credential = Credential::new("own");
        put(token(own, "own"));

        for (case, row, wakes, is_kept) in [
            ("a login", token(other, "other"), false, true),
            ("a logout", AccessRow::TokenGone(other), false, true),
            ("another policy", policy(51), true, true),
            ("the anonymous token", token(ANONYMOUS, "anonymous"), true, true),
            ("its policy arrives", policy(50), true, false),
            ("its policy ends", AccessRow::PolicyGone(Uuid::from_u128(50)), true, false),
            ("another secret", token(own, "new"), true, false),
            ("its revocation", AccessRow::TokenGone(own), true, false),
        ] {
            put(token(own, "own"));
            let before = authority.identify_locally(&credential).unwrap();
            let changes = authority.changes_of(&credential);
            let next = pin!(changes.next());
            put(row);

            let is_same = authority.identify_locally(&credential).is_some_and(|now| Arc::ptr_eq(&before, &now));
            let has_woken = next.poll(&mut Context::from_waker(Waker::noop())).is_ready();
            assert_eq!((has_woken, is_same), (wakes, is_kept), "{case}");
        }
    }
}
