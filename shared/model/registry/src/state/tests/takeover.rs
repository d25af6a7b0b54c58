//! An instance's ID that gets another service name: the checks of the former service end, and maintenance stays.

use super::*;
use crate::{
    command::{CatalogRow, Operation, SessionCommand},
    model::{MAINTENANCE, Session},
};

/// `cron` has the ID `db`, is in maintenance, and has a session on the check that gives it a tag.
fn log(level: ClusterLevel) -> Log {
    let mut log = Log::at(level);
    let checks = vec![
        tag_check("role", "db", "primary", Some(Status::Passing)),
        check("of-cron", "db", Status::Critical),
        Check { kind: MAINTENANCE.into(), ..check("_service_maintenance:db", "db", Status::Critical) },
        check("disk", "", Status::Passing),
    ];
    log.apply(&register(node("n"), Some(service("db", "cron")), checks));
    let session =
        Session { id: Uuid::from_u128(1), node: "n".into(), service_checks: vec!["role".into()], ..Session::default() };
    assert!(log.apply(&Command::Session(SessionCommand::Create(session.into()))).outcome.is_done());
    log
}

fn put_service(name: &str) -> Operation {
    Operation::Put(CatalogRow::Service(Box::new(Service { node: "n".into(), ..service("db", name) })), None)
}

fn put_check(id: &str) -> Operation {
    let row = Check { node: "n".into(), ..check(id, "db", Status::Critical) };
    Operation::Put(CatalogRow::Check(Box::new(row)), None)
}

#[test]
fn the_new_service_has_only_its_own_checks_and_the_maintenance() {
    let as_db = |checks| register(node("n"), Some(service("db", "db")), checks);
    for (command, expected) in [
        (as_db(vec![]), ""),
        // A check with the same ID inherits neither the result nor the sessions.
        (as_db(vec![tag_check("role", "db", "primary", None)]), " role"),
        (Command::Transaction(vec![put_service("db")]), ""),
        (Command::Transaction(vec![put_check("of-cron"), put_service("db"), put_check("own")]), " of-cron own"),
    ] {
        let mut log = log(ClusterLevel::V6);
        let mut copy = log.state.clone();
        copy.absorb(&log.apply(&command).change);
        assert_eq!(log.state.sessions().count(), 0, "{command:?}");

        for state in [&log.state, &copy] {
            let instance = state.instances("db").next().unwrap();
            let ids: Vec<_> = instance.checks.iter().map(|check| check.id.as_str()).collect();
            assert_eq!(ids.join(" "), format!("disk _service_maintenance:db{expected}"), "{command:?}");
            assert!(instance.checks[1..].iter().all(|check| check.service_name.as_str() == "db"), "{command:?}");
            assert_eq!(instance.service.tags, [""; 0], "{command:?}");
        }
    }
}

#[test]
fn the_checks_stay_under_the_same_name_and_below_the_level() {
    for (level, name) in [(ClusterLevel::V6, "CRON"), (ClusterLevel::V5, "db")] {
        for command in
            [register(node("n"), Some(service("db", name)), vec![]), Command::Transaction(vec![put_service(name)])]
        {
            let mut log = log(level);
            assert!(log.apply(&command).outcome.is_done());
            assert_eq!((log.state.checks().count(), log.state.sessions().count()), (4, 1), "{level}: {command:?}");
        }
    }
}
