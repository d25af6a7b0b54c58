//! Size limits for registrations: names, tags, metadata, the output of checks.
//!
//! Every server holds all rows, and every host holds all except keys and sessions, so each text has a limit. The limits
//! are far above normal use. Metadata has Consul's limits (64 entries, keys of 128 and values of 512 bytes). They are
//! checked when a write arrives over HTTP; existing log entries are never rejected.

use serde::Serialize;

use super::{
    CatalogRow, Command, DrainCommand, KeyCommand, Operation, QueryCommand, Registration, SessionCommand,
    TimelineCommand,
};
use crate::model::{Check, CheckDefinition, Locality, Meta, Node, PreparedQuery, Selector, Service, Session};

/// Length of a name, an ID or an address, in bytes.
pub const NAME_BYTES: usize = 1024;
/// Length of a tag in bytes. Some proxies read complete rules from tags.
pub const TAG_BYTES: usize = 64 * 1024;
/// Number of tags of a service.
pub const TAGS: usize = 2048;
/// Size of all tags of a service in bytes.
pub const TAGS_BYTES: usize = 256 * 1024;
/// Number of named ports of a service.
pub const PORTS: usize = 256;
/// Number of metadata entries of a node or a service, and of its tagged addresses.
pub const PAIRS: usize = 64;
/// Length of a metadata key in bytes.
pub const PAIR_KEY_BYTES: usize = 128;
/// Length of a metadata value in bytes.
pub const PAIR_VALUE_BYTES: usize = 512;
/// Length of a check's output, and of its notes, in bytes.
pub const OUTPUT_BYTES: usize = 16 * 1024;
/// Size in bytes of a check's definition as JSON, of a prepared query, and of a proxy's settings.
pub const DEFINITION_BYTES: usize = 64 * 1024;
/// Number of checks in one registration, and of checks bound to a session.
pub const CHECKS: usize = 512;
/// Length of a key in bytes.
pub const KEY_BYTES: usize = 8 * 1024;

/// The first value that exceeds its limit. `Display` gives the message that clients see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} is too large: {found} {unit} (at most {limit})")]
pub struct TooLarge {
    what: &'static str,
    found: usize,
    unit: &'static str,
    limit: usize,
}

type Checked = Result<(), TooLarge>;

fn bytes(what: &'static str, text: &str, limit: usize) -> Checked {
    bounded(what, text.len(), "bytes", limit)
}

fn bounded(what: &'static str, found: usize, unit: &'static str, limit: usize) -> Checked {
    if found <= limit { Ok(()) } else { Err(TooLarge { what, found, unit, limit }) }
}

fn names<const N: usize>(named: [(&'static str, &str); N]) -> Checked {
    named.into_iter().try_for_each(|(what, text)| bytes(what, text, NAME_BYTES))
}

fn pairs(what: &'static str, pairs: &Meta) -> Checked {
    bounded(what, pairs.len(), "pairs", PAIRS)?;
    pairs.iter().try_for_each(|(key, value)| {
        bytes("A key of free pairs (Meta)", key, PAIR_KEY_BYTES)?;
        bytes("A value of free pairs (Meta)", value, PAIR_VALUE_BYTES)
    })
}

fn definition(what: &'static str, definition: &impl Serialize) -> Checked {
    // If the definition cannot be serialized, storing it fails later.
    let length = serde_json::to_vec(definition).map_or(0, |written| written.len());
    bounded(what, length, "bytes", DEFINITION_BYTES)
}

fn locality(locality: Option<&Locality>) -> Checked {
    locality.iter().try_for_each(|locality| names([("The region", &locality.region), ("The zone", &locality.zone)]))
}

fn node(node: &Node) -> Checked {
    names([("The node's name", &node.name), ("The node's address", &node.address)])?;
    bounded("The node's set of addresses", node.tagged_addresses.len(), "pairs", PAIRS)?;
    for (network, address) in &node.tagged_addresses {
        names([("A network's name", network), ("An address of the node", address)])?;
    }
    locality(node.locality.as_deref())?;
    pairs("The node's metadata", &node.meta)
}

/// Checks the sizes in a service.
pub fn service(service: &Service) -> Result<(), TooLarge> {
    names([
        ("The service's name", &service.name),
        ("The service's ID", &service.id),
        ("The service's address", &service.address),
        ("The service's node", &service.node),
        ("The service's kind", &service.mesh.kind),
        ("The path of the service's socket", &service.mesh.socket_path),
        ("The name of the proxied service", &service.mesh.destination),
    ])?;
    bytes("The settings of the proxy", &service.mesh.proxy, DEFINITION_BYTES)?;
    bounded("The list of tags", service.tags.len(), "tags", TAGS)?;
    service.tags.iter().try_for_each(|tag| bytes("A tag", tag, TAG_BYTES))?;
    bounded("The list of tags", service.tags.iter().map(|tag| tag.len()).sum(), "bytes", TAGS_BYTES)?;
    bounded("The service's set of addresses", service.tagged_addresses.len(), "pairs", PAIRS)?;
    for (network, tagged) in &service.tagged_addresses {
        names([("A network's name", network), ("An address of the service", &tagged.address)])?;
    }
    bounded("The list of ports", service.ports.len(), "ports", PORTS)?;
    service.ports.iter().try_for_each(|port| bytes("The name of a port", &port.name, NAME_BYTES))?;
    locality(service.locality.as_deref())?;
    pairs("The service's metadata", &service.meta)
}

/// Checks the sizes in a check's definition.
pub fn check_definition(id: &str, name: &str, notes: &str, runs: &CheckDefinition) -> Result<(), TooLarge> {
    names([("The check's ID", id), ("The check's name", name), ("The check's tag", &runs.tag)])?;
    bytes("The check's notes", notes, OUTPUT_BYTES)?;
    if *runs == CheckDefinition::default() { Ok(()) } else { definition("The check's definition", runs) }
}

fn check(check: &Check) -> Checked {
    names([
        ("The check's node", &check.node),
        ("The check's service ID", &check.service_id),
        ("The check's type", &check.kind),
    ])?;
    bytes("The check's output", &check.output, OUTPUT_BYTES)?;
    check_definition(&check.id, &check.name, &check.notes, &CheckDefinition::default())?;
    definition("The check's definition", &check.definition)
}

fn registration(registration: &Registration) -> Checked {
    node(&registration.node)?;
    registration.service.iter().try_for_each(service)?;
    bounded("The list of checks", registration.checks.len(), "checks", CHECKS)?;
    registration.checks.iter().try_for_each(check)
}

fn key(command: &KeyCommand) -> Checked {
    bytes("The key", command.key(), KEY_BYTES)
}

fn session(session: &Session) -> Checked {
    names([("The session's name", &session.name), ("The session's node", &session.node)])?;
    bounded("The session's list of checks", session.checks().count(), "checks", CHECKS)?;
    session.checks().try_for_each(|check| bytes("The ID of a check", check, NAME_BYTES))
}

fn query(query: &PreparedQuery) -> Checked {
    bytes("The query's name", &query.name, NAME_BYTES)?;
    definition("The prepared query", query)
}

fn selector(Selector { service, node, id }: &Selector) -> Checked {
    names([("The service's name", service), ("The node's name", node), ("The service's ID", id)])
}

fn operation(operation: &Operation) -> Checked {
    match operation {
        Operation::Key(command) => key(command),
        Operation::Put(CatalogRow::Node(row), _) => node(row),
        Operation::Put(CatalogRow::Service(row), _) => service(row),
        Operation::Put(CatalogRow::Check(row), _) => check(row),
        // These operations store nothing.
        Operation::GetKey(_)
        | Operation::GetKeyOrEmpty(_)
        | Operation::GetTree(_)
        | Operation::CheckIndex(..)
        | Operation::CheckSession(..)
        | Operation::CheckAbsent(_)
        | Operation::Get(_)
        | Operation::Remove(..)
        | Operation::DestroySession(_) => Ok(()),
    }
}

impl Command {
    /// Checks all sizes in the command.
    pub fn check_sizes(&self) -> Result<(), TooLarge> {
        match self {
            // The endpoints for these commands limit their bodies and each text in them.
            Self::Access(_) | Self::Host(_) | Self::Mesh(_) => Ok(()),
            Self::Register(row) => registration(row),
            Self::Key(command) => key(command),
            Self::Session(SessionCommand::Create(row)) => session(row),
            Self::Query(QueryCommand::Create(row) | QueryCommand::Update(row)) => query(row),
            Self::Transaction(operations) => operations.iter().try_for_each(operation),
            Self::Once(_, command) | Self::By(_, command) | Self::Assuming(_, command) => command.check_sizes(),
            Self::Timeline(TimelineCommand::Purge(scope)) => bytes("The key", &scope.key, KEY_BYTES),
            Self::Drain(DrainCommand::Begin(drain)) => {
                selector(&drain.selector).and(bytes("The reason", &drain.reason, NAME_BYTES))
            }
            Self::Drain(DrainCommand::End(ended)) => selector(ended),
            // These commands store no texts of the caller.
            Self::Deregister(_)
            | Self::UpdateCoordinates(_)
            | Self::SetAutopilot { .. }
            | Self::Session(SessionCommand::Destroy(_))
            | Self::Query(QueryCommand::Delete(_))
            | Self::Restore(_)
            | Self::Timeline(_)
            | Self::Drain(DrainCommand::Expire)
            | Self::Identify(_)
            | Self::RaiseLevel(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::KeyEntry,
        model::{NamedPort, ServiceAddress},
    };

    fn of(change: impl FnOnce(&mut Registration)) -> Result<(), String> {
        let mut registration = Registration { service: Some(Service::default()), ..Registration::default() };
        registration.checks.push(Check::default());
        change(&mut registration);
        Command::Register(Box::new(registration)).check_sizes().map_err(|error| error.to_string())
    }

    /// Sets one text in a registration.
    type Change = fn(&mut Registration, String);

    #[test]
    fn every_text_of_a_registration_has_a_limit() {
        let changes: [(usize, Change); 19] = [
            (NAME_BYTES, |row, text| row.node.name = text.as_str().into()),
            (NAME_BYTES, |row, text| row.node.address = text.into()),
            (NAME_BYTES, |row, text| drop(row.node.tagged_addresses.insert("lan".into(), text.into()))),
            (PAIR_VALUE_BYTES, |row, text| drop(row.node.meta.insert("key".into(), text.into()))),
            (NAME_BYTES, |row, text| row.service.as_mut().unwrap().name = text.as_str().into()),
            (NAME_BYTES, |row, text| row.service.as_mut().unwrap().id = text.as_str().into()),
            (NAME_BYTES, |row, text| row.service.as_mut().unwrap().address = text.into()),
            (TAG_BYTES, |row, text| row.service.as_mut().unwrap().tags.push(text.into())),
            (PAIR_KEY_BYTES, |row, text| drop(row.service.as_mut().unwrap().meta.insert(text.into(), "".into()))),
            (PAIR_VALUE_BYTES, |row, text| drop(row.service.as_mut().unwrap().meta.insert("k".into(), text.into()))),
            (NAME_BYTES, |row, text| {
                let address = ServiceAddress { address: text.into(), port: 1 };
                row.service.as_mut().unwrap().tagged_addresses.insert("lan".into(), address);
            }),
            (NAME_BYTES, |row, text| row.node.locality = Locality::new(text, "")),
            (NAME_BYTES, |row, text| row.service.as_mut().unwrap().locality = Locality::new("", text)),
            (NAME_BYTES, |row, text| {
                row.service.as_mut().unwrap().ports.push(NamedPort { name: text.into(), ..NamedPort::default() });
            }),
            (NAME_BYTES, |row, text| row.checks[0].id = text.as_str().into()),
            (NAME_BYTES, |row, text| row.checks[0].name = text.into()),
            (OUTPUT_BYTES, |row, text| row.checks[0].output = text.into()),
            (OUTPUT_BYTES, |row, text| row.checks[0].notes = text.into()),
            (NAME_BYTES, |row, text| row.checks[0].kind = text.into()),
        ];
        for (number, (limit, change)) in changes.into_iter().enumerate() {
            assert_eq!(of(|row| change(row, "x".repeat(limit))), Ok(()), "{number}");
            let refused = of(|row| change(row, "x".repeat(limit + 1))).unwrap_err();
            assert!(refused.ends_with(&format!("is too large: {} bytes (at most {limit})", limit + 1)), "{refused}");
        }
    }

    #[test]
    fn lists_have_limits_too() {
        let tags = |count: usize, length: usize| {
            of(|row| row.service.as_mut().unwrap().tags = vec!["x".repeat(length).into(); count])
        };
        assert!(tags(TAGS, 100).is_ok() && tags(TAGS + 1, 1).is_err() && tags(70, 4000).is_err());
        let pairs =
            |count: usize| of(|row| row.node.meta = (0..count).map(|n| (n.to_string().into(), "".into())).collect());
        assert!(pairs(PAIRS).is_ok());
        assert_eq!(pairs(PAIRS + 1).unwrap_err(), "The node's metadata is too large: 65 pairs (at most 64)");
        assert!(of(|row| row.checks = vec![Check::default(); CHECKS + 1]).is_err());
        let http = |bytes: usize| {
            let runs = CheckDefinition { http: "x".repeat(bytes).into(), ..CheckDefinition::default() };
            check_definition("c", "c", "", &runs)
        };
        assert!(http(1000).is_ok() && http(DEFINITION_BYTES).is_err());
    }

    #[test]
    fn keys_sessions_and_queries_have_limits() {
        let key = |bytes: usize| KeyCommand::Set(KeyEntry { key: "k".repeat(bytes).into(), ..KeyEntry::default() });
        assert!(Command::Key(key(KEY_BYTES)).check_sizes().is_ok());
        assert!(Command::Key(key(KEY_BYTES + 1)).check_sizes().is_err());
        assert!(Command::Transaction(vec![Operation::Key(key(KEY_BYTES + 1))]).check_sizes().is_err());
        let session = |checks: usize| Session { node_checks: vec!["c".into(); checks], ..Session::default() };
        let create = |session| Command::Session(SessionCommand::Create(Box::new(session)));
        assert!(create(session(CHECKS)).check_sizes().is_ok() && create(session(CHECKS + 1)).check_sizes().is_err());
        assert!(
            create(Session { name: "x".repeat(NAME_BYTES + 1).into(), ..Session::default() }).check_sizes().is_err()
        );
        let query = PreparedQuery { name: "q".repeat(NAME_BYTES + 1).into(), ..PreparedQuery::default() };
        assert!(Command::Query(QueryCommand::Create(Box::new(query))).check_sizes().is_err());
    }
}
