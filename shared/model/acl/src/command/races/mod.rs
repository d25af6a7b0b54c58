//! Callers with narrow tokens send random commands, and other commands come between their authorization and their application.

mod commands;

use std::{collections::BTreeSet, sync::Arc};

use lictor_base::time::Time;
use lictor_registry::{
    command::{AccessCommand, Command, Deregistration, Operation, OperationResult, Outcome, Registration},
    level::{ClusterLevel, LevelRise},
    model::{AccessToken, Check, Grants, Index, Node, Policy, Role, Secret, Service},
    state::{AccessRow, Applied, StateWithKeys},
    view::{self, Writer},
};
use rand::{SeedableRng, rngs::StdRng};
use uuid::Uuid;

use self::commands::{Generator, KINDS, kind};
use crate::{Authority, Credential, OwnTokens, Settings};

const SEEDS: u64 = 200;
const STEPS: usize = 150;
/// The rules of each caller.
const CALLERS: [&str; 5] = [
    r#"node "a" { policy = "write" } session "a" { policy = "write" }"#,
    r#"service "web" { policy = "write" } query "web" { policy = "write" } key "web" { policy = "write" }"#,
    r#"service "web" { policy = "write" } node "a" { policy = "write" }"#,
    r#"service "db" { policy = "write" } service "web" { policy = "read" } node "b" { policy = "read" }"#,
    r#"acl = "write" operator = "write""#,
];

/// The ID of a caller's token, role and policy.
fn id_of(caller: usize) -> Uuid {
    Uuid::from_u128(100 + caller as u128)
}

fn credential(caller: usize) -> Credential {
    Credential::new(&id_of(caller).to_string())
}

fn access_rows(caller: usize, rules: &str) -> Vec<AccessRow> {
    let id = id_of(caller);
    let name = id.to_string();
    let policy = Policy { id, name: name.as_str().into(), rules: rules.into(), ..Policy::default() };
    let role = Role {
        id,
        name: name.as_str().into(),
        grants: Grants { policies: vec![id], ..Grants::default() },
        ..Role::default()
    };
    let token = AccessToken {
        grants: Grants { roles: vec![id], ..Grants::default() },
        ..AccessToken::new(id, Secret::new(name))
    };
    vec![AccessRow::Policy(Arc::new(policy)), AccessRow::Role(Arc::new(role)), AccessRow::Token(Arc::new(token))]
}

/// A leader.
struct Registry {
    state: StateWithKeys,
    writer: Writer,
    authority: Authority,
}

impl Registry {
    fn new() -> Self {
        let (writer, reader) = view::new();
        let settings = Settings { enabled: true, allows_by_default: false, ..Settings::default() };
        let authority = Authority::new(settings, OwnTokens::default(), reader);
        let mut registry = Self { state: StateWithKeys::default(), writer, authority };

        registry.apply(&Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::SUPPORTED).into()));
        for (caller, rules) in CALLERS.iter().enumerate() {
            registry.apply(&Command::Access(AccessCommand::Replicate(access_rows(caller, rules))));
        }
        registry
    }

    fn apply(&mut self, command: &Command) -> Applied {
        let applied = self.state.apply(Index(self.state.index().0 + 1), Time(1), command);
        self.writer.replace(self.state.clone());
        applied
    }

    /// The command as the leader proposes it, if it is allowed.
    async fn authorize(&self, caller: usize, command: Command) -> Option<Command> {
        let premises = self.authority.authorize(&credential(caller), &command).await.ok()?;
        Some(command.assuming(premises))
    }

    /// Applies a command that was authorized earlier. Fails if it changes or reveals what the caller may not now.
    fn apply_late(&mut self, caller: usize, proposed: &Command) -> Result<(), String> {
        let before = self.state.clone();
        let rights = self.authority.identify_locally(&credential(caller)).map(|caller| caller.rights.clone());
        let allows = |state: &StateWithKeys, command: &Command| {
            rights.as_ref().is_some_and(|rights| super::authorize(rights, state, command).is_ok())
        };
        if !self.apply(proposed).outcome.is_done() {
            return Ok(());
        }

        // An operation without an effect may be part of a transaction whose other operations are allowed.
        let parts = match proposed.plain() {
            Command::Transaction(operations) => {
                operations.iter().map(|operation: &Operation| Command::Transaction(vec![operation.clone()])).collect()
            }
            command => vec![command.clone()],
        };
        let mut state = before.clone();
        for part in parts {
            let is_allowed = allows(&before, &part) || allows(&state, &part);
            if has_effect(&state.apply(self.state.index(), Time(1), &part)) && !is_allowed {
                return Err(format!("{:?} has executed {proposed:?}", CALLERS[caller]));
            }
        }
        Ok(())
    }
}

fn has_effect(applied: &Applied) -> bool {
    let results: &[OperationResult] = if let Outcome::Committed(results) = &applied.outcome { results } else { &[] };
    !applied.change.rows.is_empty() || !applied.touched.is_empty() || !results.is_empty()
}

/// An operator takes or restores the permissions of a caller.
fn change_of_rights(generator: &mut Generator) -> Command {
    let caller = generator.below(CALLERS.len());
    let id = id_of(caller);
    Command::Access(AccessCommand::Replicate(match generator.below(16) {
        0 => vec![AccessRow::TokenGone(id)],
        1 => vec![AccessRow::RoleGone(id)],
        2 => vec![AccessRow::PolicyGone(id)],
        3 => access_rows(caller, "").into_iter().take(1).collect(),
        _ => access_rows(caller, CALLERS[caller]),
    }))
}

/// Returns the kinds of commands that were delayed, and each violation with the kind of its command. Permissions change only in a run
/// that has premises.
async fn run(has_premises: bool) -> (BTreeSet<usize>, Vec<(usize, String)>) {
    let mut kinds = BTreeSet::new();
    let mut violations = Vec::new();
    for seed in 0..SEEDS {
        let mut generator = Generator(StdRng::seed_from_u64(seed));
        let mut registry = Registry::new();
        let mut waiting = Vec::new();
        for _ in 0..STEPS {
            let caller = generator.below(CALLERS.len());
            match generator.below(10) {
                0 if has_premises => drop(registry.apply(&change_of_rights(&mut generator))),
                0..=3 => drop(registry.apply(&generator.command())),
                4 if !waiting.is_empty() => {
                    let (caller, proposed): (usize, Command) = waiting.swap_remove(generator.below(waiting.len()));
                    let kind = kind(proposed.plain()).unwrap();
                    kinds.insert(kind);
                    let command = if has_premises { &proposed } else { proposed.plain() };
                    let violation = registry.apply_late(caller, command).err();
                    violations.extend(violation.map(|violation| (kind, format!("seed {seed}: {violation}"))));
                }
                _ => waiting
                    .extend(registry.authorize(caller, generator.command()).await.map(|allowed| (caller, allowed))),
            }
        }
    }
    (kinds, violations)
}

#[tokio::test]
async fn a_delay_lets_no_caller_change_more() {
    let (kinds, violations) = run(true).await;
    assert_eq!(violations.first(), None);
    assert_eq!(kinds, (0..KINDS).collect());
}

#[tokio::test]
async fn without_premises_each_rule_about_rows_is_broken() {
    let (_, violations) = run(false).await;
    // Registrations, deregistrations, transactions, sessions and queries.
    assert_eq!(violations.iter().map(|(kind, _)| *kind).collect::<BTreeSet<_>>(), (0..5).collect());
}

#[tokio::test]
async fn a_callers_own_rows_and_the_tokens_of_others_do_not_disturb_it() {
    const WEB: usize = 1;
    let node = Node { name: "a".into(), ..Node::default() };
    let register = Command::Register(Box::new(Registration {
        node: node.clone(),
        skip_node_update: true,
        service: Some(Service { id: "x".into(), name: "web".into(), ..Service::default() }),
        checks: vec![Check { id: "c".into(), service_id: "x".into(), ..Check::default() }],
    }));
    let deregister = Command::Deregister(Deregistration::Service("a".into(), "x".into()));
    let move_node = |address: &str| {
        let node = Node { address: address.into(), ..node.clone() };
        Command::Register(Box::new(Registration { node, ..Registration::default() }))
    };

    let mut registry = Registry::new();
    registry.apply(&move_node("1"));
    let first = registry.authorize(WEB, register.clone()).await.unwrap();
    registry.apply(&first);
    let again = registry.authorize(WEB, register).await.unwrap();
    let removal = registry.authorize(WEB, deregister).await.unwrap();

    registry.apply(&move_node("2"));
    registry.apply(&Command::Access(AccessCommand::Replicate(access_rows(0, ""))));
    for command in [&first, &removal, &removal, &again, &first] {
        assert_eq!(registry.apply(command).outcome, Outcome::Done, "{command:?}");
    }
}

#[tokio::test]
async fn premises_ignore_the_pending_changes_of_the_leaders_agent() {
    const NODE_AND_WEB: usize = 2;
    let register = |name: &str| {
        let node = Node { name: "b".into(), ..Node::default() };
        let service = Some(Service { id: "x".into(), name: name.into(), ..Service::default() });
        Command::Register(Box::new(Registration { node, service, ..Registration::default() }))
    };
    let mut registry = Registry::new();
    registry.apply(&register("db"));
    registry.writer.reader().set_pending(vec![register("web")], Time(1));
    assert_eq!(registry.authorize(NODE_AND_WEB, register("web")).await, None);
}
