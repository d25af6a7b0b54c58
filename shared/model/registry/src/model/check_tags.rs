//! Checks that give their instance a tag, in place of its health.
//!
//! The status of such a check is always passing, so that no client, and no earlier release, takes the instance for unhealthy.
//! Its result is beside the status. Code that runs checks uses [`Check::result`], and code that judges health uses the status.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{Check, Key, Status};

/// The tag that a check decides about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckTag {
    #[serde(rename = "name")]
    pub name: SmolStr,
    /// `None`: the writer has no result, and the tag stays as it is.
    #[serde(rename = "result")]
    pub result: Option<Status>,
}

impl CheckTag {
    /// Whether it is this tag, in any letter case.
    pub fn is(&self, tag: &str) -> bool {
        Key::compare(&self.name, tag).is_eq()
    }

    /// Whether an instance gets the tag. `present` are its tags so far.
    pub fn is_held(&self, present: &[SmolStr]) -> bool {
        match self.result {
            Some(result) => result == Status::Passing,
            None => present.iter().any(|tag| self.is(tag)),
        }
    }

    /// The tags that none of these checks decides about.
    pub fn others<'a>(tags: &'a [SmolStr], checks: &[&Self]) -> Cow<'a, [SmolStr]> {
        if checks.is_empty() {
            return tags.into();
        }
        tags.iter().filter(|tag| !checks.iter().any(|check| check.is(tag))).cloned().collect()
    }

    /// The tags of an instance with these checks: the registered ones, followed by those that it holds.
    pub fn apply<'a>(registered: &'a [SmolStr], checks: &[&Self], present: &[SmolStr]) -> Cow<'a, [SmolStr]> {
        let mut tags = Self::others(registered, checks);
        for check in checks.iter().filter(|check| check.is_held(present)) {
            if !tags.iter().any(|tag| check.is(tag)) {
                tags.to_mut().push(check.name.clone());
            }
        }
        tags
    }
}

impl Check {
    /// Lets a new row decide about the tag in its definition, if that has one.
    #[must_use]
    pub fn with_defined_tag(self) -> Self {
        let name = self.any_definition().tag.clone();
        if name.is_empty() {
            return self;
        }
        Self { status: Status::Passing, tag: Some(Box::new(CheckTag { name, result: None })), ..self }
    }

    /// What the check has found: its status, unless it has a tag.
    pub fn result(&self) -> Option<Status> {
        self.tag.as_ref().map_or(Some(self.status), |tag| tag.result)
    }

    /// Whether no session can be bound to it: it is critical, or gives no tag.
    pub fn ends_sessions(&self) -> bool {
        self.tag.as_ref().map_or(self.status == Status::Critical, |tag| tag.result != Some(Status::Passing))
    }

    pub fn set_result(&mut self, result: Status) {
        match &mut self.tag {
            Some(tag) => tag.result = Some(result),
            None => self.status = result,
        }
    }

    /// Whether the result of the other check means the same: both decide about the health, or about one tag of one instance.
    pub fn decides_as(&self, other: &Self) -> bool {
        match (&self.tag, &other.tag) {
            (None, None) => true,
            (Some(own), Some(others)) => own.is(&others.name) && self.service_id.key() == other.service_id.key(),
            _ => false,
        }
    }

    /// Takes over the result and the output of an earlier version of this check, if they still apply.
    pub fn continue_from(&mut self, former: &Self) {
        if let Some(result) = former.result().filter(|_| self.decides_as(former)) {
            self.set_result(result);
            self.output = former.output.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checks_alone_decide_about_their_tags() {
        let [passes, warns, unknown] = [Some(Status::Passing), Some(Status::Warning), None];
        for (registered, results, present, expected) in [
            ("a b", &[][..], "", "a b"),
            ("a b", &[("p", passes)], "", "a b p"),
            ("P a", &[("p", passes)], "", "a p"),
            ("P a", &[("p", warns)], "p", "a"),
            ("a", &[("p", unknown)], "a P", "a p"),
            ("a p", &[("p", unknown)], "a", "a"),
            ("", &[("p", warns), ("q", passes), ("p", passes), ("P", passes)], "", "q p"),
        ] {
            let words = |text: &str| text.split_whitespace().map(SmolStr::from).collect::<Vec<_>>();
            let checks: Vec<_> = results.iter().map(|&(name, result)| CheckTag { name: name.into(), result }).collect();
            let tags = CheckTag::apply(&words(registered), &Vec::from_iter(&checks), &words(present)).join(" ");
            assert_eq!(tags, expected, "{registered:?} with {results:?}");
        }
    }
}
