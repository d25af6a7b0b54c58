//! Handles a change: runs a program with the document on its standard input, or sends the document to a server.
//!
//! Changes are handled one at a time; the watch continues when the handler has finished.

use std::{collections::BTreeMap, ops::ControlFlow, process::ExitStatus, str::FromStr, time::Duration};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method,
    header::{CONTENT_TYPE, USER_AGENT},
};
use http_body_util::{BodyExt, Limited};
use lictor_net::outbound::{HttpRequest, HttpUrl, Outbound, RequestError, Trust, UrlError, without_passwords};
use lictor_process::{ProcessError, ProcessInput};
use smol_str::SmolStr;

use super::changes::Change;

/// Default timeout for sending a change to a server.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on the bytes read from a server's error response.
const ERROR_BODY_BYTES_MAX: usize = 4096;
/// Limit on the bytes of a program's output in the log.
const OUTPUT_BYTES_MAX: usize = 4096;
const INDEX: HeaderName = HeaderName::from_static("x-consul-index");

/// The action for a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handler {
    /// Run this program with its arguments.
    Program(Vec<String>),
    /// Send the change to this server.
    Server(Box<Post>),
}

/// A request that sends a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Post {
    url: HttpUrl,
    method: Method,
    headers: HeaderMap,
    timeout: Duration,
    accept_any: bool,
}

/// Why a [`Post`] cannot be created. It contains no password and no value of a header.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPost {
    #[error("invalid URL (example: http://127.0.0.1:9000/changes): {0}")]
    Url(UrlError),
    #[error("invalid HTTP method {0:?}")]
    Method(String),
    #[error("invalid header name {0:?}")]
    HeaderName(SmolStr),
    #[error("header {0}: invalid characters in its value")]
    HeaderValue(SmolStr),
}

/// Why handling a change failed.
#[derive(Debug, thiserror::Error)]
pub enum HandlerError {
    /// The program could not be run.
    #[error("Error executing handler: {0}")]
    Process(ProcessError),
    /// The program has failed.
    #[error("Error executing handler: {}", describe_exit(.0))]
    Exit(ExitStatus),
    /// The server did not accept the change with this index.
    #[error("Error posting the change with index {index}: {reason}")]
    Server { index: u64, reason: Box<SendError> },
}

/// Why a server did not accept a change.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("Unexpected response code: {status} ({body})")]
    Status { status: u16, body: String },
}

impl Handler {
    /// Handles one change. A program's output is logged at debug level.
    pub async fn handle(&self, change: &Change, outbound: &Outbound) -> Result<(), HandlerError> {
        match self {
            Self::Program(command) => {
                let finished = lictor_process::run(command, process_input(change), OUTPUT_BYTES_MAX).await;
                let finished = finished.map_err(HandlerError::Process)?;
                let program = Vec::from_iter(command.iter().map(|word| without_passwords(word)));
                tracing::debug!(?program, output = %finished.output, "watch handler finished");
                ensure_success(finished.status)
            }
            Self::Server(post) => post.send(change, outbound).await,
        }
    }

    /// Handles one change. A program writes to the output of this process. If `stop` resolves first, it ends the program, and breaks.
    pub async fn handle_in_terminal(
        &self,
        change: &Change,
        outbound: &Outbound,
        stop: impl Future<Output = ()>,
    ) -> Result<ControlFlow<()>, HandlerError> {
        match self {
            Self::Program(command) => {
                let status = lictor_process::run_in_terminal(command, process_input(change), stop).await;
                let Some(status) = status.map_err(HandlerError::Process)? else { return Ok(ControlFlow::Break(())) };
                ensure_success(status).map(ControlFlow::Continue)
            }
            Self::Server(post) => tokio::select! {
                sent = post.send(change, outbound) => sent.map(ControlFlow::Continue),
                () = stop => Ok(ControlFlow::Break(())),
            },
        }
    }
}

/// The input of a program: the document, and its index in a variable.
fn process_input(change: &Change) -> ProcessInput {
    let input = [&change.document[..], b"\n"].concat().into();
    ProcessInput { input, variables: vec![("CONSUL_INDEX", change.index.to_string())] }
}

fn ensure_success(status: ExitStatus) -> Result<(), HandlerError> {
    if status.success() { Ok(()) } else { Err(HandlerError::Exit(status)) }
}

/// Go's message for an exit status.
fn describe_exit(status: &ExitStatus) -> String {
    status.code().map_or_else(|| status.to_string(), |code| format!("exit status {code}"))
}

impl Post {
    /// Creates a POST request to an `http://` or `https://` URL.
    pub fn new(url: &str) -> Result<Self, InvalidPost> {
        let url = HttpUrl::parse(url).map_err(InvalidPost::Url)?;
        let mut headers = HeaderMap::new();
        headers.insert(USER_AGENT, HeaderValue::from_static("Lictor Watch"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(Self { url, method: Method::POST, headers, timeout: SEND_TIMEOUT, accept_any: false })
    }

    pub fn with_method(self, method: &str) -> Result<Self, InvalidPost> {
        let method = Method::from_str(method).map_err(|_| InvalidPost::Method(method.into()))?;
        Ok(Self { method, ..self })
    }

    /// Adds headers.
    pub fn with_headers(mut self, headers: &BTreeMap<SmolStr, Vec<SmolStr>>) -> Result<Self, InvalidPost> {
        for (name, values) in headers {
            let header = HeaderName::from_str(name).map_err(|_| InvalidPost::HeaderName(name.clone()))?;
            self.headers.remove(&header);
            for value in values {
                // Omit the value from the message, because it may be a secret.
                let invalid = |_| InvalidPost::HeaderValue(name.clone());
                let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(invalid)?;
                value.set_sensitive(true);
                self.headers.append(&header, value);
            }
        }
        Ok(self)
    }

    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Accepts any server certificate.
    #[must_use]
    pub fn without_tls_verification(self) -> Self {
        Self { accept_any: true, ..self }
    }

    async fn send(&self, change: &Change, outbound: &Outbound) -> Result<(), HandlerError> {
        let sent = tokio::time::timeout(self.timeout, self.exchange(change, outbound)).await;
        let sent = sent.unwrap_or_else(|_| Err(RequestError::timeout(&self.method, &self.url).into()));
        sent.map_err(|reason| HandlerError::Server { index: change.index, reason: Box::new(reason) })
    }

    async fn exchange(&self, change: &Change, outbound: &Outbound) -> Result<(), SendError> {
        let mut headers = self.headers.clone();
        headers.insert(INDEX, change.index.into());
        let trust = Trust { accept_any: self.accept_any, ..Trust::default() };
        let request = HttpRequest::new(self.method.clone(), self.url.clone(), headers, change.document.clone());
        let response = outbound.request_following(&request, &|_| true, trust).await?;

        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let body = Limited::new(response.into_body(), ERROR_BODY_BYTES_MAX).collect().await;
        let body = body.map_or_else(|_| Bytes::new(), http_body_util::Collected::to_bytes);
        let body = self.url.hide_query_in(String::from_utf8_lossy(&body).trim().into());
        Err(SendError::Status { status: status.as_u16(), body })
    }
}

#[cfg(test)]
mod tests {
    use lictor_sys::children::shell;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpSocket},
    };

    use super::*;

    #[tokio::test]
    async fn a_program_gets_the_index_and_the_document() {
        let change = Change { index: 42, document: "111".into() };
        let script = r#"test "$CONSUL_INDEX" = 42 && test "$(cat)" = 111"#;
        let command = |command: &[&str]| Handler::Program(command.iter().map(ToString::to_string).collect());
        for (handler, expected) in [
            (Handler::Program(shell(script.into())), None),
            (command(&["/bin/sh", "-c", script]), None),
            (Handler::Program(shell("exit 3".into())), Some("Error executing handler: exit status 3")),
            (command(&["/nonexistent/program"]), Some("/nonexistent/program: no such file")),
        ] {
            for handled in [
                handler.handle(&change, &Outbound::default()).await,
                handler.handle_in_terminal(&change, &Outbound::default(), std::future::pending()).await.map(drop),
            ] {
                let error = handled.err().map(|error| error.to_string());
                assert_eq!(error.is_some(), expected.is_some(), "{error:?}");
                assert!(
                    expected.is_none_or(|part| error.as_ref().is_some_and(|message| message.contains(part))),
                    "{error:?}"
                );
            }
        }
    }

    /// Responds to one request with the document `111`, and returns the request.
    async fn respond(listener: &TcpListener, response: &str) -> String {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !request.ends_with("111") {
            let mut piece = [0; 4096];
            let length = stream.read(&mut piece).await.unwrap();
            assert!(length > 0, "{request}");
            request.push_str(std::str::from_utf8(&piece[..length]).unwrap());
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        request
    }

    #[tokio::test]
    async fn a_change_follows_a_redirect() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let post = Post::new(&format!("http://{}/a", listener.local_addr().unwrap())).unwrap();
        let server = tokio::spawn(async move {
            respond(&listener, "HTTP/1.1 307 Moved\r\nLocation: /a/\r\n\r\n").await;
            respond(&listener, "HTTP/1.1 204 No Content\r\n\r\n").await
        });

        post.send(&Change { index: 42, document: "111".into() }, &Outbound::default()).await.unwrap();
        let request = server.await.unwrap();
        assert!(request.starts_with("POST /a/ ") && request.contains("\r\nX-Consul-Index: 42\r\n"), "{request}");
    }

    #[tokio::test]
    async fn a_password_is_sent_and_not_shown() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let post = Post::new(&format!("http://user:5ecret@{address}/a")).unwrap();
        let post = post.with_headers(&[("X-Key".into(), vec!["5ecret".into()])].into()).unwrap();
        assert!(!format!("{post:?}").contains("5ecret"), "{post:?}");
        let handler = Handler::Server(Box::new(post));
        let change = Change { index: 42, document: "111".into() };
        let outbound = Outbound::default();
        let server = respond(&listener, "HTTP/1.1 204 No Content\r\n\r\n");
        let (request, handled) = tokio::join!(server, handler.handle(&change, &outbound));
        handled.unwrap();
        let request = request.to_ascii_lowercase();
        assert!(request.contains("\r\nauthorization: basic dxnlcjo1zwnyzxq=\r\n"), "{request}");
        assert!(request.contains(&format!("\r\nhost: {address}\r\n")), "{request}");
        // A port that is only bound refuses connections.
        let bound = TcpSocket::new_v4().unwrap();
        bound.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = bound.local_addr().unwrap();
        let handler =
            Handler::Server(Box::new(Post::new(&format!("http://user:5ecret@{address}/a?k=5ecret")).unwrap()));
        let refused = handler.handle(&change, &outbound).await.unwrap_err().to_string();
        let expected = format!(
            "Error posting the change with index 42: Post \"http://user:***@{address}/a?k=***\": dial tcp {address}: connect: \
             connection refused"
        );
        assert_eq!(refused, expected);
    }

    #[tokio::test]
    async fn a_query_that_the_server_repeats_is_not_shown() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let post = Post::new(&format!("http://{}/a?key=5ecret", listener.local_addr().unwrap())).unwrap();
        let change = Change { index: 42, document: "111".into() };
        let outbound = Outbound::default();
        let server = respond(&listener, "HTTP/1.1 404 Not Found\r\n\r\nCannot POST /a?key=5ecret");
        let (_, sent) = tokio::join!(server, post.send(&change, &outbound));
        let error = sent.unwrap_err().to_string();
        assert!(error.ends_with("404 (Cannot POST /a?key=***)"), "{error}");
    }

    #[test]
    fn addresses_to_send_to() {
        for url in ["http://127.0.0.1:1/a/b?c", "http://127.0.0.1:1", "https://a/b"] {
            assert!(Post::new(url).is_ok(), "{url}");
        }
        for invalid in
            ["127.0.0.1:1", "unix:///a", "http:///b", "ftp://a/", "", "/a", "ftp://a:5ecret@b/", "a:5ecret@b?k=5ecret"]
        {
            let error = Post::new(invalid).unwrap_err().to_string();
            assert!(!error.contains("5ecret"), "{error}");
        }
        let post = Post::new("http://a/").unwrap();
        assert!(post.clone().with_method("P UT").is_err());
        assert!(post.with_headers(&[("a b".into(), vec![])].into()).is_err());
    }
}
