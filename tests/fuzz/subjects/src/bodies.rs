//! JSON request bodies: parsed or refused. A parsed command survives encoding and decoding.
//!
//! The first byte selects the endpoint.

use lictor_agent::definition::{CheckRegistration, ServiceDefinition};
use lictor_base::consul_version::ConsulVersion;
use lictor_consul_json::{coordinate, parse, prepared, remote, session};
use lictor_http::json::{operator, registration, txn};
use lictor_proto::{decode_command, encode_command};
use lictor_registry::{
    command::{Command, QueryCommand, SessionCommand},
    model::{PreparedQuery, Session},
};

/// Parses a body.
pub fn run(data: &[u8]) {
    let Some((choice, body)) = data.split_first() else { return };
    match choice % 11 {
        0 => written(registration::register(body, ConsulVersion::V1_21).ok().and_then(|read| read.write.ok())),
        1 => written(registration::deregister(body).ok().and_then(|read| read.write.ok())),
        2 => {
            let read = txn::operations(body, &|_| None).ok();
            written(read.map(|read| Command::Transaction(read.steps.into_iter().flatten().collect())));
        }
        3 => written(
            session::session(body, "node")
                .ok()
                .map(|read: Session| Command::Session(SessionCommand::Create(Box::new(read)))),
        ),
        4 => written(
            prepared::query(body)
                .ok()
                .map(|(read, _): (PreparedQuery, _)| Command::Query(QueryCommand::Create(Box::new(read)))),
        ),
        5 => written(coordinate::update(body).ok().map(|(_, read)| Command::UpdateCoordinates(vec![read]))),
        6 => drop(operator::autopilot(body)),
        7 => drop(parse(body).map(|value| ServiceDefinition::from_json(&value).map_err(|error| error.explain()))),
        8 => drop(parse(body).map(|value| CheckRegistration::from_json(&value).map_err(|error| error.explain()))),
        9 => drop(remote::instance(&String::from_utf8_lossy(body), false)),
        _ => drop((remote::node(body, false), remote::execution(body, |_| false))),
    }
}

/// Checks that a command within the size limits is unchanged after encoding and decoding.
fn written(command: Option<Command>) {
    let Some(command) = command.filter(|command| command.check_sizes().is_ok()) else { return };
    let read = decode_command(&encode_command(&command)).expect("our own commands can be read");
    assert_eq!(read, command, "it changed on its way");
}
