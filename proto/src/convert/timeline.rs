//! The timeline: authors, commands and stored records.

use std::sync::Arc;

use lictor_base::time::Time;
use lictor_registry::{
    command::TimelineCommand,
    model::{
        Index, KeyValue, Status,
        timeline::{
            Action, Author, Block, Cause, Content, Entry, Event, EventKind, Exclusions, Head, KeyOperation, Log, Mark,
            Past, Scope, Sender, Series, Stamp, Version,
        },
    },
};

use super::{
    DecodeError,
    ids::{decode_address, decode_optional_id, encode_address, encode_id},
    required,
};
use crate::internal::{self, timeline_command, timeline_entry};

fn numbered<T>(number: u32, variant: fn(u32) -> Option<T>, field: &'static str) -> Result<T, DecodeError> {
    variant(number).ok_or(DecodeError::OutOfRange { field, value: number.into() })
}

impl From<&Sender> for internal::Sender {
    fn from(sender: &Sender) -> Self {
        Self { node: sender.node.as_str().into(), address: encode_address(sender.address) }
    }
}

impl From<internal::Sender> for Sender {
    fn from(sender: internal::Sender) -> Self {
        Self { node: sender.node.into(), address: decode_address(&sender.address) }
    }
}

impl From<&Author> for internal::Author {
    fn from(Author { cause, token, sender }: &Author) -> Self {
        Self { cause: *cause as u32, token: token.map_or_default(encode_id), sender: Some(sender.into()) }
    }
}

impl TryFrom<internal::Author> for Author {
    type Error = DecodeError;

    fn try_from(author: internal::Author) -> Result<Self, DecodeError> {
        Ok(Self {
            // A sidecar of a later release may know more causes, and its writes must still be applied.
            cause: Cause::from_number(author.cause).unwrap_or(Cause::Request),
            token: decode_optional_id(&author.token, "Author.token")?,
            sender: author.sender.map_or_default(Into::into),
        })
    }
}

pub(super) fn encode_mark(mark: Mark) -> Option<internal::Mark> {
    (mark != Mark::default()).then_some(internal::Mark { index: mark.index.0, time_ms: mark.time.0 })
}

pub(super) fn decode_mark(mark: Option<internal::Mark>) -> Mark {
    mark.map_or_default(|mark| Mark { index: Index(mark.index), time: Time(mark.time_ms) })
}

impl From<&Scope> for internal::Scope {
    fn from(scope: &Scope) -> Self {
        Self { key: scope.key.as_str().into(), is_prefix: scope.is_prefix }
    }
}

impl From<internal::Scope> for Scope {
    fn from(scope: internal::Scope) -> Self {
        Self { key: scope.key.into(), is_prefix: scope.is_prefix }
    }
}

impl From<Series> for internal::Series {
    fn from(series: Series) -> Self {
        Self { count: series.count, since: encode_mark(series.since) }
    }
}

impl From<internal::Series> for Series {
    fn from(series: internal::Series) -> Self {
        Self { count: series.count, since: decode_mark(series.since) }
    }
}

fn encode_exclusions(exclusions: &Exclusions) -> internal::Exclusions {
    let prefixes = exclusions.prefixes.iter().map(ToString::to_string).collect();
    internal::Exclusions { prefixes, locked: exclusions.locked }
}

fn decode_exclusions(exclusions: internal::Exclusions) -> Arc<Exclusions> {
    let prefixes = exclusions.prefixes.into_iter().map(Into::into).collect();
    Arc::new(Exclusions { prefixes, locked: exclusions.locked })
}

impl From<&TimelineCommand> for internal::TimelineCommand {
    fn from(command: &TimelineCommand) -> Self {
        let command = match command {
            TimelineCommand::Lead { leader, term, exclusions } => timeline_command::Command::Lead(internal::Lead {
                leader: leader.to_string(),
                term: *term,
                exclusions: exclusions.as_deref().map(encode_exclusions),
            }),
            TimelineCommand::Expire(log, up_to) => {
                timeline_command::Command::Expire(internal::Expire { log: *log as u32, up_to: encode_mark(*up_to) })
            }
            TimelineCommand::Purge(scope) => timeline_command::Command::Purge(scope.into()),
        };
        Self { command: Some(command) }
    }
}

impl TryFrom<internal::TimelineCommand> for TimelineCommand {
    type Error = DecodeError;

    fn try_from(command: internal::TimelineCommand) -> Result<Self, DecodeError> {
        Ok(match required(command.command, "TimelineCommand.command")? {
            timeline_command::Command::Lead(internal::Lead { leader, term, exclusions }) => {
                Self::Lead { leader: leader.into(), term, exclusions: exclusions.map(decode_exclusions) }
            }
            timeline_command::Command::Expire(expire) => {
                Self::Expire(numbered(expire.log, Log::from_number, "Expire.log")?, decode_mark(expire.up_to))
            }
            timeline_command::Command::Purge(scope) => Self::Purge(scope.into()),
        })
    }
}

impl From<&Head> for internal::TimelineHead {
    fn from(head: &Head) -> Self {
        let [versions_forgotten, events_forgotten] = head.forgotten.map(encode_mark);
        Self {
            exclusions: head.exclusions.as_deref().map(encode_exclusions),
            term: head.term,
            versions_forgotten,
            events_forgotten,
            restored: encode_mark(head.restored),
            last_event: head.last_event.0,
            excluded_deleted: head.excluded_deleted.map(|index| index.0),
        }
    }
}

impl From<internal::TimelineHead> for Head {
    fn from(head: internal::TimelineHead) -> Self {
        Self {
            exclusions: head.exclusions.map(decode_exclusions),
            term: head.term,
            forgotten: [head.versions_forgotten, head.events_forgotten].map(decode_mark),
            restored: decode_mark(head.restored),
            last_event: Index(head.last_event),
            excluded_deleted: head.excluded_deleted.map(Index),
        }
    }
}

impl From<&Block> for internal::TimelineBlock {
    fn from(block: &Block) -> Self {
        let mut previous: Option<&Stamp> = None;
        let entries = block.entries().iter().map(|Entry { stamp, number, content }| {
            let has_author = previous.replace(stamp).is_none_or(|previous| !previous.has_author_of(stamp));
            internal::TimelineEntry {
                index: stamp.at.index.0,
                time_ms: stamp.at.time.0,
                number: *number,
                author: has_author.then(|| (&stamp.author).into()),
                description: if has_author { stamp.description.as_str().into() } else { String::new() },
                content: Some(match content {
                    Content::Version(version) => timeline_entry::Content::Version(version.into()),
                    Content::Event(event) => timeline_entry::Content::Event((&**event).into()),
                }),
            }
        });
        Self { entries: entries.collect() }
    }
}

impl TryFrom<internal::TimelineBlock> for Block {
    type Error = DecodeError;

    fn try_from(block: internal::TimelineBlock) -> Result<Self, DecodeError> {
        let mut entries: Vec<Entry> = Vec::with_capacity(block.entries.len());
        for entry in block.entries {
            let at = Mark { index: Index(entry.index), time: Time(entry.time_ms) };
            let stamp = match entry.author {
                Some(author) => {
                    Arc::new(Stamp { at, author: author.try_into()?, description: entry.description.into() })
                }
                None => match &required(entries.last(), "TimelineEntry.author")?.stamp {
                    previous if previous.at == at => previous.clone(),
                    previous => Arc::new(Stamp { at, ..Stamp::clone(previous) }),
                },
            };
            let content = match required(entry.content, "TimelineEntry.content")? {
                timeline_entry::Content::Version(version) => Content::Version(version.try_into()?),
                timeline_entry::Content::Event(event) => Content::Event(Arc::new(event.try_into()?)),
            };
            entries.push(Entry { stamp, number: entry.number, content });
        }
        required(Self::new(entries), "TimelineBlock.entries")
    }
}

impl From<&Version> for internal::KeyVersion {
    fn from(version: &Version) -> Self {
        let former = match &version.former {
            Past::Row(row) => Some(internal::FormerKey {
                value: row.value.clone(),
                flags: row.flags,
                session: row.session.map_or_default(encode_id),
                lock_index: row.lock_index,
                create_index: row.create_index.0,
                modify_index: row.modify_index.0,
            }),
            Past::Absent | Past::Locked => None,
        };
        let was_locked = version.former == Past::Locked;
        Self { key: version.key.as_str().into(), operation: version.operation as u32, former, was_locked }
    }
}

impl TryFrom<internal::KeyVersion> for Version {
    type Error = DecodeError;

    fn try_from(version: internal::KeyVersion) -> Result<Self, DecodeError> {
        let key = smol_str::SmolStr::from(version.key);
        let former = match version.former {
            Some(row) => Past::Row(Arc::new(KeyValue {
                key: key.clone(),
                value: row.value,
                flags: row.flags,
                session: decode_optional_id(&row.session, "FormerKey.session")?,
                lock_index: row.lock_index,
                create_index: Index(row.create_index),
                modify_index: Index(row.modify_index),
            })),
            None if version.was_locked => Past::Locked,
            None => Past::Absent,
        };
        Ok(Self {
            key,
            operation: numbered(version.operation, KeyOperation::from_number, "KeyVersion.operation")?,
            former,
        })
    }
}

impl From<&Event> for internal::TimelineEvent {
    fn from(event: &Event) -> Self {
        Self {
            kind: event.kind as u32,
            action: event.action as u32,
            node: event.node.as_str().into(),
            service: event.service.as_str().into(),
            service_id: event.service_id.as_str().into(),
            id: event.id.as_str().into(),
            name: event.name.as_str().into(),
            was: event.was.map(|status| status as u32),
            is: event.is.map(|status| status as u32),
            detail: event.detail.as_str().into(),
            series: event.series.map(Into::into),
        }
    }
}

impl TryFrom<internal::TimelineEvent> for Event {
    type Error = DecodeError;

    fn try_from(event: internal::TimelineEvent) -> Result<Self, DecodeError> {
        let status = |number| numbered(number, |number| Status::ALL.get(number as usize).copied(), "TimelineEvent.is");
        Ok(Self {
            kind: numbered(event.kind, EventKind::from_number, "TimelineEvent.kind")?,
            action: numbered(event.action, Action::from_number, "TimelineEvent.action")?,
            node: event.node.into(),
            service: event.service.into(),
            service_id: event.service_id.into(),
            id: event.id.into(),
            name: event.name.into(),
            was: event.was.map(status).transpose()?,
            is: event.is.map(status).transpose()?,
            detail: event.detail.into(),
            series: event.series.map(Into::into),
        })
    }
}
