//! Request bodies with one changed field each, compared with the responses of a real Consul.
//!
//! `conformance/bodies/requests.toml` has a valid body for each request. [`variants`] derives the others: each
//! field with a zero, an empty value or a value of the wrong type, and with other spellings of its name. [`runner`]
//! sends them to an agent, and records whether they are accepted and how the resulting data differs from that of
//! the valid body. [`recorded`] stores Consul's responses in `conformance/bodies/recorded.json` and compares them.
//!
//! To record them again, after a change of `requests.toml` or with another version:
//!
//! ```text
//! cargo run --package lictor-tests --bin record-bodies -- /path/to/consul
//! ```

pub mod recorded;
pub mod runner;
pub mod variants;

use std::{collections::BTreeMap, path::Path, sync::Mutex, thread};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    agent::Agent,
    conformance::{player, read},
};

/// The number of agents that run concurrently.
const AT_ONCE: usize = 3;
/// The management token of agents with ACLs enabled.
const MANAGEMENT: &str = "00000000-aaaa-bbbb-cccc-000000000001";

/// A request in `requests.toml`. The header of that file describes the fields.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The request's name in the recording.
    pub name: String,
    send: String,
    body: String,
    #[serde(default)]
    is_query: bool,
    #[serde(default)]
    before: Vec<String>,
    #[serde(default)]
    read: Vec<String>,
    #[serde(default)]
    after: Vec<String>,
    #[serde(default)]
    acl: bool,
}

/// Responses by request, field and change: the status if the body was rejected, or else the differences in the data.
pub type Answers = BTreeMap<String, BTreeMap<String, BTreeMap<String, Value>>>;

/// The requests whose bodies are varied.
///
/// # Panics
/// `requests.toml` cannot be read.
pub fn requests() -> Vec<Request> {
    #[derive(Deserialize)]
    struct File {
        request: Vec<Request>,
    }
    let file: Result<File, _> = basic_toml::from_str(&read("bodies/requests.toml"));
    file.unwrap_or_else(|error| panic!("requests.toml: {error}")).request
}

/// Sends every variant of every request to agents of `program`, or of
/// Lictor by default. Returns the responses and the program's version.
///
/// # Panics
/// An agent does not start, or rejects a valid body.
pub fn ask(program: Option<&Path>) -> (Answers, String) {
    let waiting = Mutex::new(requests());
    let answers = Mutex::new(Answers::new());
    let version = Mutex::new(String::new());
    let work = || {
        // One agent of each kind serves all requests of this thread, because every request restores the agent's state.
        let mut agents: [Option<Agent>; 2] = [None, None];
        while let Some(request) = { waiting.lock().ok().and_then(|mut waiting| waiting.pop()) } {
            let agent = agents[usize::from(request.acl)].get_or_insert_with(|| start(program, request.acl));
            let given = runner::run(&request, agent).unwrap_or_else(|error| panic!("{}: {error}", request.name));
            answers.lock().expect("no thread has panicked").insert(request.name.clone(), given);
            let about = agent.http().json("/v1/agent/self").unwrap_or_default();
            *version.lock().expect("no thread has panicked") = about["Config"]["Version"].as_str().unwrap_or("").into();
        }
    };
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(work);
        }
    });
    (answers.into_inner().expect("no thread has panicked"), version.into_inner().expect("no thread has panicked"))
}

fn start(program: Option<&Path>, has_access_control: bool) -> Agent {
    let mut config = json!({"disable_update_check": true});
    if has_access_control {
        config["primary_datacenter"] = "dc1".into();
        let tokens = json!({"master": MANAGEMENT, "agent": MANAGEMENT});
        config["acl"] = json!({"enabled": true, "default_policy": "deny", "tokens": tokens});
    }
    player::start(&config, program, &|_| false)
}
