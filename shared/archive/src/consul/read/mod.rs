//! Converts Consul's records to rows of the registry.

mod access;
mod catalog;
mod coordination;
mod operator;
mod queries;

use std::{
    borrow::Cow,
    io::{BufRead, ErrorKind},
    sync::Arc,
};

use lictor_registry::{
    model::{ConsulRecord, Index},
    state::Record,
};
use rmp_serde::decode::Error;

use self::catalog::Catalog;
use super::{
    Header, fields, kinds,
    values::{MAX_VALUE_BYTES, ValueError, Values},
};
use crate::{ArchiveError, Entry, STATE};

/// The rows of a record, or `None` if Lictor has no equivalent.
type ConvertedRecords = Result<Option<Vec<Record>>, Error>;

/// Reads a complete state and passes each record to `visit`. Returns the datacenter of its nodes, which is empty if no
/// record names one.
pub fn read(
    input: impl BufRead,
    mut visit: impl FnMut(Entry) -> Result<(), ArchiveError>,
) -> Result<String, ArchiveError> {
    let mut values = Values::new(input);
    let header = values.next_value().map_err(|error| unreadable(error, "its header"))?;
    // Archives of Nomad servers contain the same three files.
    let foreign = |_| ArchiveError::OfAnother(format!("{STATE} does not start like a state of Consul"));
    let Header { last_index } = fields::decode(header).map_err(foreign)?;

    let mut catalog = Catalog::default();
    let mut header_bytes = header.len();
    for number in 1_u64.. {
        let Some(kind) = values.next_kind()? else { break };
        let name = kinds::name(kind);
        let place = || format!("record {number} ({name})");
        let value = values.next_value().map_err(|error| unreadable(error, &place()))?;

        let records = convert(&mut catalog, kind, value, Index(last_index));
        let records = records
            .map_err(|error| ArchiveError::Damaged(format!("{STATE}: {} has an invalid format: {error}", place())))?;
        let records = records
            .unwrap_or_else(|| vec![Record::Consul(Arc::new(ConsulRecord { kind, value: value.to_vec().into() }))]);

        // The header counts towards the first record, so that the sizes add up to that of the file.
        let bytes = 1 + value.len() + std::mem::take(&mut header_bytes);
        visit(Entry { kind: name, bytes, records })?;
    }
    Ok(catalog.datacenter.into())
}

fn convert(catalog: &mut Catalog, kind: u8, value: &[u8], archive: Index) -> ConvertedRecords {
    match kind {
        kinds::REGISTER => catalog.records(value, archive),
        kinds::KEY => coordination::key(value, archive),
        kinds::SESSION => coordination::session(value, archive),
        kinds::COORDINATES => operator::coordinates(value),
        kinds::QUERY => queries::query(value, archive),
        kinds::AUTOPILOT => operator::autopilot(value, archive),
        kinds::INDEX => operator::index_of_table(value),
        kinds::TOKEN => access::token(value, archive),
        kinds::POLICY => access::policy(value, archive),
        kinds::ROLE => access::role(value, archive),
        kinds::BINDING_RULE => access::binding_rule(value, archive),
        kinds::AUTH_METHOD => access::auth_method(value, archive),
        kinds::TOMBSTONE | kinds::CHUNKS => Ok(Some(Vec::new())),
        _ => Ok(None),
    }
}

fn unreadable(error: ValueError, place: &str) -> ArchiveError {
    let what: Cow<'_, str> = match error {
        ValueError::Io(error) if error.kind() == ErrorKind::UnexpectedEof => "unexpected end in".into(),
        ValueError::Io(error) => return error.into(),
        ValueError::Malformed => "invalid MessagePack in".into(),
        ValueError::TooLong => format!("more than {MAX_VALUE_BYTES} bytes in").into(),
    };
    ArchiveError::Damaged(format!("{STATE}: {what} {place}"))
}
