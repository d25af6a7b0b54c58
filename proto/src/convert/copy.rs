//! Parts of the registry for sidecars that copy only some services and nodes.

use std::{mem, sync::Arc};

use bytes::Bytes;
use lictor_registry::{
    model::{Index, Key},
    state::{CommonPart, Instance, NodePart, Part, ProxiesPart, ServiceEntry, ServicePart, Topic},
};
use prost::Message;

use super::{DecodeError, decode, required};
use crate::internal::{self, part, subscription};

/// Size limit of the rows in one message, in bytes. A larger row gets a separate message.
const PIECE_BYTES: usize = 256 << 10;
/// Upper bound on the size of a row's tag and length.
const ROW_HEADER_BYTES: usize = 5;

/// Encodes a part. A large part results in several messages, which must be applied in order.
pub fn encode_part(part: &Part) -> Vec<Bytes> {
    match part {
        Part::Service(part) => service_pieces(part).encode(part::Part::Service),
        Part::Node(part) => node_pieces(part).encode(part::Part::Node),
        Part::Proxies(part) => {
            vec![internal::Part { part: Some(part::Part::Proxies(part.into())) }.encode_to_vec().into()]
        }
        Part::Common(part) => common_pieces(part).encode(part::Part::Common),
    }
}

/// Decodes a part from [`encode_part`].
///
/// # Errors
/// [`DecodeError`], also for a part from a later version.
pub fn decode_part(bytes: &[u8]) -> Result<Part, DecodeError> {
    Ok(match required(decode::<internal::Part>("Part", bytes)?.part, "Part.part")? {
        part::Part::Service(part) => Part::Service(part.try_into()?),
        part::Part::Node(part) => Part::Node(part.try_into()?),
        part::Part::Proxies(part) => Part::Proxies(part.into()),
        part::Part::Common(part) => Part::Common(part.try_into()?),
    })
}

/// Distributes the rows of a part over messages of a limited size.
struct Pieces<M> {
    full: Vec<M>,
    current: M,
    /// The size of the rows in `current`.
    bytes: usize,
    /// A message without rows that continues the previous one.
    continuation: M,
}

impl<M: Clone> Pieces<M> {
    fn new(first: M, continuation: M) -> Self {
        Self { full: Vec::new(), current: first, bytes: 0, continuation }
    }

    fn extend<R: Message>(&mut self, field: fn(&mut M) -> &mut Vec<R>, rows: impl Iterator<Item = R>) {
        for row in rows {
            let bytes = ROW_HEADER_BYTES + row.encoded_len();
            if self.bytes > 0 && self.bytes + bytes > PIECE_BYTES {
                self.full.push(mem::replace(&mut self.current, self.continuation.clone()));
                self.bytes = 0;
            }
            self.bytes += bytes;
            field(&mut self.current).push(row);
        }
    }

    fn encode(self, kind: fn(M) -> part::Part) -> Vec<Bytes> {
        let messages = self.full.into_iter().chain([self.current]);
        messages.map(|message| internal::Part { part: Some(kind(message)) }.encode_to_vec().into()).collect()
    }
}

fn service_pieces(part: &ServicePart) -> Pieces<internal::ServicePart> {
    let message = |whole| internal::ServicePart {
        key: part.key.to_string(),
        entry: part.entry.as_ref().map(Into::into),
        whole,
        ..internal::ServicePart::default()
    };
    let mut pieces = Pieces::new(message(part.is_whole), message(false));
    pieces.extend(|message| &mut message.removed, part.removed.iter().map(on_node));
    pieces.extend(|message| &mut message.instances, part.instances.iter().map(|row| (&**row).into()));
    pieces
}

fn node_pieces(part: &NodePart) -> Pieces<internal::NodePart> {
    let record = part.node.as_ref();
    let message = |incremental| internal::NodePart {
        key: part.key.to_string(),
        node: record.map(|(node, index)| internal::NodeRecord { node: Some((&**node).into()), index: index.0 }),
        incremental,
        ..internal::NodePart::default()
    };
    let mut pieces = Pieces::new(message(!part.is_whole), message(true));
    pieces.extend(|message| &mut message.removed_services, part.removed_services.iter().map(Key::to_string));
    pieces.extend(|message| &mut message.removed_checks, part.removed_checks.iter().map(Key::to_string));
    pieces.extend(|message| &mut message.services, part.services.iter().map(|row| (&**row).into()));
    pieces.extend(|message| &mut message.checks, part.checks.iter().map(|row| (&**row).into()));
    pieces
}

fn common_pieces(part: &CommonPart) -> Pieces<internal::CommonPart> {
    let message = |whole| internal::CommonPart { whole, rows: Vec::new() };
    let mut pieces = Pieces::new(message(part.is_whole), message(false));
    pieces.extend(|message| &mut message.rows, part.rows.iter().map(Into::into));
    pieces
}

fn on_node((node, id): &(Key, Key)) -> internal::OnNode {
    internal::OnNode { node: node.to_string(), id: id.to_string() }
}

impl TryFrom<internal::ServicePart> for ServicePart {
    type Error = DecodeError;

    fn try_from(part: internal::ServicePart) -> Result<Self, DecodeError> {
        let instances = part.instances.into_iter().map(|rows| Instance::try_from(rows).map(Arc::new));
        Ok(Self {
            key: Key::new(&part.key),
            entry: part.entry.map(ServiceEntry::try_from).transpose()?,
            is_whole: part.whole,
            instances: instances.collect::<Result<_, _>>()?,
            removed: part.removed.iter().map(|row| (Key::new(&row.node), Key::new(&row.id))).collect(),
        })
    }
}

impl From<&ProxiesPart> for internal::ProxiesPart {
    fn from(part: &ProxiesPart) -> Self {
        let names =
            part.names.iter().map(|(name, count)| (name.to_string(), u32::try_from(*count).unwrap_or(u32::MAX)));
        Self { key: part.key.to_string(), whole: part.is_whole, names: names.collect() }
    }
}

impl From<internal::ProxiesPart> for ProxiesPart {
    fn from(part: internal::ProxiesPart) -> Self {
        let names = part.names.iter().map(|(name, count)| (Key::new(name), (*count).max(1) as usize));
        Self { key: Key::new(&part.key), is_whole: part.whole, names: names.collect() }
    }
}

impl From<&ServiceEntry> for internal::ServiceEntry {
    fn from(entry: &ServiceEntry) -> Self {
        Self { name: entry.name.to_string(), index: entry.index.0, instances: entry.instances as u64 }
    }
}

impl TryFrom<internal::ServiceEntry> for ServiceEntry {
    type Error = DecodeError;

    fn try_from(entry: internal::ServiceEntry) -> Result<Self, DecodeError> {
        let instances = usize::try_from(entry.instances);
        let instances = instances.map_err(|_| DecodeError::Missing { field: "ServiceEntry.instances" })?;
        Ok(Self { name: entry.name.into(), index: Index(entry.index), instances })
    }
}

impl From<&Instance> for internal::InstanceRows {
    fn from(instance: &Instance) -> Self {
        Self {
            node: Some((&*instance.node).into()),
            service: Some((&*instance.service).into()),
            checks: instance.checks.iter().map(|check| (&**check).into()).collect(),
        }
    }
}

impl TryFrom<internal::InstanceRows> for Instance {
    type Error = DecodeError;

    fn try_from(rows: internal::InstanceRows) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Arc::new(required(rows.node, "InstanceRows.node")?.try_into()?),
            service: Arc::new(required(rows.service, "InstanceRows.service")?.try_into()?),
            checks: rows.checks.into_iter().map(|check| Ok(Arc::new(check.try_into()?))).collect::<Result<_, _>>()?,
            hint: None,
        })
    }
}

impl TryFrom<internal::NodePart> for NodePart {
    type Error = DecodeError;

    fn try_from(part: internal::NodePart) -> Result<Self, DecodeError> {
        let node = |record: internal::NodeRecord| {
            let node = required(record.node, "NodeRecord.node")?.try_into()?;
            Ok((Arc::new(node), Index(record.index)))
        };
        Ok(Self {
            key: Key::new(&part.key),
            node: part.node.map(node).transpose()?,
            is_whole: !part.incremental,
            removed_services: part.removed_services.iter().map(|id| Key::new(id)).collect(),
            removed_checks: part.removed_checks.iter().map(|id| Key::new(id)).collect(),
            services: part.services.into_iter().map(|row| Ok(Arc::new(row.try_into()?))).collect::<Result<_, _>>()?,
            checks: part.checks.into_iter().map(|row| Ok(Arc::new(row.try_into()?))).collect::<Result<_, _>>()?,
        })
    }
}

impl TryFrom<internal::CommonPart> for CommonPart {
    type Error = DecodeError;

    fn try_from(part: internal::CommonPart) -> Result<Self, DecodeError> {
        let rows = super::change::known_rows(part.rows)?;
        Ok(Self { is_whole: part.whole, rows })
    }
}

impl internal::Subscription {
    /// The subscription to a topic of which the subscriber has a copy with this index. `None` for a topic that cannot be
    /// subscribed to.
    pub fn new(topic: &Topic, index: Index) -> Option<Self> {
        let topic = match topic {
            Topic::Service(key) => subscription::Topic::Service(key.to_string()),
            Topic::Node(key) => subscription::Topic::Node(key.to_string()),
            Topic::Proxies(key) => subscription::Topic::Proxies(key.to_string()),
            _ => return None,
        };
        Some(Self { topic: Some(topic), index: index.0 })
    }

    /// The topic.
    ///
    /// # Errors
    /// [`DecodeError`] for a topic that only a later version knows.
    pub fn topic(&self) -> Result<Topic, DecodeError> {
        Ok(match required(self.topic.as_ref(), "Subscription.topic")? {
            subscription::Topic::Service(name) => Topic::Service(Key::new(name)),
            subscription::Topic::Node(name) => Topic::Node(Key::new(name)),
            subscription::Topic::Proxies(name) => Topic::Proxies(Key::new(name)),
        })
    }
}
