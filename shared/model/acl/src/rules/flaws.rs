//! Finds the parts of a policy that do not mean what they say: rules and keys without an effect, and values that another overrides.

use std::collections::HashMap;

use lictor_base::{
    hcl::{Document, Member, Node, fold},
    secrets::excerpt,
    suggestion::nearest,
};
use serde_json::Value;

use super::{Level, Resource, decode};

/// The most flaws of one kind that are reported for a policy. Each costs a scan of its text.
const MAX_OF_KIND: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlawKind {
    /// A rule or key that no release of Consul knows, a rule that misses its purpose, or a key that is repeated with another value.
    Mistake,
    /// A block for a namespace or partition of Consul's enterprise edition.
    Tenant,
    /// A Sentinel script of Consul's enterprise edition.
    Sentinel,
}

/// A part of a policy without an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct Flaw {
    pub kind: FlawKind,
    line: usize,
    problem: String,
}

/// The first flaws of a policy's rules. A text that cannot be parsed has none.
pub fn flaws(text: &str) -> Vec<Flaw> {
    decode::document(text).map_or_default(|document| of_document(&document))
}

pub(super) fn of_document(document: &Document<'_>) -> Vec<Flaw> {
    let mut review = Review { document, flaws: Vec::new() };
    let mut values = Values::new();
    for rule in document.root.members() {
        review.rule(rule, &mut values);
    }
    review.flaws
}

/// The resources without names. Consul also has `peering`.
fn single_resources() -> impl Iterator<Item = &'static str> {
    Resource::SINGLE.into_iter().map(Resource::as_str).chain(["peering"])
}

/// The resources with names. Consul 1.17 and 1.18 also have `identity`.
fn named_resources() -> impl Iterator<Item = &'static str> {
    let own = Resource::NAMED.into_iter().filter(|resource| *resource != Resource::Intention);
    own.map(Resource::as_str).chain(["identity"])
}

/// The first value of each folded key of a block, and where it is written.
type Values<'a> = HashMap<String, (&'a Member, &'a Value)>;

struct Review<'a> {
    document: &'a Document<'a>,
    flaws: Vec<Flaw>,
}

impl<'a> Review<'a> {
    fn rule(&mut self, rule: &'a Member, values: &mut Values<'a>) {
        let name = fold(&rule.key);
        let resource = name.trim_suffix("prefix");
        if single_resources().any(|known| known == name) {
            self.single(&name, rule, values);
            for field in members(rule) {
                match fold(&field.key).as_str() {
                    "policy" => self.single(&name, field, values),
                    _ => self.unknown_key(field, &["policy"]),
                }
            }
        } else if named_resources().any(|known| known == resource) {
            self.named(resource, rule);
        } else if matches!(resource, "namespace" | "partition") {
            self.report(FlawKind::Tenant, rule, |key| {
                format!(
                    "namespaces and partitions are not supported, so the rules within {key} have no effect (move them out of \
                     that block, or remove it)"
                )
            });
        } else {
            self.report(FlawKind::Mistake, rule, |key| {
                let prefixes = Vec::from_iter(named_resources().map(|resource| format!("{resource}_prefix")));
                let mut known: Vec<&str> = single_resources().chain(named_resources()).collect();
                known.extend(prefixes.iter().map(String::as_str));
                format!("unknown rule {key:?} ({})", advice(key, &known))
            });
        }
    }

    /// The level of a resource without names. With capitals, only a denial has an effect.
    fn single(&mut self, resource: &str, member: &'a Member, values: &mut Values<'a>) {
        self.value(resource, member, values);
        for item in member.value.items() {
            let Node::Scalar(Value::String(written)) = item else { continue };
            let level = written.to_lowercase();
            if level != *written && matches!(Level::parse(&level), Some(Level::Read | Level::Write)) {
                self.report(FlawKind::Mistake, member, |_| {
                    format!("{resource} = {written:?} grants nothing (write {level:?}, or remove it)")
                });
            }
        }
    }

    fn named(&mut self, resource: &str, rule: &'a Member) {
        let known: &[&str] = match resource {
            "service" | "identity" => &["policy", "intentions"],
            _ => &["policy"],
        };
        for label in members(rule) {
            let has_level = label.value.items().iter().any(|item| matches!(item, Node::Scalar(_)));
            if has_level && label.key.eq_ignore_ascii_case("policy") {
                self.report(FlawKind::Mistake, rule, |key| {
                    format!("{key} has no name, so it applies only to {:?} (write {key} \"NAME\" {{ ... }})", label.key)
                });
            }
            for block in label.value.items() {
                self.block(block, known);
            }
        }
    }

    fn block(&mut self, block: &'a Node, known: &[&str]) {
        let mut values = Values::new();
        for field in block.members() {
            let name = fold(&field.key);
            if known.contains(&name.as_str()) {
                self.value(&name, field, &mut values);
            } else if name == "sentinel" {
                self.report(FlawKind::Sentinel, field, |key| format!("{key} has no effect (remove it)"));
            } else {
                self.unknown_key(field, known);
            }
        }
    }

    /// Compares the values of a key with its first one. A list counts as a repetition.
    fn value(&mut self, name: &str, member: &'a Member, values: &mut Values<'a>) {
        for item in member.value.items() {
            let Node::Scalar(value) = item else { continue };
            let (first, first_value) = *values.entry(name.into()).or_insert((member, value));
            if first_value != value {
                let document = self.document;
                self.report(FlawKind::Mistake, member, |_| document.conflict(first, member).problem);
            }
        }
    }

    fn unknown_key(&mut self, field: &Member, known: &[&str]) {
        self.report(FlawKind::Mistake, field, |key| format!("unknown key {key:?} in a rule ({})", advice(key, known)));
    }

    /// `problem` gets the key, as a message may show it.
    fn report(&mut self, kind: FlawKind, member: &Member, problem: impl FnOnce(&str) -> String) {
        if self.flaws.iter().filter(|flaw| flaw.kind == kind).count() < MAX_OF_KIND {
            self.flaws.push(Flaw { kind, line: self.document.line(member), problem: problem(&excerpt(&member.key)) });
        }
    }
}

/// The members of a key's object, or of its list of objects.
fn members(member: &Member) -> impl Iterator<Item = &Member> {
    member.value.items().iter().flat_map(Node::members)
}

fn advice(written: &str, known: &[&str]) -> String {
    match nearest(&written.to_lowercase(), known.iter().copied()) {
        Some(name) => format!("did you mean {name:?}?"),
        None => "remove it".into(),
    }
}
