//! A row of the documentation: a setting, and how its default is shown.

use std::{fmt::Display, path::PathBuf, time::Duration};

use lictor_base::duration;
use serde_json::Value;
use smol_str::SmolStr;

use super::with;
use crate::{Config, Join, RoleConfig, settings::kinds::Format};

/// A setting.
pub struct Row {
    /// The key as in files, with dots for stanzas, followed by its aliases. [`expanded`] replaces a `*`.
    pub keys: &'static str,
    /// The flag; empty: none.
    pub flag: &'static str,
    pub kind: Format,
    pub documented_default: DocumentedDefault,
    pub reload: bool,
    pub meaning: &'static str,
}

/// The default value.
#[derive(Clone, Copy)]
pub enum DocumentedDefault {
    /// In Markdown; empty: no default.
    Words(&'static str),
    /// Read from a configuration without any settings.
    Of(fn(&Config) -> String),
}

pub const NOTHING: DocumentedDefault = words("");
pub const OFF: DocumentedDefault = words("`false`");

pub const fn words(text: &'static str) -> DocumentedDefault {
    DocumentedDefault::Words(text)
}

pub const fn of(read: fn(&Config) -> String) -> DocumentedDefault {
    DocumentedDefault::Of(read)
}

/// Text as code in Markdown; empty if there is no text.
pub fn code(text: impl Display) -> String {
    let text = text.to_string();
    if text.is_empty() { text } else { format!("`{text}`") }
}

/// A duration without zero parts: `72h`, not `72h0m0s`.
pub fn time(span: Duration) -> String {
    let mut text = duration::show(span);
    for (long, short) in [("m0s", "m"), ("h0m", "h")] {
        if let Some(rest) = text.strip_suffix(long) {
            text = format!("{rest}{short}");
        }
    }
    code(text)
}

/// The value of a setting that is used as written.
pub trait ToMarkdown {
    /// The value in Markdown; empty: none.
    fn to_markdown(&self) -> String;
}

impl ToMarkdown for Duration {
    fn to_markdown(&self) -> String {
        time(*self)
    }
}

impl ToMarkdown for PathBuf {
    fn to_markdown(&self) -> String {
        code(self.display())
    }
}

impl<T: ToMarkdown> ToMarkdown for Vec<T> {
    fn to_markdown(&self) -> String {
        self.iter().map(ToMarkdown::to_markdown).collect::<Vec<_>>().join(", ")
    }
}

macro_rules! to_markdown {
    ($($type:ty)*) => {
        $(impl ToMarkdown for $type {
            fn to_markdown(&self) -> String {
                code(self)
            }
        })*
    };
}
to_markdown!(bool f64 i32 i64 u32 u64 usize String SmolStr);

/// The default of a setting that only servers have.
pub fn at_servers(config: &Config, read: fn(usize, u32) -> String) -> String {
    match config.role {
        RoleConfig::Server { expect, raft_multiplier, .. } => code(read(expect, raft_multiplier)),
        RoleConfig::Sidecar => String::new(),
    }
}

/// The settings for joining the WAN pool, which only servers have.
pub fn wan() -> Join {
    with("server = true data_dir = \"/x\"").join_wan
}

impl Format {
    pub fn sample(&self) -> Value {
        serde_json::from_str(self.sample).unwrap()
    }
}

impl Row {
    pub fn keys(&self) -> impl Iterator<Item = &'static str> {
        self.keys.split_whitespace()
    }

    /// The default in Markdown; empty: no default.
    pub fn documented_default(&self) -> String {
        let read = match self.documented_default {
            DocumentedDefault::Words(text) => return text.into(),
            DocumentedDefault::Of(read) => read,
        };
        match (read(&with("")), read(&with("server = true data_dir = \"/x\""))) {
            (both, at_server) if both == at_server => both,
            (sidecar, server) if sidecar.is_empty() => server,
            (sidecar, server) if server.is_empty() => sidecar,
            (sidecar, server) => format!("sidecars {sidecar}, servers {server}"),
        }
    }

    /// The setting's row in a table of the page.
    pub fn line(&self, marks_reload: bool) -> String {
        let mut keys = self.keys().map(|key| format!("`{key}`"));
        let first = keys.next().unwrap();
        let flag = (!self.flag.is_empty()).then(|| format!("`{}`", self.flag));
        let names: Vec<_> = [first].into_iter().chain(flag).chain(keys.map(|key| format!("or {key}"))).collect();
        let reload = if marks_reload && self.reload { "*reload*" } else { "" };
        let kind = [self.kind.label, &self.documented_default(), reload];
        let kind: Vec<&str> = kind.into_iter().filter(|text| !text.is_empty()).collect();
        format!("| {} | {} | {} |\n", names.join("<br>"), kind.join("<br>"), self.meaning.trim_start())
    }
}
