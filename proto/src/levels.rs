//! Finds the level that an encoded command or record needs: the highest level of its fields in `levels.txt`.
//!
//! The leader examines the encoded bytes, so that no handler can forget a field. It does so only while the cluster is
//! below the program's level. Data directories get a level before the log does: a server that returned to the older
//! program in between could otherwise never catch up.

use std::{collections::BTreeMap, sync::LazyLock};

use lictor_registry::level::ClusterLevel;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::parse(include_str!("../levels.txt")));

/// The level for the result of [`encode_command`](crate::encode_command).
pub fn of_command(encoded: &[u8]) -> ClusterLevel {
    SCHEMA.level("Command", encoded).unwrap_or(ClusterLevel::SUPPORTED)
}

/// The level for the result of [`encode_record`](crate::encode_record).
pub fn of_record(encoded: &[u8]) -> ClusterLevel {
    SCHEMA.level("Record", encoded).unwrap_or(ClusterLevel::SUPPORTED)
}

/// The fields of each message and the values of each enum, by number.
#[derive(Default)]
struct Schema(BTreeMap<&'static str, BTreeMap<u64, Item>>);

struct Item {
    level: ClusterLevel,
    /// The message or enum that a field contains.
    content: Option<&'static str>,
}

impl Schema {
    /// Ignores other lines than those of items. `tests/levels.rs` verifies the file.
    fn parse(text: &'static str) -> Self {
        let mut schema = Self::default();
        for (owner, number, item) in text.lines().filter_map(parse_item) {
            schema.0.entry(owner).or_default().insert(number, item);
        }
        schema
    }

    /// `None` for malformed bytes, and for an item without a level.
    fn level(&self, message: &str, mut bytes: &[u8]) -> Option<ClusterLevel> {
        let fields = self.0.get(message);
        let mut highest = ClusterLevel(1);
        while !bytes.is_empty() {
            let (number, wire_type) = decode_key(&mut bytes).ok()?;
            let field = fields?.get(&number.into())?;
            let of_content = match (field.content, wire_type) {
                (Some(name), WireType::Varint) => self.0.get(name)?.get(&decode_varint(&mut bytes).ok()?)?.level,
                (Some(name), WireType::LengthDelimited) => {
                    let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                    self.level(name, bytes.split_off(..length)?)?
                }
                _ => {
                    skip_field(wire_type, number, &mut bytes, DecodeContext::default()).ok()?;
                    field.level
                }
            };
            highest = highest.max(field.level).max(of_content);
        }
        Some(highest)
    }
}

/// Returns the item of a line with its message or enum, and its number.
fn parse_item(line: &'static str) -> Option<(&'static str, u64, Item)> {
    let mut words = line.split_whitespace();
    let level = ClusterLevel(words.next()?.parse().ok()?);
    let (owner, _) = words.next()?.rsplit_once('.')?;
    let number = words.next()?.parse().ok()?;
    let content = words.next_back().filter(|kind| kind.starts_with(char::is_uppercase));
    Some((owner, number, Item { level, content }))
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        command::{Command, DrainCommand, Registration, RestoreCommand},
        level::LevelRise,
        model::{Check, Index, Locality, Node, Service},
        state::Record,
    };
    use uuid::Uuid;

    use super::*;
    use crate::encode_command;

    #[test]
    fn a_command_needs_the_highest_level_of_its_fields() {
        let plain = Node { name: "a".into(), ..Node::default() };
        let placed = Node { locality: Locality::new("r", "z"), ..plain.clone() };
        let register = |node| {
            let service = Some(Service::default());
            Command::Register(Box::new(Registration {
                node,
                service,
                checks: vec![Check::default()],
                skip_node_update: false,
            }))
        };
        let restore = |node: &Node| {
            let records = [Record::Node(node.clone().into(), Index(1))].into();
            Command::Restore(RestoreCommand::Records { id: Uuid::nil(), number: 0, records })
        };
        for (command, level) in [
            (restore(&plain), 1),
            (restore(&placed), 2),
            (register(plain), 1),
            (register(placed), 2),
            (Command::Drain(DrainCommand::Expire), 2),
            (Command::RaiseLevel(LevelRise::without_archive(ClusterLevel(3)).into()), 3),
        ] {
            assert_eq!(SCHEMA.level("Command", &encode_command(&command)), Some(ClusterLevel(level)), "{command:?}");
        }
    }

    #[test]
    fn the_value_of_an_enum_has_a_level_too() {
        let schema = Schema::parse("1 Check.status 1 Status\n1 Status.OLD 1\n4 Status.NEW 2");
        let levels = [1, 2, 3].map(|value| schema.level("Check", &[8, value]));
        assert_eq!(levels, [Some(ClusterLevel(1)), Some(ClusterLevel(4)), None]);
    }

    #[test]
    fn the_program_supports_every_level_of_the_file() {
        assert!(SCHEMA.0.values().flat_map(BTreeMap::values).all(|item| item.level.release().is_some()));
    }
}
