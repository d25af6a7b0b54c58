//! Docker checks: a run starts the command inside a container through the Docker Engine API
//! (`exec`). Exit code 0 passes, 1 warns, any other is critical.
//!
//! The API cannot kill a command, so a command keeps running inside its container after its timeout.

use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use lictor_net::shortages;
use lictor_process::Tail;
use lictor_registry::model::{CheckDefinition, Origin, Status};
use serde_json::{Value, json};

use super::{
    CheckKind, ScriptChecks, UnsupportedCheck, output,
    runner::Runner,
    script::{status_of, timed_out},
};
use crate::docker_api::{EngineError, Socket, call, decode};

/// Maximum size of a JSON response, in bytes.
const RESPONSE_MAX: usize = 64 << 10;
/// Maximum number of commands of one check that still run after their timeouts, so that they do not fill the container.
const UNFINISHED_MAX: usize = 4;
/// After this time without output, the engine is asked whether the command has ended. Output can stay open
/// longer than its command: while a process that the command started holds it, or by an error of the engine.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a command has no exit code.
#[derive(Debug, thiserror::Error)]
enum ExecError {
    #[error("invalid container name or ID {0:?}")]
    InvalidContainer(String),
    #[error("{UNFINISHED_MAX} timed-out commands are still running in the container; not starting another one")]
    TooManyUnfinished,
    #[error("the engine returned no ID")]
    NoId,
    #[error("the engine returned no exit code")]
    NoExitCode,
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// Runs a command inside a container.
pub(super) struct Docker;

impl CheckKind for Docker {
    fn name(&self) -> &'static str {
        "docker"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.docker_container_id.is_empty()
    }

    fn ensure_runnable(
        &self,
        definition: &CheckDefinition,
        origin: Origin,
        scripts: ScriptChecks,
    ) -> Result<(), UnsupportedCheck> {
        if definition.script_args.is_empty() {
            return Err(UnsupportedCheck::MissingCommand);
        }
        scripts.ensure_allowed(origin)
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        let agent = runner.agent.clone();
        Box::pin(runner.repeat_command(
            async move |definition: &CheckDefinition, limit, unfinished: &mut Vec<String>| {
                let configured = agent.inner.docker_socket.lock().clone();
                match Socket::select(configured) {
                    Ok(socket) => probe(&socket, definition, limit, unfinished).await,
                    Err(error) => (Status::Critical, error.to_string()),
                }
            },
        ))
    }
}

/// Runs the command of `definition` in its container. `unfinished` has the engine's IDs of commands that may still run.
async fn probe(
    socket: &Socket,
    definition: &CheckDefinition,
    limit: Duration,
    unfinished: &mut Vec<String>,
) -> (Status, String) {
    let mut frames = Frames::new(output::captured(definition));
    match shortages::timeout(limit, exec(socket, definition, unfinished, &mut frames)).await {
        Ok(Ok(code)) => (status_of(code), frames.tail.report()),
        Ok(Err(failure)) => (Status::Critical, format!("docker: {failure}")),
        Err(_) => (Status::Critical, timed_out(limit, &frames.tail.report())),
    }
}

async fn exec(
    socket: &Socket,
    definition: &CheckDefinition,
    unfinished: &mut Vec<String>,
    frames: &mut Frames,
) -> Result<i64, ExecError> {
    let container = definition.docker_container_id.as_str();
    if !container.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)) {
        return Err(ExecError::InvalidContainer(container.into()));
    }
    check_unfinished_limit(socket, unfinished).await?;

    let id = create_exec(socket, definition).await?;
    unfinished.push(id.clone());
    let state = run_exec(socket, &id, frames).await?;
    unfinished.pop();
    state["ExitCode"].as_i64().ok_or(ExecError::NoExitCode)
}

/// Creates the command without starting it, and returns its ID.
async fn create_exec(socket: &Socket, definition: &CheckDefinition) -> Result<String, ExecError> {
    let path = format!("/containers/{}/exec", definition.docker_container_id);
    let command: Vec<&str> = definition.script_args.iter().map(|argument| argument.as_str()).collect();
    let create =
        json!({"AttachStdin": false, "AttachStdout": true, "AttachStderr": true, "Tty": false, "Cmd": command});
    let created = read_json(call(socket, Method::POST, &path, &create).await?).await?;

    let id = created["Id"].as_str().filter(|id| id.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    id.map(String::from).ok_or(ExecError::NoId)
}

/// Starts the command, collects its output, and returns its final state.
async fn run_exec(socket: &Socket, id: &str, frames: &mut Frames) -> Result<Value, EngineError> {
    let start = json!({"Detach": false, "Tty": false});
    let mut stream = call(socket, Method::POST, &format!("/exec/{id}/start"), &start).await?;
    loop {
        match tokio::time::timeout(IDLE_TIMEOUT, stream.frame()).await {
            Ok(Some(frame)) => {
                if let Some(data) = frame.map_err(EngineError::failed)?.data_ref() {
                    frames.push(data);
                }
            }
            Ok(None) => return inspect(socket, id).await,
            Err(_) => {
                let state = inspect(socket, id).await?;
                if state["Running"] == false && state["ExitCode"].is_i64() {
                    return Ok(state);
                }
            }
        }
    }
}

async fn inspect(socket: &Socket, id: &str) -> Result<Value, EngineError> {
    read_json(call(socket, Method::GET, &format!("/exec/{id}/json"), &Value::Null).await?).await
}

/// Fails if too many commands still run after their timeouts.
async fn check_unfinished_limit(socket: &Socket, unfinished: &mut Vec<String>) -> Result<(), ExecError> {
    let mut at = 0;
    while unfinished.len() >= UNFINISHED_MAX && at < unfinished.len() {
        match inspect(socket, &unfinished[at]).await {
            Ok(state) if state["Running"] == true => at += 1,
            // If the engine does not know the ID, the container was removed.
            _ => _ = unfinished.swap_remove(at),
        }
    }
    if unfinished.len() < UNFINISHED_MAX {
        return Ok(());
    }
    Err(ExecError::TooManyUnfinished)
}

async fn read_json(body: Incoming) -> Result<Value, EngineError> {
    decode(body, RESPONSE_MAX).await
}

/// Decodes the engine's stream of frames: a header of eight bytes (the stream's
/// number, and the length in the last four bytes), then that many bytes of output.
struct Frames {
    header: Vec<u8>,
    left: usize,
    tail: Tail,
}

impl Frames {
    fn new(limit: usize) -> Self {
        Self { header: Vec::with_capacity(8), left: 0, tail: Tail::new(limit) }
    }

    fn push(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            if self.left == 0 {
                let (part, rest) = data.split_at(data.len().min(8 - self.header.len()));
                self.header.extend_from_slice(part);
                data = rest;
                if let [_, _, _, _, a, b, c, d] = self.header[..] {
                    self.left = u32::from_be_bytes([a, b, c, d]) as usize;
                    self.header.clear();
                }
            } else {
                let (part, rest) = data.split_at(data.len().min(self.left));
                self.tail.push(part);
                self.left -= part.len();
                data = rest;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::UnixListener,
    };

    use super::*;

    #[test]
    fn frames_may_be_cut_anywhere() {
        let stream =
            [&[1, 0, 0, 0, 0, 0, 0, 3][..], b"out", &[2, 0, 0, 0, 0, 0, 0, 0], &[2, 0, 0, 0, 0, 0, 0, 4], b"err\n"];
        let stream = stream.concat();
        for size in 1..=stream.len() {
            let mut frames = Frames::new(100);
            stream.chunks(size).for_each(|piece| frames.push(piece));
            assert_eq!(frames.tail.text(), "outerr\n", "{size}");
        }
    }

    /// An engine whose commands print `hello` and exit with `code`; returns the first lines of the requests.
    async fn engine(listener: UnixListener, code: i64) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..3 {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let line = request.lines().next().unwrap().to_string();
            let reply = if line.contains("/containers/") {
                "HTTP/1.1 201 Created\r\nContent-Length: 11\r\n\r\n{\"Id\":\"e1\"}".to_string()
            } else if line.contains("/start") {
                let head = "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n";
                format!("{head}\u{1}\0\0\0\0\0\0\u{5}hello")
            } else {
                let body = json!({"ExitCode": code}).to_string();
                format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            };
            stream.write_all(reply.as_bytes()).await.unwrap();
            lines.push(line);
        }
        lines
    }

    fn runs_true() -> CheckDefinition {
        CheckDefinition {
            docker_container_id: "web-1".into(),
            script_args: vec!["true".into()],
            ..CheckDefinition::default()
        }
    }

    #[tokio::test]
    async fn the_exit_code_inside_the_container_decides() {
        let directory = tempfile::tempdir().unwrap();
        let limit = Duration::from_secs(30);
        for (code, expected) in [(0, Status::Passing), (1, Status::Warning), (2, Status::Critical)] {
            let path = directory.path().join(format!("{code}.sock"));
            let listener = UnixListener::bind(&path).unwrap();
            let definition = runs_true();
            let mut unfinished = Vec::new();
            let socket = Socket::Unix(path);
            let (lines, (status, output)) =
                tokio::join!(engine(listener, code), probe(&socket, &definition, limit, &mut unfinished));
            assert_eq!((status, output.as_str()), (expected, "hello"));
            assert_eq!(
                lines,
                ["POST /containers/web-1/exec HTTP/1.1", "POST /exec/e1/start HTTP/1.1", "GET /exec/e1/json HTTP/1.1"]
            );
            assert!(unfinished.is_empty());
        }
        let definition = CheckDefinition { docker_container_id: "../x".into(), ..CheckDefinition::default() };
        assert_eq!(
            probe(&Socket::Unix("/nonexistent".into()), &definition, limit, &mut vec![]).await.0,
            Status::Critical
        );
    }

    /// An engine that keeps the output of each command open. It reports `state` for all of them.
    async fn engine_with_open_output(listener: UnixListener, state: Value) {
        let mut open = Vec::new();
        let mut started = 0;
        let state = state.to_string();
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let reply = if request.contains("/containers/") {
                started += 1;
                assert!(started <= UNFINISHED_MAX);
                let body = json!({"Id": format!("e{started}")}).to_string();
                format!("HTTP/1.1 201 Created\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            } else if request.contains("/start") {
                "HTTP/1.1 200 OK\r\n\r\n\u{1}\0\0\0\0\0\0\u{5}asked".to_string()
            } else {
                format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{state}", state.len())
            };
            // A probe that times out closes its connection, possibly before the reply.
            if stream.write_all(reply.as_bytes()).await.is_ok() {
                open.push(stream);
            }
        }
    }

    #[tokio::test]
    async fn timed_out_docker_command_keeps_its_output() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker.sock");
        let state = json!({"Running": true, "ExitCode": 0});
        let engine = tokio::spawn(engine_with_open_output(UnixListener::bind(&path).unwrap(), state));
        let socket = Socket::Unix(path);
        let definition = runs_true();
        let mut unfinished = Vec::new();
        for _ in 0..UNFINISHED_MAX {
            let (status, output) = probe(&socket, &definition, Duration::from_secs(2), &mut unfinished).await;
            assert_eq!((status, output.as_str()), (Status::Critical, "Timed out (2s) running check\n\nasked"));
        }
        let (status, output) = probe(&socket, &definition, Duration::from_secs(30), &mut unfinished).await;
        assert_eq!(status, Status::Critical);
        assert!(output.contains("4 timed-out commands are still running"), "{output}");
        engine.abort();
    }

    #[tokio::test]
    async fn a_command_that_ended_has_a_result_although_its_output_is_open() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker.sock");
        let state = json!({"Running": false, "ExitCode": 1});
        let engine = tokio::spawn(engine_with_open_output(UnixListener::bind(&path).unwrap(), state));
        let socket = Socket::Unix(path);
        let mut unfinished = Vec::new();
        let result = probe(&socket, &runs_true(), Duration::from_secs(30), &mut unfinished).await;
        assert_eq!(result, (Status::Warning, "asked".into()));
        assert!(unfinished.is_empty());
        engine.abort();
    }
}
