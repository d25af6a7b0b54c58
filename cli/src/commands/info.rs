//! `lictor info`: an agent's runtime information by section. The agent defines the sections.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::Context;
use clap::Args;
use lictor_api_client::target::{self, HttpFlags};
use lictor_terminal::{
    format::{FormatFlags, json},
    text::field,
};
use serde::Deserialize;
use serde_json::Value;

/// Flags of `info`.
#[derive(Args, Debug)]
pub struct InfoFlags {
    #[command(flatten)]
    pub format: FormatFlags,
    #[command(flatten)]
    pub http: HttpFlags,
}

/// The part of the response of `/v1/agent/self` that is printed.
#[derive(Deserialize)]
struct AgentStats {
    #[serde(rename = "Stats")]
    sections: BTreeMap<String, BTreeMap<String, Value>>,
}

/// Prints the sections and their keys, sorted by name.
pub async fn run(flags: InfoFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let answer: AgentStats =
        target::single_agent(&flags.http).await?.get("/v1/agent/self").await.context("Error querying agent")?;
    let text = if flags.format.is_json() { json(&answer.sections)? } else { text(&answer.sections) };
    write!(out, "{text}")?;
    Ok(ExitCode::SUCCESS)
}

fn text(sections: &BTreeMap<String, BTreeMap<String, Value>>) -> String {
    let mut text = String::new();
    for (section, values) in sections {
        text.push_str(&format!("{section}:\n"));
        for (key, value) in values {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            text.push_str(&format!("\t{key} = {}\n", field(&value)));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_and_keys_are_sorted_and_strings_have_no_quotes() {
        let answer = r#"{"Config": {}, "Stats": {"raft": {"term": "2", "peers": 3}, "build": {"version": "0.1.0"}}}"#;
        let answer: AgentStats = serde_json::from_str(answer).unwrap();
        assert_eq!(text(&answer.sections), "build:\n\tversion = 0.1.0\nraft:\n\tpeers = 3\n\tterm = 2\n");
    }
}
