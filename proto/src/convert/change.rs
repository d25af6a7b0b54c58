//! Changes for watchers and records for snapshots.

use std::sync::Arc;

use bytes::Bytes;
use lictor_base::time::Time;
use lictor_registry::{
    model::{ConsulRecord, Index},
    state::{Change, Indexes, LastWrite, Record, Row},
};

use super::{
    DecodeError,
    command::on_node,
    coordination,
    ids::{decode_id, encode_id},
    level::supported_rise,
    required,
    restore::{part, records},
    timeline,
};
use crate::internal::{self, record, row};

impl From<&Change> for internal::Change {
    fn from(change: &Change) -> Self {
        let internal::Position { epoch, index } = change.position.into();
        Self { index, epoch, rows: change.rows.iter().map(Into::into).collect() }
    }
}

impl TryFrom<internal::Change> for Change {
    type Error = DecodeError;

    fn try_from(change: internal::Change) -> Result<Self, DecodeError> {
        let rows = known_rows(change.rows)?;
        Ok(Self { position: internal::Position { epoch: change.epoch, index: change.index }.into(), rows })
    }
}

/// Decodes rows for a sidecar. It skips those of tables that a later release has added, which it cannot answer from anyway.
pub(super) fn known_rows(rows: Vec<internal::Row>) -> Result<Vec<Row>, DecodeError> {
    rows.into_iter().filter(|row| row.row.is_some()).map(Row::try_from).collect()
}

impl From<&Row> for internal::Row {
    fn from(row: &Row) -> Self {
        let row = match row {
            Row::Node(node) => row::Row::Node((&**node).into()),
            Row::NodeGone(name) => row::Row::NodeGone(name.to_string()),
            Row::Service(service) => row::Row::Service((&**service).into()),
            Row::ServiceGone(node, id) => row::Row::ServiceGone(on_node(node, id)),
            Row::Check(check) => row::Row::Check((&**check).into()),
            Row::CheckGone(node, id) => row::Row::CheckGone(on_node(node, id)),
            Row::Coordinate(coordinate) => row::Row::Coordinate((&**coordinate).into()),
            Row::CoordinateGone(node) => row::Row::CoordinateGone(node.to_string()),
            Row::Autopilot(autopilot) => row::Row::Autopilot((&**autopilot).into()),
            Row::Query(query) => row::Row::Query((&**query).into()),
            Row::QueryGone(query) => row::Row::QueryGone(encode_id(*query)),
            Row::Access(what) => row::Row::Access(what.into()),
            Row::Mesh(what) => row::Row::Mesh(what.into()),
        };
        Self { row: Some(row) }
    }
}

impl TryFrom<internal::Row> for Row {
    type Error = DecodeError;

    fn try_from(row: internal::Row) -> Result<Self, DecodeError> {
        Ok(match required(row.row, "Row.row")? {
            row::Row::Node(node) => Self::Node(Arc::new(node.try_into()?)),
            row::Row::NodeGone(name) => Self::NodeGone(name.into()),
            row::Row::Service(service) => Self::Service(Arc::new(service.try_into()?)),
            row::Row::ServiceGone(gone) => Self::ServiceGone(gone.node.into(), gone.id.into()),
            row::Row::Check(check) => Self::Check(Arc::new(check.try_into()?)),
            row::Row::CheckGone(gone) => Self::CheckGone(gone.node.into(), gone.id.into()),
            row::Row::Coordinate(coordinate) => Self::Coordinate(Arc::new(coordinate.try_into()?)),
            row::Row::CoordinateGone(node) => Self::CoordinateGone(node.into()),
            row::Row::Autopilot(autopilot) => Self::Autopilot(Arc::new(autopilot.into())),
            row::Row::Query(query) => Self::Query(Arc::new(query.try_into()?)),
            row::Row::QueryGone(query) => Self::QueryGone(decode_id(&query, "Row.query_gone")?),
            row::Row::Access(what) => Self::Access(what.try_into()?),
            row::Row::Mesh(what) => Self::Mesh(what.try_into()?),
        })
    }
}

impl From<&Record> for internal::Record {
    fn from(record: &Record) -> Self {
        let mut lineage = None;
        let mut host = None;
        let mut revocation = None;
        let record = match record {
            Record::Lineage(content) => {
                lineage = Some(content.into());
                record::Record::ServiceIndex(internal::ServiceIndex::default())
            }
            Record::Node(node, index) => {
                record::Record::Node(internal::NodeRecord { node: Some((&**node).into()), index: index.0 })
            }
            Record::Service(service) => record::Record::Service((&**service).into()),
            Record::Check(check) => record::Record::Check((&**check).into()),
            Record::ServiceIndex(name, index) => {
                record::Record::ServiceIndex(internal::ServiceIndex { name: name.to_string(), index: index.0 })
            }
            Record::Coordinate(coordinate) => record::Record::Coordinate((&**coordinate).into()),
            Record::Autopilot(autopilot) => record::Record::Autopilot((&**autopilot).into()),
            Record::Query(query) => record::Record::Query((&**query).into()),
            Record::Access(what) => record::Record::Access(what.into()),
            Record::Mesh(what) => record::Record::Mesh(what.into()),
            Record::CaKey(key) => record::Record::CaKey((&**key).into()),
            Record::Indexes(indexes) => record::Record::Indexes((*indexes).into()),
            Record::Key(row) => record::Record::Key((&**row).into()),
            Record::KeyGone(key, index, due) => coordination::key_gone(key, *index, *due),
            Record::LockDelay(key, until) => coordination::lock_delay(key, *until),
            Record::Session(session) => record::Record::Session((&**session).into()),
            Record::CoordinationIndexes(indexes) => record::Record::CoordinationIndexes((*indexes).into()),
            Record::Consul(foreign) => record::Record::Consul(internal::ConsulRecord {
                kind: foreign.kind.into(),
                value: foreign.value.clone(),
            }),
            Record::Restoring(id, time) => {
                record::Record::Restoring(internal::Restoring { id: encode_id(*id), time_ms: time.0 })
            }
            Record::Staged(records) => record::Record::Staged(part(0, records)),
            Record::LastWrite(write) => record::Record::LastWrite(internal::LastWrite {
                writer: write.writer,
                sequence: write.sequence,
                index: write.index.0,
                outcome: Some((&write.outcome).into()),
            }),
            Record::WritesForgotten(index) => record::Record::WritesForgotten(index.0),
            Record::TimelineHead(head) => record::Record::TimelineHead(head.into()),
            Record::Timeline(block) => record::Record::Timeline(block.into()),
            Record::Purge(scope, at) => {
                record::Record::Purge(internal::Purge { scope: Some(scope.into()), at: timeline::encode_mark(*at) })
            }
            Record::Level(rise) => record::Record::Level((&**rise).into()),
            Record::Host(content) => {
                host = Some((&**content).into());
                record::Record::ServiceIndex(internal::ServiceIndex::default())
            }
            Record::Revocation(content) => {
                revocation = Some((&**content).into());
                record::Record::ServiceIndex(internal::ServiceIndex::default())
            }
            Record::Drain(drain) => record::Record::Drain((&**drain).into()),
            Record::Series(check, series, end) => record::Record::Series(internal::OpenSeries {
                check: check.to_string(),
                series: Some((*series).into()),
                end_ms: end.0,
            }),
        };
        Self { record: Some(record), history: lineage, host, revocation }
    }
}

impl TryFrom<internal::Record> for Record {
    type Error = DecodeError;

    fn try_from(record: internal::Record) -> Result<Self, DecodeError> {
        if let Some(lineage) = record.history {
            return Ok(Self::Lineage(lineage.try_into()?));
        }
        if let Some(host) = record.host {
            return Ok(Self::Host(Arc::new(host.try_into()?)));
        }
        if let Some(revocation) = record.revocation {
            return Ok(Self::Revocation(Arc::new(revocation.try_into()?)));
        }
        Ok(match required(record.record, "Record.record")? {
            record::Record::Node(record) => {
                let node = required(record.node, "NodeRecord.node")?.try_into()?;
                Self::Node(Arc::new(node), Index(record.index))
            }
            record::Record::Service(service) => Self::Service(Arc::new(service.try_into()?)),
            record::Record::Check(check) => Self::Check(Arc::new(check.try_into()?)),
            record::Record::ServiceIndex(record) => Self::ServiceIndex(record.name.into(), Index(record.index)),
            record::Record::Coordinate(coordinate) => Self::Coordinate(Arc::new(coordinate.try_into()?)),
            record::Record::Autopilot(autopilot) => Self::Autopilot(Arc::new(autopilot.into())),
            record::Record::Query(query) => Self::Query(Arc::new(query.try_into()?)),
            record::Record::Access(what) => Self::Access(what.try_into()?),
            record::Record::Mesh(what) => Self::Mesh(what.try_into()?),
            record::Record::CaKey(key) => Self::CaKey(Arc::new(key.into())),
            record::Record::Indexes(indexes) => Self::Indexes(indexes.into()),
            record::Record::Key(row) => row.try_into()?,
            record::Record::KeyGone(gone) => gone.into(),
            record::Record::LockDelay(delay) => delay.into(),
            record::Record::Session(session) => Self::Session(Arc::new(session.try_into()?)),
            record::Record::CoordinationIndexes(indexes) => Self::CoordinationIndexes(indexes.into()),
            record::Record::Consul(foreign) => Self::Consul(Arc::new(foreign.try_into()?)),
            record::Record::Restoring(what) => {
                Self::Restoring(decode_id(&what.id, "Restoring.id")?, Time(what.time_ms))
            }
            record::Record::Staged(part) => Self::Staged(records(&part.records)?),
            record::Record::LastWrite(internal::LastWrite { writer, sequence, index, outcome }) => {
                let outcome = required(outcome, "LastWrite.outcome")?.try_into()?;
                Self::LastWrite(Arc::new(LastWrite { writer, sequence, index: Index(index), outcome }))
            }
            record::Record::WritesForgotten(index) => Self::WritesForgotten(Index(index)),
            record::Record::TimelineHead(head) => Self::TimelineHead(head.into()),
            record::Record::Timeline(block) => Self::Timeline(block.try_into()?),
            record::Record::Purge(purge) => {
                Self::Purge(required(purge.scope, "Purge.scope")?.into(), timeline::decode_mark(purge.at))
            }
            record::Record::Level(rise) => Self::Level(supported_rise(rise)?),
            record::Record::Drain(drain) => Self::Drain(Arc::new(drain.try_into()?)),
            record::Record::Series(open) => {
                Self::Series(open.check.into(), required(open.series, "OpenSeries.series")?.into(), Time(open.end_ms))
            }
        })
    }
}

impl TryFrom<internal::ConsulRecord> for ConsulRecord {
    type Error = DecodeError;

    fn try_from(record: internal::ConsulRecord) -> Result<Self, DecodeError> {
        let kind = record.kind.try_into().map_err(|_| DecodeError::Missing { field: "ConsulRecord.kind" })?;
        // A copy, for the bytes may be a small part of a large buffer.
        Ok(Self { kind, value: Bytes::copy_from_slice(&record.value) })
    }
}

impl From<Indexes> for internal::Indexes {
    fn from(indexes: Indexes) -> Self {
        let [passing, warning, critical] = indexes.by_status;
        Self {
            nodes: indexes.nodes.0,
            nodes_gone: indexes.nodes_gone.0,
            services: indexes.services.0,
            services_gone: indexes.services_gone.0,
            checks: indexes.checks.0,
            passing: passing.0,
            warning: warning.0,
            critical: critical.0,
            coordinates: indexes.coordinates.0,
            queries: indexes.queries.0,
            queries_gone: indexes.queries_gone.0,
            restored: indexes.restored.0,
            access: indexes.access.0,
            mesh: indexes.mesh.0,
        }
    }
}

impl From<internal::Indexes> for Indexes {
    fn from(indexes: internal::Indexes) -> Self {
        Self {
            nodes: Index(indexes.nodes),
            nodes_gone: Index(indexes.nodes_gone),
            services: Index(indexes.services),
            services_gone: Index(indexes.services_gone),
            checks: Index(indexes.checks),
            by_status: [Index(indexes.passing), Index(indexes.warning), Index(indexes.critical)],
            coordinates: Index(indexes.coordinates),
            queries: Index(indexes.queries),
            queries_gone: Index(indexes.queries_gone),
            restored: Index(indexes.restored),
            access: Index(indexes.access),
            mesh: Index(indexes.mesh),
        }
    }
}
