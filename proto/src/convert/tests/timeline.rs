//! Random values of the timeline.

use lictor_registry::{
    command::TimelineCommand,
    model::timeline::{
        Action, Author, Block, Cause, Content, Entry, Event, EventKind, Exclusions, Head, KeyOperation, Log, Mark,
        Past, Scope, Sender, Series, Stamp, Version,
    },
};
use proptest::sample::select;

use super::*;

pub fn author() -> BoxedStrategy<Author> {
    (select(Cause::ALL), option::of(id()), text(), any::<Option<std::net::IpAddr>>())
        .prop_map(|(cause, token, node, address)| Author {
            cause,
            token,
            sender: Sender { node: node.into(), address },
        })
        .boxed()
}

fn mark() -> impl Strategy<Value = Mark> {
    (0..3_u64, 0..3_u64).prop_map(|(index, time)| Mark { index: Index(index), time: Time(time) })
}

fn scope() -> impl Strategy<Value = Scope> {
    (any::<bool>(), text()).prop_map(|(is_prefix, key)| Scope { is_prefix, key })
}

fn series() -> impl Strategy<Value = Series> {
    (any::<u32>(), mark()).prop_map(|(count, since)| Series { count, since })
}

fn exclusions() -> impl Strategy<Value = Option<Arc<Exclusions>>> {
    option::of(
        (vec(text(), 0..3), any::<bool>()).prop_map(|(prefixes, locked)| Arc::new(Exclusions { prefixes, locked })),
    )
}

pub fn command() -> BoxedStrategy<TimelineCommand> {
    let lead =
        |(leader, term, exclusions): (SmolStr, _, _)| TimelineCommand::Lead { leader: leader.into(), term, exclusions };
    prop_oneof![
        (text(), any::<u64>(), exclusions()).prop_map(lead),
        (select(Log::ALL), mark()).prop_map(|(log, mark)| TimelineCommand::Expire(log, mark)),
        scope().prop_map(TimelineCommand::Purge),
    ]
    .boxed()
}

fn version() -> BoxedStrategy<Content> {
    let version = |(row, operation, which): (KeyValue, _, usize)| {
        let key = row.key.clone();
        let pasts = [Past::Absent, Past::Locked, Past::Row(Arc::new(row))];
        Content::Version(Version { key, operation, former: pasts[which].clone() })
    };
    (key_value(), select(KeyOperation::ALL), 0..3_usize).prop_map(version).boxed()
}

fn event() -> BoxedStrategy<Content> {
    let status = || option::of(select(&Status::ALL[..]));
    (
        select(EventKind::ALL),
        select(Action::ALL),
        prop::array::uniform6(text()),
        status(),
        status(),
        option::of(series()),
    )
        .prop_map(|(kind, action, [node, service, service_id, id, name, detail], was, is, series)| {
            let node = node.into();
            let service = service.into();
            let service_id = service_id.into();
            Content::Event(Arc::new(Event {
                kind,
                action,
                node,
                service,
                service_id,
                id,
                name,
                was,
                is,
                detail,
                series,
            }))
        })
        .boxed()
}

/// Neighbours often have the same author, or the same stamp.
fn block(content: BoxedStrategy<Content>) -> impl Strategy<Value = Record> {
    let author = prop_oneof![3 => Just(Default::default()), 1 => (author(), text())];
    let entry = (mark(), author, any::<u64>(), content).prop_map(|(at, (author, description), number, content)| {
        Entry { stamp: Arc::new(Stamp { at, author, description }), number, content }
    });
    vec(entry, 1..5).prop_map(|entries| Record::Timeline(Block::new(entries).unwrap()))
}

pub fn record() -> BoxedStrategy<Record> {
    let head = |(exclusions, term, [versions, events, restored], last_event): (_, _, [Mark; 3], _)| {
        Record::TimelineHead(Head {
            exclusions,
            term,
            forgotten: [versions, events],
            restored,
            last_event,
            excluded_deleted: Some(restored.index),
        })
    };
    prop_oneof![
        (exclusions(), any::<u64>(), prop::array::uniform3(mark()), index()).prop_map(head),
        block(version()),
        block(event()),
        (scope(), mark()).prop_map(|(scope, mark)| Record::Purge(scope, mark)),
        (text(), series(), any::<u64>()).prop_map(|(check, series, end)| Record::Series(check, series, Time(end))),
    ]
    .boxed()
}
