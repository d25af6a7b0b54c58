//! Random drains.

use lictor_registry::{
    command::{DrainCommand, NewDrain},
    model::{
        Drain, Selector,
        timeline::{Mark, Stamp},
    },
};

use super::*;

fn selector() -> impl Strategy<Value = Selector> {
    prop::array::uniform3(text()).prop_map(|[service, node, id]| Selector {
        service: service.into(),
        node: node.into(),
        id: id.into(),
    })
}

pub fn command() -> BoxedStrategy<Command> {
    let begin = (selector(), any::<Option<u32>>(), text(), any::<u64>(), any::<bool>()).prop_map(
        |(selector, weight, reason, nanos, is_forced)| {
            DrainCommand::Begin(Box::new(NewDrain {
                selector,
                weight,
                reason,
                duration: Duration::from_nanos(nanos),
                is_forced,
            }))
        },
    );
    prop_oneof![begin, selector().prop_map(DrainCommand::End), Just(DrainCommand::Expire)]
        .prop_map(Command::Drain)
        .boxed()
}

pub fn record() -> BoxedStrategy<Record> {
    let stamp = (index(), any::<u64>(), timeline::author(), text()).prop_map(|(index, time, author, description)| {
        Stamp { at: Mark { index, time: Time(time) }, author, description }
    });
    (selector(), any::<Option<u32>>(), text(), any::<u64>(), stamp)
        .prop_map(|(selector, weight, reason, until, stamp)| {
            Record::Drain(Arc::new(Drain { selector, weight, reason, until: Time(until), stamp }))
        })
        .boxed()
}
