//! Keys and sessions.

use std::sync::Arc;

use lictor_base::duration;
use lictor_registry::{
    model::{Behavior, Index, KeyValue, SentEmpty, Session},
    state::Record,
};

use super::{
    super::{
        fields::{Text, decode, index, is_local, sent_empty, span, texts},
        rows::coordination::{KeyRow, SessionRow},
    },
    ConvertedRecords,
};

/// Returns the row of a key, or `None` if the key is not valid UTF-8, because clients could not request it here.
pub fn key(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: KeyRow = decode(value)?;
    let is_local = is_local(&row.namespace, &row.partition, &Text::default());
    let Some(key) = std::str::from_utf8(&row.key).ok().filter(|_| is_local) else { return Ok(None) };
    let row = KeyValue {
        key: key.into(),
        value: row.value.unwrap_or_default(),
        flags: row.flags,
        session: row.session.id(),
        lock_index: row.lock_index,
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    };
    Ok(Some(vec![Record::Key(Arc::new(row))]))
}

/// Returns the row of a session.
pub fn session(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: SessionRow = decode(value)?;
    let is_local = is_local(&row.namespace, &row.partition, &Text::default());
    let Some(id) = row.id.id().filter(|_| is_local) else { return Ok(None) };
    let session = Session {
        id,
        name: row.name.0,
        node: row.node.0.into(),
        node_checks: texts(row.node_checks),
        sent_empty: sent_empty([(row.service_checks.as_ref().map(Vec::is_empty), SentEmpty::SERVICE_CHECKS)]),
        service_checks: row.service_checks.into_iter().flatten().map(|check| check.id.0.into()).collect(),
        older_checks: texts(row.checks),
        lock_delay: span(row.lock_delay),
        behavior: if row.behavior.0 == "delete" { Behavior::Delete } else { Behavior::Release },
        ttl: duration::parse(&row.ttl.0).unwrap_or_default(),
        ttl_text: row.ttl.0,
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    };
    Ok(Some(vec![Record::Session(Arc::new(session))]))
}
