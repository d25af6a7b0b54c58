//! `/v1/txn`: executes several operations, or none of them.
//!
//! If there is a write among them, the transaction is one command. Otherwise it is a read with the requested
//! consistency, which a sidecar forwards to a server. An operation that is invalid, or a write that the caller's
//! token does not allow, makes the transaction fail before anything is executed. Rows that the caller may not
//! read are omitted, as in other reads.

use bytes::Bytes;
use http::StatusCode;
use lictor_acl::{Authorizer, Level, Resource, Rights};
use lictor_backend::BackendError;
use lictor_base::error_phrases::PERMISSION_DENIED;
use lictor_registry::{
    command::{Command, Operation, OperationError, OperationResult, Outcome},
    state::StateWithKeys,
};

use crate::{
    Context, Failure,
    answer::{Answer, encode},
    cache::written_keys::WrittenKeys,
    json::txn::{Operations, ReadTransactionRow, TransactionRow, operations},
    params::Options,
    read::with_contact,
    remote,
    route::{Request, reauthorize},
    scans,
};

/// The error of an operation that the caller's token does not allow.
const DENIED: &str = PERMISSION_DENIED.as_str();

pub(crate) async fn transact(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let limits = context.settings.limits;
    if request.body.len() > limits.transaction_bytes {
        return Err(Failure::TooLarge(limits.transaction_bytes));
    }
    let name_of = |id| context.reader.load().node_by_id(id).map(|node| node.name.clone());
    let decoded = operations(&request.body, &name_of)?;
    if decoded.steps.len() > limits.transaction_operations {
        return Err(Failure::TooManyOperations { found: decoded.steps.len(), limit: limits.transaction_operations });
    }
    context.require_local_datacenter(request)?;

    let writes = decoded.write;
    let needs_catalog = |step: &Result<_, _>| matches!(step, Err(_) | Ok(Operation::Put(..) | Operation::Remove(..)));
    if writes && context.reader.load().is_partial() && decoded.steps.iter().any(needs_catalog) {
        // The permission for an operation may depend on a row that this node does not have.
        let mut keys = WrittenKeys::of_operations(decoded.steps.iter().flatten());
        keys.may_end_sessions = true;
        return write_at_server(context, request, &keys).await;
    }

    if writes {
        let checked = check_operations(context, &request.caller.rights, decoded);
        write(context, request, checked.operations, checked.errors).await
    } else if context.is_server() {
        read(context, request, decoded).await
    } else {
        remote::fetch(context, request).await
    }
}

/// A transaction after its operations have been validated and authorized.
struct CheckedOperations {
    /// The operations to execute.
    operations: Vec<Operation>,
    /// The position of each of these in the request, by which errors refer to it.
    positions: Vec<u32>,
    errors: Vec<OperationError>,
}

fn check_operations(context: &Context, rights: &Rights, decoded: Operations) -> CheckedOperations {
    let writes = decoded.write;
    let mut positions = Vec::new();
    let mut operations = Vec::new();
    let mut errors = Vec::new();
    for (place, operation) in (0..).zip(decoded.steps) {
        let operation = match operation {
            Ok(operation) => operation,
            Err(reason) => {
                errors.push(OperationError { place, reason });
                continue;
            }
        };
        if Authorizer::new(rights, &**context.reader.load()).operation(&operation).is_err() {
            let sees_any = |prefix| rights.allow_any_below(Resource::Key, Level::Read, prefix);
            match &operation {
                // Rows that the caller may not see are omitted by `read`.
                Operation::GetTree(prefix) if !writes && sees_any(prefix) => {}
                Operation::GetTree(_) | Operation::GetKey(_) | Operation::Get(_) if !writes => continue,
                _ => {
                    errors.push(OperationError { place, reason: DENIED.into() });
                    continue;
                }
            }
        }
        positions.push(place);
        operations.push(operation);
    }
    CheckedOperations { operations, positions, errors }
}

/// Executes a transaction without writes on this server's state.
async fn read(context: &Context, request: &Request, decoded: Operations) -> Result<Answer, Failure> {
    let mode = Options::parse(&request.query)?.mode;
    let contact = context.reads.require(mode).await?.contact;
    // The view may now have the revocation of the token.
    let caller = reauthorize(context, request).await?;
    let CheckedOperations { operations, positions, mut errors } = check_operations(context, &caller.rights, decoded);

    let is_scan = context.reader.read_keys(|state| operations.iter().any(|operation| is_scan(state, operation)));
    let execute = || context.reader.read_keys(|state| (state.read_transaction(&operations), state.clone()));
    let (found, state) = scans::run_if(is_scan, request.claimant, execute).await;
    let found = found.unwrap_or_else(|failed| {
        let with_request_position =
            |error: OperationError| OperationError { place: positions[error.place as usize], ..error };
        errors.extend(failed.into_iter().map(with_request_position));
        Vec::new()
    });
    errors.sort_by_key(|error| error.place);

    let is_visible = |result: &OperationResult| match result {
        OperationResult::Key(row) => caller.rights.allow(Resource::Key, Level::Read, &row.key),
        _ => true,
    };
    let found: Vec<_> = found.into_iter().filter(is_visible).collect();
    let row = TransactionRow::new(&found, &errors, &state, context.datacenter());
    let body = encode(&ReadTransactionRow::new(row, state.index(), contact), request.query.has("pretty"));
    context.memory.response(request.origin, request.claimant, with_contact(answer(body, &errors), contact))
}

fn is_scan(state: &StateWithKeys, operation: &Operation) -> bool {
    matches!(operation, Operation::GetTree(prefix) if scans::is_large_tree(state, prefix))
}

/// Lets the leader execute the transaction, and waits until later reads at this node see its changes.
async fn write_at_server(context: &Context, request: &Request, keys: &WrittenKeys) -> Result<Answer, Failure> {
    let answer = remote::fetch_once(context, request).await;
    context.key_copies.invalidate(keys);
    answer
}

async fn write(
    context: &Context,
    request: &Request,
    operations: Vec<Operation>,
    errors: Vec<OperationError>,
) -> Result<Answer, Failure> {
    let (results, errors) = if errors.is_empty() {
        let keys = WrittenKeys::of_operations(&operations);
        let written = match context.propose(request, Command::Transaction(operations)).await {
            // A sidecar does not know the node of a session, so let a server determine which operation is denied.
            Err(Failure::Backend(BackendError::Denied(_))) if !context.is_server() => {
                return write_at_server(context, request, &keys).await;
            }
            written => written?,
        };
        match written.outcome {
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Aborted(errors) => (Vec::new(), errors),
            Outcome::Committed(results) => (results, Vec::new()),
            Outcome::Done | Outcome::Mismatch => (Vec::new(), Vec::new()),
        }
    } else {
        (Vec::new(), errors)
    };

    let state = context.reader.load_full();
    let row = TransactionRow::new(&results, &errors, &state, context.datacenter());
    Ok(answer(encode(&row, request.query.has("pretty")), &errors))
}

fn answer(body: Bytes, errors: &[OperationError]) -> Answer {
    let answer = Answer::json(body);
    if errors.is_empty() { answer } else { answer.with_status(StatusCode::CONFLICT) }
}
