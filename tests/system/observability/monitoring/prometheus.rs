//! A Prometheus that scrapes agents every second, with the rules of `examples/monitoring`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_tests::{agent::Agent, child, http::Client, ports, process::Process, wait};
use serde_json::{Value, json};

const CONFIGURATION: &str = include_str!("../../../../examples/monitoring/prometheus.yml");
const RULES: &str = include_str!("../../../../examples/monitoring/alerts.yml");
/// Longest time until a change is scraped and evaluated, on a busy machine.
pub const FOLLOW_LIMIT: Duration = Duration::from_secs(60);

/// A running Prometheus.
pub struct Prometheus {
    _process: Process,
    http: Client,
    /// The service discovery file that lists the agents.
    targets: PathBuf,
}

impl Prometheus {
    /// Starts Prometheus with these agents as targets.
    pub fn start<'a>(program: &Path, directory: &Path, agents: impl Iterator<Item = &'a Agent>) -> Self {
        Self::start_with_token(program, directory, None, agents)
    }

    /// The same, for agents with access control.
    pub fn start_with_token<'a>(
        program: &Path,
        directory: &Path,
        token: Option<&str>,
        agents: impl Iterator<Item = &'a Agent>,
    ) -> Self {
        let authorization = token.map(|token| format!("    authorization: {{credentials: {token}}}\n"));
        let write = |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
        write("prometheus.yml", &(every_second(CONFIGURATION) + &authorization.unwrap_or_default()));
        write("alerts.yml", &at_once(RULES));
        let port = ports::free();
        let mut command = child::command(program);
        command
            .arg(format!("--config.file={}", directory.join("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", directory.join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .arg("--log.level=warn");
        let process = Process::start("prometheus", directory, &mut command);
        let prometheus = Self { _process: process, http: Client::new(port), targets: directory.join("agents.yml") };
        prometheus.scrape(agents);
        prometheus
    }

    /// Replaces the targets.
    pub fn scrape<'a>(&self, agents: impl Iterator<Item = &'a Agent>) {
        let targets: Vec<Value> = agents.map(target).collect();
        // JSON is valid YAML. The file is replaced atomically, so that Prometheus never reads a part of it.
        let new = self.targets.with_extension("new");
        fs::write(&new, json!(targets).to_string()).unwrap();
        fs::rename(&new, &self.targets).unwrap();
    }

    pub fn wait_until_up(&self, agents: usize) {
        wait::until("every agent is up", FOLLOW_LIMIT, || {
            let up = self.ask("up == 1")?;
            wait::ensure(up.len() == agents, || format!("{up:?}"))
        });
    }

    /// The current result of a query.
    pub fn ask(&self, query: &str) -> Result<Vec<Value>, String> {
        let answer = self.http.json(&format!("/api/v1/query?query={}", escaped(query)))?;
        answer["data"]["result"].as_array().cloned().ok_or_else(|| answer.to_string())
    }

    /// The firing alerts, each with its instance. The instance is empty for alerts about the whole cluster.
    pub fn firing(&self) -> Result<BTreeSet<(String, String)>, String> {
        let answer = self.http.json("/api/v1/alerts")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let alerts = answer["data"]["alerts"].as_array().ok_or_else(|| answer.to_string())?;
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing").map(|alert| {
            for annotation in ["summary", "description"].map(|name| text(&alert["annotations"][name])) {
                let is_filled_in = !annotation.is_empty()
                    && !["{{", "<no value>", "<error"].iter().any(|sign| annotation.contains(sign));
                assert!(is_filled_in, "{alert}");
            }
            (text(&alert["labels"]["alertname"]), text(&alert["labels"]["instance"]))
        });
        Ok(firing.collect())
    }

    pub fn wait_until_firing(&self, wanted: &[(&str, &str)]) {
        self.wait_until_firing_while(|| {}, wanted);
    }

    /// Waits until these alerts fire while repeating `act`: the increase of a counter that has just appeared is zero.
    pub fn wait_until_firing_while(&self, act: impl Fn(), wanted: &[(&str, &str)]) {
        wait::until(&format!("{wanted:?} fire"), FOLLOW_LIMIT, || {
            act();
            let firing = self.firing()?;
            let fires = |(alert, instance): &(&str, &str)| firing.contains(&((*alert).into(), (*instance).into()));
            wait::ensure(wanted.iter().all(fires), || format!("{firing:?}"))
        });
    }

    /// Waits until no alerts fire except ignored ones.
    pub fn wait_until_quiet(&self, ignored: impl Fn(&str) -> bool) {
        wait::until("no alert fires", FOLLOW_LIMIT, || {
            let firing = self.firing()?;
            wait::ensure(firing.iter().all(|(alert, _)| ignored(alert)), || format!("{firing:?}"))
        });
    }
}

/// The target entry of an agent, as in `agents.yml`.
fn target(agent: &Agent) -> Value {
    let labels = json!({"instance": agent.name, "role": role(agent), "datacenter": "dc1"});
    json!({"targets": [agent.address(agent.ports.http).to_string()], "labels": labels})
}

pub fn role(agent: &Agent) -> &'static str {
    if agent.name.starts_with("server") { "server" } else { "sidecar" }
}

pub fn every_second(configuration: &str) -> String {
    let changed = configuration.replace(": 15s", ": 1s");
    assert!(changed.contains("scrape_interval: 1s") && changed.contains("evaluation_interval: 1s"), "{changed}");
    changed
}

/// The rules without their delays (`for`).
fn at_once(rules: &str) -> String {
    let line = |line: &str| match line.split_once("for: ") {
        Some((indent, _)) if indent.trim().is_empty() => format!("{indent}for: 0s\n"),
        _ => format!("{line}\n"),
    };
    rules.lines().map(line).collect()
}

/// Percent-encodes a query parameter.
fn escaped(text: &str) -> String {
    let byte = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}
