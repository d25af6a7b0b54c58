//! Runs the steps of a scenario against an agent and returns the responses in the format of the recordings.

use std::{path::Path, thread, time::Duration};

use serde_json::{Map, Value, json};

use super::{mask::Mask, question, scenario::Step};
use crate::{
    agent::{Agent, texts},
    http::Answer,
    ports, wait,
};

/// Maximum time until a new agent has registered itself.
const REGISTRATION_LIMIT: Duration = Duration::from_secs(20);
/// Maximum time for one response.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// Maximum number of redirects of one request.
const REDIRECTS: usize = 5;
/// Maximum number of characters kept from a text body.
const TEXT_KEPT: usize = 2000;
/// Maximum number of characters of a request's body in the name of its step.
const BODY_NAMED: usize = 120;
/// The headers whose presence is compared.
const HEADERS: [&str; 3] = ["X-Consul-Index", "X-Consul-Knownleader", "X-Consul-Lastcontact"];
/// The start of the anonymous token's accessor ID.
const ANONYMOUS: &str = "00000000-0000";

/// Starts an agent with `config`, runs the steps, and returns each step's name and response. The agent's ports
/// are never numbers for which `is_used` returns true, because the mask would replace those in the scenario.
///
/// # Panics
/// The agent does not start.
pub fn play(config: &Value, steps: &[Step], is_used: &dyn Fn(&str) -> bool) -> Vec<(String, Value)> {
    let agent = start(config, None, is_used);
    let closed = ports::free();
    let ports = [("http", agent.ports.http), ("dns", agent.ports.dns), ("closed", closed)];
    let kept = ports.map(|(name, port)| (name.to_owned(), port.to_string())).into();
    let mut player =
        Player { mask: Mask::new(agent.ports.named().into_iter().chain([("closed", closed)])), agent, kept };
    let mut answers = Vec::new();
    for step in steps {
        let (verb, rest) = step.head.split_once(' ').unwrap_or((&step.head, ""));
        if verb == "SLEEP" {
            // The conversation was recorded with this pause.
            thread::sleep(Duration::from_secs_f64(rest.parse().unwrap_or_default()));
            continue;
        }
        let answer = if verb.starts_with("DNS") {
            question::ask(player.agent.dns(), verb, &player.fill(rest), &mut player.mask)
        } else {
            player.request(step)
        };
        answers.push((name(step), answer.unwrap_or_else(|error| json!({ "no_answer": error }))));
    }
    answers
}

/// The name of a step in recordings: the request and the start of its body.
fn name(step: &Step) -> String {
    if step.body.is_empty() {
        return step.head.clone();
    }
    let body: String = step.body.replace('\n', " ").chars().take(BODY_NAMED).collect();
    format!("{} {}", step.head, body.trim_end())
}

/// Starts an agent of `program`, or of Lictor by default, with `config`, and waits until it has
/// registered itself. The agent's ports are never numbers for which `is_used` returns true.
///
/// # Panics
/// The agent does not start.
pub fn start(config: &Value, program: Option<&Path>, is_used: &dyn Fn(&str) -> bool) -> Agent {
    let mut agent = Agent::dev("node-a");
    while agent.ports.named().iter().any(|(_, port)| is_used(&port.to_string())) {
        agent = Agent::dev("node-a");
    }
    agent = agent.with_config_directory();
    if let Some(program) = program {
        agent = agent.of_program(program);
    }
    // This token is used to query the agent's state. The steps send their own tokens.
    if let Some(token) = config.pointer("/acl/tokens/master").and_then(Value::as_str) {
        agent = agent.with_token(token.to_owned().leak());
    }
    let mut file = json!({"datacenter": "dc1", "node_id": "11111111-2222-3333-4444-555555555555"});
    // The recordings are of that version. Another program is Consul itself.
    if program.is_none() {
        file["consul_version"] = "1.10".into();
    }
    for (name, value) in config.as_object().into_iter().flatten() {
        file[name] = value.clone();
    }
    agent.write_file("scenario.json", &file.to_string());
    let agent = agent.started_unsettled();
    wait::until("the agent has registered itself", REGISTRATION_LIMIT, || {
        let status = agent.check_status("node-a", "serfHealth")?;
        let servers = texts(&agent.http().json("/v1/catalog/service/consul")?, "/ServiceID");
        // The leader creates the node's row, and the agent completes it.
        let node = agent.http().json("/v1/catalog/node/node-a")?["Node"].take();
        let is_complete = node["Meta"].is_object();
        wait::ensure(status.as_deref() == Some("passing") && servers == ["consul"] && is_complete, || {
            format!("{status:?} {servers:?} {node}")
        })
    });
    agent
}

struct Player {
    agent: Agent,
    mask: Mask,
    kept: Vec<(String, String)>,
}

impl Player {
    fn fill(&self, text: &str) -> String {
        let kept = self.kept.iter().rev();
        kept.fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${{{name}}}"), value))
    }

    fn request(&mut self, step: &Step) -> Result<Value, String> {
        let head = self.fill(&step.head);
        let (method, path) = head.split_once(' ').unwrap_or((&head, "/"));
        let headers: Vec<(&str, String)> =
            step.headers.iter().map(|(name, value)| (name.as_str(), self.fill(value))).collect();
        let headers: Vec<(&str, &str)> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let body = self.fill(&step.body);
        let reply = self.send(method, path, &headers, body.as_bytes())?;
        let present = HEADERS.iter().filter(|name| reply.header(&name.to_ascii_lowercase()).is_some());
        let mut answer = json!({
            "status": reply.status,
            "type": reply.header("content-type").unwrap_or_default().split(';').next(),
            "headers": present.collect::<Vec<_>>(),
        });
        match serde_json::from_slice::<Value>(&reply.body) {
            Ok(mut parsed) => {
                for (name, place) in &step.captures {
                    let field = parsed.pointer(&pointer(place)).cloned().unwrap_or_default();
                    self.kept.push((name.clone(), field.as_str().map_or(field.to_string(), str::to_owned)));
                }
                order(path, &mut parsed);
                answer["json"] = self.mask.value(&parsed, "");
            }
            Err(_) => {
                let kept: String = self.mask.text(&reply.text()).chars().take(TEXT_KEPT).collect();
                answer["text"] = kept.into();
            }
        }
        Ok(answer)
    }

    /// Sends a request and follows the redirects of reads.
    fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Result<Answer, String> {
        let client = self.agent.http().showing(None).with_time_out(ANSWER_LIMIT);
        let mut reply = client.send(method, path, headers, body)?;
        for _ in 0..REDIRECTS {
            let location = reply.header("location").filter(|_| (300..400).contains(&reply.status));
            let Some(location) = location.filter(|_| ["GET", "HEAD"].contains(&method)) else { break };
            reply = client.send(method, location, headers, body)?;
        }
        Ok(reply)
    }
}

/// Converts a path such as `0.ModifyIndex` or `.ID` to a JSON pointer.
fn pointer(place: &str) -> String {
    format!("/{}", place.trim_start_matches('.').replace('.', "/"))
}

/// Sorts lists whose order is undefined or depends on random IDs.
fn order(path: &str, parsed: &mut Value) {
    if path.starts_with("/v1/catalog/services") {
        for tags in parsed.as_object_mut().into_iter().flat_map(Map::values_mut).filter_map(Value::as_array_mut) {
            tags.sort_by_key(Value::to_string);
        }
    } else if path.contains("/execute") {
        let nodes = parsed.get_mut("Nodes").and_then(Value::as_array_mut);
        nodes.into_iter().for_each(|nodes| nodes.sort_by_key(|node| node["Node"]["Node"].to_string()));
    } else if is_by_id(path) {
        // By creation, with the anonymous token first.
        let age = |row: &Value| {
            let is_anonymous = row["AccessorID"].as_str().is_some_and(|accessor| accessor.starts_with(ANONYMOUS));
            (!is_anonymous, row["CreateIndex"].as_u64())
        };
        parsed.as_array_mut().into_iter().for_each(|rows| rows.sort_by_key(age));
    }
}

/// Whether the list is ordered by random IDs.
fn is_by_id(path: &str) -> bool {
    let lists = ["acl/tokens", "acl/policies", "acl/roles", "acl/binding-rules", "session/list", "session/node/"];
    let Some(path) = path.strip_prefix("/v1/") else { return false };
    path.split('?').next() == Some("query") || lists.iter().any(|list| path.starts_with(list))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_without_an_order_get_one() {
        for (path, before, after) in [
            ("/v1/catalog/services", json!({"a": ["y", "x"]}), json!({"a": ["x", "y"]})),
            (
                "/v1/query/a/execute",
                json!({"Nodes": [{"Node": {"Node": "b"}}, {"Node": {"Node": "a"}}]}),
                json!({"Nodes": [{"Node": {"Node": "a"}}, {"Node": {"Node": "b"}}]}),
            ),
            (
                "/v1/query?a",
                json!([{"CreateIndex": 9}, {"CreateIndex": 8}]),
                json!([{"CreateIndex": 8}, {"CreateIndex": 9}]),
            ),
            (
                "/v1/kv/a",
                json!([{"CreateIndex": 9}, {"CreateIndex": 8}]),
                json!([{"CreateIndex": 9}, {"CreateIndex": 8}]),
            ),
        ] {
            let mut parsed = before;
            order(path, &mut parsed);
            assert_eq!(parsed, after, "{path}");
        }
    }
}
