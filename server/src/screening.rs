//! Keeps commands out of the log that would take room from other callers.
//!
//! These rules are not part of the state machine, so that servers of different releases still apply a log in the same way.

use lictor_acl::{Level, Resource, Rights};
use lictor_backend::forward::AskError;
use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, DrainCommand, QueryCommand, Written},
    model::Index,
    state::{State, StateWithKeys},
};

/// Limit on the drains of one service: an eighth of all.
const DRAINS_OF_SERVICE: usize = 8192;
/// The number of prepared queries above which even one without a name needs a permission: an eighth of all.
const FREE_QUERIES: usize = 512;

/// The result of a command that changes nothing in this state, which must have its keys.
pub fn without_effect(state: &StateWithKeys, command: &Command) -> Option<Written> {
    let index = state.index();
    let applied = state.clone().apply(Index(index.0 + 1), Time::now(), command);
    let is_unchanged = applied.touched.is_empty() && applied.change.rows.is_empty();
    is_unchanged.then_some(Written { index, outcome: applied.outcome })
}

/// Refuses a new drain of a service that has its share of them.
pub fn check_drains(state: &State, command: &Command) -> Result<(), AskError> {
    let Command::Drain(DrainCommand::Begin(new)) = command.plain() else { return Ok(()) };
    let service = new.selector.service.as_str();
    let key = new.selector.key();
    if state.drains_of(service).filter(|drain| drain.selector.key() != key).count() < DRAINS_OF_SERVICE {
        return Ok(());
    }
    Err(AskError::Rejected(format!("The limit of {DRAINS_OF_SERVICE} drains of {service:?} is reached: end some")))
}

/// Refuses a new prepared query without a name if there are many, and the caller may not read its service.
pub fn check_queries(state: &State, rights: &Rights, command: &Command) -> Result<(), AskError> {
    match command.plain() {
        Command::Query(QueryCommand::Create(query)) if state.queries().count() >= FREE_QUERIES => {
            Ok(rights.require(Resource::Service, Level::Read, &query.service.service)?)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lictor_registry::{
        command::NewDrain,
        model::{PreparedQuery, Selector},
    };

    use super::*;

    fn drain(service: &str, node: usize) -> Command {
        let selector =
            Selector { service: service.into(), node: node.to_string().as_str().into(), ..Selector::default() };
        let duration = Duration::from_secs(60);
        let drain = NewDrain { selector, weight: None, reason: "test".into(), duration, is_forced: true };
        Command::Drain(DrainCommand::Begin(Box::new(drain)))
    }

    #[test]
    fn a_caller_without_permissions_cannot_use_up_all_queries() {
        let create = || {
            let mut query = PreparedQuery { id: uuid::Uuid::new_v4(), ..PreparedQuery::default() };
            query.service.service = "web".into();
            Command::Query(QueryCommand::Create(Box::new(query)))
        };
        let mut state = StateWithKeys::default();
        for index in 1..=FREE_QUERIES as u64 {
            assert_eq!(check_queries(&state, &Rights::none(), &create()), Ok(()));
            assert!(without_effect(&state, &create()).is_none());
            assert!(state.apply(Index(index), Time(1), &create()).outcome.is_done());
        }
        assert!(check_queries(&state, &Rights::none(), &create()).is_err());
        assert_eq!(check_queries(&state, &Rights::all(), &create()), Ok(()));
    }

    #[test]
    fn one_service_cannot_use_up_all_drains() {
        let mut state = StateWithKeys::default();
        for node in 1..=DRAINS_OF_SERVICE {
            assert!(state.apply(Index(node as u64), Time(1), &drain("web", node)).outcome.is_done());
        }
        for (service, node, is_allowed) in [("web", 0, false), ("WEB", 0, false), ("web", 1, true), ("db", 0, true)] {
            assert_eq!(check_drains(&state, &drain(service, node)).is_ok(), is_allowed, "{service} {node}");
        }
    }
}
