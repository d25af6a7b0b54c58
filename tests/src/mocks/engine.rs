//! A container engine at a unix socket, with the three requests that an agent sends. Tests change its containers, and make
//! it fail.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead, BufReader, Write},
    os::unix::net::{UnixListener, UnixStream},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};

use serde_json::{Value, json};
use tempfile::TempDir;

/// It serves until it is dropped.
#[derive(Debug)]
pub struct MockEngine {
    directory: TempDir,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// By ID, which is also the name.
    containers: BTreeMap<String, Value>,
    /// The containers whose inspection fails.
    broken: BTreeSet<String>,
    subscribers: Vec<UnixStream>,
    /// Whether it closes connections without a response.
    is_down: bool,
    is_dropped: bool,
}

impl MockEngine {
    /// Starts an engine without containers.
    ///
    /// # Panics
    /// The socket cannot be created.
    pub fn start() -> Self {
        let directory = TempDir::new().unwrap_or_else(|error| panic!("no temporary directory: {error}"));
        let engine = Self { directory, state: Arc::default() };
        let listener = UnixListener::bind(engine.socket()).unwrap_or_else(|error| panic!("no socket: {error}"));
        let state = engine.state.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !locked(&state).is_dropped) {
                // An error means that the agent has stopped.
                let _ = serve(stream, &state);
            }
        });
        engine
    }

    /// The `docker` stanza for this engine, with further settings.
    pub fn stanza(&self, settings: &str) -> String {
        format!("docker {{ enabled = true socket = {:?} {settings} }}", self.socket())
    }

    /// Starts a container with the address 127.0.0.9.
    pub fn run(&self, name: &str, labels: &Value) {
        let container = json!({
            "Id": name, "Name": format!("/{name}"), "State": {"Running": true}, "Config": {"Labels": labels},
            "NetworkSettings": {"Networks": {"bridge": {"IPAddress": "127.0.0.9"}}},
        });
        let mut state = self.state();
        state.containers.insert(name.into(), container);
        state.publish("start", name, labels);
    }

    /// Lets a running container use the network of another one.
    pub fn share_network(&self, name: &str, owner: &str) {
        let mut state = self.state();
        let Some(container) = state.containers.get_mut(name) else { return };
        container["HostConfig"] = json!({"NetworkMode": format!("container:{owner}")});
        state.publish("start", name, &Value::Null);
    }

    /// Sets the result of a container's own check, if the container runs.
    pub fn set_health(&self, name: &str, status: &str) {
        let mut state = self.state();
        let Some(container) = state.containers.get_mut(name) else { return };
        container["State"]["Health"] = json!({"Status": status});
        state.publish(&format!("health_status: {status}"), name, &Value::Null);
    }

    /// Ends a container, if it runs.
    pub fn remove(&self, name: &str) {
        let mut state = self.state();
        if state.containers.remove(name).is_some() {
            state.publish("die", name, &Value::Null);
        }
    }

    /// The running containers by name, as an inspection shows them.
    pub fn containers(&self) -> BTreeMap<String, Value> {
        self.state().containers.clone()
    }

    /// Lets the inspection of these containers fail.
    pub fn set_broken(&self, names: &[&str]) {
        self.state().broken = names.iter().map(ToString::to_string).collect();
    }

    /// Stops or starts the API. Containers keep running, and their events are lost while it is stopped.
    pub fn set_down(&self, is_down: bool) {
        let mut state = self.state();
        state.is_down = is_down;
        state.subscribers.clear();
    }

    /// The path for `docker.socket`.
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("engine.sock")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for MockEngine {
    fn drop(&mut self) {
        self.state().is_dropped = true;
        // Wakes the thread, unless it has ended.
        let _ = UnixStream::connect(self.socket());
    }
}

impl State {
    fn publish(&mut self, action: &str, id: &str, labels: &Value) {
        let event = json!({"Type": "container", "Action": action, "Actor": {"ID": id, "Attributes": labels}});
        self.subscribers.retain_mut(|stream| stream.write_all(format!("{event}\n").as_bytes()).is_ok());
    }
}

fn serve(mut stream: UnixStream, state: &Mutex<State>) -> io::Result<()> {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let mut state = locked(state);
    let path = head.first().and_then(|line| line.strip_prefix("GET ")).filter(|_| !state.is_down);
    let Some(path) = path else { return Ok(()) };
    let (status, body) = match path.split(['/', '?', ' ']).skip(1).collect::<Vec<_>>()[..] {
        ["events", ..] => {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
            // A subscriber that does not read loses its connection.
            stream.set_nonblocking(true)?;
            state.subscribers.push(stream);
            return Ok(());
        }
        ["containers", "json", ..] => {
            let listed =
                state.containers.values().map(|one| json!({"Id": one["Id"], "Labels": one["Config"]["Labels"]}));
            (200, listed.collect())
        }
        ["containers", id, "json", ..] if state.broken.contains(id) => (500, json!({"message": "broken on purpose"})),
        ["containers", id, "json", ..] if state.containers.contains_key(id) => (200, state.containers[id].clone()),
        _ => (404, json!({"message": "not found"})),
    };
    let body = body.to_string();
    stream.write_all(format!("HTTP/1.1 {status} \r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
}
