//! The leader's task for access control: creates the built-in policies and tokens, and deletes expired
//! tokens. An expired token is already invalid before that, because every node checks the expiry time itself.

use std::sync::Arc;

use lictor_base::time::Time;
use lictor_config::Acl;
use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::{ANONYMOUS, AccessToken, INITIAL_DNS_DESCRIPTION, Index, MANAGEMENT_POLICY, Secret},
    state::{AccessRow, State},
};
use uuid::Uuid;

/// The most expired tokens that one command deletes.
const MAX_EXPIRED_PER_COMMAND: usize = 256;

/// The necessary commands. Without access control, only servers that issue certificates need their common secret.
pub fn commands(state: &State, acl: &Acl, issues_certificates: bool, now: Time) -> Vec<Command> {
    if !acl.settings.enabled && (!issues_certificates || state.servers_secret().is_some()) {
        return Vec::new();
    }
    let commands = [dns_token(state, acl), initialise(state, acl), expire(state, now)];
    commands.into_iter().flatten().map(Command::Access).collect()
}

/// Creates the token of `initial_dns`. It must precede the servers' secret, whose absence marks a new or restored registry.
/// After a restore, `backups/initial_tokens.rs` decides whether the token stays.
fn dns_token(state: &State, acl: &Acl) -> Option<AccessCommand> {
    let secret = Secret::new(acl.initial_dns.expose());
    let has_restored_tokens = state.restored() > Index(0) && state.access_token(ANONYMOUS).is_some();
    let is_new = state.servers_secret().is_none() && !has_restored_tokens;
    let is_wanted = acl.settings.enabled && !acl.initial_dns.is_none() && is_new;
    if !is_wanted || state.access_token_by_secret(secret.digest()).is_some() {
        return None;
    }
    let token = AccessToken {
        description: INITIAL_DNS_DESCRIPTION.into(),
        grants: lictor_acl::dns_grants(),
        is_local: acl.settings.has_other_primary(),
        ..AccessToken::new(Uuid::new_v4(), secret)
    };
    let row = AccessRow::Token(Arc::new(token));
    Some(AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent })
}

fn initialise(state: &State, acl: &Acl) -> Option<AccessCommand> {
    // Global tokens belong to the primary datacenter.
    let management = &acl.initial_management;
    let management =
        (!management.is_none() && !acl.settings.has_other_primary()).then(|| Secret::new(management.expose()));
    let complete = state.access_policy(MANAGEMENT_POLICY).is_some()
        && state.access_token(ANONYMOUS).is_some()
        && state.servers_secret().is_some()
        && (management.is_none() || state.access_bootstrapped() > Index(0));
    // Do not create the token again after an operator has deleted it.
    let management = management.filter(|_| state.access_bootstrapped() == Index(0));
    let servers = lictor_acl::new_servers_secret();
    (!complete).then(|| AccessCommand::Initialise { management, accessor: Uuid::new_v4(), servers })
}

fn expire(state: &State, now: Time) -> Option<AccessCommand> {
    let expired = state.access_tokens().filter(|token| !token.is_valid_at(now));
    let gone: Vec<AccessRow> =
        expired.take(MAX_EXPIRED_PER_COMMAND).map(|token| AccessRow::TokenGone(token.accessor)).collect();
    (!gone.is_empty()).then_some(AccessCommand::Remove(gone))
}

#[cfg(test)]
mod tests {
    use lictor_acl::{Credential, Settings};
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        model::{Capitals, Grants, SubMillisecondNanos},
        state::{Loader, Record},
    };

    use super::*;

    const SECRET: &str = "00000000-aaaa-bbbb-cccc-000000000001";

    fn acl(management: &str) -> Acl {
        let settings = Settings { enabled: true, ..Settings::default() };
        Acl { settings, initial_management: Credential::new(management), ..Acl::default() }
    }

    fn apply(state: &mut StateWithKeys, commands: Vec<Command>) {
        for command in commands {
            let index = Index(state.index().0 + 1);
            state.apply(index, Time(1), &command);
        }
    }

    #[test]
    fn builtin_rows_are_created_once() {
        let mut state = StateWithKeys::default();
        assert!(commands(&state, &Acl::default(), false, Time(1)).is_empty());
        let first = commands(&state, &acl(""), false, Time(1));
        apply(&mut state, first);
        assert!(commands(&state, &acl(""), false, Time(1)).is_empty());
        assert_eq!((state.access_tokens().count(), state.access_bootstrapped()), (1, Index(0)));
        let first = commands(&state, &acl(SECRET), false, Time(1));
        apply(&mut state, first);
        let token = state.access_token_by_secret(Secret::new(SECRET).digest()).unwrap().accessor;
        assert!(commands(&state, &acl(SECRET), false, Time(1)).is_empty());
        // An operator may delete it permanently.
        apply(&mut state, vec![Command::Access(AccessCommand::Remove(vec![AccessRow::TokenGone(token)]))]);
        assert!(commands(&state, &acl(SECRET), false, Time(1)).is_empty());
    }

    #[test]
    fn the_token_for_dns_is_created_once() {
        let mut state = StateWithKeys::default();
        let acl = Acl { initial_dns: Credential::new(SECRET), ..acl("") };
        let first = commands(&state, &acl, false, Time(1));
        apply(&mut state, first);
        let token = state.access_token_by_secret(Secret::new(SECRET).digest()).unwrap().clone();
        assert_eq!(token.grants, lictor_acl::dns_grants());
        apply(&mut state, vec![Command::Access(AccessCommand::Remove(vec![AccessRow::TokenGone(token.accessor)]))]);
        assert!(commands(&state, &acl, false, Time(1)).is_empty());
    }

    #[test]
    fn servers_that_issue_certificates_have_a_secret_without_access_control() {
        let mut state = StateWithKeys::default();
        let first = commands(&state, &Acl::default(), true, Time(1));
        apply(&mut state, first);
        assert!(state.servers_secret().is_some());
        assert!(commands(&state, &Acl::default(), true, Time(1)).is_empty());
    }

    #[test]
    fn the_configured_token_is_not_created_again_after_a_restore() {
        let mut loader = Loader::default();
        loader.push(Record::Access(AccessRow::Bootstrapped(Index(5))));
        let mut state = loader.finish(Index(9));
        let first = commands(&state, &acl(SECRET), false, Time(1));
        apply(&mut state, first);
        assert!(state.access_token_by_secret(Secret::new(SECRET).digest()).is_none());
        assert_eq!(state.access_bootstrapped(), Index(5));
        assert!(commands(&state, &acl(SECRET), false, Time(1)).is_empty());
    }

    #[test]
    fn tokens_go_when_their_time_is_over() {
        let mut state = StateWithKeys::default();
        let first = commands(&state, &acl(""), false, Time(1));
        apply(&mut state, first);
        let token = AccessToken {
            accessor: Uuid::from_u128(7),
            secret: Secret::new(SECRET),
            description: "short".into(),
            grants: Grants::default(),
            is_local: false,
            auth_method: "".into(),
            expires: Some(Time(100)),
            created: Time(0),
            accessor_capitals: Capitals::NONE,
            invitee: None,
            beyond_ms: SubMillisecondNanos::default(),
            create_index: Index(0),
            modify_index: Index(0),
        };
        let row = AccessRow::Token(Arc::new(token));
        let put = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
        apply(&mut state, vec![Command::Access(put)]);
        assert!(commands(&state, &acl(""), false, Time(99)).is_empty());
        let gone = commands(&state, &acl(""), false, Time(100));
        assert_eq!(gone, [Command::Access(AccessCommand::Remove(vec![AccessRow::TokenGone(Uuid::from_u128(7))]))]);
    }
}
