//! Generates the documentation page about the settings (`docs/src/reference/settings.md`) from the table, `sections` and `keys`.
//! The tests compare the rows with the keys that are decoded from files, with the flags, and with the settings that a
//! reload applies.

mod row;
mod sections;
mod tests;

use std::fmt::Write;

use lictor_base::hcl;
use lictor_registry::fields::DefinitionError;
use serde_json::{Value, json};

pub use self::row::*;
use self::sections::{DEFINITIONS, FLAGS, IGNORED_FLAGS, IGNORED_IN_DEFINITIONS, REFUSED_FLAGS, SECTIONS};
use crate::{
    Config, decode,
    host::{Host, Interface},
    keys,
    layer::Partial,
    resolve,
};

/// A host with one private address.
const HOST: Host = Host { interfaces: || Ok(vec![Interface::up("eth0", [10, 0, 0, 1], 8)]), variable: |_| None };
/// Maximum length of a line on the page, unless it cannot be broken.
const WIDTH: usize = 120;

/// A group of related settings.
struct Section {
    title: &'static str,
    intro: &'static str,
    rows: &'static [Row],
}

/// Expands `tls.*` to a key for each stanza. In a map, `*` is replaced by an arbitrary name.
fn expanded(key: &str) -> Vec<String> {
    match key.strip_prefix("tls.*") {
        Some(rest) => {
            ["defaults", "internal_rpc", "https", "grpc", "dns"].map(|stanza| format!("tls.{stanza}{rest}")).into()
        }
        None => vec![key.replace('*', "x")],
    }
}

/// A configuration file in which that key has that value.
fn document(key: &str, value: Value) -> Value {
    key.rsplit('.').filter(|part| !part.is_empty()).fold(value, |value, part| json!({ part: value }))
}

fn read(document: &Value) -> Result<Partial, DefinitionError> {
    decode::decode(document)
}

/// The configuration of a node on [`HOST`] with these settings.
fn configured(document: &Value) -> Result<Config, String> {
    let given = read(document).map_err(|error| error.explain())?;
    let named = Partial { node_name: Some("n".into()), ..Partial::default() };
    resolve::resolve(named.then(given), HOST).map_err(|error| error.to_string())
}

/// The configuration from HCL.
pub fn with(text: &str) -> Config {
    configured(&Value::Object(hcl::parse(text).unwrap())).unwrap_or_else(|error| panic!("{text}: {error}"))
}

const HCL: &str = r#"datacenter = "dc1"
data_dir   = "/var/lib/lictor"
retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
ports      { dns = 53 }

service {
  name = "web"
  port = 8080
  check {
    http     = "http://127.0.0.1:8080/health"
    interval = "10s"
  }
}
"#;

const JSON: &str = r#"{
  "datacenter": "dc1",
  "data_dir": "/var/lib/lictor",
  "retry_join": ["10.0.0.1", "10.0.0.2", "10.0.0.3"],
  "ports": {"dns": 53},
  "service": {
    "name": "web",
    "port": 8080,
    "check": {"http": "http://127.0.0.1:8080/health", "interval": "10s"}
  }
}
"#;

const INTRODUCTION: &str = "An agent reads its settings from files (`-config-file`, `-config-dir`) and flags. A file \
    contains HCL (`.hcl`, version 1 of the language) or JSON (`.json`):";

const RULES: &[&str] = &[
    "Files are read in the given order, and the files of a directory in order of their names, followed by `-hcl`, the \
     environment, and flags. Later values replace earlier ones, but lists are concatenated and maps are merged by key.",
    "Keys are case-insensitive, and underscores are optional. An unknown key is an error that names the file and the \
     key.",
    "Within one file, a key that is repeated with another value is an error that names its line, also in another spelling or \
     as an older key. In HCL, blocks such as `service` and `check` can be repeated.",
    "An agent reads Consul's files, and logs warnings about settings that are ignored or not used as written. It \
     refuses a gossip key of 24 bytes, and settings for [protections](#refused) that Lictor does not provide.",
    "A time is a text with a unit: `\"300ms\"`, `\"10s\"`, `\"1h30m\"`.",
    "Flags are written as `-flag=value`, or as `-flag value` if the type is not true or false. Flags for lists can be \
     repeated.",
    "`lictor validate PATH…` checks files in the same way as an agent, and prints the warnings.",
    "On `lictor reload` or SIGHUP, an agent reads its files again. It applies changes to services, checks, watches and \
     the settings marked *reload* below. It logs a warning for any other changed setting, which requires a restart. If \
     a file is invalid, nothing changes.",
];

const TABLES: &str = "In the tables below, a setting's flag is below its key. Keys after `or` have the same meaning. \
    The default is below the type; a setting without a default is not set. \
    [Differences](differences.md) lists the differences from Consul.";

/// Generates the page.
fn page() -> String {
    let mut page = String::from("<!-- test: none -->\n\n# Settings\n\n");
    paragraph(&mut page, "", INTRODUCTION);
    for (language, text) in [("hcl", HCL), ("json", JSON)] {
        let _ = write!(page, "```{language}\n{text}```\n\n");
    }
    for rule in RULES {
        paragraph(&mut page, "- ", rule);
        page.pop();
    }
    page.push('\n');
    paragraph(&mut page, "", TABLES);
    for section in SECTIONS {
        table(&mut page, section, true);
    }
    for section in DEFINITIONS {
        table(&mut page, section, false);
    }
    page += "## Flags without a setting\n\n| flag | description |\n|---|---|\n";
    for (flag, meaning) in FLAGS {
        let _ = writeln!(page, "| `{flag}` | {meaning} |");
    }
    page.push('\n');
    ignored(&mut page);
    refused(&mut page);
    page.truncate(page.trim_end().len());
    page + "\n"
}

fn table(page: &mut String, section: &Section, marks_reload: bool) {
    let _ = write!(page, "## {}\n\n", section.title);
    if !section.intro.is_empty() {
        paragraph(page, "", section.intro);
    }
    *page += "| setting | type, default | description |\n|---|---|---|\n";
    section.rows.iter().for_each(|row| *page += &row.line(marks_reload));
    page.push('\n');
}

fn ignored(page: &mut String) {
    *page += "## Accepted and ignored\n\n";
    let intro = "Consul's keys that have no effect in Lictor. At startup, a warning lists those that are set.";
    paragraph(page, "", intro);
    paragraph(page, "", &format!("At the top level: {}.", list(keys::IGNORED)));
    for (stanza, keys) in keys::IGNORED_WITHIN {
        paragraph(page, "- ", &format!("in `{stanza}`: {}", list(keys)));
        page.pop();
    }
    let definitions = format!("in a service or a check: {}", list(IGNORED_IN_DEFINITIONS));
    paragraph(page, "- ", &definitions);
    paragraph(page, "", &format!("Flags: {}.", list(IGNORED_FLAGS)));
}

fn refused(page: &mut String) {
    *page += "## Refused\n\n";
    let intro = "These settings request a protection that Lictor does not provide, so an agent does not start with \
                 them. The values `false`, `\"\"`, `\"default\"` and `{}` request no protection and are accepted.";
    paragraph(page, "", intro);
    *page += "| setting | reason |\n|---|---|\n";
    for (key, reason) in keys::REFUSED {
        let flag = format!("-{}", key.replace('_', "-"));
        let flag = REFUSED_FLAGS.iter().find(|refused| **refused == flag);
        let flag = flag.map_or_default(|flag| format!("<br>`{flag}`"));
        let _ = writeln!(page, "| `{key}`{flag} | {reason} |");
    }
    page.push('\n');
}

fn list(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

/// Adds a paragraph and an empty line. `mark` is the prefix of a list item, or empty.
fn paragraph(page: &mut String, mark: &str, text: &str) {
    let mut line = String::from(mark);
    for word in words_of(text) {
        if line.len() > mark.len() {
            if line.chars().count() + 1 + word.chars().count() > WIDTH {
                *page += &line;
                page.push('\n');
                line = " ".repeat(mark.len());
            } else {
                line.push(' ');
            }
        }
        line += &word;
    }
    *page += &line;
    *page += "\n\n";
}

/// Splits a text into words. Text in backticks is one word.
fn words_of(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut in_code = false;
    for letter in text.chars() {
        in_code ^= letter == '`';
        match words.last_mut() {
            Some(word) if letter != ' ' || in_code => word.push(letter),
            _ => words.push(String::new()),
        }
    }
    words
}
