//! Refuses a write after which no token could manage access control.
//!
//! A *manager* is a lasting token with the policy `global-management`, directly or through a role, unless another policy denies it `acl:write`.
//! The caller is one too if its token lasts and has `acl:write`, because it can create another. So Vault can always revoke the tokens that it has issued.
//! A token does not last if it expires or comes from a login, so a logout and the deletion of an auth method are never refused.
//!
//! The write gets the premise that one remaining manager is unchanged, with its roles and policies. Of two concurrent deletions, the second is
//! therefore checked again.

use lictor_acl::{Authority, Credential, Level, Resource};
use lictor_backend::forward::AskError;
use lictor_base::{error_phrases::FORCE, time::Time};
use lictor_registry::{
    command::{AccessCommand, Command, Premise, Presence},
    level::Feature,
    model::{AccessToken, Grants, Index, MANAGEMENT_POLICY, MANAGEMENT_POLICY_NAME},
    state::State,
    view::Reader,
};
use uuid::Uuid;

/// Returns the premise under which the command leaves a manager.
///
/// # Errors
/// The command removes the last one, and is not forced.
pub fn check(
    authority: &Authority,
    reader: &Reader,
    by: &Credential,
    command: &Command,
) -> Result<Option<Premise>, AskError> {
    let command = command.plain();
    let may_revoke = matches!(
        command,
        Command::Access(AccessCommand::Remove(_) | AccessCommand::Put { presence: Presence::Present, .. })
    );
    // The managers of a secondary datacenter are those of the primary one.
    if !may_revoke || authority.settings().has_other_primary() {
        return Ok(None);
    }
    // With their own credential, the servers remove only tokens that do not last.
    let Some(caller) = authority.accessor(by) else { return Ok(None) };
    let before = reader.base_with_keys();
    // Below that level, no command can be forced.
    if !before.level().has(Feature::ManagementGuard) {
        return Ok(None);
    }

    let mut after = before.as_ref().clone();
    after.apply(Index(before.index().0 + 1), Time::now(), command);
    match find_manager(authority, &after, caller) {
        Some(accessor) => Ok(before.grants_version(accessor).map(|version| Premise::Token { accessor, version })),
        None if find_manager(authority, &before, caller).is_none() => Ok(None),
        None => Err(AskError::Harmful(format!(
            "This would leave no management token, apart from those that expire or come from a login: first create one with \
             the policy {MANAGEMENT_POLICY_NAME}, or {FORCE}"
        ))),
    }
}

pub fn find_manager(authority: &Authority, state: &State, caller: Uuid) -> Option<Uuid> {
    let may_write = |accessor| {
        authority.rights_in(state, accessor).is_some_and(|rights| rights.allow(Resource::Acl, Level::Write, ""))
    };
    if may_write(caller) && state.access_token(caller).is_some_and(|token| lasts(token)) {
        return Some(caller);
    }
    let candidates = state.access_tokens().filter(|token| lasts(token) && has_management_policy(state, &token.grants));
    candidates.map(|token| token.accessor).find(|accessor| may_write(*accessor))
}

pub fn lasts(token: &AccessToken) -> bool {
    token.expires.is_none() && token.auth_method.is_empty()
}

pub fn has_management_policy(state: &State, grants: &Grants) -> bool {
    let mut roles = grants.roles.iter().filter_map(|id| state.access_role(*id));
    grants.policies.contains(&MANAGEMENT_POLICY) || roles.any(|role| role.grants.policies.contains(&MANAGEMENT_POLICY))
}
