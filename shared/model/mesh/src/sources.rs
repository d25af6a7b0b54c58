//! The content of a `service-intentions` entry: the sources that may or may not call its service.

use std::collections::HashSet;

use lictor_registry::{
    fields::DefinitionError,
    model::{ConfigEntry, Key, Meta},
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use crate::{WILDCARD, check_service_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Allow,
    Deny,
}

impl Action {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }

    pub fn parse(text: &str) -> Result<Self, DefinitionError> {
        let action = [Self::Allow, Self::Deny].into_iter().find(|action| action.as_str() == text);
        action.ok_or_else(|| DefinitionError::invalid(format!("Action is {text:?} (give \"allow\" or \"deny\")")))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Source {
    /// A service, or [`WILDCARD`].
    pub name: SmolStr,
    pub action: Action,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub description: SmolStr,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub legacy: Option<Legacy>,
}

/// What an intention has if it was created by the deprecated API, which addresses it by an ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Legacy {
    #[serde(rename = "ID")]
    pub id: Uuid,
    pub meta: Meta,
    /// RFC 3339.
    pub created_at: SmolStr,
    pub updated_at: SmolStr,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Sources {
    pub sources: Vec<Source>,
    #[serde(default, skip_serializing_if = "Meta::is_empty")]
    pub meta: Meta,
}

impl Sources {
    /// Content that cannot be read denies everybody: only an archive can bring it, and it may have held a denial.
    pub fn of(entry: &ConfigEntry) -> Self {
        serde_json::from_str(&entry.content).unwrap_or_else(|_| Self::nobody("the stored entry cannot be read"))
    }

    /// Denies every caller, for this reason.
    pub fn nobody(reason: &str) -> Self {
        let denial = Source { name: WILDCARD.into(), action: Action::Deny, description: reason.into(), legacy: None };
        Self { sources: vec![denial], meta: Meta::new() }
    }

    /// The place of the source with this name, in any letter case.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.sources.iter().position(|source| Key::compare(&source.name, name).is_eq())
    }

    /// Whether these sources keep all denials of `former`, and add no allowance.
    pub(crate) fn restricts(&self, former: &Self) -> bool {
        self.names(Action::Allow).is_subset(&former.names(Action::Allow))
            && self.names(Action::Deny).is_superset(&former.names(Action::Deny))
    }

    fn names(&self, action: Action) -> HashSet<Key> {
        self.sources.iter().filter(|source| source.action == action).map(|source| Key::new(&source.name)).collect()
    }

    /// The stored form, with the wildcard last.
    ///
    /// # Errors
    /// There is no source, one occurs twice, or a name is invalid.
    pub fn into_content(self) -> Result<SmolStr, DefinitionError> {
        if self.sources.is_empty() {
            return Err(DefinitionError::invalid("Sources is empty (give a source, or delete the entry)"));
        }
        let mut seen = HashSet::new();
        for Source { name, .. } in &self.sources {
            if name != WILDCARD {
                check_service_name(name)?;
            }
            if !seen.insert(Key::new(name)) {
                return Err(DefinitionError::invalid(format!("the source {name:?} occurs twice (remove one)")));
            }
        }

        Ok(self.stored())
    }

    /// As [`Self::into_content`], for sources that were stored before.
    pub(crate) fn stored(mut self) -> SmolStr {
        self.sources.sort_by_key(|source| source.name == WILDCARD);
        serde_json::to_string(&self).unwrap_or_default().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_more_denials_and_fewer_allowances_restrict() {
        let sources = |allowed: &str, denied: &str| {
            let source =
                |name: &str, action| Source { name: name.into(), action, description: "".into(), legacy: None };
            let allowances = allowed.split_whitespace().map(|name| source(name, Action::Allow));
            let denials = denied.split_whitespace().map(|name| source(name, Action::Deny));
            Sources { sources: allowances.chain(denials).collect(), meta: Meta::new() }
        };
        for (allowed, denied, restricts) in [
            ("WEB", "cron mail", true),
            ("", "cron web", true),
            ("", "cron", true),
            ("web mail", "cron", false),
            ("web", "mail", false),
            ("web cron", "", false),
        ] {
            assert_eq!(sources(allowed, denied).restricts(&sources("web", "cron")), restricts, "{allowed}; {denied}");
        }
    }

    #[test]
    fn the_content_keeps_its_recorded_form() {
        let recorded = concat!(
            r#"{"Sources":[{"Name":"web","Action":"allow","Description":"why","#,
            r#""Legacy":{"ID":"00000000-0000-0000-0000-000000000001","Meta":{"a":"b"},"#,
            r#""CreatedAt":"2026-01-01T00:00:00Z","UpdatedAt":"2026-01-02T00:00:00Z"}},{"Name":"*","#,
            r#""Action":"deny"}],"Meta":{"c":"d"}}"#,
        );
        let read: Sources = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
    }
}
