//! Transactions: the operations in a request body, and their results.
//!
//! An operation that can be decoded but is invalid (an unknown verb, no key, a value
//! that is not Base64) is returned as the error message that fails its transaction.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use lictor_agent::definition::validate_service_address;
use lictor_base::error_phrases::is_missing_session;
use lictor_consul_json::{
    kv::KeyRow,
    rows::{CheckRow, NodeRow, ServiceRow},
};
use lictor_registry::{
    command::{CatalogName, CatalogRow, KeyCommand, KeyEntry, Operation, OperationError, OperationResult},
    fields::{DefinitionError, Fields, Strictness, mesh, placement},
    model::{Index, Node, NodeName, SentEmpty},
    state::State,
    view::Contact,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use uuid::Uuid;

use super::registration::{check, finish, service};
use crate::Failure;

/// Fields of a session that are ignored when an operation refers to it.
const SESSION_FIELDS: [&str; 8] =
    ["name", "node", "lockdelay", "behavior", "ttl", "checks", "nodechecks", "servicechecks"];

const MISSING_SESSION: &str = "missing session";

/// The operations of a transaction's body.
#[derive(Debug, Default)]
pub struct Operations {
    /// The operations in order. An invalid one is the error message that fails the transaction.
    pub steps: Vec<Result<Operation, String>>,
    /// Whether any operation has a verb that writes, even if the operation is invalid.
    pub write: bool,
}

/// Returns the name of the node with an ID.
pub type NodeNames<'a> = &'a dyn Fn(Uuid) -> Option<NodeName>;

/// Decodes the body of a transaction. Null is an empty transaction. An operation without a member is skipped.
///
/// # Errors
/// Status 400 if the body cannot be decoded.
pub fn operations(body: &[u8], names: NodeNames<'_>) -> Result<Operations, Failure> {
    let failed = |reason: &dyn std::fmt::Display| Failure::BadRequest(format!("Failed to parse body: {reason}"));
    let body: Value = serde_json::from_slice(body).map_err(|error| failed(&error))?;
    let list = match &body {
        Value::Null => &[][..],
        Value::Array(list) => list,
        _ => return Err(failed(&"the body is not a list of operations")),
    };

    let mut operations = Operations::default();
    for (number, value) in list.iter().enumerate() {
        add_operation(&mut operations, value, names).map_err(|reason| failed(&format!("{number}: {reason}")))?;
    }
    Ok(operations)
}

/// Why an operation is rejected.
enum DecodeError {
    /// The whole body is refused with status 400.
    Malformed(String),
    /// The transaction fails, and its response names the operation.
    Invalid(String),
}

impl From<DefinitionError> for DecodeError {
    fn from(error: DefinitionError) -> Self {
        if error.is_decoding() { Self::Malformed(error.explain()) } else { Self::Invalid(error.to_string()) }
    }
}

fn invalid(reason: impl Into<String>) -> DecodeError {
    DecodeError::Invalid(reason.into())
}

/// The verbs that write a key. All others, including unknown ones, only read.
const KEY_WRITES: [&str; 7] = ["set", "cas", "lock", "unlock", "delete", "delete-cas", "delete-tree"];

/// The kind of object that an operation applies to.
struct Subject {
    /// The member of the operation's JSON object.
    member: &'static str,
    decode: fn(verb: &str, Fields<'_>, NodeNames<'_>) -> Result<Operation, DecodeError>,
    is_write: fn(verb: &str) -> bool,
}

const SUBJECTS: [Subject; 5] = [
    Subject { member: "kv", decode: key, is_write: |verb| KEY_WRITES.contains(&verb) },
    Subject { member: "node", decode: node, is_write: |verb| verb != "get" },
    Subject { member: "service", decode: service_operation, is_write: |verb| verb != "get" },
    Subject { member: "check", decode: check_operation, is_write: |verb| verb != "get" },
    Subject { member: "session", decode: session, is_write: |_| true },
];

/// Decodes an operation and appends it, unless the object has no members. Fails if it is malformed.
fn add_operation(operations: &mut Operations, value: &Value, names: NodeNames<'_>) -> Result<(), String> {
    let explain = |error: DefinitionError| error.explain();
    let mut fields = Fields::of(value, Strictness::Body).map_err(explain)?;
    let mut found = None;
    for subject in SUBJECTS {
        if let Some(part) = fields.fields(subject.member).map_err(explain)? {
            found.get_or_insert((subject, part));
        }
    }
    fields.finish().map_err(explain)?;
    let Some((subject, mut part)) = found else { return Ok(()) };

    let verb = part.text("verb").map_err(explain)?;
    let step = match (subject.decode)(&verb, part, names) {
        Ok(operation) => Ok(operation),
        Err(DecodeError::Invalid(reason)) => Err(reason),
        Err(DecodeError::Malformed(reason)) => return Err(format!("{}: {reason}", subject.member)),
    };
    operations.write |= (subject.is_write)(&verb);
    operations.steps.push(step);
    Ok(())
}

/// An unsigned integer, which JSON may have up to 2^64.
fn unsigned(fields: &mut Fields<'_>, name: &str) -> Result<u64, DecodeError> {
    match fields.take(name) {
        None => Ok(0),
        Some((key, value)) => value.as_u64().ok_or_else(|| invalid(format!("{key}: invalid index {value}"))),
    }
}

fn key(verb: &str, mut fields: Fields<'_>, _: NodeNames<'_>) -> Result<Operation, DecodeError> {
    let key = fields.text("key")?;
    let flags = unsigned(&mut fields, "flags")?;
    let index = Index(unsigned(&mut fields, "index")?);
    let value = STANDARD.decode(fields.text("value")?.as_bytes());
    let value = value
        .map_err(|error| DecodeError::Malformed(format!("the value of key {key:?} is not valid Base64: {error}")))?;
    let session = fields.text("session")?;
    fields.finish()?;

    let entry = || KeyEntry { key: key.clone(), value: Bytes::from(value.clone()), flags };
    let id = || session_id(&session);
    if key.is_empty() && verb != "delete-tree" {
        return Err(invalid("Must provide key"));
    }
    Ok(match verb {
        "set" => Operation::Key(KeyCommand::Set(entry())),
        "cas" => Operation::Key(KeyCommand::Cas(entry(), index)),
        // It fails in the registry, which then reports the errors of the other operations too.
        "lock" if session.is_empty() => Operation::Key(KeyCommand::Acquire(entry(), Uuid::nil())),
        "lock" => Operation::Key(KeyCommand::Acquire(entry(), id()?)),
        "unlock" => Operation::Key(KeyCommand::Release(entry(), id()?)),
        "delete" => Operation::Key(KeyCommand::Delete(key)),
        "delete-cas" => Operation::Key(KeyCommand::DeleteCas(key, index)),
        "delete-tree" => Operation::Key(KeyCommand::DeleteTree(key)),
        "get" => Operation::GetKey(key),
        "get-or-empty" => Operation::GetKeyOrEmpty(key),
        "get-tree" => Operation::GetTree(key),
        "check-index" => Operation::CheckIndex(key, index),
        // Without a session, the lock must be free.
        "check-session" if session.is_empty() => Operation::CheckSession(key, Uuid::nil()),
        "check-session" => Operation::CheckSession(key, id()?),
        "check-not-exists" => Operation::CheckAbsent(key),
        other => return Err(invalid(format!("unknown KV verb {other:?}"))),
    })
}

fn session_id(text: &str) -> Result<Uuid, DecodeError> {
    if text.is_empty() {
        return Err(invalid(MISSING_SESSION));
    }
    crate::handlers::session::parse_id(text).map_err(|error| invalid(error.to_string()))
}

fn node(verb: &str, mut fields: Fields<'_>, names: NodeNames<'_>) -> Result<Operation, DecodeError> {
    let mut row = part(fields.fields("node")?, "node")?;
    fields.finish()?;
    let name = row.text("node")?;
    let id = row.text("id")?;
    let id = if id.is_empty() { Ok(None) } else { Uuid::try_parse(&id).map(Some) };
    let id = id.map_err(|error| invalid(format!("Bad node ID: {error}")))?;
    let name = match id.filter(|_| name.is_empty() && verb == "get") {
        Some(id) => names(id).ok_or_else(|| invalid(format!("node \"{id}\" doesn't exist")))?,
        None if name.is_empty() => return Err(invalid("Must provide node")),
        None => name.into(),
    };
    let index = Index(unsigned(&mut row, "modifyindex")?);

    let node = Node {
        sent_empty: row.sent_empty([("meta", SentEmpty::META), ("taggedaddresses", SentEmpty::TAGGED_ADDRESSES)]),
        name: name.clone(),
        id,
        address: row.text("address")?,
        tagged_addresses: row.map("taggedaddresses")?,
        meta: row.map("meta")?,
        locality: placement::locality(&mut row)?,
        ..Node::default()
    };
    finish(row, &["datacenter"])?;
    catalog(verb, "Node", CatalogName::Node(name), || CatalogRow::Node(Box::new(node)), index)
}

fn service_operation(verb: &str, mut fields: Fields<'_>, _: NodeNames<'_>) -> Result<Operation, DecodeError> {
    let node = fields.text("node")?;
    let mut row = part(fields.fields("service")?, "service")?;
    fields.finish()?;
    let index = Index(unsigned(&mut row, "modifyindex")?);
    let mut row = service(row)?;
    row.node = node.clone().into();

    if verb != "get" {
        if row.name.is_empty() && !row.id.is_empty() {
            return Err(invalid("Must provide service name with ID"));
        }
        if row.name.is_empty() && ["set", "cas"].contains(&verb) {
            return Err(invalid("Must provide service name"));
        }
        validate_service_address(&row.address)?;
    }
    if matches!(verb, "set" | "cas") {
        mesh::validate(&row.mesh, row.port)?;
    }
    let name = CatalogName::Service(node.into(), row.id.clone());
    catalog(verb, "Service", name, || CatalogRow::Service(Box::new(row)), index)
}

fn check_operation(verb: &str, mut fields: Fields<'_>, _: NodeNames<'_>) -> Result<Operation, DecodeError> {
    let mut row = part(fields.fields("check")?, "check")?;
    fields.finish()?;
    let index = Index(unsigned(&mut row, "modifyindex")?);
    let mut row = check(row)?;
    if row.id.is_empty() {
        row.id = row.name.clone().into();
    }
    let name = CatalogName::Check(row.node.clone(), row.id.clone());
    catalog(verb, "Check", name, || CatalogRow::Check(Box::new(row)), index)
}

fn session(verb: &str, mut fields: Fields<'_>, _: NodeNames<'_>) -> Result<Operation, DecodeError> {
    let mut row = part(fields.fields("session")?, "session")?;
    fields.finish()?;
    let id = row.text("id")?;
    row.ignore(&SESSION_FIELDS);
    row.finish()?;
    match verb {
        "delete" => Ok(Operation::DestroySession(session_id(&id)?)),
        other => Err(invalid(format!("unknown Session verb {other:?}"))),
    }
}

/// The object in an operation that it applies to.
fn part<'a>(row: Option<Fields<'a>>, name: &str) -> Result<Fields<'a>, DecodeError> {
    row.ok_or_else(|| invalid(format!("the operation has no {name}")))
}

fn catalog(
    verb: &str,
    what: &str,
    name: CatalogName,
    row: impl FnOnce() -> CatalogRow,
    index: Index,
) -> Result<Operation, DecodeError> {
    Ok(match verb {
        "get" => Operation::Get(name),
        "set" => Operation::Put(row(), None),
        "cas" => Operation::Put(row(), Some(index)),
        "delete" => Operation::Remove(name, None),
        "delete-cas" => Operation::Remove(name, Some(index)),
        other => return Err(invalid(format!("unknown {what} verb {other:?}"))),
    })
}

/// The result of an operation; it has one of these fields.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "TransactionResult")]
enum ResultRow<'a> {
    #[serde(rename = "KV")]
    Key(KeyRow<'a>),
    Node(NodeRow<'a>),
    Service(ServiceRow<'a>),
    Check(Box<CheckRow<'a>>),
}

/// The error of an operation.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "TransactionError", rename_all = "PascalCase")]
struct ErrorRow<'a> {
    op_index: u32,
    what: &'a str,
}

/// The response to a transaction.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Transaction", rename_all = "PascalCase")]
pub struct TransactionRow<'a> {
    /// Null if it failed.
    results: Option<Vec<ResultRow<'a>>>,
    /// Null if it succeeded.
    errors: Option<Vec<ErrorRow<'a>>>,
}

impl<'a> TransactionRow<'a> {
    /// Creates the response from the results or errors.
    pub fn new(
        results: &'a [OperationResult],
        errors: &'a [OperationError],
        state: &'a State,
        datacenter: &'a str,
    ) -> Self {
        if !errors.is_empty() {
            let errors = errors.iter().map(|error| ErrorRow {
                op_index: error.place,
                what: if is_missing_session(&error.reason) { MISSING_SESSION } else { &error.reason },
            });
            return Self { results: None, errors: Some(errors.collect()) };
        }
        let row = |result: &'a OperationResult| match result {
            OperationResult::Key(row) => ResultRow::Key(KeyRow::new(row)),
            OperationResult::Node(row) => ResultRow::Node(NodeRow::new(row, datacenter)),
            OperationResult::Service(row) => ResultRow::Service(ServiceRow::new(row).with_null()),
            OperationResult::Check(row) => ResultRow::Check(Box::new(CheckRow::in_state(row, state).with_null())),
        };
        Self { results: Some(results.iter().map(row).collect()), errors: None }
    }
}

/// The response to a transaction that only reads.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "ReadTransaction", rename_all = "PascalCase")]
pub struct ReadTransactionRow<'a> {
    #[serde(flatten)]
    transaction: TransactionRow<'a>,
    index: u64,
    /// In nanoseconds.
    last_contact: u64,
    known_leader: bool,
    consistency_level: &'static str,
    not_modified: bool,
    backend: u8,
}

impl<'a> ReadTransactionRow<'a> {
    /// Creates the response for a read at `index`.
    pub fn new(transaction: TransactionRow<'a>, index: Index, contact: Contact) -> Self {
        Self {
            transaction,
            index: index.0.max(1),
            last_contact: u64::try_from(contact.age.reported().as_nanos()).unwrap_or(u64::MAX),
            known_leader: contact.known_leader,
            consistency_level: "",
            not_modified: false,
            backend: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<Operations, Failure> {
        operations(body.as_bytes(), &|id| (id == Uuid::from_u128(7)).then(|| "seven".into()))
    }

    #[test]
    fn operations_and_what_is_wrong_with_them() {
        for (body, writes, expected) in [
            (r#"{"KV": {"Verb": "get", "Key": "a"}}"#, false, "Ok(GetKey(\"a\"))"),
            (r#"{"KV": {"Verb": "get-or-empty", "Key": "a"}}"#, false, "Ok(GetKeyOrEmpty(\"a\"))"),
            (r#"{"kv": {"verb": "delete-tree", "key": ""}}"#, true, "Ok(Key(DeleteTree(\"\")))"),
            (
                r#"{"KV": {"Verb": "check-index", "Key": "a", "Index": 18446744073709551615}}"#,
                false,
                "Ok(CheckIndex(\"a\", Index(18446744073709551615)))",
            ),
            (
                r#"{"KV": {"Verb": "check-session", "Key": "a", "Session": ""}}"#,
                false,
                "Ok(CheckSession(\"a\", 00000000-0000-0000-0000-000000000000))",
            ),
            (r#"{"KV": {"Verb": "get"}}"#, false, "Err(\"Must provide key\")"),
            (r#"{"KV": {"Verb": "get-tree", "Key": ""}}"#, false, "Err(\"Must provide key\")"),
            (r#"{"KV": {"Verb": "SET", "Key": "a"}}"#, false, "unknown KV verb \\\"SET\\\""),
            (r#"{"KV": {"Verb": "lock", "Key": "a"}}"#, true, "00000000-0000-0000-0000-000000000000"),
            (r#"{"KV": {"Verb": "unlock", "Key": "a"}}"#, true, "Err(\"missing session\")"),
            (r#"{"Node": {"Verb": "delete", "Node": {"Node": "n"}}}"#, true, "Remove(Node("),
            (
                r#"{"Node": {"Verb": "get", "Node": {"ID": "00000000-0000-0000-0000-000000000007", "Meta": null}}}"#,
                false,
                "\"seven\"",
            ),
            (
                r#"{"Node": {"Verb": "get", "Node": {"ID": "00000000-0000-0000-0000-000000000008"}}}"#,
                false,
                "doesn't exist",
            ),
            (
                r#"{"Node": {"Verb": "set", "Node": {"ID": "00000000-0000-0000-0000-000000000007"}}}"#,
                true,
                "Must provide node",
            ),
            (
                r#"{"Service": {"Verb": "delete", "Node": "n", "Service": {"ID": "s"}}}"#,
                true,
                "Must provide service name with ID",
            ),
            (r#"{"Service": {"Verb": "set", "Node": "n", "Service": {}}}"#, true, "Must provide service name\""),
            (
                r#"{"Service": {"Verb": "set", "Node": "n", "Service": {"Service": "s", "Address": "::"}}}"#,
                true,
                "Invalid service address",
            ),
            (
                r#"{"KV": null, "Node": null, "Service": {"Verb": "set", "Node": "n", "Service": {"Service": "s",
                    "Weights": {"Passing": 0, "Warning": 0}}}, "Check": null, "Session": null}"#,
                true,
                "weights: Weights { passing: 1, warning: 1 }",
            ),
            (r#"{"Check": {"Verb": "fly", "Check": {"CheckID": "c"}}}"#, true, "unknown Check verb"),
            (r#"{"Session": {"Verb": "delete", "Session": {"ID": "x"}}}"#, true, "UUID must be 36 characters"),
        ] {
            let read = read(&format!("[{body}]")).unwrap();
            assert!(format!("{:?}", read.steps[0]).contains(expected), "{body}: {read:?}");
            assert_eq!(read.write, writes, "{body}");
        }
    }

    #[test]
    fn empty_body_is_valid() {
        for body in ["null", "[]", "[{}]", r#"[{"KV": null, "Node": null, "Service": null, "Check": null}]"#] {
            let read = read(body).unwrap();
            assert!(read.steps.is_empty() && !read.write, "{body}");
        }
    }

    #[test]
    fn invalid_transactions_are_rejected() {
        for (body, sentence) in [
            ("", "EOF"),
            ("{}", "not a list"),
            ("[1]", "0: the definition: expected an object"),
            (r#"[{"KV": {"Verb": 1}}]"#, "0: Verb: expected a string"),
            (
                r#"[{}, {"KV": {"Verb": "set", "Key": "a", "Value": "*"}}]"#,
                "1: kv: the value of key \"a\" is not valid Base64",
            ),
            (r#"[{"KV": {"Verb": "set", "Key": "a", "Valu": "eA=="}}]"#, "0: kv: unknown field \"Valu\" (did you mean"),
            (r#"[{"KVS": {"Verb": "get", "Key": "a"}}]"#, "0: unknown field \"KVS\""),
            (
                r#"[{"Node": {"Verb": "set", "Node": {"Node": "n", "Adress": "x"}}}]"#,
                "0: node: unknown field \"Adress\"",
            ),
        ] {
            let refused = read(body).unwrap_err().to_string();
            assert!(refused.starts_with("Failed to parse body: ") && refused.contains(sentence), "{body}: {refused}");
        }
    }
}
