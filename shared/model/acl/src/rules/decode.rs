//! Turns the text of a policy into its rules.

use lictor_base::hcl::{Document, Repeats, fold};
use serde_json::{Map, Value};

use super::{Level, Resource, Rules, RulesError, add};

/// Length limit of a policy's rules in bytes, since every node holds all of them.
const MAX_RULES_BYTES: usize = 64 * 1024;
/// Length limit of a label in bytes.
const MAX_LABEL_BYTES: usize = 1024;

type Block = Map<String, Value>;

/// Parses the syntax, with all that Consul tolerates.
pub(super) fn document(text: &str) -> Result<Document<'_>, RulesError> {
    if text.len() > MAX_RULES_BYTES {
        return Err(RulesError(format!("the rules exceed {MAX_RULES_BYTES} bytes")));
    }
    Document::parse(text).or_else(|_| Document::parse_leniently(text)).map_err(|error| RulesError(error.to_string()))
}

pub(super) fn rules(document: Document<'_>, repeats: Repeats) -> Result<Rules, RulesError> {
    let mut rules = Rules::default();
    for (key, value) in &document.merged(repeats) {
        add_rules(&mut rules, key, value)?;
    }
    Ok(rules)
}

/// In valid HCL or JSON, this also accepts an invalid value that a later one replaces.
pub(super) fn stored(text: &str) -> Result<Rules, RulesError> {
    rules(document(text)?, Repeats::KeepAll).or_else(|error| match Document::parse(text) {
        Ok(document) => rules(document, Repeats::KeepLast),
        Err(_) => Err(error),
    })
}

fn add_rules(rules: &mut Rules, key: &str, value: &Value) -> Result<(), RulesError> {
    let folded = fold(key);
    if let Some(resource) = Resource::SINGLE.into_iter().find(|resource| resource.as_str() == folded) {
        if let Some(level) = single(key, value)? {
            add(&mut rules.single, resource, level);
        }
        return Ok(());
    }
    // There is no peering. Validate its rule nevertheless, to report mistakes.
    if folded == "peering" {
        return single(key, value).map(drop);
    }

    let (name, rules) = match folded.strip_suffix("prefix") {
        Some(name) => (name, &mut rules.prefix),
        None => (folded.as_str(), &mut rules.exact),
    };
    let resource = Resource::NAMED.into_iter().find(|resource| resource.as_str() == name);
    let Some(resource) = resource.filter(|resource| *resource != Resource::Intention) else { return Ok(()) };
    for (label, block) in blocks(key, value)? {
        if label.len() > MAX_LABEL_BYTES {
            return Err(RulesError(format!("{key}: a name exceeds {MAX_LABEL_BYTES} bytes")));
        }
        let (level, intentions) = block_levels(key, resource, label, &block)?;
        add(rules, (resource, label.into()), level);
        if let Some(level) = intentions {
            add(rules, (Resource::Intention, label.into()), level);
        }
    }
    Ok(())
}

/// The level of a resource without names; `None`: there is no rule.
fn single(key: &str, value: &Value) -> Result<Option<Level>, RulesError> {
    let mut lowest = None;
    for value in values(value).iter().map(|value| value.get("policy").unwrap_or(value)).flat_map(values) {
        lowest = match single_value(key, value)? {
            Some(level) => Some(level.min(lowest.unwrap_or(level))),
            None => lowest.filter(|lowest| *lowest == Level::Deny),
        };
    }
    Ok(lowest)
}

fn single_value(key: &str, value: &Value) -> Result<Option<Level>, RulesError> {
    if is_unset(value) {
        return Ok(None);
    }
    let text = value.as_str().ok_or_else(|| RulesError(format!("{key}: write it as {key} = \"read\"")))?;
    let wrong = || RulesError(format!("Invalid {key} policy: {text:?} (give read, write or deny)"));
    let level = any_level(text).filter(|level| *level != Level::List).ok_or_else(wrong)?;
    // Consul accepts `acl = "Write"`, but grants nothing for it. A migration must not turn such a token into an
    // administrator's.
    Ok(if level == Level::Deny { Some(level) } else { Level::parse(text) })
}

/// Returns each label with its block. The HCL parser returns a list for several blocks, and for a repeated label.
fn blocks<'a>(key: &str, value: &'a Value) -> Result<Vec<(&'a str, Block)>, RulesError> {
    let wrong = || RulesError(format!("{key}: write it as {key} \"name\" {{ policy = \"read\" }}"));
    let mut found = Vec::new();
    for labelled in items(value) {
        for (label, blocks) in labelled.as_object().ok_or_else(wrong)? {
            // For Consul, `key { policy = "read" }` is a rule for the key "policy".
            let is_field = label.eq_ignore_ascii_case("policy");
            for block in items(blocks) {
                let block = match block {
                    Value::Object(block) => block.clone(),
                    level if is_field => Block::from_iter([(label.clone(), level.clone())]),
                    _ => return Err(wrong()),
                };
                found.push((label.as_str(), block));
            }
        }
    }
    Ok(found)
}

/// The levels of `policy` and of `intentions`.
fn block_levels(
    key: &str,
    resource: Resource,
    label: &str,
    block: &Block,
) -> Result<(Level, Option<Level>), RulesError> {
    let mut levels = Vec::new();
    let mut intentions = Vec::new();
    for (field, value) in block.iter().flat_map(|(field, all)| values(all).iter().map(move |value| (field, value))) {
        match (fold(field).as_str(), value.as_str()) {
            ("policy", Some(text)) => {
                let read = any_level(text).filter(|level| *level != Level::List || resource == Resource::Key);
                let choices =
                    if resource == Resource::Key { "read, list, write or deny" } else { "read, write or deny" };
                let wrong = || RulesError(format!("Invalid {key} policy: {label:?} has {text:?} (give {choices})"));
                levels.push(read.ok_or_else(wrong)?);
            }
            ("intentions", _) if is_unset(value) || resource != Resource::Service => {}
            ("intentions", Some(text)) if resource == Resource::Service => {
                let wrong = || RulesError(format!("Invalid {key} intentions policy: {label:?} has {text:?}"));
                intentions.push(any_level(text).ok_or_else(wrong)?);
            }
            ("policy" | "intentions", None) => {
                return Err(RulesError(format!("{key} {label:?}: {field} must be a string such as \"read\"")));
            }
            _ => {}
        }
    }
    let level = levels.into_iter().min().ok_or_else(|| RulesError(format!("{key} {label:?}: missing policy")))?;
    Ok((level, intentions.into_iter().min()))
}

/// A level in any letter case.
fn any_level(text: &str) -> Option<Level> {
    Level::parse(&text.to_lowercase())
}

fn is_unset(value: &Value) -> bool {
    value.is_null() || value == ""
}

/// The items of a list, or any other value alone.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// The values of a field: several if it is repeated. An empty list is one invalid value.
fn values(field: &Value) -> &[Value] {
    match items(field) {
        [] => std::slice::from_ref(field),
        values => values,
    }
}
