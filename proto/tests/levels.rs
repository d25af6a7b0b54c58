//! Checks that `levels.txt` gives a level to every field and enum value that a command or a record can contain.

use std::collections::BTreeSet;

use protox::{
    Compiler,
    prost_reflect::{FieldDescriptor, Kind, MessageDescriptor},
};

const PACKAGE: &str = "lictor.internal.v1.";
/// The released levels with the CRC-32 of their lines.
const RELEASED: [(&str, u32); 5] =
    [("1", 0xdd0c_6c1b), ("2", 0xcd72_2559), ("3", 0x0b1c_56aa), ("4", 0x69b2_0464), ("5", 0x1c6d_679e)];

/// The level and the item of each line.
fn lines() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("../levels.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(' ')).filter(|(level, _)| level.parse::<u32>().is_ok())
}

fn short(name: &str) -> &str {
    name.trim_start_matches(PACKAGE)
}

/// The type of a field, also if it is declared as bytes and contains encoded messages.
fn kind(field: &FieldDescriptor) -> Kind {
    let record = field.parent_pool().get_message_by_name(&format!("{PACKAGE}Record"));
    match (short(field.full_name()), record) {
        ("RestorePart.records", Some(record)) => Kind::Message(record),
        _ => field.kind(),
    }
}

/// Adds the items of a message, and of all types in it.
fn collect(message: &MessageDescriptor, items: &mut BTreeSet<String>) {
    for field in message.fields() {
        let kind = kind(&field);
        let label = if field.is_list() { "repeated " } else { "" };
        let item = format!("{} {} {label}{}", short(field.full_name()), field.number(), short(&format!("{kind:?}")));
        if !items.insert(item) {
            continue;
        }
        match kind {
            Kind::Message(content) => collect(&content, items),
            Kind::Enum(content) => {
                assert!(!field.is_packed(), "{}: src/levels.rs reads no packed enums", field.full_name());
                let name = short(content.full_name());
                items.extend(content.values().map(|value| format!("{name}.{} {}", value.name(), value.number())));
            }
            _ => {}
        }
    }
}

#[test]
fn everything_that_is_stored_has_a_level() {
    let mut compiler = Compiler::new([concat!(env!("CARGO_MANIFEST_DIR"), "/proto")]).unwrap();
    let messages = compiler.open_file("lictor/internal/v1/change.proto").unwrap().descriptor_pool();
    let mut missing = BTreeSet::new();
    for root in ["Command", "Record"] {
        collect(&messages.get_message_by_name(&format!("{PACKAGE}{root}")).unwrap(), &mut missing);
    }

    for (_, item) in lines() {
        assert!(missing.remove(item), "levels.txt: `{item}` is repeated, or not in the .proto files");
    }
    let missing = Vec::from_iter(missing).join("\n");
    assert!(missing.is_empty(), "add these to levels.txt, each after the level of the next release:\n{missing}");
}

#[test]
fn released_levels_do_not_change() {
    for (released, checksum) in RELEASED {
        let items: String = lines().filter(|(level, _)| *level == released).map(|(_, item)| item).collect();
        assert_eq!(crc32fast::hash(items.as_bytes()), checksum, "level {released} is released: use a higher one");
    }
}
