//! Keys and sessions.

use std::io::{self, Write};

use bytes::Bytes;
use lictor_registry::{
    model::{KeyValue, SentEmpty, Session},
    state::StateWithKeys,
};

use super::{
    super::{
        fields::{Text, list, nanoseconds},
        kinds,
        rows::coordination::{KeyRow, ServiceCheckRow, SessionRow},
    },
    Output,
};

pub fn write(output: &mut Output<impl Write>, state: &StateWithKeys) -> io::Result<()> {
    for session in state.sessions() {
        output.record(kinds::SESSION, &session_row(session))?;
    }
    for key in state.keys_below("") {
        output.record(kinds::KEY, &key_row(&key))?;
    }
    Ok(())
}

fn key_row(row: &KeyValue) -> KeyRow {
    KeyRow {
        key: Bytes::copy_from_slice(row.key.as_bytes()),
        value: (!row.value.is_empty()).then(|| row.value.clone()),
        flags: row.flags,
        session: row.session.map_or_default(Text::from),
        lock_index: row.lock_index,
        create_index: row.create_index.0,
        modify_index: row.modify_index.0,
        ..KeyRow::default()
    }
}

fn session_row(session: &Session) -> SessionRow {
    let service_checks = session.service_checks.iter().map(|id| ServiceCheckRow { id: Text(id.0.clone()) });
    let has_service_checks = !session.service_checks.is_empty() || session.sent_empty.has(SentEmpty::SERVICE_CHECKS);
    SessionRow {
        id: session.id.into(),
        name: Text(session.name.clone()),
        node: Text(session.node.0.clone()),
        lock_delay: nanoseconds(session.lock_delay),
        behavior: session.behavior.as_str().into(),
        ttl: Text(session.ttl_text.clone()),
        node_checks: list(&session.node_checks, true),
        service_checks: has_service_checks.then(|| service_checks.collect()),
        checks: list(&session.older_checks, false),
        create_index: session.create_index.0,
        modify_index: session.modify_index.0,
        ..SessionRow::default()
    }
}
