//! Clients and instances that write their bytes by hand.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, Shutdown, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    thread,
};

use lictor_tests::ports;

use super::LIMIT;

/// One end of a connection.
pub struct Peer(pub BufReader<TcpStream>);

impl Peer {
    pub fn new(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream.set_write_timeout(Some(LIMIT)).unwrap();
        Self(BufReader::new(stream))
    }

    pub fn connect(port: u16) -> Self {
        Self::new(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap())
    }

    /// Sends a text, with CRLF for each line feed.
    pub fn send(&mut self, text: &str) -> &mut Self {
        self.0.get_mut().write_all(text.replace('\n', "\r\n").as_bytes()).unwrap();
        self
    }

    /// The lines up to an empty one, in lower case and without CR. `None` at the end of the connection.
    pub fn head(&mut self) -> Option<String> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            self.0.read_line(&mut head).ok().filter(|bytes| *bytes > 0)?;
        }
        Some(head.replace('\r', "").to_lowercase())
    }

    /// A head, and the body that its `Content-Length` announces.
    pub fn message(&mut self) -> Option<String> {
        let mut message = self.head()?;
        let length = message.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        self.0.by_ref().take(length.unwrap_or(0)).read_to_string(&mut message).ok()?;
        Some(message)
    }

    pub fn respond(&mut self, body: &str) {
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.0.get_mut().write_all(response.as_bytes()).unwrap();
    }

    /// Everything until the other end stops sending.
    pub fn rest(&mut self) -> String {
        let mut rest = String::new();
        self.0.read_to_string(&mut rest).unwrap();
        rest
    }

    /// Closes the sending side, and returns the answer.
    pub fn finish(&mut self) -> String {
        self.0.get_ref().shutdown(Shutdown::Write).unwrap();
        self.rest()
    }
}

/// A server that runs until the test's process ends.
pub struct Instance {
    pub port: u16,
    connections: Arc<AtomicUsize>,
}

impl Instance {
    pub fn start(serve: impl Fn(&mut Peer) + Clone + Send + 'static) -> Self {
        let (port, listener, _) = ports::bound();
        let connections = Arc::<AtomicUsize>::default();
        let count = connections.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                count.fetch_add(1, SeqCst);
                let serve = serve.clone();
                thread::spawn(move || serve(&mut Peer::new(stream)));
            }
        });
        Self { port, connections }
    }

    /// Answers each request with its name, and then the request.
    pub fn named(name: &'static str) -> Self {
        Self::start(move |peer| {
            while let Some(request) = peer.message() {
                peer.respond(&format!("{name}\n{request}"));
            }
        })
    }

    /// Reads until the client stops sending, and answers with its name and all of that.
    pub fn echo(name: &'static str) -> Self {
        Self::start(move |peer| {
            let received = peer.rest();
            peer.send(&format!("{name}: {received}"));
        })
    }

    pub fn connections(&self) -> usize {
        self.connections.load(SeqCst)
    }
}
