//! Drains and their commands.

use std::time::Duration;

use lictor_base::time::Time;
use lictor_registry::{
    command::{DrainCommand, NewDrain},
    model::{Drain, Selector, timeline::Stamp},
};

use super::{
    DecodeError,
    model::nanoseconds,
    required,
    timeline::{decode_mark, encode_mark},
};
use crate::internal::{self, drain_command};

impl From<&Selector> for internal::Selector {
    fn from(Selector { service, node, id }: &Selector) -> Self {
        Self { service: service.to_string(), node: node.to_string(), id: id.to_string() }
    }
}

impl From<internal::Selector> for Selector {
    fn from(internal::Selector { service, node, id }: internal::Selector) -> Self {
        Self { service: service.into(), node: node.into(), id: id.into() }
    }
}

impl From<&Drain> for internal::Drain {
    fn from(Drain { selector, weight, reason, until, stamp }: &Drain) -> Self {
        Self {
            selector: Some(selector.into()),
            weight: *weight,
            reason: reason.to_string(),
            until_ms: until.0,
            at: encode_mark(stamp.at),
            author: Some((&stamp.author).into()),
            description: stamp.description.to_string(),
        }
    }
}

impl TryFrom<internal::Drain> for Drain {
    type Error = DecodeError;

    fn try_from(drain: internal::Drain) -> Result<Self, DecodeError> {
        let author = required(drain.author, "Drain.author")?.try_into()?;
        Ok(Self {
            selector: required(drain.selector, "Drain.selector")?.into(),
            weight: drain.weight,
            reason: drain.reason.into(),
            until: Time(drain.until_ms),
            stamp: Stamp { at: decode_mark(drain.at), author, description: drain.description.into() },
        })
    }
}

impl From<&DrainCommand> for internal::DrainCommand {
    fn from(command: &DrainCommand) -> Self {
        let command = match command {
            DrainCommand::Begin(new) => drain_command::Command::Begin(internal::NewDrain {
                selector: Some((&new.selector).into()),
                weight: new.weight,
                reason: new.reason.to_string(),
                duration_ns: nanoseconds(new.duration),
                is_forced: new.is_forced,
            }),
            DrainCommand::End(selector) => drain_command::Command::End(selector.into()),
            DrainCommand::Expire => drain_command::Command::Expire(internal::ExpireDrains {}),
        };
        Self { command: Some(command) }
    }
}

impl TryFrom<internal::DrainCommand> for DrainCommand {
    type Error = DecodeError;

    fn try_from(command: internal::DrainCommand) -> Result<Self, DecodeError> {
        Ok(match required(command.command, "DrainCommand.command")? {
            drain_command::Command::Begin(new) => Self::Begin(Box::new(NewDrain {
                selector: required(new.selector, "NewDrain.selector")?.into(),
                weight: new.weight,
                reason: new.reason.into(),
                duration: Duration::from_nanos(new.duration_ns),
                is_forced: new.is_forced,
            })),
            drain_command::Command::End(selector) => Self::End(selector.into()),
            drain_command::Command::Expire(internal::ExpireDrains {}) => Self::Expire,
        })
    }
}
